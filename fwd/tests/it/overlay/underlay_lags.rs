//! Underlay links on a LAG: every member receives, and the inner flow selects the member that sends.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{HostView, InterfaceView};
use bridge_model::topology::{Attachment, Binding, LacpOptions, Lag, LinkAttachment, Topology};
use bridge_model::types::{InterfaceId, MacAddr};
use fwd::BURST;
use fwd::mac::Isa;
use fwd::trace::{Verdict, trace_frame};
use oracle::generate::{self, INTERFACES, Random, end_host, interface, name};
use wire::ethernet;

use super::{Pair, REMOTES, ROUTERS};
use crate::bench::Observed;
use crate::differential::expected;
use crate::seeds::{cases, for_each_seed};

const NOW: Duration = Duration::from_secs(1);
const ROUTER: MacAddr = MacAddr::from_u64(0x0800_0000_0001);

/// Moves the links and the trunk on the first underlay interface to a LAG of that interface and a new one. Returns the
/// members, or `None` if the result is not a valid site.
fn bundle(site: &mut Topology, view: &mut HostView) -> Option<[InterfaceId; 2]> {
    let links = &mut site.hosts.get_mut(&generate::host())?.underlay;
    let (first, second) = (links.first()?.attachment.name().clone(), interface(INTERFACES));
    for link in links.iter_mut().filter(|link| *link.attachment.name() == first) {
        link.attachment = LinkAttachment::Lag(name("bond"));
    }
    let id = view.interface_id(&first)?;
    view.interfaces.push(InterfaceView { name: second.clone(), ..view.interface(id)?.clone() });
    view.lags_up.insert(name("bond"));
    let members = [first, second].map(|interface| Binding { host: generate::host(), interface });
    site.trunks.update_all(|trunk| {
        if trunk.binding() == members.first() {
            trunk.attachment = Some(Attachment::Lag(name("bond")));
        }
    });
    let lag = Lag { name: name("bond"), members: members.into(), lacp: LacpOptions::default() };
    site.lags.insert(lag.name.clone(), lag);
    site.check().is_ok().then_some([id, InterfaceId(INTERFACES)])
}

#[test]
fn pipeline_matches_the_oracle_on_either_member() {
    let mut sent_by_second = 0;
    for_each_seed(cases() * 6, |seed| {
        let mut random = Random::new(seed ^ 0x01a6);
        let mut topology = generate::overlay::topology(&mut random, seed);
        let mut view = generate::random_view(&mut random);
        let Some([first, second]) = bundle(&mut topology, &mut view) else { return };
        let mut pair = Pair::of(topology, view, Isa::detect());
        pair.use_members("bond", &[first, second]);
        for next_hop in REMOTES.iter().chain(&ROUTERS) {
            pair.resolve(next_hop, Some(ROUTER));
        }
        for step in 0..200 {
            pair.now += Duration::from_millis(50);
            pair.expire();
            let (mut on, frame) = pair.frame(&mut random);
            if on == first && random.one_in(2) {
                on = second;
            }
            let outcome = pair.oracle.frame(pair.now, on, &frame);
            let mut seen = pair.bench.frame(pair.now, on, &frame);
            // The oracle names a LAG by its first member.
            for (by, _) in seen.sent.iter_mut().filter(|(by, _)| *by == second) {
                *by = first;
                sent_by_second += 1;
            }
            seen.sent.sort();
            assert_eq!(seen, expected(&outcome), "seed {seed}, step {step}: {frame:02x?} on {on}");
            while pair.bench.punts.pop().is_ok() {}
            while pair.bench.protocols.pop().is_ok() {}
        }
    });
    assert!(sent_by_second > 20, "{sent_by_second}");
}

/// The peer is behind two routers, so that the flow hash selects both a path and a member.
const SITE: &str = r#"
hosts:
- name: gw
  vtep: [192.0.2.1, "2001:db8::1"]
  underlay: [{lag: bond, vlan: 40, addresses: [192.0.2.1/24, "2001:db8::1/64"], kernel: eth5}]
  routes:
  - {to: 0.0.0.0/0, via: [192.0.2.250, 192.0.2.251]}
  - {to: "::/0", via: ["2001:db8::fd", "2001:db8::fe"]}
- {name: far, vtep: [198.51.100.2, "2001:db8:ff::4"]}
lags: [{name: bond, members: [{host: gw, interface: eth0}, {host: gw, interface: eth1}]}]
bridges: [{name: web, vni: 5000}]
accessPorts:
- {name: a, bridge: web, host: gw, interface: eth2}
- {name: b, bridge: web, host: far, interface: vm}
staticMacs: [{bridge: web, mac: "02:00:00:00:00:02", port: b}]
tunnelZones: [{name: z, hosts: [gw, far], fragmentation: all, ZONE}]
"#;
const ZONES: [&str; 3] = ["kind: vxlan", "kind: vxlan, ipVersion: ipv6", "kind: gre"];
const MEMBERS: [InterfaceId; 2] = [InterfaceId(0), InterfaceId(1)];
const ACCESS: InterfaceId = InterfaceId(2);
const KERNEL: InterfaceId = InterfaceId(5);

fn routed(zone: &str) -> Pair {
    let topology = bridge_model::site::parse("site.yaml", &SITE.replace("ZONE", zone)).unwrap();
    let mut view = generate::view();
    view.lags_up.insert(name("bond"));
    let mut pair = Pair::of(topology, view, Isa::detect());
    let routers = ["192.0.2.250", "192.0.2.251", "2001:db8::fd", "2001:db8::fe"];
    for (next_hop, number) in routers.into_iter().zip(0..) {
        pair.resolve(next_hop, Some(MacAddr::from_u64(ROUTER.to_u64() + number)));
    }
    pair.use_members("bond", &MEMBERS);
    pair
}

/// Builds a frame with `len` bytes of payload, whose `EtherType` makes it a flow of its own.
fn frame(to: MacAddr, flow: u16, len: usize) -> Vec<u8> {
    ethernet::build(to, end_host(1).get(), &[], 0xa000 + flow, &vec![0; len])
}

/// Sends a burst with one frame of each flow.
fn burst(pair: &mut Pair, on: InterfaceId, to: MacAddr) -> Observed {
    let frames: Vec<_> = (0..).take(BURST).map(|flow| frame(to, flow, 100)).collect();
    pair.bench.burst(NOW, on, &frames.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

fn members(seen: &Observed) -> Vec<InterfaceId> {
    seen.sent.iter().map(|(by, _)| *by).collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn flows_of_every_path_spread_over_the_distributing_members() {
    for zone in ZONES {
        let mut pair = routed(zone);
        // The first burst teaches the sender's MAC, so that the later ones take the bulk path.
        for to in [MacAddr::BROADCAST, end_host(2).get()] {
            pair.use_members("bond", &MEMBERS);
            let seen = burst(&mut pair, ACCESS, to);
            let routes: BTreeSet<_> =
                seen.sent.iter().map(|(by, frame)| (by, &frame[..6])).collect();
            assert_eq!((seen.sent.len(), routes.len()), (BURST, 4), "{zone} to {to}");

            pair.use_members("bond", &MEMBERS[1..]);
            let seen = burst(&mut pair, ACCESS, to);
            assert_eq!((seen.sent.len(), members(&seen)), (BURST, vec![MEMBERS[1]]), "{zone}");

            pair.use_members("bond", &[]);
            assert_eq!(burst(&mut pair, ACCESS, to).dropped, [DropReason::TxLinkDown; BURST]);
        }
    }
}

#[test]
fn u13_kernel_frames_spread_over_the_members() {
    let seen = burst(&mut routed(ZONES[0]), KERNEL, ROUTER);
    assert_eq!((seen.sent.len(), members(&seen)), (BURST, MEMBERS.to_vec()));
}

#[test]
fn flow_keeps_its_member_in_bulk_in_fragments_and_in_a_trace() {
    for zone in ZONES {
        let (mut pair, to) = (routed(zone), end_host(2).get());
        for flow in 0..16 {
            let whole = frame(to, flow, 100);
            let member = members(&pair.bench.frame(NOW, ACCESS, &whole));
            let trace = trace_frame(&pair.bench.image, ACCESS, &[&whole], 0);
            let Verdict::Send(copies) = trace.verdict else { panic!("{zone}: not sent") };
            assert_eq!(copies[0].interface.as_slice(), member, "{zone}");
            let seen = pair.bench.frame(NOW, ACCESS, &frame(to, flow, 1500));
            assert_eq!((seen.sent.len(), members(&seen)), (2, member), "{zone}");
        }
    }
}
