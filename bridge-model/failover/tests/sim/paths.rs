//! The paths by which a member sends: heartbeats and other messages to voters, and failure notices to hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use bridge_model::replicated::{Member, MemberRole, NodeId, Replicated};
use failover::announce::Stray;
use failover::heartbeat::Heartbeat;
use failover::member::Overview;
use failover::paths::notice::{Notices, Notifier, Secret};
use failover::paths::{Duplicates, Path, underlay_address};
use failover::probing::Report;
use failover::switchover::digest::FrameDigest;

use crate::process::{Io, Output, Task};
use crate::site;

/// A message between heartbeat threads.
#[derive(Clone, Debug)]
pub(crate) enum Message {
    Heartbeat(Box<Heartbeat>),
    Digests(Vec<FrameDigest>),
    TrunkReport(Box<Report>),
    Strays(Vec<Stray>),
}

#[derive(Debug)]
pub(crate) struct Datagram {
    pub(crate) path: Path,
    /// A stand-in for the authentication tag, which is the same in the copies sent on both paths.
    pub(crate) tag: u64,
    pub(crate) message: Message,
}

#[derive(Debug)]
pub(crate) struct Paths {
    me: NodeId,
    gateways: BTreeSet<NodeId>,
    hosts: Vec<IpAddr>,
    duplicates: Duplicates,
    notifier: Notifier,
    pub(crate) notices: Notices,
}

fn management(member: NodeId) -> Path {
    Path::Cluster(SocketAddr::from(([10, 0, 0, u8::try_from(site::index(member)).unwrap()], 7400)))
}

/// Returns the secret that authenticates a gateway's failure notices. It changes with each run, and hosts learn it over
/// the cluster connection.
fn secret(state: &Replicated, member: NodeId) -> Option<Secret> {
    Some(Secret([state.members.get(member)?.incarnation.to_le_bytes()[0]; 32]))
}

impl Paths {
    pub(crate) fn new(me: NodeId) -> Self {
        let (gateways, hosts, duplicates, notices) = Default::default();
        Self { me, gateways, hosts, duplicates, notifier: Notifier::new(me, 0), notices }
    }

    /// Returns the paths on which heartbeats are expected.
    pub(crate) fn configure(
        &mut self,
        state: &Replicated,
        contacts: &BTreeSet<NodeId>,
    ) -> BTreeSet<(NodeId, Path)> {
        let me = state.members.get(self.me).filter(|me| me.role == MemberRole::Gateway);
        let address = |to: &Member| Some((to.id, underlay_address(&state.topology, me?, to)?));
        let [gateways, hosts] = [MemberRole::Gateway, MemberRole::Host].map(|role| {
            state
                .members
                .iter()
                .filter(|one| one.role == role)
                .filter_map(address)
                .collect::<BTreeMap<_, _>>()
        });
        (self.gateways, self.hosts) =
            (gateways.into_keys().collect(), hosts.into_values().collect());
        let others = contacts.iter().filter(|id| **id != self.me).map(|id| (*id, management(*id)));
        others.chain(self.gateways.iter().map(|id| (*id, Path::Underlay))).collect()
    }

    pub(crate) fn send(&self, io: &mut Io<'_>, to: NodeId, message: Message) {
        let (host, tag) = (site::index(to), io.random.below(u64::MAX));
        let task = |path, message| Task::Datagram(Box::new(Datagram { path, tag, message }));
        if self.gateways.contains(&to) {
            io.outputs.push(Output::SendByUnderlay(host, task(Path::Underlay, message.clone())));
        }
        io.outputs.push(Output::Send(host, task(management(self.me), message)));
    }

    /// Whether a datagram is the second copy of a message. Heartbeats are exempt, because the lease machine discards
    /// their copies itself.
    pub(crate) fn is_copy(&mut self, Datagram { path, tag, message }: &Datagram) -> bool {
        !matches!(message, Message::Heartbeat(_))
            && !self.duplicates.is_first(*path, &u128::from(*tag).to_be_bytes())
    }

    pub(crate) fn notify(&mut self, io: &mut Io<'_>, state: &Replicated, overview: &Overview) {
        let failed = (overview.committed, overview.failed.clone());
        let (notice, hosts) = self.notifier.poll(io.own, failed, &self.hosts);
        for host in hosts {
            let task = Task::Notice(notice.seal(secret(state, self.me).unwrap()));
            io.outputs.push(Output::SendByUnderlay(site::index_at(host), task));
        }
    }

    pub(crate) fn receive_notice(&mut self, state: Option<&Replicated>, notice: &[u8]) {
        self.notices.receive(notice, |member| secret(state?, member));
    }
}
