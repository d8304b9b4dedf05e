//! Explanations of site validation errors, keyed by the code in brackets after the message.
//!
//! The error message names the objects and the remedy; these texts state the underlying rule.

use super::{Category, Topic};

const SITE_ERRORS: &[(&str, &str)] = &[
    ("syntax", "The text is neither YAML nor JSON."),
    ("document_limit", "The text is nested too deeply, or is too large with its aliases expanded."),
    (
        "unknown_key",
        "A key is unknown. It is refused so that a misspelt key is not silently ignored.",
    ),
    ("missing_key", "A required key is missing."),
    ("value", "A value is of the wrong kind or out of range."),
    ("duplicate", "Two objects of one kind have the same name."),
    ("missing_reference", "An object names another one that does not exist."),
    ("in_use", "An object cannot be removed while another one refers to it."),
    (
        "port_name_taken",
        "A trunk, an access port and a tunnel, or a tunnel and a host, have the same name. They share one namespace, so that a name identifies exactly one of them.",
    ),
    (
        "vni_taken",
        "Two bridges have the same VNI, which would make them one network on the overlay.",
    ),
    ("vtep_taken", "Two VTEPs have the same address."),
    (
        "vlan_taken",
        "A VID is linked both on its own and as the outer VID of a pair of tags. One VID of a gateway bridge leads to one bridge, since a second path for the same frames would be a loop.",
    ),
    (
        "join_needed",
        "A bridge has two links to one gateway bridge. That joins two VLANs into one network, so it has to be asked for with `join: true`.",
    ),
    ("interface_taken", "Two trunks, or two access ports, are bound to one interface."),
    ("lag_taken", "Two trunks are bound to one LAG."),
    (
        "untagged_taken",
        "Untagged frames of one interface are claimed by the native VLAN of a trunk and by an access port.",
    ),
    (
        "tagged_taken",
        "Tagged frames of one interface are claimed by a trunk and by an access port of a bridge with `dot1qTunnel`.",
    ),
    ("native_not_allowed", "The native VID of a trunk is not in its allowed list."),
    ("mlag_needs_lag", "A trunk of a gateway bridge in mode `mlag` is not on a LAG."),
    (
        "lag_needs_mlag",
        "A trunk is on a LAG that spans several hosts, but its gateway bridge is not in mode `mlag`, which such a LAG needs.",
    ),
    (
        "mlag_vid_twice",
        "Two trunks of a gateway bridge in mode `mlag` carry one VID. They belong to one Ethernet segment, so that would be a loop.",
    ),
    (
        "mlag_needs_lacp",
        "A LAG that spans several hosts has `lacp: static` or `fallback: true`. Only LACP shows that the links end in one port channel; without it each host would forward the same frames.",
    ),
    ("lag_too_narrow", "The `minLinks` of a LAG is greater than its number of LAG members."),
    ("lag_too_wide", "A LAG spans more than 8 hosts."),
    (
        "transparent_link",
        "A VLAN link leads to a transparent bridge, which takes access ports only. A bridge with `dot1qTunnel` carries tags as payload and may have VLAN links.",
    ),
    (
        "transit_needs_mode",
        "`transit` is set outside mode `stp-transparent`, where nothing passes from trunk to trunk.",
    ),
    (
        "mirror_taken",
        "`mirrorTo` names an interface that carries a port, a LAG or an underlay link. Copies sent there would be taken for traffic.",
    ),
    (
        "probes_need_mode",
        "`trunkProbes` is set outside mode `lease`. A switch sends nothing back into a LAG, and a spanning tree blocks ports on purpose.",
    ),
    (
        "pass_needs_mode",
        "A reserved address is set to `pass` between trunks of one Ethernet segment, so its frames would loop back.",
    ),
    (
        "no_policy_address",
        "A policy names an address whose handling the standard fixes, or one that is not reserved.",
    ),
    ("static_elsewhere", "A static MAC names a port that does not lead to its bridge."),
    ("static_needs_vid", "A static MAC behind a trunk has no `vid`."),
    (
        "static_wrong_vid",
        "A static MAC names a VID that does not lead to its bridge on that trunk.",
    ),
    ("no_payload_vid", "A static MAC has a payload VID, but its bridge is not transparent."),
    ("host_without_vtep", "A host of a tunnel zone has no VTEP address."),
    ("bridge_without_vni", "A bridge on a tunnel has no VNI."),
    ("out_of_range", "A number is outside the range of its field."),
    (
        "not_a_host_address",
        "An underlay address is a multicast, broadcast, loopback, link-local or network address, so it cannot belong to one machine.",
    ),
    (
        "address_taken",
        "Two machines, or two links of one, have the same address. A host's own VTEP address may be an address of one of its links.",
    ),
    ("listed_twice", "A list names the same thing twice."),
    ("underlay_twice", "A host has two underlay links on the same VLAN of one interface."),
    ("underlay_without_address", "An underlay link has no address, so it cannot send anything."),
    (
        "underlay_untagged_taken",
        "An untagged underlay link is on an interface whose untagged frames belong to an access port, to a trunk's native VLAN or to a LAG.",
    ),
    (
        "underlay_vlan_taken",
        "An underlay link is on a VLAN that a port of the same interface carries: a trunk by its allowed list, a VLAN link or its native VLAN; an access port of a bridge whose tags are payload; or a LAG.",
    ),
    (
        "underlay_tpid",
        "An underlay VLAN, which is tagged 0x8100, shares an interface with a trunk whose tags are 0x88a8. An interface can use only one TPID.",
    ),
    (
        "kernel_taken",
        "The `kernel` interface of an underlay link also carries a port or an underlay link, or is the `kernel` interface of two links.",
    ),
    ("route_twice", "A host has two routes to the same prefix."),
    ("next_hop_count", "A route has no next hop, or more than eight."),
    ("next_hop_family", "The next hop of a route has a different IP version than its prefix."),
    (
        "next_hop_off_link",
        "The next hop of a route is not in any subnet of the host's underlay links, so it cannot be reached.",
    ),
    ("next_hop_own", "The next hop of a route is an address of the host itself."),
    (
        "zones_overlap",
        "Two hosts share two tunnel zones. They would have two tunnels to each other, and every flooded frame would arrive twice.",
    ),
    (
        "host_without_family",
        "A host of a tunnel zone has no VTEP address of the zone's IP version.",
    ),
    (
        "no_common_family",
        "Two hosts of a tunnel zone have no IP version in common, so they cannot reach each other.",
    ),
    (
        "udp_needs_vxlan",
        "A tunnel zone of kind `gre` has a UDP port or checksum, but GRE has no UDP header.",
    ),
    (
        "not_a_flood_group",
        "The `floodGroup` of a bridge is not a multicast address, or is one that is source-specific or reserved for a link's control protocols.",
    ),
    ("group_without_vni", "A bridge has a `floodGroup`, but no `vni` for the packets to carry."),
    (
        "group_in_two_zones",
        "External VTEPs of two tunnel zones use the flood group of one bridge, but the one copy to the group can follow only one zone's settings.",
    ),
    (
        "remote_taken",
        "Two tunnels lead to the same VTEP, so a received frame could belong to either.",
    ),
    (
        "remote_unreachable",
        "No host of the tunnel's zone has a VTEP address of the remote's IP version.",
    ),
];

/// Returns a topic for each validation error.
pub(super) fn topics() -> impl Iterator<Item = Topic> {
    SITE_ERRORS.iter().map(|(code, meaning)| Topic {
        remedy: Some(
            "Follow the help below the message: `sluice check -f FILE` shows every mistake and where it is.",
        ),
        exit_code: Some(crate::exit::Exit::Invalid.code()),
        ..Topic::new(*code, Category::Mistake, meaning)
    })
}
