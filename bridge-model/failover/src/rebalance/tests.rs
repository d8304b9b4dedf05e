//! Tests of plans, of their steps, and of where new VLANs start.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, DfPair, Generation, Incarnation};
use bridge_model::replicated::{Drain, Member, MemberRole, Members, NodeId, Replicated, WallTime};
use bridge_model::site;
use bridge_model::types::{Name, VlanId};

use super::{Obstacle, Plan, Rebalancer, Step, obstacles};
use crate::assignment::next_assignment;
use crate::heartbeat::Flags;
use crate::lease::PeerView;
use crate::member::Overview;
use crate::timing::Timing;

const POLL: Duration = Duration::from_millis(100);

/// Three members, of which the first two or all have a trunk. Hosts run each assignment at once.
struct Cluster {
    state: Replicated,
    overview: Overview,
}

impl Cluster {
    /// `trunks` has the further keys of each trunk. VLANs 1 to `links` are linked.
    fn new(mode: &str, trunks: &[&str], links: u16) -> Self {
        let member = |id: u64| Member {
            id: NodeId(id),
            name: format!("gw-{id}").parse().unwrap(),
            role: MemberRole::Gateway,
            address: String::new(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: id,
        };
        let view = |id| PeerView {
            incarnation: Incarnation(id),
            silence: Duration::ZERO,
            is_steady: true,
            is_alive: true,
            claimed: Generation(0),
            flags: Flags { ready: true, hears: true, ..Flags::default() },
            given_up: BTreeSet::new(),
            unusable: BTreeSet::new(),
            lags: Vec::new(),
        };
        let view = (1..=3).map(|id| (NodeId(id), view(id))).collect();
        let mut cluster = Self {
            state: Replicated {
                members: Members::new((1..=3).map(member), []),
                ..Replicated::default()
            },
            overview: Overview { view, is_settled: true, may_propose: true, ..Overview::default() },
        };
        cluster.configure(mode, trunks, links);
        cluster
    }

    fn configure(&mut self, mode: &str, trunks: &[&str], links: u16) {
        let (mut ports, mut bridges, mut vlans) = (String::new(), String::new(), String::new());
        for (keys, id) in trunks.iter().zip(1_u8..) {
            write!(
                ports,
                "{{name: t{id}, gatewayBridge: gw, host: gw-{id}, interface: p0{keys}}},"
            )
            .unwrap();
        }
        for vid in 1..=links {
            write!(bridges, "{{name: b{vid}}},").unwrap();
            write!(vlans, "{{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}},").unwrap();
        }
        let text = format!(
            "hosts: [{{name: gw-1}}, {{name: gw-2}}, {{name: gw-3}}]
gatewayBridges: [{{name: gw, mode: {mode}}}]
trunks: [{ports}]
bridges: [{bridges}]
vlanLinks: [{vlans}]"
        );
        self.state.topology = Arc::new(site::parse("site.yaml", &text).unwrap());
        self.settle();
    }

    fn grant(&mut self, assignment: Assignment) {
        self.overview.committed = assignment.generation;
        for view in self.overview.view.values_mut() {
            view.claimed = assignment.generation;
        }
        let before = self.state.assignments.as_deref().map(Assignments::current).cloned();
        self.state.assignments = Some(Arc::new(Assignments::new(assignment, before)));
    }

    /// Commits what the coordinator proposes, which must come to an end.
    fn settle(&mut self) {
        for _ in 0..4 {
            let Some(next) = next_assignment(&self.state, &self.overview).unwrap() else { return };
            self.grant(next);
        }
        panic!("assignments keep changing");
    }

    fn drain(&mut self, id: u64) {
        let drain = Drain { since: WallTime(1), by: "x".to_owned(), forced: false };
        self.state.drained.insert(NodeId(id), drain);
        self.settle();
    }

    fn drain_and_undrain(&mut self, ids: &[u64]) {
        for id in ids {
            self.drain(*id);
        }
        self.state.drained.clear();
        self.settle();
    }

    fn pair(&self, vid: u16) -> DfPair {
        let current = self.state.assignments.as_deref().unwrap().current();
        current.segments[&"gw".parse::<Name>().unwrap()].pair(VlanId::new(vid).unwrap()).unwrap()
    }

    /// Counts the `vids` for which each member is DF.
    fn counts(&self, vids: impl Iterator<Item = u16>) -> [usize; 3] {
        let hosts: Vec<NodeId> = vids.map(|vid| self.pair(vid).designated).collect();
        [1, 2, 3].map(|id| hosts.iter().filter(|host| host.0 == id).count())
    }

    fn plan(&self) -> Plan {
        Plan::new(&self.state, &obstacles(&self.state, &self.overview), None)
    }

    /// Carries out `plan`, checks that each step is shaped like a drain, and returns the times of the steps.
    fn run(&mut self, plan: &Plan) -> Vec<Duration> {
        let (mut rebalancer, mut steps) = (Rebalancer::new(plan.moves.clone()), Vec::new());
        for now in (0..300).map(|polls| POLL * polls) {
            match rebalancer.handle(now, &self.state, &self.overview) {
                Step::Wait => continue,
                Step::Propose(next) => self.grant(*next),
                Step::Finish => return steps,
            }
            steps.push(now);
            let mut sources = BTreeSet::new();
            for group in self.state.assignments.as_deref().unwrap().vlan_groups() {
                let was = group.previous.unwrap();
                if was.designated != group.pair.designated {
                    assert_eq!(was.backup, Some(group.pair.designated));
                    sources.insert(was.designated);
                }
            }
            assert!(sources.len() <= 1, "{sources:?}");
            assert_eq!(next_assignment(&self.state, &self.overview), Ok(None));
        }
        panic!("the rebalance does not finish");
    }
}

fn moves(plan: &Plan) -> Vec<String> {
    plan.moves.iter().map(|one| format!("{} {}>{}", one.vids, one.from, one.to)).collect()
}

#[test]
fn r7_rebalance_after_a_drain_moves_half_of_the_vlans_in_one_step() {
    let mut cluster = Cluster::new("lease", &["", ""], 500);
    assert!(cluster.plan().hints.is_empty());
    cluster.drain_and_undrain(&[1]);
    assert_eq!(cluster.counts(1..=500), [0, 500, 0], "fail-over is not revertive");

    let plan = cluster.plan();

    assert_eq!(moves(&plan), ["251-500 gw-2>gw-1"]);
    assert!(plan.hints[0].contains("(0 on gw-1, 500 on gw-2)"), "{:?}", plan.hints);
    assert!(plan.notes.is_empty() && plan.warnings(&cluster.state.topology).is_empty());
    assert_eq!(cluster.run(&plan).len(), 1);
    assert_eq!(cluster.counts(1..=500), [250, 250, 0]);
    assert!(cluster.plan().moves.is_empty() && cluster.plan().hints.is_empty());
}

#[test]
fn r7_new_df_becomes_backup_first() {
    let mut cluster = Cluster::new("lease", &["", "", ""], 60);
    cluster.drain_and_undrain(&[1, 2]);

    let steps = cluster.run(&cluster.plan());

    assert_eq!((steps.len(), cluster.counts(1..=60)), (2, [20, 20, 20]));
}

#[test]
fn r7_hosts_swap_vlans_in_two_switchovers_that_do_not_overlap() {
    let mut cluster = Cluster::new("lease", &[", preferred: 1-5", ", preferred: 6-10"], 10);
    assert_eq!((cluster.counts(1..=5), cluster.counts(6..=10)), ([5, 0, 0], [0, 5, 0]));
    cluster.configure("lease", &[", preferred: 6-10", ", preferred: 1-5"], 10);

    let plan = cluster.plan();
    let steps = cluster.run(&plan);

    assert_eq!(moves(&plan), ["1-5 gw-1>gw-2", "6-10 gw-2>gw-1"]);
    assert!(plan.hints[0].contains("preferred trunk"), "{:?}", plan.hints);
    assert!(steps[1] > steps[0] + Timing::default().switchover_relay(), "{steps:?}");
    assert_eq!((cluster.counts(1..=5), cluster.counts(6..=10)), ([0, 5, 0], [5, 0, 0]));
}

#[test]
fn r7_step_waits_for_as_long_as_a_gateway_announces() {
    let mut cluster = Cluster::new("lease", &["", ""], 60);
    cluster.drain_and_undrain(&[1]);
    let mut rebalancer = Rebalancer::new(cluster.plan().moves);
    let mut step = |seconds, is_announcing| {
        cluster.overview.view.get_mut(&NodeId(2)).unwrap().flags.announcing = is_announcing;
        rebalancer.handle(Duration::from_secs(seconds), &cluster.state, &cluster.overview)
    };
    assert_matches!(
        [step(0, true), step(25, true), step(26, false)],
        [Step::Wait, Step::Wait, Step::Propose(_)]
    );
}

#[test]
fn r7_first_step_waits_for_the_relay_only_after_a_switchover() {
    let relay = Timing::default().switchover_relay();
    let mut pair = Cluster::new("lease", &["", ""], 60);
    pair.drain_and_undrain(&[1]);
    let mut three = Cluster::new("lease", &["", "", ""], 60);
    three.configure("lease", &[", preferred: all", "", ""], 60);
    three.drain(2);

    let (after_undrain, after_drain) = (pair.run(&pair.plan()), three.run(&three.plan()));

    assert!(after_undrain[0] < relay, "{after_undrain:?}");
    assert!(after_drain[0] > relay, "{after_drain:?}");
}

#[test]
fn other_vlans_make_up_for_preferred_and_exclusive_ones() {
    let mut cluster = Cluster::new("lease", &[", allowed: 1-16", ", preferred: 13-16"], 20);
    cluster.drain_and_undrain(&[1]);

    let plan = cluster.plan();

    assert_eq!(moves(&plan), ["3-12 gw-2>gw-1"]);
    assert_eq!(
        plan.notes,
        ["gw-2 keeps the VLANs of gw that no other gateway's trunk allows: 17-20"]
    );
}

#[test]
fn host_with_an_obstacle_gets_no_vlan_and_a_note() {
    type Fault = fn(&mut PeerView);
    let cases: [(Fault, Obstacle); 5] = [
        (|view| view.is_alive = false, Obstacle::Silent),
        (|view| view.flags.detached = true, Obstacle::Detached),
        (|view| view.unusable = [0].into(), Obstacle::Unusable),
        (|view| view.is_steady = false, Obstacle::Unsteady),
        (|view| view.incarnation.0 += 1, Obstacle::Returning),
    ];
    let mut cluster = Cluster::new("lease", &[", preferred: all", ""], 10);
    cluster.drain(1);
    assert!(cluster.plan().moves.is_empty());
    assert!(cluster.plan().notes[0].contains("sluice undrain gw-1"));
    cluster.drain_and_undrain(&[]);
    let (healthy, earlier) = (cluster.overview.clone(), cluster.plan());
    assert_eq!(moves(&earlier), ["1-10 gw-2>gw-1"]);

    for (fault, obstacle) in cases {
        cluster.overview = healthy.clone();
        fault(cluster.overview.view.get_mut(&NodeId(1)).unwrap());

        let plan = cluster.plan();

        assert!(plan.moves.is_empty() && plan.hints.is_empty(), "{obstacle:?}");
        assert!(
            plan.notes[0].ends_with(&obstacle.describe(&"gw-1".parse().unwrap())),
            "{obstacle:?}"
        );
        assert!(cluster.run(&earlier).is_empty(), "{obstacle:?}");
    }
}

#[test]
fn r2_no_step_is_proposed_while_an_older_generation_may_be_alive() {
    let mut cluster = Cluster::new("lease", &["", ""], 10);
    cluster.drain_and_undrain(&[1]);
    cluster.overview.may_propose = false;

    assert!(cluster.run(&cluster.plan()).is_empty());
}

#[test]
fn stp_transparent_vlans_move_only_for_a_preference_and_with_a_warning() {
    let mut cluster = Cluster::new("stp-transparent", &["", ""], 10);
    cluster.drain_and_undrain(&[1]);
    assert!(cluster.plan().moves.is_empty());
    assert!(cluster.plan().notes[0].contains("`preferred`"));
    cluster.configure("stp-transparent", &[", preferred: 3", ""], 10);

    let plan = cluster.plan();

    assert_eq!(moves(&plan), ["3 gw-2>gw-1"]);
    assert!(plan.warnings(&cluster.state.topology)[0].contains("stop briefly"));
}

#[test]
fn new_vlans_spread_after_a_drain_and_after_a_second_trunk_is_added() {
    let spread = Cluster::new("lease", &["", ""], 10).counts(100..600);
    assert!((225..=275).contains(&spread[0]), "{spread:?}");

    let mut drained = Cluster::new("lease", &["", ""], 10);
    drained.drain_and_undrain(&[1]);
    let mut grown = Cluster::new("lease", &[""], 10);
    grown.configure("lease", &["", ""], 10);

    assert_eq!((drained.counts(1..=10), drained.counts(100..600)), ([0, 10, 0], spread));
    assert_eq!((grown.counts(1..=10), grown.counts(100..600)), ([10, 0, 0], spread));
}

#[test]
fn new_preference_places_future_vlans_and_moves_no_linked_one() {
    let mut cluster = Cluster::new("lease", &["", ""], 40);
    let before = cluster.counts(1..=40);

    cluster.configure("lease", &["", ", preferred: 1-200"], 40);

    assert_eq!((cluster.counts(1..=40), cluster.counts(41..=200)), (before, [0, 160, 0]));
}
