//! What every run must satisfy.
//!
//! `SLUICE_SIM_SEEDS` and `SLUICE_SIM_FROM` choose the seeds. `SLUICE_SIM_SEED` runs one, and prints its trace.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::faults::{Class, Kind, Plan, SILENT};
use crate::site::{self, Layout};
use crate::support::{MS, Random};
use crate::traffic::{self, BROADCAST, FABRIC, SERVER, Sent};
use crate::world::World;

type Verdict = Result<(), String>;

fn no_two_hosts_forward_one_vlan(world: &World) -> Verdict {
    world.overlap.as_ref().map_or(Ok(()), |overlap| Err(format!("two forwarders: {overlap}")))
}

fn describe(Sent { frame, at, copies }: &Sent) -> String {
    format!("{frame:?}, sent at {} ms, arrived {copies:?}", at / MS)
}

fn no_frame_arrives_twice(world: &World) -> Verdict {
    let doubled = world.ledger.0.iter().find(|sent| sent.copies.iter().any(|copies| *copies > 1));
    doubled.map_or(Ok(()), |sent| Err(format!("duplicate: {}", describe(sent))))
}

fn has_arrived(world: &World, Sent { frame, copies, .. }: &Sent) -> bool {
    if frame.destination == BROADCAST {
        world.plan.layout.forwarding_hosts().chain([FABRIC]).all(|place| copies[place] > 0)
    } else {
        copies[traffic::place(frame.destination)] > 0
    }
}

fn no_frame_is_lost(world: &World) -> Verdict {
    let lost = world.ledger.0.iter().find(|sent| !has_arrived(world, sent));
    lost.map_or(Ok(()), |sent| Err(format!("loss: {}", describe(sent))))
}

fn every_takeover_is_recorded(world: &World) -> Verdict {
    let moves = || world.moves.iter().filter(|one| one.at >= world.plan.ready());
    let vids = site::vids();
    for one in moves() {
        let made = moves().filter(|other| (other.to, other.vlan) == (one.to, one.vlan)).count();
        let records = world.takeovers.iter().filter(|(host, _)| *host == one.to);
        if records.filter(|(_, record)| record.vids.contains(vids[one.vlan])).count() < made {
            return Err(format!("no record: {one:?}"));
        }
    }
    Ok(())
}

/// A gateway works if it runs, has its trunk, is not drained and reaches a majority. The only gateway needs no majority.
fn works(world: &World, host: usize) -> bool {
    let is_single = world.plan.layout == Layout::Single && !world.hosts[host].needs_lease;
    let is_drained = world.state.drained.contains_key(&site::id(host));
    let has_port = world.has_trunk(host) && !world.has(host, &SILENT);
    has_port && !is_drained && (is_single || world.has_quorum(host))
}

/// With a working gateway, every VLAN has a forwarder. If such a gateway has its underlay too, the server and the VMs
/// reach each other. The server goes first, so that the switch must already know where the VMs are.
fn forwarding_has_returned(world: &mut World) -> Verdict {
    let working: Vec<usize> =
        world.plan.layout.gateways().filter(|host| works(world, *host)).collect();
    for vlan in (0..2).filter(|_| !working.is_empty()) {
        let forwards = |host: usize| {
            world.has_trunk(host) && world.hosts[host].forwards_until[vlan] > world.now
        };
        if !world.plan.layout.gateways().any(forwards) {
            return Err(format!(
                "outage: VLAN {vlan} has no forwarder, although {working:?} could be"
            ));
        }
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
    if !working.iter().any(|host| world.has_underlay(*host)) {
        return Ok(());
    }
    // A host without the log does not know who forwards.
    let is_served = |host: &usize| world.has_underlay(*host) && world.has_quorum(*host);
    let vms: Vec<u8> =
        world.plan.layout.forwarding_hosts().filter(is_served).flat_map(traffic::vms).collect();
    let mut numbers = Vec::new();
    let probes = vms.iter().map(|vm| (SERVER, *vm)).chain(vms.iter().map(|vm| (*vm, SERVER)));
    for (source, destination) in probes {
        for vlan in 0..2 {
            numbers.push(world.ledger.0.len());
            world.send(vlan, source, destination);
        }
        world.run_until(world.now + 2 * MS);
    }
    let lost = numbers
        .iter()
        .map(|number| &world.ledger.0[*number])
        .find(|sent| !has_arrived(world, sent));
    lost.map_or(Ok(()), |sent| Err(format!("unreachable: {}", describe(sent))))
}

/// While at most one switch port is at fault, no other trunk is ever withdrawn.
fn no_working_trunk_is_withdrawn(world: &World) -> Verdict {
    let faults = || world.plan.faults.iter().filter(|fault| SILENT.contains(&fault.kind));
    let wronged = world.withdrawals.iter().find(|host| faults().all(|fault| fault.host != **host));
    wronged.map_or(Ok(()), |host| Err(format!("wrong verdict: the trunk of h{host} is withdrawn")))
}

/// A port that stays silent for long enough has lost its VLANs by then.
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

/// No VLAN has moved, and the host at fault has this condition.
fn nothing_moves_and_a_condition_says_so(world: &World, reason: &str) -> Verdict {
    let (fault, reasons) = (world.plan.faults[0], world.probe_reasons(world.plan.faults[0].host));
    if let Some(moved) = world.moves.iter().find(|one| one.at >= fault.begin) {
        return Err(format!("without evidence: {moved:?}"));
    }
    if reasons.contains(&reason) { Ok(()) } else { Err(format!("no {reason}: {reasons:?}")) }
}

/// What is expected of a site with trunk probes, beyond one forwarder and no duplicate.
fn judge_probes(world: &mut World) -> Verdict {
    if world.plan.class == Class::PortsAndOther {
        return Ok(());
    }
    no_working_trunk_is_withdrawn(world)?;
    match (world.plan.class, world.plan.faults[0].kind) {
        (Class::ProbedTwo, _) => forwarding_has_returned(world),
        (_, Kind::Pruned) => {
            world.run_until(world.now + 3000 * MS);
            nothing_moves_and_a_condition_says_so(world, "VLAN_MISSING")
        }
        (_, Kind::Apart) => nothing_moves_and_a_condition_says_so(world, "TRUNK_PROBES_LOST"),
        (Class::SilentAndQuiet, _) if world.plan.layout == Layout::Pair => {
            nothing_moves_and_a_condition_says_so(world, "TRUNK_PROBES_LOST")
        }
        _ => forwarding_has_returned(world),
    }
}

fn judge(world: &mut World) -> Verdict {
    if world.plan.class == Class::WhileCompiling {
        // Hosts without heartbeats hear of it at their next tick.
        let timing = world.plan.timing();
        let dead = u64::try_from((timing.dead_interval + timing.skew).as_nanos()).unwrap();
        world.run_until(world.plan.faults[0].begin + dead + world.plan.scaled(40));
        forwarding_has_returned(world)?;
    }
    if world.plan.class == Class::Silent {
        a_silent_port_loses_its_vlans_in_time(world)?;
    }
    world.run_until(world.plan.last_change() + world.plan.scaled(4500));
    no_two_hosts_forward_one_vlan(world)?;
    if world.plan.class == Class::Switchover {
        no_frame_is_lost(world)?;
    }
    no_frame_arrives_twice(world)?;
    if world.plan.class.has_probes() {
        return judge_probes(world);
    }
    forwarding_has_returned(world)?;
    let is_restarted = world.plan.faults.iter().any(|fault| fault.kind == Kind::Stop);
    if matches!(world.plan.class, Class::Switchover | Class::Drills) && !is_restarted {
        every_takeover_is_recorded(world)?;
    }
    Ok(())
}

/// Seeds that reach a rare order of events. Every run includes them.
const RARE: [(Class, u64); 17] = [
    (Class::ControllerAndOther, 192),
    (Class::ControllerAndOther, 282),
    (Class::ControllerAndOther, 749),
    (Class::WhileCompiling, 567),
    (Class::WhileCompiling, 14),
    (Class::Process, 887),
    (Class::FlapAfterDrain, 815),
    (Class::Drills, 126),
    (Class::Drills, 130),
    (Class::Drills, 977),
    (Class::Two, 181),
    (Class::Two, 473),
    (Class::Two, 919),
    (Class::Three, 279),
    (Class::SilentAndOther, 179),
    (Class::ProbedTwo, 40),
    (Class::ProbedTwo, 384),
];

fn check(class: Class) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let (shown, from) = (number("SLUICE_SIM_SEED"), number("SLUICE_SIM_FROM").unwrap_or(0));
    let rare = RARE.into_iter().filter(|(of, _)| *of == class).map(|(_, seed)| seed);
    let count = number("SLUICE_SIM_SEEDS").unwrap_or(if class.has_probes() { 2 } else { 6 });
    let seeds: BTreeSet<u64> = match shown {
        Some(seed) => [seed].into(),
        None => (from..from + count).chain(rare).collect(),
    };
    let mut violations = 0;
    for &seed in &seeds {
        let mut random = Random::new(seed << 8 | class as u64);
        let mut world = World::new(Plan::new(class, seed, &mut random), random);
        let verdict = judge(&mut world);
        for (at, line) in world.trace.iter().filter(|_| shown.is_some()) {
            println!("{:>6}.{:03} {line}", at / MS, at % MS / 1000);
        }
        if let Err(violation) = verdict {
            let faults =
                world.plan.faults.iter().map(|one| (one.kind, one.host, one.end.is_some()));
            let (layout, faults) = (world.plan.layout, faults.collect::<Vec<_>>());
            println!("{class:?} seed {seed}: {violation} ({layout:?}, {faults:?})");
            violations += 1;
        }
    }
    println!("{class:?}: {violations} violations in {} seeds", seeds.len());
    assert_eq!(violations, 0, "`./scripts/sim --failover --seed SEED` shows what happened");
}

macro_rules! classes {
    ($($test:ident: $class:ident,)*) => {
        $(#[test]
        fn $test() {
            check(Class::$class);
        })*
    };
}

classes! {
    a_drain_loses_and_duplicates_nothing: Switchover,
    a_process_or_its_heartbeats_may_fail: Process,
    a_trunk_or_the_underlay_may_fail: Link,
    silent_vms_are_reached_when_an_underlay_returns: UnderlayReturns,
    every_drill_ends_with_a_takeover_record: Drills,
    a_trunk_may_flap_just_after_a_drain: FlapAfterDrain,
    the_trunk_of_the_last_gateway_may_flap: LastGateway,
    one_gateway_goes_on_when_all_have_lost_the_underlay: NoUnderlay,
    vlans_leave_a_gateway_without_its_controller_unless_it_is_the_last: NoController,
    a_controller_may_fail_with_any_fault: ControllerAndOther,
    a_host_whose_vlans_were_nobodys_restarts_without_them: Vacancy,
    two_drains_in_a_row_duplicate_nothing: TwoDrains,
    any_two_faults_may_come_at_once: Two,
    any_three_faults_may_come_at_once: Three,
    case_63_a_fail_over_waits_for_no_compile_on_any_host: WhileCompiling,
    any_two_faults_may_come_amid_changes: TwoAmidChanges,
    r8_a_silent_switch_port_fails_over: Silent,
    r8_in_a_quiet_network_only_a_third_trunk_decides: SilentAndQuiet,
    r8_a_missing_vlan_or_a_split_network_is_named_and_moves_nothing: Misconfigured,
    r8_a_silent_switch_port_may_come_with_any_fault: SilentAndOther,
    r8_wrong_verdicts_make_no_second_forwarder: PortsAndOther,
    r8_other_faults_withdraw_no_trunk: ProbedTwo,
}

#[test]
fn every_planted_bug_still_fits_the_source() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for entry in fs::read_dir(root.join("tests/planted")).unwrap() {
        let path = entry.unwrap().path();
        let patch = fs::read_to_string(&path).unwrap();
        let file = patch.lines().find_map(|line| line.strip_prefix("--- a/")).unwrap();
        let hunk = patch.lines().skip_while(|line| !line.starts_with("@@"));
        let before: Vec<&str> = hunk.filter_map(|line| line.strip_prefix([' ', '-'])).collect();
        let source = fs::read_to_string(root.join("../..").join(file)).unwrap();
        assert!(source.contains(&before.join("\n")), "{} needs an update", path.display());
    }
}
