//! What holds for the copies of any frame. These checks share no code with the oracle, so they find a mistake that it and
//! the pipeline have in common.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bridge_model::compile::HostView;
use bridge_model::types::InterfaceId;
use oracle::{Copy, Outcome};
use wire::ethernet::Header;
use wire::ip::{Datagram, IpError, PROTOCOL_IPV6_FRAGMENT, Packet};
use wire::tunnel;

/// The frame as a bridge sees it: the inner frame if it is a tunnel packet for that interface.
fn arrived(view: &HostView, interface: InterfaceId, bytes: &[u8]) -> Vec<u8> {
    let is_group = bytes.first().is_some_and(|byte| byte & 1 != 0);
    let is_ours =
        view.interface(interface).is_some_and(|view| bytes.starts_with(&view.mac.octets()));
    let inner = (is_ours || is_group).then(|| tunnelled(bytes)).flatten();
    inner.map_or(bytes.to_vec(), |(_, _, inner)| inner)
}

/// The peer, VNI and inner frame of a copy, if this host encapsulated it.
pub(crate) fn encapsulated(view: &HostView, copy: &Copy) -> Option<(IpAddr, u32, Vec<u8>)> {
    let own = view.interfaces[copy.interface.index()].mac;
    if copy.bytes[6..12] == own.octets() { tunnelled(&copy.bytes) } else { None }
}

/// Asserts the invariants of every frame: at most one copy per peer and per egress interface and tag stack, none
/// back on the ingress interface and VLAN, and unchanged addresses.
pub(crate) fn check(view: &HostView, interface: InterfaceId, bytes: &[u8], outcome: &Outcome) {
    let Outcome::Sent { copies, refused } = outcome else { return };
    assert!(!copies.is_empty() || refused.len() > 1, "an empty `Sent` for {bytes:02x?}");
    for pair in copies.windows(2) {
        assert_ne!(pair[0], pair[1], "two equal copies of {bytes:02x?}");
    }
    // The addresses of a fragment's inner frame may be in another fragment.
    if is_fragment(bytes) || copies.iter().any(|copy| is_fragment(&copy.bytes)) {
        return;
    }
    let stack = |bytes: &[u8]| {
        let mut rest = &bytes[12..];
        let mut vids = Vec::new();
        while let [0x81, 0x00, a, b, more @ ..] | [0x88, 0xa8, a, b, more @ ..] = rest {
            vids.push(u16::from_be_bytes([a & 0x0f, *b]));
            rest = more;
        }
        vids
    };
    let arrived = arrived(view, interface, bytes);
    let mut peers = BTreeSet::new();
    for copy in copies {
        let is_another;
        // The kernel's own tunnel packets have this host's MAC too.
        let has_new_addresses = copy.bytes[..12] != bytes[..12];
        if has_new_addresses && let Some((peer, _, inner)) = encapsulated(view, copy) {
            is_another = is_redirected(&copy.bytes, &inner);
            let source = if is_another { &arrived } else { bytes };
            assert_eq!(
                &inner[..12],
                &source[..12],
                "{bytes:02x?} changed, or went from tunnel to tunnel"
            );
            assert!(peers.insert(peer), "two copies to {peer}");
        } else {
            // A decapsulated copy is the inner frame, whose tags are unrelated to the outer ones.
            is_another = has_new_addresses;
            let is_inner = arrived.get(..12) == Some(&copy.bytes[..12]);
            assert!(!is_another || is_inner, "the addresses of {bytes:02x?} changed: {copy:02x?}");
        }
        assert!(
            is_another || copy.interface != interface || stack(&copy.bytes) != stack(bytes),
            "{bytes:02x?} returned where it came from"
        );
    }
}

/// Asserts that each copy differs from the frame only in tags and padding. That is not so for a clamped MSS, an ECN mark
/// that is handed on, or fragments.
pub(crate) fn check_payloads(
    view: &HostView,
    interface: InterfaceId,
    bytes: &[u8],
    outcome: &Outcome,
) {
    let Outcome::Sent { copies, .. } = outcome else { return };
    let arrived = arrived(view, interface, bytes);
    for copy in copies {
        let is_intact = match encapsulated(view, copy) {
            Some((_, _, inner)) if is_redirected(&copy.bytes, &inner) => {
                is_intact(&arrived, &inner)
            }
            Some((_, _, inner)) => is_intact(bytes, &inner),
            None => is_intact(bytes, &copy.bytes) || is_intact(&arrived, &copy.bytes),
        };
        assert!(is_intact, "the payload of {bytes:02x?} changed: {copy:02x?}");
    }
}

fn is_fragment(bytes: &[u8]) -> bool {
    let Ok(header) = Header::parse(bytes) else { return false };
    match Packet::parse(header.type_or_length, &bytes[header.payload_offset()..]) {
        Some(Ok(packet)) => packet.protocol == PROTOCOL_IPV6_FRAGMENT,
        other => matches!(other, Some(Err(IpError::Fragment))),
    }
}

/// Parses a tunnel packet into its destination, VNI and inner frame.
fn tunnelled(bytes: &[u8]) -> Option<(IpAddr, u32, Vec<u8>)> {
    let header = Header::parse(bytes).ok()?;
    let packet = Packet::parse(header.type_or_length, &bytes[header.payload_offset()..])?.ok()?;
    let inner = match packet.protocol {
        17 => tunnel::vxlan(Datagram::parse(packet.payload)?.payload).ok()?,
        47 => tunnel::gre(packet.payload).ok()?,
        _ => return None,
    };
    Some((packet.destination, inner.vni, inner.frame.to_vec()))
}

/// Whether the packet has the redirect mark: in the last byte of VXLAN, or the first byte of the GRE key.
fn is_redirected(outer: &[u8], inner: &[u8]) -> bool {
    let key = &outer[..outer.len() - inner.len()];
    matches!(key, [.., 0x08, 0, 0, 0, _, _, _, 0x7f] | [.., 0x65, 0x58, 0x7f, _, _, _])
}

/// Whether two frames are equal after their tags, ignoring zero padding.
fn is_intact(sent: &[u8], copy: &[u8]) -> bool {
    let behind_tags = |bytes: &[u8]| {
        // Padding may complete a truncated tag in the payload, so both frames get some.
        let padded = [bytes, &[0; 3]].concat();
        let mut rest = &padded[12..];
        while let [0x81, 0x00, _, _, more @ ..] | [0x88, 0xa8, _, _, more @ ..] = rest {
            rest = more;
        }
        let end = rest.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        rest[..end].to_vec()
    };
    behind_tags(copy) == behind_tags(sent)
}
