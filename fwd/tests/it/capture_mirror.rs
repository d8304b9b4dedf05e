//! Captures and mirrors see frames as they are on the wire, and do not affect forwarding.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::site;
use bridge_model::topology::Direction;
use bridge_model::types::{InterfaceId, MacAddr, Name};
use fwd::capture::{self, CAPTURES, CaptureId, Event, FidRange, Reader, Selection};
use fwd::counters::{Owner, PortSlot};
use fwd::mac::Isa;
use oracle::generate::{self, Random, name, vid};
use wire::filter::{Filter, Instruction, Tags};

use crate::bench::{Bench, LAYOUT, Observed};
use crate::tunnels;

const NOW: Duration = Duration::from_secs(1);
const RING: usize = 1 << 20;
const TRUNK: InterfaceId = InterfaceId(0);
const A1: InterfaceId = InterfaceId(1);
const A2: InterfaceId = InterfaceId(2);
const MONITOR: InterfaceId = InterfaceId(5);
const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: g}]
trunks:
- {name: t0, gatewayBridge: g, host: gw, interface: eth0, native: 20, nativeEgress: untagged, KEYS}
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}, {gatewayBridge: g, vid: 20, bridge: db}]
accessPorts:
- {name: a1, bridge: web, host: gw, interface: eth1}
- {name: a2, bridge: db, host: gw, interface: eth2}
";

fn bench(trunk_keys: &str) -> Bench {
    let topology = site::parse("site.yaml", &SITE.replace("KEYS", trunk_keys)).unwrap();
    Bench::new(topology, generate::view(), Isa::detect())
}

/// A broadcast of type 0x88b5 with 100 bytes behind its tag.
fn frame(vid: Option<u16>) -> Vec<u8> {
    let addresses = [0xffff_ffff_ffff, 0x0200_0000_0007].map(|mac| MacAddr::from_u64(mac).octets());
    let tag = vid.map_or_else(Vec::new, |vid| [0x8100, vid].map(u16::to_be_bytes).concat());
    [addresses.concat(), tag, vec![0x88, 0xb5], vec![0x5a; 98]].concat()
}

pub(crate) fn start(bench: &mut Bench, selection: Selection, ring_len: usize) -> Reader {
    let (tap, reader) = capture::channel(CaptureId(0), Arc::new(selection), ring_len, LAYOUT);
    bench.worker.start_capture(tap).unwrap();
    reader
}

fn slot(bench: &Bench, port: &str) -> PortSlot {
    let peer = port.strip_prefix('@').map(|peer| Name::of_peer(&name(peer)));
    bench.slots.find(&Owner::Port(peer.unwrap_or_else(|| name(port)))).unwrap()
}

fn of_bridge(bench: &Bench, bridge: &str) -> Selection {
    let (fid, domains) = (bench.numbering.fid_of_bridge(&name(bridge), None), FidRange::default());
    domains.set(fid.map(|fid| fid..=fid));
    Selection { bridge: Some(domains), ..Selection::default() }
}

fn events(reader: &mut Reader) -> Vec<(Event, PortSlot)> {
    std::iter::from_fn(|| reader.pop()).map(|(record, _)| (record.event, record.port)).collect()
}

/// Returns the filter `ether proto`, as libpcap compiles it.
fn of_type(ether_type: u32) -> Filter {
    let program = [(0x28, 0, 12), (0x15, 1, ether_type), (0x06, 0, 1), (0x06, 0, 0)];
    let program = program.map(|(code, if_false, k)| Instruction { code, if_true: 0, if_false, k });
    Filter::new(program.into(), Tags::Hidden).unwrap()
}

#[test]
fn unfiltered_capture_has_every_received_sent_and_dropped_frame() {
    for seed in 0..4 {
        let mut random = Random::new(seed);
        let topology = generate::overlay::topology(&mut random, seed);
        let mut bench = Bench::new(topology, generate::view(), Isa::detect());
        let all = Selection { drops: DropReason::ALL.into(), ..Selection::default() };
        let mut reader = start(&mut bench, all, RING);
        for _ in 0..100 {
            let frames: Vec<_> = (0..8).map(|_| generate::frame(&mut random)).collect();
            let interface = InterfaceId(random.below(generate::INTERFACES.into()) as u16);
            let seen =
                bench.burst(NOW, interface, &frames.iter().map(Vec::as_slice).collect::<Vec<_>>());

            let (mut received, mut sent, mut dropped) = (Vec::new(), Vec::new(), Vec::new());
            while let Some((record, bytes)) = reader.pop() {
                match record.event {
                    Event::Received => received.push(bytes),
                    Event::Sent => sent.push(bytes),
                    Event::Dropped(reason) => dropped.push(reason),
                }
            }
            let mut on_wire: Vec<_> = seen.sent.into_iter().map(|(_, frame)| frame).collect();
            on_wire.sort();
            sent.sort();
            dropped.sort();
            assert_eq!((received, sent, dropped), (frames, on_wire, seen.dropped), "seed {seed}");
        }
    }
}

#[test]
fn each_capture_criterion_selects_the_right_frames() {
    use Event::{Dropped, Received, Sent};
    let of = bench("admin: up");
    let [t0, a1, a2] = ["t0", "a1", "a2"].map(|port| slot(&of, port));
    let all = Selection::default;
    let vlan = |raw| Some([vid(raw)].into_iter().collect());
    let unknown = || Selection { direction: None, drops: vec![DropReason::VlanUnknown], ..all() };
    let cases = [
        (Selection { ports: vec![a1], ..all() }, vec![(Sent, a1), (Received, a1)]),
        (Selection { interfaces: vec![A2], ..all() }, vec![(Sent, a2), (Received, a2)]),
        (Selection { vids: vlan(10), ..all() }, vec![(Received, t0), (Sent, t0)]),
        (Selection { vids: vlan(20), ..all() }, vec![(Received, t0), (Sent, t0)]),
        (of_bridge(&of, "web"), vec![(Received, t0), (Sent, a1), (Received, a1), (Sent, t0)]),
        (
            Selection { direction: Some(Direction::Tx), ports: vec![t0], ..all() },
            vec![(Sent, t0); 2],
        ),
        (unknown(), vec![(Dropped(DropReason::VlanUnknown), t0)]),
        (Selection { vids: vlan(10), ..unknown() }, vec![]),
        (Selection { filter: Some(of_type(0x0806)), ..all() }, vec![]),
        (
            Selection { filter: Some(of_type(0x88b5)), count: 2, ..all() },
            vec![(Received, t0), (Sent, a1)],
        ),
    ];
    let mut bench = of;
    for (case, (selection, expected)) in cases.into_iter().enumerate() {
        let mut reader = start(&mut bench, selection, RING);
        for (interface, vid) in
            [(TRUNK, Some(10)), (TRUNK, None), (TRUNK, Some(300)), (A1, None), (A2, None)]
        {
            bench.frame(NOW, interface, &frame(vid));
        }
        assert_eq!((events(&mut reader), reader.missed()), (expected, 0), "case {case}");
        drop(bench.worker.stop_capture(CaptureId(0)));
        assert!(reader.is_closed());
    }
}

#[test]
fn bridge_capture_includes_tunnels_and_filters_on_the_inner_frame() {
    let mut bench = tunnels::bench();
    let (h2, a3) = (slot(&bench, "@h2"), slot(&bench, "a3"));
    let filter = Some(of_type(0x88b5));
    let web = Selection { ports: vec![h2, a3], filter, ..of_bridge(&bench, "web") };
    let (mut web, db) = (start(&mut bench, web, RING), of_bridge(&bench, "db"));
    let mut db = start(&mut bench, db, RING);

    let seen = bench.frame(NOW, A2, &frame(None));
    // Turn the packet sent to h2 into a reply, by swapping its outer MACs and IP addresses.
    let to_h2 = |(to, packet): &(InterfaceId, Vec<u8>)| *to == tunnels::UP && packet[37] == 2;
    let (_, mut packet) = seen.sent.into_iter().find(to_h2).unwrap();
    packet[..12].rotate_left(6);
    packet[30..38].rotate_left(4);
    bench.frame(NOW, tunnels::UP, &packet);

    let found = events(&mut web);
    assert!(found[..2].contains(&(Event::Sent, h2)) && found[..2].contains(&(Event::Sent, a3)));
    assert_eq!(found[2..], [(Event::Received, h2), (Event::Sent, a3)]);
    assert_eq!(events(&mut db), []);
}

#[test]
fn full_capture_ring_does_not_affect_forwarding() {
    let mut bench = bench("admin: up");
    let t0 = slot(&bench, "t0");
    let selection = Selection { ports: vec![t0], snap_len: 64, ..Selection::default() };
    let mut reader = start(&mut bench, selection, 512);
    let frame = frame(Some(10));

    let seen = bench.burst(NOW, TRUNK, &[frame.as_slice(); 10]);

    assert_eq!((seen.sent.len(), seen.dropped.len()), (10, 0));
    assert_eq!((reader.missed(), reader.missed_by_port().collect()), (6, vec![(t0, 6)]));
    let (record, bytes) = reader.pop().unwrap();
    assert_eq!((record.len as usize, bytes.as_slice()), (frame.len(), &frame[..64]));
    bench.frame(NOW, TRUNK, &frame);
    assert_eq!((events(&mut reader).len(), reader.missed()), (4, 6));
}

#[test]
fn worker_refuses_captures_beyond_the_limit() {
    let mut bench = bench("admin: up");
    let started = (0..=CAPTURES).map(|_| {
        let (tap, _) = capture::channel(CaptureId(0), Arc::default(), 512, LAYOUT);
        bench.worker.start_capture(tap).is_ok()
    });
    assert_eq!(started.filter(|is_started| *is_started).count(), CAPTURES);
}

#[test]
fn mirror_gets_on_wire_copies_of_frames_in_its_configured_direction() {
    let (tagged, plain) = (frame(Some(10)), frame(None));
    for (direction, rx, tx) in [("rx", 1, 0), ("tx", 0, 1), ("both", 1, 1)] {
        let mut bench = bench(&format!("mirrorTo: eth5, mirrorDirection: {direction}"));
        let with_copies = |original, copies| {
            let sent = [vec![original], vec![(MONITOR, tagged.clone()); copies]].concat();
            Observed { sent, ..Observed::default() }
        };

        assert_eq!(bench.frame(NOW, TRUNK, &tagged), with_copies((A1, plain.clone()), rx));
        assert_eq!(bench.frame(NOW, A1, &plain), with_copies((TRUNK, tagged.clone()), tx));
    }
}

#[test]
fn frames_received_on_a_mirror_port_are_dropped() {
    let mut bench = bench("mirrorTo: eth5");

    let seen = bench.frame(NOW, MONITOR, &frame(Some(10)));

    assert_eq!(seen, Observed { dropped: vec![DropReason::PortUnbound], ..Observed::default() });
}

#[test]
fn full_down_or_bufferless_mirror_port_does_not_affect_forwarding() {
    type Fault = fn(&mut Bench);
    let faults: [(Fault, DropReason); 3] = [
        (|bench| bench.io.tx_room.extend([(MONITOR, 0)]), DropReason::TxFull),
        (|bench| bench.io.down.push(MONITOR), DropReason::TxLinkDown),
        (|bench| bench.io.copies_left = Some(0), DropReason::NoBuffer),
    ];
    let (tagged, plain) = (frame(Some(10)), frame(None));
    for (fault, reason) in faults {
        let mut bench = bench("mirrorTo: eth5");
        fault(&mut bench);

        let arrived = bench.burst(NOW, TRUNK, &[tagged.as_slice(); 32]);
        let left = bench.burst(NOW, A1, &[plain.as_slice(); 32]);

        assert_eq!(arrived.sent, vec![(A1, plain.clone()); 32]);
        assert_eq!(left.sent, vec![(TRUNK, tagged.clone()); 32]);
        let monitor = bench.slots.find(&Owner::Interface(name("eth5"))).unwrap();
        assert_eq!(bench.counters.snapshot().drops(monitor, reason), 64);
    }
}

#[test]
fn mirror_follows_configuration_changes() {
    let mut bench = bench("admin: up");
    let mut copies = |mirror: Option<&str>| {
        let mut topology = bench.topology.clone();
        topology.trunks.get_mut("t0").unwrap().mirror.to = mirror.map(name);
        bench.reconfigure(topology, generate::view(), NOW);
        bench.frame(NOW, TRUNK, &frame(Some(10))).sent.len() - 1
    };

    assert_eq!([Some("eth5"), None, Some("missing")].map(&mut copies), [1, 0, 0]);
}
