//! A TSO frame is forwarded whole only if its segments would have been forwarded identically.

use std::time::Duration;

use bridge_model::site;
use bridge_model::types::InterfaceId;
use fwd::Frame;
use fwd::heap::HeapFrame;
use fwd::mac::Isa;
use oracle::generate::{self, Random};

use crate::bench::{Bench, HZ, Observed};

const NOW: Duration = Duration::from_secs(1);
const TRUNK: InterfaceId = InterfaceId(0);
const VM: InterfaceId = InterfaceId(1);
/// The payload after the first segment.
const REST: [u8; 200] = [0x77; 200];

/// Forwards a TSO frame that begins with `segment`. Returns `None` if the worker hands it back.
fn forward_whole(
    bench: &mut Bench,
    from: InterfaceId,
    segment: &[u8],
    is_supported: bool,
) -> Option<Observed> {
    let bytes = [segment, &REST].concat();
    let (frame, len) = (HeapFrame::new(&bytes), segment.len());
    let back =
        bench.worker.forward_offloaded(&mut bench.io, from, frame, len, |_, _| is_supported, HZ);
    bench.worker.flush(&mut bench.io, HZ);
    let seen = bench.observe();
    let Err(back) = back else { return Some(seen) };
    assert_eq!((back.bytes(), seen), (&bytes[..], Observed::default()));
    None
}

#[test]
fn tso_frame_is_forwarded_like_its_first_segment() {
    let mut passed = 0;
    for seed in 0..12 {
        let mut random = Random::new(seed);
        let topology = generate::overlay::topology(&mut random, seed);
        let topology = generate::with_port_security(topology, seed);
        let mut bench = Bench::new(topology, generate::view(), Isa::detect());
        for _ in 0..1500 {
            let mut segment = generate::frame(&mut random);
            segment.resize(segment.len().max(80), 0);
            let from = InterfaceId(random.below(generate::INTERFACES.into()) as u16);
            // Try before and after the source is learned.
            for _ in 0..2 {
                let whole = forward_whole(&mut bench, from, &segment, true);
                let mut expected = bench.frame(NOW, from, &segment);
                let Some(whole) = whole else { continue };
                expected.sent[0].1.extend(REST);
                assert_eq!(whole, expected, "seed {seed}");
                passed += 1;
            }
        }
    }
    assert!(passed > 100, "{passed}");
}

fn segment(to: u8, from: u8, tag: &[u8], packet_len: usize) -> Vec<u8> {
    [&[2, 0, 0, 0, 0, to, 2, 0, 0, 0, 0, from], tag, &[8, 0], &vec![0; packet_len]].concat()
}

/// Returns a bench with MAC 1 learned on the VM's port and MAC 2 on the trunk.
fn bench(trunk_keys: &str) -> Bench {
    let site = "
hosts: [{name: gw}]
bridges: [{name: web}]
gatewayBridges: [{name: g}]
trunks: [{name: t, gatewayBridge: g, host: gw, interface: eth0, KEYS}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts: [{name: vm, bridge: web, host: gw, interface: eth1}]";
    let topology = site::parse("site.yaml", &site.replace("KEYS", trunk_keys)).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    bench.frame(NOW, VM, &segment(2, 1, &[], 100));
    bench.frame(NOW, TRUNK, &segment(1, 2, &[0x81, 0, 0, 10], 100));
    bench
}

#[test]
fn tso_frame_that_cannot_be_forwarded_whole_is_returned_for_segmentation() {
    let full = segment(2, 1, &[], 1500);
    assert!(forward_whole(&mut bench(""), VM, &full, true).is_some());
    for (why, keys, segment, is_supported) in [
        ("the device does not take it", "", &full, false),
        ("its segments exceed the MTU", "", &segment(2, 1, &[], 1501), true),
        ("its destination is unknown", "", &segment(3, 1, &[], 1500), true),
        ("its source is new", "", &segment(2, 3, &[], 1500), true),
        ("the trunk is mirrored", "mirrorTo: eth5", &full, true),
    ] {
        assert_eq!(forward_whole(&mut bench(keys), VM, segment, is_supported), None, "{why}");
    }
}

#[test]
fn tso_frame_is_no_way_around_port_security() {
    let mut bench = bench("");
    let mut topology = bench.topology.clone();
    let ports = "accessPorts:
- {name: vm, bridge: web, host: gw, interface: eth1, isolated: true, sourceGuard: 10.0.0.1}
- {name: other, bridge: web, host: gw, interface: eth2, isolated: true}";
    topology.access_ports = site::parse_objects("site.yaml", ports).unwrap().access_ports;
    bench.reconfigure(topology, generate::view(), NOW);
    bench.frame(NOW, InterfaceId(2), &segment(2, 3, &[], 100));
    for (to, address, passes) in [(2, 1, true), (2, 9, false), (3, 1, false)] {
        let mut segment = segment(to, 1, &[], 1500);
        segment[14] = 0x45;
        segment[26..30].copy_from_slice(&[10, 0, 0, address]);
        assert_eq!(
            forward_whole(&mut bench, VM, &segment, true).is_some(),
            passes,
            "{to} {address}"
        );
    }
}
