//! A model of Raft around the real replicated state. A host that starts without state founds a cluster of its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use bridge_model::replicated::{Action, Author, Command, Members, NodeId, Replicated, WallTime};

use crate::disk::Identity;
use crate::faults::Kind;
use crate::site::{self, HOSTS};
use crate::support::MS;
use crate::world::World;

/// The cluster that a run begins with.
pub(crate) const ORIGINAL: usize = 0;

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) state: Arc<Replicated>,
    index: u64,
    pub(crate) voters: BTreeSet<NodeId>,
    leader: Option<NodeId>,
    election_ends: u64,
}

impl Cluster {
    fn change(&mut self, change: impl FnOnce(&mut Replicated, u64)) {
        self.index += 1;
        let mut state = Replicated::clone(&self.state);
        change(&mut state, self.index);
        self.voters = state.members.voters(self.leader);
        self.state = Arc::new(state);
    }
}

impl World {
    /// Makes `hosts` the members of a new cluster, with the site file of the first.
    pub(crate) fn found(&mut self, hosts: &[usize]) {
        let members = hosts.iter().map(|host| self.plan.layout.member(site::id(*host)));
        let (members, cluster) = (Members::new(members, []), self.clusters.len());
        let (voters, topology) =
            (members.voters(None), Arc::clone(&self.hosts[hosts[0]].disk.site));
        let state = Arc::new(Replicated { topology, members, ..Replicated::default() });
        for &host in hosts {
            let disk = &mut self.hosts[host].disk;
            disk.identity = Some(Identity { cluster, member: site::id(host) });
            disk.store = Some(Arc::clone(&state));
        }
        self.clusters.push(Cluster { state, index: 0, voters, leader: None, election_ends: 0 });
    }

    /// Returns the cluster whose log reaches `host`; `None` for a clone, a removed member or a damaged store.
    pub(crate) fn cluster_of(&self, host: usize) -> Option<usize> {
        let disk = &self.hosts[host].disk;
        let Identity { cluster, member } = disk.identity?;
        let is_member = self.clusters[cluster].state.members.get(member).is_some();
        (is_member && site::index(member) == host && disk.store.is_some()).then_some(cluster)
    }

    /// Whether two members of one cluster have a connection.
    pub(crate) fn connects(&self, one: usize, other: usize) -> bool {
        let answers = |host| self.is_running(host) && !self.has(host, &[Kind::Pause]);
        let passes = one == other
            || self.management_passes(one, other) && self.management_passes(other, one);
        answers(one)
            && answers(other)
            && passes
            && self.cluster_of(one).is_some_and(|cluster| self.cluster_of(other) == Some(cluster))
    }

    /// Whether `host` can write the Raft log. This holds even with a full disk, because the log has reserved space.
    fn can_store(&self, host: usize) -> bool {
        !self.has(host, &[Kind::HungDisk])
    }

    pub(crate) fn has_quorum(&self, host: usize) -> bool {
        self.cluster_of(host).is_some_and(|cluster| {
            let voters = &self.clusters[cluster].voters;
            let reached = voters
                .iter()
                .map(|voter| site::index(*voter))
                .filter(|voter| self.connects(host, *voter) && self.can_store(*voter));
            reached.count() > voters.len() / 2
        })
    }

    pub(crate) fn is_drained(&self, host: usize) -> bool {
        self.clusters[ORIGINAL].state.drained.contains_key(&self.member(host))
    }

    fn elect(&mut self, cluster: usize) -> Option<NodeId> {
        let may_lead = |voter: &NodeId| {
            let host = site::index(*voter);
            self.cluster_of(host) == Some(cluster) && self.can_store(host) && self.has_quorum(host)
        };
        let Cluster { voters, leader, .. } = &self.clusters[cluster];
        if leader.as_ref().is_some_and(may_lead) {
            return *leader;
        }
        let able: Vec<NodeId> = voters.iter().copied().filter(may_lead).collect();
        let cluster = &mut self.clusters[cluster];
        if cluster.leader.take().is_some() {
            cluster.election_ends = self.now + self.random.between(100 * MS, 400 * MS);
        } else if self.now >= cluster.election_ends && !able.is_empty() {
            cluster.leader = Some(self.random.pick(&able));
        }
        cluster.leader
    }

    /// Returns the leader and its state if `host` reaches one, and stores that state on the host.
    pub(crate) fn replicate(&mut self, host: usize) -> Option<(NodeId, Arc<Replicated>)> {
        let cluster = self.cluster_of(host).filter(|_| !self.has(host, &[Kind::LogStall]))?;
        let leader =
            self.elect(cluster).filter(|leader| self.connects(host, site::index(*leader)))?;
        let state = Arc::clone(&self.clusters[cluster].state);
        if self.can_store(host)
            && self.hosts[host]
                .disk
                .store
                .as_ref()
                .is_none_or(|stored| !Arc::ptr_eq(stored, &state))
        {
            self.disk_mut(host).store = Some(Arc::clone(&state));
        }
        Some((leader, state))
    }

    /// Commits a proposal from `host` if the host can reach a leader, and returns the entry's log index.
    pub(crate) fn propose(&mut self, host: usize, action: Action) -> Option<u64> {
        let cluster = self.cluster_of(host).filter(|_| !self.has(host, &[Kind::LogStall]))?;
        self.elect(cluster).filter(|leader| self.connects(host, site::index(*leader)))?;
        self.commit(cluster, action)
    }

    /// Commits `action` if the cluster has a leader, and returns its index.
    pub(crate) fn commit(&mut self, cluster: usize, action: Action) -> Option<u64> {
        self.elect(cluster)?;
        self.note(format!("log {cluster}: {}", describe(&action)));
        let command = Command { at: WallTime(0), author: Author::default(), request: None, action };
        self.clusters[cluster].change(|state, index| drop(state.apply(index, &command)));
        self.count_step();
        Some(self.clusters[cluster].index)
    }

    /// Admits `host` to the original cluster under a new member ID, replacing any member of the same name.
    pub(crate) fn admit(&mut self, host: usize) -> Option<Identity> {
        let leader = site::index(self.elect(ORIGINAL)?);
        if !(self.management_passes(host, leader) && self.management_passes(leader, host)) {
            return None;
        }
        let cluster = &mut self.clusters[ORIGINAL];
        let member = NodeId(site::id(host).0 + HOSTS as u64 * (cluster.index + 1));
        let new = self.plan.layout.member(member);
        cluster.change(|state, _| {
            let others = state.members.iter().filter(|one| site::index(one.id) != host);
            state.members = Members::new(others.cloned().chain([new]), []);
        });
        let (identity, state) =
            (Identity { cluster: ORIGINAL, member }, Arc::clone(&cluster.state));
        let disk = self.disk_mut(host);
        (disk.identity, disk.store) = (Some(identity), Some(state));
        self.count_step();
        Some(identity)
    }

    /// Gives a cluster that has a leader a site with the planned timers and only the trunks of the hosts `kept`.
    pub(crate) fn apply_site(&mut self, cluster: usize, kept: &[usize]) -> Option<()> {
        self.elect(cluster)?;
        let topology = site::topology(&self.plan, self.now, kept);
        self.clusters[cluster].change(|state, _| state.topology = topology);
        self.count_step();
        Some(())
    }
}

fn describe(action: &Action) -> String {
    let Action::Grant(new) = action else { return format!("{action:?}") };
    let lines = new.segments.values().flat_map(|table| table.iter().map(|(_, line)| line));
    let lines = lines.map(|line| (site::index(line.designated), line.backup.map(site::index)));
    format!("generation {}: {:?}", new.generation, lines.collect::<Vec<_>>())
}
