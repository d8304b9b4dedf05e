//! Proptest strategies for objects, commands and states, which cover every kind of value of every field.

mod replicated;

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::time::Duration;

use bridge_model::compile::{MacLimit, OverLimit, StormLimits, StormRate};
use bridge_model::lacp::{Mode, Rate};
use bridge_model::replicated::Object;
use bridge_model::text::BitRate;
use bridge_model::topology::{
    AccessPort, AdminState, Ageing, Attachment, BfdTimers, Binding, Bridge, ControlPlane,
    Direction, Failover, Fragmentation, GatewayBridge, Host, IpFamily, LacpOptions, Lag,
    LinkAttachment, LinkKey, MacPolicy, Mirror, NativeEgress, RateLimit, RedundancyMode,
    ReservedPolicy, Route, Seed, SendsTo, SourceGuard, StaticKey, StaticMac, StormControl,
    Topology, TrunkPort, Tunnel, TunnelDscp, TunnelKind, TunnelZone, UdpChecksum, UnderlayLink,
    VlanLink, VlanSet, Vtep,
};
use bridge_model::types::{IndividualMac, MacAddr, Name, Tpid, VlanId, Vni};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

pub(crate) use replicated::{answer, command, state};

/// Generates names from a small set, so that they collide.
pub(crate) fn name() -> impl Strategy<Value = Name> {
    select(&["a", "gw-a", "web_1", "0.x"][..]).prop_map(|text| text.parse().unwrap())
}

fn vid() -> impl Strategy<Value = VlanId> {
    prop_oneof![Just(1), Just(4094), 1_u16..=4094].prop_map(|raw| VlanId::new(raw).unwrap())
}

fn admin() -> impl Strategy<Value = AdminState> {
    select(&[AdminState::Up, AdminState::Down][..])
}

fn mac_limit() -> impl Strategy<Value = Option<MacLimit>> {
    let over = select(&[OverLimit::Forward, OverLimit::Drop][..]);
    option::of((1_u32.., over).prop_map(|(entries, over)| MacLimit { entries, over }))
}

fn storm_limits() -> impl Strategy<Value = StormLimits> {
    let rate = || {
        option::of(
            (1_u32.., 1_u32..)
                .prop_map(|(frames_per_second, burst)| StormRate { frames_per_second, burst }),
        )
    };
    (rate(), rate(), rate()).prop_map(|(broadcast, multicast, unknown_unicast)| StormLimits {
        broadcast,
        multicast,
        unknown_unicast,
    })
}

fn binding() -> impl Strategy<Value = Binding> {
    (name(), name()).prop_map(|(host, interface)| Binding { host, interface })
}

fn vlan_set() -> impl Strategy<Value = VlanSet> {
    let few = btree_set(vid(), 0..5).prop_map(|vids| vids.into_iter().collect());
    let range = (vid(), vid()).prop_map(|(a, b)| {
        let mut set = VlanSet::default();
        set.insert_range(a.min(b), a.max(b));
        set
    });
    prop_oneof![few, range]
}

fn unicast_mac() -> impl Strategy<Value = IndividualMac> {
    any::<[u8; 5]>().prop_map(|[a, b, c, d, e]| {
        IndividualMac::try_from(MacAddr::new([0x52, a, b, c, d, e])).unwrap()
    })
}

fn bfd() -> impl Strategy<Value = Option<BfdTimers>> {
    option::of(
        (10_u64..=60_000, 1_u8..).prop_map(|(ms, multiplier)| BfdTimers {
            interval: Duration::from_millis(ms),
            multiplier,
        }),
    )
}

fn host() -> impl Strategy<Value = Host> {
    let net = any::<(std::net::IpAddr, u8)>().prop_map(|(address, length)| {
        let length = length % if address.is_ipv4() { 33 } else { 129 };
        format!("{address}/{length}").parse::<ipnet::IpNet>().unwrap()
    });
    let net = net.boxed();
    let attachment = prop_oneof![
        name().prop_map(LinkAttachment::Interface),
        name().prop_map(LinkAttachment::Lag),
    ];
    let link = (attachment, option::of(vid()), vec(net.clone(), 0..3), option::of(name()));
    let link = link.prop_map(|(attachment, vlan, addresses, kernel)| UnderlayLink {
        attachment,
        vlan,
        addresses,
        kernel,
    });
    let route = (net, vec(any::<std::net::IpAddr>(), 0..3))
        .prop_map(|(to, via)| Route { to: to.trunc(), via });
    let vtep = any::<(Option<std::net::Ipv4Addr>, Option<std::net::Ipv6Addr>)>();
    (name(), vtep, vec(link, 0..3), vec(route, 0..3), any::<Option<std::net::IpAddr>>()).prop_map(
        |(name, (v4, v6), underlay, routes, anycast_vtep)| Host {
            name,
            vtep: Vtep { v4, v6 },
            anycast_vtep,
            underlay,
            routes,
        },
    )
}

/// Generates MAC policies. Half are the default, which log version 1 can hold.
fn mac_policy() -> impl Strategy<Value = MacPolicy> {
    let policy =
        any::<[bool; 3]>().prop_map(|[learning, flood_unknown_unicast, static_macs_only]| {
            MacPolicy { learning, flood_unknown_unicast, static_macs_only }
        });
    option::of(policy).prop_map(Option::unwrap_or_default)
}

fn bridge() -> impl Strategy<Value = Bridge> {
    let vni = option::of((1..=Vni::MAX).prop_map(|raw| Vni::new(raw).unwrap()));
    let vni = (vni, option::of(any::<std::net::IpAddr>()));
    let ageing = (10_u64..=86_400).prop_map(|seconds| Ageing::from_secs(seconds).unwrap());
    (name(), vni, ageing, (mac_limit(), mac_policy()), any::<[bool; 4]>(), admin()).prop_map(
        |(
            name,
            (vni, flood_group),
            ageing,
            (mac_limit, mac_policy),
            [transparent, dot1q_tunnel, suppresses, clamps],
            admin,
        )| {
            Bridge {
                name,
                vni,
                flood_group,
                ageing,
                mac_limit,
                mac_policy,
                transparent,
                dot1q_tunnel,
                neighbor_suppression: suppresses,
                mss_clamp: clamps,
                admin,
            }
        },
    )
}

fn gateway_bridge() -> impl Strategy<Value = GatewayBridge> {
    let modes = [RedundancyMode::Lease, RedundancyMode::StpTransparent, RedundancyMode::Mlag];
    let policies = select(&[ReservedPolicy::Pass, ReservedPolicy::Drop][..]);
    let reserved = btree_map(any::<[u8; 6]>().prop_map(MacAddr::new), policies, 0..3);
    (name(), select(modes.to_vec()), any::<[bool; 4]>(), admin(), reserved).prop_map(
        |(
            name,
            mode,
            [transit, pseudowire, trunk_probes, failover_without_witness],
            admin,
            reserved,
        )| {
            GatewayBridge {
                name,
                mode,
                transit,
                pseudowire,
                trunk_probes,
                failover_without_witness,
                admin,
                reserved,
            }
        },
    )
}

fn mirror() -> impl Strategy<Value = Mirror> {
    let direction = select(&[Direction::Rx, Direction::Tx, Direction::Both][..]);
    (option::weighted(0.2, name()), option::weighted(0.2, direction))
        .prop_map(|(to, direction)| Mirror { to, direction })
}

fn trunk() -> impl Strategy<Value = TrunkPort> {
    let attachment = prop_oneof![
        Just(None),
        name().prop_map(|lag| Some(Attachment::Lag(lag))),
        binding().prop_map(|binding| Some(Attachment::Interface(binding))),
    ];
    let tpid = select(&[Tpid::CTag, Tpid::STag][..]);
    let storm = (storm_limits(), storm_limits())
        .prop_map(|(port, per_vlan)| StormControl { port, per_vlan });
    let egress =
        select(&[None, None, Some(NativeEgress::Tagged), Some(NativeEgress::Untagged)][..]);
    let of_vlans = (
        option::of(vlan_set()),
        option::weighted(0.2, vlan_set()),
        option::of(vid()),
        egress,
        tpid,
    );
    let guards = any::<[bool; 4]>();
    let limits = ((mac_limit(), mac_policy()), storm, guards);
    (name(), name(), attachment, of_vlans, admin(), limits, mirror()).prop_map(
        |(
            name,
            gateway_bridge,
            attachment,
            (allowed, preferred, native, native_egress, tpid),
            admin,
            ((mac_limit, mac_policy), storm_control, [bpdu_guard, root_guard, loop_probes, lldp]),
            mirror,
        )| TrunkPort {
            name,
            gateway_bridge,
            attachment,
            allowed,
            preferred: preferred.unwrap_or_default(),
            native,
            native_egress,
            tpid,
            admin,
            mac_limit,
            mac_policy,
            storm_control,
            bpdu_guard,
            root_guard,
            loop_probes,
            lldp,
            mirror,
        },
    )
}

fn rate_limit() -> BoxedStrategy<RateLimit> {
    let rate = (BitRate::MIN..=BitRate::MAX).prop_map(|bits| BitRate::new(bits).unwrap());
    (option::weighted(0.2, rate.clone()), option::weighted(0.2, rate))
        .prop_map(|(ingress, egress)| RateLimit { ingress, egress })
        .boxed()
}

fn source_guard() -> BoxedStrategy<Option<SourceGuard>> {
    let items =
        proptest::sample::subsequence(vec!["10.0.0.5", "10.1.0.0/16", "fd00::5", "any"], 0..4);
    let guard =
        (items, any::<[bool; 2]>()).prop_map(|(items, [dhcp_server, router_advertisements])| {
            let addresses =
                items.into_iter().flat_map(|item| SourceGuard::parse_item(item).unwrap());
            SourceGuard { addresses: addresses.collect(), dhcp_server, router_advertisements }
        });
    option::weighted(0.2, guard).boxed()
}

fn vlan_link() -> impl Strategy<Value = VlanLink> {
    (name(), vid(), option::of(vid()), name(), any::<bool>(), rate_limit(), source_guard())
        .prop_map(|(gateway_bridge, vid, inner_vid, bridge, join, rate_limit, source_guard)| {
            VlanLink {
                key: LinkKey { gateway_bridge, vid, inner_vid },
                bridge,
                join,
                rate_limit,
                source_guard,
            }
        })
}

fn access_port() -> impl Strategy<Value = AccessPort> {
    let limits = ((mac_limit(), mac_policy()), storm_limits(), any::<[bool; 2]>());
    let policy = (rate_limit(), source_guard(), proptest::bool::weighted(0.2));
    (name(), name(), option::of(binding()), admin(), limits, mirror(), policy).prop_map(
        |(
            name,
            bridge,
            binding,
            admin,
            ((mac_limit, mac_policy), port, [bpdu_guard, loop_probes]),
            mirror,
            (rate_limit, source_guard, isolated),
        )| AccessPort {
            name,
            bridge,
            binding,
            admin,
            mac_limit,
            mac_policy,
            storm_control: StormControl { port, per_vlan: StormLimits::default() },
            rate_limit,
            source_guard,
            isolated,
            bpdu_guard,
            loop_probes,
            mirror,
        },
    )
}

fn static_mac() -> impl Strategy<Value = StaticMac> {
    let vids = option::of((vid(), option::of(vid())));
    let addresses = ["10.0.0.1", "2001:db8::1", "fe80::1"].map(|text| text.parse().unwrap());
    let seed = (btree_set(select(addresses.to_vec()), 0..3), any::<Option<bool>>())
        .prop_map(|(addresses, router)| Seed { addresses, router });
    (name(), unicast_mac(), option::of(vid()), name(), vids, option::of(seed)).prop_map(
        |(bridge, mac, payload_vid, port, vid, seed)| StaticMac {
            key: StaticKey { bridge, mac, payload_vid },
            port,
            vid,
            seed: seed.filter(|_| payload_vid.is_none()).unwrap_or_default(),
        },
    )
}

fn tunnel_zone() -> impl Strategy<Value = TunnelZone> {
    let kind = select(&[TunnelKind::Vxlan, TunnelKind::Gre][..]);
    let family = option::of(select(&[IpFamily::V4, IpFamily::V6][..]));
    let checksums = [UdpChecksum::Auto, UdpChecksum::Zero, UdpChecksum::Computed];
    let port = any::<u16>().prop_filter("a port of VXLAN", |port| TunnelZone::is_vxlan_port(*port));
    let dscp = prop_oneof![Just(TunnelDscp::Copy), (0..=63_u8).prop_map(TunnelDscp::Fixed)];
    let checksum = select(checksums.to_vec());
    let fragmentation = select(&[Fragmentation::Auto, Fragmentation::All, Fragmentation::Off][..]);
    let ttl = prop_oneof![Just(TunnelZone::DEFAULT_TTL), 1..=u8::MAX];
    let planes = [ControlPlane::Evpn, ControlPlane::Ovsdb, ControlPlane::Api];
    let plane = prop_oneof![Just(ControlPlane::None), select(planes.to_vec())];
    let plane = (plane, any::<bool>());
    let outer = (dscp, any::<bool>(), ttl, fragmentation);
    (name(), kind, family, vec(name(), 0..3), checksum, port, outer, bfd(), plane).prop_map(
        |(
            name,
            kind,
            family,
            hosts,
            udp_checksum,
            udp_port,
            (dscp, ecn, ttl, fragmentation),
            bfd,
            (control_plane, address_routes),
        )| TunnelZone {
            name,
            kind,
            control_plane,
            address_routes,
            family,
            hosts,
            udp_checksum,
            udp_port,
            dscp,
            ecn,
            ttl,
            fragmentation,
            bfd,
        },
    )
}

fn tunnel() -> impl Strategy<Value = Tunnel> {
    let sends_to = select(&[SendsTo::One, SendsTo::All, SendsTo::Anycast][..]);
    (name(), name(), any::<std::net::IpAddr>(), vec(name(), 0..3), bfd(), any::<bool>(), sends_to)
        .prop_map(|(name, zone, remote, bridges, bfd, ingress_replication, sends_to)| Tunnel {
            name,
            zone,
            remote,
            vnis: ["none", "all", "7,10-19"][bridges.len()].parse().unwrap(),
            admin: if remote.is_ipv6() && bfd.is_some() {
                AdminState::Down
            } else {
                AdminState::Up
            },
            bridges,
            bfd,
            ingress_replication,
            sends_to,
        })
}

/// Generates fail-over timers other than the defaults.
pub(crate) fn failover() -> impl Strategy<Value = Failover> {
    (6..=1000_u64, 3..=30_u64).prop_map(|(millis, multiplier)| {
        Failover::new(Duration::from_millis(millis), multiplier).unwrap()
    })
}

fn lacp() -> impl Strategy<Value = LacpOptions> {
    let mode = prop_oneof![Just(Mode::Active), Just(Mode::Passive), Just(Mode::Static)];
    let rate = prop_oneof![Just(Rate::Fast), Just(Rate::Slow)];
    (
        (mode, any::<bool>()),
        rate,
        any::<NonZeroU16>(),
        any::<Option<NonZeroU16>>(),
        any::<u16>(),
        option::of(unicast_mac()),
    )
        .prop_map(|((mode, fallback), rate, min_links, key, system_priority, system)| {
            LacpOptions { mode, fallback, rate, min_links, key, system_priority, system }
        })
}

/// Generates any object that the model can hold and a site file can express.
pub(crate) fn object() -> BoxedStrategy<Object> {
    prop_oneof![
        host().prop_map(Object::Host).boxed(),
        bridge().prop_map(Object::Bridge).boxed(),
        gateway_bridge().prop_map(Object::GatewayBridge).boxed(),
        (name(), vec(binding(), 0..3), lacp())
            .prop_map(|(name, members, lacp)| Object::Lag(Lag { name, members, lacp }))
            .boxed(),
        trunk().prop_map(Object::Trunk).boxed(),
        vlan_link().prop_map(Object::VlanLink).boxed(),
        access_port().prop_map(Object::AccessPort).boxed(),
        static_mac().prop_map(Object::StaticMac).boxed(),
        tunnel_zone().prop_map(Object::TunnelZone).boxed(),
        tunnel().prop_map(Object::Tunnel).boxed(),
        failover().prop_map(Object::Failover).boxed(),
    ]
    // Box the strategy, so that composites of many objects fit on a test's stack.
    .boxed()
}

/// Generates arbitrary sets of objects, most of which are not valid sites.
pub(crate) fn topology() -> BoxedStrategy<Topology> {
    vec(object(), 0..6)
        .prop_map(|objects| {
            let mut topology = Topology::default();
            for object in objects {
                topology.put(object);
            }
            topology
        })
        .boxed()
}

/// Generates text that a user might enter.
pub(crate) fn text() -> impl Strategy<Value = String> {
    select(&["", "x", "local:root", "ä/ö \"ü\""][..]).prop_map(str::to_owned)
}

/// Generates the metadata of a failure.
pub(crate) fn facts() -> impl Strategy<Value = BTreeMap<String, String>> {
    btree_map(text(), text(), 0..3)
}
