//! Selects the arbiters, and applies the special rules for the first, second and last assignment.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::assignment::{Arbiters, Assignment, Assignments, DfPair, DfTable, TooManyPairs};
use bridge_model::election::forwarders;
use bridge_model::replicated::{MemberRole, NodeId, Replicated};
use bridge_model::topology::{TrunkPort, VlanSet};
use bridge_model::types::{Name, VlanId};

use super::{Candidate, Inputs, final_assignment, propose, unlinked};
use crate::member::Overview;

/// Returns the assignment that should replace the current one, given the site and the members' observed state.
pub(crate) fn next_assignment(
    state: &Replicated,
    overview: &Overview,
) -> Result<Option<Assignment>, TooManyPairs> {
    let old = state.assignments.as_deref().map(Assignments::current);
    let wanted = inputs(state, overview, arbiters(state, overview, old));
    let needed = needed_assignment(state, &wanted)?;
    Ok(match old {
        Some(old) => unlinked::place(&state.topology, &wanted, old, needed),
        None => needed,
    })
}

/// Returns the assignment that a change of the members, trunks or timers calls for. It moves no VID without need.
fn needed_assignment(
    state: &Replicated,
    wanted: &Inputs,
) -> Result<Option<Assignment>, TooManyPairs> {
    let present = state.assignments.as_deref();
    let old = present.map(Assignments::current);
    let has_arbiters = old.is_some_and(Assignment::has_arbiters);
    if wanted.arbiters.iter().next().is_none() {
        return present
            .filter(|_| has_arbiters)
            .map(|present| last_assignment(state, present, wanted))
            .transpose();
    }
    let hosts: BTreeSet<NodeId> =
        wanted.segments.values().flatten().map(|candidate| candidate.host).collect();
    let is_steady = |id: NodeId| wanted.view.get(&id).is_some_and(|view| view.is_steady);
    let is_first = !has_arbiters;
    if is_first && !(hosts.iter().copied().all(is_steady) && wanted.arbiters.iter().all(is_steady))
    {
        // A host that does not know of leases yet forwards without one, so all hosts must be up.
        return Ok(None);
    }
    // Assign no backup until every host has the newest assignment, because a host without it may still forward without
    // a lease.
    let generation = old.map(|old| old.generation);
    let has_it =
        |id: NodeId| is_steady(id) && wanted.view.get(&id).map(|view| view.claimed) >= generation;
    let is_second =
        !is_first && !present.and_then(Assignments::previous).is_some_and(Assignment::has_arbiters);
    if is_second && !hosts.iter().copied().all(has_it) {
        return Ok(None);
    }
    let Some(next) = propose(present, wanted)? else { return Ok(None) };
    // When leases begin, the statically elected DF keeps its VIDs: under the first assignment it forwards without a
    // lease.
    let passed_over = old.map_or_default(|old| old.passed_over.clone());
    let elected = is_first.then(|| forwarders(&state.topology, &passed_over));
    let line = |name: &Name, vid, line: DfPair| {
        let candidates = wanted.segments.get(name).into_iter().flatten();
        let carriers = candidates.filter(|one| one.vids.contains(vid)).map(|one| one.host);
        let carries = |host: NodeId| carriers.clone().any(|carrier| carrier == host);
        let was = old.and_then(|old| old.segments.get(name)?.pair(vid));
        match was.filter(|was| was.is_alone() && !has_it(was.designated)) {
            // Keep the DF: it forwards without a lease and lacks the newest assignment, so nothing would stop it.
            Some(was) if carries(was.designated) => was,
            _ if carriers.clone().all(|carrier| carrier == line.designated) => {
                DfPair::alone(line.designated)
            }
            _ if is_first => {
                let elected = elected.as_ref().and_then(|hosts| hosts.get(&(name, vid)));
                let elected = elected.and_then(|host| state.members.by_name(host));
                let elected = elected.map(|member| member.id).filter(|id| carries(*id));
                DfPair { designated: elected.unwrap_or(line.designated), backup: None }
            }
            _ => line,
        }
    };
    let table = |(name, table): (&Name, &DfTable)| {
        let lines = table.iter().map(|(vid, one)| (vid, line(name, vid, one)));
        // `DfTable::new` cannot fail here, because the number of distinct entries does not grow.
        Some((name.clone(), DfTable::new(lines).ok()?))
    };
    let assignment =
        Assignment { segments: next.segments.iter().filter_map(table).collect(), ..next };
    Ok(old.is_none_or(|old| wanted.needs_new_generation(old, &assignment)).then_some(assignment))
}

fn inputs(state: &Replicated, overview: &Overview, arbiters: Arbiters) -> Inputs {
    let mut view = overview.view.clone();
    for (_, drained) in view.iter_mut().filter(|(id, _)| state.drained.contains_key(*id)) {
        drained.flags.draining = true;
    }
    let (fenced, doubted) = (overview.failed.members.clone(), overview.doubted.clone());
    let failover = state.topology.failover_timers();
    Inputs { arbiters, failover, segments: segments(state), view, fenced, doubted }
}

/// Returns the assignment that ends leases. Two voters cannot tell a dead host from a cut link, so the static election
/// decides again. It skips hosts that are dead, drained or no longer members.
fn last_assignment(
    state: &Replicated,
    present: &Assignments,
    wanted: &Inputs,
) -> Result<Assignment, TooManyPairs> {
    let site = &state.topology;
    let has_part = |host: &Name| {
        let member = state.members.by_name(host).map(|member| member.id);
        let view = member.and_then(|id| wanted.view.get(&id));
        view.is_some_and(|view| view.is_alive && !view.flags.detached && !view.flags.draining)
            && member.is_some_and(|id| !wanted.fenced.contains(&id))
    };
    let trunks = site.trunks.values().flat_map(|trunk| site.links_of_trunk(trunk));
    let hosts: BTreeSet<&Name> = trunks.map(|link| &link.host).collect();
    let passed_over = hosts.into_iter().filter(|host| !has_part(host)).cloned().collect();
    let elected = forwarders(site, &passed_over);
    let holder = |gateway: &Name, vid: VlanId| {
        let member = state.members.by_name(elected.get(&(gateway, vid))?)?;
        Some(member.id)
    };
    Ok(Assignment { passed_over, ..final_assignment(present, wanted, holder)? })
}

/// Selects three arbiters, or five if there are that many voters: live current arbiters first, then steady members.
/// Returns an empty set if there are fewer than three voters.
///
/// Only gateways have the underlay as a second heartbeat path, so they are preferred to witnesses if they can form a
/// majority of the arbiters.
fn arbiters(state: &Replicated, overview: &Overview, old: Option<&Assignment>) -> Arbiters {
    let rank = |id: NodeId| {
        let view = overview.view.get(&id);
        let was = old.is_some_and(|old| old.arbiters.contains(id));
        let follows_log = view.is_some_and(|view| view.is_alive && !view.flags.detached);
        match (was, follows_log, view.is_some_and(|v| v.is_steady)) {
            (true, true, _) => 0,
            (false, _, true) => 1,
            (true, false, _) => 2,
            (false, _, false) => 3,
        }
    };
    let able = state.members.iter().filter(|member| member.role.may_vote());
    let mut able: Vec<(u8, NodeId)> = able.map(|member| (rank(member.id), member.id)).collect();
    able.sort_unstable();
    let count = if able.len() < 5 { 3 } else { 5 };
    let is_live_gateway = |(rank, id): &(u8, NodeId)| {
        *rank <= 1 && state.members.get(*id).is_some_and(|one| one.role == MemberRole::Gateway)
    };
    let majority: Vec<_> =
        able.iter().copied().filter(is_live_gateway).take(count / 2 + 1).collect();
    if majority.len() > count / 2 {
        able.sort_by_key(|one| !majority.contains(one));
    }
    Arbiters::new(able.into_iter().take(count).map(|(_, id)| id)).unwrap_or_default()
}

/// Returns the trunks that could forward, by gateway bridge. A trunk without an allowed list takes every VID, linked or
/// not, so that a new VLAN link needs no new assignment.
pub(crate) fn segments(state: &Replicated) -> BTreeMap<Name, Vec<Candidate>> {
    let site = &state.topology;
    let mut segments: BTreeMap<Name, Vec<Candidate>> = BTreeMap::new();
    for gateway in site.gateway_bridges.values().filter(|gateway| gateway.admin.is_up()) {
        let trunks = site.trunks.values().filter(|trunk| trunk.gateway_bridge == gateway.name);
        let candidates = trunks.flat_map(|trunk| candidates(state, trunk)).collect();
        segments.insert(gateway.name.clone(), without_forced(state, candidates));
    }
    segments
}

/// Restricts a force-drained host to the VIDs that an undrained host also carries, so that it stops forwarding the
/// rest. After a normal drain the host keeps forwarding VIDs that no other host can take.
fn without_forced(state: &Replicated, mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    let is_forced = |one: &Candidate| state.drained.get(&one.host).is_some_and(|one| one.forced);
    if candidates.iter().any(is_forced) {
        let is_free = |one: &&Candidate| !state.drained.contains_key(&one.host);
        let others = candidates.iter().filter(is_free);
        let elsewhere: VlanSet = others.flat_map(|one| one.vids.iter()).collect();
        for one in candidates.iter_mut().filter(|one| is_forced(one)) {
            one.vids = one.vids.iter().filter(|vid| elsewhere.contains(*vid)).collect();
        }
    }
    candidates
}

/// Returns one candidate for a trunk, or, if several hosts share its LAG, one candidate per host, named after the host.
fn candidates(state: &Replicated, trunk: &TrunkPort) -> Vec<Candidate> {
    let links = state.topology.links_of_trunk(trunk).iter();
    let hosts: BTreeSet<&Name> = links.map(|link| &link.host).collect();
    let is_shared = hosts.len() > 1;
    let able = |host: &Name| {
        let member = state.members.by_name(host)?;
        let is_able = trunk.admin.is_up() && member.role == MemberRole::Gateway;
        let name = if is_shared { host } else { &trunk.name };
        let vids = trunk.allowed.clone().unwrap_or_else(VlanSet::all);
        let preferred = trunk.preferred.clone();
        is_able.then(|| Candidate { trunk: name.clone(), host: member.id, vids, preferred })
    };
    hosts.into_iter().filter_map(able).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use crate::heartbeat::Flags;
    use crate::lease::PeerView;
    use bridge_model::assignment::{Generation, Incarnation};
    use bridge_model::replicated::{Drain, Member, Members, WallTime};
    use bridge_model::site;
    use bridge_model::topology::Topology;

    use super::*;

    /// Two gateways with a trunk each, and a witness.
    const SITE: &str = "
hosts: [{name: gw-1}, {name: gw-2}]
gatewayBridges: [{name: gw}]
trunks:
- {name: t1, gatewayBridge: gw, host: gw-1, interface: p0}
- {name: t2, gatewayBridge: gw, host: gw-2, interface: p0}
";

    fn state(roles: &[MemberRole]) -> Replicated {
        let member = |(id, role): (u64, &MemberRole)| Member {
            id: NodeId(id),
            name: format!("gw-{id}").parse().unwrap(),
            role: *role,
            address: String::new(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: id,
        };
        Replicated {
            topology: Arc::new(site::parse("site.yaml", SITE).unwrap()),
            members: Members::new((1..).zip(roles).map(member), []),
            ..Replicated::default()
        }
    }

    /// Returns an overview in which all members are healthy and run generation `claimed`.
    fn overview(members: u64, claimed: u64) -> Overview {
        let flags = Flags { ready: true, hears: true, ..Flags::default() };
        let view = |id| PeerView {
            incarnation: Incarnation(id),
            silence: Duration::ZERO,
            is_steady: true,
            is_alive: true,
            claimed: Generation(claimed),
            flags,
            given_up: BTreeSet::new(),
            unusable: BTreeSet::new(),
            lags: Vec::new(),
        };
        let view = (1..=members).map(|id| (NodeId(id), view(id))).collect();
        Overview { view, is_settled: true, ..Overview::default() }
    }

    fn next_assignment(state: &Replicated, overview: &Overview) -> Option<Assignment> {
        super::next_assignment(state, overview).unwrap()
    }

    fn grant(state: &mut Replicated, assignment: Assignment) {
        let before = state.assignments.as_deref().map(Assignments::current).cloned();
        state.assignments = Some(Arc::new(Assignments::new(assignment, before)));
    }

    fn backups(assignment: &Assignment) -> BTreeSet<Option<NodeId>> {
        assignment.segments.values().flat_map(DfTable::pairs).map(|line| line.backup).collect()
    }

    const TRIO: [MemberRole; 3] = [MemberRole::Gateway, MemberRole::Gateway, MemberRole::Witness];

    #[test]
    fn no_backup_is_assigned_until_every_host_has_the_first_assignment() {
        let mut state = state(&TRIO);
        let first = next_assignment(&state, &overview(3, 0)).unwrap();
        assert!(first.has_arbiters());
        assert_eq!(backups(&first), BTreeSet::from([None]));

        grant(&mut state, first);
        assert_eq!(next_assignment(&state, &overview(3, 0)), None, "they have not got it yet");
        let second = next_assignment(&state, &overview(3, 1)).unwrap();
        assert_eq!(backups(&second), BTreeSet::from([Some(NodeId(1)), Some(NodeId(2))]));

        grant(&mut state, second);
        assert_eq!(next_assignment(&state, &overview(3, 2)), None, "it serves");
    }

    #[test]
    fn first_assignment_keeps_statically_elected_forwarders() {
        for mode in ["lease", "stp-transparent"] {
            let bridges: Vec<_> = (1..=16).map(|vid| format!("{{name: b{vid}}}")).collect();
            let link = |vid| format!("{{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}");
            let links: Vec<_> = (1..=16).map(link).collect();
            let text = SITE.replace("{name: gw}", &format!("{{name: gw, mode: {mode}}}"));
            let text =
                format!("{text}bridges: [{}]\nvlanLinks: [{}]", bridges.join(","), links.join(","));
            let mut state = state(&TRIO);
            state.topology = Arc::new(site::parse("site.yaml", &text).unwrap());
            let before = forwarders(&state.topology, &BTreeSet::new());

            let first = next_assignment(&state, &overview(3, 0)).unwrap();

            assert_eq!(before.len(), 16);
            for ((gateway, vid), host) in before {
                let designated = first.segments[gateway].pair(vid).unwrap().designated;
                assert_eq!(designated, state.members.by_name(host).unwrap().id, "{mode}: {vid}");
            }
        }
    }

    #[test]
    fn changing_timers_makes_one_new_assignment_and_moves_no_vlan() {
        let mut state = state(&TRIO);
        for generation in [0, 1] {
            let assignment = next_assignment(&state, &overview(3, generation)).unwrap();
            grant(&mut state, assignment);
        }
        let slow = format!("{SITE}failover: {{heartbeatInterval: 100ms, multiplier: 10}}");
        state.topology = Arc::new(site::parse("site.yaml", &slow).unwrap());

        let assignment = next_assignment(&state, &overview(3, 2)).unwrap();

        assert_eq!(assignment.failover.lease(), Duration::from_secs(1));
        assert_eq!(assignment.segments, state.assignments.as_ref().unwrap().current().segments);
        grant(&mut state, assignment);
        assert_eq!(next_assignment(&state, &overview(3, 3)), None);
    }

    #[test]
    fn fenced_member_is_readmitted_only_after_it_has_applied_the_assignment() {
        let mut state = state(&TRIO);
        for generation in [0, 1] {
            let assignment = next_assignment(&state, &overview(3, generation)).unwrap();
            grant(&mut state, assignment);
        }
        let mut seen = Overview { doubted: [NodeId(2)].into(), ..overview(3, 2) };
        assert!(next_assignment(&state, &seen).is_some());
        seen.view.get_mut(&NodeId(2)).unwrap().claimed = Generation(1);
        assert_eq!(next_assignment(&state, &seen), None);
    }

    #[test]
    fn leases_begin_only_when_all_gateways_are_up() {
        let state = state(&TRIO);
        let mut overview = overview(3, 0);
        overview.view.remove(&NodeId(2));
        assert_eq!(next_assignment(&state, &overview), None);
    }

    #[test]
    fn host_with_the_only_trunk_needs_no_lease_until_it_learns_of_a_second_trunk() {
        let mut state = state(&TRIO);
        let both = Arc::clone(&state.topology);
        let mut one = Topology::clone(&both);
        one.trunks.retain(|name, _| name.as_str() == "t1");
        state.topology = Arc::new(one);
        let first = next_assignment(&state, &overview(3, 0)).unwrap();
        let lines = |assignment: &Assignment| {
            assignment
                .segments
                .values()
                .flat_map(|table| table.pairs().to_vec())
                .collect::<BTreeSet<_>>()
        };
        let alone = BTreeSet::from([DfPair::alone(NodeId(1))]);
        assert_eq!(lines(&first), alone);
        grant(&mut state, first);
        assert_eq!(next_assignment(&state, &overview(3, 1)), None);

        state.topology = both;
        let mut without = overview(3, 1);
        without.view.remove(&NodeId(1));
        let held = next_assignment(&state, &without);
        assert!(held.is_none_or(|assignment| lines(&assignment) == alone), "it may still forward");
        let shared = next_assignment(&state, &overview(3, 1)).unwrap();
        assert!(shared.has_backups());
    }

    #[test]
    fn two_member_cluster_uses_static_election_instead_of_leases() {
        let two = [MemberRole::Gateway, MemberRole::Gateway];
        assert_eq!(next_assignment(&state(&two), &overview(2, 0)), None);

        let mut three = state(&TRIO);
        let first = next_assignment(&three, &overview(3, 0)).unwrap();
        grant(&mut three, first.clone());
        three.members = state(&two).members;
        let last = next_assignment(&three, &overview(2, 1)).unwrap();
        assert!(!last.has_arbiters() && last.passed_over.is_empty());
        let holders = |assignment: &Assignment| {
            let lines = assignment.segments.values().flat_map(DfTable::iter);
            lines.map(|(vid, line)| (vid, line.designated)).collect::<Vec<_>>()
        };
        assert_eq!(holders(&last), holders(&first), "nothing moves for it");
        grant(&mut three, last);
        assert_eq!(next_assignment(&three, &overview(2, 2)), None);
    }

    /// Returns [`SITE`] with VLANs 1 to 40 linked.
    fn linked() -> Arc<Topology> {
        let each = |line: fn(u16) -> String| (1..=40).map(line).collect::<String>();
        let bridges = each(|vid| format!("- {{name: b{vid}}}\n"));
        let links = each(|vid| format!("- {{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}\n"));
        let text = format!("{SITE}bridges:\n{bridges}vlanLinks:\n{links}");
        Arc::new(site::parse("site.yaml", &text).unwrap())
    }

    /// Returns the distinct DF and backup pairs of VLANs 1 to 40.
    fn lines(assignment: &Assignment) -> BTreeSet<DfPair> {
        let table = &assignment.segments[&"gw".parse::<Name>().unwrap()];
        (1..=40).map(|vid| table.pair(VlanId::new(vid).unwrap()).unwrap()).collect()
    }

    #[test]
    fn static_election_skips_removed_dead_and_drained_hosts_until_arbiters_return() {
        let drain = Drain { since: WallTime(1), by: "x".to_owned(), forced: false };
        for what in ["gone", "dead", "drained"] {
            let mut state = Replicated { topology: linked(), ..state(&TRIO) };
            for generation in [0, 1] {
                let assignment = next_assignment(&state, &overview(3, generation)).unwrap();
                grant(&mut state, assignment);
            }
            let trio = state.members.clone();
            let mut seen = overview(3, 2);
            match what {
                "gone" => {}
                "dead" => drop(seen.view.remove(&NodeId(2))),
                _ => drop(state.drained.insert(NodeId(2), drain.clone())),
            }
            let removed = NodeId(if what == "gone" { 2 } else { 3 });
            let left = trio.iter().filter(|member| member.id != removed).cloned();
            state.members = Members::new(left, [removed]);
            let last = next_assignment(&state, &seen).unwrap();
            assert_eq!(last.passed_over, BTreeSet::from(["gw-2".parse().unwrap()]), "{what}");
            assert_eq!(lines(&last), BTreeSet::from([DfPair::alone(NodeId(1))]), "{what}");
            grant(&mut state, last);

            // With arbiters restored, the DF keeps forwarding, and the other host becomes its backup in the second
            // assignment.
            state.members = trio;
            state.drained.clear();
            let mut expected = DfPair { designated: NodeId(1), backup: None };
            for generation in [3, 4] {
                let assignment = next_assignment(&state, &overview(3, generation)).unwrap();
                assert!(assignment.has_arbiters() && assignment.passed_over.is_empty());
                assert_eq!(lines(&assignment), BTreeSet::from([expected]), "{what}");
                grant(&mut state, assignment);
                expected.backup = Some(NodeId(2));
            }
        }
    }

    #[test]
    fn drain_moves_shared_vlans_and_forced_drain_releases_the_rest() {
        let mut state = state(&TRIO);
        let mut site = Topology::clone(&linked());
        let only = |vids: &[u16]| {
            Some(vids.iter().map(|vid| VlanId::new(*vid).unwrap()).collect::<VlanSet>())
        };
        site.trunks.get_mut(&"t1".parse::<Name>().unwrap()).unwrap().allowed = only(&[10, 20]);
        site.trunks.get_mut(&"t2".parse::<Name>().unwrap()).unwrap().allowed = only(&[10]);
        state.topology = Arc::new(site);
        for generation in [0, 1] {
            let assignment = next_assignment(&state, &overview(3, generation)).unwrap();
            grant(&mut state, assignment);
        }
        let lines = |assignment: &Assignment| {
            let table = &assignment.segments[&"gw".parse::<Name>().unwrap()];
            table.iter().map(|(vid, line)| (vid.get(), line.designated.0)).collect::<Vec<_>>()
        };
        let drain = |forced| Drain { since: WallTime(1), by: "x".to_owned(), forced };

        state.drained.insert(NodeId(1), drain(false));
        let kept = next_assignment(&state, &overview(3, 2));
        let kept = kept.as_ref().unwrap_or_else(|| state.assignments.as_ref().unwrap().current());
        assert_eq!(lines(kept), [(10, 2), (20, 1)]);

        state.drained.insert(NodeId(1), drain(true));
        let moved = next_assignment(&state, &overview(3, 2)).unwrap();
        assert_eq!(lines(&moved), [(10, 2)]);
        assert!(!moved.designates(NodeId(1)) && moved.designates(NodeId(2)));
        grant(&mut state, moved);
        assert_eq!(next_assignment(&state, &overview(3, 3)), None, "nothing moves twice");

        state.drained.clear();
        let back = next_assignment(&state, &overview(3, 3)).unwrap();
        assert_eq!(lines(&back), [(10, 2), (20, 1)], "what moved stays");
    }

    #[test]
    fn draining_forwarder_hands_over_only_to_its_backup() {
        let mut state = Replicated { topology: linked(), ..state(&TRIO) };
        let mut step = |generation, member, change: fn(&mut PeerView)| {
            let mut seen = overview(3, generation);
            change(seen.view.get_mut(&NodeId(member)).unwrap());
            let next = next_assignment(&state, &seen).unwrap();
            grant(&mut state, next.clone());
            let ids = |line: DfPair| (line.designated.0, line.backup.map(|backup| backup.0));
            lines(&next).into_iter().map(ids).collect::<Vec<_>>()
        };
        step(0, 1, |_| ());
        step(1, 1, |_| ());
        assert_eq!(step(2, 1, |own| own.flags.draining = true), [(2, None)]);

        assert_eq!(step(3, 2, |own| own.flags.draining = true), [(2, Some(1))]);
        assert_eq!(step(4, 2, |own| own.flags.draining = true), [(1, None)]);
    }

    #[test]
    fn detached_gateway_keeps_its_vlans_until_a_takeover_is_needed_and_possible() {
        let mut state = Replicated { topology: linked(), ..state(&TRIO) };
        for generation in [0, 1] {
            let assignment = next_assignment(&state, &overview(3, generation)).unwrap();
            grant(&mut state, assignment);
        }
        let next = |state: &Replicated, member, change: fn(&mut PeerView)| {
            let mut seen = overview(3, state.assignments.as_ref().unwrap().generation().0);
            let detached = seen.view.get_mut(&NodeId(1)).unwrap();
            (detached.flags.detached, detached.is_steady) = (true, false);
            seen.doubted.insert(NodeId(1));
            change(seen.view.get_mut(&NodeId(member)).unwrap());
            next_assignment(state, &seen)
        };
        assert_eq!(next(&state, 3, |witness| witness.incarnation.0 += 1), None);
        assert_eq!(next(&state, 2, |other| other.unusable = [0].into()), None);
        assert_eq!(next(&state, 2, |other| other.flags.draining = true), None);

        let repaired = next(&state, 2, |other| other.given_up = [0].into()).unwrap();
        assert_eq!(lines(&repaired), [DfPair { designated: NodeId(2), backup: None }].into());
        assert_eq!(next(&state, 1, |own| own.unusable = [0].into()).as_ref(), Some(&repaired));
        grant(&mut state, repaired);
        assert_eq!(next(&state, 1, |_| ()), None, "it gets no part until it follows the log");
    }

    #[test]
    fn gateways_form_the_arbiter_majority_when_possible() {
        let state = state(&[[MemberRole::Witness; 2], [MemberRole::Gateway; 2]].concat());
        let arbiters = arbiters(&state, &overview(4, 0), None);
        assert_eq!(arbiters.iter().collect::<Vec<_>>(), [1, 3, 4].map(NodeId));
    }

    #[test]
    fn dead_arbiter_is_replaced_by_a_live_voter() {
        let four =
            [MemberRole::Gateway, MemberRole::Gateway, MemberRole::Witness, MemberRole::Witness];
        let state = state(&four);
        let first = next_assignment(&state, &overview(4, 0)).unwrap();
        assert_eq!(first.arbiters.iter().collect::<Vec<_>>(), [1, 2, 3].map(NodeId));

        let mut overview = overview(4, 1);
        overview.view.remove(&NodeId(3));
        let arbiters = arbiters(&state, &overview, Some(&first));
        assert_eq!(arbiters.iter().collect::<Vec<_>>(), [1, 2, 4].map(NodeId));
    }
}
