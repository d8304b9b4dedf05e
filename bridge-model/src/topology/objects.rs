//! The objects that an administrator names (forwarding rules section 1).

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use super::{
    MacLimit, MacPolicy, Mirror, NativeEgress, RateLimit, Seed, SourceGuard, StormLimits, VlanSet,
};
use crate::site::groups::{ATTACHMENT, BINDING, LINK_VIDS, MAC_LIMIT};
use crate::site::keys::{Group, Key, site_keys};
use crate::site::overlay::GROUP;
use crate::site::rate_limit::RATE_LIMIT;
use crate::site::seed::SEED;
use crate::site::source_guard::SOURCE_GUARD;
use crate::site::storm::{ACCESS_STORM, STORM_DEFAULT, TRUNK_STORM, trunk_storm_keys};
use crate::site::values::{
    ADMIN, AGEING, BOOL, MODE, NAME, NATIVE_EGRESS, PREFERRED_VIDS, RESERVED, ReservedKeys, TPID,
    UNICAST_MAC, VID, VIDS, VNI,
};
use crate::types::{IndividualMac, MacAddr, Name, Tpid, VlanId, Vni};

/// The administrative state of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AdminState {
    /// The object is enabled.
    #[default]
    Up,
    /// Frames that would use it are dropped as `admin_down`.
    Down,
}

impl AdminState {
    /// Whether it is [`AdminState::Up`].
    pub const fn is_up(self) -> bool {
        matches!(self, Self::Up)
    }

    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
        }
    }
}

/// How long a learned entry may stay idle: whole seconds from 10 to 86400, 300 by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ageing(u32);

/// An ageing time that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{seconds} s is not an ageing time: expected 10 s to 86400 s")]
pub struct InvalidAgeing {
    /// The rejected value.
    pub seconds: u64,
}

impl Ageing {
    /// Creates an ageing time, checking its range.
    pub fn from_secs(seconds: u64) -> Result<Self, InvalidAgeing> {
        match u32::try_from(seconds) {
            Ok(short) if (10..=86_400).contains(&short) => Ok(Self(short)),
            _ => Err(InvalidAgeing { seconds }),
        }
    }

    /// The ageing time as a duration.
    pub const fn get(self) -> Duration {
        Duration::from_secs(self.0 as u64)
    }

    /// The ageing time in seconds.
    pub const fn as_secs(self) -> u32 {
        self.0
    }
}

impl Default for Ageing {
    fn default() -> Self {
        Self(300)
    }
}

site_keys! {
    /// A VLAN-agnostic layer 2 network with one MAC table.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Bridge {
        /// Name of the bridge.
        name: Name => Key::new("name", NAME).identity();
        /// The bridge's VNI on the overlay, unique in the site.
        vni: Option<Vni> = None => Key::optional("vni", VNI)
            .note("Without it the bridge does not span hosts.");
        /// The multicast group of the underlay that the bridge's external VTEPs flood to. Hosts join
        /// it, and send one copy of a flooded frame to it in place of one to each of these VTEPs.
        flood_group: Option<IpAddr> = None => Key::optional("floodGroup", GROUP)
            .note("See [Flood groups](../integrate/external-vteps.md#flood-groups).");
        /// How long a learned entry may stay idle before it ages out.
        ageing: Ageing = Ageing::default() => Key::new("ageing", AGEING);
        /// How many MACs may be learned; of a transparent bridge, in each VLAN of its payload.
        mac_limit: Option<MacLimit> = None => MAC_LIMIT;
        /// Whether MACs are learned, and what happens to frames from and to the others.
        mac_policy: MacPolicy = MacPolicy::OPEN => Group::<MacPolicy, _>::inline();
        /// Tags that arrive on access ports are payload, and the MAC table is keyed by the outer VID
        /// too. Such a bridge has no VLAN link.
        transparent: bool = false => Key::new("transparent", BOOL);
        /// Tags that arrive on access ports and in tunnels are payload, and a VLAN link puts its own tag
        /// in front of them (QinQ). All payload VLANs share one MAC table. Without this or `transparent`,
        /// such frames are dropped as tagged_on_access and tunnel_tagged.
        dot1q_tunnel: bool = false => Key::new("dot1qTunnel", BOOL)
            .note("See [Tags as payload](../setup/trunks.md#tags-as-payload).");
        /// ARP requests and IPv6 neighbour solicitations for addresses that are known for sure are
        /// answered where they arrive and not flooded. Repeated questions, probes, duplicate address
        /// detection and announcements always pass.
        neighbor_suppression: bool = false => Key::new("neighborSuppression", BOOL)
            .note("See [ARP and ND suppression](../setup/port-security.md#arp-and-nd-suppression).");
        /// The segment size that TCP peers announce to each other through a tunnel is lowered to what
        /// fits the bridge's effective MTU.
        mss_clamp: bool = false => Key::new("mssClamp", BOOL).note("See [MTU](../setup/tunnels.md#mtu).");
        /// The administrative state. While it is `down`, frames are dropped as admin_down.
        admin: AdminState = AdminState::Up => Key::new("admin", ADMIN);
    }
    pub fn new(name: Name);
}

/// The redundancy scheme of a gateway bridge's trunks (forwarding rules section 6).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RedundancyMode {
    /// One trunk forwards each VID; the others discard its data.
    #[default]
    Lease,
    /// All trunks forward, and relay spanning tree frames. Only one host at a time forwards between a VLAN and its
    /// bridge.
    StpTransparent,
    /// The trunks form one multi-chassis LAG.
    Mlag,
}

impl RedundancyMode {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lease => "lease",
            Self::StpTransparent => "stp-transparent",
            Self::Mlag => "mlag",
        }
    }
}

/// A gateway bridge's policy for a reserved address other than spanning tree, PAUSE, slow protocols and LLDP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReservedPolicy {
    /// Dropped as `reserved`.
    #[default]
    Drop,
    /// Passed on to the other trunks unchanged.
    Pass,
}

impl ReservedPolicy {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Drop => "drop",
            Self::Pass => "pass",
        }
    }
}

site_keys! {
    /// The VLAN-aware device that owns trunks, the VLAN map and the policy for reserved addresses.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct GatewayBridge {
        /// Name of the gateway bridge.
        name: Name => Key::new("name", NAME).identity();
        /// How several trunks to one physical network share the work. In `lease`, each VLAN has one
        /// designated forwarder. In `stp-transparent`, BPDUs pass between the trunks of a host, and
        /// the designated forwarder joins each VLAN to its bridge. In `mlag`, they form one multi-chassis LAG.
        mode: RedundancyMode = RedundancyMode::Lease => Key::new("mode", MODE)
            .note("See [which to choose](../concepts.md#which-mode-to-choose).");
        /// In mode `stp-transparent`: data frames also pass from trunk to trunk.
        transit: bool = false => Key::new("transit", BOOL).note("They keep their tags.");
        /// With `transit`, for two hosts with one trunk each: BPDUs and data pass between the trunks over the underlay.
        pseudowire: bool = false => Key::new("pseudowire", BOOL)
            .note("See [Two hosts, two switches](../setup/spanning-tree.md#two-hosts-two-switches).");
        /// The trunks send each other probes through the physical network. These find a silent switch port or a missing
        /// VLAN sooner than the gateways' claims do, and also between the trunks of one host. Not in mode `mlag`.
        trunk_probes: bool = false => Key::new("trunkProbes", BOOL)
            .note("See [Continuity checks](../operate/redundancy.md#continuity-checks).");
        /// In a site without a witness: a gateway takes over the VLANs of another that is silent on management,
        /// underlay and trunk alike. If that gateway is only cut off, both forward.
        failover_without_witness: bool = false => Key::new("failoverWithoutWitness", BOOL)
            .note("See [Two gateways](../operate/redundancy.md#two-gateways-without-a-witness).");
        /// The administrative state. While it is `down`, frames are dropped as admin_down.
        admin: AdminState = AdminState::Up => Key::new("admin", ADMIN);
        /// Exceptions for reserved destination addresses, which are dropped as `reserved` otherwise.
        reserved: BTreeMap<MacAddr, ReservedPolicy> = BTreeMap::new()
            => Key::new("reserved", RESERVED).nested(ReservedKeys::keys);
    }
    pub fn new(name: Name);
}

impl GatewayBridge {
    /// Whether data passes from trunk to trunk.
    pub fn transits(&self) -> bool {
        self.mode == RedundancyMode::StpTransparent && self.transit
    }

    /// Whether all trunks are known to lead into one Ethernet segment, so that a MAC behind one trunk is reachable
    /// through all of them. False in mode `stp-transparent`, where spanning tree may have split the network between the
    /// trunks.
    pub fn has_segments(&self) -> bool {
        matches!(self.mode, RedundancyMode::Lease | RedundancyMode::Mlag)
    }
}

site_keys! {
    /// An interface of a host, by its name in that host's node file.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct Binding {
        /// The host.
        host: Name => Key::new("host", NAME);
        /// The interface's name in the node file of `host`.
        interface: Name => Key::new("interface", NAME);
    }
}

impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.host, self.interface)
    }
}

/// The interface or LAG that carries a trunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attachment {
    /// One interface of one host.
    Interface(Binding),
    /// A LAG, by name.
    Lag(Name),
}

/// Limits on flooded traffic that arrives on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StormControl {
    /// Limits for the whole port.
    pub port: StormLimits,
    /// Limits for each VID of a trunk separately. Unused on an access port.
    pub per_vlan: StormLimits,
}

impl StormControl {
    /// No limit at all.
    pub const OFF: Self = Self { port: StormLimits::NONE, per_vlan: StormLimits::NONE };
}

impl Default for StormControl {
    /// The standard limits for the whole port, and none per VLAN.
    fn default() -> Self {
        Self { port: StormLimits::STANDARD, ..Self::OFF }
    }
}

site_keys! {
    /// A port of a gateway bridge that carries tagged frames.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TrunkPort {
        /// Name of the trunk, unique among all ports.
        name: Name => Key::new("name", NAME).identity();
        /// The gateway bridge that it belongs to.
        gateway_bridge: Name => Key::new("gatewayBridge", NAME);
        /// The interface or LAG that carries the trunk; `None` if it is not cabled yet.
        attachment: Option<Attachment> = None => ATTACHMENT;
        /// The VIDs that it carries; frames of others are dropped as vlan_unknown.
        /// In transit, the default also has a native VLAN that leaves untagged.
        allowed: Option<VlanSet> = None => Key::optional("allowed", VIDS)
            .unset("every VID that has a VLAN link").api(&["allowed", "allowedNone"]);
        /// The VIDs that it should forward rather than another trunk. New VLANs start on it, and
        /// `sluice rebalance` moves the others there. A fail-over does not revert by itself.
        preferred: VlanSet = VlanSet::default() => Key::new("preferred", PREFERRED_VIDS)
            .unset("none").note("See [Preferred trunks](../operate/redundancy.md#preferred-trunks).");
        /// The VID that untagged frames belong to; without it they are dropped as untagged_on_trunk.
        native: Option<VlanId> = None => Key::optional("native", VID).api(&["nativeVid"])
            .note("`nativeEgress` says how its frames leave.");
        /// How frames of the native VLAN leave. Boot firmware and other end hosts that read no tags need
        /// `untagged`. The trunk accepts them with and without a tag either way.
        native_egress: Option<NativeEgress> = None
            => Key::optional("nativeEgress", NATIVE_EGRESS).unset("tagged")
            .note("See [The native VLAN](../setup/trunks.md#the-native-vlan).");
        /// The TPID of the outer tag; frames with the other one are dropped as bad_tpid.
        tpid: Tpid = Tpid::default() => Key::new("tpid", TPID);
        /// The administrative state. While it is `down`, frames are dropped as admin_down.
        admin: AdminState = AdminState::Up => Key::new("admin", ADMIN);
        /// How many MACs may be learned behind it, over all VIDs.
        mac_limit: Option<MacLimit> = None => MAC_LIMIT;
        /// Whether MACs are learned, and what happens to frames from and to the others.
        mac_policy: MacPolicy = MacPolicy::OPEN => Group::<MacPolicy, _>::inline();
        /// Limits on the BUM (broadcast, unknown unicast, multicast) frames that arrive here; excess
        /// frames are dropped as storm_broadcast, storm_multicast or storm_unknown.
        storm_control: StormControl = StormControl::default()
            => Key::new("stormControl", TRUNK_STORM).unset(STORM_DEFAULT).nested(trunk_storm_keys)
            .note("The limits hold in each direction. A rate may be `unlimited`.");
        /// BPDU guard: a spanning tree frame that arrives blocks the port, or its VLAN on a trunk. Use
        /// it where no bridge should be attached.
        bpdu_guard: bool = false => Key::new("bpduGuard", BOOL)
            .note("See [Blocked ports](../setup/spanning-tree.md#blocked-ports).");
        /// Root guard: the trunk is blocked when a BPDU on it announces a better root than the other
        /// trunks of the gateway bridge receive.
        root_guard: bool = false => Key::new("rootGuard", BOOL);
        /// Loop detection sends probes here. With `false` it sends none until another port's probe
        /// shows a loop.
        loop_probes: bool = true => Key::new("loopProbes", BOOL)
            .note("See [Loop probes](../setup/spanning-tree.md#loop-probes).");
        /// Each link of the trunk announces the host, the port, the VLANs and the LAG by LLDP.
        lldp: bool = true => Key::new("lldp", BOOL).note("See [LLDP](../setup/trunks.md#lldp).");
        /// Port mirroring: the destination of copies of its frames.
        mirror: Mirror = Mirror::NONE => Group::<Mirror, _>::inline();
    }
    fn unattached(name: Name, gateway_bridge: Name);
}

impl TrunkPort {
    /// A trunk with every property at its default.
    pub fn new(name: Name, gateway_bridge: Name, binding: Option<Binding>) -> Self {
        let attachment = binding.map(Attachment::Interface);
        Self { attachment, ..Self::unattached(name, gateway_bridge) }
    }

    /// Whether the trunk carries a VID that has a VLAN link.
    pub fn allows(&self, linked: VlanId) -> bool {
        self.allowed.as_ref().is_none_or(|allowed| allowed.contains(linked))
    }

    /// The trunk's interface, unless it is unbound or on a LAG.
    pub fn binding(&self) -> Option<&Binding> {
        match &self.attachment {
            Some(Attachment::Interface(binding)) => Some(binding),
            Some(Attachment::Lag(_)) | None => None,
        }
    }
}

site_keys! {
    /// Identifies a VLAN link: one per gateway bridge and VID, or per pair of service and customer VID.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct LinkKey {
        /// The gateway bridge; it has one link per VID.
        gateway_bridge: Name => Key::new("gatewayBridge", NAME).identity();
        /// The VID; with a pair of tags, the outer VID.
        vid: VlanId => Key::new("vid", VID).identity();
        /// The VID of the inner tag, where a pair of service and customer tag leads to one bridge.
        inner_vid: Option<VlanId> = None => Key::optional("innerVid", VID).identity()
            .unset("one tag only").note("Both tags are popped and pushed (QinQ).");
    }
}

impl fmt::Display for LinkKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.gateway_bridge, self.vid)?;
        self.inner_vid.map_or(Ok(()), |inner| write!(f, ".{inner}"))
    }
}

site_keys! {
    /// Carries the frames of one VID of a gateway bridge into one bridge.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct VlanLink {
        /// The gateway bridge and the VID.
        key: LinkKey => Group::<LinkKey, _>::inline();
        /// The bridge.
        bridge: Name => Key::new("bridge", NAME);
        /// The bridge may have further links to the same gateway bridge, which joins their VLANs into
        /// one.
        join: bool = false => Key::new("join", BOOL);
        /// The highest bit rate between the VLAN and the bridge, on each host that forwards the VLAN.
        rate_limit: RateLimit = RateLimit::NONE
            => Key::new("rateLimit", RATE_LIMIT).unset("unlimited").nested(RateLimit::keys)
            .note("See [Rate limits](../setup/port-security.md#rate-limits).");
        /// The source addresses that may enter the bridge from the VLAN, and whether DHCP servers and
        /// IPv6 routers may be there.
        source_guard: Option<SourceGuard> = None
            => Key::new("sourceGuard", SOURCE_GUARD).unset("off").nested(SourceGuard::keys)
            .note("See [Source guard](../setup/port-security.md#source-guard).");
    }
    pub fn new(key: LinkKey, bridge: Name);
}

site_keys! {
    /// A port of a bridge that carries untagged frames.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AccessPort {
        /// Name of the access port, unique among all ports.
        name: Name => Key::new("name", NAME).identity();
        /// The bridge that it belongs to.
        bridge: Name => Key::new("bridge", NAME);
        /// The port's interface; `None` if it is not plugged in yet.
        binding: Option<Binding> => BINDING;
        /// The administrative state. While it is `down`, frames are dropped as admin_down.
        admin: AdminState = AdminState::Up => Key::new("admin", ADMIN);
        /// How many MACs may be learned behind it.
        mac_limit: Option<MacLimit> = None => MAC_LIMIT;
        /// Whether MACs are learned, and what happens to frames from and to the others.
        mac_policy: MacPolicy = MacPolicy::OPEN => Group::<MacPolicy, _>::inline();
        /// Limits on the BUM (broadcast, unknown unicast, multicast) frames that arrive here; excess
        /// frames are dropped as storm_broadcast, storm_multicast or storm_unknown.
        storm_control: StormControl = StormControl::default()
            => Key::new("stormControl", ACCESS_STORM).unset(STORM_DEFAULT)
            .note("The three keys are as for [trunks](#trunks).");
        /// The highest bit rate from and to the port.
        rate_limit: RateLimit = RateLimit::NONE
            => Key::new("rateLimit", RATE_LIMIT).unset("unlimited").nested(RateLimit::keys)
            .note("See [Rate limits](../setup/port-security.md#rate-limits).");
        /// The source addresses that the port may use, and whether a DHCP server or an IPv6 router may
        /// be behind it.
        source_guard: Option<SourceGuard> = None
            => Key::new("sourceGuard", SOURCE_GUARD).unset("off").nested(SourceGuard::keys)
            .note("See [Source guard](../setup/port-security.md#source-guard).");
        /// The port exchanges no frames with the other isolated ports of its bridge, on any host.
        isolated: bool = false => Key::new("isolated", BOOL)
            .note("See [Port isolation](../setup/port-security.md#port-isolation).");
        /// BPDU guard: a spanning tree frame that arrives blocks the port, or its VLAN on a trunk. Use
        /// it where no bridge should be attached.
        bpdu_guard: bool = false => Key::new("bpduGuard", BOOL)
            .note("See [Blocked ports](../setup/spanning-tree.md#blocked-ports).");
        /// Loop detection sends probes here. With `false` it sends none until another port's probe
        /// shows a loop.
        loop_probes: bool = true => Key::new("loopProbes", BOOL)
            .note("See [Loop probes](../setup/spanning-tree.md#loop-probes).");
        /// Port mirroring: the destination of copies of its frames.
        mirror: Mirror = Mirror::NONE => Group::<Mirror, _>::inline();
    }
    pub fn new(name: Name, bridge: Name, binding: Option<Binding>);
}

site_keys! {
    /// Identifies a static MAC: one per bridge and address; of a transparent bridge, per VID too.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct StaticKey {
        /// The bridge that the MAC is in.
        bridge: Name => Key::new("bridge", NAME).identity();
        /// The MAC address.
        mac: IndividualMac => Key::new("mac", UNICAST_MAC).identity()
            .note("Frames from it on another port are dropped as `static_mac_violation`.");
        /// In a transparent bridge: the VID of the payload's outer tag.
        payload_vid: Option<VlanId> = None
            => Key::optional("payloadVid", VID).identity().unset("untagged");
    }
}

impl fmt::Display for StaticKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bridge, self.mac)?;
        self.payload_vid.map_or(Ok(()), |vid| write!(f, "/{vid}"))
    }
}

site_keys! {
    /// A MAC that the administrator has fixed to a port.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StaticMac {
        /// The bridge and the MAC address.
        key: StaticKey => Group::<StaticKey, _>::inline();
        /// The trunk, access port or tunnel that the MAC is behind, on any host.
        port: Name => Key::new("port", NAME)
            .note("For a trunk, frames leave by whichever trunk forwards the VLAN.");
        /// The VID (and inner VID) of the link that leads there, if `port` is a trunk.
        vid: Option<(VlanId, Option<VlanId>)> => LINK_VIDS;
        /// Its IP addresses.
        seed: Seed => SEED;
    }
}
