//! DF election for when no cluster assignment applies. It is a pure function of the site, so every host gets the same
//! result.

use std::collections::{BTreeMap, BTreeSet};

use crate::election;
use crate::topology::{RedundancyMode, Topology, TrunkPort, VlanSet};
use crate::types::{Name, VlanId};

/// Trunks, each with one of the hosts that it is bound to.
pub(crate) type Trunks<'a> = Vec<(&'a TrunkPort, &'a Name)>;

/// The election state of all gateway bridges.
#[derive(Debug, Default)]
pub(crate) struct Elected<'a> {
    /// Candidates by gateway bridge. VIDs are elected on demand, so a compile pays only for those it needs.
    candidates: BTreeMap<&'a Name, Vec<Candidate<'a>>>,
    /// The election result of each gateway bridge in mode `stp-transparent`, keyed by gateway bridge.
    pub(crate) trees: BTreeMap<&'a Name, StpElection<'a>>,
}

#[derive(Debug)]
struct Candidate<'a> {
    /// The name that is hashed in the election: the trunk's or the host's.
    name: &'a Name,
    host: &'a Name,
    carried: VlanSet,
    preferred: Option<&'a VlanSet>,
    is_passed_over: bool,
}

/// The election result for a gateway bridge that relies on the physical network's spanning tree.
#[derive(Debug)]
pub(crate) struct StpElection<'a> {
    /// The only host that forwards.
    pub(crate) host: &'a Name,
    /// The hosts that stand by.
    pub(crate) others: Vec<Name>,
    /// VIDs that only standby hosts carry, and that therefore have no forwarder.
    pub(crate) unforwarded: VlanSet,
}

/// Returns the DF of each linked VLAN when there are no arbiters. A host in `passed_over` forwards only the VLANs that
/// no other host carries.
pub fn forwarders<'a>(
    topology: &'a Topology,
    passed_over: &BTreeSet<Name>,
) -> BTreeMap<(&'a Name, VlanId), &'a Name> {
    let mut elected = Elected::default();
    for (gateway, trunks) in candidates(topology) {
        elected.elect(topology, gateway, &trunks, passed_over);
    }
    let mut forwarders = BTreeMap::new();
    for (&gateway, candidates) in &elected.candidates {
        let vids = union(candidates.iter().map(|one| &one.carried));
        forwarders.extend(
            vids.iter().filter_map(|vid| Some(((gateway, vid), elected.forwarder(gateway, vid)?))),
        );
    }
    forwarders
}

fn union<'s>(sets: impl Iterator<Item = &'s VlanSet>) -> VlanSet {
    let mut all = VlanSet::default();
    sets.for_each(|vids| all.add(vids));
    all
}

/// All trunks of the site that are administratively up and bound, whatever their carrier, by gateway bridge.
pub(crate) fn candidates(topology: &Topology) -> BTreeMap<&Name, Trunks<'_>> {
    let mut candidates: BTreeMap<&Name, Trunks<'_>> = BTreeMap::new();
    for trunk in topology.trunks.values().filter(|trunk| is_up(topology, trunk)) {
        let links = topology.links_of_trunk(trunk).iter();
        let hosts: BTreeSet<&Name> = links.map(|link| &link.host).collect();
        let trunks = candidates.entry(&trunk.gateway_bridge).or_default();
        trunks.extend(hosts.into_iter().map(|host| (trunk, host)));
    }
    candidates
}

fn is_up(topology: &Topology, trunk: &TrunkPort) -> bool {
    let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
    trunk.admin.is_up() && gateway.is_some_and(|gateway| gateway.admin.is_up())
}

impl<'a> Elected<'a> {
    /// The host that forwards a VID of a gateway bridge.
    pub(crate) fn forwarder(&self, gateway: &Name, vid: VlanId) -> Option<&'a Name> {
        let carriers = self.candidates.get(gateway)?.iter().filter(|one| one.carried.contains(vid));
        let winner = carriers.max_by_key(|&one| {
            let is_preferred = one.preferred.is_some_and(|vids| vids.contains(vid));
            (!one.is_passed_over, election::rank(vid, one.name, is_preferred))
        });
        winner.map(|one| one.host)
    }

    /// Returns the `vids` of a gateway bridge that each host wins.
    pub(crate) fn shares(&self, gateway: &Name, vids: &VlanSet) -> BTreeMap<&'a Name, VlanSet> {
        let Some(all @ [first, ..]) = self.candidates.get(gateway).map(Vec::as_slice) else {
            return BTreeMap::new();
        };
        // An election costs a hash for each VID, which a lone gateway need not pay at every change.
        if all.iter().all(|one| one.host == first.host) {
            return [(first.host, union(all.iter().map(|one| &one.carried)).intersection(vids))]
                .into();
        }
        let mut shares: BTreeMap<_, VlanSet> = BTreeMap::new();
        for (host, vid) in vids.iter().filter_map(|vid| Some((self.forwarder(gateway, vid)?, vid)))
        {
            shares.entry(host).or_default().insert(vid);
        }
        shares
    }

    /// The hosts that may be elected.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &'a Name> {
        self.candidates.values().flatten().map(|one| one.host)
    }

    /// Registers the candidates of a gateway bridge. In mode `lease` the trunks that carry a VID compete, and the
    /// winner's host forwards it. In mode `mlag` the hosts compete. In mode `stp-transparent` one host is elected for
    /// the whole gateway bridge.
    pub(crate) fn elect(
        &mut self,
        topology: &'a Topology,
        gateway: &'a Name,
        trunks: &[(&'a TrunkPort, &'a Name)],
        passed_over: &BTreeSet<Name>,
    ) {
        let mode = topology.gateway_bridges.get(gateway).map(|gateway| gateway.mode);
        match mode {
            Some(RedundancyMode::Lease) => {
                self.elect_by_vid(topology, gateway, trunks, passed_over, |trunk, _| &trunk.name);
            }
            Some(RedundancyMode::Mlag) => {
                self.elect_by_vid(topology, gateway, trunks, passed_over, |_, host| host);
            }
            Some(RedundancyMode::StpTransparent) | None => {
                self.elect_host(topology, gateway, trunks, passed_over);
            }
        }
    }

    /// Registers the trunks as candidates for per-VID election, each under the name that `name` returns.
    fn elect_by_vid(
        &mut self,
        topology: &'a Topology,
        gateway: &'a Name,
        trunks: &[(&'a TrunkPort, &'a Name)],
        passed_over: &BTreeSet<Name>,
        name: impl Fn(&'a TrunkPort, &'a Name) -> &'a Name,
    ) {
        let candidates = trunks.iter().map(|&(trunk, host)| Candidate {
            name: name(trunk, host),
            host,
            carried: topology.carried_vids(trunk),
            preferred: Some(&trunk.preferred),
            is_passed_over: passed_over.contains(host),
        });
        self.candidates.insert(gateway, candidates.collect());
    }

    fn elect_host(
        &mut self,
        topology: &'a Topology,
        gateway: &'a Name,
        trunks: &[(&'a TrunkPort, &'a Name)],
        passed_over: &BTreeSet<Name>,
    ) {
        let mut by_host: BTreeMap<&'a Name, VlanSet> = BTreeMap::new();
        for (trunk, host) in trunks {
            by_host.entry(host).or_default().add(&topology.carried_vids(trunk));
        }
        let counts = || by_host.iter().map(|(host, vids)| (*host, vids.len()));
        let first = counts().filter(|(host, _)| !passed_over.contains(*host));
        let winner = election::stp_forwarder(gateway, first);
        let Some(host) = winner.or_else(|| election::stp_forwarder(gateway, counts())) else {
            return;
        };
        let carried = by_host.remove(host).unwrap_or_default();
        let unforwarded = union(by_host.values()).difference(&carried);
        let others = by_host.into_keys().cloned().collect();
        self.trees.insert(gateway, StpElection { host, others, unforwarded });
        let only = Candidate { name: host, host, carried, preferred: None, is_passed_over: false };
        self.candidates.insert(gateway, vec![only]);
    }
}
