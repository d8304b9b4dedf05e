//! Decides which VIDs the next tables forward, and whether a restart must wait for a lease.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::compile::{Basis, Leases, Scope, Verdicts};
use bridge_model::replicated::NodeId;
use bridge_model::topology::{Topology, TrunkPort};
use bridge_model::types::{Name, VlanId};

use super::{Gateway, Host, NEVER};
use crate::host::trunk_hosts;
use crate::vids::{self, Vids};

/// The fail-over inputs of the next compile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The leases for the host view; `None` if the static election decides.
    pub leases: Option<Leases>,
    /// The hosts that come last in the static election, for the host view.
    pub passed_over: BTreeSet<Name>,
    /// The verdicts of the claims, for the host view.
    pub verdicts: Option<Verdicts>,
    /// The hosts that were fenced since the last compile.
    pub fenced: Vec<Name>,
    /// The hosts that may have replaced this one while its tables still forwarded. Those tables have learned the
    /// physical network's MACs as VMs of these hosts.
    pub successors: Vec<Name>,
    /// Whether a restart must wait for a lease instead of forwarding by the site file. Must be stored before the
    /// compile.
    pub needs_lease: bool,
}

impl Change {
    /// Returns the scopes whose learned MACs must be flushed.
    pub fn flush_scopes(&self) -> Vec<Scope> {
        self.fenced
            .iter()
            .chain(&self.successors)
            .map(|host| Scope::Port(Name::of_peer(host)))
            .collect()
    }
}

impl Gateway {
    /// Returns the initial leases when the site has arbiters that the heartbeat thread does not know of yet, because
    /// this host has just joined or leases have just been enabled. The host keeps forwarding those of its unleased VIDs
    /// that no other host can take.
    pub fn first_leases(&self, running: Option<&Leases>) -> Option<Leases> {
        let assignments = self.of_site.clone().filter(|_| !self.has_arbiters())?;
        if let Some(running) = running {
            return Some(running.clone());
        }
        let leases = Leases { assignments, hosts: self.hosts.clone(), ..Leases::none() };
        let open = self.entitled(&leases, |deadline| deadline == NEVER);
        Some(Leases { open, ..leases })
    }

    pub(super) fn compile(
        &mut self,
        now: Duration,
        Host { topology, view }: Host<'_>,
    ) -> Option<Change> {
        let fenced = std::mem::take(&mut self.newly_fenced);
        let fenced: Vec<Name> = self.names(&fenced).collect();
        let widened = self.standby.widened(view.leases.as_ref());
        let running = widened.as_ref().or(view.leases.as_ref());
        let leases = self.leases(now, running);
        let passed_over = self.assignments.as_ref().map(|known| &known.current().passed_over);
        let passed_over = passed_over.cloned().unwrap_or_default();
        let verdicts = view.verdicts.is_some().then(|| self.claims.issue_verdicts());
        let is_same =
            (&leases, &passed_over, &verdicts) == (&view.leases, &view.passed_over, &view.verdicts);
        if is_same && fenced.is_empty() && !self.is_marker_due {
            return None;
        }
        let is_replaceable = leases.as_ref().is_some_and(|new| self.is_replaceable(new, topology));
        self.is_irreplaceable &= !is_replaceable;
        // A host that the static election skips must wait for a lease after a restart: going by the site file alone, it
        // would forward the same VIDs as other hosts.
        let needs_lease = is_replaceable
            || passed_over.contains(&self.host)
            || !self.knows_assignments && self.restart_needs_lease;
        self.restart_needs_lease = needs_lease;
        let fence = running.zip(leases.as_ref()).filter(|(old, new)| self.was_fenced(old, new));
        let replaced = fence.filter(|(old, new)| !vids::without(&old.open, &new.open).is_empty());
        let gateways = replaced.into_iter().flat_map(|_| trunk_hosts(topology));
        let successors = gateways.filter(|host| **host != self.host).cloned().collect();
        let [before, after] =
            [&view.verdicts, &verdicts].map(|one| self.adopted_elsewhere(one.as_ref()));
        self.note_moved_elsewhere(&vids::without(&after, &before));
        Some(Change { leases, passed_over, verdicts, fenced, successors, needs_lease })
    }

    /// Returns the VIDs that other hosts have adopted. This host must announce its VMs on those VIDs, because the
    /// adopter may have restarted while it cannot reach the cluster.
    fn adopted_elsewhere(&self, verdicts: Option<&Verdicts>) -> Vids {
        let mut adopted = Vids::new();
        for (segment, verdict) in verdicts.into_iter().flatten() {
            for (host, vids) in &verdict.adopted {
                if *host != self.host {
                    adopted.entry(segment.clone()).or_default().add(vids);
                }
            }
        }
        adopted
    }

    /// Whether this host has been fenced, or its fence has ended. A missed assignment generation, or leases that had
    /// all expired, also count, because the host may never learn of its fence.
    fn was_fenced(&self, old: &Leases, new: &Leases) -> bool {
        let has_missed_one = new.assignments.generation() > old.assignments.generation().next();
        has_missed_one
            || self.had_lost_leases
            || old.fenced.contains(&self.host) != new.fenced.contains(&self.host)
    }

    fn names<'a>(&'a self, members: &'a BTreeSet<NodeId>) -> impl Iterator<Item = Name> + 'a {
        members.iter().filter_map(|member| self.hosts.get(member)).cloned()
    }

    /// Returns the leases for the next tables, which forward every VID that is leased now. A VID whose lease has lapsed
    /// stays in the tables, because the lease may return at once. It is removed when this host is fenced or gives up
    /// the segment: local VMs must then reach the physical network through the backup, and without a Raft leader no new
    /// assignment follows.
    pub(super) fn leases(&mut self, now: Duration, running: Option<&Leases>) -> Option<Leases> {
        if let Some(first) = self.first_leases(running) {
            return Some(first);
        }
        if !self.knows_assignments {
            return running.cloned();
        }
        let assignments = self.assignments.clone()?;
        if !self.has_arbiters() && self.static_from.is_none() {
            return None;
        }
        let (generation, me) = (assignments.generation(), self.me());
        let is_fenced = me.is_some_and(|me| self.fenced.contains(&me));
        let leases = Leases { assignments, hosts: self.hosts.clone(), ..Leases::none() };
        let mut open = self.entitled(&leases, |deadline| deadline > now);
        let leased = open.clone();
        if let Some(old) = running.filter(|old| old.assignments.generation() == generation)
            && !is_fenced
        {
            vids::add(&mut open, &old.open);
        }
        if open.is_empty() && !is_fenced {
            // Compile in the VIDs that this host is about to forward again, to avoid a second compile. The deadline
            // keeps them closed until then.
            open = vids::of_groups(&leases.assignments, |_, group| {
                Some(group.pair.designated) == me && group.previous.map(|was| was.designated) == me
            });
        }
        let given_up = self.own_unusable_segments();
        open.retain(|segment, _| leased.contains_key(segment) || !given_up.contains(segment));
        let named = |(member, index): &(NodeId, u16)| {
            Some((self.segment(*index)?, self.hosts.get(member)?.clone()))
        };
        let trunk_down = self.unusable.iter().filter_map(named).collect();
        let fenced = self.names(&self.fenced).collect();
        let switchover = self.switchover_vids(running);
        Some(Leases { open, fenced, trunk_down, switchover, ..leases })
    }

    fn own_unusable_segments(&self) -> Vec<Name> {
        let own = self.unusable.iter().filter(|(member, _)| Some(*member) == self.me());
        own.filter_map(|(_, index)| self.segment(*index)).collect()
    }

    /// Returns the name of the segment at this index in the assignment.
    pub(super) fn segment(&self, index: u16) -> Option<Name> {
        self.assignments.as_ref()?.current().segments.keys().nth(usize::from(index)).cloned()
    }

    /// Whether another host may have replaced this one by the time it restarts.
    pub(super) fn is_replaceable(&self, leases: &Leases, topology: &Topology) -> bool {
        let assignments = &leases.assignments;
        let assigned = vids::of_groups(assignments, |_, _| true);
        // A VID that has no DF now, as after a forced drain, may have any DF by the time of the restart.
        let is_vacant = |trunk: &TrunkPort| {
            let segment = &trunk.gateway_bridge;
            let assigned = assigned.get(segment).cloned().unwrap_or_default();
            let has_vacancy = trunk.allowed.as_ref().map_or_else(
                || assigned.len() < usize::from(VlanId::MAX),
                |allowed| !allowed.difference(&assigned).is_empty(),
            );
            has_vacancy
                && trunk.admin.is_up()
                && assignments.current().segments.contains_key(segment)
        };
        // Use only the site, not the host view: an interface that is missing now may exist at the next start.
        let is_here = |trunk: &&TrunkPort| {
            topology.links_of_trunk(trunk).iter().any(|link| link.host == self.host)
        };
        let mut trunks = topology.trunks.values().filter(is_here).peekable();
        let shared = vids::of_groups(assignments, |id, group| {
            !matches!(leases.basis(&self.host, id, group), Basis::OnlyTrunk(_))
        });
        let is_shared = !shared.is_empty();
        trunks.peek().is_some() && (is_shared || trunks.any(is_vacant))
    }
}
