//! Unicast into VXLAN beside one VLAN's multicast stream to many peers, with default storm limits.
//!
//! Frames arrive at fixed rates in a simulated receive ring, which loses them when it is full. The clock advances by the
//! time that the worker takes, so making the frames costs it nothing.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanTag};
use fwd::frame::{BURST, FrameBurst, Io as _};
use fwd::mac::{Isa, LearnEvent};
use wire::ethernet;

use super::buffer::PoolFrame;
use super::flood::Devices;
use super::rig::{Rig, SceneError};
use crate::clock::Clock;
use crate::stats::{Summary, as_float};

const TRUNK: InterfaceId = InterfaceId(0);
const RING: usize = 1024;
/// With these, 4 million unicast and 89,000 multicast frames arrive in a second.
const FRAME_INTERVAL_NS: u64 = 244;
const MULTICAST_EVERY: u64 = 46;
/// The length of a run. The first one fills the backlog.
const RUN_NS: u64 = 40_000_000;
const SERVER: u64 = 0x0200_0000_0001;
const FIRST_GUEST: u64 = 0x0200_0001_0000;

/// The results for one number of peers.
#[derive(Clone, Debug)]
pub struct StreamPoint {
    /// The share of the frames that found room in the receive ring.
    pub kept: Summary,
    /// Millions of flooded copies a second.
    pub copies: Summary,
    /// The longest time between two polls, in microseconds.
    pub longest_us: Summary,
}

/// Measures `runs` runs with this many peers.
pub fn measure(peers: u16, isa: Isa, runs: usize) -> Result<StreamPoint, SceneError> {
    let (mut scene, clock) = (Scene::new(peers, isa)?, Clock::new());
    let mut samples = [const { Vec::new() }; 3];
    for _ in 0..=runs {
        let (start, arrived) = (scene.now, scene.arrived);
        let (mut missed, mut longest) = (0, 0);
        scene.devices.copies = 0;
        while scene.now < start + RUN_NS {
            missed += scene.receive();
            let begin = clock.elapsed();
            scene.forward();
            let took =
                u64::try_from(clock.elapsed().saturating_sub(begin).as_nanos()).unwrap_or(RUN_NS);
            (scene.now, longest) = (scene.now + took, longest.max(took));
        }
        samples[0].push(1.0 - as_float(missed) / as_float((scene.arrived - arrived).max(1)));
        samples[1].push(as_float(scene.devices.copies) * 1e3 / as_float(scene.now - start));
        samples[2].push(as_float(longest) / 1e3);
    }
    scene.check()?;
    let [kept, copies, longest_us] = samples.map(|mut all| Summary::of(all.split_off(1)));
    Ok(StreamPoint { kept, copies, longest_us })
}

/// Runs a worker that never catches up, while instructions are counted. Returns the number of unicast frames.
pub fn count(peers: u16, isa: Isa, bursts: usize) -> Result<u64, SceneError> {
    let mut scene = Scene::new(peers, isa)?;
    let mut run = |forward: fn(&mut Scene)| {
        for _ in 0..bursts {
            scene.now += BURST as u64 * FRAME_INTERVAL_NS;
            scene.receive();
            forward(&mut scene);
        }
    };
    run(Scene::forward);
    run(Scene::counted_forwarding);
    scene.check()?;
    Ok((bursts * BURST) as u64 * (MULTICAST_EVERY - 1) / MULTICAST_EVERY)
}

fn site(peers: u16) -> String {
    let mut text = "
hosts: [{name: gw, vtep: 10.0.0.1, underlay: [{interface: up, addresses: [10.0.0.1/16]}]}]
bridges: [{name: a, vni: 10}, {name: b, vni: 20}]
gatewayBridges: [{name: g}]
trunks: [{name: t, gatewayBridge: g, host: gw, interface: trunk}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: a}, {gatewayBridge: g, vid: 20, bridge: b}]
tunnelZones: [{name: z, kind: vxlan, hosts: [gw], bfd: off}]
tunnels:
"
    .to_owned();
    for peer in 0..peers {
        let remote = Ipv4Addr::from_bits(0x0a00_0100 + u32::from(peer));
        let _ = writeln!(text, "- {{name: p{peer}, zone: z, remote: {remote}, bridges: [a, b]}}");
    }
    text
}

fn frame(to: u64, vid: u16) -> Vec<u8> {
    let tag = VlanTag { tpid: Tpid::CTag, tci: vid };
    ethernet::build(MacAddr::from_u64(to), MacAddr::from_u64(SERVER), &[tag], 0x88b5, &[0; 46])
}

#[derive(Debug)]
struct Scene {
    rig: Rig,
    devices: Devices,
    burst: FrameBurst<PoolFrame>,
    /// A frame to each peer in each VLAN; they take turns.
    unicast: VecDeque<Vec<u8>>,
    multicast: Vec<u8>,
    /// The serial numbers of the frames in the receive ring.
    ring: VecDeque<u64>,
    arrived: u64,
    /// In nanoseconds, which are the worker's ticks.
    now: u64,
}

impl Scene {
    fn new(peers: u16, isa: Isa) -> Result<Self, SceneError> {
        let stations = 2 * (u64::from(peers) + 1);
        let mut rig = Rig::new(&site(peers), ["trunk", "up"].map(String::from), 4096, isa)?;
        rig.control.resolve_next_hops(MacAddr::from_u64(0x0200_0000_fe01));
        let mut learn = rig.control.add_learn_ring();
        let guests = (FIRST_GUEST..).take(peers.into());
        for fid in rig.control.image.fids() {
            // The trunk is the first bridge port.
            let macs = std::iter::once(SERVER).chain(guests.clone());
            for ((bridge_port, _), mac) in rig.control.image.bridge_ports(fid).zip(macs) {
                let _ = learn.push(LearnEvent { mac, fid, bridge_port, moved_from: None });
            }
            rig.control.learner.poll(Duration::ZERO);
        }
        let learned = rig.control.learned();
        if learned != stations {
            return Err(SceneError::NotLearned { learned, stations });
        }
        Ok(Self {
            rig,
            devices: Devices::new(8 * BURST),
            burst: FrameBurst::new(),
            unicast: guests.flat_map(|mac| [frame(mac, 10), frame(mac, 20)]).collect(),
            multicast: frame(0x0100_5e00_0001, 10),
            ring: VecDeque::with_capacity(RING),
            arrived: 0,
            now: 0,
        })
    }

    /// Takes a burst from the ring. Returns the number of frames that have found the ring full.
    fn receive(&mut self) -> u64 {
        let mut arrivals = self.arrived..self.now / FRAME_INTERVAL_NS;
        self.arrived = arrivals.end;
        self.ring.extend(arrivals.by_ref().take(RING - self.ring.len()));
        let copies = self.devices.copies;
        for serial in self.ring.drain(..self.ring.len().min(BURST)) {
            self.unicast.rotate_left(1);
            let is_multicast = serial.is_multiple_of(MULTICAST_EVERY);
            self.burst.extend(self.devices.allocate(if is_multicast {
                &self.multicast
            } else {
                &self.unicast[0]
            }));
        }
        self.devices.copies = copies;
        arrivals.end - arrivals.start
    }

    #[inline]
    fn forward(&mut self) {
        let worker = &mut self.rig.forwarder.worker;
        worker.poll_image();
        worker.burst(&mut self.devices, TRUNK, &mut self.burst, self.now);
        worker.flush(&mut self.devices, self.now);
        worker.serve_backlog(&mut self.devices, self.now);
    }

    /// Callgrind counts the instructions inside functions of this name.
    #[inline(never)]
    fn counted_forwarding(&mut self) {
        self.forward();
    }

    /// Fails unless the counters balance and no frame was dropped but by shedding.
    fn check(&self) -> Result<(), SceneError> {
        let counted = self.rig.forwarder.counters.snapshot();
        let shed: u64 =
            counted.ports.iter().map(|port| port.drops[DropReason::FloodShed.index()]).sum();
        let is_sound = self.rig.forwarder.is_balanced() && counted.accounting().dropped == shed;
        is_sound.then_some(()).ok_or(SceneError::Unbalanced)
    }
}
