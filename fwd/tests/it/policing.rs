//! Rate limits (rule 2.7) in the cases that the oracle does not model: several workers, new images, super-frames and
//! the frames of the control plane.

use std::time::Duration;

use bridge_model::catalog::reason::DropReason::{RateLimitEgress, RateLimitIngress};
use bridge_model::compile::{Link, Scope};
use bridge_model::site;
use bridge_model::types::InterfaceId;
use fwd::counters::{Owner, counters};
use fwd::heap::{self, HeapFrame, HeapIo};
use fwd::mac::Isa;
use fwd::trace::{Step, Verdict, trace_frame};
use fwd::{BURST, Worker, WorkerParts, publication};
use oracle::generate::{self, name};
use rtrb::RingBuffer;
use wire::tunnel::Mark;

use crate::bench::{Bench, HZ, INTERFACES, LAYOUT, Observed};
use crate::leases::frame;

const NOW: Duration = Duration::from_secs(1);
const TRUNK: InterfaceId = InterfaceId(0);
const VM: InterfaceId = InterfaceId(1);
const NEIGHBOR: InterfaceId = InterfaceId(2);
const BROADCAST: u64 = 0xffff_ffff_ffff;
/// The MACs on the VM's port, on its neighbour's, and behind the trunk.
const ANN: u64 = 0x0200_0000_000a;
const BOB: u64 = 0x0200_0000_000b;
const SERVER: u64 = 0x0200_0000_0099;
/// The number of 64-byte frames in the burst of 204.8 kbit/s.
const FRAMES: usize = 100;

const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: g}]
trunks: [{name: t, gatewayBridge: g, host: gw, interface: eth0}]
vlanLinks:
- {gatewayBridge: g, vid: 10, bridge: web, rateLimit: LINK}
- {gatewayBridge: g, vid: 20, bridge: db}
accessPorts:
- {name: vm, bridge: web, host: gw, interface: eth1, rateLimit: PORT}
- {name: neighbor, bridge: web, host: gw, interface: eth2}
- {name: other, bridge: db, host: gw, interface: eth3}";

/// Returns a bench with these limits, every MAC learned, and full buckets at [`NOW`].
fn bench(link: &str, port: &str) -> Bench {
    let text = SITE.replace("LINK", link).replace("PORT", port);
    let topology = site::parse("site.yaml", &text).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    for (from, mac, tag) in [(VM, ANN, None), (NEIGHBOR, BOB, None), (TRUNK, SERVER, Some(10))] {
        bench.frame(Duration::ZERO, from, &frame(BROADCAST, mac, tag));
    }
    bench
}

/// Offers two full bursts of one frame, and returns the number of frames sent.
fn offer(bench: &mut Bench, from: InterfaceId, frame: &[u8]) -> usize {
    (0..2).map(|_| bench.burst(NOW, from, &[frame; BURST]).sent.len()).sum()
}

#[test]
fn section_2_7_workers_share_one_bucket() {
    for (limit, from, frame) in [
        ("{ingress: 204.8k}", VM, frame(BOB, ANN, None)),
        ("{egress: 204.8k}", NEIGHBOR, frame(ANN, BOB, None)),
    ] {
        let bench = bench("unlimited", limit);
        let mut io = HeapIo::default();
        for receiver in publication(4, &bench.image).1 {
            let mut worker: Worker<HeapFrame> = Worker::new(WorkerParts {
                receiver,
                learn: RingBuffer::new(1).0,
                punt: RingBuffer::new(1).0,
                protocol: RingBuffer::new(1).0,
                samples: RingBuffer::new(1).0,
                counters: counters(LAYOUT).0,
                isa: Isa::detect(),
                interfaces: INTERFACES,
                ticks_per_second: HZ,
            });
            worker.burst(&mut io, from, &mut heap::burst([frame.as_slice(); BURST]), HZ);
            worker.flush(&mut io, HZ);
        }
        assert_eq!(io.take().len(), FRAMES, "{limit}");
    }
}

#[test]
fn section_2_7_flush_link_flap_and_unrelated_change_refill_no_bucket() {
    let mut bench = bench("unlimited", "204.8k");
    let data = frame(BROADCAST, ANN, None);
    assert_eq!(offer(&mut bench, VM, &data), 2 * FRAMES);

    bench.flush(&Scope::All, NOW);
    let (mut site, view) = (bench.topology.clone(), bench.view.clone());
    let mut down = view.clone();
    down.interfaces[VM.index()].link = Link::Down;
    bench.reconfigure(site.clone(), down, NOW);
    site.access_ports.remove(&name("other"));
    bench.reconfigure(site.clone(), view.clone(), NOW);
    assert_eq!(offer(&mut bench, VM, &data), 0);

    site.access_ports.get_mut(&name("vm")).unwrap().rate_limit.ingress = None;
    bench.reconfigure(site, view, NOW);
    assert_eq!(offer(&mut bench, VM, &data), 4 * BURST);
}

#[test]
fn section_2_7_excess_of_one_vlan_costs_another_vlan_of_the_burst_nothing() {
    let mut bench = bench("204.8k", "unlimited");
    let (limited, free) = (frame(ANN, SERVER, Some(10)), frame(BROADCAST, SERVER, Some(20)));
    let burst = [limited.as_slice(), free.as_slice()].repeat(BURST / 2);
    let sent: Vec<_> = (0..10).flat_map(|_| bench.burst(NOW, TRUNK, &burst).sent).collect();
    let to_vm = sent.iter().filter(|(to, _)| *to == VM).count();
    // Without its tag the frame has 60 bytes.
    assert_eq!((to_vm, sent.len() - to_vm), ((FRAMES * 64).div_ceil(60), 5 * BURST));
    let trunk = bench.slots.find(&Owner::Port(name("t"))).unwrap();
    let dropped = bench.counters.snapshot().drops(trunk, RateLimitIngress);
    assert_eq!(dropped, (5 * BURST - to_vm) as u64);
}

#[test]
fn section_2_7_super_frame_passes_whole_and_is_charged_whole() {
    let vm = Owner::Port(name("vm"));
    for (from, ends, reason) in
        [(VM, (BOB, ANN), RateLimitIngress), (NEIGHBOR, (ANN, BOB), RateLimitEgress)]
    {
        let mut bench = bench("unlimited", "8k");
        let mut bytes = frame(ends.0, ends.1, None);
        bytes.resize(9250, 0);
        let mut forward = |now| {
            let frame = HeapFrame::new(&bytes);
            bench
                .worker
                .forward_offloaded(&mut bench.io, from, frame, 1514, |_, _| true, now)
                .unwrap();
            bench.worker.flush(&mut bench.io, now);
            let Observed { sent, dropped, .. } = bench.observe();
            (sent.len(), dropped)
        };
        assert_eq!(forward(HZ), (1, vec![]));
        assert_eq!(forward(10 * HZ), (0, vec![reason]));
        assert_eq!(forward(10 * HZ + HZ / 1000), (1, vec![]));
        assert_eq!(bench.counters.snapshot().drops(bench.slots.find(&vm).unwrap(), reason), 1);
    }
}

#[test]
fn section_2_7_frames_of_the_control_plane_pass_an_empty_bucket() {
    let mut bench = bench("204.8k", "unlimited");
    let data = frame(SERVER, ANN, None);
    assert_eq!(offer(&mut bench, VM, &data), FRAMES);
    let link = bench.learner.entries().find(|entry| entry.mac == SERVER).unwrap();
    let trunk = bench.slots.find(&Owner::Port(name("t"))).unwrap();
    let Bench { worker, io, .. } = &mut bench;
    worker.inject(io, link.fid, link.bridge_port, Mark::NONE, HeapFrame::new(&data));
    worker.originate(io, TRUNK, trunk, HeapFrame::new(&frame(BROADCAST, ANN, Some(10))));
    worker.flush(io, HZ);
    let seen = bench.observe();
    assert_eq!((seen.sent.len(), seen.dropped), (2, vec![]));
}

#[test]
fn trace_names_both_rate_limits_and_spends_no_tokens() {
    let mut bench = bench("{egress: 204.8k}", "{ingress: 1G}");
    let data = frame(SERVER, ANN, None);
    let trace = trace_frame(&bench.image, VM, &[&data], HZ);
    assert!(trace.steps.contains(&Step::RateLimit("1G".parse().unwrap())), "{trace:?}");
    let Verdict::Send(copies) = trace.verdict else { panic!("{trace:?}") };
    assert_eq!(copies[0].rate_limit, "204.8k".parse().ok());
    assert_eq!(offer(&mut bench, VM, &data), FRAMES);
}
