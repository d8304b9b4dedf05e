//! Two machines back to back, between switch ports that follow a script. The simulation has switches that run a tree.

use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::site;
use bridge_model::types::{MacAddr, VlanId};

use super::*;
use crate::switch_port::tests::Frame;

const SITE: &str = "hosts: [{name: a, vtep: 192.0.2.1}, {name: b, vtep: 192.0.2.2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
gatewayBridges: [{name: gw, mode: stp-transparent, transit: true, pseudowire: true}]
trunks:
- {name: west, gatewayBridge: gw, host: a, interface: p0}
- {name: east, gatewayBridge: gw, host: b, interface: p1}
vlans: [{vid: 10}]
";
const STEP: Duration = Duration::from_millis(100);
const WEST: usize = 0;
const EAST: usize = 1;

fn configure(
    site: &str,
    host: &str,
    link: Link,
    now: Duration,
    machine: &mut Transit,
) -> Vec<Action> {
    let interface = |name: &str| InterfaceView {
        name: name.parse().unwrap(),
        mtu: 1500,
        mac: MacAddr::ZERO,
        link,
    };
    let view = &HostView::new(host.parse().unwrap(), ["p0", "p1"].map(interface).into());
    let topology = &site::parse("site.yaml", site).unwrap();
    machine.handle(now, Event::Configured(Host { topology, view }))
}

/// The frames that reach a host.
#[derive(Clone, Copy, PartialEq)]
enum Gets {
    Bpdus,
    Data,
    Claims,
    Hellos,
}
use Gets::{Bpdus, Claims, Data, Hellos};

const APART: &[Gets] = &[Bpdus, Data, Claims, Hellos];
const DESIGNATED: &[Gets] = &[Bpdus, Data, Hellos];
const BLOCKED: &[Gets] = &[Hellos];
const ROOT_PORT: &[Gets] = &[Data, Hellos];

struct Pair {
    now: Duration,
    machines: [Transit; 2],
    gates: [(InterfaceId, Gate); 2],
    bounces: [u32; 2],
    reroutes: [u32; 2],
    drains: [Drain; 2],
}

impl Pair {
    fn new() -> Self {
        let (now, gates, bounces, reroutes, drains) = Default::default();
        let mut pair =
            Self { now, machines: [1, 2].map(Transit::new), gates, bounces, reroutes, drains };
        pair.set_link(WEST, Link::Up);
        pair.set_link(EAST, Link::Up);
        pair
    }

    fn joined(east: &[Gets]) -> Self {
        let mut pair = Self::new();
        assert_eq!(pair.run(5, [APART, APART]), "BPDUs");
        assert_eq!(pair.run(5, [DESIGNATED, east]), "data");
        pair
    }

    fn set_link(&mut self, end: usize, link: Link) {
        configure(SITE, ["a", "b"][end], link, self.now, &mut self.machines[end]);
    }

    fn passes(&self) -> &'static str {
        let is_open = |until: fn(Gate) -> Duration| {
            self.gates.iter().all(|(_, gate)| self.now < until(*gate))
        };
        match (is_open(|gate| gate.bpdus), is_open(|gate| gate.data)) {
            (_, true) => "data",
            (true, false) => "BPDUs",
            (false, false) => "nothing",
        }
    }

    /// Returns what the pseudowire passes after so many seconds.
    fn run(&mut self, seconds: u32, gets: [&[Gets]; 2]) -> &'static str {
        for _ in 0..seconds * 10 {
            self.advance(gets);
        }
        self.passes()
    }

    fn advance(&mut self, gets: [&[Gets]; 2]) {
        self.now += STEP;
        self.step(WEST, gets);
        self.step(EAST, gets);
    }

    fn step(&mut self, end: usize, gets: [&[Gets]; 2]) {
        let (now, other, has) = (self.now, 1 - end, |kind| gets[end].contains(&kind));
        let trunk: Name = ["west", "east"][end].parse().unwrap();
        if has(Bpdus) && now.as_millis().is_multiple_of(2000) {
            let frame = &Frame::classic([1, 2][end]).bytes();
            let bpdu =
                |interface, is_relayed| Event::Bpdu(ReceivedBpdu { interface, frame, is_relayed });
            self.machines[end].handle(now, bpdu(InterfaceId([0, 1][end]), true));
            if self.passes() != "nothing" {
                let (interface, gate) = self.gates[other];
                self.machines[other].handle(now, bpdu(interface, now < gate.data));
            }
        }
        if has(Claims) {
            self.machines[end].handle(now, Event::Claim(&trunk, VlanId::new(10).unwrap()));
        }
        let vids = VlanId::new(10).into_iter().filter(|_| has(Data)).collect();
        let readings = Readings {
            drain: self.drains[end],
            active: [(trunk, vids)].into(),
            ..Readings::default()
        };
        for action in self.machines[end].handle(now, Event::Tick(&readings)) {
            match action {
                Action::Gate(id, gate) => self.gates[end] = (id, gate),
                Action::Rerouted(_) => self.reroutes[end] += 1,
                Action::BounceIfQuick(..) => self.bounces[end] += 1,
                Action::Send(_, hello) if gets[other].contains(&Hellos) => {
                    self.machines[other]
                        .handle(now, Event::Hello(Hello::parse(&hello.to_bytes()).unwrap()));
                }
                _ => {}
            }
        }
    }

    fn problem(&self) -> String {
        self.machines[EAST].problems(self.now).map(|(_, why)| why).collect()
    }
}

#[test]
fn local_transit_needs_two_enabled_trunks_on_this_host() {
    let apart = SITE.replace(", pseudowire: true", "");
    let local = apart.replace("host: b", "host: a");
    for (site, count) in
        [(SITE, 0), (&apart, 0), (&local, 2), (&local.replace("p1}", "p1, admin: down}"), 0)]
    {
        let actions = configure(site, "a", Link::Up, Duration::ZERO, &mut Transit::new(1));
        assert_eq!(actions.iter().filter(|one| matches!(one, Action::Bounce(..))).count(), count);
    }
}

#[test]
fn pseudowire_stays_cut_without_a_tree() {
    let mut pair = Pair::new();
    assert_eq!(pair.run(60, [&[Data, Hellos], DESIGNATED]), "nothing");
    assert_eq!(pair.problem(), "no BPDU arrives on trunks/west");
}

#[test]
fn one_way_underlay_cuts_both_ends_and_bounces_only_a_blocked_port() {
    for (east, bounces) in [(BLOCKED, [0, 1]), (ROOT_PORT, [0, 0])] {
        let mut pair = Pair::joined(east);
        pair.run(3, [&[Bpdus, Data], east]);
        assert_eq!(
            (pair.gates.map(|(_, gate)| gate), pair.bounces),
            ([Gate::default(); 2], bounces)
        );
    }
}

#[test]
fn one_way_underlay_cuts_before_a_port_ages_out_however_long_the_lease() {
    let mut pair = Pair::joined(BLOCKED);
    let slow = format!("{SITE}failover: {{heartbeatInterval: 500ms, multiplier: 10}}");
    for (host, machine) in ["a", "b"].into_iter().zip(&mut pair.machines) {
        configure(&slow, host, Link::Up, pair.now, machine);
    }
    assert_eq!(pair.run(1, [DESIGNATED, BLOCKED]), "data");
    assert_eq!(pair.run(5, [&[Bpdus, Data], BLOCKED]), "nothing");
}

#[test]
fn bounced_port_gets_announcements_once_it_delivers_data() {
    let mut pair = Pair::joined(BLOCKED);
    pair.set_link(WEST, Link::Down);
    pair.run(3, [BLOCKED, BLOCKED]);
    let before = pair.reroutes[EAST];
    pair.run(3, [BLOCKED, DESIGNATED]);
    assert_eq!(pair.reroutes[EAST], before + 1);
}

#[test]
fn port_that_is_blocked_at_the_start_gets_announcements_once_it_delivers_data() {
    let mut pair = Pair::new();
    pair.set_link(WEST, Link::Down);
    pair.run(3, [BLOCKED, BLOCKED]);
    assert_eq!(pair.reroutes[EAST], 0);
    pair.run(3, [BLOCKED, DESIGNATED]);
    assert_eq!(pair.reroutes[EAST], 1);
}

#[test]
fn far_port_that_opens_after_the_join_gets_announcements() {
    let mut pair = Pair::joined(BLOCKED);
    let before = pair.reroutes[WEST];
    pair.run(3, [DESIGNATED, ROOT_PORT]);
    assert_eq!(pair.reroutes[WEST], before + 1);
}

#[test]
fn after_a_stall_bpdus_pass_before_data() {
    let mut pair = Pair::joined(ROOT_PORT);
    pair.now += Duration::from_secs(2);
    assert_eq!(pair.passes(), "nothing");
    assert_eq!(
        [1, 1, 2].map(|time| pair.run(time, [DESIGNATED, ROOT_PORT])),
        ["BPDUs", "BPDUs", "data"]
    );
}

#[test]
fn time_without_hellos_does_not_count_towards_a_join() {
    let mut pair = Pair::joined(ROOT_PORT);
    pair.now += Duration::from_secs(2);
    assert_eq!(pair.run(2, [DESIGNATED, ROOT_PORT]), "BPDUs");
    // The gates outlast this loss, and the lap would end in it.
    pair.run(1, [&[Bpdus, Data], &[Data]]);
    assert_eq!([2, 4].map(|time| pair.run(time, [DESIGNATED, ROOT_PORT])), ["BPDUs", "data"]);
}

#[test]
fn returning_port_sends_no_bpdu_across_until_it_forwards() {
    let mut pair = Pair::joined(ROOT_PORT);
    pair.set_link(WEST, Link::Down);
    assert_eq!(pair.run(1, [BLOCKED, DESIGNATED]), "nothing");
    pair.set_link(WEST, Link::Up);
    assert_eq!(
        [30, 1].map(|time| pair.run(time, [&[Bpdus, Hellos], DESIGNATED])),
        ["nothing", "BPDUs"]
    );
}

#[test]
fn port_that_missed_its_bounce_is_closed_until_it_has_aged_out_and_listened() {
    let mut pair = Pair::joined(BLOCKED);
    pair.set_link(WEST, Link::Down);
    for (seconds, east, is_closed) in
        [(20, BLOCKED, true), (29, &[Bpdus, Hellos], true), (2, &[Bpdus, Hellos], false)]
    {
        pair.run(seconds, [BLOCKED, east]);
        let mut trunks = BTreeMap::new();
        pair.machines[EAST].add_continuity(pair.now, &mut trunks);
        assert_eq!(trunks["east"].blocked.len(), usize::from(is_closed));
    }
}

#[test]
fn claim_through_the_switches_shows_a_loop_and_stops_data() {
    let mut pair = Pair::joined(ROOT_PORT);
    assert_eq!(pair.run(1, [APART, ROOT_PORT]), "BPDUs");
    assert_eq!(pair.run(1, [DESIGNATED, BLOCKED]), "data");
}

#[test]
fn deaf_trunk_stays_cut_until_its_switch_is_heard() {
    let mut pair = Pair::joined(BLOCKED);
    assert_eq!(pair.run(6, [BLOCKED, BLOCKED]), "nothing");
    assert_eq!(pair.run(90, [BLOCKED, DESIGNATED]), "nothing");
    assert_eq!(pair.run(3, [APART, APART]), "BPDUs");
}

#[test]
fn mute_trunk_stays_cut_until_claims_pass_both_ways() {
    let mut pair = Pair::joined(BLOCKED);
    assert_eq!(pair.run(9, [DESIGNATED, &[Bpdus, Hellos]]), "nothing");
    assert_eq!(pair.run(62, [DESIGNATED, APART]), "nothing");
    assert!(pair.problem().contains("one direction"));
    assert_eq!(pair.run(1, [APART, APART]), "BPDUs");
}

#[test]
fn vlan_is_interconnecting_while_both_ports_deliver_data() {
    let mut pair = Pair::joined(BLOCKED);
    for (seconds, east, count) in [(1, BLOCKED, 0), (1, ROOT_PORT, 1), (21, BLOCKED, 0)] {
        pair.run(seconds, [DESIGNATED, east]);
        let mut trunks = BTreeMap::new();
        pair.machines[WEST].add_continuity(pair.now, &mut trunks);
        assert_eq!(trunks["west"].interconnecting.len(), count);
    }
}

#[test]
fn data_from_just_before_the_join_does_not_make_a_blocked_port_seem_open() {
    let mut pair = Pair::new();
    pair.run(5, [APART, APART]);
    // The claims expire after five steps, and the counters lag by two more.
    for _ in 0..7 {
        pair.advance([DESIGNATED, ROOT_PORT]);
    }
    assert_eq!(pair.passes(), "data");
    pair.run(1, [DESIGNATED, BLOCKED]);
    let mut trunks = BTreeMap::new();
    pair.machines[EAST].add_continuity(pair.now, &mut trunks);
    assert!(trunks["east"].interconnecting.is_empty());
}

#[test]
fn prepared_drain_cuts_for_a_while_unless_the_tree_uses_the_pseudowire() {
    let mut pair = Pair::joined(BLOCKED);
    pair.drains[WEST] = Drain::Prepared(1);
    assert_eq!(pair.run(1, [DESIGNATED, BLOCKED]), "nothing");
    assert_eq!([14, 2].map(|time| pair.run(time, [APART, APART])), ["nothing", "BPDUs"]);

    let mut pair = Pair::joined(ROOT_PORT);
    for (drain, passes) in [(Drain::Prepared(1), "data"), (Drain::Drained, "nothing")] {
        pair.drains[WEST] = drain;
        assert_eq!(pair.run(1, [DESIGNATED, ROOT_PORT]), passes);
    }
}
