//! The link layer discovery protocol (LLDP, IEEE 802.1AB).
//!
//! A message is a list of TLVs: 7 bits type, 9 bits length, value. Type 0 ends it.

use std::net::IpAddr;
use std::time::Duration;

use super::bytes::u16_at;
use super::ethernet::Header;
use super::reserved;

mod advertisement;

pub use advertisement::{Advertisement, NamedVlan};

/// The `EtherType` of LLDP.
pub const ETHER_TYPE: u16 = 0x88cc;

/// Maximum number of management addresses kept per neighbour.
const ADDRESSES_MAX: usize = 8;

/// Names of the system capability bits, starting at the lowest.
const CAPABILITIES: [&str; 11] = [
    "other", "repeater", "bridge", "wlan", "router", "phone", "docsis", "station", "c-vlan",
    "s-vlan", "tpmr",
];

/// An LLDP chassis ID or port ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identifier {
    /// The subtype, which gives the kind of ID.
    pub subtype: u8,
    /// The ID as text: a MAC or IP address in the usual notation, or a string with unprintable characters replaced.
    pub text: String,
}

/// The information in a neighbour's LLDPDU.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Neighbor {
    /// The neighbour's chassis ID.
    pub chassis: Identifier,
    /// The ID of the neighbour's port on this link.
    pub port: Identifier,
    /// Validity period of this information; 0 withdraws it.
    pub time_to_live: Duration,
    /// The port's description.
    pub port_description: Option<String>,
    /// The neighbour's system name.
    pub system_name: Option<String>,
    /// The neighbour's system description.
    pub system_description: Option<String>,
    /// Bit mask of the enabled capabilities; see [`Neighbor::capability_names`].
    pub capabilities: u16,
    /// The first eight management IP addresses.
    pub management_addresses: Vec<IpAddr>,
    /// The port VLAN ID: the VLAN of the port's untagged frames.
    pub native_vid: Option<u16>,
    /// The port's maximum frame size, in bytes.
    pub max_frame_len: Option<u16>,
}

/// Errors from parsing an LLDP frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LldpError {
    /// The destination or the `EtherType` is not that of LLDP.
    #[error("not an LLDP frame")]
    NotLldp,
    /// A TLV is longer than the frame.
    #[error("a TLV of type {kind} is longer than the rest of the frame")]
    Truncated {
        /// The type of the TLV.
        kind: u8,
    },
    /// One of the three mandatory TLVs is missing, out of order or empty.
    #[error("the mandatory TLV {expected} is missing, out of place or empty")]
    Mandatory {
        /// The name of the expected TLV.
        expected: &'static str,
    },
}

impl Neighbor {
    /// Reads an LLDP frame. Optional TLVs that are unknown or malformed are skipped.
    pub fn parse(frame: &[u8], header: &Header) -> Result<Self, LldpError> {
        if header.destination != reserved::LLDP || header.type_or_length != ETHER_TYPE {
            return Err(LldpError::NotLldp);
        }
        let mut rest = frame.get(header.payload_offset()..).unwrap_or_default();
        let mut next = |expected_kind, expected| {
            let (kind, value) = take_tlv(&mut rest)?;
            if kind == expected_kind { Ok(value) } else { Err(LldpError::Mandatory { expected }) }
        };
        let chassis = identifier(next(1, "chassis id")?, "chassis id", 4, 5)?;
        let port = identifier(next(2, "port id")?, "port id", 3, 4)?;
        let seconds = u16_at(next(3, "time to live")?, 0)
            .ok_or(LldpError::Mandatory { expected: "time to live" })?;
        let mut neighbor = Self {
            chassis,
            port,
            time_to_live: Duration::from_secs(seconds.into()),
            port_description: None,
            system_name: None,
            system_description: None,
            capabilities: 0,
            management_addresses: Vec::new(),
            native_vid: None,
            max_frame_len: None,
        };
        // Some senders leave the end TLV out and rely on the end of the frame.
        while !rest.is_empty() {
            let (kind, value) = take_tlv(&mut rest)?;
            match kind {
                0 => break,
                4 => neighbor.port_description = Some(printable(value)),
                5 => neighbor.system_name = Some(printable(value)),
                6 => neighbor.system_description = Some(printable(value)),
                7 => neighbor.capabilities = u16_at(value, 2).unwrap_or(0),
                8 if neighbor.management_addresses.len() < ADDRESSES_MAX => {
                    neighbor.management_addresses.extend(management_address(value));
                }
                127 => neighbor.read_organisation_tlv(value),
                _ => {}
            }
        }
        Ok(neighbor)
    }

    /// The names of the enabled capabilities.
    pub fn capability_names(&self) -> impl Iterator<Item = &'static str> + use<> {
        let bits = self.capabilities;
        let all = CAPABILITIES.into_iter().enumerate();
        all.filter(move |(bit, _)| bits & (1 << *bit) != 0).map(|(_, name)| name)
    }

    /// Parses an organisationally specific TLV. `value` begins with the OUI of IEEE 802.1 or 802.3, and a subtype.
    fn read_organisation_tlv(&mut self, value: &[u8]) {
        match value {
            [0x00, 0x80, 0xc2, 1, ..] => self.native_vid = u16_at(value, 4).filter(|vid| *vid != 0),
            [0x00, 0x12, 0x0f, 4, ..] => self.max_frame_len = u16_at(value, 4),
            _ => {}
        }
    }
}

/// Parses a management address TLV. `value` begins with a length, the address family (RFC 3232) and the address.
fn management_address(value: &[u8]) -> Option<IpAddr> {
    match value {
        [5, 1, address @ ..] => address.first_chunk::<4>().map(|address| IpAddr::from(*address)),
        [17, 2, address @ ..] => address.first_chunk::<16>().map(|address| IpAddr::from(*address)),
        _ => None,
    }
}

fn take_tlv<'a>(rest: &mut &'a [u8]) -> Result<(u8, &'a [u8]), LldpError> {
    let word = u16_at(rest, 0).ok_or(LldpError::Truncated { kind: 0 })?;
    let [high, _] = word.to_be_bytes();
    let kind = high >> 1;
    let end = 2 + usize::from(word & 0x01ff);
    let value = rest.get(2..end).ok_or(LldpError::Truncated { kind })?;
    *rest = rest.get(end..).unwrap_or_default();
    Ok((kind, value))
}

fn identifier(
    value: &[u8],
    expected: &'static str,
    mac_subtype: u8,
    address_subtype: u8,
) -> Result<Identifier, LldpError> {
    let Some((&subtype, name)) = value.split_first().filter(|(_, name)| !name.is_empty()) else {
        return Err(LldpError::Mandatory { expected });
    };
    let text = match name {
        &[a, b, c, d, e, f] if subtype == mac_subtype => {
            crate::types::MacAddr::new([a, b, c, d, e, f]).to_string()
        }
        // The address family number 1 is IPv4 (RFC 3232).
        &[1, a, b, c, d] if subtype == address_subtype => format!("{a}.{b}.{c}.{d}"),
        name => printable(name),
    };
    Ok(Identifier { subtype, text })
}

fn printable(value: &[u8]) -> String {
    String::from_utf8_lossy(value)
        .trim_end_matches('\0')
        .chars()
        .map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c })
        .collect()
}
