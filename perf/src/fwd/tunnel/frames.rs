//! The prebuilt frames of a tunnel benchmark.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::types::{MacAddr, Tpid, VlanTag, Vni};
use wire::ip::{self, Datagram, HOP_LIMIT, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::{ethernet, inner, tunnel};

use super::setup::{Checksums, FIRST_VNI, Pair, Setup, Sizes};
use crate::fwd::SceneError;

/// MAC of every underlay next hop.
pub(super) const NEIGHBOR: MacAddr = MacAddr::from_u64(0x0200_0000_fe01);
const IMIX: [usize; 12] = [64, 570, 64, 64, 570, 64, 1518, 64, 570, 64, 64, 570];

/// One frame for each pair of end hosts, stored contiguously.
#[derive(Debug)]
pub(super) struct Frames {
    /// The offset of each frame, and the end of the last.
    offsets: Vec<usize>,
    bytes: Vec<u8>,
}

impl Frames {
    /// Builds the frames that arrive on the trunk.
    pub(super) fn on_trunk(setup: &Setup) -> Result<Self, SceneError> {
        Self::new(setup.pairs().map(|pair| plain(setup, pair, Side::Trunk)))
    }

    /// Builds the packets that arrive on the uplink whose MAC is `ours`.
    pub(super) fn on_uplink(setup: &Setup, ours: MacAddr) -> Result<Self, SceneError> {
        Self::new(setup.pairs().map(|pair| encapsulated(setup, pair, ours)))
    }

    fn new(frames: impl Iterator<Item = Result<Vec<u8>, SceneError>>) -> Result<Self, SceneError> {
        let (mut offsets, mut bytes) = (vec![0], Vec::new());
        for frame in frames {
            bytes.extend(frame?);
            offsets.push(bytes.len());
        }
        Ok(Self { offsets, bytes })
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> &[u8] {
        &self.bytes[self.offsets[index]..self.offsets[index + 1]]
    }
}

/// The location of an end host. The value is the first byte of its MAC and the last of its IP address.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Trunk = 2,
    Peer = 6,
}

/// Builds a frame with a UDP packet from the end host on side `from` to its partner. It is tagged on the trunk.
fn plain(setup: &Setup, pair: Pair, from: Side) -> Result<Vec<u8>, SceneError> {
    let (to, tag) = match from {
        Side::Trunk => (Side::Peer, Some(VlanTag { tpid: Tpid::CTag, tci: pair.vid })),
        Side::Peer => (Side::Trunk, None),
    };
    let is_v6 = setup.is_dual_stack && pair.number % 2 == 1;
    let mac = |side: Side| MacAddr::from_u64((side as u64) << 40 | u64::from(pair.number));
    let address = |side: Side| -> IpAddr {
        let host = (pair.number & 0xffff) << 8 | side as u32;
        if is_v6 {
            Ipv6Addr::from_bits(0xfd << 120 | u128::from(host)).into()
        } else {
            Ipv4Addr::from_bits(10 << 24 | host).into()
        }
    };
    let tagged_len = match setup.sizes {
        Sizes::Fixed(len) => len,
        // Halved, so that both IP versions get every length.
        Sizes::Imix => IMIX[pair.number as usize / 2 % IMIX.len()],
    };
    let headers = 18 + if is_v6 { 40 } else { 20 } + 8;
    let payload = vec![0x5a; tagged_len.saturating_sub(headers)];
    let ends = (address(from), address(to));
    let header = ip::Header::new(ends.0, ends.1, PROTOCOL_UDP, HOP_LIMIT);
    let packet = Datagram::build(ends, (7000, 7000), &payload, true)
        .and_then(|datagram| header.packet(&datagram))
        .ok_or(SceneError::Frame("inner packet"))?;
    Ok(ethernet::build(mac(to), mac(from), tag.as_slice(), header.ether_type(), &packet))
}

fn encapsulated(setup: &Setup, pair: Pair, ours: MacAddr) -> Result<Vec<u8>, SceneError> {
    let frame = plain(setup, pair, Side::Peer)?;
    let vni = Vni::new(FIRST_VNI + u32::from(pair.vid)).map_err(|_| SceneError::Frame("VNI"))?;
    let ends = (setup.remote(pair.peer), setup.local());
    let hash = inner::flow_hash(&frame);
    let (protocol, payload) = if setup.encap.is_vxlan() {
        let payload = [&tunnel::vxlan_header(vni, tunnel::Mark::NONE), &frame[..]].concat();
        let ports = (inner::source_port(hash), 4789);
        let has_checksum = setup.checksums != Checksums::None || !setup.encap.is_v4();
        let datagram = Datagram::build(ends, ports, &payload, has_checksum);
        (PROTOCOL_UDP, datagram.ok_or(SceneError::Frame("datagram"))?)
    } else {
        (PROTOCOL_GRE, [&tunnel::gre_header(vni, tunnel::Mark::NONE), &frame[..]].concat())
    };
    let mut header = ip::Header::new(ends.0, ends.1, protocol, HOP_LIMIT);
    header.flow_label = hash.into();
    let packet = header.packet(&payload).ok_or(SceneError::Frame("outer packet"))?;
    Ok(ethernet::build(ours, NEIGHBOR, &[], header.ether_type(), &packet))
}
