//! The notes of a compile: remarks for the operator, with their messages.

use std::fmt;

use crate::text::abridge;
use crate::topology::{ObjectRef, VlanSet};
use crate::types::{Name, VlanId};

/// A remark about a valid site that behaves differently than one might expect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Note {
    /// The host is not in the site.
    #[error("hosts/{host} is not in the site, so no port is bound here")]
    HostUnknown { host: Name },
    /// A port is bound to an interface that this host does not have yet.
    #[error("{port}: this host has no interface {interface}, so the port waits")]
    Waiting {
        port: ObjectRef,
        /// The interface that the port is bound to.
        interface: Name,
    },
    /// A port is mirrored to an interface that this host does not have yet.
    #[error("{port}: this host has no interface {interface}, so the port is not mirrored")]
    MirrorWaiting {
        /// The mirrored port.
        port: ObjectRef,
        /// The port's `mirrorTo` interface.
        interface: Name,
    },
    /// A static MAC is not in force.
    #[error(
        "{entry} is not in effect: {port} is down, no reachable host forwards its VLAN, or the \
         port is neither on this host nor behind one of its tunnels"
    )]
    StaticNotInForce {
        entry: ObjectRef,
        /// The port that the static MAC names.
        port: Name,
    },
    /// A gateway bridge passes BPDUs between its trunks, but no data.
    #[error(
        "gatewayBridges/{gateway_bridge} passes BPDUs but no data between its trunks: the fabric \
         may block a port for a path that does not exist; set `transit: true`"
    )]
    TreeWithoutTransit { gateway_bridge: Name },
    /// Transit drops or alters some frames that the switches expect to pass unchanged.
    #[error("gatewayBridges/{gateway_bridge}: transit differs from a cable: {gaps}")]
    TransitPartial { gateway_bridge: Name, gaps: TransitGaps },
    /// Transit joins more than two trunks, so the switches' spanning tree sees a shared medium.
    #[error(
        "gatewayBridges/{gateway_bridge} passes data between {trunks} trunks of hosts/{host}: the \
         switches' spanning tree sees them as a shared medium"
    )]
    SharedMedium {
        gateway_bridge: Name,
        host: Name,
        /// Number of the gateway bridge's trunks on this host.
        trunks: usize,
    },
    /// In mode `stp-transparent` only one host forwards, because spanning tree sees no path between hosts.
    #[error(
        "gatewayBridges/{gateway_bridge} forwards only on hosts/{host} in mode stp-transparent; \
         {others} stand by but cannot take over, because the cluster has fewer than three \
         arbiters: join the missing gateway or a witness, or put the trunks on one host{}",
        unless_none(.host, .left_out)
    )]
    TreeOnOneHost {
        gateway_bridge: Name,
        /// The host that forwards.
        host: Name,
        /// The standby hosts, which also have trunks.
        others: Hosts,
        /// VIDs that only the standby hosts' trunks carry.
        left_out: VlanSet,
    },
    /// A trunk's native VLAN has no VLAN link.
    #[error("{trunk}: native VLAN {vid} has no VLAN link, so untagged frames are dropped")]
    NativeUnlinked {
        trunk: ObjectRef,
        /// The trunk's native VID.
        vid: VlanId,
    },
    /// An underlay link is on an interface that this host does not have yet.
    #[error("hosts/{host}: this host has no interface {interface}, so its underlay link waits")]
    UnderlayWaiting { host: Name, interface: Name },
    /// An underlay link shares its addresses with the kernel, but the tap interface is missing.
    #[error(
        "hosts/{host}: this host has no interface {interface}, which connects \
         underlay {link} to the kernel: frames for the kernel are dropped, and the gateway itself \
         answers ARP, neighbour discovery and ping; add the interface {interface}"
    )]
    KernelMissing {
        host: Name,
        /// The link, as `interface` or `interface:VLAN`.
        link: String,
        /// The interface that is missing.
        interface: Name,
    },
    /// This host is in a tunnel zone but has no underlay link.
    #[error(
        "hosts/{host} is in tunnelZones/{zone} but has no underlay link: no frame reaches another \
         host; set `underlay` on it"
    )]
    NoUnderlay { host: Name, zone: Name },
    /// There is no route to a peer.
    #[error(
        "{peer}: no underlay link with carrier and no route leads to {remote}; bring a link up, \
         add a route to hosts/{host}, or add an address in that network to a link of its `underlay`"
    )]
    NoRoute {
        /// The host or tunnel.
        peer: ObjectRef,
        /// The peer's address.
        remote: std::net::IpAddr,
        host: Name,
    },
    /// A bridge is on several hosts but has no VNI.
    #[error(
        "bridges/{bridge} has ports here and on {others}, but no VNI, so it is a separate network \
         on each host; set `vni` on the bridge"
    )]
    NoVni { bridge: Name, others: Hosts },
    /// A bridge whose only port is a VLAN link waits for its VNI from OVN.
    #[error(
        "bridges/{bridge} has no VNI, because OVN has not bound it on hosts/{host}: no frame passes \
         between its VLAN and OVN"
    )]
    NotBound { bridge: Name, host: Name },
    /// A bridge is on several hosts that do not tunnel to each other.
    #[error(
        "bridges/{bridge} has ports here and on {others}, with which this host shares no tunnel zone: \
         no frame of the bridge reaches them; put the hosts into one of `tunnelZones`"
    )]
    NoCommonZone { bridge: Name, others: Hosts },
    /// A bridge's tunnel MTU is below the IPv6 minimum.
    #[error(
        "bridges/{bridge}: one of its tunnels carries packets of at most {mtu} bytes, but IPv6 \
         needs 1280: end hosts do not go below that size, so larger IPv6 packets are lost; raise \
         the MTU of the underlay, including every switch and router on the path"
    )]
    TooNarrowForIpv6 {
        bridge: Name,
        /// The largest packet that fits all of the bridge's tunnels, in bytes.
        mtu: u16,
    },
}

/// Formats the clause about VLANs that no trunk of the forwarding host carries. Empty if there are none.
struct UnforwardedVlans<'a> {
    host: &'a Name,
    vids: &'a VlanSet,
}

const fn unless_none<'a>(host: &'a Name, vids: &'a VlanSet) -> UnforwardedVlans<'a> {
    UnforwardedVlans { host, vids }
}

impl fmt::Display for UnforwardedVlans<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, vids } = self;
        if vids.is_empty() {
            return Ok(());
        }
        write!(f, "; no host forwards VLANs {vids}, which no trunk of hosts/{host} carries")
    }
}

/// A list of hosts that displays as the first three names and a count of the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hosts(pub Vec<Name>);

impl fmt::Display for Hosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 3;
        f.write_str(&abridge(self.0.iter().map(|host| format!("hosts/{host}")), SHOWN))
    }
}

/// One way in which trunk-to-trunk transit behaves differently from a cable. The message names the configuration key
/// that causes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransitGap {
    /// Some trunk does not carry these VLANs.
    #[error("it does not pass {} (`allowed`)", Vlans(.0))]
    NotAllowed(VlanSet),
    /// Some trunk has no native VLAN, or does not carry it.
    #[error("it does not pass untagged frames (`native`, `nativeEgress`)")]
    Untagged,
    /// The trunks have different native VLANs, so untagged frames from one trunk leave another with a tag.
    #[error("its trunks have different native VLANs (`native`)")]
    NativesDiffer,
    /// Some trunk tags the native VLAN.
    #[error("untagged frames leave with the tag of VLAN {0} (`nativeEgress`)")]
    NativeTagged(VlanId),
    /// Frames leave with another TPID than they came with.
    #[error("its trunks have different TPIDs (`tpid`)")]
    TpidsDiffer,
    /// The designated forwarder drops QinQ pairs that have no VLAN link.
    #[error("the designated forwarder of {} passes only linked pairs of tags (`innerVid`)", Vlans(.0))]
    Pairs(VlanSet),
    /// The designated forwarder drops the VLANs of a bridge that is down.
    #[error("the designated forwarder does not pass {} while the linked bridge is down (`admin`)", Vlans(.0))]
    BridgeDown(VlanSet),
    /// The trunks have different MTUs, so one accepts packets that another cannot send.
    #[error("it does not pass packets above {0} bytes (`mtu` in the node file)")]
    Mtu(u16),
}

/// The transit gaps of one gateway bridge, displayed as a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitGaps(pub Vec<TransitGap>);

impl fmt::Display for TransitGaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, gap) in self.0.iter().enumerate() {
            write!(f, "{}{gap}", if index == 0 { "" } else { "; " })?;
        }
        Ok(())
    }
}

/// Formats VLANs for a message. A long list is shown as a count.
struct Vlans<'a>(&'a VlanSet);

impl fmt::Display for Vlans<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RANGES_SHOWN: usize = 12;
        match self.0.len() {
            1 => write!(f, "VLAN {}", self.0),
            count if self.0.ranges().len() > RANGES_SHOWN => write!(f, "{count} VLANs"),
            _ => write!(f, "VLANs {}", self.0),
        }
    }
}
