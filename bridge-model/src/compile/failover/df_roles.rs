//! The hosts that have a part in each VLAN: its designated forwarder (DF), its backup, and those of a switchover.

use std::collections::{BTreeMap, BTreeSet};

use crate::assignment::{DfPair, DfTable};
use crate::compile::input::{HostView, Leases, Verdict};
use crate::compile::output::SwitchoverRole;
use crate::election::static_election::{self, Elected, StpElection, Trunks};
use crate::topology::{LinkKey, RedundancyMode, Topology, VlanSet};
use crate::types::{Name, NodeId, VlanId};

/// The DFs and their backups, by gateway bridge and VID.
#[derive(Debug)]
pub(crate) struct DfRoles<'a> {
    pub(super) here: &'a Name,
    pub(super) leases: Option<&'a Leases>,
    pub(super) elected: Elected<'a>,
    granted: BTreeMap<&'a Name, Granted<'a>>,
    /// The hosts that share the LAGs of each gateway bridge in mode `mlag`, with their trunks.
    shared: BTreeMap<&'a Name, Trunks<'a>>,
    /// The hosts that the cluster may make DF, with their trunks.
    eligible: BTreeMap<&'a Name, Trunks<'a>>,
    pub(super) claimed: BTreeMap<&'a Name, Claimed<'a>>,
}

/// The effect of gateways' VLAN claims on the DF roles of one gateway bridge.
#[derive(Debug, Default)]
pub(super) struct Claimed<'a> {
    /// VIDs that this host must not forward, even as their DF.
    pub(super) closed: VlanSet,
    pub(super) verdict: Option<&'a Verdict>,
    /// Without arbiters, a sibling would take over if this host's claims ceased.
    pub(super) is_lost_by_silence: bool,
}

impl<'a> Claimed<'a> {
    fn new(topology: &Topology, view: &'a HostView, gateway: &Name, trunks: &Trunks<'_>) -> Self {
        let Some(verdicts) = &view.verdicts else { return Self::default() };
        let (mut own, mut others) = (VlanSet::default(), VlanSet::default());
        for (trunk, host) in trunks {
            let carried = if **host == view.host { &mut own } else { &mut others };
            carried.add(&topology.carried_vids(trunk));
        }
        let verdict = verdicts.get(gateway);
        let shared = own.intersection(&others);
        let closed = verdict.unwrap_or(&Verdict::default()).closed(&shared);
        let is_lost_by_silence = verdict.is_some_and(|verdict| verdict.has_listened)
            && topology
                .gateway_bridges
                .get(gateway)
                .is_some_and(|one| one.failover_without_witness)
            && !shared.intersection(&topology.linked_vids(gateway)).is_empty();
        Self { closed, verdict, is_lost_by_silence }
    }

    fn adopter(&self, vid: VlanId) -> Option<&'a Name> {
        self.verdict?.adopter(vid)
    }

    fn changes_since(&self, old: &Self) -> VlanSet {
        let mut vids = old.closed.difference(&self.closed);
        vids.add(&self.closed.difference(&old.closed));
        for (one, other) in [(self, old), (old, self)] {
            for (host, adopted) in one.verdict.into_iter().flat_map(|verdict| &verdict.adopted) {
                let same = other.verdict.map(|verdict| verdict.adopted_by(host));
                vids.add(&adopted.difference(&same.unwrap_or_default()));
            }
        }
        vids
    }
}

/// The cluster's assignment for one gateway bridge.
#[derive(Debug)]
struct Granted<'a> {
    table: Option<&'a DfTable>,
    hosts: &'a BTreeMap<NodeId, Name>,
    /// The VIDs that this host currently forwards.
    open: Option<&'a VlanSet>,
    /// Hosts that are fenced or whose trunk is down. They are the last choice as forwarder.
    failed: BTreeSet<&'a Name>,
    /// The VIDs in a switchover, and the DF table of the previous assignment.
    switchover: Option<(&'a VlanSet, &'a DfTable)>,
    /// This host, while it waits to become DF in a switchover. It compiles ahead of other hosts, so it keeps sending
    /// other VIDs to their previous DF: their new DF may not be ready.
    pending_host: Option<&'a Name>,
}

impl<'a> Granted<'a> {
    fn new(leases: &'a Leases, gateway: &Name) -> Self {
        let table = leases.assignments.current().segments.get(gateway);
        let open = leases.open.get(gateway);
        let trunk_down = leases.trunk_down.iter().filter(|(of, _)| of == gateway);
        let failed = trunk_down.map(|(_, host)| host).chain(&leases.fenced).collect();
        let before =
            leases.assignments.previous().and_then(|assignment| assignment.segments.get(gateway));
        let switchover = leases.switchover.get(gateway).zip(before);
        Self { table, hosts: &leases.hosts, open, failed, switchover, pending_host: None }
    }

    /// Whether `here` waits to become DF of any VID in a switchover.
    fn is_pending(&self, here: &Name) -> bool {
        let mut vids = self.switchover.into_iter().flat_map(|(vids, _)| vids.iter());
        vids.any(|vid| self.role(vid, here) == Some(SwitchoverRole::PendingDf))
    }

    /// The new DF of a VID that this host still sends to the previous DF.
    fn deferred_df(&self, vid: VlanId) -> Option<&'a Name> {
        let here = self.pending_host?;
        let pairs = [self.previous_pair(vid)?, self.table?.pair(vid)?];
        let [old, new] = pairs.map(|pair| self.hosts.get(&pair.designated));
        new.filter(|new| *new != here && old != Some(here))
    }

    /// The VIDs whose DF pair or state differs from `old`.
    fn changes_since(&self, old: &Self) -> VlanSet {
        let none = VlanSet::default();
        let (was, is) = (old.open.unwrap_or(&none), self.open.unwrap_or(&none));
        let mut vids = was.difference(is);
        vids.add(&is.difference(was));
        if self.table != old.table {
            let pair = |of: &Self, vid| of.table?.pair(vid);
            vids.extend(VlanId::all().filter(|vid| pair(self, *vid) != pair(old, *vid)));
        }
        if self.switchover != old.switchover {
            vids.extend(
                VlanId::all().filter(|vid| self.previous_pair(*vid) != old.previous_pair(*vid)),
            );
        }
        if (self.hosts, &self.failed) != (old.hosts, &old.failed) {
            let differs = |member: NodeId| self.state_of(member) != old.state_of(member);
            let pairs =
                |vid| [self.table.and_then(|table| table.pair(vid)), self.previous_pair(vid)];
            vids.extend(VlanId::all().filter(|vid| {
                pairs(*vid).into_iter().flatten().flat_map(DfPair::holders).any(differs)
            }));
        }
        if self.pending_host != old.pending_host {
            vids.add(self.switchover.map_or(&none, |(switchover, _)| switchover));
        }
        vids
    }

    /// The name of a member, and whether it has failed.
    fn state_of(&self, member: NodeId) -> Option<(&'a Name, bool)> {
        self.hosts.get(&member).map(|host| (host, self.failed.contains(host)))
    }

    /// The hosts of all current and previous DF pairs.
    fn hosts(&self) -> impl Iterator<Item = &'a Name> {
        let tables = self.table.into_iter().chain(self.switchover.map(|(_, before)| before));
        let members = tables.flat_map(DfTable::pairs).flat_map(|pair| pair.holders());
        members.filter_map(|member| self.hosts.get(&member))
    }

    /// The previous DF pair of a VID that is in a switchover.
    fn previous_pair(&self, vid: VlanId) -> Option<DfPair> {
        let (_, table) = self.switchover.filter(|(switchover, _)| switchover.contains(vid))?;
        table.pair(vid)
    }

    /// The role of `here` in the switchover of a VID.
    fn role(&self, vid: VlanId, here: &Name) -> Option<SwitchoverRole> {
        let is_here = |member: NodeId| self.hosts.get(&member) == Some(here);
        let (before, now) = (self.previous_pair(vid)?, self.table?.pair(vid)?);
        if is_here(before.designated) {
            // If this host forwards again, as the backup of a new DF that failed, it hands nothing over.
            return (!self.is_open(vid)).then_some(SwitchoverRole::OldDf);
        }
        // A host counts as the new DF only if it was the backup, because only a backup has received all flooded frames.
        let is_new_df = is_here(now.designated) && before.backup.is_some_and(is_here);
        let role =
            if self.is_open(vid) { SwitchoverRole::NewDf } else { SwitchoverRole::PendingDf };
        is_new_df.then_some(role)
    }

    fn is_open(&self, vid: VlanId) -> bool {
        self.open.is_some_and(|open| open.contains(vid))
    }

    /// The hosts that may forward a VID, likeliest first: the DF, the previous DF during a switchover, then the backup.
    fn forwarders(&self, vid: VlanId) -> impl Iterator<Item = &'a Name> + use<'a> {
        let pair = self.table.and_then(|table| table.pair(vid));
        let designated = pair.map(|pair| pair.designated);
        let before = self.previous_pair(vid).map(|pair| pair.designated);
        let both = if self.deferred_df(vid).is_some() {
            [before, designated]
        } else {
            [designated, before]
        };
        let forwarders = both.into_iter().flatten().chain(pair.and_then(|pair| pair.backup));
        let mut names: Vec<&'a Name> =
            forwarders.filter_map(|member| self.hosts.get(&member)).collect();
        names.sort_by_key(|host| self.failed.contains(*host));
        names.into_iter()
    }
}

impl<'a> DfRoles<'a> {
    /// Uses the cluster's assignment if there is one, and otherwise elects from the site.
    pub(crate) fn new(topology: &'a Topology, view: &'a HostView) -> Self {
        let mut df_roles = Self {
            here: &view.host,
            leases: view.leases.as_ref(),
            elected: Elected::default(),
            granted: BTreeMap::new(),
            shared: BTreeMap::new(),
            eligible: BTreeMap::new(),
            claimed: BTreeMap::new(),
        };
        for (gateway, trunks) in static_election::candidates(topology) {
            df_roles.claimed.insert(gateway, Claimed::new(topology, view, gateway, &trunks));
            if let Some(leases) = &view.leases {
                df_roles.granted.insert(gateway, Granted::new(leases, gateway));
                df_roles.eligible.insert(gateway, trunks.clone());
            } else {
                df_roles.elected.elect(topology, gateway, &trunks, &view.passed_over);
            }
            let mode = topology.gateway_bridges.get(gateway).map(|gateway| gateway.mode);
            if mode == Some(RedundancyMode::Mlag) {
                df_roles.shared.insert(gateway, trunks);
            }
        }
        if df_roles.granted.values().any(|granted| granted.is_pending(&view.host)) {
            df_roles.granted.values_mut().for_each(|one| one.pending_host = Some(&view.host));
        }
        df_roles
    }

    /// Returns the VIDs whose DF roles differ from `old`, keyed by gateway bridge. `old` must have the same trunks.
    /// Returns `None` if a whole gateway bridge has moved to another host.
    pub(crate) fn changes_since(&self, old: &Self) -> Option<BTreeMap<Name, VlanSet>> {
        let [was, is] =
            [old, self].map(|df_roles| df_roles.elected.trees.values().map(|tree| tree.host));
        if !was.eq(is) {
            return None;
        }
        let changes = |(&gateway, claimed): (&&Name, &Claimed<'a>)| {
            let mut vids = claimed.changes_since(old.claimed.get(gateway)?);
            if let Some(granted) = self.granted.get(gateway) {
                vids.add(&granted.changes_since(old.granted.get(gateway)?));
            }
            Some((gateway.clone(), vids))
        };
        self.claimed.iter().map(changes).collect()
    }

    /// Whether `host` forwards any VLAN, or may in future.
    pub(crate) fn involves(&self, host: &Name) -> bool {
        let eligible = self.eligible.values().flatten().map(|(_, host)| *host);
        let granted = self.granted.values().flat_map(Granted::hosts);
        let mut verdicts = self.claimed.values().filter_map(|claimed| claimed.verdict);
        eligible.chain(granted).chain(self.elected.hosts()).any(|one| one == host)
            || verdicts.any(|verdict| verdict.adopted.contains_key(host))
    }

    fn adopter(&self, gateway: &Name, vid: VlanId) -> Option<&'a Name> {
        self.claimed.get(gateway)?.adopter(vid)
    }

    fn is_closed(&self, gateway: &Name, vid: VlanId) -> bool {
        self.claimed.get(gateway).is_some_and(|claimed| claimed.closed.contains(vid))
    }

    /// Whether gateways' claims override the assigned DF of a VLAN. A lease-based fail-over must not change such a
    /// VLAN.
    pub(crate) fn is_overruled(&self, gateway: &Name, vid: VlanId) -> bool {
        self.is_closed(gateway, vid) || self.adopter(gateway, vid).is_some()
    }

    /// The host that forwards `vid` by the forwarder table or, if that has no row, the other host that is likeliest to
    /// hold the lease.
    pub(crate) fn forwarder(&self, gateway: &Name, vid: VlanId) -> Option<&'a Name> {
        let row = self.rows(gateway, &[vid].into_iter().collect()).pop();
        let holder = || self.granted.get(gateway)?.forwarders(vid).find(|host| *host != self.here);
        row.map(|row| row.forwarder).or_else(holder)
    }

    /// This host's role in the switchover of a VID, if any.
    pub(crate) fn switchover_role(&self, gateway: &Name, vid: VlanId) -> Option<SwitchoverRole> {
        self.granted.get(gateway).filter(|_| !self.is_overruled(gateway, vid))?.role(vid, self.here)
    }

    /// The previous DF of a VID that is in a switchover.
    pub(crate) fn previous_df(&self, gateway: &Name, vid: VlanId) -> Option<&'a Name> {
        let granted = self.granted.get(gateway)?;
        granted.hosts.get(&granted.previous_pair(vid)?.designated)
    }

    /// The new DF of a VID in a switchover, while this host still sends to the previous one.
    pub(crate) fn deferred_df(&self, gateway: &Name, vid: VlanId) -> Option<&'a Name> {
        self.granted.get(gateway)?.deferred_df(vid)
    }

    /// The hosts that receive frames flooded to `vid` of a gateway bridge. Includes the backup, so that a takeover
    /// changes nothing on other hosts. Also includes each host that shares an MLAG, because the MLAG may hand it a
    /// frame for an end host that has moved.
    pub(crate) fn receivers(
        &self,
        gateway: &'a Name,
        vid: VlanId,
    ) -> impl Iterator<Item = &'a Name> {
        let granted = self.granted.get(gateway).into_iter().flat_map(move |g| g.forwarders(vid));
        let forwarders = self.adopter(gateway, vid).into_iter().chain(granted);
        forwarders.chain(self.elected.forwarder(gateway, vid)).chain(self.sharing(gateway, vid))
    }

    /// The hosts that forward `vid` of a gateway bridge or may in future, regardless of current leases.
    pub(crate) fn candidates(
        &self,
        gateway: &'a Name,
        vid: VlanId,
    ) -> impl Iterator<Item = &'a Name> {
        let eligible = self.eligible.get(gateway).into_iter().flatten();
        let eligible = eligible.filter(move |(trunk, _)| trunk.allows(vid)).map(|(_, host)| *host);
        eligible.chain(self.elected.forwarder(gateway, vid)).chain(self.sharing(gateway, vid))
    }

    /// The hosts that share a LAG carrying `vid` of a gateway bridge.
    pub(crate) fn sharing(&self, gateway: &Name, vid: VlanId) -> impl Iterator<Item = &'a Name> {
        let shared = self.shared.get(gateway).into_iter().flatten();
        shared.filter(move |(trunk, _)| trunk.allows(vid)).map(|(_, host)| *host)
    }

    /// The other hosts through which a segment is reachable: its DF, then the backup, then hosts that share its LAG.
    pub(crate) fn hosts_of_segment(&self, key: &'a LinkKey) -> impl Iterator<Item = &'a Name> {
        let here = self.here;
        self.receivers(&key.gateway_bridge, key.vid).filter(move |host| *host != here)
    }

    /// Whether the cluster assigns the DFs of a gateway bridge.
    pub(crate) fn is_granted(&self, gateway: &Name) -> bool {
        self.granted.contains_key(gateway)
    }

    /// The elected host of a gateway bridge in mode `stp-transparent`, if it has a trunk and no cluster assignment
    /// applies.
    pub(crate) fn stp_election(&self, gateway: &Name) -> Option<&StpElection<'a>> {
        self.elected.trees.get(gateway)
    }
}
