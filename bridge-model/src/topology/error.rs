//! Validation errors of a topology. Each names the object at fault, any conflicting object, and a fix.

use std::net::IpAddr;

use super::error_macro::site_errors;
use super::{Binding, FieldPath, Kind, ObjectRef, OverlayError};
use crate::types::{MacAddr, VlanId, Vni};

const NEEDS_MODE: &str = "set `mode: stp-transparent`: in the other modes the trunks lead to one \
    Ethernet segment, and a frame must not return to the segment that it came from";

site_errors! {
    /// A violated constraint of forwarding rules section 1.
    pub enum TopologyError, wrapping Overlay(OverlayError);

    Missing {
        /// The referring object.
        object: ObjectRef,
        /// The key that holds the reference.
        field: &'static str,
        /// The missing object.
        target: ObjectRef,
    } = "missing_reference",
        meaning: "An object names another one that does not exist.",
        message: ("{object}: {field} names {target}, which does not exist"),
        help: ("add {target}, or remove {object} as well"),
        spot: FieldPath::of(field), other: Some(target);
    InUse {
        /// The object being removed.
        object: ObjectRef,
        /// The referring object.
        other: ObjectRef,
    } = "in_use",
        meaning: "An object cannot be removed while another one refers to it.",
        message: ("{object}: in use by {other}"),
        help: ("{}", match other.kind {
            Kind::Host => "take the `underlay` of that host off the LAG first, or delete both in one change",
            _ => "delete that object first, or both in one change",
        }),
        spot: FieldPath::of("name"), other: Some(other);
    PortNameTaken {
        /// The access port or tunnel.
        object: ObjectRef,
        /// The port or host that has the name.
        other: ObjectRef,
    } = "port_name_taken",
        meaning: "A trunk, an access port and a tunnel, or a tunnel and a host, have the same name. They share one namespace, so that a name identifies exactly one of them.",
        message: ("{object}: the name is taken by {other}"),
        help: ("rename one of the two: trunks, access ports and tunnels share one namespace, and so do tunnels and hosts, so that a name identifies one port"),
        spot: FieldPath::of("name"), other: Some(other);
    VniTaken {
        /// The bridge at fault.
        object: ObjectRef,
        vni: Vni,
        /// The bridge that already has the VNI.
        other: ObjectRef,
    } = "vni_taken",
        meaning: "Two bridges have the same VNI, which would make them one network on the overlay.",
        message: ("{object}: VNI {vni} is already used by {other}"),
        help: ("give {object} another vni"),
        spot: FieldPath::of("vni"), other: Some(other);
    VtepTaken {
        object: ObjectRef,
        /// The key that holds the address.
        field: &'static str,
        address: IpAddr,
        /// The object that already has the address.
        other: ObjectRef,
    } = "vtep_taken",
        meaning: "Two VTEPs have the same address.",
        message: ("{object}: tunnel endpoint {address} already belongs to {other}"),
        help: ("give {object} another address"),
        spot: FieldPath::of(field), other: Some(other);
    VlanTaken {
        /// The QinQ link.
        object: ObjectRef,
        /// The outer VID.
        vid: VlanId,
        /// The link without inner VID.
        other: ObjectRef,
    } = "vlan_taken",
        meaning: "A VID is linked both on its own and as the outer VID of a pair of tags. One VID of a gateway bridge leads to one bridge, since a second path for the same frames would be a loop.",
        message: ("{object}: VLAN {vid} is already linked as a whole by {other}"),
        help: ("remove {other}, or give it an innerVid too: a VLAN is linked as a whole or by pairs, and a second path for the same frames would be a loop"),
        spot: FieldPath::of("innerVid"), other: Some(other);
    JoinNeeded {
        /// The link at fault.
        object: ObjectRef,
        bridge: ObjectRef,
        /// The existing link.
        other: ObjectRef,
    } = "join_needed",
        meaning: "A bridge has two links to one gateway bridge. That joins two VLANs into one network, so it has to be asked for with `join: true`.",
        message: ("{object}: {bridge} is already linked to this gateway bridge by {other}"),
        help: ("remove one of the two; or, if the VLANs are to be one network, set `join: true` on {object} after making sure that no other path joins it with {other}"),
        spot: FieldPath::of("bridge"), other: Some(other);
    /// Also raised for a port on a LAG member.
    InterfaceTaken {
        object: ObjectRef,
        binding: Binding,
        /// The object that already uses the interface.
        other: ObjectRef,
    } = "interface_taken",
        meaning: "Two trunks, or two access ports, are bound to one interface.",
        message: ("{object}: interface {binding} already carries {other}"),
        help: ("bind it to another interface, or remove {other}"),
        spot: FieldPath::of(if matches!(object.kind, Kind::Lag) { "members" } else { "interface" }),
        other: Some(other);
    LagTaken {
        /// The trunk at fault.
        object: ObjectRef,
        lag: ObjectRef,
        /// The trunk that already uses the LAG.
        other: ObjectRef,
    } = "lag_taken",
        meaning: "Two trunks are bound to one LAG.",
        message: ("{object}: {lag} already carries {other}"),
        help: ("use another LAG, or remove {other}"),
        spot: FieldPath::of("lag"), other: Some(other);
    UntaggedTaken {
        object: ObjectRef,
        binding: Binding,
        /// The native VID.
        vid: VlanId,
        other: ObjectRef,
    } = "untagged_taken",
        meaning: "Untagged frames of one interface are claimed by the native VLAN of a trunk and by an access port.",
        message: ("{object}: untagged frames of {binding} already belong to native VLAN {vid} of {other}"),
        help: ("bind the access port elsewhere, or remove `native` from {other}"),
        spot: FieldPath::of("interface"), other: Some(other);
    TaggedTaken { object: ObjectRef, binding: Binding, other: ObjectRef } = "tagged_taken",
        meaning: "Tagged frames of one interface are claimed by a trunk and by an access port of a bridge with `dot1qTunnel` or `transparent`.",
        message: ("{object}: its bridge has `dot1qTunnel` or `transparent`, but tagged frames of {binding} already belong to {other}"),
        help: ("bind the access port elsewhere, or remove that key from its bridge"),
        spot: FieldPath::of("interface"), other: Some(other);
    NativeNotAllowed { object: ObjectRef, vid: VlanId } = "native_not_allowed",
        meaning: "The native VID of a trunk is not in its allowed list.",
        message: ("{object}: native VLAN {vid} is not in the trunk's allowed list"),
        help: ("add {vid} to `allowed`, or remove `native`"),
        spot: FieldPath::of("native"), other: None;
    MlagNeedsLag { object: ObjectRef, gateway: ObjectRef } = "mlag_needs_lag",
        meaning: "A trunk of a gateway bridge in mode `mlag` is not on a LAG.",
        message: ("{object}: {gateway} is in mode mlag, whose trunks must be bound to a LAG"),
        help: ("set `lag` on the trunk, or choose another mode for {gateway}"),
        spot: FieldPath::of("gatewayBridge"), other: Some(gateway);
    /// In the other modes nothing keeps frames from looping back.
    LagNeedsMlag { object: ObjectRef, gateway: ObjectRef } = "lag_needs_mlag",
        meaning: "A trunk is on a LAG that spans several hosts, but its gateway bridge is not in mode `mlag`, which such a LAG needs.",
        message: ("{object}: its LAG has members on several hosts, and {gateway} is not in mode mlag"),
        help: ("set `mode: mlag` on {gateway}, or keep all LAG members on one host"),
        spot: FieldPath::of("lag"), other: Some(gateway);
    MlagVidTwice {
        object: ObjectRef,
        /// The first VID that both carry.
        vid: VlanId,
        /// The other trunk.
        other: ObjectRef,
    } = "mlag_vid_twice",
        meaning: "Two trunks of a gateway bridge in mode `mlag` carry one VID. They belong to one Ethernet segment, so that would be a loop.",
        message: ("{object}: VID {vid} is also carried by {other}"),
        help: ("leave {vid} out of `allowed` here or on {other}"),
        spot: FieldPath::of("allowed"), other: Some(other);
    /// A host also needs LACP to leave the LAG.
    MlagNeedsLacp {
        object: ObjectRef,
        /// The key that allows forwarding without LACP.
        field: &'static str,
    } = "mlag_needs_lacp",
        meaning: "A LAG that spans several hosts has `lacp: static` or `fallback: true`. Only LACP shows that the links end in one port channel; without it each host would forward the same frames.",
        message: ("{object}: it has members on several hosts, and `{field}` lets them forward without LACP, which can duplicate frames or make a loop"),
        help: ("remove `{field}`, or give each host a LAG of its own in mode `lease`"),
        spot: FieldPath::of(field), other: None;
    LagTooNarrow {
        object: ObjectRef,
        /// Number of members, on all hosts.
        count: usize,
        /// The value of `minLinks`.
        links: u16,
    } = "lag_too_narrow",
        meaning: "The `minLinks` of a LAG is greater than its number of LAG members.",
        message: ("{object}: it needs {links} links and has {count}, so it would use none"),
        help: ("lower `minLinks` to {count} at most, or name more `members`"),
        spot: FieldPath::of("minLinks"), other: None;
    /// LACP port numbers cannot distinguish more hosts.
    LagTooWide {
        object: ObjectRef,
        /// Number of hosts that the LAG spans.
        count: usize,
        /// Maximum number of hosts.
        limit: usize,
    } = "lag_too_wide",
        meaning: "A LAG spans more than 8 hosts.",
        message: ("{object}: its LAG members are on {count} hosts, and the limit is {limit}"),
        help: ("keep the LAG members on at most {limit} hosts"),
        spot: FieldPath::of("members"), other: None;
    TransparentLink { object: ObjectRef, bridge: ObjectRef } = "transparent_link",
        meaning: "A VLAN link leads to a transparent bridge, which takes access ports only. A bridge with `dot1qTunnel` carries tags as payload and may have VLAN links.",
        message: ("{object}: {bridge} is transparent, and a transparent bridge takes access ports only"),
        help: ("link another bridge, or replace `transparent` with `dot1qTunnel` on {bridge}"),
        spot: FieldPath::of("bridge"), other: Some(bridge);
    TransitNeedsMode { object: ObjectRef } = "transit_needs_mode",
        meaning: "`transit` is set outside mode `stp-transparent`, where nothing passes from trunk to trunk.",
        message: ("{object}: transit is on, but only mode stp-transparent passes data between trunks"),
        help: ("{NEEDS_MODE}"),
        spot: FieldPath::of("transit"), other: None;
    PseudowireUnfit {
        object: ObjectRef,
        /// The requirement that is not met.
        need: String,
    } = "pseudowire_unfit",
        meaning: "`pseudowire` needs `transit` and at most two trunks. These must be on two hosts of one tunnel zone, and share no interface with the underlay.",
        message: ("{object}: a pseudowire needs {need}"),
        help: ("follow \"Two hosts, two switches\" in docs/setup/spanning-tree.md, or remove `pseudowire` from {object}"),
        spot: FieldPath::of("pseudowire"), other: None;
    MirrorTaken {
        /// The mirrored port.
        object: ObjectRef,
        /// The interface of the mirror.
        binding: Binding,
        /// The object that already uses the interface.
        other: ObjectRef,
    } = "mirror_taken",
        meaning: "`mirrorTo` names an interface that carries a port, a LAG or an underlay link. Copies sent there would be taken for traffic.",
        message: ("{object}: {binding} cannot be its mirror, because {other} uses that interface"),
        help: ("set `mirrorTo` to an unused interface"),
        spot: FieldPath::of("mirrorTo"), other: Some(other);
    ProbesNeedMode { object: ObjectRef } = "probes_need_mode",
        meaning: "`trunkProbes` is set in mode `mlag`. A switch sends nothing back into a LAG.",
        message: ("{object}: trunkProbes is on, but gateways cannot probe each other in mode mlag"),
        help: ("remove `trunkProbes`: LACP watches the links there"),
        spot: FieldPath::of("trunkProbes"), other: None;
    PassNeedsMode {
        object: ObjectRef,
        /// The reserved address.
        address: MacAddr,
    } = "pass_needs_mode",
        meaning: "A reserved address is set to `pass` between trunks of one Ethernet segment, so its frames would loop back.",
        message: ("{object}: {address} may pass between trunks only in mode stp-transparent"),
        help: ("{NEEDS_MODE}"),
        spot: FieldPath::of("reserved"), other: None;
    NoPolicyAddress { object: ObjectRef, address: MacAddr } = "no_policy_address",
        meaning: "A policy names an address whose handling the standard fixes, or one that is not reserved.",
        message: ("{object}: the handling of {address} cannot be configured"),
        help: ("a policy can be set for 01:80:c2:00:00:03 to :07, :09 to :0d, :0f and :20 to :2f; the handling of all others is fixed"),
        spot: FieldPath::of("reserved"), other: None;
    StaticElsewhere { object: ObjectRef, port: ObjectRef } = "static_elsewhere",
        meaning: "A static MAC names a port that does not lead to its bridge.",
        message: ("{object}: {port} does not lead to this bridge"),
        help: ("name an access port of the bridge of {object}, or a trunk or tunnel that leads to it"),
        spot: FieldPath::of("port"), other: Some(port);
    StaticNeedsVid { object: ObjectRef, port: ObjectRef } = "static_needs_vid",
        meaning: "A static MAC behind a trunk has no `vid`.",
        message: ("{object}: {port} is a trunk, so the VLAN that leads to the bridge is needed"),
        help: ("set `vid`"),
        spot: FieldPath::of("port"), other: Some(port);
    StaticWrongVid {
        object: ObjectRef,
        /// The trunk, access port or tunnel.
        port: ObjectRef,
        vid: VlanId,
    } = "static_wrong_vid",
        meaning: "A static MAC names a VID that does not lead to its bridge on that trunk.",
        message: ("{object}: VLAN {vid} of {port} does not lead to this bridge"),
        help: ("link VLAN {vid} to the bridge and allow it on the trunk, or name another"),
        spot: FieldPath::of("vid"), other: Some(port);
    NoPayloadVid { object: ObjectRef } = "no_payload_vid",
        meaning: "A static MAC has a payload VID, but its bridge is not transparent.",
        message: ("{object}: only a transparent bridge tells MACs apart by the VLAN of their payload"),
        help: ("remove `payloadVid`; the VLAN of a trunk is `vid`"),
        spot: FieldPath::of("payloadVid"), other: None;
    HostWithoutVtep { object: ObjectRef, host: ObjectRef } = "host_without_vtep",
        meaning: "A host of a tunnel zone has no VTEP address.",
        message: ("{object}: {host} has no vtep address"),
        help: ("set `vtep` on {host}"),
        spot: FieldPath::of("hosts"), other: Some(host);
    BridgeWithoutVni { object: ObjectRef, bridge: ObjectRef } = "bridge_without_vni",
        meaning: "A bridge on a tunnel has no VNI.",
        message: ("{object}: {bridge} has no vni"),
        help: ("set `vni` on {bridge}"),
        spot: FieldPath::of("bridges"), other: Some(bridge);
}

impl TopologyError {
    /// The key in the site file that holds the value at fault.
    pub const fn field(&self) -> &'static str {
        self.spot().field
    }

    /// If the key holds a list of mappings: the index of the item at fault, from 0, and the key within it.
    pub const fn item(&self) -> Option<(usize, &'static str)> {
        self.spot().item
    }
}
