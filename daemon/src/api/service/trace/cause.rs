//! Why a traced frame is dropped and what to do about it, with the objects concerned. Where the site has nothing to
//! add, the list of drop reasons speaks.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::forwarders;
use bridge_model::text::Shortened;
use bridge_model::topology::{
    Kind, LinkKey, ObjectRef, RedundancyMode, TrunkPort, VlanLink, VlanSet,
};
use bridge_model::types::{Name, Tpid, VlanId};
use fwd::counters::PortSlot;
use fwd::trace::{Step, Way};
use wire::ethernet::{HEADER_LEN, MAX_TAGS};
use wire::inner::InnerIp;

use super::case::{Case, tags};

/// A frame or a copy that does not leave.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    pub(super) reason: DropReason,
    /// The port that counts it.
    pub(super) port: PortSlot,
    /// Of a copy: how it should have left.
    pub(super) way: Option<Way>,
}

/// Sentences for the operator.
#[derive(Debug)]
pub(super) struct Cause {
    pub(super) why: String,
    pub(super) fix: String,
}

/// The cause of a loss.
pub(super) fn of(case: &Case<'_>, loss: &Loss) -> Cause {
    let reason = loss.reason;
    let usual = |why: Option<String>| Some(Cause { why: why?, fix: reason.remedy().to_owned() });
    let cause = match reason {
        DropReason::VlanUnknown => unknown_vlan(case, loss),
        DropReason::UntaggedOnTrunk => untagged(case, loss),
        DropReason::BadTpid => other_tpid(case, loss),
        DropReason::TaggedOnAccess => usual(tagged_on_access(case, loss)),
        DropReason::AdminDown => admin_down(case, loss),
        DropReason::RxLinkDown | DropReason::PortUnbound => Some(dead_interface(case, reason)),
        DropReason::TrunkStandby => standby(case, loss),
        DropReason::StaticMacViolation => usual(static_elsewhere(case, loss)),
        DropReason::SourceNotStatic => not_static(case, loss),
        DropReason::Hairpin | DropReason::SplitHorizon => usual(no_way_back(case, loss)),
        DropReason::NoDestination => nobody_else(case),
        DropReason::MtuExceeded => too_long(case, loss),
        DropReason::TxLinkDown => no_lag_member(case, loss),
        DropReason::TunnelNoRoute | DropReason::NeighborUnresolved => usual(no_path(case, loss)),
        DropReason::VtepUnknown | DropReason::VniUnknown => usual(stranger(case, reason)),
        _ => None,
    };
    cause.unwrap_or_else(|| Cause {
        why: reason.meaning().to_owned(),
        fix: reason.remedy().to_owned(),
    })
}

/// The VLAN that the frame is in on `trunk`.
fn vlan(case: &Case<'_>, trunk: &TrunkPort) -> Option<VlanId> {
    let tagged = case.header()?.outer_vid_raw().and_then(|raw| VlanId::new(raw).ok());
    tagged.or(trunk.native)
}

/// The VLAN link that the frame would need: one for its pair of tags, if its VLAN is linked by pairs.
fn link_key(case: &Case<'_>, trunk: &TrunkPort) -> Option<LinkKey> {
    let vid = vlan(case, trunk)?;
    let inner = case.header()?.inner.filter(|tag| tag.tpid == Tpid::CTag);
    let inner = inner.and_then(|tag| VlanId::new(tag.vid_raw()).ok());
    let inner_vid = inner.filter(|_| has_pairs(case, trunk, vid));
    Some(LinkKey { gateway_bridge: trunk.gateway_bridge.clone(), vid, inner_vid })
}

fn has_pairs(case: &Case<'_>, trunk: &TrunkPort, vid: VlanId) -> bool {
    let is_pair = |link: &VlanLink| link.key.vid == vid && link.key.inner_vid.is_some();
    case.site.topology.links_of(&trunk.gateway_bridge).any(is_pair)
}

fn vlans(set: &VlanSet) -> String {
    match set.len() {
        0 => "no VLAN".to_owned(),
        1 => format!("only VLAN {set}"),
        _ => format!("only VLANs {}", Shortened(&set.to_string())),
    }
}

fn unknown_vlan(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let (topology, trunk) = (&case.site.topology, case.trunk(loss.port)?);
    let key = link_key(case, trunk)?;
    let (vid, gateway, port) = (key.vid, &trunk.gateway_bridge, case.port(loss.port));
    let is_in_transit =
        topology.gateway_bridges.get(gateway)?.transits() && trunk.allowed.is_some();
    let (mut why, mut fix) = (Vec::new(), Vec::new());
    if key.inner_vid.is_none() && has_pairs(case, trunk, vid) {
        why.push(format!(
            "VLAN {vid} of gateway bridge {gateway} is linked by pairs of tags, and the frame has \
             no inner VID with TPID 0x8100."
        ));
        fix.push("Make the sender add the inner tag.".to_owned());
    } else if !topology.vlan_links.contains_key(&key) && !is_in_transit {
        why.push(match key.inner_vid {
            Some(inner) => format!("Gateway bridge {gateway} has no VLAN link for {vid}.{inner}."),
            None => format!(
                "VLAN {vid} has no VLAN link: gateway bridge {gateway} links {}.",
                vlans(&topology.linked_vids(gateway))
            ),
        });
        let existing =
            format!("an existing bridge with `sluice create vlanLinks/{key} bridge=BRIDGE`");
        fix.push(match key.inner_vid {
            Some(_) => format!("Link it to {existing}."),
            None => format!(
                "Link it to a new bridge with `sluice create vlans {key}`, or to {existing}."
            ),
        });
    }
    if let Some(allowed) = trunk.allowed.as_ref().filter(|allowed| !allowed.contains(vid)) {
        let mut wanted = allowed.clone();
        wanted.insert(vid);
        why.push(format!("VLAN {vid} is not allowed on {port}, which allows {}.", vlans(allowed)));
        fix.push(format!("Allow it with `sluice set {port} allowed={wanted}`."));
    }
    (!why.is_empty()).then(|| Cause { why: why.join(" "), fix: fix.join(" ") })
}

fn untagged(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let port = case.view(loss.port)?.object();
    Some(Cause {
        why: format!("The frame has no VID, and {port} has no native VLAN."),
        fix: format!("Make the switch tag this VLAN, or run `sluice set {port} native=VID`."),
    })
}

fn other_tpid(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let (port, wanted) = (case.port(loss.port), case.trunk(loss.port)?.tpid);
    let found = case.header()?.outer?.tpid;
    Some(Cause {
        why: format!("The outer tag has TPID {found}, and {port} expects {wanted}."),
        fix: format!("Change the switch port, or run `sluice set {port} tpid={found}`."),
    })
}

fn tagged_on_access(case: &Case<'_>, loss: &Loss) -> Option<String> {
    let port = case.view(loss.port)?;
    let (tags, object, bridge) = (tags(case.inner(), MAX_TAGS), port.object(), &port.bridge);
    Some(format!(
        "The frame is tagged with {tags}, and {object} takes no tags: bridge {bridge} does not \
         carry them as payload."
    ))
}

/// The bridge that a frame was meant for that was not classified.
fn intended_bridge<'c>(case: &Case<'c>, loss: &Loss) -> Option<&'c Name> {
    let topology = &case.site.topology;
    if let Some(trunk) = case.trunk(loss.port) {
        return topology.vlan_links.get(&link_key(case, trunk)?).map(|link| &link.bridge);
    }
    case.view(loss.port).map(|port| &port.bridge).or_else(|| bridge_of_vni(case))
}

fn bridge_of_vni<'c>(case: &Case<'c>) -> Option<&'c Name> {
    let vni = case.outer()?.vni;
    let mut bridges = case.site.topology.bridges.values();
    bridges.find(|bridge| bridge.vni.is_some_and(|own| own.get() == vni)).map(|it| &it.name)
}

fn admin_down(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let topology = &case.site.topology;
    let port = case.view(loss.port).filter(|port| !port.admin.is_up());
    let gateway = case
        .trunk(loss.port)
        .and_then(|trunk| topology.gateway_bridges.get(&trunk.gateway_bridge))
        .filter(|gateway| !gateway.admin.is_up());
    let bridge = intended_bridge(case, loss)
        .and_then(|name| topology.bridges.get(name))
        .filter(|bridge| !bridge.admin.is_up());
    let object = match (port, gateway, bridge) {
        (Some(port), ..) => port.object(),
        (_, Some(gateway), _) => ObjectRef::new(Kind::GatewayBridge, &gateway.name),
        (.., bridge) => ObjectRef::new(Kind::Bridge, &bridge?.name),
    };
    Some(Cause {
        why: format!("{object} is administratively down."),
        fix: format!("Bring it up with `sluice set {object} admin=up`."),
    })
}

fn dead_interface(case: &Case<'_>, reason: DropReason) -> Cause {
    let interface = case.interface(case.interface);
    let (state, fix) = if reason == DropReason::PortUnbound {
        ("has no port for this frame", "Bind a trunk or an access port to it.")
    } else {
        (
            "has no carrier",
            "Check its cable, or start its VM or peer: see `sluice get interfaces -o wide`.",
        )
    };
    Cause { why: format!("Interface {interface} {state}."), fix: fix.to_owned() }
}

/// The DF of a VLAN, as far as this host knows.
fn forwarder<'c>(case: &Case<'c>, gateway: &'c Name, vid: VlanId) -> Option<&'c Name> {
    let (topology, view) = (&case.site.topology, &case.site.view);
    let verdict = view.verdicts.as_ref().and_then(|verdicts| verdicts.get(gateway));
    if let Some(adopter) = verdict.and_then(|verdict| verdict.adopter(vid)) {
        return Some(adopter);
    }
    let Some(leases) = &view.leases else {
        return forwarders(topology, &view.passed_over).get(&(gateway, vid)).copied();
    };
    let line = leases.assignments.current().segments.get(gateway)?.line(vid)?;
    let mut hosts = line.holders().filter_map(|member| leases.hosts.get(&member));
    hosts.find(|host| !leases.fallen.contains(*host))
}

fn standby(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let (topology, trunk) = (&case.site.topology, case.trunk(loss.port)?);
    let (gateway, port) = (&trunk.gateway_bridge, case.port(loss.port));
    let is_mlag = topology.gateway_bridges.get(gateway)?.mode == RedundancyMode::Mlag;
    if loss.way.is_some() && is_mlag {
        let why = format!(
            "Only the DF sends flooded frames into {port}, and this host is not the DF or has no \
             lease."
        );
        return Some(Cause { why, fix: loss.reason.remedy().to_owned() });
    }
    if loss.way.is_some() || case.trace.steps.contains(&Step::LeaseOver) {
        return Some(Cause {
            why: format!("The lease under which this host forwards on {port} has expired."),
            fix: "See `sluice cluster status`: a lease needs a majority of the arbiters."
                .to_owned(),
        });
    }
    let vid = vlan(case, trunk)?;
    let mut siblings = case.site.ports.iter().filter(|other| other.bridge == *gateway);
    let sibling = siblings.find(|other| other.name != trunk.name && other.forwarding.contains(vid));
    let (host, active) = if let Some(sibling) = sibling {
        (&case.site.view.host, &sibling.name)
    } else {
        let host = forwarder(case, gateway, vid).filter(|host| **host != case.site.view.host)?;
        let is_there = |other: &&TrunkPort| {
            let mut links = topology.links_of_trunk(other).iter();
            other.gateway_bridge == *gateway
                && other.allows(vid)
                && links.any(|it| it.host == *host)
        };
        (host, &topology.trunks.values().find(is_there)?.name)
    };
    Some(Cause {
        why: format!("{port} stands by: {host} forwards VLAN {vid} on another trunk."),
        fix: format!(
            "Nothing, if the switch sends the VLAN there too: see `sluice trace --in \
             {host}/{active} --vlan {vid}`."
        ),
    })
}

fn static_elsewhere(case: &Case<'_>, loss: &Loss) -> Option<String> {
    let Some(Step::Source { mac, entry, .. }) = case.trace.steps.last() else { return None };
    let (home, port) = (case.place((*entry)?.member), case.port(loss.port));
    Some(format!("The source {mac} is static on {home}, and the frame arrives on {port}."))
}

fn not_static(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let (mac, origin) = (case.header()?.source, case.origin()?);
    let (bridge, port) = (&origin.owner, &case.view(loss.port)?.name);
    let flag = if case.trunk(loss.port).is_some() { "vid" } else { "payload-vid" };
    let vid = origin.vid.map(|vid| format!(" --{flag} {vid}")).unwrap_or_default();
    let inner = origin.inner_vid.map(|vid| format!(" --inner-vid {vid}")).unwrap_or_default();
    Some(Cause {
        why: format!(
            "{} or bridge {bridge} has `staticMacsOnly`, and the source {mac} has no static entry.",
            case.port(loss.port)
        ),
        fix: format!(
            "If it belongs there, run `sluice fdb add {mac} --bridge {bridge} --port \
             {port}{vid}{inner}`."
        ),
    })
}

fn no_way_back(case: &Case<'_>, loss: &Loss) -> Option<String> {
    let port = case.port(loss.port);
    let is_tunnel = port.starts_with('@');
    let rule = match loss.reason {
        DropReason::Hairpin => "a frame never leaves by the port that it came in on",
        _ if is_tunnel => {
            "a frame from a tunnel enters neither a tunnel nor the segment it came from"
        }
        _ => "a frame never returns to the segment that it came from",
    };
    Some(match case.trace.steps.last()? {
        Step::Destination { mac, entry: Some(entry) } => {
            format!("{mac} is on {}, and {rule}.", case.place(entry.member))
        }
        Step::Destination { mac, entry: None } => format!("{mac} is both source and destination."),
        _ => {
            format!("Bridge {} has no port for a flood from {port}: {rule}.", case.origin()?.owner)
        }
    })
}

fn nobody_else(case: &Case<'_>) -> Option<Cause> {
    let (bridge, view) = (case.origin()?.owner, &case.site.view);
    let why =
        format!("The frame is flooded, and {bridge} has no other port that {} can use.", view.host);
    let Some(down) = view.peers_down.first() else {
        let fix = "See `sluice ports` for a port that is down or stands by, or bind another one.";
        return Some(Cause { why, fix: fix.to_owned() });
    };
    let more = if view.peers_down.len() > 1 { ", and so are others" } else { "" };
    Some(Cause {
        why: format!("{why} The tunnel to {down} is down{more}."),
        fix: "See `sluice tunnels` and `sluice ports` for what is down.".to_owned(),
    })
}

fn too_long(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let size = case.inner().len() - case.header()?.payload_offset();
    let (way, port) = (loss.way?, case.port(loss.port));
    if let Way::Local { mtu, .. } = way {
        let why = format!("The packet has {size} bytes, and the MTU of {port} is {mtu}.");
        return Some(Cause { why, fix: loss.reason.remedy().to_owned() });
    }
    let peer = case.peer(way)?;
    let fits = usize::from(peer.max_frame()).saturating_sub(HEADER_LEN);
    let whole = if InnerIp::of(case.inner()).is_some_and(|ip| ip.dont_fragment) {
        "IPv6, and IPv4 with DF, are not fragmented."
    } else {
        "The zone's `fragmentation` does not cover this frame."
    };
    Some(Cause {
        why: format!(
            "The packet has {size} bytes, and the tunnel to {} carries {fits}, on an underlay MTU \
             of {}. {whole}",
            peer.name, peer.mtu
        ),
        fix: format!("Raise the MTU of the underlay, or lower that of the end hosts to {fits}."),
    })
}

fn no_lag_member(case: &Case<'_>, loss: &Loss) -> Option<Cause> {
    let port = case.view(loss.port).filter(|port| !port.members.is_empty())?;
    Some(Cause {
        why: format!("No member of LAG {} is distributing on this host.", port.interface),
        fix: "See `sluice status`, which says why each LAG member is out.".to_owned(),
    })
}

fn no_path(case: &Case<'_>, loss: &Loss) -> Option<String> {
    let peer = case.peer(loss.way?)?;
    let (name, remote) = (&peer.name, peer.remote);
    let hops =
        peer.paths.iter().map(|path| format!("{} on {}", path.next_hop, case.link(path.link)));
    let hops: Vec<String> = hops.collect();
    Some(if hops.is_empty() {
        format!("No underlay link with carrier, and no route, leads to {name} at {remote}.")
    } else {
        format!("No next hop towards {name} answers ARP or ND: {}.", hops.join(", "))
    })
}

fn stranger(case: &Case<'_>, reason: DropReason) -> Option<String> {
    let (outer, host) = (case.outer()?, &case.site.view.host);
    let (source, vni) = (outer.source, outer.vni);
    let peer = case.site.tables.underlay.peers.iter().find(|peer| peer.remote == source);
    Some(match (reason, peer, bridge_of_vni(case)) {
        (DropReason::VniUnknown, _, None) => format!("No bridge has VNI {vni}."),
        (DropReason::VniUnknown, _, Some(bridge)) => {
            format!("Bridge {bridge}, which has VNI {vni}, has no port on {host}.")
        }
        (_, None, _) => {
            format!("{source} is no host of {host}'s tunnel zones and no external VTEP.")
        }
        (_, Some(peer), Some(bridge)) if case.site.view.quarantine.excludes(&peer.name, bridge) => {
            format!("{} is left out of bridge {bridge} until it runs a newer revision.", peer.name)
        }
        (_, Some(peer), bridge) => {
            format!("{} takes no part in bridge {}, which has VNI {vni}.", peer.name, bridge?)
        }
    })
}
