//! The invariants that every simulation run must satisfy.

use std::time::Duration;

use crate::cluster::ORIGINAL;
use crate::faults::{Class, Expectation, Kind, OF_A_PORT, SILENT};
use crate::gaps::Bound;
use crate::site::{self, Bfd, Layout};
use crate::support::MS;
use crate::traffic::{self, BROADCAST, FABRIC, SERVER, Sent};
use crate::world::World;
use crate::{racks, rebalance, silence};

pub(crate) type Verdict = Result<(), String>;

pub(crate) fn no_two_hosts_forward_one_vlan(world: &World) -> Verdict {
    world
        .forwarders
        .overlap
        .as_ref()
        .map_or(Ok(()), |overlap| Err(format!("two forwarders: {overlap}")))
}

pub(crate) fn describe(Sent { frame, at, copies, .. }: &Sent) -> String {
    format!("{frame:?}, sent at {} ms, arrived {copies:?}", at / MS)
}

pub(crate) fn no_frame_arrives_twice(world: &World) -> Verdict {
    let is_excused = |sent: &Sent| {
        world.forwarders.split_brains.iter().any(|time| time.contains(&sent.at))
            || world.duplicate_excuse(sent).is_some()
    };
    let mut doubled =
        world.ledger.0.iter().filter(|sent| sent.copies.iter().any(|copies| *copies > 1));
    let doubled = doubled.find(|sent| !is_excused(sent));
    doubled.map_or(Ok(()), |sent| Err(format!("duplicate: {}", describe(sent))))
}

pub(crate) fn has_arrived(world: &World, Sent { frame, to, copies, .. }: &Sent) -> bool {
    if frame.destination == BROADCAST {
        world.plan.vm_locations().chain([FABRIC]).all(|location| copies[location] > 0)
    } else {
        copies[*to] > 0
    }
}

fn no_frame_is_lost(world: &World) -> Verdict {
    let lost = world.ledger.0.iter().find(|sent| !sent.is_apart && !has_arrived(world, sent));
    lost.map_or(Ok(()), |sent| Err(format!("loss: {}", describe(sent))))
}

fn every_takeover_is_recorded(world: &World) -> Verdict {
    let all = &world.forwarders.moves;
    let moves = || all.iter().filter(|one| one.at >= world.plan.ready());
    let vids = site::vids();
    for one in moves() {
        let made = moves().filter(|other| (other.to, other.vlan) == (one.to, one.vlan));
        let needed = made.clone().filter(|one| world.record_excuse(one).is_none());
        let records = world.takeovers.iter().filter(|(host, _)| *host == one.to);
        let recorded = records.filter(|(_, record)| record.vids.contains(vids[one.vlan])).count();
        let extra = usize::from(world.extra_record_excuse().is_some());
        if !(needed.count()..=made.count() + extra).contains(&recorded) {
            return Err(format!("not one record: {one:?}"));
        }
    }
    Ok(())
}

/// Checks that the record of a takeover from a silent trunk or underlay includes the time that it took to find the fault.
fn gaps_count_from_the_fault(world: &World) -> Verdict {
    let is_silent = world.plan.class == Class::Port
        || world.plan.class == Class::SilentUnderlay && world.plan.bfd != Bfd::All;
    let Some(fault) = world.plan.faults.first().filter(|one| is_silent && one.end.is_none()) else {
        return Ok(());
    };
    let Some(moved) = world.forwarders.moves.iter().find(|one| one.at >= fault.begin) else {
        return Ok(());
    };
    let outage = Duration::from_nanos(moved.at - fault.begin);
    let mut records = world.takeovers.iter().filter(|(_, record)| record.had_failed);
    // Clocks drift, and the news of a lost answer takes a tick.
    let short = records.find(|(_, record)| record.gap < outage * 99 / 100);
    short.map_or(Ok(()), |(_, record)| Err(format!("too short for {outage:?}: {record:?}")))
}

fn is_promised(world: &World, host: usize) -> bool {
    match world.plan.expectation {
        Expectation::Majority => world.cluster_of(host) == Some(ORIGINAL) && world.has_quorum(host),
        Expectation::Survivor => true,
        Expectation::Nothing => false,
    }
}

/// Whether a gateway is [expected to forward](Expectation). The only gateway needs no majority.
fn works(world: &World, host: usize) -> bool {
    let is_single = world.plan.layout == Layout::Single && !world.hosts[host].disk.needs_lease;
    let has_port = world.has_trunk(host) && !world.has(host, &SILENT);
    has_port && !world.is_drained(host) && (is_single || is_promised(world, host))
}

fn vacant_vlan(world: &World) -> Option<usize> {
    let forwards = |host: usize, vlan: usize| {
        world.has_trunk(host) && world.hosts[host].forwards_until[vlan] > world.now
    };
    (0..2).find(|vlan| !world.plan.layout.gateways().any(|host| forwards(host, *vlan)))
}

/// Checks that every VLAN has a forwarder if any gateway works. If such a gateway has its underlay too, the server and
/// the VMs must reach each other. The server sends first, so the switch must already know where the VMs are.
fn forwarding_has_returned(world: &mut World) -> Verdict {
    let working: Vec<usize> =
        world.plan.layout.gateways().filter(|host| works(world, *host)).collect();
    let has_underlay = working.iter().any(|host| world.has_underlay(*host));
    if !working.is_empty() && !has_underlay && vacant_vlan(world).is_some() {
        // They may just have stepped back for a sibling without a majority, which first waits for a lease.
        world.run_until(world.now + world.plan.scaled(Bound::SecondEvent.ms()));
    }
    if let Some(vlan) = vacant_vlan(world).filter(|_| !working.is_empty()) {
        return Err(format!("outage: VLAN {vlan} has no forwarder, although {working:?} could be"));
    }
    let is_forgotten = |host: &usize| world.has(*host, &[Kind::Controller]);
    let forwards =
        |host: &&usize| world.hosts[**host].forwards_until.iter().any(|until| *until > world.now);
    if world.plan.class == Class::NoController
        && !working.iter().all(is_forgotten)
        && let Some(host) = working.iter().filter(forwards).find(|host| is_forgotten(host))
    {
        return Err(format!("black hole: h{host} forwards without its controller"));
    }
    if !has_underlay {
        return Ok(());
    }
    // A host without the log does not know which gateway forwards.
    let is_served = |host: &usize| {
        world.is_external(*host) || world.has_underlay(*host) && is_promised(world, *host)
    };
    let vms: Vec<u8> = world.plan.vm_locations().filter(is_served).flat_map(traffic::vms).collect();
    let mut numbers = Vec::new();
    let probes = vms.iter().map(|vm| (SERVER, *vm)).chain(vms.iter().map(|vm| (*vm, SERVER)));
    let has_path = |vlan: &usize| working.iter().any(|host| world.has_path(*host, *vlan));
    let cannot_move = |vlan| world.looks_split(vlan) || world.looks_like_storm_control();
    let vlans: Vec<usize> = (0..2).filter(|vlan| has_path(vlan) && !cannot_move(*vlan)).collect();
    for (source, destination) in probes {
        for &vlan in &vlans {
            numbers.push(world.send(vlan, source, destination));
        }
        world.run_until(world.now + 2 * MS);
    }
    let lost = numbers
        .iter()
        .map(|number| &world.ledger.0[*number])
        .filter(|sent| world.misplacement_excuse(sent.frame.vlan, sent.frame.destination).is_none())
        .find(|sent| !has_arrived(world, sent));
    lost.map_or(Ok(()), |sent| Err(format!("unreachable: {}", describe(sent))))
}

/// Checks that no healthy trunk is ever withdrawn while at most one switch port is at fault.
fn no_working_trunk_is_withdrawn(world: &World) -> Verdict {
    let faults = || world.plan.faults.iter().filter(|fault| OF_A_PORT.contains(&fault.kind));
    let wronged = world.withdrawals.iter().find(|host| faults().all(|fault| fault.host != **host));
    wronged.map_or(Ok(()), |host| Err(format!("wrong verdict: the trunk of h{host} is withdrawn")))
}

/// Checks that no VLAN moves while some of the forwarder's floods pass storm control, and otherwise only once.
fn a_storm_costs_one_move_at_most(world: &World) -> Verdict {
    let allowed = usize::from(world.plan.has(&[Kind::Storm(100)]));
    let moves = world.forwarders.moves.iter().filter(|one| one.at >= world.plan.ready());
    let needless =
        (0..2).find_map(|vlan| moves.clone().filter(|one| one.vlan == vlan).nth(allowed));
    needless.map_or(Ok(()), |one| Err(format!("needless move: {one:?}")))
}

/// Checks that the VLANs of a silent switch port move to another host within the time limit.
fn a_silent_port_loses_its_vlans_in_time(world: &mut World) -> Verdict {
    let fault = world.plan.faults[0];
    let round = u64::try_from(world.plan.timing().probe_round().as_nanos()).unwrap();
    let limit = fault.begin + 12 * round + world.plan.scaled(100);
    if fault.end.is_some_and(|end| end < limit) {
        return Ok(());
    }
    world.run_until(limit);
    let forwards = |host: usize, vlan: usize| world.hosts[host].forwards_until[vlan] > limit;
    let has_moved = |vlan| (0..site::HOSTS).any(|host| host != fault.host && forwards(host, vlan));
    let late = (0..2).find(|vlan| !has_moved(*vlan));
    late.map_or(Ok(()), |vlan| Err(format!("late: VLAN {vlan} has not left h{}", fault.host)))
}

/// Checks that no VLAN has moved, and that the faulty host reports the condition `reason`.
fn no_vlan_moves_and_condition_is_raised(world: &World, reason: &str) -> Verdict {
    let (fault, reasons) = (world.plan.faults[0], world.probe_reasons(world.plan.faults[0].host));
    if let Some(moved) = world.forwarders.moves.iter().find(|one| one.at >= fault.begin) {
        return Err(format!("without evidence: {moved:?}"));
    }
    if reasons.contains(&reason) { Ok(()) } else { Err(format!("no {reason}: {reasons:?}")) }
}

/// Checks what a site with trunk probes must satisfy beyond a single forwarder and no duplicates.
fn check_probes(world: &mut World) -> Verdict {
    match (world.plan.class, world.plan.faults[0].kind) {
        (Class::ProbedTwo, _) => forwarding_has_returned(world),
        (_, Kind::Apart) => no_vlan_moves_and_condition_is_raised(world, "TRUNK_PROBES_LOST"),
        (Class::SilentAndQuiet, _) if world.plan.layout == Layout::Pair => {
            no_vlan_moves_and_condition_is_raised(world, "TRUNK_PROBES_LOST")
        }
        _ => forwarding_has_returned(world),
    }
}

pub(crate) fn check_run(world: &mut World) -> Verdict {
    if world.plan.class == Class::WhileCompiling {
        // Wait for the dead interval, the skew and one more tick, because hosts without heartbeats learn of the failure
        // only at their next tick.
        let timing = world.plan.timing();
        let dead = u64::try_from((timing.dead_interval + timing.skew).as_nanos()).unwrap();
        world.run_until(world.plan.faults[0].begin + dead + world.plan.scaled(40));
        // A host that has lost its MLAG needs its compile to send its own VMs' frames to another host.
        if world.plan.has(&[Kind::Crash])
            || world.plan.layout != Layout::Mlag && world.plan.has(&[Kind::Trunk])
        {
            forwarding_has_returned(world)?;
        }
        let passes = |host, vlan| world.forwards(host, vlan) && world.has_path(host, vlan);
        if let Some(vlan) = (0..2).find(|vlan| !(0..site::HOSTS).any(|host| passes(host, *vlan))) {
            return Err(format!("late: VLAN {vlan} waits for a compile"));
        }
    }
    if world.plan.class == Class::Silent {
        a_silent_port_loses_its_vlans_in_time(world)?;
    }
    if world.plan.class == Class::Port {
        let fault = world.plan.faults[0];
        let limit = fault.begin + world.plan.scaled(Bound::MissingVlan.ms());
        if fault.end.is_none_or(|end| end > limit) {
            world.run_until(limit);
            forwarding_has_returned(world)?;
        }
    }
    racks::vlans_leave_in_time(world)?;
    crate::peers::vlans_leave_a_lost_controller_in_time(world)?;
    if world.plan.class == Class::SilentUnderlay {
        silence::vlans_move_in_time(world)?;
    }
    // Recompute the end time in a loop, because a trigger may add faults during the run.
    while let Some(end) = Some(world.plan.end()).filter(|end| world.now < *end) {
        world.run_until(end);
    }
    while world.plan.class == Class::PortsAndOther && world.has_open_gap() {
        world.run_until(world.now + 500 * MS);
    }
    no_two_hosts_forward_one_vlan(world)?;
    if matches!(world.plan.class, Class::Switchover | Class::NoManagement | Class::Forgery) {
        no_frame_is_lost(world)?;
    }
    no_frame_arrives_twice(world)?;
    if world.plan.class == Class::Rebalance {
        rebalance::vlans_are_spread_without_loss(world)?;
    }
    world.gaps.violation.take().map_or(Ok(()), Err)?;
    if world.plan.class == Class::Storm {
        a_storm_costs_one_move_at_most(world)?;
        return forwarding_has_returned(world);
    }
    silence::nothing_moves_without_cause(world)?;
    crate::peers::vlans_move_only_to_a_better_gateway(world)?;
    if world.plan.class != Class::PortsAndOther && !world.plan.may_blame_the_third() {
        no_working_trunk_is_withdrawn(world)?;
    }
    gaps_count_from_the_fault(world)?;
    if world.plan.class.has_probes() {
        return check_probes(world);
    }
    forwarding_has_returned(world)?;
    let is_restarted = world.plan.faults.iter().any(|fault| fault.kind == Kind::Stop);
    if matches!(
        world.plan.class,
        Class::Switchover | Class::Drills | Class::FlapAfterDrain | Class::Vacancy
    ) && !is_restarted
    {
        every_takeover_is_recorded(world)?;
    }
    Ok(())
}
