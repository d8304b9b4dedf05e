//! The warnings, with their messages and remedies.

use std::fmt;

use super::Excess;
use crate::topology::{Kind, ObjectRef};
use crate::types::{Name, VlanId};

/// A valid but probably unintended setting of one object.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Warning {
    /// The object concerned.
    pub object: ObjectRef,
    pub problem: Problem,
}

/// The problem with an object. Its message is printed after the object's name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Problem {
    #[error("{0}")]
    OverLimit(Excess),
    #[error("it has neither an access port nor a VLAN link")]
    BridgeUnused,
    #[error("only one port, VLAN link or tunnel leads into it, so no frame can leave it")]
    BridgeDeadEnd,
    #[error("it has no trunk, so none of its VLANs reaches the physical network")]
    NoTrunk,
    #[error("it is bound to no interface")]
    TrunkUnbound,
    #[error("its LAG has no members")]
    LagEmpty,
    #[error("its `allowed` list is empty, so it drops every VLAN")]
    NothingAllowed,
    #[error("frames of native VLAN {0} leave tagged, which boot firmware cannot read")]
    NativeLeavesTagged(VlanId),
    #[error("`nativeEgress` has no effect without `native`")]
    EgressWithoutNative,
    #[error("`fallback` has no effect on a static LAG, which uses every link that has carrier")]
    FallbackWithoutLacp,
    #[error("it has a pseudowire and no LACP, so one broken fibre can stop all VLANs unnoticed")]
    PseudowireWithoutLacp,
    #[error("ARP and ND suppression is off, so the addresses of its static MACs have no effect")]
    SeedsWithoutSuppression,
    #[error(
        "its native VLAN {vid} leads to bridges/{bridge}, which has `dot1qTunnel`: where a switch \
         sends that VLAN untagged, the end hosts' own tags take their frames into other VLANs"
    )]
    NativeServiceVlan { vid: VlanId, bridge: Name },
    #[error("no trunk of {gateway_bridge} allows VID {vid}")]
    VidNotAllowed { gateway_bridge: Name, vid: VlanId },
    #[error("it is bound to no interface")]
    PortUnbound,
    #[error("its bridge is `transparent`, so its end hosts can send into every VLAN of trunks/{0}")]
    TagsReachTrunk(Name),
    #[error("it shares its interface with trunks/{0}, and the two have different owners")]
    OwnersShareInterface(Name),
    #[error("it leads into bridges/{bridge}, which belongs to another owner, {owner}")]
    ForeignBridge { bridge: Name, owner: Name },
    #[error("`staticMacsOnly` holds for it and it has no static MAC, so it drops every frame")]
    NoSourceAllowed,
    #[error(
        "`learning` and `floodUnknownUnicast` are off for it and it has no static MAC, so it gets no unicast"
    )]
    NoUnicast,
    #[error("it has ports on {0} and {1}, but no `vni`, so it is two networks")]
    NoVni(Name, Name),
    #[error("it has ports on {0} and {1}, which are in no tunnel zone together")]
    NoCommonZone(Name, Name),
    #[error("it is in a tunnel zone, but has no underlay link to send on")]
    NoUnderlay,
    #[error("the controller of tunnelZones/{0} {1}")]
    Controller(Name, Incompatibility),
    #[error("it has UDP port {0}, but OVN sends VXLAN only to port 4789")]
    OvnPort(u16),
    #[error("it has no host")]
    ZoneEmpty,
    #[error("it has only one host and no external VTEP")]
    ZoneOfOne,
    #[error("it carries no bridge")]
    TunnelUnused,
}

/// The reason that a host is incompatible with its controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Incompatibility {
    #[error("is the only one that it follows, though another of its zones has a `controlPlane`")]
    SecondController,
    #[error("is OVN, which cannot use an `anycastVtep`")]
    Anycast,
    #[error("cannot use an IPv6 VTEP")]
    Ipv6,
}

impl Problem {
    /// Whether the compiler on an affected host also reports this problem, in more detail.
    pub const fn is_also_compiler_note(&self) -> bool {
        matches!(self, Self::NoVni(..) | Self::NoCommonZone(..) | Self::NoUnderlay)
    }

    /// The plural description of this problem, printed after a count such as "12 more".
    pub(super) const fn plural_message(&self) -> &'static str {
        match self {
            Self::OverLimit(_) => "limits of hosts are exceeded",
            Self::BridgeUnused => "have neither an access port nor a VLAN link",
            Self::BridgeDeadEnd => "have only one port, VLAN link or tunnel",
            Self::NoTrunk => "have no trunk",
            Self::TrunkUnbound | Self::PortUnbound => "are bound to no interface",
            Self::TagsReachTrunk(_) => "can send into every VLAN of a trunk",
            Self::OwnersShareInterface(_) => "share an interface with another owner's trunk",
            Self::ForeignBridge { .. } => "lead into another owner's bridge",
            Self::LagEmpty => "are on a LAG without members",
            Self::NothingAllowed => "allow no VLAN",
            Self::NativeLeavesTagged(_) => "send their native VLAN tagged",
            Self::EgressWithoutNative => "have `nativeEgress` without `native`",
            Self::PseudowireWithoutLacp => "have a pseudowire and no LACP",
            Self::FallbackWithoutLacp => "are static and have `fallback`",
            Self::SeedsWithoutSuppression => "have seeded addresses while suppression is off",
            Self::NativeServiceVlan { .. } => "have a `dot1qTunnel` bridge in their native VLAN",
            Self::VidNotAllowed { .. } => "have a VID that no trunk allows",
            Self::NoSourceAllowed => "may use only static MACs, and have none",
            Self::NoUnicast => "get unicast only for static MACs, and have none",
            Self::NoVni(..) => "have ports on several hosts, but no `vni`",
            Self::NoCommonZone(..) => "have ports on hosts that share no tunnel zone",
            Self::NoUnderlay => "are in a tunnel zone without an underlay link",
            Self::Controller(..) => "do not fit their controller",
            Self::OvnPort(_) => "have a UDP port that OVN cannot use",
            Self::ZoneEmpty => "have no host",
            Self::ZoneOfOne => "have only one host",
            Self::TunnelUnused => "carry no bridge",
        }
    }
}

impl Warning {
    pub(super) fn new(kind: Kind, id: impl fmt::Display, problem: Problem) -> Self {
        Self { object: ObjectRef::new(kind, id), problem }
    }

    /// The recommended action.
    pub fn remedy(&self) -> String {
        // A port usually loses its binding by applying a partial document, so point to `set`.
        let bind = |keys: &str| {
            format!(
                "set {keys}: `sluice set {} host=HOST interface=NAME` (`set` changes single \
                 fields, `apply` replaces the whole object)",
                self.object
            )
        };
        let remedy = match &self.problem {
            Problem::TrunkUnbound => return bind("`lag`, or `host` and `interface`"),
            Problem::PortUnbound => return bind("`host` and `interface`"),
            Problem::SeedsWithoutSuppression => {
                return format!(
                    "turn it on: `sluice set {} neighborSuppression=true`",
                    self.object
                );
            }
            Problem::FallbackWithoutLacp => "remove `fallback`, or set `lacp: active`",
            Problem::OverLimit(excess) => excess.limit.remedy(),
            Problem::BridgeUnused | Problem::BridgeDeadEnd => {
                "have a tunnel carry it (`vnis` or `bridges`), add an access port or a VLAN link, or remove the bridge"
            }
            Problem::NoTrunk => "add a trunk that names it as `gatewayBridge`",
            Problem::TagsReachTrunk(_) => {
                "bind it elsewhere, or remove `transparent` from its bridge"
            }
            Problem::OwnersShareInterface(_) | Problem::ForeignBridge { .. } => {
                "remove the one that does not belong there, or give both the same `owner`"
            }
            Problem::LagEmpty => "add `members` to the LAG",
            Problem::NothingAllowed => {
                "list VIDs in `allowed`, or leave the key out to allow every linked VLAN"
            }
            Problem::NativeLeavesTagged(_) => {
                "set `nativeEgress: untagged`, or `nativeEgress: tagged` if that is intended"
            }
            Problem::NativeServiceVlan { .. } => {
                "link the bridge to a VLAN that is native on no trunk and no switch"
            }
            Problem::PseudowireWithoutLacp => {
                "put the trunk on a LAG with LACP and without `fallback`; one link is enough"
            }
            Problem::EgressWithoutNative => "set `native`, or remove `nativeEgress`",
            Problem::VidNotAllowed { .. } => {
                "add the VID to `allowed` of a trunk, or remove the link"
            }
            Problem::NoSourceAllowed | Problem::NoUnicast => {
                "add the MACs behind it to `staticMacs`"
            }
            Problem::NoVni(..) => "set `vni` on the bridge",
            Problem::NoCommonZone(..) => "add both hosts to one of `tunnelZones`",
            Problem::NoUnderlay => "set `underlay`",
            Problem::Controller(_, Incompatibility::SecondController) => {
                "take it out of one of the zones"
            }
            Problem::Controller(_, Incompatibility::Anycast) => "remove `anycastVtep`",
            Problem::Controller(_, Incompatibility::Ipv6) => {
                "give it IPv4 VTEP addresses, and the zone `ipVersion: ipv4`"
            }
            Problem::OvnPort(_) => "remove `udpPort`",
            Problem::ZoneEmpty | Problem::ZoneOfOne => "add hosts to the zone, or remove it",
            Problem::TunnelUnused => "set `vnis: all` or list `bridges`, or remove the tunnel",
        };
        remedy.to_owned()
    }
}
