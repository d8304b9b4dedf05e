//! Drain, undrain and fail-over drill: planned moves of the designated forwarder (DF) role.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::assignment::{Assignments, DfPair, DfTable};
use bridge_model::preflight;
use bridge_model::replicated::{
    Action, Author, Drain, LogVersion, Member, MemberRole, NodeId, Replicated, Vlans,
};
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;
use failover::coverage::{Leg, LegState, VlanState, VlanVerdict};
use failover::member::Failed;
use failover::probing::is_checked;
use failover::{Timing, transit};
use proto::failure::Failure;
use proto::limits::AWAITED_KEY;
use proto::replicated::timestamp;
use proto::v1::drill_failover_request::Target;
use proto::v1::{self, ErrorReason};
use proto::{field, resource};
use tokio::time::Instant;

use super::super::{Backend, verdicts};
use super::rebalance;
use crate::host::{Report, SILENCE};

/// Interval at which a pending drain or drill is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const NOT_READY: &str = "the other hosts have no trunk or no underlay, or have only just come back: see `sluice status` on them";

/// See `GatewayCluster.DrainHost`.
pub(super) async fn drain(
    backend: &dyn Backend,
    author: Author,
    request: &v1::DrainHostRequest,
) -> Result<v1::DrainHostResponse, Failure> {
    let state = backend.read().await?;
    let member = member(backend, &state, &request.name)?;
    if member.role == MemberRole::Witness {
        let why = format!(
            "{} is a witness, which forwards nothing: you can stop it whenever `sluice cluster \
             status` shows that a member may fail",
            member.name
        );
        return Err(Failure::new(ErrorReason::FieldInvalid, why).with("member", &member.name));
    }
    if !request.force {
        let forced = ", or use --force to accept that these VLANs stop";
        release_pseudowires(backend, &state, &member, &author, forced).await?;
        check_redundancy(backend, &state, &member, forced).await?;
    }
    let unforwarded = unforwarded_without(backend, &state, &member);
    let warning = preflight::drain::warning(&state.topology, &member.name)
        .filter(|_| forwarded(backend, &member.name) > 0);
    let before = verdicts::current(backend, &state);
    let moved = before.vlans(|one| {
        one.legs_on(&member.name).any(Leg::passes) && one.survives_without(&member.name)
    });
    let action = Action::Drain { member: member.id, forced: request.force };
    let index = backend.propose(action, author, None).await?.index;
    // Wait until the drain appears in the host's copy of the state, which trails the Raft node's copy and is used for
    // the response.
    let mut states = backend.follow();
    let is_shown = states.wait_for(|state| state.drained.contains_key(&member.id));
    drop(tokio::time::timeout(Timing::BACKUP_READY, is_shown).await);
    let name = &member.name;
    let drain = || backend.state().drained.get(&member.id).map(to_wire);
    if let Some(why) = switchover_obstacle(backend, &state, &member) {
        let note = format!("no host takes over, and {name} forwards until it is stopped: {why}");
        let (forwarded_vlans, notes) = (forwarded(backend, name), vec![note]);
        let name = name.to_string();
        return Ok(v1::DrainHostResponse { name, drain: drain(), forwarded_vlans, notes });
    }
    // An unreachable member cannot report that it has stopped forwarding.
    let is_silent = !is_reachable(backend, &member.name);
    let quiet = async {
        while !(has_no_df_role(&backend.state(), member.id)
            && (is_silent || has_applied(backend, name, index) && forwarded(backend, name) == 0))
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let deadline = Instant::now() + Timing::DRAIN_ANSWER;
    let is_quiet = tokio::time::timeout_at(deadline, quiet).await.is_ok();
    if !is_silent && !has_no_df_role(&state, member.id) {
        // With slow timers, other hosts keep sending to this one for a while. Wait, because the caller may switch it
        // off right after the response.
        tokio::time::sleep_until(deadline.min(Instant::now() + timing(&state).slack)).await;
    }
    let mut notes = Vec::from_iter(warning);
    if is_quiet {
        notes.extend(await_successors(backend, &moved, deadline).await);
        notes.extend(await_announcements(backend, name, deadline).await);
    }
    if member.role == MemberRole::Host {
        notes.push(format!("{name} is not a gateway, so there is nothing to drain; its access ports keep forwarding"));
    } else if !unforwarded.is_empty() {
        notes.push(format!("no host forwards {} now", format_vlans(&unforwarded)));
    }
    if is_silent {
        notes.push(format!(
            "{name} is unreachable: it keeps forwarding with its last known state until it reaches the cluster again"
        ));
    } else if !is_quiet {
        notes.push(format!(
            "{name} still forwards: leave it running until `sluice cluster status` shows no VLAN there"
        ));
    }
    if !is_silent && has_arbiters(&state) && !has_quorum_without(backend, &state, member.id) {
        notes.push(last_arbiter_note(backend, &state, name));
    }
    let forwarded_vlans = if is_quiet { 0 } else { forwarded(backend, name).max(1) };
    Ok(v1::DrainHostResponse { name: name.to_string(), drain: drain(), forwarded_vlans, notes })
}

/// Cuts the pseudowires of `host`, and fails until the other gateway's own trunk passes frames. While BPDUs cross a
/// pseudowire, the tree may keep that trunk blocked.
async fn release_pseudowires(
    backend: &dyn Backend,
    state: &Replicated,
    host: &Member,
    author: &Author,
    or: &str,
) -> Result<(), Failure> {
    let wires = state.topology.pseudowires(&host.name);
    if wires.is_empty()
        || state.drained.contains_key(&host.id)
        || !unforwarded_without(backend, state, host).is_empty()
    {
        return Ok(());
    }
    backend.propose(Action::PrepareDrain(host.id), author.clone(), None).await?;
    let deadline = Instant::now() + Timing::BACKUP_READY;
    loop {
        let coverage = verdicts::current(backend, state);
        let obstacle = wires.iter().find_map(|wire| {
            let verdicts = coverage.verdicts.iter().filter(|one| one.gateway == wire.gateway.name);
            let legs: Vec<&Leg> = verdicts.flat_map(|one| &one.legs).collect();
            Some((wire.gateway, transit::drain_obstacle(wire, &legs)?))
        });
        let Some((gateway, why)) = obstacle else { return Ok(()) };
        if Instant::now() >= deadline {
            let vlans = coverage.vlans(|one| one.gateway == gateway.name);
            let failure = refusal(host, "servers could lose", &vlans, &format!("{why}{or}"));
            return Err(failure.with(AWAITED_KEY, &"spanning tree"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the `moved` VLANs pass again. Returns a note if some do not by the `deadline`.
async fn await_successors(
    backend: &dyn Backend,
    moved: &Vlans,
    deadline: Instant,
) -> Option<String> {
    let is_stopped = |one: &VlanVerdict| {
        let vids = moved.get(&one.gateway);
        (one.state == VlanState::Down || one.legs.iter().any(|it| it.is_drained && it.passes()))
            && vids.is_some_and(|it| !it.intersection(&one.vids).is_empty())
    };
    loop {
        let coverage = verdicts::current(backend, &backend.state());
        let first = coverage.verdicts.iter().find(|one| is_stopped(one))?;
        if Instant::now() >= deadline {
            let vlans = format_vlans(&coverage.vlans(is_stopped));
            return Some(format!("no other gateway passes {vlans} yet: {}", first.cause()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the other hosts have sent their first announcements. Returns a note if one has not by the `deadline`.
async fn await_announcements(
    backend: &dyn Backend,
    drained: &Name,
    deadline: Instant,
) -> Option<String> {
    loop {
        let heard = backend.reports().into_iter().filter(|(_, heard)| heard.age < SILENCE);
        let own = (backend.options().name.clone(), backend.own_report());
        let mut reports = heard.map(|(host, heard)| (host, heard.report)).chain([own]);
        let (host, _) = reports.find(|(host, report)| report.is_announcing && host != drained)?;
        if Instant::now() >= deadline {
            return Some(format!(
                "{host} still announces MACs: leave {drained} running until `sluice events` shows the takeover, so \
                 that silent end hosts stay reachable"
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn last_arbiter_note(backend: &dyn Backend, state: &Replicated, name: &Name) -> String {
    let gateways = || state.members.iter().filter(|one| one.role == MemberRole::Gateway);
    let remedy = if gateways().all(|one| supports_claims(backend, one)) {
        format!("stop sluiced on {name} before you switch it off or unplug it")
    } else {
        format!(
            "leave {name} running until the member that `sluice cluster status` shows as missing is back"
        )
    };
    format!("{remedy}: without it too few arbiters answer, and every lease expires")
}

/// See `GatewayCluster.UndrainHost`.
pub(super) async fn undrain(
    backend: &dyn Backend,
    author: Author,
    request: &v1::UndrainHostRequest,
) -> Result<v1::UndrainHostResponse, Failure> {
    let state = backend.read().await?;
    let member = member(backend, &state, &request.name)?;
    let already = !state.drained.contains_key(&member.id);
    if !already {
        backend.propose(Action::Undrain(member.id), author, None).await?;
    }
    let returning = (!already && is_reachable(backend, &member.name)).then_some(member.id);
    let notes = rebalance::hints(backend, &state, returning);
    Ok(v1::UndrainHostResponse { name: member.name.to_string(), already, notes })
}

/// See `GatewayCluster.DrillFailover`.
pub(super) async fn drill(
    backend: &dyn Backend,
    author: Author,
    request: &v1::DrillFailoverRequest,
) -> Result<v1::DrillFailoverResponse, Failure> {
    let state = backend.read().await?;
    let (host, gateway) = match &request.target {
        Some(Target::Host(host)) => (host.clone(), None),
        Some(Target::Trunk(trunk)) => locate_trunk(&state, trunk)?,
        None => (String::new(), None),
    };
    let member = member(backend, &state, &host)?;
    let carried = verdicts::current(backend, &state).vlans(|one| carries(one, &member));
    if !has_arbiters(&state) && !carried.is_empty() {
        let remedy = "a drill needs three arbiters: join the missing gateway or a witness (`sluice cluster token`)";
        return Err(refusal(&member, "no host would forward", &carried, remedy));
    }
    check_redundancy(backend, &state, &member, "").await?;
    let vlans = designated(&state, member.id, gateway.as_ref());
    // A host that forwards nothing may still be an arbiter on which the other hosts' leases depend.
    let needs_lease =
        |_, line| state.assignments.as_deref().is_some_and(|now| now.needs_lease(line));
    let leased = linked(&state, needs_lease);
    let at_risk = if leased.is_empty() { &vlans } else { &leased };
    if gateway.is_none() && !at_risk.is_empty() && !has_quorum_without(backend, &state, member.id) {
        let remedy = "bring back the member that `sluice cluster status` shows as missing";
        return Err(refusal(&member, "too few arbiters would answer for", at_risk, remedy));
    }
    backend.propose(Action::Drill { member: member.id, gateway }, author, None).await?;
    if vlans.is_empty() {
        // The host forwards no VLANs, so the caller has no takeover to wait for. Wait here instead, so that its next
        // drill does not overlap this one.
        let timing = timing(&state);
        tokio::time::sleep((timing.drill() + timing.lease).min(Timing::DRAIN_ANSWER)).await;
    }
    let vlans = vlans.iter().map(vlans_to_wire).collect();
    Ok(v1::DrillFailoverResponse { host: member.name.to_string(), vlans })
}

/// Returns the host and the gateway bridge of a trunk that is bound to exactly one host.
fn locate_trunk(state: &Replicated, trunk: &str) -> Result<(String, Option<Name>), Failure> {
    let name = field::name("trunk", trunk)?;
    let missing =
        || Failure::new(ErrorReason::ResourceNotFound, format!("trunks/{name} does not exist"));
    let found = state.topology.trunks.get(&name).ok_or_else(missing)?;
    let mut hosts: Vec<&Name> =
        state.topology.links_of_trunk(found).iter().map(|link| &link.host).collect();
    hosts.dedup();
    match hosts[..] {
        [host] => Ok((host.to_string(), Some(found.gateway_bridge.clone()))),
        [] => Err(field::bad("trunk", &format!("trunk {name} is not bound to a host")).into()),
        _ => {
            let hosts: Vec<String> =
                hosts.iter().map(|host| format!("`sluice drill failover {host}`")).collect();
            let why = format!(
                "several hosts share trunk {name}: run the drill on one of them instead, with {}",
                hosts.join(" or ")
            );
            Err(Failure::new(ErrorReason::FieldInvalid, why).with("trunk", &name))
        }
    }
}

/// Looks up a member by name. An empty name means the local member.
fn member(backend: &dyn Backend, state: &Replicated, name: &str) -> Result<Member, Failure> {
    let own = &backend.options().name;
    let name = field::optional_name("name", name)?.unwrap_or_else(|| own.clone());
    state.members.by_name(&name).cloned().ok_or_else(|| {
        let trunk = format!(" (trunks/{name} is a trunk)");
        let trunk = if state.topology.trunks.contains_key(&name) { &trunk } else { "" };
        let message = format!("there is no member {name}{trunk}: see `sluice cluster status`");
        Failure::new(ErrorReason::ResourceNotFound, message).with("member", &name)
    })
}

/// Whether a member is the local one or has reported recently.
fn is_reachable(backend: &dyn Backend, host: &Name) -> bool {
    let is_heard = || backend.reports().get(host).is_some_and(|heard| heard.age < SILENCE);
    *host == backend.options().name || is_heard()
}

/// Returns a host's latest status report, if there is one.
fn report(backend: &dyn Backend, host: &Name) -> Option<Report> {
    if *host == backend.options().name {
        return Some(backend.own_report());
    }
    backend.reports().remove(host).map(|heard| heard.report)
}

/// Whether a host's latest report shows that it has applied the log entry at `index`.
fn has_applied(backend: &dyn Backend, host: &Name, index: u64) -> bool {
    report(backend, host).is_some_and(|report| report.applied >= index)
}

/// Number of VLAN links that a host reports as forwarded, counting only those that other hosts could take over.
fn forwarded(backend: &dyn Backend, host: &Name) -> u32 {
    report(backend, host).and_then(|report| report.forwarded).unwrap_or_default()
}

fn timing(state: &Replicated) -> Timing {
    Timing::of(state.topology.failover_timers())
}

/// Whether the assignment has arbiters, so that hosts can take over from each other.
fn has_arbiters(state: &Replicated) -> bool {
    state.assignments.as_deref().is_some_and(|assignments| assignments.current().has_arbiters())
}

/// Whether a majority of the arbiters is reachable without `member`.
fn has_quorum_without(backend: &dyn Backend, state: &Replicated, member: NodeId) -> bool {
    let is_heard = |arbiter| {
        state.members.get(arbiter).is_some_and(|arbiter| is_reachable(backend, &arbiter.name))
    };
    let arbiters = state.assignments.as_deref().map(|assignments| &assignments.current().arbiters);
    arbiters.is_some_and(|arbiters| {
        arbiters.has_majority(|arbiter| arbiter != member && is_heard(arbiter))
    })
}

/// Whether the member is not, or no longer, the DF of any VLAN in an assignment with arbiters.
fn has_no_df_role(state: &Replicated, member: NodeId) -> bool {
    let designates = |assignments: &Assignments| assignments.current().designates(member);
    !(has_arbiters(state) && state.assignments.as_deref().is_some_and(designates))
}

/// Whether a member is reachable and runs a release that supports claims.
fn supports_claims(backend: &dyn Backend, member: &Member) -> bool {
    let is_recent = |latest: Report| latest.log_version >= LogVersion::V3;
    member.name == backend.options().name
        || is_reachable(backend, &member.name)
            && report(backend, &member.name).is_some_and(is_recent)
}

/// Returns the reason why neither a new assignment nor claims can move a host's VLANs, if any.
fn switchover_obstacle(
    backend: &dyn Backend,
    state: &Replicated,
    host: &Member,
) -> Option<&'static str> {
    let mut heard = state.members.iter().filter(|member| is_reachable(backend, &member.name));
    if has_arbiters(state) {
        None
    } else if state.members.iter().filter(|one| one.role == MemberRole::Gateway).count() < 2 {
        Some("the cluster has no other gateway: add one (`sluice cluster token --join gateway`)")
    } else if !is_reachable(backend, &host.name) {
        Some(
            "it does not answer. If it is off, run `sluice cluster forward-alone` on the other gateway",
        )
    } else if !heard.all(|member| supports_claims(backend, member)) {
        Some("upgrade all members, or add a witness (`sluice cluster token --join witness`)")
    } else {
        None
    }
}

/// Whether `host` is a gateway in service with a trunk for these VLANs.
fn carries(verdict: &VlanVerdict, host: &Member) -> bool {
    host.role == MemberRole::Gateway && verdict.legs_on(&host.name).any(|leg| !leg.is_drained)
}

/// Returns the VLANs that no other reachable host could forward.
fn unforwarded_without(backend: &dyn Backend, state: &Replicated, host: &Member) -> Vlans {
    let can_move = switchover_obstacle(backend, state, host).is_none();
    let is_other = |leg: &Leg| can_move && leg.is_candidate && leg.host != host.name;
    verdicts::current(backend, state)
        .vlans(|one| carries(one, host) && !one.has_trunk_among(is_other))
}

/// Fails if a VLAN would have no forwarder without `host`, because of the configuration or of the other hosts' state.
/// `or` is appended to the remedy in the message.
async fn check_redundancy(
    backend: &dyn Backend,
    state: &Replicated,
    host: &Member,
    or: &str,
) -> Result<(), Failure> {
    let unforwarded = unforwarded_without(backend, state, host);
    if !unforwarded.is_empty() {
        let remedy = switchover_obstacle(backend, state, host).unwrap_or(
            "bring up another gateway with a trunk for these VLANs (`sluice cluster status` shows \
             which hosts are missing or drained)",
        );
        return Err(refusal(host, "no host would forward", &unforwarded, &format!("{remedy}{or}")));
    }
    let timeout = timing(state).vacancy().min(Timing::DRAIN_ANSWER);
    let deadline = Instant::now() + timeout;
    loop {
        let checked = check_successors(backend, state, host, or);
        if checked.is_ok() && !awaits_evidence(backend, state, host) || Instant::now() >= deadline {
            return checked;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether a trunk that would take VLANs of `host` has continuity checks, and no result yet. After a start or a loss of
/// carrier, they need a moment to find that the switch port still listens.
fn awaits_evidence(backend: &dyn Backend, state: &Replicated, host: &Member) -> bool {
    let (coverage, site) = (verdicts::current(backend, state), &state.topology);
    site.gateway_bridges.values().any(|gateway| {
        let verdicts = coverage.of_gateway(&gateway.name).iter();
        let legs = verdicts.flat_map(|one| one.successors(&host.name));
        let trunks = |is_assumed| -> BTreeSet<&Name> {
            let legs = legs.clone().filter(|leg| (leg.state == LegState::Assumed) == is_assumed);
            legs.map(|leg| &leg.trunk).collect()
        };
        trunks(true).difference(&trunks(false)).any(|trunk| is_checked(site, gateway, trunk))
    })
}

/// Fails unless each VLAN that relies on `host` would pass on another gateway, which is also its assigned backup.
fn check_successors(
    backend: &dyn Backend,
    state: &Replicated,
    host: &Member,
    or: &str,
) -> Result<(), Failure> {
    let refuse = |vlans: &Vlans, why: &str| {
        refusal(host, "no other host is ready to forward", vlans, &format!("{why}{or}"))
    };
    let is_exposed = |one: &VlanVerdict| {
        carries(one, host)
            && one.legs_on(&host.name).any(|leg| leg.passes() || leg.is_available())
            && !one.survives_without(&host.name)
    };
    let coverage = verdicts::current(backend, state);
    let Some(first) = coverage.verdicts.iter().find(|one| is_exposed(one)) else {
        let vlans = without_backup(backend, host.id);
        return if vlans.is_empty() { Ok(()) } else { Err(refuse(&vlans, NOT_READY)) };
    };
    let is_lacking = |leg: &Leg| leg.host != host.name && !leg.is_available();
    let why = first.describe_legs(&format!("VLAN {}", first.vids), is_lacking).unwrap_or_default();
    let failure =
        refuse(&coverage.vlans(is_exposed), &format!("{why}; see `sluice status --all-hosts`"));
    let may_open =
        first.legs.iter().any(|leg| is_lacking(leg) && leg.state == LegState::TreeBlocked);
    Err(if may_open { failure.with(AWAITED_KEY, &"spanning tree") } else { failure })
}

fn refusal(host: &Member, what: &str, vlans: &Vlans, remedy: &str) -> Failure {
    let message = format!("without {} {what} {}: {remedy}", host.name, format_vlans(vlans));
    Failure::new(ErrorReason::NoOtherWay, message).with("host", &host.name)
}

/// Formats VLANs for a message, such as `VLANs 100,200-210 of gw`.
fn format_vlans(vlans: &Vlans) -> String {
    let of_gateway = |(gateway, vids): (&Name, &VlanSet)| {
        let noun = if vids.len() == 1 { "VLAN" } else { "VLANs" };
        format!("{noun} {vids} of {gateway}")
    };
    vlans.iter().map(of_gateway).collect::<Vec<_>>().join(" and ")
}

/// Returns the linked VLANs for which the current assignment makes `member` the DF.
fn designated(state: &Replicated, member: NodeId, of: Option<&Name>) -> Vlans {
    let mut vlans = linked(state, |_, line| line.designated == member);
    vlans.retain(|gateway, _| of.is_none_or(|of| of == gateway));
    vlans
}

/// Returns the member's VLANs for which the assignment names no working backup.
fn without_backup(backend: &dyn Backend, member: NodeId) -> Vlans {
    let state = backend.state();
    if !has_arbiters(&state) {
        return Vlans::new();
    }
    let generation = state.assignments.as_deref().map_or_default(Assignments::generation);
    let heard = backend.reports().into_values().filter(|heard| heard.age < SILENCE);
    let reports: Vec<Report> =
        heard.map(|heard| heard.report).chain([backend.own_report()]).collect();
    let failed =
        Failed::default().merge_reports(generation, reports.iter().map(|report| &report.failed));
    linked(&state, |position, line| failed.leaves_unbacked(member, position, line))
}

/// Returns the linked VLANs that satisfy `test`, which gets the index of the VLAN's segment in the assignment and the
/// VLAN's entry.
fn linked(state: &Replicated, test: impl Fn(u16, DfPair) -> bool) -> Vlans {
    let assignment = state.assignments.as_deref().map(Assignments::current);
    let vids = |((gateway, table), position): ((&Name, &DfTable), u16)| {
        let passes = |vid: &_| table.pair(*vid).is_some_and(|line| test(position, line));
        let vids: VlanSet = state.topology.linked_vids(gateway).iter().filter(passes).collect();
        (!vids.is_empty()).then(|| (gateway.clone(), vids))
    };
    let segments = assignment.into_iter().flat_map(|assignment| &assignment.segments);
    segments.zip(0..).filter_map(vids).collect()
}

fn vlans_to_wire((gateway, vids): (&Name, &VlanSet)) -> v1::VlansOfGatewayBridge {
    let (gateway_bridge, vids) = (gateway.to_string(), resource::ranges(vids));
    v1::VlansOfGatewayBridge { gateway_bridge, vids }
}

/// Converts a member's drain state to its API message.
pub(super) fn to_wire(drain: &Drain) -> v1::Drain {
    v1::Drain { since: Some(timestamp(drain.since)), by: drain.by.clone(), forced: drain.forced }
}
