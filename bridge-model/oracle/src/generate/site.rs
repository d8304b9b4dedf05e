//! Generates sites of one host, and that host's interfaces.

use bridge_model::compile::{
    HostView, InterfaceView, Link, MacLimit, OverLimit, StormLimits, StormRate,
};
use bridge_model::topology::{
    AccessPort, AdminState, Binding, Bridge, GatewayBridge, Host, LinkKey, MacPolicy, NativeEgress,
    RateLimit, RedundancyMode, ReservedPolicy, Seed, StaticKey, StaticMac, Topology, TrunkPort,
    VlanLink, VlanSet,
};
use bridge_model::types::{IndividualMac, MacAddr, Name, Tpid, VlanId};

use super::Random;

/// The number of interfaces of the host under test.
pub const INTERFACES: u16 = 7;
/// The VIDs that sites use.
pub const VIDS: [u16; 6] = [1, 10, 20, 30, 100, 4094];

pub fn name(text: &str) -> Name {
    text.parse().unwrap()
}

pub fn vid(raw: u16) -> VlanId {
    VlanId::new(raw).unwrap()
}

/// Returns the MAC of the end host with this number.
pub fn end_host(number: u64) -> IndividualMac {
    IndividualMac::try_from(MacAddr::from_u64(0x0200_0000_0000 | number)).unwrap()
}

pub fn host() -> Name {
    name("gw")
}

pub fn interface(index: u16) -> Name {
    name(&format!("eth{index}"))
}

pub fn view() -> HostView {
    let interface = |index| InterfaceView {
        name: interface(index),
        mtu: 1500,
        mac: MacAddr::from_u64(0x0600_0000_0000 | u64::from(index)),
        link: Link::Up,
    };
    HostView::new(host(), (0..INTERFACES).map(interface).collect())
}

pub fn random_view(random: &mut Random) -> HostView {
    let mut view = view();
    for interface in &mut view.interfaces {
        interface.mtu = random.pick(&[1500, 1500, 1500, 1400, 9000]);
        if random.one_in(12) {
            interface.link = Link::Down;
        }
    }
    view
}

fn admin(random: &mut Random) -> AdminState {
    if random.one_in(12) { AdminState::Down } else { AdminState::Up }
}

/// Returns storm limits that depend only on the port's name and the seed. If limits changed within a run, oracle and
/// pipeline would have to reset their buckets identically.
fn storm(port: &str, seed: u64) -> StormLimits {
    let mut random = Random::new(seed ^ port.bytes().fold(7, |hash, b| hash * 31 + u64::from(b)));
    let mut rate = || {
        random.one_in(4).then(|| StormRate {
            frames_per_second: random.pick(&[1, 10, 1000]),
            burst: random.pick(&[1, 3, 40]),
        })
    };
    StormLimits { broadcast: rate(), multicast: rate(), unknown_unicast: rate() }
}

fn mac_limit(random: &mut Random) -> Option<MacLimit> {
    random.one_in(4).then(|| MacLimit {
        entries: random.pick(&[1, 1, 2, 5]),
        over: random.pick(&[OverLimit::Forward, OverLimit::Drop]),
    })
}

fn mac_policy(random: &mut Random) -> MacPolicy {
    MacPolicy {
        learning: !random.one_in(12),
        flood_unknown_unicast: !random.one_in(8),
        static_macs_only: random.one_in(20),
    }
}

/// Returns a random valid topology. `seed` fixes the settings that must be equal in all topologies of a run.
pub fn topology(random: &mut Random, seed: u64) -> Topology {
    loop {
        let topology = attempt(random, seed);
        if topology.check().is_ok() {
            return topology;
        }
    }
}

/// Gives some access ports and VLAN links rate limits that random traffic exceeds, if `seed` is odd. Only tests that
/// compare with the oracle or count frames want them.
pub fn with_rate_limits(mut topology: Topology, seed: u64) -> Topology {
    if seed.is_multiple_of(2) {
        return topology;
    }
    let mut random = Random::new(seed ^ 0x4a7e);
    let mut rate = || random.one_in(3).then(|| random.pick(&["1k", "8k", "1M"]).parse().unwrap());
    let mut limit = || RateLimit { ingress: rate(), egress: rate() };
    topology.access_ports.update_all(|port| port.rate_limit = limit());
    topology.vlan_links.update_all(|link| link.rate_limit = limit());
    topology
}

fn attempt(random: &mut Random, seed: u64) -> Topology {
    let mut topology = Topology::default();
    topology.hosts.insert(host(), Host::new(host()));
    for index in 0..=random.below(3) {
        let mut bridge = Bridge::new(name(&format!("b{index}")));
        bridge.transparent = random.one_in(5);
        bridge.dot1q_tunnel = random.one_in(4);
        bridge.admin = admin(random);
        bridge.mac_limit = mac_limit(random);
        bridge.mac_policy = mac_policy(random);
        topology.bridges.insert(bridge.name.clone(), bridge);
    }
    for index in 0..=random.below(2) {
        let mut gateway = GatewayBridge::new(name(&format!("g{index}")));
        gateway.mode = random.pick(&[RedundancyMode::Lease, RedundancyMode::StpTransparent]);
        gateway.transit = gateway.mode == RedundancyMode::StpTransparent && random.one_in(2);
        gateway.admin = admin(random);
        if random.one_in(3) {
            let address = MacAddr::from_u64(random.pick(&[0x0180_c200_0021, 0x0180_c200_0003]));
            gateway.reserved.insert(address, ReservedPolicy::Pass);
        }
        topology.gateway_bridges.insert(gateway.name.clone(), gateway);
    }
    for index in 0..INTERFACES {
        let role = random.below(8);
        let binding = Some(Binding { host: host(), interface: interface(index) });
        let mut native = false;
        if (0..4).contains(&role) {
            let trunk = trunk(random, &topology, index, binding.clone(), seed);
            native = trunk.native.is_some();
            topology.trunks.insert(trunk.name.clone(), trunk);
        }
        if (3..7).contains(&role) && !native {
            let bridges: Vec<Name> = topology.bridges.keys().cloned().collect();
            let port = format!("a{index}");
            let mut access = AccessPort::new(name(&port), random.pick(&bridges), binding);
            access.admin = admin(random);
            access.mac_limit = mac_limit(random);
            access.mac_policy = mac_policy(random);
            access.storm_control.port = storm(&port, seed);
            topology.access_ports.insert(access.name.clone(), access);
        }
    }
    links(random, &mut topology);
    statics(random, &mut topology);
    topology
}

fn trunk(
    random: &mut Random,
    topology: &Topology,
    index: u16,
    binding: Option<Binding>,
    seed: u64,
) -> TrunkPort {
    let gateways: Vec<Name> = topology.gateway_bridges.keys().cloned().collect();
    let port = format!("t{index}");
    let mut trunk = TrunkPort::new(name(&port), random.pick(&gateways), binding);
    if random.one_in(3) {
        let vids = VIDS.iter().filter(|_| random.one_in(2)).map(|raw| vid(*raw));
        trunk.allowed = Some(vids.collect::<VlanSet>());
    }
    trunk.native = random.one_in(3).then(|| vid(random.pick(&VIDS)));
    trunk.native_egress = random.one_in(2).then_some(NativeEgress::Untagged);
    trunk.tpid = random.pick(&[Tpid::CTag, Tpid::CTag, Tpid::CTag, Tpid::STag]);
    trunk.admin = admin(random);
    trunk.mac_limit = mac_limit(random);
    trunk.mac_policy = mac_policy(random);
    trunk.storm_control.port = storm(&port, seed);
    trunk.storm_control.per_vlan = storm(&format!("{port}v"), seed);
    trunk
}

fn links(random: &mut Random, topology: &mut Topology) {
    let gateways: Vec<Name> = topology.gateway_bridges.keys().cloned().collect();
    for bridge in topology.bridges.keys().cloned().collect::<Vec<_>>() {
        for _ in 0..random.below(4) {
            let inner_vid = random.one_in(5).then(|| vid(random.pick(&VIDS)));
            let key = LinkKey {
                gateway_bridge: random.pick(&gateways),
                vid: vid(random.pick(&VIDS)),
                inner_vid,
            };
            // A VID is linked either alone or in QinQ pairs, and each key only once.
            let taken = topology.vlan_links.keys().any(|other| {
                other.gateway_bridge == key.gateway_bridge
                    && other.vid == key.vid
                    && (other.inner_vid.is_none() || inner_vid.is_none() || *other == key)
            });
            if !taken {
                let link = VlanLink { join: true, ..VlanLink::new(key.clone(), bridge.clone()) };
                topology.vlan_links.insert(key, link);
            }
        }
    }
}

fn statics(random: &mut Random, topology: &mut Topology) {
    for _ in 0..random.below(3) {
        let mac = end_host(random.below(4) as u64);
        let links: Vec<VlanLink> = topology.vlan_links.values().cloned().collect();
        let accesses: Vec<AccessPort> = topology.access_ports.values().cloned().collect();
        let entry = if random.one_in(2) && !links.is_empty() {
            let link = random.pick(&links);
            let trunks: Vec<Name> = topology
                .trunks
                .values()
                .filter(|trunk| trunk.gateway_bridge == link.key.gateway_bridge)
                .map(|trunk| trunk.name.clone())
                .collect();
            if trunks.is_empty() {
                continue;
            }
            let key = StaticKey { bridge: link.bridge, mac, payload_vid: None };
            let vid = Some((link.key.vid, link.key.inner_vid));
            StaticMac { key, port: random.pick(&trunks), vid, seed: Seed::default() }
        } else if !accesses.is_empty() {
            let access = random.pick(&accesses);
            let transparent = topology.bridges[&access.bridge].transparent;
            let payload_vid = (transparent && random.one_in(2)).then(|| vid(random.pick(&VIDS)));
            let key = StaticKey { bridge: access.bridge, mac, payload_vid };
            StaticMac { key, port: access.name, vid: None, seed: Seed::default() }
        } else {
            continue;
        };
        topology.static_macs.insert(entry.key.clone(), entry);
        if topology.check().is_err() {
            let key = topology.static_macs.keys().next_back().cloned();
            topology.static_macs.remove(&key.unwrap());
        }
    }
}
