//! Rules PW1 to PW4, on the pipelines of two hosts back to back. The oracle of one host with both trunks is the reference.

use std::collections::VecDeque;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::HostView;
use bridge_model::types::InterfaceId;
use fwd::mac::Isa;
use fwd::trace::{Verdict, trace_frame};
use oracle::Oracle;

use crate::bench::{Bench, HZ};
use crate::rules::overlay::vxlan;
use crate::rules::reserved::pvst;
use crate::rules::world::{Frame, frame, name, topology, view};

const INTERFACES: [&str; 6] = ["west", "east", "vm", "p3", "p4", "up"];
const WEST: InterfaceId = InterfaceId(0);
const EAST: InterfaceId = InterfaceId(1);
const VM: InterfaceId = InterfaceId(2);
const UP: InterfaceId = InterfaceId(5);
const NOW: Duration = Duration::from_secs(1);
const OPEN: u64 = u64::MAX;

/// Host `h` carries more VLANs, and so forwards VLAN 10.
const SITE: &str = "
hosts:
- {name: h, vtep: 192.0.2.1, underlay: [{interface: up, addresses: [192.0.2.1/24]}]}
- {name: o, vtep: 192.0.2.2, underlay: [{interface: up, addresses: [192.0.2.2/24]}]}
- {name: third, vtep: 192.0.2.3}
tunnelZones: [{name: dc, kind: vxlan, hosts: [h, o, third]}]
bridges: [{name: web}]
gatewayBridges: [{name: gw, mode: stp-transparent, transit: true, pseudowire: true}]
trunks:
- {name: west, gatewayBridge: gw, host: h, interface: west, allowed: 1-30, native: 1, nativeEgress: untagged}
- {name: east, gatewayBridge: gw, host: o, interface: east, allowed: 1-20, native: 1, nativeEgress: untagged}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts: [{name: vm, bridge: web, host: h, interface: vm}]
";

fn bpdu() -> Frame {
    frame("S", "01:80:c2:00:00:00")
}

struct Hosts {
    benches: [Bench; 2],
    dropped: Vec<DropReason>,
}

impl Hosts {
    fn new(site: &str) -> Self {
        let benches = ["h", "o"].map(|host| {
            let view = HostView { host: name(host), ..view(&INTERFACES) };
            let bench = Bench::new(topology(site), view, Isa::detect());
            for peer in &bench.underlay.peers {
                let next_hop = bench.learner.live().underlay().next_hop((UP, None, peer.remote));
                next_hop.set(Some(bench.underlay.links[0].mac));
            }
            bench.learner.live().set_gate(bench.tables.pseudowires[0].interface, OPEN, OPEN);
            bench
        });
        Self { benches, dropped: Vec::new() }
    }

    /// Returns the frames that leave the pair. Each host must do what its trace predicts.
    fn send(&mut self, interface: InterfaceId, frame: &Frame) -> Vec<(InterfaceId, Vec<u8>)> {
        let mut waiting = VecDeque::from([(
            usize::from(interface == EAST),
            interface,
            vec![frame.bytes.clone()],
        )]);
        let mut left = Vec::new();
        self.dropped.clear();
        while let Some((host, interface, frames)) = waiting.pop_front() {
            let bench = &mut self.benches[host];
            let parts: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
            let mut traced: Vec<Vec<u8>> =
                match trace_frame(&bench.image, interface, &parts, HZ).verdict {
                    Verdict::Send(copies) => {
                        copies.into_iter().flat_map(|one| one.frames).flatten().collect()
                    }
                    _ => Vec::new(),
                };
            let mut packets = Vec::new();
            for seen in parts.iter().map(|part| bench.frame(NOW, interface, part)) {
                self.dropped.extend(seen.dropped);
                for (to, bytes) in seen.sent {
                    traced.remove(traced.iter().position(|one| *one == bytes).expect("traced"));
                    if to == UP { packets.push(bytes) } else { left.push((to, bytes)) }
                }
            }
            assert!(traced.is_empty(), "traced, but not sent: {traced:02x?}");
            waiting.extend((!packets.is_empty()).then_some((1 - host, UP, packets)));
        }
        left.sort();
        left
    }

    fn exits(&mut self, interface: InterfaceId, frame: &Frame) -> Vec<InterfaceId> {
        self.send(interface, frame).into_iter().map(|(to, _)| to).collect()
    }
}

#[test]
fn pw1_two_hosts_forward_as_one_host_with_both_trunks() {
    let over_ipv6 = SITE.replace("192.0.2.", "2001:db8::").replace("/24", "/64");
    for site in [SITE, &SITE.replace("vxlan", "gre"), &over_ipv6] {
        let alone = site.replace("host: o,", "host: h,").replace(", pseudowire: true", "");
        let (mut hosts, mut oracle) =
            (Hosts::new(site), Oracle::new(topology(&alone), view(&INTERFACES)));
        for to in ["*", "m", "W", "E", "V", "X", "01:80:c2:00:00:00", "01:80:c2:00:00:0e", "pvst"] {
            for (interface, from) in [(WEST, "W"), (EAST, "E"), (VM, "V")] {
                let plain = if to == "pvst" { pvst(from) } else { frame(from, to) };
                // A full frame does not fit the underlay whole (rule PW4).
                for plain in [plain.clone(), plain.clone().cut(60), plain.grown(1514)] {
                    let tagged = [10, 20, 30, 40].map(|vid| plain.clone().tag_with_pcp(vid));
                    for one in tagged.into_iter().chain([plain]) {
                        let outcome = oracle.frame(NOW, interface, &one.bytes);
                        let wanted: Vec<_> = outcome
                            .copies()
                            .iter()
                            .map(|it| (it.interface, it.bytes.clone()))
                            .collect();
                        assert_eq!(
                            hosts.send(interface, &one),
                            wanted,
                            "{from} to {to}: {:?}",
                            hosts.dropped
                        );
                    }
                }
            }
        }
    }
}

#[test]
fn pw1_bpdus_overtake_data_on_the_underlay() {
    let [bench, _] = &mut Hosts::new(SITE).benches;
    let sent = bench.burst(NOW, WEST, &[&frame("W", "*").tag(20).bytes, &bpdu().bytes]).sent;
    assert!(sent.len() == 2 && sent[0].1.ends_with(&bpdu().bytes), "{sent:02x?}");
}

#[test]
fn pw1_the_bridge_needs_its_lease_in_both_directions() {
    let mut hosts = Hosts::new(SITE);
    let bench = &hosts.benches[0];
    bench.learner.live().set_lease(bench.tables.pseudowires[0].interface, HZ);
    assert_eq!(hosts.exits(VM, &frame("V", "*")), [WEST]);
    assert_eq!(hosts.exits(EAST, &frame("E", "*").tag(10)), []);
    assert_eq!(hosts.exits(EAST, &bpdu()), [WEST]);
}

#[test]
fn pw2_only_the_sibling_with_the_label_is_heard_whatever_bfd_says() {
    let mut hosts = Hosts::new(SITE);
    let label = hosts.benches[0].tables.pseudowires[0].label;
    hosts.benches[0].learner.live().underlay().peer(&name("o")).set_up(false);
    for (from, vni, mark, exits) in [
        ("192.0.2.2", 0, label, &[WEST][..]),
        ("192.0.2.2", 0, label ^ 1, &[]),
        ("192.0.2.2", 1, label, &[]),
        ("192.0.2.3", 0, label, &[]),
        ("192.0.2.9", 0, label, &[]),
    ] {
        let mut packet = vxlan(from, vni, &bpdu());
        packet.bytes[49] = mark;
        assert_eq!(hosts.exits(UP, &packet), exits, "{from} {vni} {mark}");
    }
}

#[test]
fn pw3_the_gate_of_either_host_holds_in_both_directions() {
    for host in 0..2 {
        let mut hosts = Hosts::new(SITE);
        for (bpdus, data) in [(HZ, HZ), (HZ + 1, HZ), (HZ + 1, HZ + 1)] {
            let bench = &hosts.benches[host];
            bench.learner.live().set_gate(bench.tables.pseudowires[0].interface, bpdus, data);
            for (one, until) in
                [(bpdu(), bpdus), (pvst("S").tag(20), bpdus), (frame("S", "*").tag(20), data)]
            {
                for from in [WEST, EAST] {
                    // The receiving host punts a BPDU, and so neither sends nor drops it.
                    let is_punted = data == HZ && from == [EAST, WEST][host];
                    assert_eq!(
                        hosts.exits(from, &one).len(),
                        usize::from(until > HZ && !is_punted)
                    );
                    assert_eq!(hosts.dropped == [DropReason::PseudowireDown], until == HZ);
                }
            }
        }
    }
}

#[test]
fn pw4_without_fragmentation_the_tunnel_limits_the_mtu() {
    let mut hosts = Hosts::new(&SITE.replace("kind: vxlan", "kind: vxlan, fragmentation: off"));
    assert_eq!(hosts.exits(WEST, &frame("W", "*").grown(1460).tag(20)), [EAST]);
    assert_eq!(hosts.exits(WEST, &frame("W", "*").grown(1461).tag(20)), []);
    assert_eq!(hosts.dropped, [DropReason::MtuExceeded]);
}
