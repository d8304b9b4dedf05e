//! Formats a captured frame as one line of text.
//!
//! A sample holds only the start of a frame, and the interesting frames are the malformed ones. So etherparse reads one
//! header at a time, no length field is trusted, and the line ends where the sample does. LLC, SNAP and BPDUs, which
//! etherparse does not support, are decoded here.

mod network;
mod tunnel;

use std::fmt::Write as _;

use etherparse::{EtherType, Ethernet2Header, SingleVlanHeader};

pub use self::tunnel::decapsulate;
use crate::ethernet::MIN_ETHER_TYPE;
use crate::types::MacAddr;

/// Maximum number of tags shown; `...` stands for the rest.
const TAGS_MAX: usize = 4;
/// Maximum number of bytes shown for a frame without an Ethernet header.
const RAW_MAX: usize = 16;

/// Describes a frame as `source > destination tags payload`, in one line of printable ASCII.
///
/// `frame` may be truncated anywhere.
pub fn describe(frame: &[u8]) -> String {
    let Ok((header, rest)) = Ethernet2Header::from_slice(frame) else { return headless(frame) };
    let [source, destination] = [header.source, header.destination].map(MacAddr::new);
    let mut line = format!("{source} > {destination}");
    let payload = match tags(header.ether_type, rest, &mut line) {
        None => "(tag stack cut off)".to_owned(),
        Some((EtherType(length), rest)) if length < MIN_ETHER_TYPE => llc(length, rest),
        Some((ether_type, rest)) => network::describe(ether_type, rest),
    };
    format!("{line} {payload}")
}

fn headless(frame: &[u8]) -> String {
    let mut line = format!("{} bytes, no Ethernet header", frame.len());
    if !frame.is_empty() {
        line.push(':');
    }
    for byte in frame.iter().take(RAW_MAX) {
        _ = write!(line, " {byte:02x}");
    }
    line
}

/// Appends the tag stack to `line` and returns what follows it; `None` if the stack is truncated.
fn tags<'f>(
    mut ether_type: EtherType,
    mut bytes: &'f [u8],
    line: &mut String,
) -> Option<(EtherType, &'f [u8])> {
    for depth in 0..=TAGS_MAX {
        let name = match ether_type {
            EtherType::VLAN_TAGGED_FRAME => "vlan",
            EtherType::PROVIDER_BRIDGING => "s-vlan",
            EtherType(0x9100) => "vlan(0x9100)",
            EtherType(0x9200) => "vlan(0x9200)",
            _ => return Some((ether_type, bytes)),
        };
        if depth == TAGS_MAX {
            break;
        }
        let &[high, low, ..] = bytes else {
            _ = write!(line, " {name} ?");
            return None;
        };
        // The tag is shown even if the type field behind it is missing.
        let tag = SingleVlanHeader::from_bytes([high, low, 0, 0]);
        _ = write!(line, " {name} {}", tag.vlan_id.value());
        if tag.pcp.value() != 0 {
            _ = write!(line, " pcp {}", tag.pcp.value());
        }
        if tag.drop_eligible_indicator {
            line.push_str(" dei");
        }
        let (tag, rest) = SingleVlanHeader::from_slice(bytes).ok()?;
        (ether_type, bytes) = (tag.ether_type, rest);
    }
    line.push_str(" ...");
    None
}

/// Describes the payload after an 802.3 length field: LLC, possibly with SNAP.
fn llc(length: u16, bytes: &[u8]) -> String {
    match bytes {
        [0x42, 0x42, _, rest @ ..] => bpdu(rest),
        [0xaa, 0xaa, 0x03, rest @ ..] => snap(rest),
        [0xff, 0xff, _, ..] => "IPX (raw 802.3)".to_owned(),
        [0xfe, 0xfe, _, ..] => "IS-IS".to_owned(),
        [dsap, ssap, _, ..] => format!("LLC dsap 0x{dsap:02x} ssap 0x{ssap:02x}"),
        _ => format!("length {length} (LLC cut off)"),
    }
}

fn snap(bytes: &[u8]) -> String {
    const CISCO: [u8; 3] = [0, 0, 0x0c];
    let &[a, b, c, high, low, ref rest @ ..] = bytes else { return "SNAP (cut off)".to_owned() };
    match ([a, b, c], u16::from_be_bytes([high, low])) {
        (CISCO, 0x010b) => format!("PVST+ {}", bpdu(rest)),
        (CISCO, 0x2000) => "CDP".to_owned(),
        (CISCO, 0x2003) => "VTP".to_owned(),
        (CISCO, 0x2004) => "DTP".to_owned(),
        (CISCO, 0x0111) => "UDLD".to_owned(),
        (CISCO, 0x0104) => "PAgP".to_owned(),
        ([0, 0, 0], protocol) => format!("SNAP {}", network::describe(EtherType(protocol), rest)),
        (_, protocol) => format!("SNAP oui {a:02x}{b:02x}{c:02x} protocol 0x{protocol:04x}"),
    }
}

/// Describes a BPDU's kind and whether it signals a topology change (IEEE 802.1D, 9.3).
fn bpdu(bytes: &[u8]) -> String {
    let [_, _, version, kind, rest @ ..] = bytes else { return "BPDU (cut off)".to_owned() };
    let name = match (version, kind) {
        (_, 0x80) => return "BPDU TCN".to_owned(),
        (0, 0) => "STP".to_owned(),
        (2, 2) => "RSTP".to_owned(),
        (3, 2) => "MSTP".to_owned(),
        _ => format!("version {version} type 0x{kind:02x}"),
    };
    let change = rest.first().is_some_and(|flags| flags & 1 != 0);
    format!("BPDU {name}{}", if change { " topology change" } else { "" })
}

#[cfg(test)]
mod tests;
