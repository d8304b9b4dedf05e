//! Failure notices, which a gateway sends over the underlay to report failed members and trunks to members of role
//! `host`.
//!
//! | bytes | field |
//! |---|---|
//! | 4, 1 | `SLFN`; version, 1 |
//! | 8, 8, 8 | sender, sequence number, generation |
//! | 8, 1, 1, n each | member; 1 if it is fenced; n; a bit for each segment that it has lost, least significant first |
//! | 16 | HMAC-SHA256 over all before it, first half |
//!
//! Numbers are big endian. Hosts do not hold the heartbeat key, so each run of a gateway draws a [`Secret`] and passes it
//! on in its reports.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::key::{ClusterKey, TAG_LEN};
use bridge_model::replicated::NodeId;
use wire::bytes::array;
use wire::host_message::MAX_LEN;

use crate::member::Failed;
use crate::timing::Timing;

/// The first bytes of every notice.
pub const HEAD: [u8; 5] = *b"SLFN\x01";
/// Maximum number of hosts notified per poll, so that notices leave room for heartbeats and announcements.
const BATCH: usize = 128;

/// The key that authenticates one gateway's failure notices.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Secret(pub [u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// A failure notice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The sender.
    pub from: NodeId,
    /// Incremented with each change of `failed`.
    pub sequence: u64,
    /// The sender's assignment generation, and the members and trunks that have failed in it.
    pub failed: (Generation, Failed),
}

impl Notice {
    /// Serializes and authenticates the notice as the payload of a host message. Members that do not fit are omitted;
    /// hosts learn of them from status reports.
    pub fn seal(&self, secret: Secret) -> Vec<u8> {
        let (generation, Failed { members, trunks }) = &self.failed;
        let mut bytes = HEAD.to_vec();
        bytes.extend(
            [self.from.0, self.sequence, generation.0].into_iter().flat_map(u64::to_be_bytes),
        );
        let named: BTreeSet<_> = trunks.iter().map(|(member, _)| member).chain(members).collect();
        for &member in named {
            let mut bitmap = Vec::new();
            for (_, index) in trunks.range((member, 0)..=(member, u16::MAX)) {
                let at = usize::from(index / 8);
                bitmap.resize(at + 1, 0_u8);
                bitmap[at] |= 1 << (index % 8);
            }
            let Ok(len) = u8::try_from(bitmap.len()) else { continue };
            let header = [u8::from(members.contains(&member)), len];
            let entry = [&member.0.to_be_bytes()[..], &header, &bitmap].concat();
            if bytes.len() + entry.len() + TAG_LEN <= MAX_LEN {
                bytes.extend(entry);
            }
        }
        bytes.extend(ClusterKey::new(secret.0).tag(&bytes));
        bytes
    }

    /// The member that a payload names as its sender. Only [`Self::open`] verifies it.
    pub fn sender(bytes: &[u8]) -> Option<NodeId> {
        array(bytes.strip_prefix(&HEAD)?, 0).map(u64::from_be_bytes).map(NodeId)
    }

    /// Reads a payload. `None` unless it is a notice that was sealed with `secret`.
    pub fn open(bytes: &[u8], secret: Secret) -> Option<Self> {
        let (body, tag) = bytes.split_last_chunk::<TAG_LEN>()?;
        if bytes.len() > MAX_LEN || !ClusterKey::new(secret.0).verifies(body, tag) {
            return None;
        }
        let word = |bytes, at| array(bytes, at).map(u64::from_be_bytes);
        let (header, mut entries) = body.strip_prefix(&HEAD)?.split_at_checked(24)?;
        let mut failed = Failed::default();
        while !entries.is_empty() {
            let (member, [is_fenced, len]) = (NodeId(word(entries, 0)?), array(entries, 8)?);
            let (bitmap, rest) = entries.get(10..)?.split_at_checked(len.into())?;
            let is_lost = |index: &u16| bitmap[usize::from(index / 8)] >> (index % 8) & 1 == 1;
            failed.trunks.extend((0..u16::from(len) * 8).filter(is_lost).map(|at| (member, at)));
            failed.members.extend((is_fenced != 0).then_some(member));
            entries = rest;
        }
        let failed = (Generation(word(header, 16)?), failed);
        Some(Self { from: NodeId(word(header, 0)?), sequence: word(header, 8)?, failed })
    }
}

/// Schedules a gateway's notices: at each change, and then at doubling intervals until the next generation.
#[derive(Debug)]
pub struct Notifier {
    notice: Notice,
    /// The start of the next round. `None` while nothing has failed in this generation.
    next_round: Option<Duration>,
    interval: Duration,
    /// The hosts not yet notified in the current round.
    pending: Vec<IpAddr>,
}

impl Notifier {
    /// Creates a notifier. `sequence` is the highest sequence number already sent with the same secret.
    pub fn new(from: NodeId, sequence: u64) -> Self {
        let notice = Notice { from, sequence, failed: Default::default() };
        Self { notice, next_round: None, interval: Duration::ZERO, pending: Vec::new() }
    }

    /// Returns the notice and the subset of `hosts` to send it to now. Call it at each change and each review.
    pub fn poll(
        &mut self,
        now: Duration,
        failed: (Generation, Failed),
        hosts: &[IpAddr],
    ) -> (&Notice, Vec<IpAddr>) {
        if failed != self.notice.failed {
            let must_notify = failed.0 == self.notice.failed.0 || failed.1 != Failed::default();
            (self.next_round, self.interval) = (must_notify.then_some(now), Timing::REVIEW);
            self.notice.failed = failed;
            self.notice.sequence += 1;
            self.pending.clear();
        }
        if self.pending.is_empty() && self.next_round.is_some_and(|at| now >= at) {
            self.pending = hosts.to_vec();
            self.next_round = Some(now + self.interval);
            self.interval = (self.interval * 2).min(Timing::NOTICE_REPEAT);
        }
        (&self.notice, self.pending.split_off(self.pending.len().saturating_sub(BATCH)))
    }
}

/// The newest notice that a host has received from each gateway.
#[derive(Debug, Default)]
pub struct Notices(BTreeMap<NodeId, (Secret, Notice)>);

impl Notices {
    /// Stores a notice unless it is forged, replayed or outdated.
    pub fn receive(&mut self, bytes: &[u8], secret_of: impl FnOnce(NodeId) -> Option<Secret>) {
        let Some(secret) = Notice::sender(bytes).and_then(secret_of) else { return };
        let Some(notice) = Notice::open(bytes, secret) else { return };
        let known = self.0.get(&notice.from).filter(|(of_run, _)| *of_run == secret);
        if known.is_none_or(|(_, known)| notice.sequence > known.sequence) {
            self.0.insert(notice.from, (secret, notice));
        }
    }

    /// Returns the failures that the gateways report, for [`Failed::merge_reports`].
    pub fn reports(&self) -> impl Iterator<Item = &(Generation, Failed)> {
        self.0.values().map(|(_, notice)| &notice.failed)
    }
}
