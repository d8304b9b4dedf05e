//! The generator's tunnels and streams for a case. The addresses are those of `perf/devices/lib.sh`.

use std::fmt::Write as _;

use super::case::{Case, Underlay, Variant, Work, name};
use super::device::{Device, Role};

/// The generator's interfaces: the trunk, the other side, and a second uplink.
pub(super) const ENDS: [&str; 3] = ["near", "far", "far2"];

/// The fraction of long frames whose payload is written and verified. Doing so for all would make the generator the
/// bottleneck: it would touch 24 cache lines per frame, and a zero-copy device only one.
const PAYLOADS: f64 = 0.01;

/// The fraction of the batches that are verified in full, where a case has more than the plain parameters. Verifying
/// all takes a core longer than Sluice takes to forward them.
const VERIFIED: f64 = 0.125;

/// Returns the interfaces that a case uses.
pub(super) fn ends(case: Case) -> &'static [&'static str] {
    if case.has_two_uplinks() { &ENDS } else { &ENDS[..2] }
}

/// Builds the profile as TOML. A device that leaves frames unchanged gets tagged frames in place of tunnel packets.
pub(super) fn build(device: &Device, case: Case, passes: u32) -> String {
    let has_tunnel = case.work.has_tunnel() && !device.keeps_tags;
    let mut text = if has_tunnel { tunnels(case) } else { String::new() };
    // Each end is its interface name, its VLANs, and the bytes that its tag adds.
    let vids = format!("{}-{}", Work::FIRST_VID, Work::FIRST_VID + case.vlans() - 1);
    let near = (ENDS[0], vids.as_str(), 4);
    let far = match case.work {
        _ if has_tunnel => (ENDS[1], vids.as_str(), 0),
        Work::Access | Work::Vhost | Work::Mlag if passes % 2 == 1 && !device.keeps_tags => {
            (ENDS[1], "untagged", 0)
        }
        _ => (ENDS[1], vids.as_str(), 4),
    };
    let directions = match case.work {
        Work::Encap | Work::Flood => &[(near, far)][..],
        Work::Decap => &[(far, near)],
        _ => &[(near, far), (far, near)],
    };
    let stations = (case.macs / passes / 2).max(1);
    let (inner, broadcast) = (name(&case.variant.inner), u8::from(case.work == Work::Flood));
    let verified = if case.variant == Variant::PLAIN { 1.0 } else { VERIFIED };
    let order = if case.variant.trains { "trains" } else { "random" };
    for ((from, vlan, tag), (to, arrives, _)) in directions {
        let octets: Vec<u32> = case.lengths().map(|len| len + tag).collect();
        let _ = writeln!(
            text,
            "[streams.{from}]\nfrom = '{from}'\nto = '{to}'\nvlan = '{vlan}'\narrives = '{arrives}'\n\
             octets = {}\npayloads = {PAYLOADS}\nstations = {stations}\norder = '{order}'\n\
             inner = '{inner}'\nbroadcast = {broadcast}.0\nverified = {verified:.3}",
            toml::Value::from(octets)
        );
        if device.part == Role::Macswap {
            // Frames between equal addresses pass the verification after a swap.
            text.push_str("source = '02:00:00:00:00:01'\ndestination = '02:00:00:00:00:01'\n");
        }
        if case.has_two_uplinks() && *to == ENDS[1] {
            let _ = writeln!(text, "also_to = '{}'", ENDS[2]);
        }
    }
    text
}

fn tunnels(case: Case) -> String {
    let variant = case.variant;
    let (links, first_peer) = match variant.underlay {
        Underlay::Ipv4 => (&["192.0.2."][..], "198.18.0.1"),
        Underlay::TwoUplinks => (&["192.0.2.", "198.51.100."][..], "198.18.0.1"),
        Underlay::Ipv6 => (&["2001:db8::"][..], "2001:db8:1::1"),
    };
    let mut text = String::new();
    for (end, link) in ENDS[1..].iter().zip(links) {
        let _ = writeln!(
            text,
            "[tunnels.{end}]\nkind = 'vxlan'\nlocal = '{link}2'\nremote = '{link}1'"
        );
        if variant.checksums {
            text.push_str("udp_checksum = 'computed'\n");
        }
        if case.is_routed() {
            let _ = writeln!(
                text,
                "remote_vtep = '{}1'\nfirst_peer = '{first_peer}'\npeers = {}\npeers_per_vni = {}",
                links[0],
                variant.peers,
                variant.peers_per_vni()
            );
        }
    }
    text
}
