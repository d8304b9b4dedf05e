//! The end hosts' traffic, and the tests: no loop, no duplicate, traffic returns, and status is true.

use failover::coverage::{LegState, VlanState};

use super::protocol::{HELLO, State};
use super::switches::EDGE;
use super::watch::Watch;
use super::{DIRECT, Payload, SERVERS, pseudowire};
use crate::checks::{Verdict, describe, has_arrived, no_two_hosts_forward_one_vlan};
use crate::faults::{Class, Kind};
use crate::seeds::run_seeds;
use crate::site::{self, Arbitration, HOSTS, Layout};
use crate::support::MS;
use crate::traffic::{self, BROADCAST, Frame, Sent};
use crate::world::World;

/// The host that has only VMs.
pub(super) const COMPUTE: usize = HOSTS - 1;
const LOCATIONS: [usize; 3] = [SERVERS[0], SERVERS[1], COMPUTE];
/// In milliseconds, on the default timers.
const LONGEST_HOLD_DOWN: u64 = 64_000;

/// The result of trying every path between the end hosts of a VLAN.
pub(super) struct Paths {
    /// A frame that was lost although it had a path.
    pub(super) lost: Option<String>,
    /// The switches whose servers reach the overlay.
    reached: usize,
}

impl World {
    pub(crate) fn send_from_server(&mut self, location: usize, frame: Frame) {
        let switch = SERVERS.iter().position(|at| *at == location).unwrap();
        self.reach_switch(switch, EDGE, Payload::Data(frame));
    }

    /// Sends one frame. Only the first end host of a location talks, so the MACs of the others can go stale.
    pub(super) fn chatter(&mut self) {
        let [source, other] = [(); 2].map(|()| traffic::vms(self.random.pick(&LOCATIONS)).start);
        let (vlan, destination) =
            (self.random.pick(&[0, 1]), if source == other { BROADCAST } else { other });
        self.send(vlan, source, destination);
    }

    /// Sends to each end host of two locations from the other location, and describes a frame that is lost.
    pub(super) fn loss(&mut self, vlan: usize, [one, other]: [usize; 2]) -> Option<String> {
        let first = self.ledger.0.len();
        for (from, to) in [(one, other), (other, one)] {
            for mac in traffic::vms(to) {
                self.send(vlan, traffic::vms(from).start, mac);
            }
        }
        let sent = first..self.ledger.0.len();
        self.run_until(self.now + 2 * MS);
        let lost = self.ledger.0[sent].iter().find(|one| !has_arrived(self, one))?;
        Some(format!("{}; {}", describe(lost), self.entries(vlan, lost.frame.destination)))
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.hosts.iter().all(|host| host.faults.is_empty())
    }

    fn cable_works(&self, switch: usize, port: usize) -> bool {
        let far = if port == DIRECT { Kind::CableFrom(1 - switch) } else { Kind::CableTo(switch) };
        self.is_plugged(switch, port)
            && !self.has(port, &[Kind::CableFrom(switch), far, Kind::Pause])
    }

    pub(crate) fn has_silent_cable(&self, host: usize) -> bool {
        self.has(host, &[0, 1].map(Kind::CableFrom)) || self.has(host, &[0, 1].map(Kind::CableTo))
    }

    fn switches_have_a_path(&self) -> bool {
        let is_end = |at| {
            self.cable_works(at, at) && self.underlay_passes(at, 1 - at) && !self.is_drained(at)
        };
        (0..=DIRECT).any(|port| self.cable_works(0, port) && self.cable_works(1, port))
            || self.plan.layout == Layout::Span && (0..2).all(is_end)
    }

    /// Whether a gateway has a working cable to a switch of the tree. True in the layouts without a tree.
    pub(crate) fn reaches_a_switch(&self, host: usize) -> bool {
        self.plan.tree.is_none() || (0..2).any(|switch| self.cable_works(switch, host))
    }

    fn overlay_has_a_path(&self) -> bool {
        (0..2).any(|host| {
            self.reaches_a_switch(host) && self.has_underlay(host) && !self.is_drained(host)
        })
    }

    /// Whether one trunk of a pseudowire cannot send while the tree blocks the other.
    pub(crate) fn open_trunk_is_mute(&self, vlan: usize) -> bool {
        let is_mute = |at: usize| self.hosts[at].faults == [Kind::CableTo(at)];
        self.plan.layout == Layout::Span
            && (0..2).any(|at| {
                is_mute(at) && self.switches.state(1 - at, 1 - at, vlan) != State::Forwarding
            })
    }

    /// Whether the tree's path between the switches has lost the direction towards the root.
    pub(crate) fn tree_is_misled(&self, vlan: usize) -> bool {
        let root = self.setup().root ^ (vlan & usize::from(self.setup().has_two_trees()));
        let is_open = |port| self.switches.state(1 - root, port, vlan) == State::Forwarding;
        (0..=DIRECT).any(|port| {
            let far =
                if self.plan.layout == Layout::Span && port != DIRECT { 1 - root } else { port };
            is_open(far)
                && self.has(port, &[Kind::CableTo(root), Kind::CableFrom(1 - root)])
                && !self.has(port, &[Kind::CableFrom(root), Kind::CableTo(1 - root)])
        })
    }

    /// Whether a guard blocks a switch port in this VLAN.
    pub(crate) fn is_guarded(&self, vlan: usize) -> bool {
        (0..2).any(|at| self.switches.is_guarded(at, at, vlan))
    }

    pub(super) fn try_paths(&mut self, vlan: usize) -> Paths {
        let is_joined = self.switches_have_a_path();
        let across = self.loss(vlan, SERVERS).filter(|_| is_joined);
        let [one, other] = SERVERS.map(|servers| self.loss(vlan, [servers, COMPUTE]));
        let reached = usize::from(one.is_none()) + usize::from(other.is_none());
        // A VLAN has one forwarder, which may reach only one half of a split network.
        let overlay = if is_joined { one.or(other) } else { one.and(other) };
        Paths { lost: across.or_else(|| overlay.filter(|_| self.overlay_has_a_path())), reached }
    }
}

pub(super) fn status_is_true(
    world: &World,
    vlan: usize,
    &Paths { reached, .. }: &Paths,
) -> Verdict {
    let attached = (0..2).filter(|at| (0..2).any(|host| world.is_plugged(*at, host))).count();
    let is_whole = world.is_whole();
    let is_open = |switch, port| world.switches.state(switch, port, vlan) == State::Forwarding;
    let is_interconnect = world.plan.layout == Layout::Span
        && (0..2).all(|at| is_open(at, at))
        && !(0..2).all(|at| is_open(at, DIRECT));
    for host in
        (0..HOSTS).filter(|host| world.has_quorum(*host) && !world.has(*host, &[Kind::Pause]))
    {
        let Some(process) = &world.hosts[host].process else { continue };
        let coverage = &process.status.coverage;
        let verdict = coverage.verdicts.iter().find(|one| one.vids.contains(site::vids()[vlan]));
        let is_true = verdict.is_some_and(|verdict| match verdict.state {
            VlanState::Redundant => reached >= attached.max(1) && !is_interconnect,
            VlanState::NoBackup => {
                // The evidence for an interconnect can outlast the run.
                let was_interconnect =
                    verdict.legs.iter().any(|leg| leg.state == LegState::Interconnecting);
                let is_redundant = is_whole
                    && world.plan.arbitration == Arbitration::Majority
                    && !world.may_show_withdrawal();
                reached > 0 && (was_interconnect || !is_redundant)
            }
            VlanState::Unknown => world.doubt_excuse().is_some(),
            VlanState::Down => reached < 2,
            VlanState::Duplicated => false,
        });
        if !is_true {
            let said = coverage.summary();
            return Err(format!(
                "untrue: VLAN {vlan} reaches {reached} switches, and h{host} says \"{said}\""
            ));
        }
    }
    Ok(())
}

fn no_frame_loops_or_arrives_twice(world: &World) -> Verdict {
    no_two_hosts_forward_one_vlan(world)?;
    // A cable that returns without a change of carrier joins two forwarding ports until the next hello.
    let silent = || {
        world
            .plan
            .faults
            .iter()
            .filter(|one| matches!(one.kind, Kind::CableFrom(_) | Kind::CableTo(_)))
    };
    let is_rejoined = |at: &u64| {
        silent().filter_map(|one| one.end).any(|end| (end - MS..end + HELLO + 30 * MS).contains(at))
    };
    if let Some(at) = world.switches.foreign_loops.iter().find(|at| !is_rejoined(at)) {
        return Err(format!("loop: the PVST+ frame of a third switch, at {} ms", at / MS));
    }
    for sent @ Sent { at, copies, .. } in &world.ledger.0 {
        match copies.iter().max().unwrap() {
            0 | 1 => {}
            _ if is_rejoined(at) => {}
            // RSTP opens a port so fast that a frame under way may take both the old path and the new.
            2 if world.switches.openings.iter().any(|opened| opened.abs_diff(*at) < MS) => {}
            2 => return Err(format!("duplicate: {}", describe(sent))),
            _ => return Err(format!("loop: {}", describe(sent))),
        }
    }
    Ok(())
}

/// Watches until just before `event`. Then the silent end hosts speak once, so that the event finds entries to spoil.
fn approach(world: &mut World, watch: &mut Watch, event: u64) -> Verdict {
    watch.until(world, event - 100 * MS)?;
    for mac in LOCATIONS.into_iter().flat_map(traffic::vms) {
        for vlan in 0..2 {
            world.send(vlan, mac, BROADCAST);
        }
    }
    Ok(())
}

/// Checks that a site without faults gets back all that was withdrawn, and that status then says so.
fn withdrawals_end(world: &mut World, watch: &mut Watch) -> Verdict {
    if !(world.is_whole() && world.may_show_withdrawal()) {
        return Ok(());
    }
    let limit = world.now + world.plan.scaled(LONGEST_HOLD_DOWN);
    while world.may_show_withdrawal() {
        if world.now > limit {
            return Err("stuck: a withdrawal outlasts its hold-down".to_owned());
        }
        watch.until(world, world.now + HELLO)?;
    }
    watch.until(world, world.now + HELLO)
}

fn run(world: &mut World) -> Verdict {
    let (first, limit) = (world.plan.faults[0], world.plan.tree_limit());
    let watch = &mut Watch::from(first.begin - 150 * MS);
    approach(world, watch, first.begin)?;
    match (world.plan.class, first.end) {
        (Class::Guarded, _) => pseudowire::guard_is_named(world, watch)?,
        (Class::Ring | Class::Span, Some(repair)) => {
            pseudowire::closed_port_is_reported(world, watch, first.begin + limit)?;
            approach(world, watch, repair)?;
            pseudowire::repair_costs_no_time_of_the_tree(world, watch, repair + limit)?;
        }
        _ => {}
    }
    watch.until(world, world.plan.status_settles(world.plan.last_change()) + HELLO)?;
    withdrawals_end(world, watch)
}

fn check(class: Class) {
    run_seeds(class, 2, |world, _| {
        let verdict = run(world);
        // A loop explains whatever else has gone wrong.
        no_frame_loops_or_arrives_twice(world).and(verdict)
    });
}

#[test]
fn r4_tree_through_each_gateway_survives_any_fault() {
    check(Class::Ring);
}

#[test]
fn r4_tree_through_each_gateway_survives_three_faults() {
    check(Class::RingThree);
}

#[test]
fn r4_tree_through_a_pseudowire_survives_any_fault() {
    check(Class::Span);
}

#[test]
fn r4_tree_through_a_pseudowire_survives_three_faults() {
    check(Class::SpanThree);
}

#[test]
fn r4_guard_on_a_switch_port_is_named_and_outlasts_no_repair() {
    check(Class::Guarded);
}
