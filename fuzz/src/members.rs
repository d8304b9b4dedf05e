//! Fuzzes the data that cluster members store and exchange: log entries, snapshots, Raft messages, reports and MAC
//! sync.

use std::time::Duration;

use bridge_model::replicated::{Command, NodeId, Replicated};
use cluster::host::Report;
use cluster_mac_sync::{Limits, Receipt, Registry};
use cluster_raft::node::validate;
use cluster_raft::types::entry::{entry_from_proto, entry_to_proto};
use prost::Message as _;
use proto::cluster::{self as wire, entry, peer_request, peer_response};
use proto::replicated::{self, decode_command, decode_state, encode_command, encode_state};

use crate::{Outcome, records};

const ME: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const TERM: u64 = 3;
const PEER_MACS_MAX: u64 = 16;

/// Feeds one member with (kind, message) records: 0 is a log entry, 1 a snapshot, 2 a request, 3 a response. Decoded
/// messages must round-trip, commands are applied, and the resulting state must round-trip through its snapshot.
pub fn members(input: &[u8]) -> Outcome {
    let mut member = Member::new();
    let mut is_all_read = !input.is_empty();
    for (kind, bytes) in records(input) {
        member.now += Duration::from_secs((kind >> 2).into());
        let read = match kind & 3 {
            0 => member.entry(bytes),
            1 => member.snapshot(bytes),
            2 => member.request(bytes),
            _ => member.response(bytes),
        };
        is_all_read &= read.is_some();
    }
    assert_eq!(decode_state(&encode_state(&member.state)), Ok(member.state));
    Outcome::from(is_all_read)
}

struct Member {
    now: Duration,
    index: u64,
    state: Replicated,
    macs: Registry,
}

impl Member {
    fn new() -> Self {
        // Use small limits, so that an input of a few kilobytes can reach them.
        let limits =
            Limits { macs_per_peer: PEER_MACS_MAX, names_per_peer: 4, ..Limits::default() };
        let mut macs = Registry::new(ME, limits);
        macs.begin(1);
        macs.add_peer(PEER, []);
        macs.set_applied(0);
        Self { now: Duration::ZERO, index: 0, state: Replicated::default(), macs }
    }

    fn entry(&mut self, bytes: &[u8]) -> Option<()> {
        let message = wire::Entry::decode(bytes).ok()?;
        let written = entry_to_proto(&entry_from_proto(message.clone()).ok()?);
        let again = entry_from_proto(written.clone()).map(|entry| entry_to_proto(&entry));
        assert_eq!(again, Ok(written));
        if let Some(entry::Payload::Command(command)) = message.payload {
            self.apply(&replicated::command("command", &command).ok()?);
        }
        Some(())
    }

    fn apply(&mut self, command: &Command) {
        assert_eq!(decode_command(&encode_command(command)).as_ref(), Ok(command));
        self.index += 1;
        let answer = self.state.apply(self.index, command);
        let sent = wire::Answer::new(self.index, &answer);
        assert!(replicated::answer("answer", &sent).is_ok(), "{answer:?}");
    }

    fn snapshot(&mut self, bytes: &[u8]) -> Option<()> {
        self.state = decode_state(bytes).ok()?;
        // Also validate the snapshot's site, as a restore does before using it.
        _ = self.state.topology.check();
        Some(())
    }

    fn request(&mut self, bytes: &[u8]) -> Option<()> {
        use peer_request::Message;
        match wire::PeerRequest::decode(bytes).ok()?.message? {
            Message::Append(append) => {
                validate::append(append, PEER.0, TERM, Some(self.index)).ok()?;
            }
            Message::Vote(vote) => _ = validate::candidate(vote, PEER.0, TERM).ok()?,
            Message::Snapshot(piece) => _ = validate::snapshot(piece, PEER.0, TERM).ok()?,
            Message::Propose(propose) => {
                self.apply(&replicated::command("command", &propose.command?).ok()?);
            }
            Message::Gossip(gossip) => {
                gossip.report.into_iter().for_each(report);
                self.take_macs(&gossip.macs?);
            }
            _ => {}
        }
        Some(())
    }

    fn take_macs(&mut self, macs: &wire::Macs) {
        self.macs.receive(self.now, PEER, macs);
        assert!(self.macs.announced(PEER) <= PEER_MACS_MAX, "more MACs than the limit");
        self.macs.effects(usize::MAX);
    }

    fn response(&mut self, bytes: &[u8]) -> Option<()> {
        use peer_response::Message;
        match wire::PeerResponse::decode(bytes).ok()?.message? {
            Message::Propose(proposed) => {
                _ = replicated::answer("answer", &proposed.answer?).ok()?;
            }
            Message::Admin(admin) => _ = replicated::failure(&admin.refused?),
            Message::Gossip(gossip) => {
                self.macs.next(self.now, PEER);
                let wire::GossipResponse { incarnation, upto, resync, .. } = gossip;
                self.macs.acknowledged(PEER, Receipt { incarnation, upto, resync });
                let wire::Roster { listed, rest, .. } = gossip.roster.unwrap_or_default();
                let relayed = listed.into_iter().chain(rest).filter_map(|entry| entry.report);
                relayed.chain(gossip.report).for_each(report);
            }
            _ => {}
        }
        Some(())
    }
}

fn report(message: wire::Report) {
    let report = Report::from(message);
    assert_eq!(Report::from(wire::Report::from(report.clone())), report);
}
