//! Draws the trees and the faults of a run.

use super::protocol::{FORWARD_DELAY, Guard, HELLO, Habits, Version};
use super::{DIRECT, Setup};
use crate::faults::{Class, Expectation, Fault, Kind, Plan};
use crate::gaps::Bound;
use crate::site::{Arbitration, Layout};
use crate::support::{MS, Random};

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

/// The trees of a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trees {
    Common,
    /// PVST+. The second VLAN has a tree of its own, with the other switch as its root.
    PerVlan,
    /// The same two trees in an MSTP region.
    Multiple,
}

/// The faults that make up one failure, each with its host.
type Failure = Vec<(Kind, usize)>;

pub(crate) fn write_faults(plan: &mut Plan, seed: u64, random: &mut Random) {
    let (is_guarded, dimensions) = (plan.class == Class::Guarded, &mut plan.dimensions);
    let version = if is_guarded {
        Version::Rapid
    } else {
        dimensions.draw("version", &[Version::Classic, Version::Rapid], random)
    };
    let mut fork = random.fork();
    let single = matches!(plan.class, Class::Ring | Class::Span)
        .then(|| dimensions.draw("failure", &single_failures(plan.layout, version), &mut fork));
    let trees = [Trees::Common, Trees::Common, Trees::PerVlan, Trees::Multiple];
    let trees = dimensions.draw("trees", &trees[..3 + version as usize], &mut fork);
    // A port that hears nothing opens as an edge port before any dispute, so a plain one-way cable loops too.
    let is_one_way =
        matches!(single.as_deref(), Some([(Kind::CableFrom(_) | Kind::CableTo(_), _)]));
    let may_be_edge = version == Version::Rapid && !(is_one_way && plan.layout == Layout::Ring);
    plan.tree = Some(Setup {
        version,
        habits: draw_habits(plan, (version, trees), may_be_edge, &mut Random::new(seed)),
        root: plan.dimensions.draw("root", &[0, 1], random),
        trees,
        // With the last costs the tree prefers the gateways to the direct cable.
        costs: plan.dimensions.draw("costs", &[[2, 3, 1], [3, 2, 1], [1, 2, 3]], random),
    });
    plan.has_probes = plan.dimensions.draw("probes", &[true, false, false], random);
    let begin = plan.ready() + plan.tree_limit() + random.below(1000 * MS);
    if let Some(failure) = single {
        add_single(plan, failure, begin, random);
    } else if is_guarded {
        let kind = plan.dimensions.draw("kind", &[Kind::Crash, Kind::Stop], random);
        let host = plan.dimensions.draw("host", &[0, 1], random);
        add(plan, vec![(kind, host)], begin, Some(begin + plan.guard_named() + FORWARD_DELAY));
    } else {
        add_three(plan, begin, random);
    }
}

fn draw_habits(
    plan: &mut Plan,
    (version, trees): (Version, Trees),
    may_be_edge: bool,
    vendor: &mut Random,
) -> Habits {
    let (is_rapid, is_guarded) = (version == Version::Rapid, plan.class == Class::Guarded);
    let dimensions = &mut plan.dimensions;
    // The standard fixes the edge delay at 3 s, which outlasts the link watchdog. A pseudowire counts in hello times,
    // and these are half the usual 2 s here.
    let edge_delay = if plan.layout == Layout::Ring { 3000 * MS } else { 3 * HELLO / 2 };
    let edges: &[bool] = if may_be_edge { &[true, false] } else { &[false] };
    let may_be_mute = is_rapid && trees != Trees::Multiple && !is_guarded;
    let agreements: &[bool] = if may_be_mute { &[true, false] } else { &[true] };
    let guards = [Guard::BridgeAssurance, Guard::Loop, Guard::SilentLoop];
    Habits {
        edge_delay: dimensions.draw("auto_edge", edges, vendor).then_some(edge_delay),
        alternate_agrees: dimensions.draw("alternate_agrees", agreements, vendor),
        guard: is_guarded.then(|| dimensions.draw("guard", &guards, vendor)),
        ages_early: if is_rapid { vendor.below(HELLO / 2) } else { 0 },
    }
}

fn add(plan: &mut Plan, failure: Failure, begin: u64, end: Option<u64>) {
    plan.faults.extend(failure.into_iter().map(|(kind, host)| Fault { kind, host, begin, end }));
}

fn draw_time_scale(plan: &Plan, random: &mut Random) -> u64 {
    random.pick(&[400 * MS, 3000 * MS, plan.tree_limit()])
}

fn add_single(plan: &mut Plan, failure: Failure, begin: u64, random: &mut Random) {
    add(plan, failure, begin, Some(begin + plan.tree_limit() + draw_time_scale(plan, random)));
    // Without a witness, nobody takes over from a gateway that falls silent.
    if !plan.has(&[Kind::Crash, Kind::Pause]) {
        let all = [Arbitration::None, Arbitration::Majority, Arbitration::Majority];
        plan.arbitration = plan.dimensions.draw("arbitration", &all, random);
    }
    if plan.arbitration == Arbitration::None {
        plan.expectation = Expectation::Survivor;
    }
}

fn add_three(plan: &mut Plan, mut begin: u64, random: &mut Random) {
    for _ in 0..3 {
        let longest = draw_time_scale(plan, random);
        let lasts = random.between(30 * MS, longest);
        let host = random.pick(&[0, 1]);
        let switch = if plan.layout == Layout::Span { host } else { random.pick(&[0, 1]) };
        let mut failures = failures(host, switch);
        let failure = failures.remove(random.below(failures.len() as u64).try_into().unwrap());
        let stays = failure[0].0 != Kind::Pause && random.below(4) == 0;
        add(plan, failure, begin, (!stays).then_some(begin + lasts));
        begin += random.below(longest);
    }
}

/// The failures of a host, a switch and their cables, in which a cable that fails loses its carrier.
fn failures(host: usize, switch: usize) -> Vec<Failure> {
    vec![
        vec![(Kind::Cable(0), DIRECT)],
        vec![(Kind::Cable(switch), host)],
        vec![(Kind::SwitchOff(switch), DIRECT)],
        vec![(Kind::Crash, host)],
        vec![(Kind::Stop, host)],
        vec![(Kind::Drain, host)],
        vec![(Kind::Pause, host)],
        vec![(Kind::Pause, host), (Kind::StalledWorkers, host)],
        vec![(Kind::Dark, host)],
        vec![(Kind::Blackhole, host)],
        vec![(Kind::ToSibling, host)],
        vec![(Kind::ToSibling, 0), (Kind::ToSibling, 1)],
    ]
}

/// All failures that a layout has to survive, each once.
fn single_failures(layout: Layout, version: Version) -> Vec<Failure> {
    let mut all = Vec::new();
    let ends = [(0, 0), (1, 1), (0, 1), (1, 0)];
    for (host, switch) in ends.into_iter().take(if layout == Layout::Ring { 4 } else { 2 }) {
        let (from, to) = ((Kind::CableFrom(switch), host), (Kind::CableTo(switch), host));
        let mut of_ends = failures(host, switch);
        of_ends.push(vec![from, to]);
        // 802.1D loops by itself when a cable loses one direction. A pseudowire guards its own trunks against that.
        if version == Version::Rapid || layout == Layout::Span {
            of_ends.extend([vec![from], vec![to]]);
        }
        if version == Version::Rapid {
            of_ends.push(vec![(Kind::CableFrom(switch), DIRECT)]);
        }
        of_ends.retain(|failure| !all.contains(failure));
        all.extend(of_ends);
    }
    all
}
