use bridge_model::types::{InterfaceId, Name};
use proto::v1::FrameFields;
use proto::v1::frame_fields::Protocol;
use proto::v1::frame_trace::Verdict;
use proto::v1::trace_copy::Kind;
use wire::ethernet::Header;
use wire::ip::{Datagram, Packet};
use wire::neighbor::icmpv6_is_correct;

use super::*;
use crate::state::testing::shared;

const NOW: u64 = 1000;
const ANN: &str = "52:54:00:00:00:0a";
const BOB: &str = "52:54:00:00:00:0b";
const FAR: &str = "52:54:00:00:00:0f";

const SITE: &str = "
hosts:
  - {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: [192.0.2.1/24]}]}
  - {name: gw-b, vtep: 192.0.2.2}
bridges: [{name: web, vni: 5001}, {name: db}, {name: off, admin: down}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1, allowed: '100,200-201,400'}]
vlanLinks:
  - {gatewayBridge: gw, vid: 100, bridge: web}
  - {gatewayBridge: gw, vid: 200, innerVid: 7, bridge: db}
  - {gatewayBridge: gw, vid: 400, bridge: off}
accessPorts:
  - {name: p1, bridge: web, host: gw-a, interface: vm1}
  - {name: p2, bridge: db, host: gw-a, interface: vm2, staticMacsOnly: true}
  - {name: p9, bridge: web, host: gw-b, interface: vm1}
staticMacs:
  - {bridge: web, mac: '52:54:00:00:00:0b', port: p1}
  - {bridge: web, mac: '52:54:00:00:00:0f', port: p9}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}]
";

fn host() -> Shared {
    let shared = shared(SITE, &["eth1", "vm1", "vm2", "up0", "spare"]);
    let peer: Name = "gw-b".parse().unwrap();
    shared.learning.lock().learner.live().underlay().peer(&peer).set_up(true);
    shared
}

fn frame(vid: Option<u32>, source: &str, destination: &str) -> FrameFields {
    let (source, destination) = (source.to_owned(), destination.to_owned());
    FrameFields { vid, source, destination, ..FrameFields::default() }
}

fn ping(destination: &str, size: u32) -> FrameFields {
    let (source_ip, destination_ip) = ("10.0.0.1".to_owned(), "10.0.0.2".to_owned());
    FrameFields {
        source_ip,
        destination_ip,
        size: Some(size),
        ..frame(Some(100), ANN, destination)
    }
}

fn request(port: &str, fields: FrameFields) -> v1::TraceFrameRequest {
    v1::TraceFrameRequest { port: port.to_owned(), fields: Some(fields), ..Default::default() }
}

fn run_trace(shared: &Shared, port: &str, fields: FrameFields) -> v1::FrameTrace {
    trace(shared, &request(port, fields), || NOW).unwrap()
}

fn lines(trace: &v1::FrameTrace) -> Vec<String> {
    let line = |step: &v1::TraceStep| format!("{}: {} {}", step.stage, step.text, step.drop_reason);
    trace.steps.iter().map(|step| line(step).trim_end().to_owned()).collect()
}

#[track_caller]
fn check_drop(trace: &v1::FrameTrace, reason: &str, why: &str, fix: &str) {
    assert_eq!(trace.verdict(), Verdict::Dropped, "{trace:?}");
    let [drop] = &trace.drops[..] else { panic!("{trace:?}") };
    assert_eq!(drop.reason, reason);
    assert!(drop.why.contains(why) && drop.fix.contains(fix), "{drop:?}");
}

#[test]
fn trace_lists_every_stage_of_a_forwarded_frame() {
    let trace = run_trace(&host(), "trunks/t1", frame(Some(100), ANN, BOB));

    let wanted = [
        "rx: interface eth1, trunks/t1 of gateway bridge gw",
        "classify: VLAN 100 -> bridge web (vlanLinks/gw/100); pop VLAN 100",
        "learn: 52:54:00:00:00:0a is new and would be learned",
        "lookup: 52:54:00:00:00:0b is static on accessPorts/p1",
    ];
    assert_eq!(lines(&trace), wanted);
    let [copy] = &trace.copies[..] else { panic!("{trace:?}") };
    assert_eq!((trace.verdict(), copy.kind()), (Verdict::Forwarded, Kind::Port));
    assert_eq!(
        (&*copy.path, &*copy.rewrite),
        ("accessPorts/p1 by interface vm1", "leaves untagged")
    );
}

#[test]
fn traced_drop_names_its_cause_and_the_fixing_command() {
    let host = host();
    let tagged = |vid| frame(Some(vid), ANN, "");
    let pair = FrameFields { inner_vid: Some(8), ..tagged(200) };
    let service = FrameFields { tpid: Some(0x88a8), ..tagged(100) };
    for (port, fields, reason, why, fix) in [
        ("t1", tagged(201), "vlan_unknown", "links only VLANs 100,200,400", "create vlans gw/201"),
        ("t1", tagged(300), "vlan_unknown", "not allowed on", "allowed=100,200-201,300,400"),
        ("t1", tagged(200), "vlan_unknown", "linked by pairs", "inner tag"),
        ("t1", pair, "vlan_unknown", "no VLAN link for 200.8", "vlanLinks/gw/200.8"),
        ("t1", tagged(400), "admin_down", "bridges/off is", "set bridges/off admin=up"),
        ("t1", service, "bad_tpid", "expects 0x8100", "set trunks/t1 tpid=0x88a8"),
        ("t1", frame(None, ANN, ""), "untagged_on_trunk", "trunks/t1 has no", "native=VID"),
        ("p1", tagged(100), "tagged_on_access", "VLAN 100, and accessPorts/p1", "dot1qTunnel"),
        ("p2", frame(None, ANN, ""), "source_not_static", ANN, "--bridge db --port p2"),
        ("t1", frame(Some(100), BOB, ""), "static_mac_violation", "on accessPorts/p1", "static"),
        ("p1", frame(None, ANN, BOB), "hairpin", "is on accessPorts/p1", "nothing"),
        ("spare", frame(None, ANN, ""), "port_unbound", "Interface spare", "Bind"),
        ("t1", ping(BOB, 1501), "mtu_exceeded", "MTU of accessPorts/p1 is 1500", "Raise"),
        ("t1", ping(FAR, 100), "neighbor_unresolved", "192.0.2.2 on %up0", "sluice underlay"),
    ] {
        check_drop(&run_trace(&host, port, fields), reason, why, fix);
    }
}

#[test]
fn trace_forwards_until_the_lease_expires() {
    let host = host();
    let lease = |until| host.learning.lock().learner.live().set_lease(InterfaceId(0), until);
    lease(NOW + 1);
    assert_eq!(run_trace(&host, "t1", frame(Some(100), ANN, BOB)).verdict(), Verdict::Forwarded);
    lease(NOW);
    let trace = run_trace(&host, "t1", frame(Some(100), ANN, BOB));
    check_drop(&trace, "trunk_standby", "trunks/t1 has expired", "cluster status");
}

#[test]
fn oversized_tunnel_packet_is_fragmented_unless_df_is_set() {
    let host = host();
    let next_hop = (InterfaceId(3), None, "192.0.2.2".parse().unwrap());
    let mac = Some("02:00:00:00:00:02".parse().unwrap());
    host.learning.lock().learner.live().underlay().next_hop(next_hop).set(mac);

    for (size, frames) in [(1450, 1), (1451, 2)] {
        let copy = run_trace(&host, "t1", ping(FAR, size)).copies.remove(0);
        assert_eq!((copy.kind(), &*copy.peer, copy.frames.len()), (Kind::Host, "gw-b", frames));
        assert!(copy.rewrite.starts_with("push VXLAN VNI 5001, 192.0.2.1 > 192.0.2.2"), "{copy:?}");
    }
    let trace = run_trace(&host, "t1", FrameFields { dont_fragment: true, ..ping(FAR, 1451) });
    check_drop(&trace, "mtu_exceeded", "tunnel to gw-b carries 1450", "to 1450");
}

#[test]
fn trace_from_a_tunnel_requires_and_uses_the_vni() {
    let host = host();
    let from_peer = |vni| {
        let request = v1::TraceFrameRequest { vni, ..request("@gw-b", frame(None, ANN, BOB)) };
        trace(&host, &request, || NOW)
    };

    assert_eq!(from_peer(Some(5001)).unwrap().copies[0].port, "accessPorts/p1");
    check_drop(&from_peer(Some(5002)).unwrap(), "vni_unknown", "No bridge has VNI 5002", "`vni`");
    assert_eq!(from_peer(None).unwrap_err().fields[0].field, "vni");
}

#[test]
fn unknown_port_error_suggests_its_host_or_a_similar_name() {
    let host = host();
    let refusal = |port| trace(&host, &request(port, frame(None, "", "")), || NOW).unwrap_err();

    assert_eq!(refusal("p9").metadata["portHost"], "gw-b");
    assert!(refusal("spar").message.ends_with("did you mean spare?"));
    assert!(refusal("%up1").message.ends_with("did you mean %up0?"));
    assert_eq!(refusal("@gw-c").reason, v1::ErrorReason::ResourceNotFound);
}

#[test]
fn invalid_frame_field_is_named_in_the_error() {
    let host = host();
    let plain = || frame(Some(100), ANN, BOB);
    for (fields, field) in [
        (frame(Some(4096), "", ""), "fields.vid"),
        (frame(None, "52:54", ""), "fields.source"),
        (FrameFields { pcp: 8, ..plain() }, "fields.pcp"),
        (FrameFields { tpid: Some(0x9100), ..plain() }, "fields.tpid"),
        (FrameFields { destination_port: 53, ..plain() }, "fields.protocol"),
        (FrameFields { source_ip: "10.0.0.1".to_owned(), ..plain() }, "fields.destination_ip"),
        (FrameFields { source_ip: "fe80::1".to_owned(), ..ping(BOB, 99) }, "fields.destination_ip"),
        (ping(BOB, 27), "fields.size"),
        (ping(BOB, 16_001), "fields.size"),
    ] {
        let refusal = trace(&host, &request("t1", fields), || NOW).unwrap_err();
        assert_eq!(refusal.fields[0].field, field);
    }
}

#[test]
fn built_packets_have_requested_size_and_valid_checksums() {
    for (from, to) in [("10.0.0.1", "10.0.0.2"), ("fd00::1", "fd00::2")] {
        for protocol in [Protocol::Icmp, Protocol::Udp] {
            let (source_ip, destination_ip) = (from.to_owned(), to.to_owned());
            let given = FrameFields {
                source_ip,
                destination_ip,
                protocol: protocol.into(),
                ..ping(BOB, 99)
            };
            let frame = fields::frame(&given, fields::Tagging::default()).unwrap();

            let header = Header::parse(&frame).unwrap();
            let bytes = &frame[header.payload_offset()..];
            let packet = Packet::parse(header.type_or_length, bytes).unwrap().unwrap();
            let is_correct = match protocol {
                Protocol::Udp => Datagram::checksum_is_correct(&packet),
                _ if packet.source.is_ipv4() => wire::checksum::internet(packet.payload) == 0,
                _ => icmpv6_is_correct(&packet),
            };
            assert!(is_correct && bytes.len() == 99, "{from} {protocol:?}");
        }
    }
}
