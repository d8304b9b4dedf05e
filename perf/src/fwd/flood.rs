//! Flooding benchmark: each received broadcast is copied to every other port or to every peer.

use std::time::Duration;

use bridge_model::types::{InterfaceId, MacAddr};
use fwd::frame::{BURST, FrameBurst, Io};
use fwd::mac::Isa;
use serde::Serialize;
use wire::ethernet;

use super::Effort;
use super::buffer::PoolFrame;
use super::rig::{Rig, SceneError};
use crate::stats::{Summary, as_float, undisturbed};

const INGRESS: InterfaceId = InterfaceId(0);

/// Destination of the flood copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// Access ports, each on an interface of its own.
    Ports,
    /// One VXLAN over IPv4 tunnel per copy, all on one interface (head-end replication).
    Tunnels,
}

impl Target {
    pub const ALL: [Self; 2] = [Self::Ports, Self::Tunnels];

    /// Returns the name used in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ports => "ports",
            Self::Tunnels => "tunnels (VXLAN, IPv4)",
        }
    }
}

/// Result of one flooding measurement.
#[derive(Clone, Debug, Serialize)]
pub struct FloodPoint {
    /// Number of copies sent per received frame.
    pub copies: u16,
    pub target: Target,
    /// Length of the flooded frame in bytes, without FCS.
    pub octets: usize,
    /// The instruction set.
    pub kernel: &'static str,
    /// Cycles per copy sent, including the cost of copying the buffer.
    pub forward: Summary,
    /// Baseline: cycles per copy to generate, copy and return the same frames without the forwarder.
    pub empty: Summary,
}

/// Measures flooding frames of `len` bytes to `copies` destinations.
pub fn measure(
    target: Target,
    (copies, len): (u16, usize),
    isa: Isa,
    effort: Effort,
) -> Result<FloodPoint, SceneError> {
    let mut scene = Scene::new(target, (copies, len), isa)?;
    // Scale the number of bursts down, since the time grows with the number of copies.
    let bursts = (effort.bursts / usize::from(copies)).max(4);
    scene.run(bursts / 4 + 1)?;
    let (mut forward, mut empty) = (Vec::new(), Vec::new());
    for _ in 0..effort.runs {
        forward.push(scene.run(bursts)?);
        empty.push(scene.run_empty(bursts));
    }
    let (forward, empty) = (Summary::of(forward), Summary::of(empty));
    Ok(FloodPoint { copies, target, octets: len, kernel: isa.name(), forward, empty })
}

/// Floods `bursts` bursts for instruction counting. Returns the number of copies sent.
pub fn count(target: Target, copies: u16, isa: Isa, bursts: usize) -> Result<u64, SceneError> {
    let mut scene = Scene::new(target, (copies, ethernet::MIN_FRAME_LEN), isa)?;
    scene.run(1)?;
    scene.run_by(bursts, Scene::counted_forwarding)?;
    Ok(scene.devices.sent)
}

/// Storm control settings without any limit, so that they do not affect the measurement.
const UNLIMITED: &str = "{broadcast: unlimited, multicast: unlimited, unknownUnicast: unlimited}";

fn site(target: Target, copies: u16) -> (String, Vec<String>) {
    let head = format!(
        "
bridges: [{{name: b, vni: 5001}}]
accessPorts:
- {{name: in, bridge: b, host: gw, interface: in, stormControl: {UNLIMITED}}}
"
    );
    match target {
        Target::Ports => {
            let port = |n| {
                let binding = format!("bridge: b, host: gw, interface: out{n}");
                format!("- {{name: p{n}, {binding}, stormControl: {UNLIMITED}}}\n")
            };
            let ports: String = (1..=copies).map(port).collect();
            let out = (1..=copies).map(|n| format!("out{n}"));
            let interfaces = std::iter::once("in".to_owned()).chain(out).collect();
            (format!("hosts: [{{name: gw}}]{head}{ports}"), interfaces)
        }
        Target::Tunnels => {
            let tunnel =
                |n| format!("- {{name: t{n}, zone: z, remote: 192.0.2.{}, bridges: [b]}}\n", n + 1);
            let tunnels: String = (1..=copies).map(tunnel).collect();
            let text = format!(
                "
hosts: [{{name: gw, vtep: 192.0.2.1, underlay: [{{interface: up, addresses: [192.0.2.1/24]}}]}}]{head}
tunnelZones: [{{name: z, kind: vxlan, hosts: [gw], bfd: off}}]
tunnels:
{tunnels}"
            );
            (text, ["in", "up"].map(String::from).into())
        }
    }
}

/// An `Io` that recycles sent buffers in LIFO order, like a mempool with a per-core cache.
#[derive(Debug)]
pub(super) struct Devices {
    pub(super) free: Vec<PoolFrame>,
    pub(super) sent: u64,
    pub(super) copies: u64,
    /// Number of the sent frames that left by the first interface.
    reflected: u64,
}

impl Devices {
    /// Creates a pool of `buffers` buffers.
    pub(super) fn new(buffers: usize) -> Self {
        Self {
            free: (0..buffers).map(|_| PoolFrame::new()).collect(),
            sent: 0,
            copies: 0,
            reflected: 0,
        }
    }
}

impl Io for Devices {
    type Frame = PoolFrame;

    fn now(&self, before: u64) -> u64 {
        before
    }

    #[inline]
    fn allocate(&mut self, content: &[u8]) -> Option<PoolFrame> {
        let mut copy = self.free.pop()?;
        copy.fill(content);
        self.copies += 1;
        Some(copy)
    }

    #[inline]
    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<PoolFrame>) {
        if interface == INGRESS {
            self.reflected += frames.len() as u64;
        }
        self.sent += frames.len() as u64;
        self.free.extend(frames.drain(..));
    }

    fn link_up(&self, _: InterfaceId) -> bool {
        true
    }

    fn release(&mut self, frames: &mut FrameBurst<PoolFrame>) {
        self.free.extend(frames.drain(..));
    }
}

#[derive(Debug)]
struct Scene {
    rig: Rig,
    devices: Devices,
    burst: FrameBurst<PoolFrame>,
    frame: Vec<u8>,
    copies: u16,
    ticks: u64,
}

impl Scene {
    fn new(target: Target, (copies, len): (u16, usize), isa: Isa) -> Result<Self, SceneError> {
        let (text, interfaces) = site(target, copies);
        let rig = Rig::new(&text, interfaces, 16, isa)?;
        rig.control.resolve_next_hops(MacAddr::from_u64(0x0200_0000_fe01));
        let from = MacAddr::from_u64(0x0200_0000_0001);
        let mut frame = ethernet::build(MacAddr::from_u64(u64::MAX >> 16), from, &[], 0x0806, &[]);
        frame.resize(len, 0);
        let buffers = BURST * (usize::from(copies) + 1);
        let devices = Devices::new(buffers);
        let burst = FrameBurst::new();
        let mut scene = Self { rig, devices, burst, frame, copies, ticks: 0 };
        scene.run_burst(Self::forward);
        scene.rig.control.learner.poll(Duration::ZERO);
        let learned = scene.rig.control.learned();
        if learned != 1 {
            return Err(SceneError::NotLearned { learned, stations: 1 });
        }
        Ok(scene)
    }

    #[inline]
    fn fill(&mut self) {
        for _ in 0..BURST {
            let Some(mut frame) = self.devices.free.pop() else { return };
            frame.fill(&self.frame);
            let _ = self.burst.try_push(frame);
        }
    }

    #[inline]
    fn forward(&mut self) {
        self.rig.forwarder.worker.poll_image();
        self.rig.forwarder.worker.burst(&mut self.devices, INGRESS, &mut self.burst, self.ticks);
        self.rig.forwarder.worker.flush(&mut self.devices, self.ticks);
        while self.rig.forwarder.worker.serve_backlog(&mut self.devices, self.ticks) {}
    }

    /// Runs only the forwarder. Callgrind counts the instructions inside functions of this name.
    #[inline(never)]
    fn counted_forwarding(&mut self) {
        self.forward();
    }

    /// Generates and forwards one burst, and returns the cycles spent forwarding.
    #[inline]
    fn run_burst(&mut self, forward: impl Fn(&mut Self)) -> u64 {
        self.fill();
        self.ticks += 1;
        let begin = fwd::time_stamp();
        forward(self);
        fwd::time_stamp() - begin
    }

    fn run(&mut self, bursts: usize) -> Result<f64, SceneError> {
        self.run_by(bursts, Self::forward)
    }

    fn run_by(&mut self, bursts: usize, forward: impl Fn(&mut Self)) -> Result<f64, SceneError> {
        (self.devices.sent, self.devices.copies, self.devices.reflected) = (0, 0, 0);
        let waited = self.waited();
        let cycles = (0..bursts).map(|_| self.run_burst(&forward)).collect();
        let (sent, copies) = (self.devices.sent - self.devices.reflected, self.devices.copies);
        let offered = (bursts * BURST) as u64;
        let expected = offered * u64::from(self.copies);
        // The last destination takes the original buffer, unless the frame has waited in the backlog.
        let expected_copies = expected - offered + self.waited() - waited;
        if sent != expected || copies != expected_copies || !self.rig.forwarder.is_balanced() {
            return Err(SceneError::Lost { offered, sent, expected, copies, expected_copies });
        }
        Ok(self.per_copy(cycles))
    }

    /// Returns the number of frames that have entered the flood backlog.
    fn waited(&self) -> u64 {
        self.rig.forwarder.counters.snapshot().handed_over
    }

    /// Measures the baseline: makes and returns the same number of copies without the forwarder.
    fn run_empty(&mut self, bursts: usize) -> f64 {
        let (mut out, mut cycles) = (FrameBurst::new(), Vec::with_capacity(bursts));
        for _ in 0..bursts {
            let begin = fwd::time_stamp();
            self.fill();
            let mut burst = std::mem::take(&mut self.burst);
            for frame in burst.drain(..) {
                for _ in 1..self.copies {
                    if let Some(copy) = self.devices.copy(&frame) {
                        self.put(&mut out, copy);
                    }
                }
                self.put(&mut out, frame);
            }
            self.devices.transmit(INGRESS, std::hint::black_box(&mut out));
            cycles.push(fwd::time_stamp() - begin);
        }
        self.per_copy(cycles)
    }

    /// Converts the cycle counts of all bursts into cycles per copy sent.
    fn per_copy(&self, bursts: Vec<u64>) -> f64 {
        undisturbed(bursts) / as_float(BURST as u64 * u64::from(self.copies))
    }

    #[inline]
    fn put(&mut self, out: &mut FrameBurst<PoolFrame>, frame: PoolFrame) {
        if out.is_full() {
            self.devices.transmit(INGRESS, std::hint::black_box(out));
        }
        let _ = out.try_push(frame);
    }
}
