//! The announcer on the tables of the real compiler (redundancy rule 6).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::compile::{BridgePortKey, HostView, InterfaceView, Leases, Link, compile};
use bridge_model::replicated::NodeId;
use bridge_model::site;
use bridge_model::topology::LinkKey;
use bridge_model::types::{BridgePortId, IndividualMac, MacAddr, VlanId};

use super::*;
use crate::host::Host;
use crate::vids::Vids;

const PACE: Duration = Duration::from_micros(100);
const TICK: Duration = Duration::from_millis(1);

/// gw-a has the only trunk into the room `gw`, and gw-b the only one into the room `east`.
const SITE: &str = "
hosts:
- {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up, addresses: [192.0.2.1/24]}]}
- {name: gw-b, vtep: 192.0.2.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}]
tunnels:
- {name: hv-1, zone: dc, remote: 192.0.2.11, vnis: all}
- {name: hv-2, zone: dc, remote: 192.0.2.12, vnis: all}
- {name: hv-3, zone: dc, remote: 192.0.2.13, vnis: all}
bridges: [{name: blue, vni: 5001}]
accessPorts: [{name: vm, bridge: blue, host: gw-a, interface: vm}]
gatewayBridges: [{name: gw}, {name: east}]
trunks:
- {name: ta, gatewayBridge: gw, host: gw-a, interface: eth1}
- {name: tb, gatewayBridge: east, host: gw-b, interface: eth1}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: blue}, {gatewayBridge: east, vid: 10, bridge: blue}]";

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn mac(number: u64) -> IndividualMac {
    MacAddr::from_u64(number).try_into().unwrap()
}

fn vlan(gateway: &str) -> Vids {
    [(name(gateway), [VlanId::new(10).unwrap()].into_iter().collect())].into()
}

/// Test fixture: gw-a with its MAC table.
struct Bench {
    topology: Topology,
    numbering: Numbering,
    tables: Tables,
    fid: Fid,
    table: BTreeMap<IndividualMac, BridgePortId>,
    forwarded: Vids,
    announcer: Announcer,
    now: Duration,
}

impl Bench {
    fn new(text: &str) -> Self {
        Self::with_leases(text, None)
    }

    fn with_leases(text: &str, leases: Option<Leases>) -> Self {
        let topology = site::parse("site.yaml", text).unwrap();
        let interface = |text| InterfaceView {
            name: name(text),
            mtu: 1500,
            mac: MacAddr::ZERO,
            link: Link::Up,
        };
        let view = HostView::new(name("gw-a"), ["vm", "eth1", "up"].map(interface).into());
        let view = HostView { leases, ..view };
        let mut numbering = Numbering::default();
        let tables = compile(&topology, &view, &mut numbering).unwrap().tables;
        let fid = numbering.fid_of_bridge(&name("blue"), None).unwrap();
        let (table, announcer, now) =
            (BTreeMap::new(), Announcer::new(PACE), Duration::from_secs(60));
        Self { topology, numbering, tables, fid, table, forwarded: vlan("gw"), announcer, now }
    }

    /// Learns MACs at a place: the access port, a peer, or the VLAN of a gateway bridge.
    fn learn(&mut self, numbers: impl IntoIterator<Item = u64>, place: &str) {
        let link =
            LinkKey { gateway_bridge: name(place), vid: VlanId::new(10).unwrap(), inner_vid: None };
        let keys = [
            BridgePortKey::Access(name(place)),
            BridgePortKey::Peer(Name::of_peer(&name(place))),
            BridgePortKey::segment(&link),
        ];
        let mut keys = keys.into_iter().chain(BridgePortKey::trunks_of(&self.topology, &link));
        let port = keys
            .find_map(|key| self.numbering.bridge_port_id(&Domain::Bridge(name("blue")), &key))
            .unwrap();
        self.table.extend(numbers.into_iter().map(|number| (mac(number), port)));
    }

    /// A bench with a server (1), a local VM (2), a guest of hv-1 (3) and a server of the other room (4).
    fn populated() -> Self {
        let mut bench = Self::new(SITE);
        for (number, place) in (1..).zip(["gw", "vm", "hv-1", "east"]) {
            bench.learn([number], place);
        }
        bench
    }

    fn round(&self) -> Round {
        Round { forwarded: self.forwarded.clone(), ..Round::default() }
    }

    fn add(&mut self, round: &Round) {
        let known =
            self.table.iter().map(|(&mac, &port)| KnownMac { mac, place: Place::Port(port) });
        let site =
            Site { topology: &self.topology, numbering: &self.numbering, tables: &self.tables };
        self.announcer
            .add(site, round, &[(self.fid, known.collect())].into(), |_, mac| mac == self::mac(3));
    }

    fn with_present<T>(&mut self, work: impl FnOnce(&mut Announcer, Present<'_>) -> T) -> T {
        let site =
            Site { topology: &self.topology, numbering: &self.numbering, tables: &self.tables };
        let port_of = &|_, mac| self.table.get(&mac).copied();
        work(&mut self.announcer, Present { site, forwarded: &self.forwarded, port_of })
    }

    fn repair(&mut self, numbers: impl IntoIterator<Item = u64>, sender: &Sender) {
        let (now, stray) = (self.now, |number| Stray { mac: mac(number), sender: sender.clone() });
        let strays = numbers.into_iter().map(stray).collect();
        self.with_present(|announcer, present| announcer.repair(now, present, strays));
    }

    /// Runs for so many ticks. Returns the MACs that each port got, with `?` before a port that got them tentatively.
    fn run(&mut self, ticks: u32) -> BTreeMap<String, Vec<u64>> {
        let mut sent = BTreeMap::<_, Vec<_>>::new();
        for _ in 0..ticks {
            let now = self.now;
            for rarp in
                self.with_present(|announcer, present| announcer.take_due(now, 256, present))
            {
                for to in &*rarp.to {
                    let (port, mark) = (
                        self.numbering.locate(rarp.fid, *to).unwrap().port,
                        if rarp.is_tentative { "?" } else { "" },
                    );
                    sent.entry(format!("{mark}{port}")).or_default().push(rarp.mac.get().to_u64());
                }
            }
            self.now += TICK;
        }
        sent
    }

    fn sent(&mut self) -> String {
        format!("{:?}", self.run(10)).replace('"', "")
    }
}

#[test]
fn switch_hears_of_every_mac_outside_its_vlan_and_vteps_of_those_inside() {
    let mut bench = Bench::populated();
    bench.add(&bench.round());
    assert_eq!(bench.sent(), "{@hv-1: [1], @hv-2: [1], @hv-3: [1], ta: [2, 3, 4]}");
}

#[test]
fn mac_already_receiving_traffic_is_not_announced_to_the_switch_in_quick_rounds() {
    let mut bench = Bench::populated();
    for (number, expected) in [(1, vec![2, 4]), (3, vec![2, 3, 4])] {
        bench.add(&Round { number, skips_reached: true, ..bench.round() });
        assert_eq!(bench.run(10)["ta"], expected);
    }
}

#[test]
fn vlan_of_another_forwarder_gets_only_local_vms_and_those_tentatively() {
    let mut bench = Bench::populated();
    bench.add(&Round { elsewhere: vlan("east"), ..Round::default() });
    assert_eq!(bench.sent(), "{?@gw-b: [2]}");
}

#[test]
fn vm_of_a_sibling_is_announced_after_it_has_aged_out_unless_it_may_be_a_server() {
    let one_vlan = SITE.replace(", {gatewayBridge: east, vid: 10, bridge: blue}", "");
    for (site, announced) in [(one_vlan.as_str(), Some(vec![1])), (SITE, None)] {
        let mut bench = Bench::new(site);
        let (topology, numbering, tables) = (&bench.topology, &bench.numbering, &bench.tables);
        let host = Host { topology, view: &HostView::new(name("gw-a"), Vec::new()) };
        let place = Place::Recent(MacSide::Uncertain.as_shared(host, &name("blue")));
        let (round, known) =
            (bench.round(), [(bench.fid, vec![KnownMac { mac: mac(1), place }])].into());
        bench.announcer.add(Site { topology, numbering, tables }, &round, &known, |_, _| false);
        assert_eq!(bench.run(1).remove("ta"), announced);
    }
}

#[test]
fn new_forwarder_in_a_tree_announces_servers_to_the_vteps_before_its_compile() {
    let shared = SITE.replace("{name: gw}, {name: east}", "{name: gw, mode: stp-transparent}");
    let shared = shared.replace("gatewayBridge: east, host", "gatewayBridge: gw, host");
    let shared = shared.replace(", {gatewayBridge: east, vid: 10, bridge: blue}", "");
    let pair = DfPair { designated: NodeId(2), backup: Some(NodeId(1)) };
    let table = DfTable::new([(VlanId::new(10).unwrap(), pair)]).unwrap();
    let assignment = Assignment { segments: [(name("gw"), table)].into(), ..Assignment::default() };
    let leases = Leases {
        assignments: Assignments::new(assignment, None).into(),
        hosts: (1..).map(NodeId).zip(["gw-a", "gw-b"].map(name)).collect(),
        ..Leases::none()
    };
    let mut bench = Bench::with_leases(&shared, Some(leases));
    bench.learn([1], "gw");
    bench.add(&bench.round());
    assert_eq!(bench.run(10).get("@hv-1"), Some(&vec![1]));
}

#[test]
fn gateway_that_gets_a_frame_meant_for_the_switch_does_not_learn_from_it() {
    let mut bench = Bench::populated();
    bench.add(&bench.round());
    let now = bench.now;
    let mark =
        bench.with_present(|announcer, present| announcer.take_due(now, 1, present))[0].mark();
    assert!(mark.is_redirected() && mark != wire::tunnel::Mark::TENTATIVE);
}

#[test]
fn segment_reached_through_another_host_gets_no_announcements() {
    let mut bench = Bench::populated();
    bench.forwarded = vlan("east");
    bench.add(&bench.round());
    assert_eq!(bench.sent(), "{}");
}

#[test]
fn mac_behind_a_gateway_without_vms_is_not_announced_into_its_own_vlan() {
    let sibling =
        "trunks:\n- {name: tc, gatewayBridge: gw, host: gw-b, interface: eth2, allowed: [11]}";
    let mut bench = Bench::new(&SITE.replace("trunks:", sibling));
    bench.learn([1], "gw-b");
    bench.add(&bench.round());
    assert_eq!(bench.sent(), "{}");
}

#[test]
fn round_for_a_peer_has_only_the_frames_to_it_and_the_macs_behind_it() {
    let mut bench = Bench::populated();
    bench.add(&Round { scope: Scope::Peers([name("hv-1")].into()), ..bench.round() });
    assert_eq!(bench.sent(), "{@hv-1: [1], ta: [3]}");
}

#[test]
fn round_of_an_mlag_goes_to_the_vteps_without_a_lease() {
    let mut bench = Bench::populated();
    bench.add(&Round { scope: Scope::Mlag, ..bench.round() });
    bench.forwarded.clear();
    assert_eq!(bench.sent(), "{@hv-1: [1], @hv-2: [1], @hv-3: [1]}");
}

#[test]
fn only_the_df_of_an_mlag_announces_a_mac_that_its_table_lacks() {
    for (forwarded, vteps) in [(vlan("gw"), 3), (Vids::new(), 0)] {
        let mut bench = Bench::populated();
        bench.add(&Round { scope: Scope::Mlag, ..bench.round() });
        (bench.forwarded, bench.table) = (forwarded, BTreeMap::new());
        assert_eq!(bench.run(10).len(), vteps);
    }
}

#[test]
fn each_receiver_has_its_own_rate_and_those_with_guests_come_first() {
    let mut bench = Bench::new(SITE);
    bench.learn(1..=20_000, "gw");
    bench.learn(20_001..=30_000, "hv-1");
    bench.learn(30_001..=40_000, "hv-2");
    bench.add(&bench.round());
    let counts = |sent: BTreeMap<String, Vec<u64>>| {
        ["ta", "@hv-1", "@hv-2", "@hv-3"].map(|port| sent.get(port).map_or(0, Vec::len))
    };

    let [to_switch, first, second, guestless] = counts(bench.run(1000));
    assert!(
        [to_switch, first, second].iter().all(|count| (10_000..=10_200).contains(count)),
        "{to_switch} {first}"
    );
    assert_eq!((guestless, bench.announcer.take_sent()), (0, vec![]));

    let later = counts(bench.run(1000));
    assert_eq!([to_switch + later[0], first + later[1], second + later[2]], [20_000; 3]);
    assert_eq!(bench.announcer.take_sent(), [RoundId(0)]);
    assert_eq!(later[3] + counts(bench.run(2000))[3], 20_000, "no MAC is left out");
}

#[test]
fn restored_guest_is_not_announced_but_its_vtep_comes_first() {
    let mut bench = Bench::new(&SITE.replace("east, vid: 10", "east, vid: 20"));
    for (number, place) in (1..).zip(["gw", "vm", "hv-1"]) {
        bench.learn([number], place);
    }
    let restored = std::mem::take(&mut bench.table)
        .into_iter()
        .map(|(mac, port)| KnownMac { mac, place: Place::Restored(port) });
    let side = MacSide::Vlan(VlanId::new(10).unwrap());
    let servers = (11..=1010).map(|n| KnownMac { mac: mac(n), place: Place::Recent(side) });
    let known = [(bench.fid, restored.chain(servers).collect())].into();
    let (topology, numbering, tables) = (&bench.topology, &bench.numbering, &bench.tables);
    let round = bench.round();
    bench.announcer.add(Site { topology, numbering, tables }, &round, &known, |_, _| false);

    let sent = bench.run(50);
    assert_eq!(
        (sent.keys().collect::<Vec<_>>(), sent["@hv-1"][0]),
        (vec![&"@hv-1".to_owned()], 11)
    );
    assert_eq!(bench.announcer.take_sent(), [], "the round waits for that VTEP");
}

#[test]
fn waiting_frame_is_dropped_when_its_mac_or_its_vlan_moves() {
    let mut bench = Bench::populated();
    bench.add(&bench.round());
    bench.learn([3], "gw");
    assert_eq!(bench.run(10)["ta"], [2, 4]);

    bench.add(&bench.round());
    bench.forwarded.clear();
    assert_eq!((bench.sent().as_str(), bench.announcer.take_sent().len()), ("{}", 1));
}

#[test]
fn stray_frame_repairs_its_sender_alone_and_only_with_what_this_host_knows() {
    let (mut bench, vid) = (Bench::populated(), VlanId::new(10).unwrap());
    let switch = |gateway| Sender::Switch { gateway: name(gateway), vid };
    let vtep = Sender::Vtep { bridge: name("blue"), tunnel: name("hv-2") };
    for (sender, expected) in [
        (switch("gw"), "{ta: [2, 3, 4]}"),
        (vtep, "{@hv-2: [1]}"),
        (switch("east"), "{?@gw-b: [2]}"),
    ] {
        bench.repair(1..=5, &sender);
        assert_eq!(bench.sent(), expected);
        bench.repair(1..=5, &sender);
        assert_eq!(bench.sent(), "{}", "the first repair may still be on its way");
    }
}

#[test]
fn repairs_overtake_a_round_and_leave_it_half_of_the_rate() {
    let (mut bench, vid) = (Bench::new(SITE), VlanId::new(10).unwrap());
    bench.learn(1..=40_000, "hv-1");
    bench.add(&bench.round());
    let mut sent = BTreeSet::new();
    for step in 0..10 {
        bench.repair(
            (30_001 + step * 1000..).take(1000),
            &Sender::Switch { gateway: name("gw"), vid },
        );
        sent.extend(bench.run(100).remove("ta").unwrap());
    }
    assert!(sent.contains(&30_001));
    assert!((4900..=5300).contains(&sent.range(..30_000).count()));
}
