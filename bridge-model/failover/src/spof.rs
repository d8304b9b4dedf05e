//! Finds single points of failure: VLANs that the loss of one host, trunk, arbiter or network would stop. Also finds
//! VLANs that have already stopped.

mod adopted;
mod networks;
mod unmonitored;

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::assignment::{Assignments, Generation, Incarnation};
use bridge_model::replicated::{
    ClusterId, MemberRole, Members, NodeId, Replicated, VlanPath, Waiting,
};
use bridge_model::topology::{GatewayBridge, VlanSet};
use bridge_model::types::{Name, Revision, VlanId};

pub use self::unmonitored::unmonitored_trunks;
use crate::Vids;
use crate::lease::PeerView;
use crate::paths::PathView;

/// The observed state of each member.
pub type View = BTreeMap<NodeId, PeerView>;

/// Caches the analysis until its inputs change, because it is slow on a large site.
#[derive(Debug, Default)]
pub struct Finder {
    seen: Option<Seen>,
    found: Found,
}

/// The result of the analysis.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// By gateway bridge, a message that says which failure would stop which VLANs.
    pub weak: Vec<(Name, String)>,
    /// The VLANs that have stopped.
    pub waiting: Vec<Waiting>,
    /// The arbiters that are gone, if no majority is left and some VLAN needs a lease.
    pub lost_arbiters: Vec<Name>,
}

#[derive(Debug, PartialEq, Eq)]
struct Seen {
    revision: (ClusterId, Revision),
    members: Members,
    drained: Vec<NodeId>,
    generation: Option<Generation>,
    /// For each member, its incarnation if it is alive, and the segments on which it has no working trunk.
    view: Vec<(NodeId, Option<Incarnation>, BTreeSet<u16>)>,
    missing: Missing,
}

/// The members, trunks and paths that are unavailable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Missing {
    /// Members that are not heard.
    pub silent: Vec<Name>,
    /// The silent members that no tunnel reaches either. The other silent members are running, but cannot reach the
    /// cluster.
    pub gone: Vec<Name>,
    /// Members without a working trunk on a segment, with the segment's index in the assignment.
    pub trunks_down: BTreeSet<(NodeId, u16)>,
    /// The heartbeat paths to the members that are heard.
    pub paths: PathView,
    /// By host, the gateway bridges on which it would take no VLAN over.
    pub resigned: BTreeMap<Name, BTreeSet<Name>>,
    /// The VLANs that each host is known to forward, regardless of entitlement.
    pub forwarding: BTreeMap<Name, Vids>,
}

impl Finder {
    /// Returns the result of [`of`], cached while its inputs are unchanged.
    pub fn analyze(&mut self, state: &Replicated, view: &View, missing: &Missing) -> Found {
        let of_member = |(id, seen): (&NodeId, &PeerView)| {
            (*id, seen.is_alive.then_some(seen.incarnation), seen.unusable.clone())
        };
        let seen = Seen {
            revision: (state.cluster, state.revision),
            members: state.members.clone(),
            drained: state.drained.keys().copied().collect(),
            generation: state.assignments.as_deref().map(Assignments::generation),
            view: view.iter().map(of_member).collect(),
            missing: missing.clone(),
        };
        if self.seen.as_ref() != Some(&seen) {
            self.found = of(state, view, missing);
            self.seen = Some(seen);
        }
        self.found.clone()
    }
}

/// Finds the VLANs that have stopped and the single points of failure. A cluster with one gateway reports no single
/// points of failure, because there is no other gateway to fail over to.
pub fn of(state: &Replicated, view: &View, missing: &Missing) -> Found {
    let mut waiting = state.waiting(|host| !missing.gone.contains(host), &missing.trunks_down);
    waiting.extend(state.waiting_after_restore());
    adopted::add(state, missing, &mut waiting);
    let lost_arbiters = lost_arbiters(state, &missing.gone);
    let gateways = state.members.iter().filter(|member| member.role == MemberRole::Gateway);
    if gateways.count() < 2 {
        return Found { weak: Vec::new(), waiting, lost_arbiters };
    }
    let weak = state.topology.gateway_bridges.values().filter_map(|gateway| {
        let stopped = waiting.iter().filter(|waiting| waiting.gateway == gateway.name);
        let stopped: VlanSet = stopped.flat_map(|waiting| waiting.vids.iter()).collect();
        let forwarded = missing.forwarding.values().filter_map(|vids| vids.get(&gateway.name));
        let stopped = forwarded.fold(stopped, |rest, vids| rest.difference(vids));
        let points = points(state, view, gateway, missing, &stopped);
        let messages: Vec<String> = points.iter().map(format_point).collect();
        (!messages.is_empty()).then(|| (gateway.name.clone(), messages.join("; ")))
    });
    Found { weak: weak.collect(), waiting, lost_arbiters }
}

/// Computes [`Found::lost_arbiters`]. A host that takes no part in leases gets no heartbeats from arbiters, so this is
/// its only way to learn that they are lost.
fn lost_arbiters(state: &Replicated, gone: &[Name]) -> Vec<Name> {
    let assignments = state
        .assignments
        .as_deref()
        .filter(|assignments| assignments.leased_pairs().next().is_some());
    let Some(arbiters) = assignments.map(|assignments| &assignments.current().arbiters) else {
        return Vec::new();
    };
    let lost = |arbiter| {
        let member = state.members.get(arbiter).filter(|member| gone.contains(&member.name));
        member.map(|member| member.name.clone())
    };
    if arbiters.has_majority(|arbiter| lost(arbiter).is_none()) {
        return Vec::new();
    }
    arbiters.iter().filter_map(lost).collect()
}

/// The VLANs that would stop, by description of the failure.
type Points = BTreeMap<String, VlanSet>;

fn format_point((what, vids): (&String, &VlanSet)) -> String {
    let (noun, verb) = if vids.len() == 1 { ("VLAN", "stops") } else { ("VLANs", "stop") };
    format!("{noun} {vids} {verb} if {what}")
}

fn points(
    state: &Replicated,
    view: &View,
    gateway: &GatewayBridge,
    missing: &Missing,
    stopped: &VlanSet,
) -> Points {
    let index = |assignments: &Assignments| {
        let index = assignments.current().segments.keys().position(|name| *name == gateway.name)?;
        u16::try_from(index).ok()
    };
    let index = state.assignments.as_deref().and_then(index);
    let has_arbiters = state.assignments.as_deref().is_some_and(|all| all.current().has_arbiters());
    let is_there = |host: &Name| {
        let seen = state.members.by_name(host).and_then(|member| view.get(&member.id));
        let lost = seen.zip(index).is_some_and(|(seen, index)| seen.unusable.contains(&index));
        // Use resignations from claims only without arbiters. With arbiters, heartbeats report an unusable trunk
        // sooner.
        let has_resigned = !has_arbiters
            && missing.resigned.get(host).is_some_and(|all| all.contains(&gateway.name));
        !missing.silent.contains(host) && !lost && !has_resigned
    };
    let network = networks::shared(state, view, &missing.paths).map(str::to_owned);
    let few = too_few_arbiters(state, view).into_iter().chain(network);
    let few = few.reduce(|arbiters, network| format!("{arbiters}, or if {network}"));
    let mut points: BTreeMap<String, BTreeSet<_>> = BTreeMap::new();
    for (vid, paths) in state.vlan_paths(gateway, is_there) {
        let hosts: BTreeSet<&Name> = paths.iter().map(|path| &path.host).collect();
        let needed = state.essential_hosts(&paths);
        let what = match (hosts.len(), &few) {
            _ if stopped.contains(vid) || hosts.is_empty() => continue,
            (1, Some(few)) if is_leased(state, gateway, vid) => {
                format!("{}, or if {few}", describe_single_host(&paths))
            }
            (1, _) => describe_single_host(&paths),
            _ if !needed.is_empty() => {
                let names: Vec<&str> = needed.into_iter().map(Name::as_str).collect();
                format!("host {} fails: the LAG needs its links", names.join(" or "))
            }
            (_, Some(few)) => few.clone(),
            (_, None) => continue,
        };
        points.entry(what).or_default().insert(vid);
    }
    points.into_iter().map(|(what, vids)| (what, vids.into_iter().collect())).collect()
}

/// Whether a VLAN needs a lease, and so stops when too few arbiters answer. This includes a VLAN whose other hosts have
/// all failed.
fn is_leased(state: &Replicated, gateway: &GatewayBridge, vid: VlanId) -> bool {
    state.assignments.as_deref().is_some_and(|assignments| {
        let line =
            assignments.current().segments.get(&gateway.name).and_then(|table| table.pair(vid));
        line.is_some_and(|line| assignments.needs_lease(line))
    })
}

/// Describes the failures that would stop the VLANs that only one host carries.
fn describe_single_host(paths: &BTreeSet<VlanPath>) -> String {
    let mut paths = paths.iter();
    match (paths.next(), paths.next()) {
        (Some(VlanPath { host, trunk }), None) => format!("host {host} or its trunk {trunk} fails"),
        (Some(VlanPath { host, .. }), Some(_)) => format!("host {host} fails"),
        (None, _) => String::new(),
    }
}

/// Describes the risk if so few arbiters answer that one more failure would prevent any takeover.
fn too_few_arbiters(state: &Replicated, view: &View) -> Option<String> {
    let assignment = state.assignments.as_deref()?.current();
    let arbiters = &assignment.arbiters;
    // A restarted arbiter is heard, but does not count until an assignment names its incarnation.
    let is_alive = |arbiter: &NodeId| {
        view.get(arbiter)
            .is_some_and(|seen| seen.is_alive && assignment.admits(*arbiter, seen.incarnation))
    };
    let alive: Vec<NodeId> = arbiters.iter().filter(is_alive).collect();
    let count = arbiters.iter().count();
    // A member that hears no arbiter, such as a host without the heartbeat key, can conclude nothing.
    if alive.is_empty() || alive.len() > count / 2 + 1 {
        return None;
    }
    let name = |arbiter: &NodeId| state.members.get(*arbiter).map(|member| member.name.to_string());
    let names: Vec<String> = alive.iter().filter_map(name).collect();
    Some(format!("{} fails: {} of {count} arbiters answer", names.join(" or "), alive.len()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use crate::heartbeat::Flags;
    use bridge_model::assignment::{Arbiters, Assignment, DfPair, DfTable};
    use bridge_model::replicated::{Drain, Member, WallTime};
    use bridge_model::site;

    use super::*;

    const SITE: &str = "
hosts: [{name: gw-1}, {name: gw-2}]
bridges: [{name: a}, {name: b}]
gatewayBridges: [{name: gw}]
trunks:
- {name: t1, gatewayBridge: gw, host: gw-1, interface: p0}
- {name: t2, gatewayBridge: gw, host: gw-2, interface: p0, allowed: [10]}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: a}
- {gatewayBridge: gw, vid: 20, bridge: b}
";

    fn state() -> Replicated {
        let roles = [MemberRole::Gateway, MemberRole::Gateway, MemberRole::Witness];
        let member = |(id, role): (u64, MemberRole)| Member {
            id: NodeId(id),
            name: format!("gw-{id}").parse().unwrap(),
            role,
            address: String::new(),
            key: [1; 32],
            joined: WallTime(0),
            incarnation: id,
        };
        let arbiters = Arbiters::new([1, 2, 3].map(NodeId)).unwrap();
        let members = arbiters.iter().map(|arbiter| (arbiter, Incarnation(1))).collect();
        let assignment =
            Assignment { generation: Generation(1), arbiters, members, ..Assignment::default() };
        Replicated {
            topology: Arc::new(site::parse("site.yaml", SITE).unwrap()),
            members: Members::new((1..).zip(roles).map(member), []),
            assignments: Some(Arc::new(Assignments::new(assignment, None))),
            ..Replicated::default()
        }
    }

    fn view(alive: &[u64]) -> View {
        let seen = PeerView {
            incarnation: Incarnation(1),
            silence: Duration::ZERO,
            is_steady: true,
            is_alive: true,
            claimed: Generation(1),
            flags: Flags::default(),
            given_up: BTreeSet::new(),
            unusable: BTreeSet::new(),
            lags: Vec::new(),
        };
        alive.iter().map(|id| (NodeId(*id), seen.clone())).collect()
    }

    #[test]
    fn without_arbiters_the_gateway_that_took_over_is_a_single_point_of_failure() {
        let state = Replicated { assignments: None, ..state() };
        let [gateway, first, second] =
            ["gw", "gw-1", "gw-2"].map(|name| name.parse::<Name>().unwrap());
        let forwarding = [(first, [(gateway.clone(), VlanSet::all())].into())].into();
        let base = Missing { forwarding, ..Missing::default() };
        let resigned =
            Missing { resigned: [(second.clone(), [gateway].into())].into(), ..base.clone() };
        let dead = Missing { silent: vec![second.clone()], gone: vec![second], ..base };
        for missing in [resigned, dead] {
            let found = of(&state, &view(&[1]), &missing);
            assert_eq!(found.weak[0].1, "VLANs 10,20 stop if host gw-1 or its trunk t1 fails");
        }
    }

    #[test]
    fn vlans_that_a_crashed_gateway_had_adopted_wait_for_it() {
        let state = Replicated { assignments: None, ..state() };
        let hosts = ["gw-1", "gw-2"].map(|name| name.parse::<Name>().unwrap());
        for (idle, dead) in [(0, 1), (1, 0)] {
            let (forwarding, gone) =
                ([(hosts[idle].clone(), Vids::new())].into(), vec![hosts[dead].clone()]);
            let missing = Missing { silent: gone.clone(), gone, forwarding, ..Missing::default() };

            let found = of(&state, &view(&[]), &missing);

            let waiting: Vec<String> = found.waiting.iter().map(ToString::to_string).collect();
            let expected = ["VLANs 10,20 wait for host gw-1", "VLAN 10 waits for host gw-2"];
            assert_eq!(waiting, [expected[dead]]);
            assert!(found.weak.iter().all(|(_, text)| !text.contains("10")), "{:?}", found.weak);
        }
    }

    fn words(state: &Replicated, alive: &[u64]) -> String {
        let found = of(state, &view(alive), &Missing::default());
        found.weak.into_iter().map(|(_, messages)| messages).collect::<Vec<_>>().join("|")
    }

    #[test]
    fn report_names_the_failure_that_would_stop_a_vlan() {
        let mut state = state();
        assert_eq!(words(&state, &[1, 2, 3]), "VLAN 20 stops if host gw-1 or its trunk t1 fails");
        assert_eq!(
            words(&state, &[1, 2]),
            "VLAN 10 stops if gw-1 or gw-2 fails: 2 of 3 arbiters answer; VLAN 20 stops if host gw-1 or its \
             trunk t1 fails"
        );

        let drain = Drain { since: WallTime(1), by: "x".to_owned(), forced: false };
        state.drained.insert(NodeId(2), drain);
        assert_eq!(
            words(&state, &[1, 2, 3]),
            "VLANs 10,20 stop if host gw-1 or its trunk t1 fails",
            "a drained host is no second way"
        );
    }

    #[test]
    fn network_shared_by_all_heartbeats_is_a_single_point_of_failure() {
        use crate::paths::Health::{Lost, Up};
        use crate::paths::Path::{Cluster, Underlay};

        let hosts = "[{name: gw-1, vtep: 192.0.2.1}, {name: gw-2, vtep: 192.0.2.2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-1, gw-2]}]";
        let text = SITE.replace("[{name: gw-1}, {name: gw-2}]", hosts);
        let zoned =
            Replicated { topology: Arc::new(site::parse("site.yaml", &text).unwrap()), ..state() };
        let [first, second] = [1, 2].map(|network| Cluster(([10, network, 0, 1], 7400).into()));
        let cases = [
            (&zoned, vec![(first, Up), (Underlay, Up)], None),
            (&zoned, vec![(first, Up), (Underlay, Lost)], Some("management")),
            (&zoned, vec![(first, Lost), (Underlay, Up)], Some("underlay")),
            (&zoned, vec![(first, Up), (second, Up), (Underlay, Lost)], None),
            (&state(), vec![(first, Up)], Some("management")),
        ];
        for (state, paths, network) in cases {
            let both = |&(path, health)| [2, 3].map(|id| ((NodeId(id), path), health));
            let missing =
                Missing { paths: paths.iter().flat_map(both).collect(), ..Missing::default() };
            let (_, messages) = of(state, &view(&[1, 2, 3]), &missing).weak.remove(0);
            let named = messages.split_once("VLAN 10 stops if the ");
            assert_eq!(named.and_then(|(_, rest)| rest.split(' ').next()), network, "{messages}");
        }
    }

    #[test]
    fn the_last_gateway_depends_on_the_witness_unless_it_has_always_been_the_only_one() {
        let mut state = state();
        let before = state.assignments.as_deref().unwrap().current().clone();
        let lines =
            [(10, DfPair { designated: NodeId(1), backup: None }), (20, DfPair::alone(NodeId(1)))];
        let table =
            DfTable::new(lines.map(|(vid, line)| (VlanId::new(vid).unwrap(), line))).unwrap();
        let segments = [("gw".parse().unwrap(), table)].into();
        let assignment = Assignment { generation: Generation(2), segments, ..before.clone() };
        state.assignments = Some(Arc::new(Assignments::new(assignment, Some(before))));
        let missing = Missing { silent: vec!["gw-2".parse().unwrap()], ..Missing::default() };

        assert_eq!(
            of(&state, &view(&[1, 3]), &missing).weak[0].1,
            "VLAN 20 stops if host gw-1 or its trunk t1 fails; VLAN 10 stops if host gw-1 or its trunk t1 fails, \
             or if gw-1 or gw-3 fails: 2 of 3 arbiters answer"
        );
    }

    #[test]
    fn restarted_arbiter_does_not_count_until_an_assignment_names_it() {
        let mut restarted = view(&[1, 2, 3]);
        restarted.get_mut(&NodeId(3)).unwrap().incarnation = Incarnation(2);
        let mut finder = Finder::default();
        let mut warns = |view: &View| {
            finder.analyze(&state(), view, &Missing::default()).weak[0]
                .1
                .contains("2 of 3 arbiters")
        };
        assert!(!warns(&view(&[1, 2, 3])));
        assert!(warns(&restarted));
    }

    #[test]
    fn stopped_vlans_are_reported_as_waiting_and_not_as_at_risk() {
        let describe = |state: &Replicated, silent: &[&str]| {
            let silent: Vec<Name> = silent.iter().map(|name| name.parse().unwrap()).collect();
            let missing = Missing { gone: silent.clone(), silent, ..Missing::default() };
            let found = of(state, &view(&[1, 2, 3]), &missing);
            let weak = found.weak.iter().map(|(_, messages)| messages.clone());
            found.waiting.iter().map(ToString::to_string).chain(weak).collect::<Vec<_>>().join("|")
        };
        let mut state = state();
        let both = "VLAN 20 waits for host gw-1|VLAN 10 waits for host gw-1 or gw-2";
        assert_eq!(describe(&state, &["gw-1", "gw-2"]), both);
        assert_eq!(
            describe(&state, &["gw-1"]),
            "VLAN 20 waits for host gw-1|VLAN 10 stops if host gw-2 or its trunk t2 fails"
        );

        // A drained host is running, but forwards nothing.
        let drain = Drain { since: WallTime(1), by: "x".to_owned(), forced: false };
        state.drained.insert(NodeId(2), drain.clone());
        let one = "VLAN 20 waits for host gw-1|VLAN 10 waits for host gw-1, or for `sluice undrain` of gw-2";
        assert_eq!(describe(&state, &["gw-1"]), one);
        let away = "VLAN 10 waits for host gw-1, or for a start and `sluice undrain` of gw-2";
        assert!(describe(&state, &["gw-1", "gw-2"]).ends_with(away));
        state.drained.insert(NodeId(1), drain);
        let both = "VLAN 20 waits for `sluice undrain` of gw-1|VLAN 10 waits for `sluice undrain` of gw-1 or gw-2";
        assert_eq!(describe(&state, &[]), both);
        state.drained.clear();

        // Without arbiters no host takes over.
        state.assignments = None;
        let none = BTreeSet::new();
        let elected = state.waiting(|_| false, &none);
        let host = |vid: u16| {
            let has_it = |one: &&Waiting| one.vids.iter().any(|found| found.get() == vid);
            elected.iter().find(has_it).unwrap().hosts.first().unwrap().clone()
        };
        assert_eq!(host(20).as_str(), "gw-1");
        let winner = host(10);
        let describe = describe(&state, &[winner.as_str()]);
        assert!(describe.contains(&format!("for host {winner}")), "{describe}");

        // A standalone host, which no member can join, knows nothing of other hosts and reports no waiting VLANs.
        let mut alone = state.members.iter().find(|member| member.name != winner).cloned().unwrap();
        state.members = Members::new([alone.clone()], []);
        assert!(!state.waiting(|_| true, &none).is_empty(), "{winner} is no member");
        alone.key = [0; 32];
        state.members = Members::new([alone], []);
        assert_eq!(state.waiting(|_| false, &none), []);
    }

    #[test]
    fn undrain_is_suggested_first_even_if_the_drained_host_has_no_working_trunk() {
        let mut state = state();
        let table = DfTable::new([(VlanId::new(10).unwrap(), DfPair::alone(NodeId(1)))]).unwrap();
        let segments = [("gw".parse().unwrap(), table)].into();
        let assignment =
            Assignment { segments, ..state.assignments.as_deref().unwrap().current().clone() };
        state.assignments = Some(Arc::new(Assignments::new(assignment, None)));
        let drain = Drain { since: WallTime(1), by: "x".to_owned(), forced: false };
        state.drained.insert(NodeId(2), drain);

        let waiting = state.waiting(|_| true, &[(NodeId(1), 0), (NodeId(2), 0)].into());

        let messages = "VLAN 10 waits for `sluice undrain` of gw-2, or for a working trunk on gw-1";
        assert!(waiting.iter().any(|one| one.to_string() == messages), "{waiting:?}");
    }

    #[test]
    fn lost_arbiters_are_reported_if_no_majority_is_left_and_a_vlan_needs_a_lease() {
        let lost = |line: DfPair, gone: &[&str]| {
            let mut state = state();
            let before = state.assignments.as_deref().unwrap().current().clone();
            let table = DfTable::new([(VlanId::new(10).unwrap(), line)]).unwrap();
            let segments = [("gw".parse().unwrap(), table)].into();
            let assignment = Assignment { generation: Generation(2), segments, ..before.clone() };
            state.assignments = Some(Arc::new(Assignments::new(assignment, Some(before))));
            let gone: Vec<Name> = gone.iter().map(|name| name.parse().unwrap()).collect();
            lost_arbiters(&state, &gone).iter().map(Name::as_str).collect::<Vec<_>>().join(" ")
        };
        // The assignment after the other gateway has died.
        let last = DfPair { designated: NodeId(1), backup: None };
        assert_eq!(lost(last, &["gw-2"]), "");
        assert_eq!(lost(last, &["gw-2", "gw-3"]), "gw-2 gw-3");
        assert_eq!(lost(DfPair::alone(NodeId(1)), &["gw-2", "gw-3"]), "");
    }

    #[test]
    fn lag_whose_min_links_needs_all_hosts_makes_each_a_single_point_of_failure() {
        let shared = |links: u16| {
            let site = format!(
                "{{hosts: [{{name: gw-1}}, {{name: gw-2}}], bridges: [{{name: a}}], gatewayBridges: [{{name: gw, mode: \
                 mlag}}], lags: [{{name: bond0, minLinks: {links}, members: [{{host: gw-1, interface: p0}}, {{host: \
                 gw-2, interface: p0}}]}}], trunks: [{{name: t, gatewayBridge: gw, lag: bond0}}], vlanLinks: \
                 [{{gatewayBridge: gw, vid: 10, bridge: a}}]}}"
            );
            let topology = Arc::new(site::parse("site.yaml", &site).unwrap());
            Replicated { topology, ..state() }
        };
        let gone: Name = "gw-1".parse().unwrap();
        assert_eq!(words(&shared(1), &[1, 2, 3]), "");
        assert!(shared(1).unreachable_without(&gone, |_| true).is_empty());
        assert_eq!(
            words(&shared(2), &[1, 2, 3]),
            "VLAN 10 stops if host gw-1 or gw-2 fails: the LAG needs its links"
        );
        assert!(
            !shared(2).unreachable_without(&gone, |_| true).is_empty(),
            "it must not be drained"
        );
    }

    #[test]
    fn lone_gateway_reports_no_single_point_of_failure() {
        let mut state = state();
        let first = state.members.get(NodeId(1)).cloned();
        state.members = Members::new(first, []);
        assert_eq!(words(&state, &[1]), "");
    }
}
