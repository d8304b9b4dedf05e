//! The objects of the overlay: hosts with their underlay links and routes, tunnel zones, and tunnels.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use ipnet::IpNet;

use super::{AdminState, Bridge, ControlPlane, Fragmentation, SendsTo, Topology, VniSet};
use crate::site::groups::LINK_ATTACHMENT;
use crate::site::keys::{Key, site_keys};
use crate::site::overlay::{
    ADDRESS, BFD, BFD_INTERVAL, BFD_MULTIPLIER, CHECKSUM, CONTROL_PLANE, DESTINATION, DSCP,
    FRAGMENTATION, IP_VERSION, LINK_ADDRESSES, NEXT_HOPS, ROUTES, SENDS_TO, TTL, TUNNEL_KIND,
    UDP_PORT, UNDERLAY, VNIS, VTEP,
};
use crate::site::values::{ADMIN, BOOL, NAME, NAMES, VID};
use crate::types::{Name, VlanId};
use wire::ip::{HOP_LIMIT, why_not_host_address};

/// An IP version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IpFamily {
    V4,
    V6,
}

impl IpFamily {
    /// The IP version of an address.
    pub const fn of(address: &IpAddr) -> Self {
        match address {
            IpAddr::V4(_) => Self::V4,
            IpAddr::V6(_) => Self::V6,
        }
    }

    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::V4 => "ipv4",
            Self::V6 => "ipv6",
        }
    }
}

/// The tunnel endpoint addresses of a host: at most one of each family.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vtep {
    pub v4: Option<Ipv4Addr>,
    pub v6: Option<Ipv6Addr>,
}

impl Vtep {
    /// The address of one family.
    pub fn get(&self, family: IpFamily) -> Option<IpAddr> {
        match family {
            IpFamily::V4 => self.v4.map(IpAddr::V4),
            IpFamily::V6 => self.v6.map(IpAddr::V6),
        }
    }

    /// The addresses, IPv4 first.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        [self.get(IpFamily::V4), self.get(IpFamily::V6)].into_iter().flatten()
    }

    /// Whether the host has no VTEP address.
    pub const fn is_empty(&self) -> bool {
        self.v4.is_none() && self.v6.is_none()
    }
}

site_keys! {
    /// A machine that runs the daemon.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Host {
        /// Name of the host: the `name` of its node file.
        name: Name => Key::new("name", NAME).identity();
        /// The host's VTEP addresses, to which other hosts send tunnel packets. Each is an address of
        /// an underlay link, or one that the underlay routes to this host.
        vtep: Vtep = Vtep::default() => Key::new("vtep", VTEP);
        /// A second VTEP address, which redundant gateways share so that external VTEPs see them as
        /// one. The underlay has to route it to each of them.
        anycast_vtep: Option<IpAddr> = None => Key::optional("anycastVtep", ADDRESS)
            .note("See [A pair as one VTEP](../integrate/external-vteps.md#a-pair-as-one-vtep).");
        /// The interfaces or LAGs, or VLANs of them, on which the host speaks IP for its tunnels. It
        /// answers ARP, neighbour discovery and ping there.
        underlay: Vec<UnderlayLink> = Vec::new()
            => Key::new("underlay", UNDERLAY).nested(UnderlayLink::keys)
            .note("See [The underlay](../setup/tunnels.md#the-underlay).");
        /// Static routes to addresses that are on none of the host's links; the longest prefix wins.
        routes: Vec<Route> = Vec::new() => Key::new("routes", ROUTES).nested(Route::keys);
    }
    pub fn new(name: Name);
}

/// The interface or LAG that carries an underlay link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkAttachment {
    /// An interface of the link's host.
    Interface(Name),
    /// A LAG whose members are all on the link's host.
    Lag(Name),
}

impl LinkAttachment {
    /// The name of the interface or LAG.
    pub const fn name(&self) -> &Name {
        let (Self::Interface(name) | Self::Lag(name)) = self;
        name
    }

    /// The interface, unless the link is on a LAG.
    pub const fn interface(&self) -> Option<&Name> {
        match self {
            Self::Interface(name) => Some(name),
            Self::Lag(_) => None,
        }
    }

    /// The LAG, if the link is on one.
    pub const fn lag(&self) -> Option<&Name> {
        match self {
            Self::Interface(_) => None,
            Self::Lag(name) => Some(name),
        }
    }

    /// The site-file key that holds the name.
    pub(super) const fn key(&self) -> &'static str {
        match self {
            Self::Interface(_) => "interface",
            Self::Lag(_) => "lag",
        }
    }
}

site_keys! {
    /// An interface or LAG, or one VLAN of it, on which a host speaks IP for its tunnels.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct UnderlayLink {
        /// The interface or LAG that carries the link.
        attachment: LinkAttachment => LINK_ATTACHMENT;
        /// The VLAN of the interface or LAG that the underlay is on; its tag is 0x8100. No port there
        /// may carry the same VLAN.
        vlan: Option<VlanId> = None => Key::optional("vlan", VID).unset("untagged");
        /// The host's own addresses on the link, IPv4 or IPv6. Addresses in their subnets are reached
        /// without a router.
        addresses: Vec<IpNet> => Key::new("addresses", LINK_ADDRESSES);
        /// An interface of the node file, usually a `tap`, that leads to the kernel of the host. All
        /// traffic on the link except tunnel packets and the peers' BFD goes to the kernel, and what
        /// the kernel sends goes out on the link. The kernel then owns the addresses, so that SSH or a
        /// routing daemon can share them.
        kernel: Option<Name> = None => Key::optional("kernel", NAME);
    }
}

impl UnderlayLink {
    /// The link's name for users: that of its interface or LAG, followed by `:VLAN` if it is tagged.
    pub fn label(&self) -> String {
        let name = self.attachment.name();
        self.vlan.map_or_else(|| name.to_string(), |vlan| format!("{name}:{vlan}"))
    }

    /// The name of the port that counts the link's packets.
    pub fn port_name(&self) -> Name {
        Name::of_underlay(self.attachment.name(), self.vlan)
    }
}

/// The reason that an address cannot be a host's underlay address, or `None` if it can.
///
/// An IPv6 link-local address is refused too, because it is unique only on its link.
pub fn unfit_for_host(address: &IpAddr) -> Option<&'static str> {
    let (is_local, is_mapped) = match address {
        IpAddr::V4(_) => (false, false),
        IpAddr::V6(v6) => (v6.is_unicast_link_local(), v6.to_ipv4_mapped().is_some()),
    };
    why_not_host_address(*address)
        .or_else(|| {
            is_local.then_some("it is a link-local address, which is valid on one link only")
        })
        .or_else(|| is_mapped.then_some("it is an IPv4 address in IPv6 notation"))
}

/// The reason that an address with its prefix cannot be a host's address on a link, or `None` if it can.
pub fn unfit_for_link(address: &IpNet) -> Option<&'static str> {
    let host_bits = address.max_prefix_len() - address.prefix_len();
    // A prefix with one host bit has no network or broadcast address (RFC 3021, RFC 6164).
    let is_network = host_bits > 1 && address.addr() == address.network();
    let is_broadcast =
        host_bits > 1 && address.addr().is_ipv4() && address.addr() == address.broadcast();
    unfit_for_host(&address.addr())
        .or_else(|| is_network.then_some("it is the network address of its prefix"))
        .or_else(|| is_broadcast.then_some("it is the broadcast address of its prefix"))
}

site_keys! {
    /// A static route to addresses that are not on a link.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Route {
        /// The destination; 0.0.0.0/0 and ::/0 are the default routes.
        to: IpNet => Key::new("to", DESTINATION);
        /// Routers on the host's links. Flows are spread over all of them that answer.
        via: Vec<IpAddr> => Key::new("via", NEXT_HOPS);
    }
}

impl Route {
    /// Maximum number of next hops in one route.
    pub const MAX_NEXT_HOPS: usize = 8;
}

/// The encapsulation of overlay frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TunnelKind {
    /// VXLAN (RFC 7348).
    #[default]
    Vxlan,
    /// GRE with a key (RFC 2890) that carries Ethernet.
    Gre,
}

impl TunnelKind {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Vxlan => "vxlan",
            Self::Gre => "gre",
        }
    }
}

/// The checksum in the outer UDP header of VXLAN. Received packets with a wrong checksum are always dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UdpChecksum {
    /// Zero over IPv4 (RFC 7348), and computed over IPv6. Received IPv6 packets with a zero checksum are dropped.
    #[default]
    Auto,
    /// Zero over IPv4 and IPv6, and zero is accepted over IPv6 (RFC 6935, RFC 6936).
    Zero,
    /// Computed over IPv4 and IPv6.
    Computed,
}

impl UdpChecksum {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Zero => "zero",
            Self::Computed => "computed",
        }
    }
}

/// The DSCP of the outer header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TunnelDscp {
    /// A fixed DSCP, 0 to 63.
    Fixed(u8),
    /// The DSCP of the inner IP packet (RFC 2983, uniform model), or 0 for non-IP frames.
    Copy,
}

impl TunnelDscp {
    /// The largest DSCP (RFC 2474).
    pub const MAX: u8 = 63;

    /// Whether a fixed DSCP is at most 63.
    pub const fn is_in_range(self) -> bool {
        match self {
            Self::Fixed(dscp) => dscp <= Self::MAX,
            Self::Copy => true,
        }
    }
}

impl Default for TunnelDscp {
    fn default() -> Self {
        Self::Fixed(0)
    }
}

site_keys! {
    /// The BFD timers for a peer (RFC 5880, asynchronous mode).
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct BfdTimers {
        /// How often BFD control packets are sent, and the fastest that the other end may send them.
        interval: Duration = Duration::from_millis(100) => Key::new("interval", BFD_INTERVAL);
        /// How many intervals may pass without a packet before the other end counts as down.
        multiplier: u8 = 3 => Key::new("multiplier", BFD_MULTIPLIER);
    }
    fn with_defaults();
}

impl BfdTimers {
    /// The shortest interval.
    pub const MIN_INTERVAL: Duration = Duration::from_millis(10);
    /// The longest interval.
    pub const MAX_INTERVAL: Duration = Duration::from_secs(60);

    /// Whether interval and multiplier are in range, and the interval is whole milliseconds.
    pub fn is_in_range(&self) -> bool {
        let is_whole = self.interval.subsec_nanos().is_multiple_of(1_000_000);
        (Self::MIN_INTERVAL..=Self::MAX_INTERVAL).contains(&self.interval)
            && is_whole
            && self.multiplier > 0
    }
}

impl Default for BfdTimers {
    fn default() -> Self {
        Self::with_defaults()
    }
}

site_keys! {
    /// Hosts that reach each other by tunnels of one kind.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TunnelZone {
        /// Name of the zone.
        name: Name => Key::new("name", NAME).identity();
        /// The encapsulation: VXLAN with the bridge's `vni`, or GRE with the `vni` as key.
        kind: TunnelKind => Key::new("kind", TUNNEL_KIND);
        /// Its hosts, each with a `vtep`. A host may be in several zones, but two hosts share at most
        /// one.
        hosts: Vec<Name> = Vec::new() => Key::new("hosts", NAMES);
        /// Who tells the zone's hosts of external VTEPs and their MACs, besides `tunnels`: BGP EVPN
        /// through FRR, a `hardware_vtep` database, or a client of the API.
        control_plane: ControlPlane = ControlPlane::None => Key::new("controlPlane", CONTROL_PLANE)
            .note("See [Controllers](../integrate/external-vteps.md#controllers).");
        /// With EVPN, the zone's hosts advertise the IP addresses of their end hosts in MAC/IP routes, and ask the
        /// owners for them every 20 s. A fabric that does not route for these bridges can do without.
        address_routes: bool = true => Key::new("addressRoutes", BOOL)
            .note("See [Addresses](../integrate/evpn.md#addresses-and-anycast-gateways).");
        /// The IP version of tunnels between its hosts; auto is IPv4 between two hosts that both have
        /// such a `vtep`, else IPv6.
        family: Option<IpFamily> = None => Key::new("ipVersion", IP_VERSION);
        /// The outer UDP checksum of VXLAN: auto is zero over IPv4 and computed over IPv6; zero sends
        /// and accepts none over either (RFC 6935); computed sends one over both. A wrong checksum
        /// that arrives is always dropped as tunnel_bad_checksum.
        udp_checksum: UdpChecksum = UdpChecksum::Auto => Key::new("udpChecksum", CHECKSUM)
            .note("With `auto`, packets over IPv6 have to carry one.");
        /// The UDP port of VXLAN; older Linux devices use 8472.
        udp_port: u16 = Self::VXLAN_PORT => Key::new("udpPort", UDP_PORT);
        /// The DSCP of the outer header: a fixed one, or that of the packet inside.
        dscp: TunnelDscp = TunnelDscp::default() => Key::new("dscp", DSCP);
        /// Copies the ECN field of the inner packet to the outer header (the normal mode of RFC 6040),
        /// so that the underlay can mark congestion instead of dropping packets.
        ecn: bool = false => Key::new("ecn", BOOL)
            .note("Every peer has to [hand such marks on](../setup/tunnels.md#outer-headers).");
        /// The TTL, or IPv6 hop limit, of the outer header.
        ttl: u8 = Self::DEFAULT_TTL => Key::new("ttl", TTL);
        /// Which frames leave in IP fragments if they are too long for the tunnel: auto is IPv4 without
        /// the Don't Fragment bit; all adds multicast, broadcast and frames that are not IP; off
        /// neither fragments nor reassembles.
        fragmentation: Fragmentation = Fragmentation::Auto
            => Key::new("fragmentation", FRAGMENTATION).note("See [MTU](../setup/tunnels.md#fragmentation).");
        /// BFD between the hosts of the zone. When a session goes down, nothing is sent to that host
        /// and the MACs learned behind it are flushed.
        bfd: Option<BfdTimers> = Some(BfdTimers::default())
            => Key::new("bfd", BFD).nested(BfdTimers::keys);
    }
    pub fn new(name: Name, kind: TunnelKind);
}

impl TunnelZone {
    /// The UDP port of VXLAN (RFC 7348 section 5).
    pub const VXLAN_PORT: u16 = 4789;

    /// The outer TTL of a zone that sets none.
    pub const DEFAULT_TTL: u8 = HOP_LIMIT;

    /// The UDP ports of BFD (RFC 5881, RFC 5883), which VXLAN cannot use.
    pub const BFD_PORTS: [u16; 2] = [3784, 4784];

    /// The VTEP address that `host` reports to the zone's controller.
    pub fn controlled_vtep(&self, host: &Host) -> Option<IpAddr> {
        match host.anycast_vtep.as_ref().map(IpFamily::of).or(self.family) {
            Some(family) => host.vtep.get(family),
            None => host.vtep.addresses().next(),
        }
    }

    /// Whether VXLAN can use a UDP port.
    pub fn is_vxlan_port(port: u16) -> bool {
        port != 0 && !Self::BFD_PORTS.contains(&port)
    }
}

site_keys! {
    /// A tunnel of every host of a zone to an endpoint that does not run our daemon.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Tunnel {
        /// Name of the tunnel, unique among all ports and hosts.
        name: Name => Key::new("name", NAME).identity();
        /// The zone whose hosts use it, and whose properties it has.
        zone: Name => Key::new("zone", NAME);
        /// The address of the external VTEP. Hosts without a `vtep` of its IP version do not use the
        /// tunnel.
        remote: IpAddr => Key::new("remote", ADDRESS)
            .note("See [External VTEPs](../integrate/external-vteps.md).");
        /// The bridges that it carries by name, each with a `vni`. Frames of a bridge that it does not
        /// carry are dropped as vtep_unknown.
        bridges: Vec<Name> = Vec::new() => Key::new("bridges", NAMES);
        /// It also carries every bridge whose `vni` is among these, including bridges that are created
        /// later.
        vnis: VniSet = VniSet::default() => Key::new("vnis", VNIS);
        /// BFD with the external VTEP, which then has to run BFD too.
        bfd: Option<BfdTimers> = None => Key::new("bfd", BFD).nested(BfdTimers::keys)
            .note("`{}` turns it on with the defaults.");
        /// The external VTEP gets its own copy of flooded frames even in a bridge with a `floodGroup`.
        /// Set it for a VTEP that does not join the group.
        ingress_replication: bool = false => Key::new("ingressReplication", BOOL);
        /// Where the external VTEP sends unicast: to the one host behind which it has learned the MAC,
        /// to all hosts because it does not learn, or to their `anycastVtep`.
        sends_to: SendsTo = SendsTo::One => Key::new("sendsTo", SENDS_TO)
            .note("With `all`, only the DF forwards its frames into an MLAG.");
        /// The administrative state. While it is `down`, the VTEP gets no frames, its own are dropped as
        /// peer_down, and its absence raises no alarm.
        admin: AdminState = AdminState::Up => Key::new("admin", ADMIN);
    }
}

impl Tunnel {
    /// Whether the tunnel carries a bridge, by name or by VNI.
    pub fn carries(&self, bridge: &Bridge) -> bool {
        self.selects(bridge) || self.bridges.contains(&bridge.name)
    }

    /// Whether `vnis` has the VNI of a bridge.
    pub fn selects(&self, bridge: &Bridge) -> bool {
        bridge.vni.is_some_and(|vni| self.vnis.contains(vni))
    }
}

impl Topology {
    /// Whether a host is in a zone whose controller is EVPN.
    pub fn runs_evpn(&self, host: &Name) -> bool {
        self.evpn_zone(host).is_some()
    }

    /// Whether a host advertises MAC/IP routes.
    pub fn advertises_addresses(&self, host: &Name) -> bool {
        self.evpn_zone(host).is_some_and(|zone| zone.address_routes)
    }

    fn evpn_zone(&self, host: &Name) -> Option<&TunnelZone> {
        let mut zones = self.tunnel_zones.values();
        zones.find(|zone| zone.control_plane == ControlPlane::Evpn && zone.hosts.contains(host))
    }

    /// The bridges of this site that a tunnel carries, each once.
    pub fn bridges_of_tunnel<'a>(&'a self, tunnel: &'a Tunnel) -> impl Iterator<Item = &'a Bridge> {
        let named = tunnel.bridges.iter().filter_map(|name| self.bridges.get(name));
        named.filter(|bridge| !tunnel.selects(bridge)).chain(self.bridges_with_vnis(&tunnel.vnis))
    }

    /// The bridges of this site that any of these tunnels carries. The cost does not grow with the pairs of the two.
    pub fn bridges_of_tunnels<'a>(
        &'a self,
        tunnels: impl IntoIterator<Item = &'a Tunnel>,
    ) -> BTreeSet<&'a Name> {
        let (mut bridges, mut vnis) = (BTreeSet::new(), Vec::new());
        for tunnel in tunnels {
            bridges.extend(tunnel.bridges.iter().filter(|name| self.bridges.contains_key(*name)));
            vnis.push(tunnel.vnis.clone());
        }
        let selected = self.bridges_with_vnis(&vnis.into_iter().collect());
        bridges.extend(selected.into_iter().map(|bridge| &bridge.name));
        bridges
    }

    /// The bridges whose VNI is in `vnis`, by name.
    pub(crate) fn bridges_with_vnis(&self, vnis: &VniSet) -> Vec<&Bridge> {
        if vnis.is_empty() {
            return Vec::new();
        }
        // For more than a small share of the bridges, a scan is faster than looking each up.
        let (index, few) = (self.index(), self.bridges.len() / 16);
        if index.bridges_in(vnis).nth(few).is_some() {
            let is_selected = |bridge: &&Bridge| bridge.vni.is_some_and(|vni| vnis.contains(vni));
            return self.bridges.values().filter(is_selected).collect();
        }
        let names: BTreeSet<&Name> = index.bridges_in(vnis).collect();
        names.into_iter().filter_map(|name| self.bridges.get(name)).collect()
    }
}
