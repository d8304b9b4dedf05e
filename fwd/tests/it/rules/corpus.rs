//! Replays captures of real and malformed frames through every kind of port.
//! Every frame must be forwarded or dropped with one named reason, and no MAC may be learned from a malformed frame.
//!
//! `SLUICE_CORPUS` names the folder of captures. A few built-in frames are always replayed.

use std::collections::BTreeMap;

use oracle::Outcome;

use crate::captures;
use crate::rules::bytes::hex;
use crate::rules::world::World;

/// Small realistic frames: a gratuitous ARP, the start of a tagged ping, double tags, a priority-tagged MSTP BPDU, a
/// UDLD hello, a pause frame, a router advertisement, and truncated frames.
const SEEDS: &[&str] = &[
    "ffffffffffff 525400000001 0806 0001080006040001 525400000001 0a000001 000000000000 0a000001",
    "525400000002 525400000001 8100000a 0800 45000054 00004000 4001 0000 0a000001 0a000002",
    "ffffffffffff 525400000003 88a80064 8100000a 0806 0001080006040001",
    "0180c2000000 525400000004 8100e000 0069 424203 0000 03 02 7c",
    "01000ccccccc 525400000005 0024 aaaa0300000c0111 21 00",
    "0180c2000001 525400000006 8808 0001 ffff",
    "333300000001 525400000007 86dd 6000000000103aff",
    "ffffffffffff ffffffffffff 0800",
    "525400000002 525400000001 8100",
    "5254000000",
];

/// A host with every kind of port: a trunk with a native VLAN, transit, access, transparent.
fn worlds() -> Vec<World> {
    let text = "
hosts: [{name: h}]
bridges: [{name: a}, {name: b}, {name: raw, transparent: true}]
gatewayBridges: [{name: gw, mode: stp-transparent, transit: true}, {name: gl}]
trunks:
- {name: t1, gatewayBridge: gw, host: h, interface: eth1, native: 1, allowed: [\"1-4094\"]}
- {name: t2, gatewayBridge: gw, host: h, interface: eth2, allowed: [\"1-4094\"]}
- {name: t3, gatewayBridge: gl, host: h, interface: eth3, tpid: 0x88a8}
vlanLinks:
- {gatewayBridge: gw, vid: 1, bridge: a}
- {gatewayBridge: gl, vid: 100, bridge: b}
accessPorts:
- {name: p1, bridge: a, host: h, interface: vm1}
- {name: p2, bridge: b, host: h, interface: vm2}
- {name: p3, bridge: raw, host: h, interface: vm3}
- {name: p4, bridge: raw, host: h, interface: vm4}
";
    vec![World::new(text, &["eth1", "eth2", "eth3", "vm1", "vm2", "vm3", "vm4"])]
}

/// Replays frames on every interface. Returns how often each outcome was seen.
fn replay(frames: &[Vec<u8>]) -> BTreeMap<String, usize> {
    let mut outcomes: BTreeMap<String, usize> = BTreeMap::new();
    for mut world in worlds() {
        for bytes in frames {
            for index in 0..world.view.interfaces.len() {
                let id = bridge_model::types::InterfaceId(u16::try_from(index).unwrap());
                let known = world.learned().len();
                let outcome = world.send_bytes(id, bytes);
                let (key, may_teach) = match &outcome {
                    Outcome::Sent { .. } => ("sent".to_owned(), true),
                    Outcome::Answered(_) => ("answered".to_owned(), true),
                    Outcome::Consumed(reason) => (reason.to_string(), false),
                    Outcome::Dropped(reason) => {
                        use bridge_model::catalog::reason::Stage::{Forward, Transmit};
                        (reason.to_string(), matches!(reason.stage(), Forward | Transmit))
                    }
                };
                *outcomes.entry(key).or_default() += 1;
                assert!(may_teach || world.learned().len() == known, "{bytes:02x?}");
            }
        }
    }
    outcomes
}

#[test]
fn builtin_frames_are_forwarded_or_dropped_with_one_reason() {
    let frames: Vec<Vec<u8>> = SEEDS.iter().map(|seed| hex(seed)).collect();
    let outcomes = replay(&frames);
    for expected in ["sent", "malformed", "bad_source", "bpdu_on_access", "reserved", "bad_tpid"] {
        assert!(outcomes.contains_key(expected), "{expected}: {outcomes:?}");
    }
}

#[test]
#[ignore = "needs captures: SLUICE_CORPUS=FOLDER ./scripts/test --rust"]
fn captured_frames_are_forwarded_or_dropped_with_one_reason() {
    for (path, frames) in captures::all() {
        println!("{}: {:?}", path.display(), replay(&frames));
    }
}
