//! BPDUs of every flavour, and the flushes that their topology changes cause.

use std::assert_matches;

use bridge_model::topology::Topology;
use bridge_model::types::{Name, VlanId};
use proptest::prelude::*;
use protocols::stp::snoop::{self, Snooper};
use std::time::Duration;
use wire::bpdu::{Bpdu, BpduError, Version};
use wire::ethernet::Header;
use wire::lacpdu;
use wire::lldp::Neighbor;

use crate::support::{hex, name, topology};

const SITE: &str = "
hosts: [{name: h}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: h, interface: eth1}]
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: web}
- {gatewayBridge: gw, vid: 20, bridge: db}
accessPorts: [{name: p1, bridge: web, host: h, interface: vm1}]
";

/// RST BPDU, captured from a switch.
const RST: &str = "0180c2000000 ee50c288918e 0027 424203 0000 02 02 3e 1000025100000001 00000000 \
    1000025100000001 8002 0000 1400 0200 0f00 00";
/// Configuration BPDU with topology change, captured.
const CONFIG_TC: &str = "0180c2000000 ee50c288918e 0026 424203 0000 00 00 01 1000025100000001 \
    00000000 1000025100000001 8002 0000 0600 0100 0400";
/// Topology change notification.
const TCN: &str = "0180c2000000 020000000001 0007 424203 0000 00 80";
/// LACPDU, captured, fast and in sync.
const LACP: &str = "0180c2000002 060d1cf30f32 8809 01 01 01 14 00c8 02bb00000001 0001 ffff 0002 3f \
    000000 02 14 0064 02aa00000001 0007 ffff 000b 3f 000000 03 10 0000 000000000000000000000000 00 00 \
    0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000";

fn bpdu(bytes: &[u8]) -> Result<Bpdu, BpduError> {
    Bpdu::parse(bytes, &Header::parse(bytes).unwrap())
}

/// A PVST+ frame in VLAN `vid` (RSTP version), tagged or not.
fn pvst(vid: u16, tagged: bool, flags: u8) -> Vec<u8> {
    let mut bytes = hex("01000ccccccd ee50c288918e");
    if tagged {
        bytes.extend([0x81, 0x00]);
        bytes.extend(vid.to_be_bytes());
    }
    bytes.extend(hex("0032 aaaa0300000c010b 0000 02 02"));
    bytes.push(flags);
    bytes.extend(hex("1000025100000001 00000000 1000025100000001 8002 0000 1400 0200 0f00 00"));
    bytes.extend(hex("0000 0002"));
    bytes.extend(vid.to_be_bytes());
    bytes
}

/// An MST BPDU with the given CIST flags and one record for each entry of `instances`.
fn mst(flags: u8, instances: &[u8]) -> Vec<u8> {
    let message_len = 102 + 16 * instances.len();
    let mut bytes = hex("0180c2000000 ee50c288918e");
    bytes.extend(u16::try_from(message_len + 3).unwrap().to_be_bytes());
    bytes.extend(hex("424203 0000 03 02"));
    bytes.push(flags);
    bytes.resize(17 + 36, 0);
    bytes.extend(u16::try_from(64 + 16 * instances.len()).unwrap().to_be_bytes());
    bytes.resize(17 + 102, 0);
    for (id, flags) in (1..).zip(instances) {
        bytes.extend([*flags, 0x80, id]);
        bytes.extend([0; 13]);
    }
    bytes
}

#[test]
fn spanning_tree_frames_of_every_flavour_are_read() {
    let rst = bpdu(&hex(RST)).unwrap();
    assert_eq!((rst.version, rst.topology_change), (Version::Rstp, false));
    let tree = rst.tree.unwrap();
    assert_eq!((tree.root.0, tree.port), (0x1000_0251_0000_0001, 0x8002));
    let config = bpdu(&hex(CONFIG_TC)).unwrap();
    assert_eq!((config.version, config.topology_change), (Version::Stp, true));
    let tcn = bpdu(&hex(TCN)).unwrap();
    assert_eq!((tcn.version, tcn.topology_change, &tcn.tree), (Version::Stp, true, &None));
    let per_vlan = bpdu(&pvst(20, true, 0x3d)).unwrap();
    assert_eq!(per_vlan.per_vlan, Some(VlanId::new(20).ok()));
    assert!(per_vlan.topology_change);
    assert_eq!(bpdu(&mst(0x7c, &[])).unwrap().version, Version::Mstp);
    assert!(!bpdu(&mst(0x7c, &[0x7c, 0x7c])).unwrap().topology_change);
    assert!(bpdu(&mst(0x7d, &[0x7c])).unwrap().topology_change);
    assert!(bpdu(&mst(0x7c, &[0x7c, 0x7d])).unwrap().topology_change, "of an instance");
    // Padding after the 802.3 length is not part of the BPDU.
    let mut padded = hex(TCN);
    padded.resize(60, 0xff);
    assert_eq!(bpdu(&padded), Ok(tcn));
    let mut padded = mst(0x7c, &[0x7c]);
    padded.extend([0xff; 16]);
    assert!(!bpdu(&padded).unwrap().topology_change);
}

#[test]
fn frames_that_resemble_bpdus_are_rejected_with_distinct_errors() {
    let mut other_llc = hex(RST);
    other_llc[14] = 0xaa;
    assert_eq!(bpdu(&other_llc), Err(BpduError::Llc));
    let mut ether_type = hex(RST);
    ether_type[12] = 0x08;
    assert_eq!(bpdu(&ether_type), Err(BpduError::Llc));
    let mut other_kind = hex(RST);
    other_kind[20] = 0x7f;
    assert_matches!(bpdu(&other_kind), Err(BpduError::Unknown { kind: 0x7f, .. }));
    let mut short = hex(RST);
    short[13] = 20;
    assert_matches!(bpdu(&short), Err(BpduError::Truncated { len: 17 }));
    assert_eq!(bpdu(&hex(LACP)), Err(BpduError::Destination));
}

/// A snooper of a host with one trunk `t` on `eth1`.
struct Bench {
    snooper: Snooper,
    site: Topology,
    interface: Name,
}

impl Bench {
    fn new() -> Self {
        Self { snooper: Snooper::default(), site: topology(SITE), interface: name("eth1") }
    }

    /// Passes a frame to the snooper, and returns the VLANs that it flushes (0 for all).
    fn frame(&mut self, at_ms: u64, bytes: &[u8]) -> Vec<u16> {
        let now = Duration::from_millis(at_ms);
        let from = (&name("h"), &self.interface);
        flushed_vids(self.snooper.frame(now, &self.site, from, bytes))
    }

    fn due(&mut self, at_ms: u64) -> Vec<u16> {
        flushed_vids(self.snooper.due(Duration::from_millis(at_ms)))
    }
}

fn flushed_vids(scopes: impl IntoIterator<Item = bridge_model::compile::Scope>) -> Vec<u16> {
    let vid = |scope| match scope {
        bridge_model::compile::Scope::GatewayBridge { vid, .. } => vid.map_or(0, VlanId::get),
        other => panic!("{other:?}"),
    };
    scopes.into_iter().map(vid).collect()
}

#[test]
fn section_5_classic_topology_change_flushes_macs_once_in_each_forward_delay() {
    let mut b = Bench::new();
    assert_eq!(b.frame(0, &hex(RST)), []);
    assert_eq!(b.frame(0, &hex(CONFIG_TC)), [0]);
    // The flag stays up for 35 s in classic spanning tree. This BPDU has a forward delay of 4 s.
    for second in 1..35 {
        assert_eq!(b.frame(second * 1000, &hex(CONFIG_TC)) == [0], second % 4 == 0, "{second}");
        assert_eq!(b.due(second * 1000), []);
    }
    assert_eq!(b.frame(34_500, &hex(RST)), [], "the flag goes down");
    assert_eq!(b.frame(35_000, &hex(CONFIG_TC)), [0], "and up again");
}

#[test]
fn section_5_two_topology_changes_within_a_second_flush_one_second_apart() {
    let mut b = Bench::new();
    assert_eq!(b.frame(0, &hex(TCN)), [0]);
    assert_eq!(b.frame(100, &hex(RST)), []);
    assert_eq!(b.frame(200, &hex(TCN)), []);
    assert_eq!(b.due(999), []);
    assert_eq!(b.due(1000), [0], "the second change is not lost");
    assert_eq!(b.due(5000), []);
}

#[test]
fn section_5_each_notification_or_rapid_bpdu_may_be_of_another_change() {
    for bytes in [hex(TCN), mst(0x7d, &[]), pvst(20, true, 0x3d)] {
        let mut b = Bench::new();
        assert_eq!([0, 2000, 4000].map(|at| b.frame(at, &bytes).len()), [1; 3]);
    }
}

#[test]
fn section_5_per_vlan_spanning_tree_flushes_its_vlan_only() {
    let mut b = Bench::new();
    assert_eq!(b.frame(0, &pvst(20, true, 0x3d)), [20]);
    assert_eq!(b.frame(0, &pvst(10, true, 0x3d)), [10], "another VLAN has its own second");
    assert_eq!(b.frame(10, &pvst(20, true, 0x3d)), []);
    assert_eq!(b.frame(20, &pvst(7, false, 0x3d)), [7], "untagged: the VLAN that it names");
    assert_eq!(b.frame(30, &pvst(10, true, 0x3c)), []);
}

#[test]
fn case_87_topology_change_in_one_mstp_instance_flushes_all_vlans() {
    let mut b = Bench::new();
    assert_eq!(b.frame(0, &mst(0x7c, &[0x7c, 0x7c])), []);
    assert_eq!(b.frame(10, &mst(0x7c, &[0x7c, 0x7d])), [0], "which are its VLANs is not said");
}

#[test]
fn section_5_only_a_topology_change_bpdu_on_a_trunk_flushes_macs() {
    let site = topology(SITE);
    let change = |interface: &str, bytes: &[u8]| {
        snoop::topology_change(&site, &name("h"), &name(interface), bytes)
    };
    assert!(change("eth1", &hex(TCN)).is_some());
    assert!(change("vm1", &hex(TCN)).is_none());
    assert!(change("eth1", &hex(RST)).is_none());
    assert!(change("eth1", &hex(LACP)).is_none());
    assert!(change("eth1", &[]).is_none());
}

proptest! {
    #[test]
    fn no_parser_panics_on_arbitrary_bytes(
        start in prop::sample::select(vec![RST, CONFIG_TC, TCN, LACP, "", "0180c200000e02000000000188cc", "01000ccccccd"]),
        tail in prop::collection::vec(any::<u8>(), 0..200),
        cut in 0..220_usize,
        flips in prop::collection::vec((0..200_usize, any::<u8>()), 0..4),
    ) {
        let mut bytes = hex(start);
        bytes.extend(tail);
        bytes.truncate(cut);
        for (at, value) in flips {
            if let Some(byte) = bytes.get_mut(at) {
                *byte = value;
            }
        }
        let site = topology("");
        let _ = snoop::signal(&bytes, None);
        let _ = snoop::topology_change(&site, &name("h"), &name("e"), &bytes);
        if let Ok(header) = Header::parse(&bytes) {
            prop_assert!(header.payload_offset() <= bytes.len());
            let _ = Bpdu::parse(&bytes, &header);
            let _ = lacpdu::parse(&bytes, &header);
            let _ = Neighbor::parse(&bytes, &header);
            let _ = wire::reserved::classify(&bytes, &header);
        } else {
            prop_assert!(bytes.len() < 22);
        }
    }
}

#[test]
fn topology_change_is_set_in_each_rapid_tree_and_nothing_else_changes() {
    for (mut frame, expected) in [
        (pvst(10, true, 0x78), pvst(10, true, 0x79)),
        (mst(0x78, &[0x44, 0x78]), mst(0x79, &[0x45, 0x79])),
        (hex(TCN), hex(TCN)),
    ] {
        wire::bpdu::signal_topology_change(&mut frame);
        assert_eq!(frame, expected);
    }
}
