//! Which hosts may forward a VLAN: what leases say or, without any, whom the site elects. Claims overrule both.

use std::collections::{BTreeMap, BTreeSet};

use super::elected::{self, Elected, Tree, Trunks};
use super::{HostView, Leases, PassingRole, Verdict};
use crate::assignment::{Line, Table};
use crate::replicated::NodeId;
use crate::topology::{LinkKey, RedundancyMode, Topology, VlanSet};
use crate::types::{Name, VlanId};

/// The hosts with the right to forward, by gateway bridge and VID.
#[derive(Debug)]
pub(super) struct Rights<'a> {
    here: &'a Name,
    elected: Elected<'a>,
    granted: BTreeMap<&'a Name, Granted<'a>>,
    /// The hosts that share the aggregations of a gateway bridge in mode `mlag`, each by its trunks.
    shared: BTreeMap<&'a Name, Trunks<'a>>,
    /// The hosts to which the cluster may give rights, each by its trunks.
    eligible: BTreeMap<&'a Name, Trunks<'a>>,
    claimed: BTreeMap<&'a Name, Claimed<'a>>,
}

/// What the claims say of a gateway bridge.
#[derive(Debug, Default)]
struct Claimed<'a> {
    /// No entitlement opens these VIDs here.
    closed: VlanSet,
    verdict: Option<&'a Verdict>,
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
        let closed = verdict.unwrap_or(&Verdict::default()).closed(&own.intersection(&others));
        Self { closed, verdict }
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

/// What the cluster says of a gateway bridge.
#[derive(Debug)]
struct Granted<'a> {
    table: Option<&'a Table>,
    hosts: &'a BTreeMap<NodeId, Name>,
    /// What this host forwards now.
    open: Option<&'a VlanSet>,
    /// Hosts that another one is asked before.
    last: BTreeSet<&'a Name>,
    /// What passes now, and the table before.
    passing: Option<(&'a VlanSet, &'a Table)>,
}

impl<'a> Granted<'a> {
    fn new(leases: &'a Leases, gateway: &Name) -> Self {
        let table = leases.assignments.current().segments.get(gateway);
        let open = leases.open.get(gateway);
        let stranded = leases.stranded.iter().filter(|(of, _)| of == gateway);
        let last = stranded.map(|(_, host)| host).chain(&leases.fallen).collect();
        let before = leases.assignments.previous().and_then(|term| term.segments.get(gateway));
        let passing = leases.passing.get(gateway).zip(before);
        Self { table, hosts: &leases.hosts, open, last, passing }
    }

    /// The VIDs that have another line or state than in `old`.
    fn changes_since(&self, old: &Self) -> VlanSet {
        let none = VlanSet::default();
        let (was, is) = (old.open.unwrap_or(&none), self.open.unwrap_or(&none));
        let mut vids = was.difference(is);
        vids.add(&is.difference(was));
        if self.table != old.table {
            let line = |of: &Self, vid| of.table?.line(vid);
            vids.extend(VlanId::all().filter(|vid| line(self, *vid) != line(old, *vid)));
        }
        if self.passing != old.passing {
            vids.extend(VlanId::all().filter(|vid| self.before(*vid) != old.before(*vid)));
        }
        vids
    }

    /// The hosts of all lines, now and before.
    fn hosts(&self) -> impl Iterator<Item = &'a Name> {
        let tables = self.table.into_iter().chain(self.passing.map(|(_, before)| before));
        let members = tables.flat_map(Table::lines).flat_map(|line| line.holders());
        members.filter_map(|member| self.hosts.get(&member))
    }

    /// The line by which a VID was forwarded that passes to another host now.
    fn before(&self, vid: VlanId) -> Option<Line> {
        let (_, table) = self.passing.filter(|(passing, _)| passing.contains(vid))?;
        table.line(vid)
    }

    /// What `here` has to do with it.
    fn role(&self, vid: VlanId, here: &Name) -> Option<PassingRole> {
        let is_here = |member: NodeId| self.hosts.get(&member) == Some(here);
        let (before, now) = (self.before(vid)?, self.table?.line(vid)?);
        if is_here(before.designated) {
            // As the backup of an heir that has failed it leaves nothing to anybody.
            return (!self.is_open(vid)).then_some(PassingRole::Leaver);
        }
        // Only a backup has got everything that was flooded.
        let is_heir = is_here(now.designated) && before.backup.is_some_and(is_here);
        let role = if self.is_open(vid) { PassingRole::Holder } else { PassingRole::Heir };
        is_heir.then_some(role)
    }

    fn is_open(&self, vid: VlanId) -> bool {
        self.open.is_some_and(|open| open.contains(vid))
    }

    /// The designated host of a VID, the one before it while the VID passes, and the backup: whoever forwards
    /// first.
    fn holders(&self, vid: VlanId) -> impl Iterator<Item = &'a Name> + use<'a> {
        let line = self.table.and_then(|table| table.line(vid));
        let designated = line.map(|line| line.designated);
        let before = self.before(vid).map(|line| line.designated);
        let holders = designated.into_iter().chain(before).chain(line.and_then(|line| line.backup));
        let mut names: Vec<&'a Name> =
            holders.filter_map(|member| self.hosts.get(&member)).collect();
        names.sort_by_key(|host| self.last.contains(*host));
        names.into_iter()
    }
}

impl<'a> Rights<'a> {
    /// The cluster's word counts; without it, who is elected over the site.
    pub(super) fn new(topology: &'a Topology, view: &'a HostView) -> Self {
        let mut rights = Self {
            here: &view.host,
            elected: Elected::default(),
            granted: BTreeMap::new(),
            shared: BTreeMap::new(),
            eligible: BTreeMap::new(),
            claimed: BTreeMap::new(),
        };
        for (gateway, trunks) in elected::candidates(topology) {
            rights.claimed.insert(gateway, Claimed::new(topology, view, gateway, &trunks));
            if let Some(leases) = &view.leases {
                rights.granted.insert(gateway, Granted::new(leases, gateway));
                rights.eligible.insert(gateway, trunks.clone());
            } else {
                rights.elected.elect(topology, gateway, &trunks, &view.passed_over);
            }
            let mode = topology.gateway_bridges.get(gateway).map(|gateway| gateway.mode);
            if mode == Some(RedundancyMode::Mlag) {
                rights.shared.insert(gateway, trunks);
            }
        }
        rights
    }

    /// By gateway bridge, the VIDs whose rights differ from those of `old`, which has the same trunks. `None` if a
    /// whole gateway bridge has moved to another host.
    pub(super) fn changes_since(&self, old: &Self) -> Option<BTreeMap<Name, VlanSet>> {
        let [was, is] =
            [old, self].map(|rights| rights.elected.trees.values().map(|tree| tree.host));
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

    /// Whether `host` forwards any VLAN, or may come to.
    pub(super) fn involves(&self, host: &Name) -> bool {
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

    /// Whether claims decide a VLAN, so that a fail-over by leases must not change it.
    pub(super) fn is_overruled(&self, gateway: &Name, vid: VlanId) -> bool {
        self.is_closed(gateway, vid) || self.adopter(gateway, vid).is_some()
    }

    /// Whether this host may forward `vid` of a gateway bridge.
    pub(super) fn is_here(&self, gateway: &'a Name, vid: VlanId) -> bool {
        self.holder(gateway, vid) == Some(self.here)
    }

    /// The host that forwards `vid` of a gateway bridge, as far as this one knows: it knows of itself
    /// whether it does. If it should and does not, its backup is about to.
    pub(super) fn holder(&self, gateway: &'a Name, vid: VlanId) -> Option<&'a Name> {
        let may_open = !self.is_closed(gateway, vid);
        self.adopter(gateway, vid).or_else(|| match self.granted.get(gateway) {
            Some(granted) if may_open && granted.is_open(vid) => Some(self.here),
            Some(granted) => granted.holders(vid).find(|host| *host != self.here),
            None => self.elected.holder(gateway, vid).filter(|host| may_open || *host != self.here),
        })
    }

    /// What this host has to do with a VID that passes from one host to another.
    pub(super) fn passing(&self, gateway: &Name, vid: VlanId) -> Option<PassingRole> {
        self.granted.get(gateway).filter(|_| !self.is_overruled(gateway, vid))?.role(vid, self.here)
    }

    /// The host that forwarded a VID before it passed to another one just now.
    pub(super) fn former(&self, gateway: &Name, vid: VlanId) -> Option<&'a Name> {
        let granted = self.granted.get(gateway)?;
        granted.hosts.get(&granted.before(vid)?.designated)
    }

    /// The hosts that get what is flooded to `vid` of a gateway bridge. A backup is among them, so that a
    /// takeover changes nothing on other hosts, and so is each that shares an aggregation: it may get a frame
    /// from there for a station that has moved.
    pub(super) fn receivers(
        &self,
        gateway: &'a Name,
        vid: VlanId,
    ) -> impl Iterator<Item = &'a Name> {
        let granted = self.granted.get(gateway).into_iter().flat_map(move |g| g.holders(vid));
        let holders = self.adopter(gateway, vid).into_iter().chain(granted);
        holders.chain(self.elected.holder(gateway, vid)).chain(self.sharing(gateway, vid))
    }

    /// The hosts that forward `vid` of a gateway bridge or may come to, whatever leases there are now.
    pub(super) fn candidates(
        &self,
        gateway: &'a Name,
        vid: VlanId,
    ) -> impl Iterator<Item = &'a Name> {
        let eligible = self.eligible.get(gateway).into_iter().flatten();
        let eligible = eligible.filter(move |(trunk, _)| trunk.allows(vid)).map(|(_, host)| *host);
        eligible.chain(self.elected.holder(gateway, vid)).chain(self.sharing(gateway, vid))
    }

    /// The hosts that share an aggregation by which `vid` of a gateway bridge is reached.
    pub(super) fn sharing(&self, gateway: &Name, vid: VlanId) -> impl Iterator<Item = &'a Name> {
        let shared = self.shared.get(gateway).into_iter().flatten();
        shared.filter(move |(trunk, _)| trunk.allows(vid)).map(|(_, host)| *host)
    }

    /// The other hosts by which a segment may be reached: that which forwards it, then its backup, then any
    /// that shares it.
    pub(super) fn hosts_of_segment(&self, key: &'a LinkKey) -> impl Iterator<Item = &'a Name> {
        let here = self.here;
        self.receivers(&key.gateway_bridge, key.vid).filter(move |host| *host != here)
    }

    /// Whether the cluster says who forwards for a gateway bridge.
    pub(super) fn is_granted(&self, gateway: &Name) -> bool {
        self.granted.contains_key(gateway)
    }

    /// Who forwards for a gateway bridge in mode `stp-transparent` without a cluster, if it has a trunk.
    pub(super) fn tree(&self, gateway: &Name) -> Option<&Tree<'a>> {
        self.elected.trees.get(gateway)
    }
}
