//! Tests of ARP and ND suppression: requests for known addresses are answered on their ingress port.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use oracle::Outcome;

use super::{SITE, shown, teach, vxlan, world_of};
use crate::rules::bytes::{addr, hex, upper_sum};
use crate::rules::world::{Frame, World, frame, mac};

const FLOODED: &str =
    "eth1[10] vm2[] up0[]>192.0.2.2/5001 up0[]>192.0.2.3/5001 up0[]>192.0.2.9/5001";

/// A test host with suppression on. MAC `B` (IP address .2) is behind a peer, and `C` (.3) is on `vm2`. `Z` has a known
/// IP address, but its MAC is not learned.
fn suppressing() -> World {
    let text =
        SITE.replace("{name: web, vni: 5001}", "{name: web, vni: 5001, neighborSuppression: true}");
    let mut w = world_of(&text);
    teach(&mut w, "192.0.2.2", 5001, "B");
    w.send("vm2", &frame("C", "*"));
    for (last, end_host) in [(1, "A"), (2, "B"), (3, "C"), (26, "Z")] {
        w.pair.set_known("web", &format!("10.0.0.{last}"), Some((mac(end_host), false)));
        w.pair.set_known("web", &format!("fd00::{last:x}"), Some((mac(end_host), end_host == "B")));
    }
    w
}

/// An ARP message in a frame of 60 bytes.
fn arp(operation: u8, from: (&str, &str), to: &str, target: &str) -> Frame {
    let mut bytes = mac(to).octets().to_vec();
    bytes.extend(mac(from.0).octets());
    bytes.extend(hex("0806 0001 0800 06 04 00"));
    bytes.push(operation);
    bytes.extend(mac(from.0).octets());
    bytes.extend(from.1.parse::<Ipv4Addr>().unwrap().octets());
    bytes.extend([0; 6]);
    bytes.extend(target.parse::<Ipv4Addr>().unwrap().octets());
    bytes.resize(60, 0);
    Frame { bytes }
}

fn request(target: &str) -> Frame {
    arp(1, ("A", "10.0.0.1"), "*", target)
}

/// A neighbour discovery message: type, flags, target, options.
fn discovery(to_mac: &str, from: &str, to: &str, message: (u8, u8, &str, &str)) -> Frame {
    let (kind, flags, target, options) = message;
    let mut icmp = vec![kind, 0, 0, 0, flags, 0, 0, 0];
    icmp.extend(target.parse::<Ipv6Addr>().unwrap().octets());
    icmp.extend(hex(options));
    let sum = !upper_sum(addr(from), addr(to), 58, &icmp);
    icmp[2..4].copy_from_slice(&sum.to_be_bytes());
    let mut bytes = mac(to_mac).octets().to_vec();
    bytes.extend(mac("A").octets());
    bytes.extend(hex("86dd 60000000"));
    bytes.extend(u16::try_from(icmp.len()).unwrap().to_be_bytes());
    bytes.extend([58, 255]);
    bytes.extend(from.parse::<Ipv6Addr>().unwrap().octets());
    bytes.extend(to.parse::<Ipv6Addr>().unwrap().octets());
    bytes.extend(icmp);
    Frame { bytes }
}

const OWN_ADDRESS: &str = "01 01 020000000041";

fn solicitation(last: u8) -> Frame {
    let (group, target) = (format!("ff02::1:ff00:{last:x}"), format!("fd00::{last:x}"));
    let to_mac = format!("33:33:ff:00:00:{last:02x}");
    discovery(&to_mac, "fd00::1", &group, (135, 0, &target, OWN_ADDRESS))
}

fn answer(w: &mut World, interface: &str, f: &Frame) -> Vec<u8> {
    match w.send(interface, f) {
        Outcome::Answered(Ok(copy)) if copy.interface == w.interface(interface) => copy.bytes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn s1_arp_request_for_known_address_is_answered() {
    let mut w = suppressing();
    let bytes = answer(&mut w, "vm1", &request("10.0.0.2"));
    let mut expected = hex("020000000041 020000000042 0806 0001 0800 06 04 0002 \
        020000000042 0a000002 020000000041 0a000001");
    expected.resize(60, 0);
    assert_eq!(bytes, expected);
    let outcome = w.send("vm1", &request("10.0.0.3"));
    assert_eq!(outcome.consumed(), Some(PuntReason::NeighborSuppressed));
    // The requester's MAC was learned.
    assert!(w.learned().contains(&"web:A@p1".to_owned()));
}

#[test]
fn s1_solicitation_for_known_address_gets_solicited_advertisement() {
    let mut w = suppressing();
    // B is known to be a router.
    for (last, end_host, flags) in [(2, "B", 0xe0), (3, "C", 0x60)] {
        let bytes = answer(&mut w, "vm1", &solicitation(last));
        assert_eq!(bytes[..6], mac("A").octets());
        assert_eq!(bytes[6..12], mac(end_host).octets());
        assert_eq!(bytes[12..22], hex("86dd 60000000 0020 3a ff"));
        assert_eq!(bytes[22..38], format!("fd00::{last}").parse::<Ipv6Addr>().unwrap().octets());
        assert_eq!(bytes[38..54], "fd00::1".parse::<Ipv6Addr>().unwrap().octets());
        assert_eq!((bytes[54], bytes[55], bytes[58]), (136, 0, flags));
        assert_eq!(bytes[62..78], bytes[22..38], "the target");
        assert_eq!(bytes[78..80], [2, 1]);
        assert_eq!(bytes[80..], mac(end_host).octets());
        let ends = (addr(&format!("fd00::{last}")), addr("fd00::1"));
        assert_eq!(upper_sum(ends.0, ends.1, 58, &bytes[54..]), 0xffff);
    }
}

#[test]
fn s4_repeated_request_is_flooded_for_a_minute_or_until_entry_changes() {
    for (query, address) in [(request("10.0.0.3"), "10.0.0.3"), (solicitation(3), "fd00::3")] {
        let mut w = suppressing();
        assert_eq!(shown(&mut w, "vm1", &query), "answer vm1");
        assert_eq!(shown(&mut w, "vm1", &query), FLOODED);
        let other = arp(1, ("D", "10.0.0.4"), "*", "10.0.0.3");
        assert_eq!(shown(&mut w, "vm1", &other), "answer vm1", "another asker");
        w.wait(Duration::from_secs(59));
        assert_eq!(shown(&mut w, "vm1", &query), FLOODED);
        w.wait(Duration::from_secs(1));
        assert_eq!(shown(&mut w, "vm1", &query), "answer vm1");
        w.pair.set_known("web", address, Some((mac("B"), false)));
        assert_eq!(shown(&mut w, "vm1", &query), "answer vm1");
    }
}

#[test]
fn s2_unusual_arp_and_nd_requests_are_not_suppressed() {
    let mut w = suppressing();
    let (group_mac, group) = ("33:33:ff:00:00:02", "ff02::1:ff00:2");
    let asks =
        |to_mac, from, to, options| discovery(to_mac, from, to, (135, 0, "fd00::2", options));
    let with_nonce = format!("{OWN_ADDRESS} 0e 01 010203040506");
    let mut for_another = request("10.0.0.2");
    for_another.bytes[27] = b'D';
    for (frame, why) in [
        (arp(1, ("A", "0.0.0.0"), "*", "10.0.0.2"), "a probe for a known address"),
        (arp(1, ("A", "224.0.0.1"), "*", "10.0.0.2"), "from a group"),
        (for_another, "the answer is to go to another MAC"),
        (asks(group_mac, "fd00::1", group, ""), "without the asker's MAC"),
        (asks(group_mac, "fd00::1", group, "01 01 020000000044"), "with another MAC"),
        (asks(group_mac, "fd00::1", group, &with_nonce), "with a further option"),
        (asks(group_mac, "fd00::2", group, OWN_ADDRESS), "from the target"),
        (asks(group_mac, "fd00::1", "ff02::1:ff00:3", OWN_ADDRESS), "to another group"),
        (asks("33:33:ff:00:00:03", "fd00::1", group, OWN_ADDRESS), "to another group MAC"),
    ] {
        assert_eq!(shown(&mut w, "vm1", &frame), FLOODED, "{why}");
    }
    let unicast = asks("B", "fd00::1", "fd00::2", OWN_ADDRESS);
    assert_eq!(shown(&mut w, "vm1", &unicast), "up0[]>192.0.2.2/5001");
}

#[test]
fn s1_reply_on_trunk_is_tagged_with_request_priority() {
    let mut w = suppressing();
    let mut asked = request("10.0.0.2").tag_with_pcp(10);
    asked.bytes[11] = b'S';
    asked.bytes[31] = b'S';
    let bytes = answer(&mut w, "eth1", &asked);
    assert_eq!(bytes[..18], hex("020000000053 020000000042 8100b00a 0806"));
    assert_eq!(bytes.len(), 64);
}

#[test]
fn s2_announcements_probes_and_unknown_targets_are_flooded() {
    let mut w = suppressing();
    let dad_probe = discovery("33:33:ff:00:00:02", "::", "ff02::1:ff00:2", (135, 0, "fd00::2", ""));
    let unsolicited =
        discovery("33:33:00:00:00:01", "fd00::2", "ff02::1", (136, 0x20, "fd00::2", ""));
    let mut rarp = request("10.0.0.2");
    rarp.bytes[12..14].copy_from_slice(&[0x80, 0x35]);
    for (frame, why) in [
        (arp(1, ("A", "10.0.0.2"), "*", "10.0.0.2"), "gratuitous request"),
        (arp(2, ("A", "10.0.0.2"), "*", "10.0.0.2"), "gratuitous reply"),
        (arp(2, ("A", "10.0.0.1"), "*", "10.0.0.2"), "a reply to all"),
        (arp(1, ("A", "0.0.0.0"), "*", "10.0.0.99"), "a probe for an unknown address"),
        (rarp, "RARP"),
        (dad_probe, "duplicate address detection"),
        (unsolicited, "unsolicited advertisement"),
        (request("10.0.0.99"), "unknown"),
        (solicitation(99), "unknown"),
        (request("10.0.0.26"), "known by address, but nobody knows where"),
        (request("10.0.0.1"), "the one who asks"),
    ] {
        assert_eq!(shown(&mut w, "vm1", &frame), FLOODED, "{why}");
    }
    // A unicast request is forwarded, not suppressed.
    assert_eq!(
        shown(&mut w, "vm1", &arp(1, ("A", "10.0.0.1"), "B", "10.0.0.2")),
        "up0[]>192.0.2.2/5001"
    );
}

#[test]
fn s2_solicitation_with_bad_hop_limit_or_checksum_is_not_answered() {
    let mut w = suppressing();
    let mut routed = solicitation(2);
    routed.bytes[21] = 254;
    assert_eq!(shown(&mut w, "vm1", &routed), FLOODED);
    let mut wrong = solicitation(2);
    wrong.bytes[56] ^= 1;
    assert_eq!(shown(&mut w, "vm1", &wrong), FLOODED);
}

#[test]
fn s3_arp_is_not_answered_if_disabled_from_tunnel_or_target_on_same_port() {
    let mut w = suppressing();
    let from_c = arp(1, ("D", "10.0.0.4"), "*", "10.0.0.3");
    // C is on the ingress port, and receives the request itself.
    assert_eq!(
        shown(&mut w, "vm2", &from_c),
        "eth1[10] vm1[] up0[]>192.0.2.2/5001 up0[]>192.0.2.3/5001 up0[]>192.0.2.9/5001"
    );
    let inner = vxlan("192.0.2.2", 5001, &request("10.0.0.3"));
    assert_eq!(shown(&mut w, "up0", &inner), "eth1[10] vm1[] vm2[]");
    let mut off = world_of(SITE);
    teach(&mut off, "192.0.2.2", 5001, "B");
    off.pair.set_known("web", "10.0.0.2", Some((mac("B"), false)));
    assert_eq!(shown(&mut off, "vm1", &request("10.0.0.2")), FLOODED);
    // After an address is removed from the suppression table, requests for it are flooded again.
    w.pair.set_known("web", "10.0.0.2", None);
    assert_eq!(shown(&mut w, "vm1", &request("10.0.0.2")), FLOODED);
}

#[test]
fn s3_arp_is_not_answered_if_target_is_in_same_vlan_on_another_trunk() {
    let mut w = world_of(
        "
hosts: [{name: h}]
bridges: [{name: web, neighborSuppression: true}]
gatewayBridges: [{name: gw, mode: stp-transparent}]
trunks:
- {name: t1, gatewayBridge: gw, host: h, interface: eth1}
- {name: t2, gatewayBridge: gw, host: h, interface: vm2}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts: [{name: p1, bridge: web, host: h, interface: vm1}]
",
    );
    w.send("vm2", &frame("C", "*").tag(10));
    w.pair.set_known("web", "10.0.0.3", Some((mac("C"), false)));
    assert_eq!(shown(&mut w, "eth1", &request("10.0.0.3").tag(10)), "vm1[]");
    assert_eq!(shown(&mut w, "vm1", &request("10.0.0.3")), "answer vm1");
}

#[test]
fn s3_request_for_own_address_is_never_answered() {
    // MAC D fills the port's MAC limit, so MAC A cannot move here and stays learned behind the peer.
    let text = SITE
        .replace("{name: web, vni: 5001}", "{name: web, vni: 5001, neighborSuppression: true}")
        .replace("host: h, interface: vm1}", "host: h, interface: vm1, macLimit: 1}");
    let mut w = world_of(&text);
    teach(&mut w, "192.0.2.2", 5001, "A");
    w.send("vm1", &frame("D", "*"));
    w.pair.set_known("web", "10.0.0.1", Some((mac("A"), false)));
    let own = arp(1, ("A", "10.0.0.9"), "*", "10.0.0.1");
    assert_eq!(shown(&mut w, "vm1", &own), FLOODED);
    assert_eq!(w.learned(), ["web:A@@o2", "web:D@p1"]);
    let other = arp(1, ("D", "10.0.0.9"), "*", "10.0.0.1");
    assert_eq!(shown(&mut w, "vm1", &other), "answer vm1");
}

#[test]
fn s2_request_inside_payload_tag_is_not_suppressed() {
    let mut w = suppressing();
    // A request inside a customer tag that is payload is flooded.
    let tagged = request("10.0.0.2").tag(33).tag(10);
    assert!(shown(&mut w, "eth1", &tagged).starts_with("vm1[33] vm2[33] "));
    // A priority tag counts as untagged.
    let urgent = request("10.0.0.2").tag_with_pcp(0);
    assert_eq!(answer(&mut w, "vm1", &urgent).len(), 60);
}

#[test]
fn suppression_reply_over_port_mtu_is_dropped() {
    let mut w = suppressing();
    let mut view = w.view.clone();
    view.interfaces[1].mtu = 68;
    let topology = w.topology.clone();
    w.reconfigure(topology, view);
    assert_eq!(shown(&mut w, "vm1", &solicitation(2)), "answer !mtu_exceeded");
    assert_eq!(shown(&mut w, "vm1", &request("10.0.0.2")), "answer vm1");
}

#[test]
fn s9_reply_to_a_refresh_is_not_flooded() {
    let mut reply = arp(2, ("A", "10.0.0.1"), "*", "0.0.0.0");
    reply.bytes[..6].copy_from_slice(&wire::reserved::REFRESH.octets());
    assert_eq!(suppressing().send("vm1", &reply), Outcome::Dropped(DropReason::Reserved));
    assert_eq!(shown(&mut world_of(SITE), "vm1", &reply), FLOODED, "no addresses are learned");
}
