//! The headers between an outer IP header and the inner frame: VXLAN (RFC 7348) and GRE with a key
//! (RFC 2784, RFC 2890).
//!
//! Hosts of one site signal a frame's origin in a byte next to the VNI: see [`Mark`].

use std::fmt;

use super::bytes::{array, u16_at};
use super::checksum::Sum;
use super::ip::{Datagram, PROTOCOL_GRE, PROTOCOL_UDP, Packet};
use crate::types::{SegmentId, Vni};

/// Length of a VXLAN header in bytes.
pub const VXLAN_HEADER_LEN: usize = 8;
/// Length in bytes of a GRE header with only a key.
pub const GRE_HEADER_LEN: usize = 8;
/// The protocol type of Ethernet in GRE (RFC 7637 section 3.2).
pub const GRE_ETHERNET: u16 = 0x6558;
/// The UDP port of Geneve (RFC 8926 section 3.3).
const GENEVE_PORT: u16 = 6081;
/// The VNI of host messages and pseudowires, which no bridge has.
pub const VNI_OF_HOSTS: u32 = 0;
/// Flag I: the VNI is valid.
pub const VXLAN_FLAG_VNI: u8 = 0x08;
/// Flag C of GRE: a checksum is present.
pub const GRE_FLAG_CHECKSUM: u16 = 0x8000;
/// Flag K of GRE: a key is present.
pub const GRE_FLAG_KEY: u16 = 0x2000;
/// Flag S of GRE: a sequence number is present.
pub const GRE_FLAG_SEQUENCE: u16 = 0x1000;
/// Bits of GRE that are ignored on receipt: 6 to 12 (RFC 2784 section 2.3).
const GRE_IGNORED: u16 = 0x03f8;

/// Per-frame metadata between Sluice hosts, in VXLAN's reserved byte after the VNI or the upper byte of the GRE key:
/// `flooded:1 | segment:7`. It is 0 towards external VTEPs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark(pub u8);

impl Mark {
    /// No segment and not flooded.
    pub const NONE: Self = Self(0);
    /// Marks a frame that was redirected by a host whose trunk has failed or stands by, or that received it on an
    /// anycast address. The frame's source MAC is therefore not behind the sending host. No Ethernet segment has this
    /// number. A host also marks its own multicast queries like this, so that their source is not learned.
    ///
    /// No frame is redirected twice. Nor is a flooded frame, which other hosts also have, or a frame from an Ethernet
    /// segment, which could loop back to it.
    pub const REDIRECTED: Self = Self(Self::SEGMENT);
    /// Marks a broadcast that announces a MAC which may have left the sending host. A receiver that knows the MAC
    /// elsewhere drops it. The value is unambiguous, because a redirected broadcast is always marked as flooded too.
    pub const TENTATIVE: Self = Self::REDIRECTED;
    /// Marks a frame from an isolated port. The isolated ports of a bridge count as one segment, to which no frame
    /// returns. In a bridge without them this is the mark of a VLAN link.
    pub const ISOLATED: Self = Self(0x7e);
    /// Both [`Self::ISOLATED`] and [`Self::REDIRECTED`], in a bridge with isolated ports.
    pub const ISOLATED_REDIRECTED: Self = Self(0x7d);
    const FLOODED: u8 = 0x80;
    const SEGMENT: u8 = 0x7f;

    /// The mark of a frame that arrived from `segment`.
    pub const fn from(segment: SegmentId) -> Self {
        Self(segment.0 & Self::SEGMENT)
    }

    /// Returns this mark with the flooded bit set: every host gets a copy.
    #[must_use]
    pub const fn flooded(self) -> Self {
        Self(self.0 | Self::FLOODED)
    }

    /// The segment that the frame arrived from.
    pub const fn segment(self) -> SegmentId {
        SegmentId(self.0 & Self::SEGMENT)
    }

    /// Whether the mark is [`Self::REDIRECTED`], flooded or not.
    pub const fn is_redirected(self) -> bool {
        self.0 & Self::SEGMENT == Self::SEGMENT
    }

    /// Whether the frame was flooded to other hosts too. If so, only the designated forwarder sends it to a shared
    /// Ethernet segment, even if its destination MAC is known there.
    pub const fn is_flooded(self) -> bool {
        self.0 & Self::FLOODED != 0
    }
}

/// Errors from parsing a tunnel header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TunnelError {
    /// The header is truncated, lacks a required flag or has an unknown one.
    #[error("the tunnel header is malformed")]
    Header,
    /// The checksum of GRE is wrong.
    #[error("the GRE checksum is wrong")]
    Checksum,
}

/// A parsed tunnel header and the inner frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inner<'p> {
    /// The raw 24-bit VNI; 0 belongs to no bridge.
    pub vni: u32,
    /// The byte next to the VNI. In packets from an external VTEP, it is ignored in VXLAN, and must be 0 in GRE, where
    /// it is the key's top byte.
    pub mark: Mark,
    /// The inner frame.
    pub frame: &'p [u8],
}

impl Inner<'_> {
    /// The VNI as a validated type; `None` for 0.
    pub fn vni(&self) -> Option<Vni> {
        Vni::new(self.vni).ok()
    }
}

/// Reads the payload of a VXLAN datagram. Flag I is required; other flags and reserved fields are
/// ignored on receipt (RFC 7348 section 5).
pub fn vxlan(bytes: &[u8]) -> Result<Inner<'_>, TunnelError> {
    let head: [u8; VXLAN_HEADER_LEN] = array(bytes, 0).ok_or(TunnelError::Header)?;
    if head[0] & VXLAN_FLAG_VNI == 0 {
        return Err(TunnelError::Header);
    }
    let [high, middle, low, mark] = array(bytes, 4).ok_or(TunnelError::Header)?;
    let vni = u32::from_be_bytes([0, high, middle, low]);
    let frame = bytes.get(VXLAN_HEADER_LEN..).ok_or(TunnelError::Header)?;
    Ok(Inner { vni, mark: Mark(mark), frame })
}

/// Builds a VXLAN header.
pub const fn vxlan_header(vni: Vni, mark: Mark) -> [u8; VXLAN_HEADER_LEN] {
    let [_, high, middle, low] = vni.get().to_be_bytes();
    [VXLAN_FLAG_VNI, 0, 0, 0, high, middle, low, mark.0]
}

/// Reads the payload of a GRE packet. The key is required, checksum and sequence number are optional;
/// a flag of RFC 1701 that changes the header (routing, strict source route), a version other than 0
/// or a payload other than Ethernet is refused.
pub fn gre(bytes: &[u8]) -> Result<Inner<'_>, TunnelError> {
    let flags = u16_at(bytes, 0).ok_or(TunnelError::Header)?;
    let protocol = u16_at(bytes, 2).ok_or(TunnelError::Header)?;
    let known = GRE_FLAG_CHECKSUM | GRE_FLAG_KEY | GRE_FLAG_SEQUENCE | GRE_IGNORED;
    if flags & !known != 0 || flags & GRE_FLAG_KEY == 0 || protocol != GRE_ETHERNET {
        return Err(TunnelError::Header);
    }
    let key_at = if flags & GRE_FLAG_CHECKSUM == 0 { 4 } else { 8 };
    let [mark, high, middle, low] = array(bytes, key_at).ok_or(TunnelError::Header)?;
    let vni = u32::from_be_bytes([0, high, middle, low]);
    let sequence = if flags & GRE_FLAG_SEQUENCE == 0 { 0 } else { 4 };
    let frame = bytes.get(key_at + 4 + sequence..).ok_or(TunnelError::Header)?;
    if flags & GRE_FLAG_CHECKSUM != 0 && !Sum::default().bytes(bytes).is_correct() {
        return Err(TunnelError::Checksum);
    }
    Ok(Inner { vni, mark: Mark(mark), frame })
}

/// Builds a GRE header with a key, and without checksum or sequence number.
pub const fn gre_header(vni: Vni, mark: Mark) -> [u8; GRE_HEADER_LEN] {
    let [_, b, c, d] = vni.get().to_be_bytes();
    let a = mark.0;
    let [flags, _] = GRE_FLAG_KEY.to_be_bytes();
    let [high, low] = GRE_ETHERNET.to_be_bytes();
    [flags, 0, high, low, a, b, c, d]
}

/// The encapsulation that a packet appears to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shape {
    /// VXLAN to this UDP port.
    Vxlan(u16),
    Gre,
    Geneve,
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vxlan(port) => write!(f, "VXLAN to UDP port {port}"),
            Self::Gre => f.write_str("GRE"),
            Self::Geneve => f.write_str("Geneve"),
        }
    }
}

/// Recognises tunnelled Ethernet on any UDP port, to explain a packet that no tunnel takes. GRE without a valid key has
/// no [`Inner`].
pub fn recognize<'p>(packet: &Packet<'p>) -> Option<(Shape, Option<Inner<'p>>)> {
    let carries_ethernet = |header| u16_at(header, 2) == Some(GRE_ETHERNET);
    if packet.protocol == PROTOCOL_GRE {
        return carries_ethernet(packet.payload).then(|| (Shape::Gre, gre(packet.payload).ok()));
    }
    let datagram = Datagram::parse(packet.payload).filter(|_| packet.protocol == PROTOCOL_UDP)?;
    let bytes = datagram.payload;
    let [first, _, _, _, high, middle, low, _] = array(bytes, 0)?;
    if datagram.destination == GENEVE_PORT && carries_ethernet(bytes) {
        let frame = bytes.get(VXLAN_HEADER_LEN + usize::from(first & 0x3f) * 4..)?;
        let vni = u32::from_be_bytes([0, high, middle, low]);
        return Some((Shape::Geneve, Some(Inner { vni, mark: Mark::NONE, frame })));
    }
    // Linux sets the top bit for group policies. Any other flag makes this another protocol.
    (first & 0x7f == VXLAN_FLAG_VNI)
        .then(|| (Shape::Vxlan(datagram.destination), vxlan(bytes).ok()))
}
