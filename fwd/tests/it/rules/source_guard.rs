//! Rule 2.8: the source guard of access ports and VLAN links.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{BridgePortRef, MacAddr};
use fwd::heap::HeapFrame;
use wire::neighbor::Arp;
use wire::tunnel::Mark;

use crate::rules::admission::SITE;
use crate::rules::bytes::hex;
use crate::rules::overlay::marks::marked;
use crate::rules::overlay::{self, Packet, udp, world_of};
use crate::rules::world::{Frame, World, check, frame, mac, topology};

const OWN: &str = "[10.0.0.5, 10.1.0.0/24, 'fd00::5']";
const PASS: &str = "pass";
const ADDRESS: &str = "source_guard_address";
const SERVER: &str = "source_guard_server";
const HEADER: &str = "source_guard_header";

/// Sends each frame from an access port and from a VLAN that have `guard`.
#[track_caller]
fn check_guard(guard: &str, cases: &[(Frame, &str)]) {
    let site = SITE
        .replace("h, interface: vm1", &format!("h, interface: vm1, sourceGuard: {guard}"))
        .replace("vid: 10,", &format!("vid: 10, sourceGuard: {guard},"));
    let mut world = World::new(&site, &["eth1", "vm1", "vm2", "vm3"]);
    for (index, (frame, expected)) in cases.iter().enumerate() {
        for (interface, frame) in [("vm1", frame.clone()), ("eth1", frame.clone().tag(10))] {
            let drops = world.send(interface, &frame).drops();
            assert_eq!(
                drops.first().map_or(PASS, |reason| reason.name()),
                *expected,
                "case {index} on {interface}"
            );
        }
    }
}

fn ip(from: &str, protocol: u8, payload: Vec<u8>) -> Frame {
    Packet::new(from, protocol, payload).on_wire_to("*").frame()
}

fn data(from: &str) -> Frame {
    ip(from, 17, udp(4000, &[0; 20]))
}

/// An ICMPv6 message of this type, whose target is the address in `fd00::/120` that ends in `target`.
fn icmpv6(from: &str, kind: u8, target: u8) -> Frame {
    ip(from, 58, [&[kind, 0, 0, 0, 0, 0, 0, 0, 0xfd][..], &[0; 14], &[target]].concat())
}

/// An ARP request of the end host `source`.
pub(crate) fn arp(source: &str, sender: &str, target: &str) -> Frame {
    let (sender, target) = (sender.parse().unwrap(), target.parse().unwrap());
    let request = Arp {
        operation: Arp::REQUEST,
        sender_mac: mac(source),
        sender,
        target_mac: MacAddr::ZERO,
        target,
    };
    Frame { bytes: request.frame(MacAddr::BROADCAST, mac(source)) }
}

#[test]
fn sg1_only_listed_addresses_are_a_source_in_ip_arp_and_nd() {
    check_guard(
        OWN,
        &[
            (data("10.0.0.5"), PASS),
            (data("10.0.0.6"), ADDRESS),
            (data("10.1.0.255"), PASS),
            (data("10.1.1.0"), ADDRESS),
            (data("fd00::5"), PASS),
            (data("fd00::6"), ADDRESS),
            (data("::ffff:10.0.0.5"), ADDRESS),
            (arp("A", "10.0.0.5", "10.0.0.1"), PASS),
            (arp("A", "10.0.0.1", "10.0.0.5"), ADDRESS),
            (icmpv6("fd00::5", 136, 5), PASS),
            (icmpv6("fd00::5", 136, 6), ADDRESS),
            (icmpv6("fd00::6", 135, 5), ADDRESS),
            (frame("A", "*"), PASS),
        ],
    );
}

#[test]
fn sg1_longest_list_passes_its_addresses_and_none_beside_them() {
    let address = |number: u32| std::net::Ipv4Addr::from_bits(0x0a00_0000 + number).to_string();
    let listed = || (2..258_u32).map(|number| number.pow(3));
    let guard = format!("[{}]", listed().map(address).collect::<Vec<_>>().join(", "));
    let cases =
        listed().flat_map(|at| [(data(&address(at)), PASS), (data(&address(at + 1)), ADDRESS)]);
    check_guard(&guard, &cases.collect::<Vec<_>>());
}

#[test]
fn sg2_link_local_addresses_pass_unless_one_is_listed() {
    check_guard(
        "[]",
        &[
            (data("fe80::1"), PASS),
            (data("169.254.169.253"), PASS),
            (data("169.254.169.254"), ADDRESS),
        ],
    );
    check_guard(
        "'fe80::5'",
        &[(data("fe80::5"), PASS), (data("fe80::1"), ADDRESS), (data("169.254.1.1"), PASS)],
    );
}

#[test]
fn sg3_end_host_without_an_address_can_get_one() {
    check_guard(
        "[]",
        &[
            (ip("0.0.0.0", 17, udp(67, &[1])), PASS),
            (arp("A", "0.0.0.0", "10.0.0.5"), PASS),
            (ip("fe80::5", 17, udp(547, &[1])), PASS),
            (icmpv6("::", 133, 0), PASS),
            (icmpv6("::", 135, 5), PASS),
            (ip("::", 0, hex("3a00 05020000 0100 8f000000")), PASS),
            (data("0.0.0.0"), ADDRESS),
            (icmpv6("::", 128, 0), ADDRESS),
        ],
    );
}

#[test]
fn sg4_dhcp_servers_and_routers_each_need_their_key() {
    for (key, dhcp, router) in
        [("dhcpServer", PASS, SERVER), ("routerAdvertisements", SERVER, PASS)]
    {
        check_guard(
            &format!("{{addresses: any, {key}: true}}"),
            &[
                (ip("10.0.0.5", 17, udp(68, &[2])), dhcp),
                (ip("10.0.0.5", 17, udp(67, &[2])), dhcp),
                (ip("fe80::5", 17, udp(546, &[2])), dhcp),
                (ip("fe80::5", 17, udp(547, &[13])), dhcp),
                (icmpv6("fe80::5", 134, 0), router),
                (icmpv6("fe80::5", 137, 0), router),
                (ip("10.0.0.5", 6, udp(68, &[0; 12])), PASS),
            ],
        );
    }
}

#[test]
fn sg5_tags_extension_headers_and_fragments_hide_nothing() {
    let chained = |first, text: &str| ip("fe80::5", first, hex(text));
    let options =
        |count: usize| chained(60, &("3c00000000000000".repeat(count - 1) + "3a00000000000000 80"));
    let mut snap = icmpv6("fe80::5", 134, 0);
    snap.bytes.splice(12..12, hex("0048 aaaa03 000000"));
    check_guard(
        OWN,
        &[
            (icmpv6("fe80::5", 134, 0).tag(0).stag(0).tag(0), SERVER),
            (data("10.0.0.6").tag(0).tag(0), ADDRESS),
            (data("10.0.0.5").tag(0).tag(0), PASS),
            (snap.tag(0), SERVER),
            (chained(60, "3a00000000000000 86"), SERVER),
            (chained(44, "3a00000100000007 86"), SERVER),
            // The message begins in the second fragment, whatever the padding of the first looks like.
            (chained(44, "3c00000100000007 3a00000000000000"), HEADER),
            (chained(44, "3c00000100000007 3a00000000000000").grown(100), HEADER),
            (chained(44, "3a00000100000007 80"), PASS),
            (chained(44, "3a00000800000007 86"), PASS),
            (options(8), PASS),
            (options(9), HEADER),
            (chained(200, "3a00000000000000 86"), HEADER),
        ],
    );
}

fn guarded_link() -> World {
    world_of(
        &overlay::SITE
            .replace("vid: 10,", "vid: 10, sourceGuard: 10.0.0.5,")
            .replace("vni: 5001", "vni: 5001, neighborSuppression: true"),
    )
}

#[test]
fn section_2_8_refused_frame_teaches_nothing_and_only_its_first_host_checks_it() {
    let (mut w, forged) = (guarded_link(), arp("S", "10.0.0.6", "10.0.0.1").grown(60));
    check(&mut w, &[("eth1", forged.clone().tag(10), "drop source_guard_address")]);
    assert_eq!(w.charged(), "t:source_guard_address");
    assert!(w.learned().is_empty() && w.pair.events.is_empty());
    check(&mut w, &[("up0", marked("192.0.2.2", 1, &forged), "vm1[] vm2[]")]);
    w.reconfigure(topology(overlay::SITE), w.view.clone());
    assert_eq!(w.send("eth1", &forged.tag(10)).drops(), []);
}

#[test]
fn section_2_8_frame_that_a_switchover_relays_is_checked() {
    let mut w = guarded_link();
    w.send("eth1", &frame("S", "*").tag(10));
    let bench = &mut w.pair.bench;
    let vlan = bench.learner.entries().next().unwrap();
    for (source, copies, dropped) in
        [("10.0.0.5", 5, vec![]), ("10.0.0.6", 0, vec![DropReason::SourceGuardAddress])]
    {
        let from = BridgePortRef::new(vlan.fid, vlan.bridge_port);
        bench.worker.relay(&mut bench.io, from, Mark::NONE, HeapFrame::new(&data(source).bytes));
        bench.worker.flush(&mut bench.io, 0);
        let seen = bench.observe();
        assert_eq!((seen.sent.len(), seen.dropped), (copies, dropped));
    }
}
