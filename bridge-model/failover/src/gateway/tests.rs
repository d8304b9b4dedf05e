mod announcements;
mod siblings;
mod standby;
mod switchover;

use bridge_model::assignment::{Arbiters, Assignment, DfPair, DfTable, Incarnation};
use bridge_model::compile::{HostView, InterfaceView, Link, Verdict};
use bridge_model::site;
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::{InterfaceId, MacAddr, VlanId};

use super::*;
use crate::heartbeat::Flags;
use crate::lease::PeerView;
use crate::member::Failed;
use crate::vids;

const SITE: &str = "
hosts: [{name: gw-a}, {name: gw-b}]
bridges: [{name: a}, {name: b}]
gatewayBridges: [{name: gw}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: a}, {gatewayBridge: gw, vid: 20, bridge: b}]
trunks:
- {name: t1, gatewayBridge: gw, host: gw-a, interface: p0}
- {name: t2, gatewayBridge: gw, host: gw-b, interface: p0}
";
const HERE: NodeId = NodeId(1);
const THERE: NodeId = NodeId(2);
const NOW: Duration = Duration::from_secs(100);
const LEASE: Duration = Duration::from_millis(20);

fn name(name: &str) -> Name {
    name.parse().unwrap()
}

fn vid(raw: u16) -> VlanId {
    VlanId::new(raw).unwrap()
}

fn assignment(generation: u64, lines: impl IntoIterator<Item = (u16, DfPair)>) -> Assignment {
    let table = DfTable::new(lines.into_iter().map(|(raw, line)| (vid(raw), line))).unwrap();
    Assignment {
        generation: Generation(generation),
        arbiters: Arbiters::new([HERE, THERE, NodeId(3)]).unwrap(),
        segments: [(name("gw"), table)].into(),
        ..Assignment::default()
    }
}

/// Returns an assignment in which `HERE` is DF of VID 10 and `THERE` of VID 20, each with the other as backup.
fn paired(generation: u64) -> Assignment {
    let line = |designated, backup| DfPair { designated, backup: Some(backup) };
    assignment(generation, [(10, line(HERE, THERE)), (20, line(THERE, HERE))])
}

const fn unbacked(designated: NodeId) -> DfPair {
    DfPair { designated, backup: None }
}

fn only(raw: u16) -> Vids {
    [(name("gw"), [vid(raw)].into_iter().collect())].into()
}

fn open(leases: &Leases) -> Vec<u16> {
    leases.open.values().flat_map(VlanSet::iter).map(VlanId::get).collect()
}

/// Test fixture: a gateway whose previous run needed leases, with a simulated control thread.
struct Bench {
    gateway: Gateway,
    topology: Topology,
    view: HostView,
    tables: u64,
    /// The standby entries that the last step of the takeover thread has published.
    in_force: Option<FailedOver>,
}

impl Bench {
    fn of(host: &str, interface: &str, leases: Option<Leases>) -> Self {
        let interface =
            InterfaceView { name: name(interface), mtu: 1500, mac: MacAddr::ZERO, link: Link::Up };
        let view = HostView::new(name(host), vec![interface]);
        let topology = site::parse("site.yaml", SITE).unwrap();
        let first = Host { topology: &topology, view: &HostView { leases, ..view.clone() } };
        let mut gateway = Gateway::new(NOW, Run(1), first);
        gateway.handle(NOW, Event::Attached);
        Self { gateway, topology, view, tables: 1, in_force: None }
    }

    fn new() -> Self {
        Self::of("gw-a", "p0", Some(Leases::none()))
    }

    /// Returns a gateway with a compiled lease for VID 10 in generation 7.
    fn leased() -> Self {
        let mut bench = Self::new();
        bench.commit(paired(7), None);
        bench.set_lease(10, LEASE);
        assert_eq!(bench.compile(), [10]);
        bench
    }

    fn install(&mut self, current: Assignment, previous: Option<Assignment>) -> Arc<Assignments> {
        let assignments = Arc::new(Assignments::new(current, previous));
        let hosts = [(HERE, name("gw-a")), (THERE, name("gw-b")), (NodeId(3), name("w"))].into();
        self.gateway.handle(NOW, Event::Site(hosts, Some(Arc::clone(&assignments))));
        assignments
    }

    fn commit(&mut self, current: Assignment, previous: Option<Assignment>) {
        let assignments = self.install(current, previous);
        self.report(Report::Committed(Some(assignments)));
    }

    fn report(&mut self, report: Report) {
        self.gateway.handle(NOW, Event::Report(report));
    }

    fn set_lease(&mut self, raw: u16, left: Duration) {
        let known = self.gateway.assignments.clone().unwrap();
        let (generation, group) =
            (known.generation(), known.vlan_group(&name("gw"), vid(raw)).unwrap());
        self.report(Report::Deadline { generation, group, left, succession: None });
    }

    /// Gives the next tables a verdict of the claims that withholds nothing.
    fn end_listening(&mut self) {
        let verdict = Verdict { has_listened: true, ..Verdict::default() };
        self.view.verdicts = Some([(name("gw"), verdict)].into());
    }

    fn host(&self) -> Host<'_> {
        Host { topology: &self.topology, view: &self.view }
    }

    /// Applies the next leases to the host view, and returns the open VIDs.
    fn compile(&mut self) -> Vec<u16> {
        self.view.leases = self.gateway.leases(NOW, self.view.leases.as_ref());
        self.view.leases.as_ref().map_or_default(open)
    }

    /// Publishes the next tables, and returns the trunk's deadline.
    fn publish(&mut self) -> Duration {
        self.tables += 1;
        let host = Host { topology: &self.topology, view: &self.view };
        self.gateway.handle(NOW, Event::Publishing(Epoch(self.tables), host));
        self.deadline()
    }

    /// The trunk's newest deadline.
    fn deadline(&mut self) -> Duration {
        let newest =
            self.gateway.take_effects().into_iter().rev().find_map(|effect| match effect {
                Effect::Deadlines(slots) => Some(slots),
                _ => None,
            });
        newest.unwrap()[&DeadlineSlot::Trunk(InterfaceId(0))]
    }

    fn control(&mut self, now: Duration, step: Step<'_>) -> Vec<Action> {
        self.gateway.control(now, step).actions
    }

    /// Runs one iteration of the takeover thread.
    fn stand_by(&mut self, have_emptied_queues: bool) -> Vec<Action> {
        let progress =
            Progress { tables: Epoch(self.tables), have_emptied_queues, are_current: true };
        let Work { tables, actions } = self.gateway.take_over(NOW, progress);
        self.in_force = tables;
        actions
    }

    fn settle(&mut self) {
        while self.gateway.is_failing_over() {
            self.stand_by(true);
        }
    }

    /// Lets the workers run the newest tables, and returns the VIDs whose announcements begin.
    fn announced(&mut self) -> Vids {
        self.run();
        let mut rounds = self.announce(NOW).into_iter().filter_map(|action| match action {
            Action::Announce(round) => Some(round.forwarded),
            _ => None,
        });
        rounds.next_back().unwrap_or_default()
    }

    /// Runs the step of announcements, and sends its rounds at once.
    fn announce(&mut self, now: Duration) -> Vec<Action> {
        let actions = self.control(now, Step::Announce);
        for action in &actions {
            if let Action::Announce(round) = action {
                self.gateway.handle(now, Event::Announced(round.id));
            }
        }
        actions
    }

    fn run(&mut self) -> Vec<Action> {
        self.gateway
            .control(NOW, Step::Running(Epoch(self.tables), self.view.leases.as_ref()))
            .actions
    }
}

#[test]
fn newly_joined_host_forwards_no_shared_vlan() {
    let mut bench = Bench::new();
    assert_eq!(bench.gateway.first_leases(None), None, "no cluster, no leases");
    bench.install(paired(7), None);
    assert!(open(&bench.gateway.first_leases(None).unwrap()).is_empty());
}

#[test]
fn host_with_the_only_trunk_keeps_its_vlans_after_restart() {
    for (leases, until) in [(None, NEVER), (Some(Leases::none()), Duration::ZERO)] {
        let mut bench = Bench::of("gw-a", "p0", leases);
        bench.commit(assignment(7, [(10, DfPair::alone(HERE))]), Some(paired(6)));
        assert_eq!(bench.compile(), [10]);
        assert_eq!(bench.publish(), until);
    }
}

#[test]
fn host_keeps_forwarding_when_leases_begin() {
    let mut bench = Bench::new();
    bench.install(assignment(1, [(10, unbacked(HERE)), (20, unbacked(THERE))]), None);
    assert_eq!(bench.compile(), [10]);
    assert_eq!(bench.publish(), NEVER);
}

#[test]
fn trunk_deadline_is_the_earliest_lease_end_of_all_running_tables() {
    let mut bench = Bench::leased();
    assert_eq!(bench.publish(), NOW + LEASE);

    bench.set_lease(20, LEASE / 2);
    assert_eq!(bench.compile(), [10, 20]);
    assert_eq!(bench.publish(), NOW + LEASE / 2);

    // A lapsed lease removes nothing from the tables, because it may return at once.
    bench.gateway.lease_ends.clear();
    assert_eq!(bench.compile(), [10, 20]);
    bench.run();
    assert_eq!(bench.deadline(), Duration::ZERO);
}

#[test]
fn lease_of_an_unlinked_vid_does_not_limit_the_trunk_deadline() {
    let mut bench = Bench::new();
    let shared = DfPair { designated: HERE, backup: Some(THERE) };
    bench.commit(assignment(7, [(10, DfPair::alone(HERE)), (30, shared)]), None);
    bench.set_lease(30, LEASE);

    assert_eq!(bench.compile(), [10, 30]);
    assert_eq!(bench.publish(), NEVER);
}

#[test]
fn change_reported_during_announcements_is_watched_for_the_full_time() {
    let mut bench = Bench::leased();
    bench.set_lease(10, NOW);
    bench.publish();
    bench.run();
    let (timing, step) = (bench.gateway.timing(), Duration::from_millis(10));
    let reported = NOW + timing.takeover_watch();

    let mut ends = Vec::new();
    for now in (0..300).map(|steps| NOW + step * steps) {
        if now == reported {
            bench.gateway.begin_watch(now);
        }
        let actions = bench.announce(now);
        ends.extend((actions.last() == Some(&Action::EndWatch)).then_some(now));
    }

    assert_eq!(ends, [reported + timing.takeover_watch()]);
}

#[test]
fn leased_vlans_stay_forwarded_after_arbiter_removal_until_static_election_resumes() {
    let mut bench = Bench::new();
    let last = assignment(8, [(10, DfPair::alone(HERE)), (20, DfPair::alone(THERE))]);
    let passed_over = BTreeSet::from([name("gw-b")]);
    let last = Assignment { arbiters: Arbiters::none(), passed_over: passed_over.clone(), ..last };
    bench.commit(last, Some(paired(7)));
    bench.set_lease(10, LEASE);
    assert_eq!(bench.compile(), [10]);

    let later = NOW + Timing::default().last_leases();
    assert!(bench.control(later, Step::Poll).contains(&Action::MarkQueues));
    let host = Host { topology: &bench.topology, view: &bench.view };
    let work = bench.gateway.control(later, Step::Workers { host, have_emptied_queues: true });
    let change = Change {
        leases: None,
        passed_over,
        verdicts: None,
        fenced: Vec::new(),
        successors: Vec::new(),
        needs_lease: false,
    };
    assert_eq!(work, Work { tables: Some(change), actions: Vec::new() });
}

#[test]
fn final_assignment_is_compiled_when_reported_before_the_site_is_installed() {
    let mut bench = Bench::leased();
    let last =
        Assignment { arbiters: Arbiters::none(), ..assignment(8, [(10, DfPair::alone(HERE))]) };
    let known = Assignments::new(last.clone(), Some(paired(7)));
    bench.report(Report::Committed(Some(Arc::new(known))));
    bench.set_lease(10, LEASE);
    bench.control(NOW, Step::Poll);
    bench.compile();

    bench.install(last, Some(paired(7)));

    assert!(bench.control(NOW, Step::Poll).contains(&Action::MarkQueues));
    assert_eq!(bench.compile(), [10]);
    assert_eq!(bench.view.leases.unwrap().assignments.generation(), Generation(8));
}

#[test]
fn tables_without_leases_have_no_deadline() {
    assert_eq!(Bench::new().publish(), NEVER);
}

#[test]
fn gained_vlans_exclude_those_since_moved_to_another_host() {
    let sets = |sets: &[(&str, &[u16])]| -> Vids {
        let set = |raw: &[u16]| raw.iter().copied().map(vid).collect();
        sets.iter().map(|(gateway, raw)| (name(gateway), set(raw))).collect()
    };
    let mut gained = sets(&[("a", &[10, 20]), ("b", &[10]), ("c", &[10])]);
    vids::keep(&mut gained, &sets(&[("a", &[20, 30]), ("b", &[20])]));
    assert_eq!(gained, sets(&[("a", &[20])]));
}

#[test]
fn trunk_is_unusable_without_its_interface_or_on_an_isolated_host() {
    let count = |interface, uplink| {
        eligibility::unusable(Bench::of("gw-a", interface, None).host(), uplink).len()
    };
    assert_eq!(
        [count("p0", Link::Up), count("other", Link::Up), count("p0", Link::Down)],
        [0, 1, 1]
    );
}

#[test]
fn a_fenced_host_leaves_its_vlans_to_the_backup() {
    let mut bench = Bench::leased();
    bench.set_lease(10, Duration::ZERO);
    assert_eq!(bench.compile(), [10]);
    bench.report(Report::Failed(Failed { members: [HERE].into(), ..Failed::default() }));
    assert!(bench.compile().is_empty());
}

#[test]
fn only_sole_forwarder_of_all_vids_may_restart_without_a_lease() {
    for (own, is_replaceable) in [(4094, false), (4093, true), (0, true)] {
        let mut bench = Bench::new();
        bench.commit(assignment(7, (1..=own).map(|raw| (raw, DfPair::alone(HERE)))), None);
        let leases = bench.gateway.leases(NOW, None).unwrap();
        assert_eq!(bench.gateway.is_replaceable(&leases, &bench.topology), is_replaceable);
    }
}

#[test]
fn host_with_missing_trunk_interface_still_needs_a_lease_after_restart() {
    let mut bench = Bench::of("gw-a", "other", Some(Leases::none()));
    bench.commit(paired(7), None);
    let leases = bench.gateway.leases(NOW, None).unwrap();
    assert!(bench.gateway.is_replaceable(&leases, &bench.topology));
}

#[test]
fn takeover_is_reported_once_if_next_assignment_arrives_before_tables_are_compiled() {
    let mut bench = Bench::leased();
    let old = bench.gateway.assignments.clone().unwrap();
    let group = old.vlan_group(&name("gw"), vid(20)).unwrap();
    let succession = Succession {
        from: THERE,
        silence: LEASE,
        had_failed: true,
        group: old.vlan_groups()[group.index()],
    };
    let (generation, succession) = (old.generation(), Some(succession));
    bench.report(Report::Deadline { generation, group, left: LEASE, succession });
    bench.commit(assignment(8, [10, 20].map(|raw| (raw, unbacked(HERE)))), Some(paired(7)));
    bench.set_lease(10, LEASE);
    bench.set_lease(20, LEASE);
    bench.compile();

    bench.publish();
    bench.run();
    let reported = |actions: Vec<Action>| {
        let describe = |action| match action {
            Action::TookOver(one) => {
                Some(format!("{} from {} in {:?}", one.vids, one.from, one.gap))
            }
            _ => None,
        };
        actions.into_iter().filter_map(describe).collect::<Vec<_>>()
    };
    assert!(
        reported(bench.control(NOW, Step::Announce)).is_empty(),
        "the gap lasts while MACs are announced"
    );
    assert!(bench.gateway.is_announcing());

    bench.gateway.handle(NOW + LEASE / 2, Event::Announced(RoundId(1)));
    assert_eq!(reported(bench.run()), ["20 from gw-b in 30ms"]);
    assert!(reported(bench.run()).is_empty());
}

#[test]
fn r6_vlan_is_announced_once_after_whatever_had_closed_it() {
    let causes: [fn(&mut Bench, bool); 3] = [
        |bench, is_open| bench.set_lease(10, if is_open { LEASE } else { Duration::ZERO }),
        |bench, is_open| {
            bench.view.interfaces[0].link = if is_open { Link::Up } else { Link::Down };
            bench.publish();
        },
        |bench, is_open| {
            let narrow = SITE.replacen("interface: p0", "interface: p0, allowed: [20]", 1);
            bench.topology =
                site::parse("site.yaml", if is_open { SITE } else { &narrow }).unwrap();
            bench.publish();
        },
    ];
    let mut bench = Bench::leased();
    bench.publish();
    assert_eq!(bench.announced(), only(10));
    for set_open in causes {
        set_open(&mut bench, false);
        assert_eq!(bench.announced(), Vids::new());
        set_open(&mut bench, true);
        assert_eq!([bench.announced(), bench.announced()], [only(10), Vids::new()]);
    }
}

fn healthy_overview() -> Overview {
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
    let view = [1, 2, 3].map(|id| (NodeId(id), seen.clone())).into();
    Overview { view, lease: Some(LEASE), ..Overview::default() }
}

/// Returns the gateway of `host` in a healthy cluster, with `change` applied to its overview.
fn with_overview(host: &str, change: impl FnOnce(&mut Overview)) -> Gateway {
    let mut overview = healthy_overview();
    change(&mut overview);
    let mut bench = Bench::of(host, "p0", None);
    bench.commit(paired(1), None);
    bench.report(Report::Overview(Arc::new(overview)));
    bench.gateway
}

#[test]
fn gateway_that_lost_all_peers_is_isolated_unless_it_is_the_last_gateway() {
    let kill = |overview: &mut Overview| overview.view.get_mut(&THERE).unwrap().is_alive = false;
    let (last, well) = (with_overview("gw-a", kill), with_overview("gw-a", |_| {}));
    let deaf = with_overview("gw-a", |overview| {
        kill(overview);
        overview.lease = None;
    });
    let (other, both) = ([name("gw-b")], [name("gw-b"), name("c")]);
    for carrier in [Link::Up, Link::Down] {
        assert!(!last.is_isolated(other.iter(), carrier), "gw-b is dead");
        assert!(!last.is_isolated(both.iter(), carrier), "gw-b is dead, and c too");
        assert!(well.is_isolated(both.iter(), carrier), "gw-b may still reach c");
        assert!(deaf.is_isolated(other.iter(), carrier), "it hears nobody at all");
    }
    assert!(!well.is_isolated(other.iter(), Link::Up), "gw-b has lost gw-a as well");
    assert!(well.is_isolated(other.iter(), Link::Down), "the link of gw-a is down");
}

#[test]
fn one_gateway_keeps_forwarding_when_all_lose_the_underlay() {
    let is_isolated = |host, uplink| {
        let mut gateway = with_overview(host, |overview| {
            overview.view.values_mut().for_each(|view| view.unusable = [0].into());
        });
        gateway.uplink.link = uplink;
        gateway.is_isolated([].iter(), Link::Down)
    };
    assert!(!is_isolated("gw-a", Link::Up) && !is_isolated("gw-b", Link::Up), "who notices last");
    assert!(!is_isolated("gw-a", Link::Down) && is_isolated("gw-b", Link::Down), "both at once");
}

#[test]
fn host_that_refused_the_site_config_reports_its_segments_unusable() {
    let Bench { topology: refused, mut view, .. } = Bench::new();
    let topology = &Topology::default();
    view.left_out.add_refused(&refused, topology, &view.host);
    assert_eq!(
        eligibility::unusable(Host { topology, view: &view }, Link::Up),
        [name("gw")].into()
    );
}
