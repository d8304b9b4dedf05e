//! Spanning tree frames: STP, RSTP, MSTP, and PVST+ in both versions.
//!
//! Offsets below count from the first byte after the LLC (and SNAP) header:
//!
//! ```text
//! 0 protocol 0 | 2 version | 3 type | 4 flags | 5 root id 8 | 13 root path cost 4 | 17 bridge id 8
//! 25 port id 2 | 27 message age, max age, hello, forward delay 2 each | 35 version 1 length
//! 36 version 3 length 2 | 38 MST configuration 51 | 89 internal cost 4 | 93 bridge id 8 | 101 hops
//! 102 per-instance records of 16, each with its flags first
//! ```

mod flags;

use std::fmt;
use std::time::Duration;

pub use self::flags::{PortFlags, TreeFlags};
use super::bytes::{array, u16_at, u32_at};
use super::ethernet::{Header, MIN_ETHER_TYPE};
use super::reserved::{self, ReservedClass};
use crate::types::{MacAddr, VlanId};

const LLC: [u8; 3] = [0x42, 0x42, 0x03];
const SNAP_LEN: usize = 8;
const CONFIG_LEN: usize = 35;
const PVID_TLV_OFFSET: usize = 36;

/// The spanning tree protocol version of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The original protocol (IEEE 802.1D-1998): configuration and topology change notification.
    Stp,
    /// Rapid spanning tree.
    Rstp,
    /// Multiple spanning trees, or a later version (such as 4, shortest path bridging) that begins
    /// the same way.
    Mstp,
}

/// The root or the sender of a spanning tree message: priority and address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BridgeIdentifier(pub u64);

impl BridgeIdentifier {
    /// The bridge's address, without its priority.
    pub fn address(self) -> MacAddr {
        MacAddr::from_u64(self.0 & 0xffff_ffff_ffff)
    }
}

impl fmt::Display for BridgeIdentifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0 >> 48, self.address())
    }
}

/// The priority vector and timers of a configuration BPDU of any version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeVector {
    /// The root bridge according to the sender.
    pub root: BridgeIdentifier,
    /// The sender's path cost to the root.
    pub root_path_cost: u32,
    /// The sending bridge. An MST region poses as one bridge, its regional root.
    pub bridge: BridgeIdentifier,
    /// The path cost and the sending bridge inside an MST region. In other versions, 0 and `bridge`.
    pub internal: (u32, BridgeIdentifier),
    /// The sender's port ID.
    pub port: u16,
    pub flags: TreeFlags,
    pub hello_time: Duration,
    pub forward_delay: Duration,
}

impl TreeVector {
    /// Whether this port wins the designated role against `other` in the common tree (IEEE 802.1Q, 13.10).
    pub fn is_superior_to(&self, other: &Self) -> bool {
        let priority = |it: &Self| (it.root, it.root_path_cost, it.bridge, it.internal, it.port);
        priority(self) < priority(other)
    }
}

/// A spanning tree message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bpdu {
    /// The protocol version.
    pub version: Version,
    /// `Some` for per-VLAN spanning tree (PVST+). The inner value is the VLAN named in the BPDU, which a sender may
    /// omit.
    pub per_vlan: Option<Option<VlanId>>,
    /// Whether it signals a topology change: the TC flag, also of any instance, or a topology change
    /// notification.
    pub topology_change: bool,
    /// The priority vector; `None` in a topology change notification.
    pub tree: Option<TreeVector>,
}

/// Errors from parsing a BPDU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BpduError {
    /// The destination is not a spanning tree address.
    #[error("the destination is not a spanning tree address")]
    Destination,
    /// The LLC header is missing or is not that of spanning tree.
    #[error("no spanning tree LLC or SNAP header after the addresses")]
    Llc,
    /// The message is truncated.
    #[error("the BPDU of {len} bytes is truncated")]
    Truncated {
        /// Length of the message in bytes.
        len: usize,
    },
    /// The protocol or message type is unknown.
    #[error("unknown protocol {protocol:#06x} or type {kind:#04x}")]
    Unknown {
        /// Protocol identifier.
        protocol: u16,
        /// Message type.
        kind: u8,
    },
}

impl Bpdu {
    /// Parses a frame sent to a spanning tree address. Padding beyond the 802.3 length is ignored.
    pub fn parse(frame: &[u8], header: &Header) -> Result<Self, BpduError> {
        let class = reserved::classify(frame, header).ok_or(BpduError::Destination)?;
        let after_tags = header.payload_offset();
        let length = header.type_or_length;
        let end = after_tags.saturating_add(usize::from(length)).min(frame.len());
        let (start, per_vlan) = match class {
            ReservedClass::Pvst => (after_tags + SNAP_LEN, true),
            ReservedClass::LinkLocal(0x0 | 0x8) => {
                if length >= MIN_ETHER_TYPE || array(frame, after_tags) != Some(LLC) {
                    return Err(BpduError::Llc);
                }
                (after_tags + LLC.len(), false)
            }
            _ => return Err(BpduError::Destination),
        };
        let message = frame.get(start..end).ok_or(BpduError::Truncated { len: 0 })?;
        let mut bpdu = Self::parse_message(message)?;
        if per_vlan {
            bpdu.per_vlan = Some(pvid(message));
        }
        Ok(bpdu)
    }

    /// The VLAN that a PVST+ BPDU applies to: the frame's tag, else the VLAN named in the BPDU, else the trunk's
    /// `native` VLAN. `None` means all VLANs, or an unknown one.
    pub fn vlan(&self, header: &Header, native: Option<VlanId>) -> Option<VlanId> {
        let named = self.per_vlan?;
        tagged(header).or(named).or(native)
    }

    /// The VLAN that a PVST+ BPDU was sent in and the one that it arrived in, if they differ.
    pub fn inconsistency(
        &self,
        header: &Header,
        native: Option<VlanId>,
    ) -> Option<(VlanId, VlanId)> {
        let named = self.per_vlan??;
        let arrived = tagged(header).or(native)?;
        (named != arrived).then_some((named, arrived))
    }

    fn parse_message(message: &[u8]) -> Result<Self, BpduError> {
        let truncated = BpduError::Truncated { len: message.len() };
        let protocol = u16_at(message, 0).ok_or(truncated)?;
        let [version, kind] = array(message, 2).ok_or(truncated)?;
        if protocol != 0 || !matches!(kind, 0x00 | 0x02 | 0x80) {
            return Err(BpduError::Unknown { protocol, kind });
        }
        if kind == 0x80 {
            let version = Version::Stp;
            return Ok(Self { version, per_vlan: None, topology_change: true, tree: None });
        }
        if message.len() < CONFIG_LEN {
            return Err(truncated);
        }
        let [flags] = array(message, 4).ok_or(truncated)?;
        let identifier = |offset| array(message, offset).map(u64::from_be_bytes);
        let time =
            |offset| u16_at(message, offset).map(|raw| Duration::from_secs(raw.into()) / 256);
        let version = match (version, kind) {
            (_, 0x00) => Version::Stp,
            (0..=2, _) => Version::Rstp,
            _ => Version::Mstp,
        };
        let mst = if version == Version::Mstp { message } else { &[] };
        let bridge = BridgeIdentifier(identifier(17).ok_or(truncated)?);
        let tree = TreeVector {
            root: BridgeIdentifier(identifier(5).ok_or(truncated)?),
            root_path_cost: u32_at(message, 13).ok_or(truncated)?,
            bridge,
            internal: u32_at(mst, 89)
                .zip(identifier(93).map(BridgeIdentifier))
                .unwrap_or((0, bridge)),
            port: u16_at(message, 25).ok_or(truncated)?,
            flags: match version {
                Version::Stp => TreeFlags::classic(flags),
                Version::Rstp => TreeFlags::rapid(flags),
                Version::Mstp => TreeFlags::multiple(flags, message),
            },
            hello_time: time(31).ok_or(truncated)?,
            forward_delay: time(33).ok_or(truncated)?,
        };
        let topology_change = tree.flags.in_any(PortFlags::has_topology_change);
        Ok(Self { version, per_vlan: None, topology_change, tree: Some(tree) })
    }
}

/// Sets the topology change flag of each tree in a rapid BPDU. Any other frame stays as it is.
pub fn signal_topology_change(frame: &mut [u8]) {
    let Ok(header) = Header::parse(frame) else { return };
    let Ok(Bpdu { version: Version::Rstp | Version::Mstp, per_vlan, tree: Some(tree), .. }) =
        Bpdu::parse(frame, &header)
    else {
        return;
    };
    let start = header.payload_offset() + if per_vlan.is_some() { SNAP_LEN } else { LLC.len() };
    let end = (header.payload_offset() + usize::from(header.type_or_length)).min(frame.len());
    if let Some(message) = frame.get_mut(start..end) {
        flags::set_topology_change(message, tree.flags.has_instances());
    }
}

fn tagged(header: &Header) -> Option<VlanId> {
    header.outer_vid_raw().and_then(|raw| VlanId::new(raw).ok())
}

/// Reads the originating VLAN from the TLV after a PVST+ BPDU: type 0, length 2, VID. In both versions the TLV starts
/// at offset 36.
fn pvid(message: &[u8]) -> Option<VlanId> {
    let kind = u16_at(message, PVID_TLV_OFFSET)?;
    let length = u16_at(message, PVID_TLV_OFFSET + 2)?;
    let vid = u16_at(message, PVID_TLV_OFFSET + 4)?;
    (kind == 0 && length == 2).then(|| VlanId::new(vid).ok()).flatten()
}
