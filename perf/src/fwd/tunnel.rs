//! Encapsulation and decapsulation benchmark: each VLAN of a trunk has its own bridge and VNI.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanTag, Vni};
use fwd::frame::{BURST, FrameBurst, Io as _};
use fwd::mac::Isa;
use serde::Serialize;
use wire::ip::{self, Datagram, HOP_LIMIT, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::{ethernet, inner, tunnel};

use super::Effort;
use super::ablation::Batch;
use super::buffer::{PoolFrame, Sink};
use super::rig::{self, Rig, SceneError};
use super::traffic::{BATCH, Run, Times, frames};
use crate::stats::Summary;

const TRUNK: InterfaceId = InterfaceId(0);
const UNDERLAY: InterfaceId = InterfaceId(1);
/// MAC of the underlay next hop.
const NEIGHBOR: MacAddr = MacAddr::from_u64(0x0200_0000_fe01);
const FIRST_VNI: u32 = 10_000;
/// Length of a tagged frame without FCS: a minimum 64-byte frame plus its tag.
const TAGGED_BYTES: usize = 64;
/// Number of VLANs when counting instructions: more than one, so that caching the last VLAN does not help.
const COUNTED_VLANS: u16 = 32;

/// Tunnel protocol and IP version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Encap {
    /// VXLAN over IPv4, without UDP checksum.
    VxlanV4,
    /// VXLAN over IPv6, with the UDP checksum that is the default for IPv6.
    VxlanV6,
    /// GRE over IPv4, with a key.
    GreV4,
    /// GRE over IPv6, with a key.
    GreV6,
}

impl Encap {
    pub const ALL: [Self; 4] = [Self::VxlanV4, Self::VxlanV6, Self::GreV4, Self::GreV6];

    /// Returns the name used in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::VxlanV4 => "VXLAN, IPv4",
            Self::VxlanV6 => "VXLAN, IPv6, checksum",
            Self::GreV4 => "GRE, IPv4",
            Self::GreV6 => "GRE, IPv6",
        }
    }

    const fn is_vxlan(self) -> bool {
        matches!(self, Self::VxlanV4 | Self::VxlanV6)
    }

    const fn is_v4(self) -> bool {
        matches!(self, Self::VxlanV4 | Self::GreV4)
    }

    const fn kind(self) -> &'static str {
        if self.is_vxlan() { "vxlan" } else { "gre" }
    }

    /// Returns the local address, the remote address and their prefix length.
    const fn addresses(self) -> (&'static str, &'static str, u8) {
        if self.is_v4() {
            ("192.0.2.1", "192.0.2.2", 24)
        } else {
            ("2001:db8::1", "2001:db8::2", 64)
        }
    }
}

/// The tunnel operation to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// From the trunk to the underlay: pops the tag and adds the tunnel headers.
    Encapsulate,
    /// From the underlay to the trunk: removes the tunnel headers and pushes the tag.
    Decapsulate,
}

impl Operation {
    pub const ALL: [Self; 2] = [Self::Encapsulate, Self::Decapsulate];

    /// Returns the name used in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Encapsulate => "VLAN -> tunnel",
            Self::Decapsulate => "tunnel -> VLAN",
        }
    }

    const fn ends(self) -> (InterfaceId, InterfaceId) {
        match self {
            Self::Encapsulate => (TRUNK, UNDERLAY),
            Self::Decapsulate => (UNDERLAY, TRUNK),
        }
    }
}

/// Result of one tunnel measurement.
#[derive(Clone, Debug, Serialize)]
pub struct TunnelPoint {
    /// Number of VLANs. Each has its own bridge and VNI.
    pub vlans: u16,
    /// Number of MACs in the table, half behind the trunk and half behind the tunnel.
    pub macs: usize,
    pub wrapping: Encap,
    pub way: Operation,
    /// The instruction set.
    pub kernel: &'static str,
    /// Cycles per packet spent in the forwarder: processing the burst and transmitting it.
    pub forward: Summary,
    /// Cycles per packet of the whole loop, source and sink included.
    pub whole: Summary,
    /// Cycles per packet of the loop without the forwarder.
    pub empty: Summary,
}

/// Measures both operations with `vlans` VLANs. There are `macs` MACs, or two per VLAN if that is more.
pub fn measure(
    encap: Encap,
    (vlans, macs): (u16, usize),
    isa: Isa,
    effort: Effort,
) -> Result<Vec<TunnelPoint>, SceneError> {
    let mut scene = Scene::new(encap, (vlans, macs), isa)?;
    let mut points = Vec::new();
    for operation in Operation::ALL {
        scene.run(operation, effort.bursts / 4 + 1)?;
        let (mut forward, mut whole, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..effort.runs {
            let run = scene.run(operation, effort.bursts)?;
            forward.push(run.forward);
            whole.push(run.whole);
            empty.push(scene.run_empty(operation, effort.bursts));
        }
        points.push(TunnelPoint {
            vlans,
            macs: 2 * scene.order.len(),
            wrapping: encap,
            way: operation,
            kernel: isa.name(),
            forward: Summary::of(forward),
            whole: Summary::of(whole),
            empty: Summary::of(empty),
        });
    }
    Ok(points)
}

/// Sends `bursts` bursts for instruction counting. Returns the number of frames sent.
pub fn count(
    encap: Encap,
    operation: Operation,
    isa: Isa,
    bursts: usize,
) -> Result<u64, SceneError> {
    let mut scene = Scene::new(encap, (COUNTED_VLANS, 0), isa)?;
    scene.run(operation, BATCH)?;
    Ok(scene.run_by(operation, bursts, Scene::counted_forwarding)?.sent)
}

fn site(encap: Encap, vlans: u16) -> String {
    let (local, remote, prefix) = encap.addresses();
    let list = |line: &dyn Fn(u16) -> String| (1..=vlans).map(line).collect::<String>();
    format!(
        "
hosts: [{{name: gw, vtep: \"{local}\", underlay: [{{interface: up, addresses: [\"{local}/{prefix}\"]}}]}}]
bridges:
{bridges}gatewayBridges: [{{name: g}}]
trunks: [{{name: t, gatewayBridge: g, host: gw, interface: trunk}}]
vlanLinks:
{links}tunnelZones: [{{name: z, kind: {kind}, hosts: [gw], bfd: off}}]
tunnels: [{{name: far, zone: z, remote: \"{remote}\", bridges: [{names}]}}]
",
        bridges =
            list(&|vid| format!("- {{name: b{vid}, vni: {}}}\n", FIRST_VNI + u32::from(vid))),
        links = list(&|vid| format!("- {{gatewayBridge: g, vid: {vid}, bridge: b{vid}}}\n")),
        kind = encap.kind(),
        names = list(&|vid| format!("b{vid}, ")),
    )
}

/// Frames of equal length, stored contiguously.
#[derive(Debug)]
struct Frames {
    frame_len: usize,
    bytes: Vec<u8>,
}

impl Frames {
    fn new(frames: impl Iterator<Item = Result<Vec<u8>, SceneError>>) -> Result<Self, SceneError> {
        let (mut frame_len, mut bytes) = (0, Vec::new());
        for frame in frames {
            let frame = frame?;
            frame_len = frame.len();
            bytes.extend(frame);
        }
        Ok(Self { frame_len, bytes })
    }

    #[inline]
    fn get(&self, index: usize) -> &[u8] {
        self.bytes.get(index * self.frame_len..(index + 1) * self.frame_len).unwrap_or_default()
    }
}

/// Returns an end host's MAC. `side` is its first byte: 02 for the trunk, 06 for the tunnel.
fn host_mac(side: u64, number: u32) -> MacAddr {
    MacAddr::from_u64(side << 40 | u64::from(number))
}

/// Builds a frame with a UDP packet between the two end hosts numbered `number`.
fn plain(number: u32, operation: Operation, tag: Option<VlanTag>) -> Result<Vec<u8>, SceneError> {
    let pair = [host_mac(0x02, number), host_mac(0x06, number)];
    let ([from, to], addresses) = match operation {
        Operation::Encapsulate => (pair, ["10.0.0.1", "10.0.0.2"]),
        Operation::Decapsulate => ([pair[1], pair[0]], ["10.0.0.2", "10.0.0.1"]),
    };
    let ends = ends(addresses)?;
    // Size the payload for a tagged frame (18 bytes of Ethernet, 28 of IP and UDP) even if untagged, so that both
    // directions carry the same payload.
    let payload = vec![0; TAGGED_BYTES - 18 - 28];
    let datagram = Datagram::build(ends, (7000, 7000), &payload, true);
    let packet = datagram
        .and_then(|datagram| {
            ip::Header::new(ends.0, ends.1, PROTOCOL_UDP, HOP_LIMIT).packet(&datagram)
        })
        .ok_or(SceneError::Frame("inner packet"))?;
    let mut frame = ethernet::build(to, from, tag.as_slice(), 0x0800, &packet);
    frame.resize(if tag.is_some() { TAGGED_BYTES } else { TAGGED_BYTES - 4 }, 0);
    Ok(frame)
}

fn ends([from, to]: [&str; 2]) -> Result<(IpAddr, IpAddr), SceneError> {
    let address = |text: &str| text.parse().map_err(|_| SceneError::Frame("address"));
    Ok((address(from)?, address(to)?))
}

/// Builds the encapsulated packet that arrives on the underlay for end host `number`.
fn encapsulated(number: u32, vid: u16, encap: Encap, ours: MacAddr) -> Result<Vec<u8>, SceneError> {
    let frame = plain(number, Operation::Decapsulate, None)?;
    let vni = Vni::new(FIRST_VNI + u32::from(vid)).map_err(|_| SceneError::Frame("VNI"))?;
    let (local, remote, _) = encap.addresses();
    let ends = ends([remote, local])?;
    let hash = inner::flow_hash(&frame);
    let (protocol, payload) = if encap.is_vxlan() {
        let payload = [&tunnel::vxlan_header(vni, tunnel::Mark::NONE), &frame[..]].concat();
        let ports = (inner::source_port(hash), 4789);
        let datagram = Datagram::build(ends, ports, &payload, !encap.is_v4());
        (PROTOCOL_UDP, datagram.ok_or(SceneError::Frame("datagram"))?)
    } else {
        (PROTOCOL_GRE, [&tunnel::gre_header(vni, tunnel::Mark::NONE), &frame[..]].concat())
    };
    let mut header = ip::Header::new(ends.0, ends.1, protocol, HOP_LIMIT);
    header.flow_label = hash.into();
    let packet = header.packet(&payload).ok_or(SceneError::Frame("outer packet"))?;
    Ok(ethernet::build(ours, NEIGHBOR, &[], header.ether_type(), &packet))
}

/// A tunnel benchmark scenario: a gateway that has learned all MACs, and its prebuilt frames.
#[derive(Debug)]
pub(super) struct Scene {
    rig: Rig,
    sink: Sink,
    /// Frames that are received but not yet forwarded.
    waiting: Vec<FrameBurst<PoolFrame>>,
    /// Prebuilt frames, indexed by [`Operation`].
    frames: [Frames; 2],
    /// The end host numbers in random sending order. The same numbers are used behind the trunk and behind the tunnel.
    order: Box<[u32]>,
    next: usize,
}

impl Scene {
    pub(super) fn new(
        encap: Encap,
        (vlans, macs): (u16, usize),
        isa: Isa,
    ) -> Result<Self, SceneError> {
        let vlans = vlans.clamp(1, 4094);
        let end_hosts = (macs / 2).max(usize::from(vlans));
        let interfaces = ["trunk", "up"].map(String::from);
        let rig = Rig::new(&site(encap, vlans), interfaces, 2 * end_hosts, isa)?;
        let Some(link) = rig.control.tables.underlay.links.first() else {
            return Err(SceneError::Frame("underlay link"));
        };
        let (_, remote) = ends([encap.addresses().0, encap.addresses().1])?;
        let neighbor = rig.control.learner.live().underlay().next_hop((UNDERLAY, None, remote));
        neighbor.set(Some(NEIGHBOR));
        let numbers = || (0..u32::try_from(end_hosts).unwrap_or(u32::MAX)).zip((1..=vlans).cycle());
        let tagged = |(number, vid)| {
            plain(number, Operation::Encapsulate, Some(VlanTag { tpid: Tpid::CTag, tci: vid }))
        };
        let frames = [
            Frames::new(numbers().map(tagged))?,
            Frames::new(numbers().map(|(number, vid)| encapsulated(number, vid, encap, link.mac)))?,
        ];
        let mut scene = Self {
            rig,
            sink: Sink::new(BATCH),
            waiting: (0..BATCH).map(|_| FrameBurst::new()).collect(),
            frames,
            order: rig::shuffled(end_hosts),
            next: 0,
        };
        scene.learn()?;
        Ok(scene)
    }

    /// Sends from every MAC until all are learned.
    fn learn(&mut self) -> Result<(), SceneError> {
        let end_hosts = 2 * self.order.len() as u64;
        let mut now = Duration::ZERO;
        for _ in 0..4 {
            for operation in Operation::ALL {
                self.next = 0;
                for _ in 0..self.order.len().div_ceil(BATCH * BURST) {
                    self.fill(operation);
                    self.forward(operation);
                    now += Duration::from_nanos(1);
                    self.rig.control.learner.poll(now);
                }
            }
            if self.rig.control.learned() == end_hosts {
                self.sink.reset_counters();
                return Ok(());
            }
        }
        Err(SceneError::NotLearned { learned: self.rig.control.learned(), stations: end_hosts })
    }

    #[inline]
    fn fill(&mut self, operation: Operation) {
        self.sink.filled = 0;
        for (burst, home) in self.waiting.iter_mut().zip(&mut self.sink.pool) {
            std::mem::swap(burst, home);
        }
        let frames = &self.frames[operation as usize];
        for frame in self.waiting.iter_mut().flatten() {
            if self.next >= self.order.len() {
                self.next = 0;
            }
            let number = self.order.get(self.next).copied().unwrap_or(0);
            self.next += 1;
            frame.fill(frames.get(usize::try_from(number).unwrap_or(0)));
        }
    }

    #[inline]
    fn forward(&mut self, operation: Operation) {
        self.rig.forwarder.forward(&mut self.sink, operation.ends().0, &mut self.waiting);
    }

    /// Generates a batch for the caller to forward.
    pub(super) fn batch(&mut self, operation: Operation) -> Batch<'_> {
        self.fill(operation);
        let (forwarder, ends) = (&mut self.rig.forwarder, operation.ends());
        Batch { forwarder, bursts: &mut self.waiting, ends, sink: &mut self.sink }
    }

    /// Runs only the forwarder. Callgrind counts the instructions inside functions of this name.
    #[inline(never)]
    fn counted_forwarding(&mut self, operation: Operation) {
        self.forward(operation);
    }

    fn run(&mut self, operation: Operation, bursts: usize) -> Result<Run, SceneError> {
        self.run_by(operation, bursts, Self::forward)
    }

    #[inline]
    fn run_by(
        &mut self,
        operation: Operation,
        bursts: usize,
        forward: impl Fn(&mut Self, Operation),
    ) -> Result<Run, SceneError> {
        let sent = self.sink.sent;
        let batches = bursts.div_ceil(BATCH);
        let mut times = Times::new(batches);
        for _ in 0..batches {
            let begin = fwd::time_stamp();
            self.fill(operation);
            let before = fwd::time_stamp();
            forward(self, operation);
            times.record(begin, before);
        }
        let offered = frames(batches);
        let egress = operation.ends().1.index();
        let (sent, copies) = (self.sink.sent[egress] - sent[egress], self.sink.copies);
        SceneError::check_all_sent(offered, sent, copies)?;
        self.rig.forwarder.is_balanced().then(|| times.run(sent)).ok_or(SceneError::Unbalanced)
    }

    /// Measures the baseline: source and sink without the forwarder.
    fn run_empty(&mut self, operation: Operation, bursts: usize) -> f64 {
        let batches = bursts.div_ceil(BATCH);
        let mut times = Times::new(batches);
        for _ in 0..batches {
            let begin = fwd::time_stamp();
            self.fill(operation);
            let before = fwd::time_stamp();
            for burst in &mut self.waiting {
                self.sink.transmit(operation.ends().0, std::hint::black_box(burst));
            }
            times.record(begin, before);
        }
        times.run(0).whole
    }
}
