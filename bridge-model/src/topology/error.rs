//! Validation errors of a topology. Each names the object at fault, any conflicting object, and a fix.

use std::net::IpAddr;

use super::{Binding, FieldPath, Kind, ObjectRef, OverlayError, Topology};
use crate::types::{MacAddr, VlanId, Vni};

/// A violated constraint of forwarding rules section 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopologyError {
    /// A reference to an object that does not exist.
    #[error("{object}: {field} names {target}, which does not exist")]
    Missing {
        /// The referring object.
        object: ObjectRef,
        /// The key that holds the reference.
        field: &'static str,
        /// The missing object.
        target: ObjectRef,
    },
    /// An object is being removed while another refers to it.
    #[error("{object}: in use by {other}")]
    InUse {
        /// The object being removed.
        object: ObjectRef,
        /// The referring object.
        other: ObjectRef,
    },
    /// Two ports (trunks, access ports or tunnels) share a name, or a tunnel and a host do.
    #[error("{object}: the name is taken by {other}")]
    PortNameTaken {
        /// The access port or tunnel.
        object: ObjectRef,
        /// The port or host that has the name.
        other: ObjectRef,
    },
    /// Two bridges share a VNI.
    #[error("{object}: VNI {vni} is already used by {other}")]
    VniTaken {
        /// The bridge at fault.
        object: ObjectRef,
        vni: Vni,
        /// The bridge that already has the VNI.
        other: ObjectRef,
    },
    /// Two hosts, or a host and an external VTEP, share an address.
    #[error("{object}: tunnel endpoint {address} already belongs to {other}")]
    VtepTaken {
        object: ObjectRef,
        /// The key that holds the address.
        field: &'static str,
        address: IpAddr,
        /// The object that already has the address.
        other: ObjectRef,
    },
    /// A VID is linked both as a whole and by QinQ pairs.
    #[error("{object}: VLAN {vid} is already linked as a whole by {other}")]
    VlanTaken {
        /// The QinQ link.
        object: ObjectRef,
        /// The outer VID.
        vid: VlanId,
        /// The link without inner VID.
        other: ObjectRef,
    },
    /// A bridge has a second link to one gateway bridge without `join`.
    #[error("{object}: {bridge} is already linked to this gateway bridge by {other}")]
    JoinNeeded {
        /// The link at fault.
        object: ObjectRef,
        bridge: ObjectRef,
        /// The existing link.
        other: ObjectRef,
    },
    /// Two trunks or two access ports share an interface, or a port is on a LAG member.
    #[error("{object}: interface {binding} already carries {other}")]
    InterfaceTaken {
        object: ObjectRef,
        binding: Binding,
        /// The object that already uses the interface.
        other: ObjectRef,
    },
    /// Two trunks are on one LAG.
    #[error("{object}: {lag} already carries {other}")]
    LagTaken {
        /// The trunk at fault.
        object: ObjectRef,
        lag: ObjectRef,
        /// The trunk that already uses the LAG.
        other: ObjectRef,
    },
    /// Untagged frames of an interface are claimed by a native VLAN and by an access port.
    #[error(
        "{object}: untagged frames of {binding} already belong to native VLAN {vid} of {other}"
    )]
    UntaggedTaken {
        object: ObjectRef,
        binding: Binding,
        /// The native VID.
        vid: VlanId,
        other: ObjectRef,
    },
    /// An access port whose tags are payload, on the interface of a trunk.
    #[error(
        "{object}: its bridge has `dot1qTunnel`, but tagged frames of {binding} already belong to {other}"
    )]
    TaggedTaken { object: ObjectRef, binding: Binding, other: ObjectRef },
    /// The native VID is not in the trunk's allowed list.
    #[error("{object}: native VLAN {vid} is not in the trunk's allowed list")]
    NativeNotAllowed { object: ObjectRef, vid: VlanId },
    /// A trunk of an `mlag` gateway bridge is not on a LAG.
    #[error("{object}: {gateway} is in mode mlag, whose trunks must be bound to a LAG")]
    MlagNeedsLag { object: ObjectRef, gateway: ObjectRef },
    /// A LAG spans several hosts outside mode `mlag`, where nothing keeps frames from looping back.
    #[error("{object}: its LAG has members on several hosts, and {gateway} is not in mode mlag")]
    LagNeedsMlag { object: ObjectRef, gateway: ObjectRef },
    /// Two LAGs of one `mlag` gateway bridge carry the same VID, which is a loop.
    #[error("{object}: VID {vid} is also carried by {other}")]
    MlagVidTwice {
        object: ObjectRef,
        /// The first VID that both carry.
        vid: VlanId,
        /// The other trunk.
        other: ObjectRef,
    },
    /// A LAG spans more hosts than LACP port numbers can distinguish.
    #[error("{object}: its LAG members are on {count} hosts, and the limit is {limit}")]
    LagTooWide {
        object: ObjectRef,
        /// Number of hosts that the LAG spans.
        count: usize,
        /// Maximum number of hosts.
        limit: usize,
    },
    /// An MLAG may forward without LACP. Only LACP shows that the links of several hosts end in one LAG, and lets a
    /// host leave it.
    #[error(
        "{object}: it has members on several hosts, and `{field}` lets them forward without LACP, \
         which can duplicate frames or make a loop"
    )]
    MlagNeedsLacp {
        object: ObjectRef,
        /// The key that allows forwarding without LACP.
        field: &'static str,
    },
    /// A LAG's `minLinks` exceeds its number of members, so it would never come up.
    #[error("{object}: it needs {links} links and has {count}, so it would use none")]
    LagTooNarrow {
        object: ObjectRef,
        /// Number of members, on all hosts.
        count: usize,
        /// The value of `minLinks`.
        links: u16,
    },
    /// A VLAN link to a transparent bridge.
    #[error("{object}: {bridge} is transparent, and a transparent bridge takes access ports only")]
    TransparentLink { object: ObjectRef, bridge: ObjectRef },
    /// `transit` outside `stp-transparent`.
    #[error("{object}: transit is on, but only mode stp-transparent passes data between trunks")]
    TransitNeedsMode { object: ObjectRef },
    /// `trunkProbes` outside `lease`.
    #[error("{object}: trunkProbes is on, but trunks can probe each other only in mode lease")]
    ProbesNeedMode { object: ObjectRef },
    /// A `pass` policy where the trunks lead to one segment.
    #[error("{object}: {address} may pass between trunks only in mode stp-transparent")]
    PassNeedsMode {
        object: ObjectRef,
        /// The reserved address.
        address: MacAddr,
    },
    /// A policy for a reserved address whose handling is fixed.
    #[error("{object}: the handling of {address} cannot be configured")]
    NoPolicyAddress { object: ObjectRef, address: MacAddr },
    /// A static MAC on a port that does not belong to its bridge.
    #[error("{object}: {port} does not lead to this bridge")]
    StaticElsewhere { object: ObjectRef, port: ObjectRef },
    /// A static MAC on a trunk without a VID.
    #[error("{object}: {port} is a trunk, so the VLAN that leads to the bridge is needed")]
    StaticNeedsVid { object: ObjectRef, port: ObjectRef },
    /// A static MAC names a VID that does not lead to its bridge on that trunk.
    #[error("{object}: VLAN {vid} of {port} does not lead to this bridge")]
    StaticWrongVid {
        object: ObjectRef,
        /// The trunk, access port or tunnel.
        port: ObjectRef,
        vid: VlanId,
    },
    /// A payload VID on a bridge that is not transparent.
    #[error("{object}: only a transparent bridge tells MACs apart by the VLAN of their payload")]
    NoPayloadVid { object: ObjectRef },
    /// A host of a tunnel zone has no tunnel endpoint address.
    #[error("{object}: {host} has no vtep address")]
    HostWithoutVtep { object: ObjectRef, host: ObjectRef },
    /// A bridge on a tunnel has no VNI.
    #[error("{object}: {bridge} has no vni")]
    BridgeWithoutVni { object: ObjectRef, bridge: ObjectRef },
    /// A violated constraint of the overlay.
    #[error(transparent)]
    Overlay(#[from] OverlayError),
    /// A port is mirrored to an interface that is in use.
    #[error("{object}: {binding} cannot be its mirror, because {other} uses that interface")]
    MirrorTaken {
        /// The mirrored port.
        object: ObjectRef,
        /// The interface of the mirror.
        binding: Binding,
        /// The object that already uses the interface.
        other: ObjectRef,
    },
}

const ONE_NAMESPACE: &str = "rename one of the two: trunks, access ports and tunnels share one \
    namespace, and so do tunnels and hosts, so that a name identifies one port";
const NEEDS_MODE: &str = "set `mode: stp-transparent`: in the other modes the trunks lead to one \
    Ethernet segment, and a frame must not return to the segment that it came from";
const POLICY_ADDRESSES: &str = "a policy can be set for 01:80:c2:00:00:03 to :07, :09 to :0d, :0f \
    and :20 to :2f; the handling of all others is fixed";

impl TopologyError {
    /// Restates the error as caused by a change from `before`: a missing reference becomes `InUse` if the change
    /// removed its target.
    #[must_use]
    pub fn relative_to(self, before: &Topology) -> Self {
        match self {
            Self::Missing { object: other, target: object, .. } if before.contains(&object) => {
                Self::InUse { object, other }
            }
            error => error,
        }
    }

    /// The object at fault.
    pub fn object(&self) -> &ObjectRef {
        match self {
            Self::Missing { object, .. }
            | Self::InUse { object, .. }
            | Self::PortNameTaken { object, .. }
            | Self::VniTaken { object, .. }
            | Self::VtepTaken { object, .. }
            | Self::VlanTaken { object, .. }
            | Self::JoinNeeded { object, .. }
            | Self::InterfaceTaken { object, .. }
            | Self::MirrorTaken { object, .. }
            | Self::LagTaken { object, .. }
            | Self::UntaggedTaken { object, .. }
            | Self::TaggedTaken { object, .. }
            | Self::NativeNotAllowed { object, .. }
            | Self::MlagNeedsLag { object, .. }
            | Self::LagNeedsMlag { object, .. }
            | Self::MlagVidTwice { object, .. }
            | Self::LagTooWide { object, .. }
            | Self::LagTooNarrow { object, .. }
            | Self::MlagNeedsLacp { object, .. }
            | Self::TransparentLink { object, .. }
            | Self::TransitNeedsMode { object }
            | Self::ProbesNeedMode { object }
            | Self::PassNeedsMode { object, .. }
            | Self::NoPolicyAddress { object, .. }
            | Self::StaticElsewhere { object, .. }
            | Self::StaticNeedsVid { object, .. }
            | Self::StaticWrongVid { object, .. }
            | Self::NoPayloadVid { object }
            | Self::HostWithoutVtep { object, .. }
            | Self::BridgeWithoutVni { object, .. } => object,
            Self::Overlay(error) => error.object(),
        }
    }

    /// The conflicting or referenced object, if any.
    pub fn other(&self) -> Option<&ObjectRef> {
        match self {
            Self::Missing { target: other, .. }
            | Self::InUse { other, .. }
            | Self::PortNameTaken { other, .. }
            | Self::VniTaken { other, .. }
            | Self::VtepTaken { other, .. }
            | Self::VlanTaken { other, .. }
            | Self::JoinNeeded { other, .. }
            | Self::InterfaceTaken { other, .. }
            | Self::MirrorTaken { other, .. }
            | Self::LagTaken { other, .. }
            | Self::UntaggedTaken { other, .. }
            | Self::TaggedTaken { other, .. }
            | Self::MlagNeedsLag { gateway: other, .. }
            | Self::LagNeedsMlag { gateway: other, .. }
            | Self::MlagVidTwice { other, .. }
            | Self::TransparentLink { bridge: other, .. }
            | Self::StaticElsewhere { port: other, .. }
            | Self::StaticNeedsVid { port: other, .. }
            | Self::StaticWrongVid { port: other, .. }
            | Self::HostWithoutVtep { host: other, .. }
            | Self::BridgeWithoutVni { bridge: other, .. } => Some(other),
            Self::NativeNotAllowed { .. }
            | Self::LagTooWide { .. }
            | Self::LagTooNarrow { .. }
            | Self::MlagNeedsLacp { .. }
            | Self::TransitNeedsMode { .. }
            | Self::ProbesNeedMode { .. }
            | Self::PassNeedsMode { .. }
            | Self::NoPolicyAddress { .. }
            | Self::NoPayloadVid { .. } => None,
            Self::Overlay(error) => error.other(),
        }
    }

    /// The key in the site file that holds the value at fault.
    pub fn field(&self) -> &'static str {
        match self {
            Self::Missing { field, .. }
            | Self::VtepTaken { field, .. }
            | Self::MlagNeedsLacp { field, .. } => field,
            Self::InUse { .. } | Self::PortNameTaken { .. } => "name",
            Self::VniTaken { .. } => "vni",
            Self::VlanTaken { .. } => "innerVid",
            Self::JoinNeeded { .. } | Self::TransparentLink { .. } => "bridge",
            Self::InterfaceTaken { object, .. } if object.kind == Kind::Lag => "members",
            Self::InterfaceTaken { .. } | Self::UntaggedTaken { .. } | Self::TaggedTaken { .. } => {
                "interface"
            }
            Self::LagTaken { .. } | Self::LagNeedsMlag { .. } => "lag",
            Self::MirrorTaken { .. } => "mirrorTo",
            Self::NativeNotAllowed { .. } => "native",
            Self::MlagNeedsLag { .. } => "gatewayBridge",
            Self::MlagVidTwice { .. } => "allowed",
            Self::LagTooWide { .. } => "members",
            Self::LagTooNarrow { .. } => "minLinks",
            Self::TransitNeedsMode { .. } => "transit",
            Self::ProbesNeedMode { .. } => "trunkProbes",
            Self::PassNeedsMode { .. } | Self::NoPolicyAddress { .. } => "reserved",
            Self::StaticElsewhere { .. } | Self::StaticNeedsVid { .. } => "port",
            Self::StaticWrongVid { .. } => "vid",
            Self::NoPayloadVid { .. } => "payloadVid",
            Self::HostWithoutVtep { .. } => "hosts",
            Self::BridgeWithoutVni { .. } => "bridges",
            Self::Overlay(error) => error.spot().field,
        }
    }

    /// If the key holds a list of mappings: the index of the item at fault, from 0, and the key within it.
    pub fn item(&self) -> Option<(usize, &'static str)> {
        match self {
            Self::Overlay(error) => {
                let FieldPath { item, .. } = error.spot();
                item
            }
            _ => None,
        }
    }

    /// A stable name for the kind of error.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Missing { .. } => "missing_reference",
            Self::InUse { .. } => "in_use",
            Self::PortNameTaken { .. } => "port_name_taken",
            Self::VniTaken { .. } => "vni_taken",
            Self::VtepTaken { .. } => "vtep_taken",
            Self::VlanTaken { .. } => "vlan_taken",
            Self::JoinNeeded { .. } => "join_needed",
            Self::InterfaceTaken { .. } => "interface_taken",
            Self::MirrorTaken { .. } => "mirror_taken",
            Self::LagTaken { .. } => "lag_taken",
            Self::UntaggedTaken { .. } => "untagged_taken",
            Self::TaggedTaken { .. } => "tagged_taken",
            Self::NativeNotAllowed { .. } => "native_not_allowed",
            Self::MlagNeedsLag { .. } => "mlag_needs_lag",
            Self::LagNeedsMlag { .. } => "lag_needs_mlag",
            Self::MlagVidTwice { .. } => "mlag_vid_twice",
            Self::LagTooWide { .. } => "lag_too_wide",
            Self::LagTooNarrow { .. } => "lag_too_narrow",
            Self::MlagNeedsLacp { .. } => "mlag_needs_lacp",
            Self::TransparentLink { .. } => "transparent_link",
            Self::TransitNeedsMode { .. } => "transit_needs_mode",
            Self::ProbesNeedMode { .. } => "probes_need_mode",
            Self::PassNeedsMode { .. } => "pass_needs_mode",
            Self::NoPolicyAddress { .. } => "no_policy_address",
            Self::StaticElsewhere { .. } => "static_elsewhere",
            Self::StaticNeedsVid { .. } => "static_needs_vid",
            Self::StaticWrongVid { .. } => "static_wrong_vid",
            Self::NoPayloadVid { .. } => "no_payload_vid",
            Self::HostWithoutVtep { .. } => "host_without_vtep",
            Self::BridgeWithoutVni { .. } => "bridge_without_vni",
            Self::Overlay(error) => error.code(),
        }
    }

    /// The suggested fix.
    pub fn help(&self) -> String {
        match self {
            Self::Missing { object, target, .. } => {
                format!("add {target}, or remove {object} as well")
            }
            Self::InUse { .. } => "delete that object first, or both in one change".to_owned(),
            Self::PortNameTaken { .. } => ONE_NAMESPACE.to_owned(),
            Self::VniTaken { object, .. } => format!("give {object} another vni"),
            Self::VtepTaken { object, .. } => format!("give {object} another address"),
            Self::VlanTaken { other, .. } => format!(
                "remove {other}, or give it an innerVid too: a VLAN is linked as a whole or by \
                 pairs, and a second path for the same frames would be a loop"
            ),
            Self::JoinNeeded { object, other, .. } => format!(
                "remove one of the two; or, if the VLANs are to be one network, set `join: true` \
                 on {object} after making sure that no other path joins it with {other}"
            ),
            Self::InterfaceTaken { other, .. } => {
                format!("bind it to another interface, or remove {other}")
            }
            Self::MirrorTaken { .. } => "set `mirrorTo` to an unused interface".to_owned(),
            Self::LagTaken { other, .. } => format!("use another LAG, or remove {other}"),
            Self::UntaggedTaken { other, .. } => {
                format!("bind the access port elsewhere, or remove `native` from {other}")
            }
            Self::TaggedTaken { .. } => {
                "bind the access port elsewhere, or remove `dot1qTunnel` from its bridge".to_owned()
            }
            Self::NativeNotAllowed { vid, .. } => {
                format!("add {vid} to `allowed`, or remove `native`")
            }
            Self::MlagNeedsLag { gateway, .. } => {
                format!("set `lag` on the trunk, or choose another mode for {gateway}")
            }
            Self::LagNeedsMlag { gateway, .. } => {
                format!("set `mode: mlag` on {gateway}, or keep all LAG members on one host")
            }
            Self::MlagVidTwice { vid, other, .. } => {
                format!("leave {vid} out of `allowed` here or on {other}")
            }
            Self::LagTooWide { limit, .. } => {
                format!("keep the LAG members on at most {limit} hosts")
            }
            Self::MlagNeedsLacp { field, .. } => {
                format!("remove `{field}`, or give each host a LAG of its own in mode `lease`")
            }
            Self::LagTooNarrow { count, .. } => {
                format!("lower `minLinks` to {count} at most, or name more `members`")
            }
            Self::TransparentLink { bridge, .. } => {
                format!(
                    "link another bridge, or replace `transparent` with `dot1qTunnel` on {bridge}"
                )
            }
            Self::ProbesNeedMode { .. } => {
                "remove `trunkProbes`: LACP and spanning tree watch the links there".to_owned()
            }
            Self::TransitNeedsMode { .. } | Self::PassNeedsMode { .. } => NEEDS_MODE.to_owned(),
            Self::NoPolicyAddress { .. } => POLICY_ADDRESSES.to_owned(),
            Self::StaticElsewhere { object, .. } => {
                format!(
                    "name an access port of the bridge of {object}, or a trunk or tunnel that \
                     leads to it"
                )
            }
            Self::StaticNeedsVid { .. } => "set `vid`".to_owned(),
            Self::StaticWrongVid { vid, .. } => {
                format!("link VLAN {vid} to the bridge and allow it on the trunk, or name another")
            }
            Self::NoPayloadVid { .. } => {
                "remove `payloadVid`; the VLAN of a trunk is `vid`".to_owned()
            }
            Self::HostWithoutVtep { host, .. } => format!("set `vtep` on {host}"),
            Self::BridgeWithoutVni { bridge, .. } => format!("set `vni` on {bridge}"),
            Self::Overlay(error) => error.help(),
        }
    }
}
