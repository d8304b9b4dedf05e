//! Tests of probers attached to one simulated switch, round by round. The simulation adds leases, clocks and other
//! faults.

mod own_frames;
mod racks;
mod vlans;

use std::assert_matches;

use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::topology::Topology;
use bridge_model::types::MacAddr;

use super::*;

const SECOND: usize = 20;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn vid(number: u16) -> VlanId {
    VlanId::new(number).unwrap()
}

/// A trunk `t<n>` and its switch port.
#[derive(Default)]
struct Port {
    host: usize,
    fault: Option<Fault>,
    pruned: VlanSet,
    /// The percentage of this trunk's probes that storm control drops.
    throttled: u64,
    /// Storm control passes only the first probe of each round.
    has_one_token: bool,
    /// The VLANs that the trunk's host forwards.
    forwarded: VlanSet,
    counters: Counters,
    /// The port is on a rack's switch, and `fault` and `pruned` are those of its uplink.
    is_in_rack: bool,
    /// The frame that this port alone receives in every round.
    own_traffic: Option<Sighting>,
}

impl Port {
    fn sends(&self, vid: VlanId) -> bool {
        !matches!(self.fault, Some(Fault::Mute | Fault::Dead)) && !self.pruned.contains(vid)
    }

    fn receives(&self, vid: VlanId) -> bool {
        !matches!(self.fault, Some(Fault::Deaf | Fault::Dead)) && !self.pruned.contains(vid)
    }
}

struct Bench {
    now: Duration,
    probers: Vec<Prober>,
    ports: Vec<Port>,
    cover: Cover,
    /// The frame that each working port receives in every round.
    traffic: Option<Sighting>,
    /// The VLANs in which the trunks do not reach each other.
    split: VlanSet,
    stalled: Option<usize>,
    /// The host that receives no reports.
    uninformed: Option<usize>,
    /// Every trunk that was ever withdrawn.
    blamed: BTreeSet<Name>,
    blamed_for_vlans: BTreeSet<Name>,
    announcements: usize,
    /// The state of a generator of random numbers.
    dice: u64,
}

impl Bench {
    /// Creates one trunk on each of `hosts`, with the VLANs 1 to `vlans`.
    fn new(hosts: &[usize], vlans: u16) -> Self {
        Self::edited(hosts, vlans, |text| text)
    }

    fn edited(hosts: &[usize], vlans: u16, edit: impl Fn(String) -> String) -> Self {
        let topology = topology(hosts, vlans, edit);
        Self {
            now: Duration::ZERO,
            probers: (0..4).map(|host| prober(&topology, host)).collect(),
            ports: hosts.iter().map(|&host| Port { host, ..Port::default() }).collect(),
            cover: Cover::Assigned,
            traffic: None,
            split: VlanSet::default(),
            stalled: None,
            uninformed: None,
            blamed: BTreeSet::new(),
            blamed_for_vlans: BTreeSet::new(),
            announcements: 0,
            dice: 1,
        }
    }

    /// Changes the number of VLANs.
    fn configure(&mut self, hosts: &[usize], vlans: u16) {
        self.apply(&topology(hosts, vlans, |text| text));
    }

    fn apply(&mut self, topology: &Topology) {
        for (host, prober) in (0..).zip(&mut self.probers) {
            prober.handle(self.now, Event::Configured(Host { topology, view: &view(host) }));
        }
    }

    /// Creates a bench with one VLAN, and runs it for a second without a fault.
    fn settled(hosts: &[usize], traffic: Option<Sighting>) -> Self {
        let mut bench = Self { traffic, ..Self::new(hosts, 1) };
        bench.run(SECOND);
        Self { announcements: 0, ..bench }
    }

    fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.now += Timing::default().probe_round();
            for (at, port) in self.ports.iter_mut().enumerate() {
                let shared = self.traffic.filter(|frame| port.receives(frame.vid));
                for frame in shared.into_iter().chain(port.own_traffic) {
                    port.counters.data += 1;
                    self.probers[port.host].handle(self.now, Event::Frame(&trunk(at), frame));
                }
            }
            let stalled = self.stalled;
            for host in (0..4).filter(|host| Some(*host) != stalled) {
                self.round(host);
            }
        }
    }

    fn round(&mut self, host: usize) {
        let ports = || self.ports.iter().enumerate();
        let state =
            |port: &Port| PeerState { cover: self.cover, forwarded: port.forwarded.clone() };
        let readings = Readings {
            timing: Timing::default(),
            counters: ports().map(|(at, port)| (trunk(at), port.counters)).collect(),
            peers: ports().map(|(at, port)| (trunk(at), state(port))).collect(),
        };
        let actions = self.probers[host].handle(self.now, Event::Round(&readings));
        for (at, action) in actions.into_iter().enumerate() {
            match action {
                Action::Probe(from, _) if at > 0 && self.ports[number(&from)].has_one_token => {}
                Action::Probe(from, probe) => self.flood(number(&from), probe),
                Action::Report(to, _) if Some(number(&to)) == self.uninformed => {}
                Action::Report(to, report) => {
                    self.probers[number(&to)].handle(self.now, Event::Report(report));
                }
                Action::Withdrawn(withdrawn) => {
                    self.blamed.extend(withdrawn.trunks);
                    self.blamed_for_vlans.extend(withdrawn.vids.into_keys());
                }
                Action::Faults(_) => {}
                Action::Announce(_) => self.announcements += 1,
            }
        }
    }

    fn flood(&mut self, from: usize, probe: Probe) {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let is_throttled = (self.dice >> 33) % 100 < self.ports[from].throttled;
        if !is_throttled {
            for at in self.receivers(from, probe.vid) {
                self.probers[self.ports[at].host].handle(self.now, Event::Probe(&trunk(at), probe));
            }
        }
    }

    /// The ports that get a flood from the trunk `from`.
    fn receivers(&self, from: usize, vid: VlanId) -> Vec<usize> {
        let is_sent = self.ports[from].sends(vid) && !self.split.contains(vid);
        let receives = |port: &Port| {
            port.is_in_rack && self.ports[from].is_in_rack || is_sent && port.receives(vid)
        };
        (0..self.ports.len()).filter(|at| *at != from && receives(&self.ports[*at])).collect()
    }

    fn is_withdrawn(&self, at: usize) -> bool {
        self.probers[self.ports[at].host].withdrawn.trunks.contains(&trunk(at))
    }

    fn problems(&self) -> Vec<String> {
        let all = self.probers.iter().flat_map(Prober::problems);
        all.map(|(trunk, problem)| format!("{trunk}: {problem}")).collect()
    }

    /// The VLANs that hosts hand over on request, as far as `host` knows.
    fn offers(&self, host: usize) -> Vec<String> {
        let faults = self.probers[host].faults.iter().filter(|(_, one)| !one.withdrawn.is_empty());
        faults.map(|((_, host), fault)| format!("{host}: {}", fault.withdrawn)).collect()
    }

    fn reasons(&self) -> Vec<&'static str> {
        let all = self.probers.iter().flat_map(Prober::problems);
        all.map(|(_, problem)| problem.reason().word()).collect()
    }
}

fn topology(hosts: &[usize], vlans: u16, edit: impl Fn(String) -> String) -> Topology {
    let list = |items: Vec<String>| items.join(",");
    let trunks = hosts.iter().enumerate().map(|(at, host)| {
        format!("{{name: t{at}, gatewayBridge: gw, host: h{host}, interface: p{at}}}")
    });
    let link = |vid| format!("{{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}");
    let text = format!(
        "hosts: [{{name: h0}}, {{name: h1}}, {{name: h2}}, {{name: h3}}]
gatewayBridges: [{{name: gw, trunkProbes: true}}]
trunks: [{}]\nbridges: [{}]\nvlanLinks: [{}]",
        list(trunks.collect()),
        list((1..=vlans).map(|vid| format!("{{name: b{vid}}}")).collect()),
        list((1..=vlans).map(link).collect())
    );
    bridge_model::site::parse("site.yaml", &edit(text)).unwrap()
}

fn trunk(at: usize) -> Name {
    name(&format!("t{at}"))
}

fn number(name: &Name) -> usize {
    name.as_str()[1..].parse().unwrap()
}

fn view(host: u64) -> HostView {
    let interface = |text: &str| InterfaceView {
        name: name(text),
        mtu: 1500,
        mac: MacAddr::ZERO,
        link: Link::Up,
    };
    HostView::new(name(&format!("h{host}")), ["p0", "p1", "p2", "p3"].map(interface).into())
}

fn prober(topology: &Topology, host: u64) -> Prober {
    let view = view(host);
    let mut prober = Prober::new(view.host.clone(), host + 1);
    prober.handle(Duration::ZERO, Event::Configured(Host { topology, view: &view }));
    prober
}

fn frames(is_physical_flood: bool) -> Sighting {
    Sighting {
        vid: vid(1),
        origin: if is_physical_flood { Origin::PhysicalFlood } else { Origin::Unknown },
    }
}

const FAULTS: [Fault; 3] = [Fault::Mute, Fault::Deaf, Fault::Dead];

#[test]
fn r8_faulty_trunk_is_withdrawn_within_500_ms_given_other_traffic() {
    let busy = Some(frames(true));
    let layouts: [(&[usize], _); 3] = [(&[0, 1], busy), (&[0, 0], busy), (&[0, 1, 2], None)];
    for (hosts, traffic) in layouts {
        for (fault, at) in FAULTS.into_iter().flat_map(|fault| [(fault, 0), (fault, 1)]) {
            let mut bench = Bench::settled(hosts, traffic);
            assert_eq!(bench.problems(), [""; 0]);

            bench.ports[at].fault = Some(fault);
            bench.run(SECOND / 2);

            assert!(bench.is_withdrawn(at), "{hosts:?}, {fault:?} at {at}");
            bench.run(2 * SECOND);
            assert_eq!(bench.blamed, [trunk(at)].into());
            let problems = bench.probers[hosts[at]].problems();
            assert_matches!(problems[..], [(_, Problem::Silent { fault: found, .. })] if found == fault,
                "{hosts:?}, {fault:?}: {problems:?}");
        }
    }
}

#[test]
fn r8_faulty_trunk_in_idle_network_is_withdrawn_only_after_a_broadcast() {
    for fault in FAULTS {
        let mut bench = Bench::settled(&[0, 1], None);
        bench.ports[0].fault = Some(fault);
        bench.run(30 * SECOND);
        assert_eq!((bench.blamed.len(), bench.reasons()), (0, vec!["TRUNK_PROBES_LOST"; 2]));

        bench.traffic = Some(frames(true));
        bench.run(1);
        bench.traffic = None;
        bench.run(30 * SECOND);

        assert!(bench.is_withdrawn(0), "{fault:?}: the verdict outlasts its evidence");
        assert_eq!((bench.blamed.len(), bench.reasons()), (1, vec!["TRUNK_SILENT"]));
    }
}

#[test]
fn r8_frames_other_than_physical_network_floods_do_not_prove_a_receive_fault() {
    let mut bench = Bench::settled(&[0, 1], None);
    bench.ports[0].fault = Some(Fault::Mute);
    for _ in 0..5 * SECOND {
        bench.ports[0].counters.data += 1;
        bench.probers[0].handle(bench.now, Event::Frame(&trunk(0), frames(false)));
        bench.run(1);
    }
    assert_eq!((bench.blamed.len(), bench.reasons()), (0, vec!["TRUNK_PROBES_LOST"; 2]));
}

#[test]
fn r8_split_network_withdraws_no_trunk_and_repair_triggers_announcements() {
    let mut bench = Bench::settled(&[0, 1], Some(frames(true)));
    bench.split = VlanSet::all();
    bench.run(30 * SECOND);
    assert_eq!((bench.blamed.len(), bench.reasons()), (0, vec!["TRUNK_PROBES_LOST"; 2]));

    bench.split = VlanSet::default();
    bench.run(SECOND);
    assert_eq!((bench.blamed.len(), bench.problems().len(), bench.announcements), (0, 0, 2));
}

#[test]
fn r8_host_stall_or_rx_overrun_withdraws_no_trunk() {
    let mut bench = Bench::settled(&[0, 1], Some(frames(true)));
    for rounds in 1..SECOND {
        bench.stalled = Some(0);
        bench.run(rounds);
        bench.stalled = None;
        bench.run(rounds);
    }
    // Simulate receive overruns on the second host, which make the first host appear unable to transmit.
    bench.ports[0].fault = Some(Fault::Mute);
    for _ in 0..5 * SECOND {
        bench.ports[1].counters.overruns += 1;
        bench.run(1);
    }
    assert_eq!((bench.blamed.len(), bench.problems().len()), (0, 0));
}

#[test]
fn r8_the_last_trunk_is_never_withdrawn() {
    let mut bench = Bench::settled(&[0, 1], Some(frames(true)));
    (bench.ports[0].fault, bench.cover) = (Some(Fault::Dead), Cover::None);
    bench.run(SECOND);
    assert!(bench.blamed.is_empty());
    assert!(bench.problems()[0].ends_with("other trunks cannot take its VLANs"));

    bench.cover = Cover::Possible;
    bench.run(1);
    assert!(bench.is_withdrawn(0));

    bench.stalled = Some(1);
    bench.run(SECOND);
    assert!(!bench.is_withdrawn(0), "without a peer, nothing would show its repair");
}

#[test]
fn r8_dead_trunk_stays_doubtful_without_its_peer_until_a_frame_arrives() {
    let is_doubtful =
        |bench: &Bench| bench.probers[0].continuity().values().any(|one| !one.doubtful.is_empty());
    let mut bench = Bench::settled(&[0, 1], Some(frames(true)));
    bench.ports[0].fault = Some(Fault::Dead);
    bench.run(SECOND);
    bench.stalled = Some(1);
    bench.run(10 * SECOND);
    assert!(is_doubtful(&bench));

    bench.ports[0].fault = None;
    bench.run(2);
    assert!(!is_doubtful(&bench));
}

#[test]
fn r8_trunk_with_an_unshared_vlan_withdraws_only_the_shared_ones() {
    let narrow = |text: String| text.replace("interface: p1", "interface: p1, allowed: [1]");
    let mut bench = Bench { traffic: Some(frames(true)), ..Bench::edited(&[0, 1], 2, narrow) };
    bench.run(SECOND);
    bench.ports[0].pruned = [vid(1)].into_iter().collect();
    bench.run(SECOND);
    assert_eq!((bench.blamed.len(), bench.reasons()), (0, vec!["TRUNK_SILENT"]));
    assert_eq!(bench.offers(1), ["h0: 1"]);
}

#[test]
fn r8_withdrawal_hold_down_doubles_and_ends_early_if_no_other_trunk_is_assigned() {
    let mut bench = Bench::settled(&[0, 1], Some(frames(true)));
    let fail_and_repair = |bench: &mut Bench| {
        bench.ports[0].fault = Some(Fault::Dead);
        bench.run(SECOND);
        bench.ports[0].fault = None;
    };
    for seconds in [2, 4, 8, 16, 32, 64, 64] {
        fail_and_repair(&mut bench);
        bench.run(seconds * SECOND);
        assert!(bench.is_withdrawn(0), "{seconds} s");
        bench.run(SECOND / 2);
        assert_eq!((bench.is_withdrawn(0), bench.problems().len()), (false, 0), "{seconds} s");
    }
    fail_and_repair(&mut bench);
    bench.cover = Cover::Possible;
    bench.run(SECOND / 2);
    assert!(!bench.is_withdrawn(0));
}

#[test]
fn r8_claims_that_never_passed_between_the_trunks_are_no_evidence() {
    for (traffic, fault) in [(Some(frames(true)), None), (None, Some(Fault::Dead))] {
        let mut bench = Bench { traffic, ..without_signals() };
        bench.ports[1].fault = fault;
        bench.run(10 * SECOND);
        assert_eq!((bench.blamed.len(), bench.problems().len()), (0, 0));
        assert_eq!(bench.probers[0].continuity()[&trunk(0)], Continuity::default());
    }
}

#[test]
fn r8_claims_that_passed_before_a_loss_of_carrier_are_expected_after_it() {
    let mut bench = without_signals();
    bench.run(SECOND);
    let site = topology(&[0, 1], 2, |text| text.replace("true", "false"));
    for (host, sender) in [(0, "h1"), (1, "h0")] {
        let (prober, up) = (&mut bench.probers[host], view(host as u64));
        prober.on(&trunk(host), |endpoint| endpoint.record_claim(&name(sender), vid(1)));
        let mut down = up.clone();
        down.interfaces[host].link = Link::Down;
        for view in [&down, &up] {
            prober.handle(bench.now, Event::Configured(Host { topology: &site, view }));
        }
    }
    bench.run(10 * SECOND);
    assert_eq!(bench.reasons(), ["TRUNK_PROBES_LOST"; 2]);
}

#[test]
fn r8_trunk_that_receives_nothing_beside_a_busy_one_is_doubted_until_it_receives() {
    let mut bench = Bench { traffic: Some(frames(false)), ..without_signals() };
    bench.ports[1].fault = Some(Fault::Dead);
    bench.run(10 * SECOND);
    assert_eq!(bench.reasons(), ["TRUNK_PROBES_LOST"; 2]);
    assert!(!bench.probers[1].continuity()[&trunk(1)].doubtful.is_empty());

    bench.ports[1].fault = None;
    bench.run(10 * SECOND);
    assert_eq!((bench.blamed.len(), bench.problems().len()), (0, 0));
}

#[test]
fn r8_trunk_that_has_missed_a_flood_and_all_else_is_withdrawn_until_it_receives() {
    let mut bench = Bench { traffic: Some(frames(true)), ..without_signals() };
    bench.ports[1].fault = Some(Fault::Dead);
    bench.run(3 * SECOND);
    // The new forwarder samples no floods.
    bench.traffic = Some(frames(false));
    bench.run(60 * SECOND);
    assert_eq!((bench.is_withdrawn(1), bench.reasons()), (true, vec!["TRUNK_SILENT"]));

    bench.ports[1].fault = None;
    bench.run(10 * SECOND);
    assert_eq!((bench.is_withdrawn(1), bench.problems().len()), (false, 0));
    assert_eq!(bench.blamed, [trunk(1)].into());
}

/// A pair without trunk probes. The bench passes no claims.
fn without_signals() -> Bench {
    Bench::edited(&[0, 1], 2, |text| text.replace("true", "false"))
}

fn tree(hosts: &[usize]) -> Bench {
    Bench::edited(hosts, 1, |text| text.replace("name: gw,", "name: gw, mode: stp-transparent,"))
}

#[test]
fn r8_host_under_spanning_tree_is_withdrawn_only_when_all_its_trunks_are_blocked() {
    let mut bench = Bench { traffic: Some(frames(false)), ..tree(&[0, 0, 1]) };
    bench.ports[0].fault = Some(Fault::Dead);
    bench.run(3 * SECOND);
    assert_eq!((bench.blamed.len(), bench.problems().len()), (0, 0));

    bench.ports[1].fault = Some(Fault::Dead);
    bench.run(SECOND);
    assert_eq!(bench.blamed, [trunk(0), trunk(1)].into());
    assert!(bench.probers[0].continuity().values().all(|one| one.blocked.contains(vid(1))));
}

#[test]
fn r8_ceased_bpdus_show_that_a_trunk_does_not_receive() {
    let mut bench = tree(&[0, 1]);
    bench.run(SECOND);
    bench.probers[0].handle(bench.now, Event::Bpdu(&trunk(0)));
    bench.ports[0].fault = Some(Fault::Deaf);
    bench.run(4 * SECOND);
    assert!(bench.blamed.is_empty());
    bench.run(2 * SECOND);
    assert_eq!(bench.blamed, [trunk(0)].into());
}

#[test]
fn r8_deaf_trunk_of_a_pseudowire_is_withdrawn_without_any_earlier_bpdu() {
    let mut bench = Bench::edited(&[0, 1], 1, |text| {
        let text = text.replace(
            "name: gw,",
            "name: gw, mode: stp-transparent, transit: true, pseudowire: true,",
        );
        let hosts = "[{name: h0, vtep: 192.0.2.1}, {name: h1, vtep: 192.0.2.2},";
        text.replace("[{name: h0}, {name: h1},", hosts)
            + "\ntunnelZones: [{name: dc, kind: vxlan, hosts: [h0, h1]}]"
    });
    bench.ports[0].fault = Some(Fault::Deaf);
    bench.run(6 * SECOND);
    assert_eq!(bench.blamed, [trunk(0)].into());
}

#[test]
fn r8_withdrawn_trunk_returns_when_the_bpdus_of_its_peer_cease() {
    let mut bench = Bench { traffic: Some(frames(false)), ..tree(&[0, 1]) };
    bench.ports[1].fault = Some(Fault::Dead);
    bench.run(2 * SECOND);
    assert!(bench.is_withdrawn(1));

    bench.probers[0].handle(bench.now, Event::Bpdu(&trunk(0)));
    (bench.ports[0].fault, bench.ports[1].fault) = (Some(Fault::Deaf), None);
    bench.run(12 * SECOND);

    assert_eq!([0, 1].map(|at| bench.is_withdrawn(at)), [true, false]);
}

#[test]
fn r8_trunk_with_one_working_vlan_of_many_is_not_withdrawn() {
    let mut bench = Bench::new(&[0, 1, 2], 300);
    bench.ports[2].pruned = (1..=300).filter(|number| *number != 290).map(vid).collect();
    bench.run(10 * SECOND);
    assert!(bench.blamed.is_empty());
    let named = "t2: the switch port of this trunk does not carry VLANs 1-289,291-300";
    assert_eq!(bench.problems(), [named]);
}

#[test]
fn r8_stale_probes_and_reports_are_ignored() {
    let mut bench = Bench::settled(&[0, 1], Some(frames(true)));
    let (stamp, echo) = (
        bench.probers[1].rounds[Signal::Probes as usize].stamp,
        bench.probers[0].rounds[Signal::Probes as usize].stamp,
    );
    let (from, to) = (NameHash::of(&trunk(1)), NameHash::of(&trunk(0)));
    bench.run(SECOND);
    bench.stalled = Some(1);
    for round in 1000..1020 {
        let report = Report {
            from,
            to,
            stamp: Stamp { round, ..stamp },
            echo,
            evidence: Evidence {
                hearing: Hearing::No,
                receives: true,
                sees_floods: false,
                has_lost_bpdus: false,
                is_unreached: false,
            },
            is_withdrawn: false,
            is_accused: false,
            signal: Signal::Probes,
            reads_both_bitmaps: true,
            vlans: VlanReport::default(),
        };
        bench.probers[0].handle(bench.now, Event::Report(report));
        bench.run(1);
    }
    assert!(bench.blamed.is_empty());

    let mut bench = Bench::settled(&[0, 1], Some(frames(true)));
    let probe = Probe {
        trunk: from,
        stamp: bench.probers[1].rounds[Signal::Probes as usize].stamp,
        lap: 0,
        vid: vid(1),
    };
    bench.ports[1].fault = Some(Fault::Mute);
    for _ in 0..2 * SECOND {
        bench.probers[0].handle(bench.now, Event::Probe(&trunk(0), probe));
        bench.run(1);
    }
    assert!(bench.is_withdrawn(1));
}
