//! Draws the trees and the faults of a run.

use super::protocol::{FORWARD_DELAY, Guard, HELLO, Habits, Version};
use super::{DIRECT, Setup};
use crate::faults::{Class, Expectation, Fault, Kind, Plan};
use crate::gaps::Bound;
use crate::site::{Arbitration, Layout};
use crate::support::{MS, Random};

/// The time for which status may lag behind the frames.
pub(super) const STATUS_LAG: u64 = 10_000 * MS;

impl Plan {
    /// The time within which traffic returns: the tree's own, and 2 s.
    pub(super) fn tree_limit(&self) -> u64 {
        self.tree.unwrap().version.recovery() + self.scaled(Bound::SpanningTree.ms())
    }

    /// The time after a fault by which status names a guard: the port has had its time to open, and as long again.
    pub(super) fn guard_named(&self) -> u64 {
        self.tree_limit() + self.tree.unwrap().version.recovery()
    }
}

pub(crate) fn write_faults(plan: &mut Plan, seed: u64, random: &mut Random) {
    let is_guarded = plan.class == Class::Guarded;
    let version =
        if is_guarded { Version::Rapid } else { random.pick(&[Version::Classic, Version::Rapid]) };
    let is_mstp = seed % 6 == 1 && version == Version::Rapid;
    let mut vendor = Random::new(seed);
    // The standard fixes the edge delay at 3 s, which outlasts the link watchdog. A pseudowire counts in hello times,
    // and these are half the usual 2 s here.
    let edge_delay = if plan.layout == Layout::Ring { 3000 * MS } else { 3 * HELLO / 2 };
    let habits = Habits {
        edge_delay: (version == Version::Rapid && vendor.below(2) == 0).then_some(edge_delay),
        alternate_agrees: is_mstp || is_guarded || vendor.below(2) == 0,
        guard: is_guarded
            .then(|| vendor.pick(&[Guard::BridgeAssurance, Guard::Loop, Guard::SilentLoop])),
        ages_early: if version == Version::Rapid { vendor.below(HELLO / 2) } else { 0 },
    };
    plan.tree = Some(Setup {
        version,
        habits,
        root: random.pick(&[0, 1]),
        is_per_vlan: seed % 3 == 1,
        is_mstp,
        // With the last costs the tree prefers the gateways to the direct cable.
        costs: random.pick(&[[2, 3, 1], [3, 2, 1], [1, 2, 3]]),
    });
    plan.has_probes = random.below(3) == 0;
    let (limit, is_single) = (plan.tree_limit(), matches!(plan.class, Class::Ring | Class::Span));
    let mut begin = plan.ready() + limit + random.below(1000 * MS);
    if is_guarded {
        let (kind, host) = (random.pick(&[Kind::Crash, Kind::Stop]), random.pick(&[0, 1]));
        return plan.faults.push(Fault {
            kind,
            host,
            begin,
            end: Some(begin + plan.guard_named() + FORWARD_DELAY),
        });
    }
    for _ in 0..if is_single { 1 } else { 3 } {
        let longest = random.pick(&[400 * MS, 3000 * MS, limit]);
        let lasts = if is_single { limit + longest } else { random.between(30 * MS, longest) };
        let drawn = draw(plan, is_single.then_some(seed), random);
        let stays = !is_single && drawn[0].0 != Kind::Pause && random.below(4) == 0;
        let end = (!stays).then_some(begin + lasts);
        plan.faults.extend(drawn.into_iter().map(|(kind, host)| Fault { kind, host, begin, end }));
        begin += random.below(longest);
    }
    // A port that hears nothing opens as an edge port before any dispute, so a plain one-way cable loops too.
    if let [Fault { kind: Kind::CableFrom(_) | Kind::CableTo(_), .. }] = plan.faults[..]
        && plan.layout == Layout::Ring
    {
        plan.tree.as_mut().unwrap().habits.edge_delay = None;
    }
    // Without a witness, nobody takes over from a gateway that falls silent.
    if !plan.has(&[Kind::Crash, Kind::Pause]) && is_single && random.below(3) == 0 {
        (plan.arbitration, plan.expectation) = (Arbitration::None, Expectation::Survivor);
    }
}

/// Draws one failure, as the faults that make it up. Single failures take turns, shifted in each round so that
/// each meets all timers.
fn draw(plan: &Plan, turn: Option<u64>, random: &mut Random) -> Vec<(Kind, usize)> {
    let host = random.pick(&[0, 1]);
    let switch = if plan.layout == Layout::Span { host } else { random.pick(&[0, 1]) };
    let failures: [&[(Kind, usize)]; 16] = [
        &[(Kind::Cable(switch), DIRECT)],
        &[(Kind::Cable(switch), host)],
        &[(Kind::SwitchOff(switch), DIRECT)],
        &[(Kind::Crash, host)],
        &[(Kind::Stop, host)],
        &[(Kind::Drain, host)],
        &[(Kind::Pause, host)],
        &[(Kind::Pause, host), (Kind::StalledWorkers, host)],
        &[(Kind::Dark, host)],
        &[(Kind::Blackhole, host)],
        &[(Kind::ToSibling, host)],
        &[(Kind::ToSibling, 0), (Kind::ToSibling, 1)],
        &[(Kind::CableFrom(switch), host), (Kind::CableTo(switch), host)],
        &[(Kind::CableFrom(switch), host)],
        &[(Kind::CableTo(switch), host)],
        &[(Kind::CableFrom(switch), DIRECT)],
    ];
    // 802.1D loops by itself when a cable loses one direction. A pseudowire guards its own trunks against that.
    let count = match plan.tree.unwrap().version {
        _ if turn.is_none() => 12,
        Version::Classic if plan.layout == Layout::Ring => 13,
        Version::Classic => 15,
        Version::Rapid => 16,
    };
    failures[usize::try_from(
        turn.map_or_else(|| random.below(count), |turn| (turn + turn / count) % count),
    )
    .unwrap()]
    .to_vec()
}
