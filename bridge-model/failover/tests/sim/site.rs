//! The simulated site: two gateways, a witness or a third gateway, and a host with VMs only.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use bridge_model::election;
use bridge_model::replicated::{Member, MemberRole, NodeId, WallTime};
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, Name, VlanId};

use crate::faults::Plan;

pub(crate) const HOSTS: usize = 4;
/// Hosts from this index on have no vote.
pub(crate) const VOTERS: usize = 3;
/// The witness, or the third gateway.
pub(crate) const WITNESS: usize = 2;
/// The location indices of external VTEPs. They follow those of the hosts and of the switch.
pub(crate) const VTEPS: std::ops::Range<usize> = HOSTS + 1..HOSTS + 3;
/// The VTEP that sends to an anycast address. A site with it has no other.
pub(crate) const EXTERNAL: usize = VTEPS.start;
pub(crate) const INTERFACES: [&str; 5] = ["vm0", "vm1", "trunk", "underlay", "trunk2"];
pub(crate) const TRUNK: InterfaceId = InterfaceId(2);
pub(crate) const UNDERLAY: InterfaceId = InterfaceId(3);
/// Only [`Layout::Ring`] uses the second.
pub(crate) const TRUNKS: [InterfaceId; 2] = [TRUNK, InterfaceId(4)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Mode `lease`, with a witness.
    Pair,
    /// Mode `lease`, with three gateways.
    Trio,
    /// Like `Trio`, with a fourth gateway in place of the host that has only VMs.
    Quad,
    /// Like `Pair`, in mode `mlag`.
    Mlag,
    /// Like `Pair`, in mode `stp-transparent`.
    Stp,
    /// Like `Stp`, with transit between [two switches](crate::tree). Each gateway has a trunk to both.
    Ring,
    /// Like `Ring`, with one trunk on each gateway and a pseudowire between them.
    Span,
    /// Like `Pair`, but only the first gateway has a trunk, so it needs no lease.
    Single,
}

/// The mechanism that declares a silent gateway failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arbitration {
    /// A majority of three voters.
    Majority,
    /// No mechanism, because the site has no witness.
    None,
    /// The site has no witness, and sets `failoverWithoutWitness`.
    Silence,
}

/// The tunnels that have BFD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bfd {
    All,
    /// Only the tunnels between gateways, as when all other peers are external VTEPs.
    Gateways,
    None,
}

impl Layout {
    /// Returns the record of a member that has never run.
    pub(crate) fn member(self, id: NodeId) -> Member {
        Member {
            id,
            name: name(index(id)),
            role: self.role(index(id)),
            address: String::new(),
            key: [1; 32],
            joined: WallTime(0),
            incarnation: 0,
        }
    }

    pub(crate) const fn role(self, host: usize) -> MemberRole {
        match (host, self) {
            (0 | 1, _) | (2, Self::Trio) | (_, Self::Quad) => MemberRole::Gateway,
            (2, _) => MemberRole::Witness,
            _ => MemberRole::Host,
        }
    }

    /// Whether a host sends heartbeats and reports.
    pub(crate) const fn may_vote(self, host: usize) -> bool {
        host < VOTERS || matches!(self, Self::Quad)
    }

    pub(crate) fn trunk(self, host: usize) -> Name {
        if self == Self::Mlag { "t" } else { ["t0", "t1", "t2", "t3"][host] }.parse().unwrap()
    }

    /// The gateway bridge's mode, with the keys that go with it.
    const fn mode(self) -> &'static str {
        match self {
            Self::Pair | Self::Trio | Self::Quad | Self::Single => "lease",
            Self::Mlag => "mlag",
            Self::Stp => "stp-transparent",
            Self::Ring => "stp-transparent, transit: true",
            Self::Span => "stp-transparent, transit: true, pseudowire: true",
        }
    }

    /// The hosts that have a trunk.
    pub(crate) const fn gateways(self) -> std::ops::Range<usize> {
        match self {
            Self::Single => 0..1,
            Self::Pair | Self::Mlag | Self::Stp | Self::Ring | Self::Span => 0..2,
            Self::Trio => 0..3,
            Self::Quad => 0..4,
        }
    }

    /// The hosts that have workers and VMs.
    pub(crate) fn forwarding_hosts(self) -> impl Iterator<Item = usize> + Clone {
        (0..HOSTS).filter(move |host| self.role(*host) != MemberRole::Witness)
    }
}

pub(crate) fn trunk_on(host: usize, interface: InterfaceId) -> Name {
    format!("{}{host}", if interface == TRUNK { 't' } else { 'u' }).parse().unwrap()
}

pub(crate) fn interface_of(trunk: &Name) -> InterfaceId {
    TRUNKS[usize::from(trunk.as_str().starts_with('u'))]
}

pub(crate) const fn id(host: usize) -> NodeId {
    NodeId(host as u64 + 1)
}

/// Returns the host index of a member. A host that rejoins gets an ID that is higher by a multiple of [`HOSTS`].
pub(crate) fn index(id: NodeId) -> usize {
    usize::try_from(id.0 - 1).unwrap() % HOSTS
}

pub(crate) fn vtep(host: usize) -> IpAddr {
    [192, 0, 2, u8::try_from(host + 1).unwrap()].into()
}

pub(crate) fn index_at(address: IpAddr) -> usize {
    (0..HOSTS).find(|host| vtep(*host) == address).unwrap()
}

pub(crate) fn name(host: usize) -> Name {
    static NAMES: LazyLock<[Name; HOSTS]> =
        LazyLock::new(|| ["h0", "h1", "h2", "h3"].map(|name| name.parse().unwrap()));
    NAMES[host].clone()
}

pub(crate) fn index_of(name: &Name) -> usize {
    name.as_str()[1..].parse().unwrap()
}

/// Two VIDs, of which each of two trunks wins one in the static election.
pub(crate) fn vids() -> [VlanId; 2] {
    static VIDS: LazyLock<[VlanId; 2]> = LazyLock::new(|| {
        let trunks: [Name; 2] = ["t0", "t1"].map(|name| name.parse().unwrap());
        let wins = |at: usize, vid| election::forwarder(vid, &trunks) == Some(&trunks[at]);
        [0, 1].map(|at| VlanId::all().skip(9).find(|vid| wins(at, *vid)).unwrap())
    });
    *VIDS
}

pub(crate) fn vlan(vid: VlanId) -> usize {
    usize::from(vid != vids()[0])
}

/// The site at time `now`, with the trunks of these `gateways`.
pub(crate) fn topology(plan: &Plan, now: u64, gateways: &[usize]) -> Arc<Topology> {
    Arc::new(bridge_model::site::parse("site.yaml", &text(plan, now, gateways)).unwrap())
}

fn text(plan: &Plan, now: u64, gateways: &[usize]) -> String {
    let (layout, timers, probes) = (plan.layout, plan.timers_at(now), plan.has_probes);
    let [a, b] = vids();
    // Unlinked VIDs get leases too.
    let allowed = format!("{a}, {b}, 4000-4002");
    let (mut hosts, mut names, mut ports) = (String::new(), String::new(), String::new());
    for host in layout.forwarding_hosts() {
        let ip = vtep(host);
        let is_sibling = plan.has_anycast() && gateways.contains(&host);
        let anycast = if is_sibling { ", anycastVtep: 203.0.113.1" } else { "" };
        let link = format!("{{interface: underlay, addresses: [{ip}/24]}}");
        write!(hosts, "{{name: h{host}, vtep: {ip}, underlay: [{link}]{anycast}}},").unwrap();
        write!(names, "h{host},").unwrap();
        for at in 0..2 {
            write!(
                ports,
                "{{name: p{host}-{at}, bridge: b{at}, host: h{host}, interface: vm{at}}},"
            )
            .unwrap();
        }
    }
    let trunk = |host, id: InterfaceId| {
        let (name, interface) = (trunk_on(host, id), INTERFACES[id.index()]);
        format!(
            "{{name: {name}, gatewayBridge: gw, host: h{host}, interface: {interface}, allowed: [{allowed}]}}"
        )
    };
    let cabled = &TRUNKS[..=usize::from(layout == Layout::Ring)];
    let trunks = gateways.iter().flat_map(|host| cabled.iter().map(|id| trunk(*host, *id)));
    let mut trunks = trunks.collect::<Vec<_>>().join(",");
    let (mode, mut lags) = (layout.mode(), "");
    if layout == Layout::Mlag {
        lags =
            "{name: bond, members: [{host: h0, interface: trunk}, {host: h1, interface: trunk}]}";
        trunks = format!("{{name: t, gatewayBridge: gw, lag: bond, allowed: [{allowed}]}}");
    }
    let sends_to = if plan.has_anycast() { "anycast" } else { "one" };
    let tunnel = |at| {
        format!(
            "{{name: x{at}, zone: dc, remote: 192.0.2.9{at}, bridges: [b0, b1], sendsTo: {sends_to}}}"
        )
    };
    let tunnels = plan.vteps().map(tunnel).collect::<Vec<_>>().join(",");
    let on_silence = plan.arbitration == Arbitration::Silence;
    let (third_bridge, third_link) = if plan.has_third_vlan(now) {
        (", {name: b2, vni: 5002}", ", {gatewayBridge: gw, vid: 4000, bridge: b2}")
    } else {
        ("", "")
    };
    let interval = timers.heartbeat_interval().as_millis();
    let multiplier = timers.lease().as_millis() / interval;
    format!(
        "hosts: [{hosts}]
tunnelZones: [{{name: dc, kind: vxlan, hosts: [{names}]}}]
bridges: [{{name: b0, vni: 5000}}, {{name: b1, vni: 5001}}{third_bridge}]
accessPorts: [{ports}]
gatewayBridges: [{{name: gw, mode: {mode}, trunkProbes: {probes}, failoverWithoutWitness: {on_silence}}}]
tunnels: [{tunnels}]
lags: [{lags}]
trunks: [{trunks}]
vlanLinks: [{{gatewayBridge: gw, vid: {a}, bridge: b0}}, {{gatewayBridge: gw, vid: {b}, bridge: b1}}{third_link}]
failover: {{heartbeatInterval: {interval}ms, multiplier: {multiplier}}}"
    )
}
