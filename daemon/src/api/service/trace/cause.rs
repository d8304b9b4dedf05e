//! Explains why a traced frame is dropped and how to fix it, naming the objects involved. Falls back to the drop
//! reason's generic text.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::forwarder_table;
use bridge_model::text::Shortened;
use bridge_model::topology::{
    Kind, LinkKey, ObjectRef, RedundancyMode, TrunkPort, VlanLink, VlanSet,
};
use bridge_model::types::{Name, Tpid, VlanId};
use failover::coverage::{Leg, LegState, VlanState, VlanVerdict};
use fwd::counters::PortSlot;
use fwd::trace::{Route, Step, Violation};
use wire::ethernet::{HEADER_LEN, MAX_TAGS};
use wire::inner::InnerIp;

use super::context::{TraceContext, tags};

/// A dropped frame or copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    pub(super) reason: DropReason,
    /// The port that counts the drop.
    pub(super) port: PortSlot,
    /// The intended egress, if a copy was dropped.
    pub(super) egress: Option<Route>,
}

/// Explanation and remedy, as sentences for the operator.
#[derive(Debug)]
pub(super) struct Cause {
    pub(super) why: String,
    pub(super) fix: String,
}

/// Explains a drop.
pub(super) fn explain(context: &TraceContext<'_>, loss: &Loss) -> Cause {
    let reason = loss.reason;
    let with_remedy =
        |why: Option<String>| Some(Cause { why: why?, fix: reason.remedy().to_owned() });
    let cause = match reason {
        DropReason::VlanUnknown => unknown_vlan(context, loss),
        DropReason::UntaggedOnTrunk => untagged(context, loss),
        DropReason::BadTpid => other_tpid(context, loss),
        DropReason::TaggedOnAccess => with_remedy(tagged_on_access(context, loss)),
        DropReason::AdminDown => admin_down(context, loss),
        DropReason::RxLinkDown | DropReason::PortUnbound => Some(dead_interface(context, reason)),
        DropReason::TrunkStandby => standby(context, loss),
        DropReason::StaticMacViolation => with_remedy(static_mac_violation(context, loss)),
        DropReason::SourceNotStatic => not_static(context, loss),
        DropReason::Hairpin | DropReason::SplitHorizon => with_remedy(hairpin(context, loss)),
        DropReason::SourceGuardAddress
        | DropReason::SourceGuardServer
        | DropReason::SourceGuardHeader => source_guard(context, loss),
        DropReason::NoDestination => no_destination(context),
        DropReason::MtuExceeded => too_long(context, loss),
        DropReason::TxLinkDown => no_lag_member(context, loss),
        DropReason::TunnelNoRoute | DropReason::NeighborUnresolved => {
            with_remedy(no_path(context, loss))
        }
        DropReason::VtepUnknown | DropReason::VniUnknown => {
            with_remedy(unknown_vtep_or_vni(context, reason))
        }
        _ => None,
    };
    cause.unwrap_or_else(|| Cause {
        why: reason.meaning().to_owned(),
        fix: reason.remedy().to_owned(),
    })
}

/// Completes a sentence that begins with "the source guard".
pub(super) fn objection(violation: Violation) -> String {
    match violation {
        Violation::Address(address) => format!("does not list {address}"),
        Violation::DhcpServer => "allows no DHCP server".to_owned(),
        Violation::RouterAdvertisement => "allows no router advertisement or redirect".to_owned(),
        Violation::Unreadable => "cannot read the headers to their end".to_owned(),
    }
}

fn source_guard(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let Step::SourceGuard(Err(violation)) = *context.trace.steps.last()? else { return None };
    let object = match context.trunk(loss.port) {
        Some(trunk) => format!("vlanLinks/{}", link_key(context, trunk)?),
        None => context.port(loss.port),
    };
    let fix = match violation {
        Violation::Address(_) => {
            "If the address belongs there, add it to `sourceGuard.addresses`.".to_owned()
        }
        Violation::DhcpServer => {
            format!("Allow it with `sluice set {object} sourceGuard.dhcpServer=true`.")
        }
        Violation::RouterAdvertisement => {
            format!("Allow it with `sluice set {object} sourceGuard.routerAdvertisements=true`.")
        }
        Violation::Unreadable => loss.reason.remedy().to_owned(),
    };
    Some(Cause { why: format!("The source guard of {object} {}.", objection(violation)), fix })
}

/// The VLAN that the frame is in on `trunk`.
fn vlan(context: &TraceContext<'_>, trunk: &TrunkPort) -> Option<VlanId> {
    let tagged = context.header()?.outer_vid_raw().and_then(|raw| VlanId::new(raw).ok());
    tagged.or(trunk.native)
}

/// Returns the key of the VLAN link that the frame needs, including the inner VID if its VLAN is linked by tag pairs.
fn link_key(context: &TraceContext<'_>, trunk: &TrunkPort) -> Option<LinkKey> {
    let vid = vlan(context, trunk)?;
    let inner = context.header()?.inner.filter(|tag| tag.tpid == Tpid::CTag);
    let inner = inner.and_then(|tag| VlanId::new(tag.vid_raw()).ok());
    let inner_vid = inner.filter(|_| has_pairs(context, trunk, vid));
    Some(LinkKey { gateway_bridge: trunk.gateway_bridge.clone(), vid, inner_vid })
}

fn has_pairs(context: &TraceContext<'_>, trunk: &TrunkPort, vid: VlanId) -> bool {
    let is_pair = |link: &VlanLink| link.key.vid == vid && link.key.inner_vid.is_some();
    context.site.topology.links_of(&trunk.gateway_bridge).any(is_pair)
}

fn vlans(set: &VlanSet) -> String {
    match set.len() {
        0 => "no VLAN".to_owned(),
        1 => format!("only VLAN {set}"),
        _ => format!("only VLANs {}", Shortened(&set.to_string())),
    }
}

fn unknown_vlan(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let (topology, trunk) = (&context.site.topology, context.trunk(loss.port)?);
    let key = link_key(context, trunk)?;
    let (vid, gateway, port) = (key.vid, &trunk.gateway_bridge, context.port(loss.port));
    let is_in_transit =
        topology.gateway_bridges.get(gateway)?.transits() && trunk.allowed.is_some();
    let (mut why, mut fix) = (Vec::new(), Vec::new());
    if key.inner_vid.is_none() && has_pairs(context, trunk, vid) {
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

fn untagged(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let port = context.view(loss.port)?.object();
    Some(Cause {
        why: format!("The frame has no VID, and {port} has no native VLAN."),
        fix: format!("Make the switch tag this VLAN, or run `sluice set {port} native=VID`."),
    })
}

fn other_tpid(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let (port, wanted) = (context.port(loss.port), context.trunk(loss.port)?.tpid);
    let found = context.header()?.outer?.tpid;
    Some(Cause {
        why: format!("The outer tag has TPID {found}, and {port} expects {wanted}."),
        fix: format!("Change the switch port, or run `sluice set {port} tpid={found}`."),
    })
}

fn tagged_on_access(context: &TraceContext<'_>, loss: &Loss) -> Option<String> {
    let port = context.view(loss.port)?;
    let (tags, object, bridge) = (tags(context.inner(), MAX_TAGS), port.object(), &port.bridge);
    Some(format!(
        "The frame is tagged with {tags}, and {object} takes no tags: bridge {bridge} does not \
         carry them as payload."
    ))
}

/// Returns the bridge that an unclassified frame was meant for.
fn intended_bridge<'c>(context: &TraceContext<'c>, loss: &Loss) -> Option<&'c Name> {
    let topology = &context.site.topology;
    if let Some(trunk) = context.trunk(loss.port) {
        return topology.vlan_links.get(&link_key(context, trunk)?).map(|link| &link.bridge);
    }
    context.view(loss.port).map(|port| &port.bridge).or_else(|| bridge_of_vni(context))
}

fn bridge_of_vni<'c>(context: &TraceContext<'c>) -> Option<&'c Name> {
    let vni = context.outer()?.vni;
    let mut bridges = context.site.topology.bridges.values();
    bridges.find(|bridge| bridge.vni.is_some_and(|own| own.get() == vni)).map(|it| &it.name)
}

fn admin_down(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let topology = &context.site.topology;
    let port = context.view(loss.port).filter(|port| !port.admin.is_up());
    let gateway = context
        .trunk(loss.port)
        .and_then(|trunk| topology.gateway_bridges.get(&trunk.gateway_bridge))
        .filter(|gateway| !gateway.admin.is_up());
    let bridge = intended_bridge(context, loss)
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

fn dead_interface(context: &TraceContext<'_>, reason: DropReason) -> Cause {
    let interface = context.interface(context.interface);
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
fn forwarder<'c>(context: &TraceContext<'c>, gateway: &'c Name, vid: VlanId) -> Option<&'c Name> {
    let (topology, view) = (&context.site.topology, &context.site.view);
    let rows = forwarder_table(topology, view).remove(gateway).unwrap_or_default();
    if let Some(row) = rows.iter().find(|row| row.vids.contains(vid)) {
        return Some(row.forwarder);
    }
    // The table has no row for another host's lease.
    let leases = view.leases.as_ref()?;
    let line = leases.assignments.current().segments.get(gateway)?.pair(vid)?;
    let mut hosts = line.holders().filter_map(|member| leases.hosts.get(&member));
    hosts.find(|host| !leases.has_failed(gateway, host))
}

fn standby(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let (topology, trunk) = (&context.site.topology, context.trunk(loss.port)?);
    let (gateway, port) = (&trunk.gateway_bridge, context.port(loss.port));
    let is_mlag = topology.gateway_bridges.get(gateway)?.mode == RedundancyMode::Mlag;
    if loss.egress.is_some() && is_mlag {
        let why = format!(
            "Only the DF sends flooded frames into {port}, and this host is not the DF or has no \
             lease."
        );
        return Some(Cause { why, fix: loss.reason.remedy().to_owned() });
    }
    if loss.egress.is_some() || context.trace.steps.contains(&Step::LeaseExpired) {
        return Some(Cause {
            why: format!("The lease under which this host forwards on {port} has expired."),
            fix: "See `sluice cluster status`: a lease needs a majority of the arbiters."
                .to_owned(),
        });
    }
    let vid = vlan(context, trunk)?;
    let coverage = context.shared.observed.lock().coverage.clone();
    let verdict = coverage.verdict(gateway, vid);
    let is_here = |leg: &Leg| leg.host == context.site.view.host && leg.trunk == trunk.name;
    if let Some(fault) = verdict.and_then(|verdict| standby_fault(verdict, vid, is_here)) {
        return Some(Cause {
            why: format!("{port} stands by, and {fault}."),
            fix: "See `sluice status --all-hosts`.".to_owned(),
        });
    }
    let mut siblings = context.site.ports.iter().filter(|other| other.bridge == *gateway);
    let sibling = siblings.find(|other| other.name != trunk.name && other.forwarding.contains(vid));
    let (host, active) = if let Some(sibling) = sibling {
        (&context.site.view.host, &sibling.name)
    } else {
        let host =
            forwarder(context, gateway, vid).filter(|host| **host != context.site.view.host)?;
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

/// Says that the VLAN is down, or that the leg which satisfies `is_here` is no backup for it.
fn standby_fault(
    verdict: &VlanVerdict,
    vid: VlanId,
    is_here: impl Fn(&Leg) -> bool,
) -> Option<String> {
    if verdict.state == VlanState::Down {
        return Some(format!("VLAN {vid} is down: {}", verdict.cause_for("it")));
    }
    // Spanning tree opens a blocked port when it is needed.
    let is_unfit =
        |leg: &Leg| leg.is_drained || !leg.state.is_usable() && leg.state != LegState::TreeBlocked;
    let cause = verdict.describe_legs("it", |leg| is_here(leg) && is_unfit(leg))?;
    Some(format!("is no backup for VLAN {vid}: {cause}"))
}

fn static_mac_violation(context: &TraceContext<'_>, loss: &Loss) -> Option<String> {
    let Some(Step::Source { mac, entry, .. }) = context.trace.steps.last() else { return None };
    let (home, port) = (context.bridge_port((*entry)?.bridge_port), context.port(loss.port));
    Some(format!("The source {mac} is static on {home}, and the frame arrives on {port}."))
}

fn not_static(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let (mac, origin) = (context.header()?.source, context.origin()?);
    let (bridge, port) = (&origin.owner, &context.view(loss.port)?.name);
    let flag = if context.trunk(loss.port).is_some() { "vid" } else { "payload-vid" };
    let vid = origin.vid.map_or_default(|vid| format!(" --{flag} {vid}"));
    let inner = origin.inner_vid.map_or_default(|vid| format!(" --inner-vid {vid}"));
    Some(Cause {
        why: format!(
            "{} or bridge {bridge} has `staticMacsOnly`, and the source {mac} has no static entry.",
            context.port(loss.port)
        ),
        fix: format!(
            "If it belongs there, run `sluice fdb add {mac} --bridge {bridge} --port \
             {port}{vid}{inner}`."
        ),
    })
}

fn hairpin(context: &TraceContext<'_>, loss: &Loss) -> Option<String> {
    let port = context.port(loss.port);
    let is_tunnel = port.starts_with('@');
    let rule = match loss.reason {
        DropReason::Hairpin => "a frame never leaves by the port that it came in on",
        _ if is_tunnel => {
            "a frame from a tunnel enters neither a tunnel nor the segment it came from"
        }
        _ => "a frame never returns to the segment that it came from",
    };
    Some(match context.trace.steps.last()? {
        Step::Destination { mac, entry: Some(entry) } => {
            format!("{mac} is on {}, and {rule}.", context.bridge_port(entry.bridge_port))
        }
        Step::Destination { mac, entry: None } => format!("{mac} is both source and destination."),
        _ => {
            format!(
                "Bridge {} has no port for a flood from {port}: {rule}.",
                context.origin()?.owner
            )
        }
    })
}

fn no_destination(context: &TraceContext<'_>) -> Option<Cause> {
    let (bridge, view) = (context.origin()?.owner, &context.site.view);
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

fn too_long(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let size = context.inner().len() - context.header()?.payload_offset();
    let (egress, port) = (loss.egress?, context.port(loss.port));
    if let Route::Local { mtu, .. } = egress {
        let why = format!("The packet has {size} bytes, and the MTU of {port} is {mtu}.");
        return Some(Cause { why, fix: loss.reason.remedy().to_owned() });
    }
    let peer = context.peer(egress)?;
    let fits = usize::from(peer.max_frame()).saturating_sub(HEADER_LEN);
    let whole = if InnerIp::of(context.inner()).is_some_and(|ip| ip.dont_fragment) {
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

fn no_lag_member(context: &TraceContext<'_>, loss: &Loss) -> Option<Cause> {
    let port = context.view(loss.port).filter(|port| !port.members.is_empty())?;
    Some(Cause {
        why: format!("No member of LAG {} is distributing on this host.", port.interface),
        fix: "See `sluice status`, which says why each LAG member is out.".to_owned(),
    })
}

fn no_path(context: &TraceContext<'_>, loss: &Loss) -> Option<String> {
    let peer = context.peer(loss.egress?)?;
    let (name, remote) = (&peer.name, peer.remote);
    let hops =
        peer.paths.iter().map(|path| format!("{} on {}", path.next_hop, context.link(path.link)));
    let hops: Vec<String> = hops.collect();
    Some(if hops.is_empty() {
        format!("No underlay link with carrier, and no route, leads to {name} at {remote}.")
    } else {
        format!("No next hop towards {name} answers ARP or ND: {}.", hops.join(", "))
    })
}

fn unknown_vtep_or_vni(context: &TraceContext<'_>, reason: DropReason) -> Option<String> {
    let (outer, host) = (context.outer()?, &context.site.view.host);
    let (source, vni) = (outer.source, outer.vni);
    let peer = context.site.tables.underlay.peers.iter().find(|peer| peer.remote == source);
    Some(match (reason, peer, bridge_of_vni(context)) {
        (DropReason::VniUnknown, _, None) => format!("No bridge has VNI {vni}."),
        (DropReason::VniUnknown, _, Some(bridge)) => {
            format!("Bridge {bridge}, which has VNI {vni}, has no port on {host}.")
        }
        (_, None, _) => {
            format!("{source} is no host of {host}'s tunnel zones and no external VTEP.")
        }
        (_, Some(peer), Some(bridge))
            if context.site.view.quarantine.excludes(&peer.name, bridge) =>
        {
            format!("{} is left out of bridge {bridge} until it runs a newer revision.", peer.name)
        }
        (_, Some(peer), bridge) => {
            format!("{} takes no part in bridge {}, which has VNI {vni}.", peer.name, bridge?)
        }
    })
}
