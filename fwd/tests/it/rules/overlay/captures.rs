//! Replays captured tunnel packets on the underlay. Each must be decapsulated or dropped with one reason, and at most
//! its inner source may be learned.
//!
//! `SLUICE_CORPUS` names the folder of captures. A few built-in packets are always replayed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::catalog::reason::{DropReason, Stage};
use bridge_model::topology::{Topology, TunnelKind};
use bridge_model::types::{MacAddr, Vni};
use oracle::Outcome;
use wire::ethernet::Header;
use wire::ip::{Datagram, Packet};

use super::{INTERFACES, gre, vxlan};
use crate::captures;
use crate::rules::world::{Frame, World, frame, topology, view};

/// The endpoints and tunnel parameters of a possible tunnel packet.
struct Ends {
    to_mac: [u8; 6],
    from: IpAddr,
    to: IpAddr,
    kind: TunnelKind,
    port: u16,
    vni: u32,
}

fn ends(bytes: &[u8]) -> Option<Ends> {
    let header = Header::parse(bytes).ok()?;
    let packet = Packet::parse(header.type_or_length, &bytes[header.payload_offset()..])?.ok()?;
    let number =
        |at: usize| packet.payload.get(at..at + 4)?.try_into().ok().map(u32::from_be_bytes);
    let (kind, port, vni) = match packet.protocol {
        17 => {
            let datagram = Datagram::parse(packet.payload)?;
            (TunnelKind::Vxlan, datagram.destination, number(12)? >> 8)
        }
        47 => (TunnelKind::Gre, 4789, number(4)?),
        _ => return None,
    };
    let (from, to) = (packet.source, packet.destination);
    Some(Ends { to_mac: bytes[..6].try_into().unwrap(), from, to, kind, port, vni })
}

/// Builds a site that accepts a captured packet: its host is the packet's destination, the sender is an external VTEP,
/// and the VNI and UDP port are the packet's (some captures do not use 4789). If the packet's VNI is invalid, the site
/// uses VNI 77.
fn site_for(ends: &Ends) -> Option<Topology> {
    let kind = ends.kind.name();
    let port = if ends.kind == TunnelKind::Vxlan {
        format!("udpPort: {}, udpChecksum: zero,", ends.port)
    } else {
        String::new()
    };
    let (host, prefix) = (ends.to, if ends.to.is_ipv4() { 24 } else { 64 });
    let vni = Vni::new(ends.vni).map_or(77, Vni::get);
    let text = format!(
        "
hosts: [{{name: h, vtep: \"{host}\", underlay: [{{interface: up0, addresses: [\"{host}/{prefix}\"]}}]}}]
bridges: [{{name: web, vni: {vni}}}]
accessPorts:
- {{name: p1, bridge: web, host: h, interface: vm1}}
- {{name: p2, bridge: web, host: h, interface: vm2}}
tunnelZones: [{{name: z, kind: {kind}, {port} hosts: [h], bfd: off}}]
tunnels: [{{name: far, zone: z, remote: \"{}\", bridges: [web]}}]
",
        ends.from
    );
    // Parsing fails if the packet's addresses are not valid host addresses.
    bridge_model::site::parse("capture.yaml", &text).ok()
}

/// Replays each packet on a host configured to accept it. Returns how often each outcome was seen.
fn replay(frames: &[Vec<u8>]) -> BTreeMap<String, usize> {
    let mut outcomes: BTreeMap<String, usize> = BTreeMap::new();
    let mut worlds: BTreeMap<String, World> = BTreeMap::new();
    for bytes in frames {
        let found = ends(bytes);
        let site = found.as_ref().and_then(site_for);
        let text =
            site.as_ref().map_or_else(|| super::SITE.to_owned(), bridge_model::site::to_yaml);
        let to_mac = found.as_ref().map_or([6, 0, 0, 0, 0, 5], |ends| ends.to_mac);
        let world = worlds.entry(format!("{to_mac:?}{text}")).or_insert_with(|| {
            let mut view = view(&INTERFACES);
            for interface in &mut view.interfaces {
                interface.mtu = 9600;
            }
            view.interfaces[5].mac = MacAddr::new(to_mac);
            World::with(topology(&text), view)
        });
        let before: BTreeSet<_> = world.pair.oracle.learned().into_iter().collect();
        let outcome = world.send("up0", &Frame { bytes: bytes.clone() });
        let after: BTreeSet<_> = world.pair.oracle.learned().into_iter().collect();
        let (key, may_teach) = match &outcome {
            Outcome::Sent { .. } => ("sent".to_owned(), true),
            Outcome::Answered(_) => ("answered".to_owned(), true),
            Outcome::Consumed(reason) => (reason.to_string(), false),
            Outcome::Dropped(reason) => {
                let is_out = matches!(reason.stage(), Stage::Forward | Stage::Transmit);
                (reason.to_string(), is_out && !is_tunnel_stage(*reason))
            }
        };
        assert!(may_teach || before == after, "{outcome:?} of {bytes:02x?}");
        assert!(after.difference(&before).count() <= 1, "{bytes:02x?}");
        *outcomes.entry(key).or_default() += 1;
    }
    outcomes
}

fn is_tunnel_stage(reason: DropReason) -> bool {
    reason.stage() == Stage::Tunnel
}

#[test]
fn builtin_tunnel_packets_are_decapsulated_or_dropped() {
    let inner = frame("B", "*");
    let mut frames = vec![
        vxlan("192.0.2.2", 5001, &inner).bytes,
        vxlan("2001:db8::2", 5001, &inner).bytes,
        gre("192.0.2.4", 77, &inner).bytes,
    ];
    for at in [14, 24, 38, 42] {
        let mut broken = frames[0].clone();
        broken[at] ^= 0x48;
        frames.push(broken);
    }
    let outcomes = replay(&frames);
    assert_eq!(outcomes.get("sent"), Some(&3), "{outcomes:?}");
    for expected in ["tunnel_bad_header", "tunnel_bad_checksum"] {
        assert!(outcomes.contains_key(expected), "{expected}: {outcomes:?}");
    }
}

#[test]
#[ignore = "needs captures: SLUICE_CORPUS=FOLDER ./scripts/test --rust"]
fn captured_tunnel_packets_are_decapsulated_or_dropped() {
    // The other captures are replayed as end host traffic in `corpus`.
    let tunnels = captures::all().into_iter().filter(|(path, _)| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.contains("vxlan") || name.contains("gre")
    });
    let mut total: BTreeMap<String, usize> = BTreeMap::new();
    for (path, frames) in tunnels {
        let outcomes = replay(&frames);
        println!("{}: {outcomes:?}", path.display());
        for (outcome, count) in outcomes {
            *total.entry(outcome).or_default() += count;
        }
    }
    println!("in all: {total:?}");
    // Decapsulated frames are either sent, or hairpins to a MAC behind the same peer.
    let count = |outcome| total.get(outcome).copied().unwrap_or_default();
    assert!(count("sent") >= 40 && count("hairpin") >= 100, "{total:?}");
}
