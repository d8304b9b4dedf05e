//! A model of what each host knows of its peers, which drives the shipped comparison, and the class in which peers are
//! lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::reach::{NextHop, Reach, Sign, Signs};
use bridge_model::types::Name;
use failover::comparison::{Comparison, Outcome, Sample};

use crate::checks::Verdict;
use crate::faults::{Class, Fault, Kind, Plan};
use crate::forwarders::Move;
use crate::gaps::Bound;
use crate::process::Task;
use crate::site::{self, Arbitration, Bfd, HOSTS, Layout, VTEPS};
use crate::support::{MS, Random};
use crate::world::World;

/// The longest time in which ARP finds a silent peer, and the same in rounds of status.
const LAG: Duration = Duration::from_secs(2);
const MISSES: u32 = 8;
/// The interval at which a daemon asks its controller.
const CONTROLLER_POLL: u64 = 200 * MS;

/// The part of a process that follows its peers.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// The number of rounds since each peer has answered.
    unanswered: [u32; VTEPS.end],
    pub(crate) signs: BTreeMap<Name, Sign>,
    comparison: Comparison,
    pub(crate) outcome: Outcome,
}

impl World {
    pub(crate) fn answers(&self, host: usize, peer: usize) -> bool {
        if peer >= HOSTS {
            return self.has_underlay(host);
        }
        self.underlay_passes(host, peer) && self.underlay_passes(peer, host)
    }

    /// Takes one step of the host's comparison, and passes its moves to the gateway.
    pub(crate) fn compare_peers(&mut self, host: usize) {
        let answers: [bool; VTEPS.end] = std::array::from_fn(|peer| self.answers(host, peer));
        let has_bfd: [bool; HOSTS] = std::array::from_fn(|peer| self.has_bfd(host, peer));
        let now = self.hosts[host].clock.read(self.now);
        let process = self.hosts[host].process.as_mut().unwrap();
        let (Some(plane), peers) = (&process.data_plane, &mut process.status.peers) else { return };
        let before = std::mem::take(&mut peers.signs);
        for peer in &plane.published.tables.underlay.peers {
            let at = site::index_of(&peer.name);
            let missed = &mut peers.unanswered[at];
            *missed = if answers[at] { 0 } else { *missed + 1 };
            // The next hops notice a fault in different rounds.
            let is_silent = *missed >= MISSES - u32::try_from(host).unwrap();
            let next_hop = if is_silent { NextHop::SilentPeer } else { NextHop::Peer };
            let bfd =
                match (peer.is_host && has_bfd[at], plane.view.peers_down.contains(&peer.name)) {
                    (false, _) => Reach::Unknown,
                    (true, false) => Reach::Reached,
                    (true, true) => Reach::NotReached,
                };
            let has_route = plane.view.interfaces[site::UNDERLAY.index()].link == Link::Up;
            let signs = Signs { next_hop: has_route.then_some(next_hop), bfd, ..Signs::default() };
            peers.signs.insert(peer.name.clone(), signs.strongest());
        }
        let has_returned = |(name, sign): &(&Name, &Sign)| {
            sign.reach().is_better_than(before.get(*name).map_or_default(|it| it.reach()))
        };
        let returned: BTreeSet<Name> =
            peers.signs.iter().filter(has_returned).map(|(name, _)| name.clone()).collect();
        let sample = Sample {
            host: &plane.view.host,
            site: &plane.topology,
            learned: &plane.view.fabric,
            is_controller_down: false,
            signs: &peers.signs,
            lag: LAG,
            forwarded: &plane.forwarded(now),
            reports: &process.status.coverage.evidence.peer_reports(&plane.view.host),
        };
        let outcome = peers.comparison.follow(now, sample);
        let moves = outcome.moves.clone();
        if std::mem::replace(&mut peers.outcome, outcome).moves != moves {
            self.run_task(host, None, Task::Compared(Box::new(moves)));
        }
        if !returned.is_empty() {
            self.run_task(host, None, Task::Returned(returned));
        }
    }
}

/// Writes the faults of [`Class::LostPeers`]: the underlay switch of the first two gateways loses its uplink, or the only
/// far peer is off.
pub(crate) fn write_faults(plan: &mut Plan, random: &mut Random) {
    plan.bfd = random.pick(&[Bfd::All, Bfd::Gateways, Bfd::None]);
    let begin = plan.ready() + random.below(200 * MS);
    let lasts = plan.scaled(Bound::LostVteps.ms()) + random.below(plan.scaled(1000));
    let end = random.pick(&[None, Some(begin + lasts)]);
    let fault = |kind, host| Fault { kind, host, begin, end };
    plan.faults = if random.below(3) == 0 {
        vec![fault(Kind::Crash, HOSTS - 1)]
    } else {
        vec![fault(Kind::UnderlayRack, 0), fault(Kind::UnderlayRack, 1)]
    };
}

/// Checks that VLANs move only to a gateway outside the rack, and otherwise stay.
pub(crate) fn vlans_move_only_to_a_better_gateway(world: &World) -> Verdict {
    let Plan { class, layout, arbitration, .. } = world.plan;
    if class != Class::LostPeers || arbitration != Arbitration::Majority {
        return Ok(());
    }
    let can_move = layout == Layout::Trio && world.plan.has(&[Kind::UnderlayRack]);
    let mut moves = world.forwarders.moves.iter().filter(|one| one.at >= world.plan.ready());
    // The backup in the same rack may take a VLAN just before it finds the same fault.
    let is_back = |one: &&Move| {
        let before = |other: &Move| other.vlan == one.vlan && other.at < one.at && other.to == 2;
        world.forwarders.moves.iter().any(before)
    };
    let needless = if can_move { moves.find(is_back) } else { moves.next() };
    needless.map_or(Ok(()), |one| Err(format!("needless move: {one:?}")))
}

/// Checks that the one gateway without its controller loses its VLANs within the gap of a takeover, which includes the
/// time to notice.
pub(crate) fn vlans_leave_a_lost_controller_in_time(world: &mut World) -> Verdict {
    let [Fault { kind: Kind::Controller, host, begin, .. }] = world.plan.faults[..] else {
        return Ok(());
    };
    world.run_until(begin + world.plan.scaled(Bound::Takeover.ms()) - CONTROLLER_POLL / 2);
    let late = (0..2).find(|vlan| world.forwards(host, *vlan));
    late.map_or(Ok(()), |vlan| Err(format!("late: VLAN {vlan} has not left h{host}")))
}
