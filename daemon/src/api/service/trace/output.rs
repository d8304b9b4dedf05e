//! Formats a trace for the API: one line per stage, the output copies, and the drops with their causes.

use std::fmt::Write as _;

use bridge_model::catalog::reason::{DropReason, Stage};
use bridge_model::compile::{Domain, PeerTable, ReservedAction};
use bridge_model::text::BitRate;
use bridge_model::topology::{Kind, LinkKey};
use bridge_model::types::{Fid, MacAddr};
use fwd::counters::{PortSlot, Snapshot};
use fwd::trace::{Copy, Entry, Learning, Route, Step, Verdict, Violation};
use proto::v1;
use proto::v1::frame_trace::Verdict as Ending;
use proto::v1::trace_copy::Kind as CopyKind;
use wire::ethernet::{Header, MAX_TAGS};
use wire::text::describe;
use wire::tunnel::VNI_OF_HOSTS;

use super::cause::{self, Loss};
use super::context::{TraceContext, tags};
use super::outer::Outer;
use crate::api::service::counters::since_clear;
use crate::api::service::drops::unknown_vlans;
use crate::state::clock::duration;

/// Maximum number of output copies whose frame bytes are included in the response. Copies sent to other hosts and all
/// remaining copies each have this limit.
const COPIES_WITH_BYTES: usize = 64;
/// Maximum number of dropped copies that are explained.
const DROPS_MAX: usize = 16;

/// Builds the API response for a trace.
pub(super) fn render(context: &TraceContext<'_>) -> v1::FrameTrace {
    let trace = context.trace;
    let mut steps = vec![line("rx", arrival(context))];
    steps.extend(trace.steps.iter().map(|step| stage(context, step)));
    steps.extend(storm(context));
    let (copies, mut ending, consumed_as) = match &trace.verdict {
        Verdict::Send(copies) => (copies.as_slice(), Ending::Forwarded, ""),
        Verdict::Answered(copy) => (std::slice::from_ref(copy), Ending::Answered, ""),
        Verdict::Punt(reason) => (&[][..], Ending::Consumed, reason.name()),
        Verdict::Drop(_) => (&[][..], Ending::Dropped, ""),
    };
    let lost = copies.iter().filter_map(|copy| {
        let reason = *copy.frames.as_ref().err()?;
        Some(Loss { reason, port: copy.port, egress: Some(copy.route) })
    });
    let mut losses: Vec<Loss> = lost.collect();
    if let Verdict::Drop(reason) = trace.verdict {
        mark_drop(context, &mut steps, reason);
        losses.push(Loss { reason, port: trace.port, egress: None });
    } else if !copies.is_empty() && losses.len() == copies.len() {
        ending = Ending::Dropped;
    }
    losses.truncate(DROPS_MAX);
    let counts = if losses.is_empty() { Snapshot::default() } else { since_clear(context.shared) };
    v1::FrameTrace {
        host: context.site.view.host.to_string(),
        revision: context.site.revision.0,
        summary: describe(context.frame),
        frame_length: u32::try_from(context.frame.len()).unwrap_or(u32::MAX),
        steps,
        verdict: ending.into(),
        copies: format_copies(context, copies),
        drops: losses.iter().map(|loss| explain_drop(context, loss, &counts)).collect(),
        consumed_as: consumed_as.to_owned(),
        warnings: warnings(context, copies),
    }
}

/// Describes the VLANs of the frame's bridge that do not pass, unless the frame stays among local access ports. The
/// tables cannot show a fault on a switch.
fn warnings(context: &TraceContext<'_>, copies: &[Copy]) -> Vec<String> {
    let is_access = |slot| context.view(slot).is_some_and(|port| port.kind == Kind::AccessPort);
    let is_local = !copies.is_empty()
        && is_access(context.trace.port)
        && copies.iter().all(|copy| is_access(copy.port));
    let Some(origin) = context.origin().filter(|_| !is_local) else { return Vec::new() };
    let coverage = context.shared.observed.lock().coverage.clone();
    let index = context.site.topology.index();
    let warnings = index.links_of_bridge(&origin.owner).filter_map(|key| {
        let LinkKey { gateway_bridge, vid, .. } = key;
        let verdict = coverage.verdict(gateway_bridge, *vid).filter(|it| !it.state.passes())?;
        let (state, cause) = (verdict.state.word(), verdict.cause_for("it"));
        Some(format!("The verdict on VLAN {vid} of {gateway_bridge} is `{state}`: {cause}."))
    });
    warnings.take(DROPS_MAX).collect()
}

fn line(stage: &str, text: impl Into<String>) -> v1::TraceStep {
    v1::TraceStep { stage: stage.to_owned(), text: text.into(), drop_reason: String::new() }
}

fn arrival(context: &TraceContext<'_>) -> String {
    let mut text = format!("interface {}", context.interface(context.interface));
    if let Some(port) = context.view(context.trace.port) {
        if !port.members.is_empty() {
            _ = write!(text, " of LAG {}", port.interface);
        }
        let owner = if port.kind == Kind::Trunk { "gateway bridge" } else { "bridge" };
        _ = write!(text, ", {} of {owner} {}", port.object(), port.bridge);
    }
    // Warn about a frame above the interface MTU: whether it is received depends on the device and its buffers, not on
    // the tables.
    let size =
        Header::parse(context.frame).map_or(0, |it| context.frame.len() - it.payload_offset());
    let mtu = context.site.view.interface(context.interface).map(|interface| interface.mtu);
    if let Some(mtu) = mtu.filter(|mtu| size > usize::from(*mtu)) {
        _ = write!(
            text,
            "; {size} bytes exceed its MTU of {mtu}, so the frame may not be received"
        );
    }
    text
}

fn stage(context: &TraceContext<'_>, step: &Step) -> v1::TraceStep {
    match step {
        Step::Reserved(action) => line("reserved", reserved(context, *action)),
        Step::Underlay { link } => {
            let outer = context.outer().map_or_default(|outer| format!(": {outer}"));
            line("underlay", format!("link {}{outer}", context.link(*link)))
        }
        Step::FromKernel { link } => {
            line("underlay", format!("from the kernel, for link {}", context.link(*link)))
        }
        Step::ToKernel { copied: None } => line("underlay", "for the kernel"),
        Step::ToKernel { copied: Some(reason) } => {
            line("underlay", format!("for the kernel, with a copy for Sluice ({reason})"))
        }
        Step::Fragment => line("underlay", "a fragment, without the rest of its packet"),
        Step::Reassembled { fragments } => {
            line("underlay", format!("{fragments} fragments are reassembled"))
        }
        Step::Tunnelled { inner, .. } => {
            line("decap", format!("from {}: {}", context.port(context.trace.port), describe(inner)))
        }
        Step::Pseudowire { inner } => {
            let trunk = context.port(context.trace.port);
            line("decap", format!("from {trunk}, by the pseudowire: {}", describe(inner)))
        }
        Step::Classified { fid, popped, .. } => line("classify", class(context, *fid, *popped)),
        Step::LeaseExpired => line("lease", "this host's lease for the trunk has expired"),
        Step::SourceGuard(checked) => line("guard", source_guard(*checked)),
        Step::Isolated => line("guard", "from an isolated port: other isolated ports are left out"),
        Step::RateLimit(limit) => line(
            "limit",
            rate_limit(context, *limit, context.trace.port, DropReason::RateLimitIngress),
        ),
        Step::Source { mac, entry, learning } => {
            line("learn", format!("{mac} {}", source(context, *entry, *learning)))
        }
        Step::Destination { mac, entry: Some(entry) } => {
            line("lookup", format!("{mac} is {}", format_entry(context, *entry)))
        }
        Step::Destination { mac, entry: None } => {
            line("lookup", format!("{mac} is the frame's own source"))
        }
        Step::Redirected => line("lookup", "another gateway forwards this frame: redirect"),
        Step::Answered { owner } => line("suppress", format!("answer in the name of {owner}")),
        Step::RepeatedRequest => {
            line("suppress", "this question was answered lately: ask the owner")
        }
        Step::Floods { destination } => {
            let kind = match flood_limit(*destination) {
                DropReason::StormBroadcast => "broadcast".to_owned(),
                DropReason::StormMulticast => format!("{destination} is multicast"),
                _ => format!("{destination} is unknown"),
            };
            line("lookup", format!("{kind}: flood"))
        }
    }
}

fn reserved(context: &TraceContext<'_>, action: ReservedAction) -> String {
    let address = context.header().map_or(MacAddr::ZERO, |header| header.destination);
    let fate = match action {
        ReservedAction::Drop(_) => String::new(),
        ReservedAction::Consume(reason) => format!(": for the control plane ({reason})"),
        ReservedAction::Relay(_) => ": relay to the other trunks".to_owned(),
    };
    format!("{address} is a reserved address{fate}")
}

fn class(context: &TraceContext<'_>, fid: Fid, popped: usize) -> String {
    let mut text = tags(context.inner(), MAX_TAGS);
    let (Some((domain, _)), Some(origin)) =
        (context.site.numbering.domain_of(fid), context.origin())
    else {
        return text;
    };
    let trunk = context.trunk(context.trace.port);
    let is_untagged = context.header().and_then(|it| it.outer_vid_raw()).is_none_or(|vid| vid == 0);
    if let (Some(_), Some(vid), true) = (trunk, origin.vid, is_untagged) {
        _ = write!(text, ", so native VLAN {vid}");
    }
    if let Domain::Transit(gateway, _) = domain {
        return format!("{text} -> transit between the trunks of gateway bridge {gateway}");
    }
    _ = write!(text, " -> bridge {}", domain.owner());
    if let (Some(trunk), Some(vid)) = (trunk, origin.vid) {
        let gateway_bridge = trunk.gateway_bridge.clone();
        let key = LinkKey { gateway_bridge, vid, inner_vid: origin.inner_vid };
        _ = write!(text, " (vlanLinks/{key})");
    }
    if popped > 0 {
        _ = write!(text, "; pop {}", tags(context.inner(), popped));
    }
    text
}

fn source_guard(checked: Result<(), Violation>) -> String {
    match checked {
        Ok(()) => "the source guard lets it pass".to_owned(),
        Err(violation) => format!("the source guard {}", cause::objection(violation)),
    }
}

fn format_entry(context: &TraceContext<'_>, entry: Entry) -> String {
    let origin = if entry.is_static { "static" } else { "learned" };
    format!("{origin} on {}", context.bridge_port(entry.bridge_port))
}

fn source(context: &TraceContext<'_>, entry: Option<Entry>, learning: Learning) -> String {
    let state = entry.map_or_else(|| "new".to_owned(), |entry| format_entry(context, entry));
    let effect = match learning {
        Learning::Known | Learning::Refused(_) => "",
        Learning::Learned if entry.is_some() => " and would move here",
        Learning::Learned => " and would be learned",
        Learning::Limited => " and is not learned here: a MAC limit is reached",
        Learning::Off => " and is not learned here: learning is off",
        Learning::Pinned => " and flaps: it moves here only when that port is quiet",
        Learning::Redirected => " and is not learned here: another host has redirected the frame",
    };
    format!("is {state}{effect}")
}

/// Returns the storm-control drop reason that applies to a flood to `destination`.
const fn flood_limit(destination: MacAddr) -> DropReason {
    if destination.is_broadcast() {
        DropReason::StormBroadcast
    } else if destination.is_group() {
        DropReason::StormMulticast
    } else {
        DropReason::StormUnknown
    }
}

fn rate(context: &TraceContext<'_>, port: PortSlot, reason: DropReason) -> f64 {
    context.shared.observed.lock().window.per_second(|reading| reading.total.drops(port, reason))
}

/// Warns if storm control is dropping such frames. The workers' token buckets cannot be read, so this uses the drop
/// rate.
fn storm_warning(context: &TraceContext<'_>, port: PortSlot, reason: DropReason) -> Option<String> {
    let rate = rate(context, port, reason).ceil();
    (rate > 0.0).then(|| format!("{reason} drops {rate:.0} such frames a second now"))
}

/// Names a rate limit on the frame's way, and says if `port` is dropping frames for `reason`.
fn rate_limit(
    context: &TraceContext<'_>,
    limit: BitRate,
    port: PortSlot,
    reason: DropReason,
) -> String {
    let mut text = format!("rate limit of {limit}");
    let rate = rate(context, port, reason).ceil();
    if rate > 0.0 {
        _ = write!(text, "; the port drops {rate:.0} frames a second as {reason} now");
    }
    text
}

fn flooded_to(context: &TraceContext<'_>) -> Option<MacAddr> {
    context.trace.steps.iter().find_map(|step| match step {
        Step::Floods { destination } => Some(*destination),
        _ => None,
    })
}

fn storm(context: &TraceContext<'_>) -> Option<v1::TraceStep> {
    let Verdict::Send(_) = context.trace.verdict else { return None };
    let warning = storm_warning(context, context.trace.port, flood_limit(flooded_to(context)?))?;
    Some(line("storm", format!("{warning}; what follows holds if this one passes")))
}

/// Marks the step that drops the frame, adding one if the dropping stage recorded none.
fn mark_drop(context: &TraceContext<'_>, steps: &mut Vec<v1::TraceStep>, reason: DropReason) {
    let last = context.trace.steps.last();
    match reason.stage() {
        Stage::Classify if last != Some(&Step::LeaseExpired) => {
            steps.push(line("classify", tags(context.inner(), MAX_TAGS)));
        }
        Stage::Reserved if !matches!(last, Some(Step::Reserved(_))) => {
            steps.push(line("reserved", reserved(context, ReservedAction::Drop(reason))));
        }
        _ => {}
    }
    if let Some(step) = steps.last_mut() {
        reason.name().clone_into(&mut step.drop_reason);
    }
}

fn format_copies(context: &TraceContext<'_>, copies: &[Copy]) -> Vec<v1::TraceCopy> {
    let (mut to_hosts, mut others) = (0, 0);
    let with_bytes = |copy: &Copy| {
        let mut message = format_copy(context, copy);
        let listed = if message.kind() == CopyKind::Host { &mut to_hosts } else { &mut others };
        if let Ok(frames) = &copy.frames
            && *listed < COPIES_WITH_BYTES
        {
            *listed += 1;
            message.frames = frames.iter().map(|frame| frame.clone().into()).collect();
        }
        message
    };
    copies.iter().map(with_bytes).collect()
}

fn far_end(peer: &PeerTable) -> (CopyKind, String) {
    if peer.remote.is_multicast() {
        (CopyKind::FloodGroup, peer.remote.to_string())
    } else if peer.is_host {
        (CopyKind::Host, peer.name.to_string())
    } else {
        (CopyKind::ExternalVtep, peer.name.to_string())
    }
}

fn format_copy(context: &TraceContext<'_>, copy: &Copy) -> v1::TraceCopy {
    let (kind, peer) = context.peer(copy.route).map_or((CopyKind::Port, String::new()), far_end);
    let port = context.port(copy.port);
    let interface = copy.interface.map_or_default(|id| context.interface(id));
    let frames = copy.frames.as_deref().unwrap_or_default();
    let mut path =
        if kind == CopyKind::FloodGroup { format!("group {peer}") } else { port.clone() };
    if matches!(copy.route, Route::Tunnel { vni: VNI_OF_HOSTS, .. }) {
        _ = write!(path, " through the pseudowire to {peer}");
    }
    if !interface.is_empty() {
        _ = write!(path, " by interface {interface}");
    }
    let lag = context.view(copy.port).filter(|port| !port.members.is_empty());
    if let Some(lag) = lag.map(|port| &port.interface) {
        _ = write!(path, " {} LAG {lag}", if interface.is_empty() { "on" } else { "of" });
    }
    let header = frames.first().and_then(|frame| Header::parse(frame).ok());
    if let Some(header) = header.filter(|_| matches!(kind, CopyKind::Host | CopyKind::ExternalVtep))
    {
        _ = write!(path, " to next hop {}", header.destination);
    }
    let is_flooded = flooded_to(context).is_some();
    let storm = is_flooded.then(|| storm_warning(context, copy.port, DropReason::StormEgress));
    if let Some(warning) = storm.flatten() {
        _ = write!(path, " ({warning})");
    }
    if let Some(limit) = copy.rate_limit {
        _ = write!(
            path,
            " ({})",
            rate_limit(context, limit, copy.port, DropReason::RateLimitEgress)
        );
    }
    v1::TraceCopy {
        kind: kind.into(),
        port,
        peer,
        interface,
        rewrite: rewrite(context, copy.route, frames),
        path,
        frames: Vec::new(),
        drop_reason: copy.frames.as_ref().err().map_or_default(ToString::to_string),
    }
}

fn rewrite(context: &TraceContext<'_>, egress: Route, frames: &[Vec<u8>]) -> String {
    let Some(first) = frames.first() else { return String::new() };
    match egress {
        Route::Local { pushed: 0, .. } => "leaves untagged".to_owned(),
        Route::Local { pushed, .. } => format!("push {}", tags(first, pushed)),
        Route::Tunnel { vni, .. } => {
            let outer = Outer::parse(first, &context.site.tables.underlay);
            let outer = outer.map_or_else(|| format!("VNI {vni}"), |outer| outer.to_string());
            match frames.len() {
                1 => format!("push {outer}"),
                count => format!("push {outer}, in {count} fragments"),
            }
        }
    }
}

fn explain_drop(context: &TraceContext<'_>, loss: &Loss, counts: &Snapshot) -> v1::TraceDrop {
    let Loss { reason, port, .. } = *loss;
    let cause = cause::explain(context, loss);
    let vlan = unknown_vlan(context, loss);
    // The port keeps one sample for all of its unknown VLANs.
    let is_alike = |head: &[u8]| {
        let vid = Header::parse(head).ok().and_then(|header| header.outer_vid_raw());
        vlan.is_none_or(|vlan| vid.map(u32::from) == Some(vlan.vid))
    };
    let last =
        context.shared.observed.lock().samples.get(port, reason).and_then(|(time, sample)| {
            let age = duration(context.shared.now().saturating_sub(*time));
            is_alike(&sample.head).then(|| (describe(&sample.head), age))
        });
    let (last_summary, last_age) = last.unzip();
    v1::TraceDrop {
        reason: reason.name().to_owned(),
        severity: reason.severity().name().to_owned(),
        port: context.port(port),
        why: cause.why,
        fix: cause.fix,
        frames: counts.drops(port, reason),
        frames_per_second: rate(context, port, reason),
        last_summary: last_summary.unwrap_or_default(),
        last_age,
        vlan,
    }
}

/// Returns the `vlan_unknown` drops of the frame's own VLAN, since a trunk may have several unknown VLANs.
fn unknown_vlan(context: &TraceContext<'_>, loss: &Loss) -> Option<v1::UnknownVlan> {
    let trunk = context.trunk(loss.port).filter(|_| loss.reason == DropReason::VlanUnknown)?;
    let vid = context.header()?.outer_vid_raw().filter(|vid| *vid != 0)?.into();
    let counted = unknown_vlans(context.shared, context.site, &trunk.name);
    let none = v1::UnknownVlan { vid, ..Default::default() };
    Some(counted.into_iter().find(|vlan| vlan.vid == vid).unwrap_or(none))
}
