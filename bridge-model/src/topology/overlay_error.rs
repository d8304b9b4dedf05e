//! Validation errors of the overlay. Each names the object at fault, the value, any conflicting object, and a fix.

use std::net::IpAddr;

use ipnet::IpNet;

use super::error_macro::site_errors;
use super::{Binding, IpFamily, Kind, ObjectRef, Route};
use crate::types::VlanId;

/// The location of a faulty value within an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldPath {
    /// The key in the site file.
    pub field: &'static str,
    /// If that key holds a list of mappings: the index of the item, from 0, and the key within it.
    pub item: Option<(usize, &'static str)>,
}

impl FieldPath {
    /// The value of a key.
    pub(super) const fn of(field: &'static str) -> Self {
        Self { field, item: None }
    }

    /// A key of an underlay link.
    pub(super) const fn link(index: usize, key: &'static str) -> Self {
        Self { field: "underlay", item: Some((index, key)) }
    }

    /// A key of a route.
    pub(super) const fn route(index: usize, key: &'static str) -> Self {
        Self { field: "routes", item: Some((index, key)) }
    }
}

site_errors! {
    /// A violated constraint of the overlay.
    pub enum OverlayError;

    OutOfRange {
        object: ObjectRef,
        spot: FieldPath,
        value: String,
        /// A description of the accepted range.
        expected: &'static str,
    } = "out_of_range",
        meaning: "A number is outside the range of its field.",
        message: ("{object}: {} {value} is out of range", spot.field),
        help: ("choose {expected}"),
        spot: *spot, other: None;
    NotAHostAddress {
        /// The host or tunnel.
        object: ObjectRef,
        spot: FieldPath,
        address: IpAddr,
        /// The reason that the address is refused.
        why: &'static str,
    } = "not_a_host_address",
        meaning: "An underlay address is a multicast, broadcast, loopback, link-local or network address, so it cannot belong to one machine.",
        message: ("{object}: {address} is not the address of a host: {why}"),
        help: ("write the unicast address of that machine"),
        spot: *spot, other: None;
    AddressTaken {
        object: ObjectRef,
        spot: FieldPath,
        address: IpAddr,
        /// The object that already has the address, which may be the same host.
        other: ObjectRef,
    } = "address_taken",
        meaning: "Two machines, or two links of one, have the same address. A host's own VTEP address may be an address of one of its links.",
        message: ("{object}: address {address} already belongs to {}", holder(object, other)),
        help: ("give {object} an address other than {address}"),
        spot: *spot, other: (object != other).then_some(other);
    ListedTwice {
        object: ObjectRef,
        spot: FieldPath,
        /// The duplicate item.
        value: String,
    } = "listed_twice",
        meaning: "A list names the same thing twice.",
        message: ("{object}: {value} is listed twice"),
        help: ("remove one of the two"),
        spot: *spot, other: None;
    UnderlayTwice {
        object: ObjectRef,
        spot: FieldPath,
        /// The interface and VLAN.
        label: String,
    } = "underlay_twice",
        meaning: "A host has two underlay links on the same VLAN of one interface or LAG.",
        message: ("{object}: underlay link {label} is listed twice"),
        help: ("write one link with the addresses of both"),
        spot: *spot, other: None;
    UnderlayWithoutAddress {
        object: ObjectRef,
        spot: FieldPath,
        /// The interface and VLAN.
        label: String,
    } = "underlay_without_address",
        meaning: "An underlay link has no address, so it cannot send anything.",
        message: ("{object}: underlay link {label} has no address"),
        help: ("set `addresses`, such as [192.0.2.1/24]"),
        spot: *spot, other: None;
    UntaggedTaken {
        object: ObjectRef,
        spot: FieldPath,
        binding: Binding,
        /// The access port, the trunk with a native VLAN, or the LAG.
        other: ObjectRef,
        /// Whether `other` is a LAG on which the link would be valid.
        fits_lag: bool,
    } = "underlay_untagged_taken",
        meaning: "An untagged underlay link is on an interface whose untagged frames belong to an access port, to a trunk's native VLAN or to a LAG.",
        message: ("{object}: untagged frames of {binding} already belong to {other}"),
        help: ("{}", lag_hint(binding, other, *fits_lag).unwrap_or_else(|| format!("put the underlay on a VLAN (`vlan`) or on another interface than {binding}, or change {other}"))),
        spot: *spot, other: Some(other);
    VlanTaken {
        object: ObjectRef,
        spot: FieldPath,
        binding: Binding,
        vlan: VlanId,
        /// The trunk, the access port of a transparent bridge, or the LAG.
        other: ObjectRef,
        /// Whether `other` is a LAG on which the link would be valid.
        fits_lag: bool,
    } = "underlay_vlan_taken",
        meaning: "An underlay link is on a VLAN that a port of the same interface carries: a trunk by its allowed list, a VLAN link or its native VLAN; an access port of a bridge whose tags are payload; or a LAG.",
        message: ("{object}: VLAN {vlan} of {binding} already belongs to {other}"),
        help: ("{}", lag_hint(binding, other, *fits_lag).unwrap_or_else(|| format!("choose another `vlan` for the underlay, or take VLAN {vlan} from {other}"))),
        spot: *spot, other: Some(other);
    UnderlayTpid {
        object: ObjectRef,
        spot: FieldPath,
        binding: Binding,
        vlan: VlanId,
        other: ObjectRef,
    } = "underlay_tpid",
        meaning: "An underlay VLAN, which is tagged 0x8100, shares an interface with a trunk whose tags are 0x88a8. An interface can use only one TPID.",
        message: ("{object}: {other} on {binding} has tpid 0x88a8, and VLAN {vlan} of the underlay is tagged 0x8100"),
        help: ("put the underlay on another interface, leave out `vlan`, or change `tpid` of {other}"),
        spot: *spot, other: Some(other);
    UnderlayLagEmpty { object: ObjectRef, spot: FieldPath, other: ObjectRef } = "underlay_lag_empty",
        meaning: "An underlay link is on a LAG without members, so it cannot send anything.",
        message: ("{object}: the underlay is on {other}, which has no members"),
        help: ("list interfaces of {object} in `members` of {other}"),
        spot: *spot, other: Some(other);
    UnderlayLagShared {
        object: ObjectRef,
        spot: FieldPath,
        /// A LAG member on another host.
        member: Binding,
        /// The LAG.
        other: ObjectRef,
    } = "underlay_lag_shared",
        meaning: "An underlay link is on a LAG that has a member on another host. The switch would send some of this host's tunnel packets to that host.",
        message: ("{object}: the underlay is on {other}, whose member {member} is on another host"),
        help: ("give the underlay an interface or a LAG that only {object} has"),
        spot: *spot, other: Some(other);
    UnderlayBesideMlag {
        object: ObjectRef,
        spot: FieldPath,
        lag: ObjectRef,
        /// The trunk.
        other: ObjectRef,
    } = "underlay_beside_mlag",
        meaning: "An underlay link shares a LAG with a trunk in mode `mlag`. A host keeps such a LAG out of use until its underlay works, so neither would come up.",
        message: ("{object}: the underlay shares {lag} with {other}, whose gateway bridge is in mode mlag"),
        help: ("give the underlay an interface or a LAG of its own, or use mode `lease`"),
        spot: *spot, other: Some(other);
    KernelTaken {
        object: ObjectRef,
        spot: FieldPath,
        binding: Binding,
        /// The other user: a port, or another link of the same host.
        other: ObjectRef,
    } = "kernel_taken",
        meaning: "The `kernel` interface of an underlay link also carries a port or an underlay link, or is the `kernel` interface of two links.",
        message: ("{object}: kernel interface {binding} already carries {}", holder(object, other)),
        help: ("add an interface of kind tap to the node file for this link alone"),
        spot: *spot, other: (object != other).then_some(other);
    RouteTwice { object: ObjectRef, spot: FieldPath, to: IpNet } = "route_twice",
        meaning: "A host has two routes to the same prefix.",
        message: ("{object}: there are two routes to {to}"),
        help: ("write one route with all next hops in `via`"),
        spot: *spot, other: None;
    NextHopCount { object: ObjectRef, spot: FieldPath, to: IpNet, count: usize } = "next_hop_count",
        meaning: "A route has no next hop, or more than eight.",
        message: ("{object}: the route to {to} has {count} next hops"),
        help: ("write 1 to {} addresses in `via`", Route::MAX_NEXT_HOPS),
        spot: *spot, other: None;
    NextHopFamily { object: ObjectRef, spot: FieldPath, to: IpNet, via: IpAddr } = "next_hop_family",
        meaning: "The next hop of a route has a different IP version than its prefix.",
        message: ("{object}: next hop {via} of the route to {to} is of the other IP version"),
        help: ("write {} address", if to.addr().is_ipv4() { "an IPv4" } else { "an IPv6" }),
        spot: *spot, other: None;
    NextHopOffLink { object: ObjectRef, spot: FieldPath, to: IpNet, via: IpAddr } = "next_hop_off_link",
        meaning: "The next hop of a route is not in any subnet of the host's underlay links, so it cannot be reached.",
        message: ("{object}: next hop {via} of the route to {to} is on no underlay link of this host"),
        help: ("name a router on a prefix of the underlay links of {object}, or add the link"),
        spot: *spot, other: None;
    NextHopOwn { object: ObjectRef, spot: FieldPath, to: IpNet, via: IpAddr } = "next_hop_own",
        meaning: "The next hop of a route is an address of the host itself.",
        message: ("{object}: next hop {via} of the route to {to} is an address of this host"),
        help: ("name the router"),
        spot: *spot, other: None;
    ZonesOverlap {
        object: ObjectRef,
        /// Two hosts that share both zones.
        pair: (ObjectRef, ObjectRef),
        /// The other zone.
        other: ObjectRef,
    } = "zones_overlap",
        meaning: "Two hosts share two tunnel zones. They would have two tunnels to each other, and every flooded frame would arrive twice.",
        message: ("{object}: {} and {} are both in {other} already", pair.0, pair.1),
        help: (
            "two hosts reach each other by one tunnel: remove {} or {} from {object} or from {other}",
            pair.0, pair.1
        ),
        spot: FieldPath::of("hosts"), other: Some(other);
    HostWithoutFamily {
        object: ObjectRef,
        /// The zone's IP version.
        family: IpFamily,
        other: ObjectRef,
    } = "host_without_family",
        meaning: "A host of a tunnel zone has no VTEP address of the zone's IP version.",
        message: ("{object}: {other} has no {} vtep address", family.name()),
        help: ("add an {} address to `vtep` of {other}, or change `ipVersion` of {object}", family.name()),
        spot: FieldPath::of("hosts"), other: Some(other);
    NoCommonFamily {
        object: ObjectRef,
        /// The first host.
        host: ObjectRef,
        /// The host that it cannot reach.
        other: ObjectRef,
    } = "no_common_family",
        meaning: "Two hosts of a tunnel zone have no IP version in common, so they cannot reach each other.",
        message: ("{object}: {host} and {other} have no IP version in common"),
        help: ("add an address to `vtep` of {host} or of {other}"),
        spot: FieldPath::of("hosts"), other: Some(other);
    UdpNeedsVxlan { object: ObjectRef, spot: FieldPath } = "udp_needs_vxlan",
        meaning: "A tunnel zone of kind `gre` has a UDP port or checksum, but GRE has no UDP header.",
        message: ("{object}: {} has no effect, because gre has no UDP header", spot.field),
        help: ("remove `{}`, or choose `kind: vxlan`", spot.field),
        spot: *spot, other: None;
    NotAFloodGroup {
        object: ObjectRef,
        spot: FieldPath,
        address: IpAddr,
        /// The reason that the address is refused.
        why: &'static str,
    } = "not_a_flood_group",
        meaning: "The `floodGroup` of a bridge is not a multicast address, or is one that is source-specific or reserved for a link's control protocols.",
        message: ("{object}: {address} cannot be a flood group: {why}"),
        help: ("write a group such as 239.1.1.1 or ff05::100"),
        spot: *spot, other: None;
    GroupWithoutVni { object: ObjectRef, spot: FieldPath } = "group_without_vni",
        meaning: "A bridge has a `floodGroup`, but no `vni` for the packets to carry.",
        message: ("{object}: floodGroup has no effect without a vni"),
        help: ("set `vni`, or remove `floodGroup`"),
        spot: *spot, other: None;
    GroupInTwoZones {
        object: ObjectRef,
        spot: FieldPath,
        bridge: ObjectRef,
        /// The tunnel of the other zone.
        other: ObjectRef,
    } = "group_in_two_zones",
        meaning: "External VTEPs of two tunnel zones use the flood group of one bridge, but the one copy to the group can follow only one zone's settings.",
        message: ("{object}: {other} uses the flood group of {bridge} in another tunnel zone"),
        help: ("put both tunnels into one zone, or set `ingressReplication` on one"),
        spot: *spot, other: Some(other);
    RemoteTaken {
        object: ObjectRef,
        remote: IpAddr,
        /// The existing tunnel to the endpoint.
        other: ObjectRef,
    } = "remote_taken",
        meaning: "Two tunnels lead to the same VTEP, so a received frame could belong to either.",
        message: ("{object}: {other} already leads to {remote}"),
        help: ("add the bridges to {other} and remove this tunnel"),
        spot: FieldPath::of("remote"), other: Some(other);
    RemoteUnreachable { object: ObjectRef, remote: IpAddr, other: ObjectRef } = "remote_unreachable",
        meaning: "No host of the tunnel's zone has a VTEP address of the remote's IP version.",
        message: (
            "{object}: no host of {other} has a {} vtep address to reach {remote} from",
            IpFamily::of(remote).name()
        ),
        help: ("add an {} address to `vtep` of a host of {other}", IpFamily::of(remote).name()),
        spot: FieldPath::of("remote"), other: Some(other);
}

/// Names `other`, the current owner of an address or interface, in a message about `object`.
fn holder(object: &ObjectRef, other: &ObjectRef) -> String {
    if object == other { "another link of this host".to_owned() } else { other.to_string() }
}

/// The fix for an underlay link on the interface `binding`, if `other` is the LAG that has this member.
fn lag_hint(binding: &Binding, other: &ObjectRef, fits_lag: bool) -> Option<String> {
    let (lag, interface) = (&other.id, &binding.interface);
    if fits_lag {
        return Some(format!("write `lag: {lag}` in place of `interface: {interface}`"));
    }
    (other.kind == Kind::Lag)
        .then(|| format!("put the underlay on an interface that is no member of {other}"))
}
