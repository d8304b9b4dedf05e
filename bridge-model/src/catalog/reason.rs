//! Catalogues of the reasons for dropping or consuming a frame.
//!
//! Declared once; counters, API, CLI and documentation follow. Adding a reason here forces a name,
//! a meaning and a remedy, and a test fails until `docs/reference/drop-reasons.md` names it.

use std::fmt;
use std::str::FromStr;

/// The pipeline stage that drops a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Stage {
    /// Parsing and admission (forwarding rules section 2).
    Admission,
    /// Reserved addresses (section 5).
    Reserved,
    /// Classification by bridge and tag (section 3).
    Classify,
    /// Learning the source (section 4).
    Learn,
    /// Destination look-up and flooding (section 4).
    Forward,
    /// Rewrite and transmission.
    Transmit,
    /// The outer headers of a tunnel, on the way in or out.
    Tunnel,
}

/// The kind of problem that a drop indicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Normal operation: a bridge has to drop such frames.
    Expected,
    /// A misconfiguration, on this host or on the neighbour.
    Config,
    /// A limit was reached.
    Capacity,
    /// An end host is attacking or broken.
    Attack,
    /// A bug in Sluice, which should be reported.
    Bug,
}

impl Stage {
    /// The word used in API and CLI.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Admission => "admission",
            Self::Reserved => "reserved",
            Self::Classify => "classify",
            Self::Learn => "learn",
            Self::Forward => "forward",
            Self::Transmit => "transmit",
            Self::Tunnel => "tunnel",
        }
    }
}

impl Severity {
    /// The word used in API and CLI.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Expected => "expected",
            Self::Config => "config",
            Self::Capacity => "capacity",
            Self::Attack => "attack",
            Self::Bug => "bug",
        }
    }
}

/// The text is not the name of a drop reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a known reason")]
pub struct UnknownReason {
    /// The unrecognised text.
    pub text: String,
}

macro_rules! drop_reasons {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $stage:ident, $severity:ident,
       $meaning:literal, $remedy:literal;)*) => {
        /// The reason that a frame was dropped. Every dropped frame has exactly one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum DropReason {
            $($(#[$doc])* #[doc = $meaning] $variant,)*
        }

        impl DropReason {
            /// Every drop reason, in discriminant order.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// The word used in counters, API and CLI.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),* }
            }

            /// The pipeline stage that drops the frame.
            pub const fn stage(self) -> Stage {
                match self { $(Self::$variant => Stage::$stage),* }
            }

            /// The kind of problem that the drop indicates.
            pub const fn severity(self) -> Severity {
                match self { $(Self::$variant => Severity::$severity),* }
            }

            /// A one-sentence description of the drop.
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $meaning),* }
            }

            /// The recommended action.
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$variant => $remedy),* }
            }
        }
    };
}

drop_reasons! {
    Malformed = "malformed", Admission, Attack,
        "The frame is shorter than an Ethernet header, or its tag stack is truncated. From a VM with `tso`, it can also be a super-frame or a checksum request that does not fit the frame's headers, or asks for more than 1024 segments.",
        "Look at the sample frame and at the receive errors of the port: a failing cable, driver or sender truncates frames.";
    BufferChained = "buffer_chained", Admission, Bug,
        "The driver delivered a frame in several buffers although it fits into one.",
        "Report it with the device kind and the frame length. As a workaround, lower the MTU of the sender.";
    RxTooLong = "rx_too_long", Admission, Config,
        "The frame is longer than the MTU of the interface that it arrived on, and does not fit into a receive buffer.",
        "Raise `mtu` of the interface in the node file, or lower the MTU of the sender.";
    BadSource = "bad_source", Admission, Attack,
        "The source MAC is a group address or all zero. No end host can own it, so the MAC is not learned and the frame is not forwarded.",
        "Find the sender in the sample frame and repair its driver or its configuration.";
    AdminDown = "admin_down", Admission, Config,
        "The port, its bridge or its gateway bridge is administratively down.",
        "Set `admin: up` on the port, its bridge or its gateway bridge, whichever is down; or unplug the sender.";
    PortUnbound = "port_unbound", Admission, Config,
        "The frame arrived on an interface to which no port is bound.",
        "Bind a trunk or an access port to this interface, or remove the interface.";
    RxLinkDown = "rx_link_down", Admission, Expected,
        "The frame was still in the receive queue of a device that had lost carrier.",
        "Usually nothing. A high rate means that the link flaps.";
    StormBroadcast = "storm_broadcast", Admission, Attack,
        "The broadcast rate of the port, or of the VLAN on it, exceeds its storm control limit.",
        "Look for a loop or a broken sender behind the port. If the rate is legitimate, raise `stormControl.broadcast`, and `stormControl.perVlan.broadcast` if it is set. On a trunk, only the VLANs that send more than their share lose frames.";
    StormMulticast = "storm_multicast", Admission, Attack,
        "The multicast rate of the port, or of the VLAN on it, exceeds its storm control limit.",
        "Look for a loop or a broken sender behind the port. If the rate is legitimate, raise `stormControl.multicast`, and `stormControl.perVlan.multicast` if it is set. On a trunk, only the VLANs that send more than their share lose frames.";
    StormUnknown = "storm_unknown", Forward, Attack,
        "The rate of frames to unknown destinations exceeds the storm control limit of the port, or of the VLAN on it.",
        "Look for a sender that scans addresses or for destinations that never answer. If the rate is legitimate, raise `stormControl.unknownUnicast`, and `stormControl.perVlan.unknownUnicast` if it is set. On a trunk, only the VLANs that send more than their share lose frames.";
    RateLimitIngress = "rate_limit_ingress", Admission, Expected,
        "The access port, or a VLAN on the trunk, sends more than the `rateLimit` of that port or VLAN link allows.",
        "Nothing if the limit is meant to hold: TCP finds it by losing frames. Otherwise raise `rateLimit.ingress`; on a trunk, the sample names the VLAN.";
    SourceGuardAddress = "source_guard_address", Admission, Attack,
        "An IP packet, ARP message or neighbour advertisement uses an address that the `sourceGuard` of its access port or VLAN link does not list.",
        "Look at the sample frame. If the address belongs there, add it to `sourceGuard.addresses`.";
    SourceGuardServer = "source_guard_server", Admission, Attack,
        "A DHCP server's message, a router advertisement or an IPv6 redirect comes from an access port or VLAN link whose `sourceGuard` does not allow it.",
        "Look at the sample frame. If the server or router belongs there, set `sourceGuard.dhcpServer` or `sourceGuard.routerAdvertisements`.";
    SourceGuardHeader = "source_guard_header", Admission, Attack,
        "The `sourceGuard` of the access port or VLAN link cannot check the frame: its headers are cut short, continue in another fragment, are unknown, or are nested more than 8 deep.",
        "Find the sender by the sample frame. Ordinary IP stacks send no such frames.";
    MacLimit = "mac_limit", Learn, Capacity,
        "The bridge or port has reached its MAC limit, and its policy drops frames from new MACs.",
        "Raise `macLimit`, set `macLimitPolicy: forward`, or find the end host that sends from many MACs.";
    BpduOnAccess = "bpdu_on_access", Reserved, Config,
        "A spanning tree frame arrived on an access port. Access ports take no part in spanning tree, so the frame is not forwarded.",
        "Turn off spanning tree on the attached device, or connect it to a trunk of a gateway bridge.";
    BpduTagged = "bpdu_tagged", Reserved, Config,
        "A spanning tree frame to 01:80:c2:00:00:00 carries a VLAN tag, which no standard bridge sends.",
        "Find the sender in the sample frame.";
    Reserved = "reserved", Reserved, Expected,
        "The destination is a reserved address that a bridge must not forward, or the frame answers Sluice's own ARP or ND request.",
        "Usually nothing. To pass it between trunks, name it in the gateway bridge's `reserved` policy.";
    BpduNoRelay = "bpdu_no_relay", Reserved, Expected,
        "A spanning tree frame should be relayed in mode `stp-transparent`, but the gateway bridge has no other trunk that is up and carries its VLAN.",
        "Nothing if the other trunk is down on purpose; otherwise bring it up.";
    BpduRateLimit = "bpdu_rate_limit", Reserved, Attack,
        "Control frames arrive on the port faster than its rate limit allows.",
        "Find the device that floods control frames; a healthy switch sends a few per second and VLAN.";
    VlanReserved = "vlan_reserved", Classify, Config,
        "The tag carries VID 4095, which the standard reserves.",
        "Repair the sender's configuration.";
    VlanUnknown = "vlan_unknown", Classify, Config,
        "The trunk carries no such VLAN: no VLAN link exists for it, or it is not in the trunk's allowed list.",
        "Link the VLAN to a bridge or add it to `allowed`; otherwise prune the VLAN on the switch port.";
    UntaggedOnTrunk = "untagged_on_trunk", Classify, Config,
        "An untagged frame arrived on a trunk that has no native VLAN.",
        "Set `native` on the trunk, or make the switch tag every VLAN on this port.";
    BadTpid = "bad_tpid", Classify, Config,
        "The outer tag has a different TPID than the trunk is configured for.",
        "Set `tpid` on the trunk, or change the switch port.";
    TaggedOnAccess = "tagged_on_access", Classify, Config,
        "A tagged frame arrived on an access port of a bridge that does not carry tags as payload.",
        "Remove the tag at the sender, bind the interface as a trunk, or set `dot1qTunnel: true` on the bridge.";
    TrunkStandby = "trunk_standby", Classify, Expected,
        "Another trunk of the gateway bridge forwards this VLAN, or this host's lease has expired.",
        "Nothing: this is what keeps the network free of loops. If no host forwards the VLAN, check that a majority of the arbiters are up and reachable.";
    LagInactive = "lag_inactive", Classify, Expected,
        "Data arrived on a LAG member that LACP has not put into use.",
        "See `sluice status`, which says why the LAG member is out. If the drops continue, the switch is not running LACP on that port.";
    VlanEntering = "vlan_entering", Classify, Expected,
        "The VLAN was linked to its bridge a moment ago, and loop detection is still checking for a second path between the two.",
        "Nothing: this takes a tenth of a second. If the VLAN stays blocked, `sluice status` names the second path.";
    LoopCut = "loop_cut", Classify, Config,
        "Loop detection has blocked this VLAN of the trunk, or this access port, because it is part of a loop.",
        "See `sluice status`, which names both ports, and remove the second path between them. The block expires by itself.";
    GuardShut = "guard_shut", Classify, Config,
        "The port, or the VLAN on it, is blocked by `bpduGuard` or `rootGuard`, because a spanning tree frame arrived that is not allowed there.",
        "See `sluice status`, which names the sender: turn off spanning tree there, or correct its priority. The block expires when these frames stop.";
    StaticMacViolation = "static_mac_violation", Learn, Attack,
        "The source MAC is configured as static on another port.",
        "Find the end host that uses the MAC, or correct the static entry.";
    SourceNotStatic = "source_not_static", Learn, Attack,
        "The port or its bridge has `staticMacsOnly`, and the source MAC has no static entry.",
        "Look at the sample frame. If the MAC belongs on this port, add it to `staticMacs`.";
    Hairpin = "hairpin", Forward, Expected,
        "The destination MAC is behind the port on which the frame arrived.",
        "Usually nothing: the neighbour delivers such frames itself. A high rate means that a switch has aged the address out.";
    SplitHorizon = "split_horizon", Forward, Expected,
        "The only way out leads back to where the frame came from: from a tunnel into another tunnel, or from a trunk to another trunk of the same Ethernet segment.",
        "Nothing on a tunnel: a VTEP floods to every gateway, and only one forwards. On a trunk, a high rate means that the trunks lead to different networks: use `stp-transparent` with transit.";
    MlagCopy = "mlag_copy", Forward, Expected,
        "An external VTEP flooded this unicast frame to several gateways of an MLAG, and another copy was forwarded.",
        "Nothing. The VTEP floods until the destination sends a frame to it.";
    AnnouncementStale = "announcement_stale", Learn, Expected,
        "A host that was cut off announced a MAC that has moved elsewhere meanwhile, or an announcement has come back on a trunk.",
        "Nothing, if the end host has moved. Otherwise two end hosts have the same MAC or, on a trunk, the VLAN has a loop.";
    PortIsolated = "port_isolated", Forward, Expected,
        "The frame comes from an isolated access port, and its only way out is another isolated port.",
        "Nothing if the ports are meant to be apart. Otherwise remove `isolated` from one of them.";
    NoDestination = "no_destination", Forward, Expected,
        "The frame has to be flooded, but its bridge has no other port that is up.",
        "Bind or bring up another port of the bridge.";
    UnknownUnicast = "unknown_unicast", Forward, Expected,
        "The destination MAC is not in the MAC table, and `floodUnknownUnicast` is off for every port that the frame could be flooded to.",
        "Nothing, if no such end host exists. One that is silent for longer than `ageing`, or is on a port that does not learn, needs an entry in `staticMacs`.";
    NoBuffer = "no_buffer", Forward, Capacity,
        "There was no free buffer for a copy of a flooded frame, for a fragment, or for a segment of a VM's super-frame.",
        "Find the source of the flooding (`sluice top`), and limit it with `stormControl`. If interfaces were added since the start, restart sluiced, which sizes the buffers for them; `memory` in the node file adds none.";
    FloodShed = "flood_shed", Forward, Capacity,
        "The worker had no time to copy the frame to all ports and peers of its bridge, because known unicast and the floods of other VLANs have their share first. A frame that waits for its turn is also shed if the ports or peers of its bridge change.",
        "Find the source of the flooding in the sample, and limit it with `stormControl`, on a trunk with `stormControl.perVlan`. If it is legitimate, add workers, or give the bridge a `floodGroup` for its external VTEPs.";
    StormEgress = "storm_egress", Transmit, Attack,
        "The BUM traffic that leaves the port, or a VLAN on it, exceeds its storm control limit.",
        "Look for a loop or a broken sender on the other side: the sample names where the frame came in. Raise the limit in `stormControl` of the port if the rate is legitimate.";
    RateLimitEgress = "rate_limit_egress", Transmit, Expected,
        "More is sent to the access port, or into a VLAN on the trunk, than the `rateLimit` of that port or VLAN link allows.",
        "Nothing if the limit is meant to hold: TCP finds it by losing frames. Otherwise raise `rateLimit.egress`; the sample names where the frame came in.";
    MtuExceeded = "mtu_exceeded", Transmit, Config,
        "The frame is longer than the egress port's MTU allows.",
        "Raise the MTU of the egress device, or lower it at the sender.";
    TxFull = "tx_full", Transmit, Capacity,
        "The transmit ring of the egress device, or the hand-over ring to its worker, was full.",
        "The egress link, its peer or its worker is slower than the traffic: check that the receiver runs. A flood is copied to every peer, so look for one with `sluice top`, and limit it with `stormControl`.";
    TxLinkDown = "tx_link_down", Transmit, Expected,
        "The egress device has no carrier.",
        "See `sluice ports`: plug in the cable or start the peer.";
    PuntFull = "punt_full", Reserved, Capacity,
        "Control frames arrived faster than the control plane could process them.",
        "See `sluice drops`: a port that floods control frames is named there.";
    NotForUs = "not_for_us", Tunnel, Expected,
        "A frame on the underlay is addressed to another device: its destination MAC is not that of the interface, or it is a multicast that is meant for others.",
        "Usually nothing: switches flood what they have not learned, and hosts hear what other hosts send to a flood group. Otherwise a high rate means a wrong ARP or neighbour entry somewhere.";
    TunnelUnexpected = "tunnel_unexpected", Tunnel, Config,
        "A packet on the underlay is for an address or a protocol that this host does not have, or its encapsulation is not the one configured for its sender.",
        "Compare the sample with the tunnel zone: kind, UDP port, `vtep` of this host. To pass other protocols to the kernel, set `kernel` on the underlay link.";
    TunnelBadHeader = "tunnel_bad_header", Tunnel, Attack,
        "An outer header is broken: truncated, wrong length or version, VXLAN without the I flag, GRE without a key or with an unknown flag or payload.",
        "Find the sender in the sample frame and repair its tunnel configuration.";
    TunnelBadChecksum = "tunnel_bad_checksum", Tunnel, Attack,
        "An outer checksum (IPv4 header, UDP or GRE) is wrong, or is zero over IPv6 where the zone does not allow that.",
        "Look for a failing cable or NIC on the underlay. With `af_xdp` on a veth, run `ethtool -K PEER tx off` at its far end. For a zero checksum over IPv6, set `udpChecksum: zero` on the zone or make the sender compute it.";
    TunnelFragment = "tunnel_fragment", Tunnel, Config,
        "A fragment on the underlay was not reassembled: the rest of its packet did not arrive, it repeats or overlaps another fragment, it is not part of a peer's tunnel packet, or the zone has `fragmentation: off`.",
        "Look for loss, or a filter that drops fragments, on the underlay. To avoid fragments, raise the MTU of the underlay or lower that of the end hosts; `sluice tunnels` shows the MTU that fits.";
    FragmentLimit = "fragment_limit", Tunnel, Capacity,
        "A worker had to fragment, or to reassemble, more than 50,000 tunnel packets in a second.",
        "Raise the MTU of the underlay, or lower that of the end hosts; `sluice tunnels` shows the MTU that fits.";
    VtepUnknown = "vtep_unknown", Tunnel, Config,
        "The sender of the tunnel packet is not a peer of the bridge: it is unknown, takes no part in the bridge, or is a Sluice host that is not yet known to run a recent revision.",
        "For an external VTEP, add a `tunnels` object that has the bridge in `bridges`, or have the zone's controller name it. For a Sluice host, a few such frames around a start or a change are normal; if they go on, see `sluice status --all-hosts`.";
    VniUnknown = "vni_unknown", Tunnel, Config,
        "No bridge of this host has this VNI (or GRE key).",
        "Compare `vni` of the bridge on both sides. While a bridge is being removed a few such frames are normal.";
    GroupUnknown = "group_unknown", Tunnel, Config,
        "An external VTEP floods the frames of a bridge to a multicast group that this host has not joined for that bridge.",
        "Set `floodGroup` on the bridge to the group that `sluice status` names, or have the VTEP flood to each host by unicast.";
    TunnelTagged = "tunnel_tagged", Tunnel, Config,
        "The frame inside the tunnel has a VLAN tag, and the bridge does not carry tags as payload.",
        "Remove the tag at the sender, or set `dot1qTunnel: true` on the bridge.";
    TunnelCongested = "tunnel_congested", Tunnel, Capacity,
        "The underlay marked the outer packet as congested (ECN), and the inner packet is not ECN-capable (RFC 6040 section 4.2).",
        "Find the congested link of the underlay. End hosts that use ECN slow down without losing packets.";
    PeerDown = "peer_down", Tunnel, Expected,
        "The sender's tunnel has `admin: down`, or BFD reports the sender as down. Its packets are then refused until both sides agree that the session is up.",
        "See `sluice tunnels`. If BFD stays down, packets pass in one direction only: check the underlay between the two.";
    TunnelNoRoute = "tunnel_no_route", Tunnel, Config,
        "There is no underlay link and no route towards the remote VTEP.",
        "Add a route to this host's `routes`, or an address in the VTEP's network to a link of its `underlay`.";
    NeighborUnresolved = "neighbor_unresolved", Tunnel, Capacity,
        "The next hop towards the remote VTEP does not answer ARP or neighbour solicitations (yet). Nothing is queued for it.",
        "See `sluice underlay`: check the cable, the VLAN and the address of the next hop. A few such frames after a start are normal.";
    PseudowireDown = "pseudowire_down", Tunnel, Expected,
        "The frame came from or was meant for the other host's trunk, and the pseudowire is cut or passes only BPDUs.",
        "If this lasts, see PSEUDOWIRE_DOWN in `sluice status`.";
    Shutdown = "shutdown", Transmit, Expected,
        "The worker was stopping and could not send the frame any more.",
        "Nothing.";
}

impl DropReason {
    /// Number of drop reasons.
    pub const COUNT: usize = Self::ALL.len();

    /// The number used as a table index.
    #[inline]
    pub const fn index(self) -> usize {
        self as usize
    }
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for DropReason {
    type Err = UnknownReason;

    fn from_str(text: &str) -> Result<Self, UnknownReason> {
        Self::ALL
            .iter()
            .copied()
            .find(|reason| reason.name() == text)
            .ok_or_else(|| UnknownReason { text: text.to_owned() })
    }
}

/// The protocol of a consumed frame, meaning one that terminates at this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum PuntReason {
    /// IEEE spanning tree of any version.
    Bpdu,
    /// Per-VLAN spanning tree (PVST+, Rapid-PVST+).
    Pvst,
    /// IEEE 802.3 slow protocols: LACP, marker, OAM.
    SlowProtocol,
    /// Link layer discovery.
    Lldp,
    /// ARP or neighbour discovery on the underlay.
    UnderlayNeighbor,
    /// ICMP or ICMPv6 for one of our underlay addresses.
    UnderlayIcmp,
    /// Bidirectional forwarding detection with a peer.
    Bfd,
    /// A request answered on behalf of its target end host (`neighborSuppression`).
    NeighborSuppressed,
    /// A probe for loops that a gateway sent.
    LoopProbe,
    /// A fragment of a tunnel packet, whose payload is kept until the others arrive.
    Fragment,
    /// An IGMP or MLD query on the underlay.
    UnderlayMembership,
    /// A datagram from the control plane of another Sluice host, on the underlay.
    HostMessage,
    /// A packet of a pseudowire. Its frame is then received on the other host's trunk.
    Pseudowire,
}

impl PuntReason {
    /// Every punt reason, in discriminant order.
    pub const ALL: &'static [Self] = &[
        Self::Bpdu,
        Self::Pvst,
        Self::SlowProtocol,
        Self::Lldp,
        Self::UnderlayNeighbor,
        Self::UnderlayIcmp,
        Self::Bfd,
        Self::NeighborSuppressed,
        Self::LoopProbe,
        Self::Fragment,
        Self::UnderlayMembership,
        Self::HostMessage,
        Self::Pseudowire,
    ];
    /// Number of punt reasons.
    pub const COUNT: usize = Self::ALL.len();

    /// The word used in counters, API and CLI.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bpdu => "bpdu",
            Self::Pvst => "pvst",
            Self::SlowProtocol => "slow_protocol",
            Self::Lldp => "lldp",
            Self::UnderlayNeighbor => "underlay_neighbor",
            Self::UnderlayIcmp => "underlay_icmp",
            Self::Bfd => "bfd",
            Self::NeighborSuppressed => "neighbor_suppressed",
            Self::LoopProbe => "loop_probe",
            Self::Fragment => "fragment",
            Self::UnderlayMembership => "underlay_membership",
            Self::HostMessage => "host_message",
            Self::Pseudowire => "pseudowire_packet",
        }
    }

    /// The number used as a table index.
    #[inline]
    pub const fn index(self) -> usize {
        self as usize
    }
}

impl fmt::Display for PuntReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_is_found_by_its_name_and_numbered_in_order() {
        for (index, reason) in DropReason::ALL.iter().enumerate() {
            assert_eq!(reason.name().parse(), Ok(*reason));
            assert_eq!(reason.index(), index);
        }
        assert!("no_such_reason".parse::<DropReason>().is_err());
    }
}
