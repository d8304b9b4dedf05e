//! Decides which VLANs a rebalance moves, and explains those that it cannot move.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::assignment::{Assignments, DfTable};
use bridge_model::preflight::drain::switchover_warning;
use bridge_model::replicated::{Member, NodeId, Replicated};
use bridge_model::topology::{RedundancyMode, Topology, VlanSet};
use bridge_model::types::{Name, VlanId};

use super::Obstacles;
use super::spread::{Class, spread};
use crate::assignment::{Candidate, segments};

/// A spread is uneven if at least two VLANs, and one in this many, would move. Hashing alone seldom differs by as much.
const UNEVEN_ONE_IN: usize = 5;

/// VLANs that move from one gateway to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub gateway: Name,
    pub vids: VlanSet,
    pub from: Name,
    pub to: Name,
}

/// The number of linked VLANs of a gateway bridge for which a host is DF, before and after a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub gateway: Name,
    pub host: Name,
    pub before: usize,
    pub after: usize,
}

/// The fewest moves that put each VLAN on its preferred trunk, and even out each gateway bridge with the other VLANs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub moves: Vec<Move>,
    pub shares: Vec<Share>,
    /// The reasons why VLANs cannot move, with remedies.
    pub notes: Vec<String>,
    /// For each gateway bridge that is worth rebalancing, a sentence that suggests it.
    pub hints: Vec<String>,
}

impl Plan {
    /// Plans for the gateway bridge `only`, or for all. The plan is empty without arbiters.
    pub fn new(state: &Replicated, obstacles: &Obstacles, only: Option<&Name>) -> Self {
        let mut plan = Self::default();
        let current = state.assignments.as_deref().map(Assignments::current);
        let Some(current) = current.filter(|current| current.has_arbiters()) else { return plan };
        for (gateway, candidates) in &segments(state) {
            if let Some(table) = current.segments.get(gateway)
                && only.is_none_or(|only| only == gateway)
            {
                let segment = Segment::new(state, obstacles, gateway, candidates);
                let classes = segment.classes(&state.topology.linked_vids(gateway), table);
                plan.add(&segment, &classes);
                plan.notes.extend(segment.notes(&classes));
            }
        }
        plan
    }

    /// Returns a warning for each way in which the moves lose frames.
    pub fn warnings(&self, site: &Topology) -> Vec<String> {
        let hosts: BTreeSet<&Name> = self.moves.iter().map(|one| &one.from).collect();
        let of_hosts = hosts
            .into_iter()
            .filter_map(|host| switchover_warning(site, host, &format!("moving VLANs off {host}")));
        let gateways: BTreeSet<&Name> = self.moves.iter().map(|one| &one.gateway).collect();
        let of_modes = gateways.into_iter().filter(|gateway| is_transparent(site, gateway)).map(|gateway| {
            format!("{gateway} is in mode stp-transparent, so its VLANs stop briefly while they move")
        });
        of_hosts.chain(of_modes).collect()
    }

    fn add(&mut self, segment: &Segment<'_>, classes: &Classes) {
        let Segment { gateway, hosts, .. } = segment;
        let counted: Vec<_> = classes.iter().map(|(class, vids)| (class, vids.len())).collect();
        let share = |host: &&Member| Share {
            gateway: Name::clone(gateway),
            host: host.name.clone(),
            before: 0,
            after: 0,
        };
        let mut shares: Vec<Share> = hosts.iter().map(share).collect();
        let mut moves: BTreeMap<(usize, usize), VlanSet> = BTreeMap::new();
        for ((class, vids), counts) in classes.iter().zip(spread(&counted, hosts.len())) {
            shares[class.origin].before += vids.len();
            // The lowest VIDs stay, so that the moves are ranges.
            let mut leaving = vids.iter().skip(counts[class.origin]);
            for (host, count) in counts.into_iter().enumerate().filter(|(_, count)| *count > 0) {
                shares[host].after += count;
                if host != class.origin {
                    moves
                        .entry((class.origin, host))
                        .or_default()
                        .extend(leaving.by_ref().take(count));
                }
            }
        }
        self.hints.extend(hint(gateway, classes, &shares, moves.values().map(VlanSet::len).sum()));
        self.shares.extend(shares);
        self.moves.extend(moves.into_iter().map(|((from, to), vids)| Move {
            gateway: Name::clone(gateway),
            vids,
            from: hosts[from].name.clone(),
            to: hosts[to].name.clone(),
        }));
    }
}

fn is_transparent(site: &Topology, gateway: &Name) -> bool {
    site.gateway_bridges.get(gateway).is_some_and(|one| one.mode == RedundancyMode::StpTransparent)
}

fn hint(gateway: &Name, classes: &Classes, shares: &[Share], moved: usize) -> Option<String> {
    let total: usize = shares.iter().map(|share| share.before).sum();
    if classes.keys().any(|class| !class.permitted.contains(&class.origin)) {
        return Some(format!(
            "VLANs of {gateway} are not on their preferred trunk: `sluice rebalance` moves them there"
        ));
    }
    (moved >= 2 && moved * UNEVEN_ONE_IN >= total).then(|| {
        let counts: Vec<String> =
            shares.iter().map(|share| format!("{} on {}", share.before, share.host)).collect();
        format!(
            "the VLANs of {gateway} are spread unevenly ({}): `sluice rebalance` evens them out",
            counts.join(", ")
        )
    })
}

/// The linked VLANs of a segment, grouped by their DF and by the hosts that may get them.
type Classes = BTreeMap<Class, VlanSet>;

/// The hosts of a gateway bridge. [`Class`] numbers them by their position in `hosts`.
struct Segment<'a> {
    gateway: &'a Name,
    hosts: Vec<&'a Member>,
    candidates: &'a [Candidate],
    obstacles: &'a Obstacles,
    /// The positions of the hosts without an obstacle.
    able: Vec<usize>,
    is_transparent: bool,
}

impl<'a> Segment<'a> {
    fn new(
        state: &'a Replicated,
        obstacles: &'a Obstacles,
        gateway: &'a Name,
        candidates: &'a [Candidate],
    ) -> Self {
        let ids: BTreeSet<NodeId> = candidates.iter().map(|one| one.host).collect();
        let mut hosts: Vec<&Member> =
            ids.into_iter().filter_map(|id| state.members.get(id)).collect();
        hosts.sort_by(|one, other| one.name.cmp(&other.name));
        let is_able = |at: &usize| !obstacles.contains_key(&(gateway.clone(), hosts[*at].id));
        let able = (0..hosts.len()).filter(is_able).collect();
        let is_transparent = is_transparent(&state.topology, gateway);
        Self { gateway, hosts, candidates, obstacles, able, is_transparent }
    }

    /// The trunks of the host at position `at` that allow `vid`.
    fn trunks(&self, at: usize, vid: VlanId) -> impl Iterator<Item = &Candidate> {
        let host = self.hosts[at].id;
        self.candidates.iter().filter(move |one| one.host == host && one.vids.contains(vid))
    }

    fn classes(&self, linked: &VlanSet, table: &DfTable) -> Classes {
        let mut classes = Classes::new();
        for vid in linked.iter() {
            let designated = table.pair(vid).map(|pair| pair.designated);
            if let Some(origin) = self.hosts.iter().position(|host| Some(host.id) == designated) {
                let class = Class { origin, permitted: self.permitted(vid, origin) };
                classes.entry(class).or_default().insert(vid);
            }
        }
        classes
    }

    /// Returns the hosts that may get a VID whose DF is `origin`.
    fn permitted(&self, vid: VlanId, origin: usize) -> Vec<usize> {
        let able = || self.able.iter().copied();
        let carriers: Vec<usize> =
            able().filter(|at| self.trunks(*at, vid).next().is_some()).collect();
        let prefers = |at: &usize| self.trunks(*at, vid).any(|one| one.preferred.contains(vid));
        let preferred: Vec<usize> = able().filter(prefers).collect();
        // In mode `stp-transparent`, spanning tree may have blocked another host's trunks, and a move loses frames.
        let is_content = preferred.is_empty() || preferred.contains(&origin);
        if !carriers.contains(&origin) || self.is_transparent && is_content {
            vec![origin]
        } else if preferred.is_empty() {
            carriers
        } else {
            preferred
        }
    }

    fn notes(&self, classes: &Classes) -> Vec<String> {
        let gateway = self.gateway;
        let mut notes = Vec::new();
        if classes.is_empty() {
            return notes;
        }
        if self.hosts.len() < 2 {
            return vec![format!(
                "the VLANs of {gateway} cannot move: only one gateway has a trunk"
            )];
        }
        if self.is_transparent {
            notes.push(format!(
                "{gateway} is in mode stp-transparent, where VLANs move only to a trunk that has them as `preferred`"
            ));
        }
        for (at, Member { id, name, .. }) in self.hosts.iter().enumerate() {
            if let Some(obstacle) = self.obstacles.get(&(gateway.clone(), *id)) {
                notes.push(format!(
                    "{name} takes no part for {gateway}: {}",
                    obstacle.describe(name)
                ));
            }
            let has_other = |vid: VlanId| {
                self.candidates.iter().any(|one| one.host != *id && one.vids.contains(vid))
            };
            let own = classes.iter().filter(|(class, _)| class.origin == at);
            let bound: VlanSet =
                own.flat_map(|(_, vids)| vids.iter()).filter(|vid| !has_other(*vid)).collect();
            if !bound.is_empty() {
                notes.push(format!(
                    "{name} keeps the VLANs of {gateway} that no other gateway's trunk allows: {bound}"
                ));
            }
        }
        notes
    }
}
