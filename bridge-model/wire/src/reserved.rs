//! Reserved destination MACs, whose frames are for bridges themselves rather than for forwarding (forwarding rules
//! section 5).

use super::bytes::array;
use super::ethernet::Header;
use super::ip::ETHER_TYPE_IPV4;
use crate::types::MacAddr;

/// 01:80:c2:00:00:00: IEEE spanning tree of any version.
pub const STP: MacAddr = link_local(0x00);
/// 01:80:c2:00:00:01: PAUSE.
pub const PAUSE: MacAddr = link_local(0x01);
/// 01:80:c2:00:00:02: slow protocols (LACP, marker, OAM).
pub const SLOW_PROTOCOLS: MacAddr = link_local(0x02);
/// 01:80:c2:00:00:0e: LLDP.
pub const LLDP: MacAddr = link_local(0x0e);
/// 01:00:0c:cc:cc:cd: PVST+ and Rapid-PVST+ with SNAP protocol 0x010b.
pub const PVST: MacAddr = MacAddr::new([0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcd]);
/// 01:00:0c:cc:cc:cc: CDP, VTP, DTP, `PAgP`, UDLD.
pub const CDP: MacAddr = MacAddr::new([0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcc]);

/// 03:53:4c:50:52:42, the destination of loop probes: a locally administered group address (IEEE 802 clause 8.4).
/// Bridges flood it like any other group, which loop detection relies on.
pub const PROBE: MacAddr = MacAddr::new([0x03, 0x53, 0x4c, 0x50, 0x52, 0x42]);
/// 02:53:4c:52:46:52, the source of the ARP and ND requests that refresh an address for EVPN. A bridge that learns
/// addresses floods no reply to it.
pub const REFRESH: MacAddr = MacAddr::new([0x02, 0x53, 0x4c, 0x52, 0x46, 0x52]);
/// The `EtherType` of legacy probes, reserved by the IEEE for local experiments (IEEE 802 clause 9.2.3).
pub const PROBE_ETHER_TYPE: u16 = 0x88b5;

/// Vendor control addresses other than [`PVST`] that are dropped, each with its number of wildcard low bits. (Addresses
/// as measured and listed in Open vSwitch's `eth_addr_is_reserved`.)
const VENDOR: [(MacAddr, u32); 7] = [
    (MacAddr::new([0x01, 0x00, 0x0c, 0x00, 0x00, 0x00]), 0), // Cisco ISL
    (MacAddr::new([0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xc0]), 3), // Cisco control addresses ending in :c0 to :c7
    (CDP, 0),
    (MacAddr::new([0x01, 0x00, 0x0c, 0xcd, 0xcd, 0xcd]), 0), // Cisco UplinkFast
    (MacAddr::new([0x00, 0xe0, 0x2b, 0x00, 0x00, 0x00]), 0), // Extreme Discovery Protocol (EDP)
    (MacAddr::new([0x00, 0xe0, 0x2b, 0x00, 0x00, 0x04]), 0), // Extreme EAPS ring protection
    (MacAddr::new([0x00, 0xe0, 0x2b, 0x00, 0x00, 0x06]), 0), // Extreme EAPS ring protection
];

/// The first three bytes of every reserved destination.
const PREFIXES: [u64; 4] = [0x01_80c2, 0x01_000c, 0x00_e02b, 0x03_534c];

/// Whether the MAC in the low 48 bits of `destination` begins like a reserved address. If not, [`classify`] would
/// return `None`.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
#[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
pub fn has_reserved_prefix(destination: u64) -> bool {
    PREFIXES.iter().fold(false, |any, prefix| any | (destination >> 24 == *prefix))
}

const fn link_local(last: u8) -> MacAddr {
    MacAddr::new([0x01, 0x80, 0xc2, 0x00, 0x00, last])
}

/// The class of a frame's reserved destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReservedClass {
    /// An address from 01:80:c2:00:00:00 to :0f. The value is its last byte.
    LinkLocal(u8),
    /// An address from 01:80:c2:00:00:20 to :2f. The value is the low four bits of its last byte.
    Registration(u8),
    /// [`PVST`] with SNAP protocol 0x010b.
    Pvst,
    /// Any other vendor control address, or [`PVST`] with a different payload.
    Vendor,
    /// A frame to [`PROBE`] with the `EtherType` of either probe [envelope](crate::probe::Envelope).
    Probe,
}

/// Classifies a destination by address alone: [`PVST`] is [`ReservedClass::Pvst`] whatever the payload, and likewise
/// for [`PROBE`]. Returns `None` for an ordinary destination.
pub fn classify_destination(destination: MacAddr) -> Option<ReservedClass> {
    let word = destination.to_u64();
    let low = (word & 0x0f) as u8;
    match word >> 4 {
        0x0018_0c20_0000 => Some(ReservedClass::LinkLocal(low)),
        0x0018_0c20_0002 => Some(ReservedClass::Registration(low)),
        _ if destination == PVST => Some(ReservedClass::Pvst),
        _ if destination == PROBE => Some(ReservedClass::Probe),
        _ => VENDOR
            .iter()
            .any(|(address, free)| address.to_u64() >> free == word >> free)
            .then_some(ReservedClass::Vendor),
    }
}

/// Whether the bytes after the addresses and at most one tag of either TPID are those of PVST+: an
/// 802.3 length, LLC aa:aa:03 and SNAP 00:00:0c 01:0b.
pub fn is_pvst_payload(frame: &[u8], header: &Header) -> bool {
    header.inner.is_none()
        && header.type_or_length < super::ethernet::MIN_ETHER_TYPE
        && array(frame, header.payload_offset())
            == Some([0xaa, 0xaa, 0x03, 0x00, 0x00, 0x0c, 0x01, 0x0b])
}

/// Classifies a frame by destination and payload. Returns `None` for an ordinary destination.
pub fn classify(frame: &[u8], header: &Header) -> Option<ReservedClass> {
    match classify_destination(header.destination)? {
        ReservedClass::Pvst if !is_pvst_payload(frame, header) => Some(ReservedClass::Vendor),
        // With any other type, the probe address is an ordinary multicast group.
        ReservedClass::Probe
            if !matches!(header.type_or_length, PROBE_ETHER_TYPE | ETHER_TYPE_IPV4) =>
        {
            None
        }
        class => Some(class),
    }
}

/// Whether a gateway bridge's policy may pass this address from trunk to trunk: 01:80:c2:00:00:0X and :2X, except
/// spanning tree, PAUSE, slow protocols and LLDP.
pub fn is_policy_address(address: MacAddr) -> bool {
    match classify_destination(address) {
        Some(ReservedClass::LinkLocal(low)) => !matches!(low, 0x0 | 0x1 | 0x2 | 0x8 | 0xe),
        Some(ReservedClass::Registration(_)) => true,
        Some(ReservedClass::Pvst | ReservedClass::Vendor | ReservedClass::Probe) | None => false,
    }
}
