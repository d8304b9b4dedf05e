//! Sends frames to every silent host, and holds their loss to the limits of the manual.
//!
//! Lost frames count only while the end hosts that talk reach each other between the same two locations. So the check
//! needs no idea of who forwards, and suits every layout.

use std::collections::BTreeMap;

use super::{SilentHost, talker, vlan_of};
use crate::checks::{Verdict, describe};
use crate::faults::Kind;
use crate::gaps::Bound;
use crate::site::{HOSTS, VTEPS};
use crate::support::MS;
use crate::traffic::{BROADCAST, FABRIC};
use crate::world::World;

/// The frames from one location to a silent host.
#[derive(Debug, Default)]
struct Flow {
    /// When the silent host came to its location.
    since: u64,
    /// The index in the ledger of the newest frame.
    sent: Option<usize>,
    /// The frames between the talkers of the two locations that were sent along with it.
    controls: Vec<(usize, usize)>,
    is_failing: bool,
    /// Since when frames have been lost although the controls arrived.
    stale_since: Option<u64>,
    /// Since when the gateways have had the means to end that without waiting for a repeat.
    curable_since: Option<u64>,
    /// The gateways' announcements may have been lost, or have lacked the silent host.
    was_hindered: bool,
}

#[derive(Debug, Default)]
pub(super) struct Judge {
    /// By MAC and the sender's location.
    flows: BTreeMap<(u8, usize), Flow>,
    violation: Option<String>,
}

impl World {
    /// The locations from which a gateway carries frames to `location`, or can misdirect them.
    fn senders(&self, location: usize) -> Vec<usize> {
        let physical = self.physical_locations();
        let mut senders = physical.to_vec();
        if physical.contains(&location) {
            senders.extend(self.plan.vteps().chain([HOSTS - 1]));
            // The servers of a switch in a tree share one port.
            senders.retain(|from| *from != location || self.plan.tree.is_none());
        } else if self.plan.learning_vteps().contains(&location) {
            senders.push(location);
        }
        senders
    }

    /// Judges the last frame of each flow, and sends the next.
    pub(super) fn try_silent_hosts(&mut self) {
        let mut before = std::mem::take(&mut self.silent.judge.flows);
        for host in self.silent.hosts.clone() {
            for from in self.senders(host.location) {
                let flow = before.remove(&(host.mac, from)).filter(|it| it.since == host.since);
                let was_hindered = self.is_deaf(from, host.since) || self.has_blinked(host.since);
                let mut flow =
                    flow.unwrap_or(Flow { since: host.since, was_hindered, ..Flow::default() });
                self.judge_flow(host, from, &mut flow);
                let (vlan, source) = (vlan_of(host.mac), (talker(from), from));
                flow.sent = Some(self.send_apart(vlan, source, (host.mac, host.location)));
                flow.controls.clear();
                if flow.is_failing {
                    // A misdirected local frame needs a gateway to be put right, too.
                    let far = match host.location {
                        at if at != from => at,
                        FABRIC => HOSTS - 1,
                        _ => FABRIC,
                    };
                    for (one, other) in [(from, far), (far, from)] {
                        for destination in [BROADCAST, talker(other)] {
                            let sent =
                                self.send_apart(vlan, (talker(one), one), (destination, other));
                            flow.controls.push((sent, other));
                        }
                    }
                }
                self.silent.judge.flows.insert((host.mac, from), flow);
            }
        }
    }

    /// Whether the VTEP at a location, or else the switch, misses frames at the time `at`.
    fn is_deaf(&self, location: usize, at: u64) -> bool {
        if VTEPS.contains(&location) {
            at < self.vteps[location - VTEPS.start].deaf_until
        } else {
            at < self.silent.switch_deaf_until
        }
    }

    /// Whether an underlay lost frames at the time `at`, too briefly for BFD to notice.
    fn has_blinked(&self, at: u64) -> bool {
        let mut silent = self.plan.faults.iter().filter(|one| one.kind == Kind::Blackhole);
        let unnoticed =
            |begin, end| (begin..end).contains(&at) && end < begin + self.plan.scaled(300);
        silent.any(|one| one.end.is_some_and(|end| unnoticed(one.begin, end)))
    }

    fn judge_flow(&mut self, host: SilentHost, from: usize, flow: &mut Flow) {
        let Some(index) = flow.sent else { return };
        let has_arrived = |&(index, at): &(usize, usize)| self.ledger.0[index].copies[at] > 0;
        if has_arrived(&(index, host.location)) {
            // An old forwarder's relay hides a stale entry for a while. The sender may also have missed an announcement
            // since this frame.
            let sent = &self.ledger.0[index];
            let was_hindered = flow.was_hindered && sent.is_relayed || self.is_deaf(from, sent.at);
            *flow = Flow { since: flow.since, was_hindered, ..Flow::default() };
            return;
        }
        let (sent, vlan) = (&self.ledger.0[index], vlan_of(host.mac));
        let is_excused = self.is_deaf(from, sent.at)
            || self.is_deaf(host.location, sent.at)
            || self.silent_host_excuse(&host, from).is_some();
        let is_muted = |one| self.forwards(one, vlan) && !self.port_takes(one, vlan);
        flow.was_hindered |= is_excused || self.plan.layout.gateways().any(is_muted);
        if is_excused || !flow.controls.iter().all(has_arrived) || !flow.is_failing {
            (flow.is_failing, flow.stale_since, flow.curable_since) = (true, None, None);
            return;
        }
        let is_curable = match (self.plan.tree.is_some(), flow.was_hindered) {
            (false, false) => true,
            // A gateway cannot tell a stray from a frame that it carries in transit.
            (true, true) if self.physical_locations().contains(&from) => false,
            // A tree may block the way of an announcement for a while.
            (true, _) | (_, true) => self.are_strays_repaired(&host, from),
        };
        flow.stale_since.get_or_insert(sent.at);
        flow.curable_since = is_curable.then(|| flow.curable_since.unwrap_or(sent.at));
        let clocks = [
            (flow.curable_since, Bound::StaleEntry),
            (flow.stale_since, Bound::MissedAnnouncement),
        ];
        let exceeded = clocks.into_iter().find_map(|(since, bound)| {
            Some((since?, self.plan.scaled(bound.ms()))).filter(|(at, limit)| sent.at > at + limit)
        });
        if let Some((since, limit)) = exceeded.filter(|_| self.silent.judge.violation.is_none()) {
            self.silent.judge.violation = Some(format!(
                "stale: {:#x} at location {} is cut off from {} ms for over {} ms: {}; {}",
                host.mac,
                host.location,
                since / MS,
                limit / MS,
                describe(sent),
                self.entries(vlan, host.mac)
            ));
        }
    }

    /// Describes where each table has a MAC.
    pub(crate) fn entries(&self, vlan: usize, mac: u8) -> String {
        let of_host = |host| {
            let at = self.data_plane(host)?.locate(vlan, mac)?;
            Some(format!("h{host} at {} {:?}", at.port, at.vid))
        };
        let vteps = self.vteps.each_ref().map(|vtep| vtep.macs.get(&(vlan, mac)));
        let hosts = (0..HOSTS).filter_map(of_host).collect::<Vec<_>>().join(", ");
        let switches = match self.plan.tree {
            Some(_) => format!("the switches have it at {:?}", self.switches.ports_of(vlan, mac)),
            None => format!("the switch has it at {:?}", self.switch.port_of(vlan, mac)),
        };
        format!("{switches}, the VTEPs at {vteps:?}, {hosts}")
    }

    /// Whether misdirected frames reach a gateway that can tell the forwarder, whose table has the silent host.
    fn are_strays_repaired(&self, host: &SilentHost, from: usize) -> bool {
        let (gateways, vlan) = (|| self.plan.layout.gateways(), host.vlan());
        let hears = |one| {
            self.has_path(one, vlan)
                && !self.has_silent_cable(one)
                && gateways().all(|other| self.connects(one, other))
        };
        // A gateway floods a VTEP's frame for a MAC that it lacks, and sees no stray in it.
        let next =
            from.checked_sub(VTEPS.start).and_then(|at| self.vteps[at].macs.get(&(vlan, host.mac)));
        gateways().all(hears)
            && next.is_none_or(|one| *one >= HOSTS || self.has_right_entry(*one, host))
            && self.sends_to_a_gateway(host, from)
            && gateways().any(|one| self.forwards(one, vlan) && self.has_right_entry(one, host))
    }
}

/// Checks that no silent host has been cut off for too long. The run goes on while one is.
pub(crate) fn silent_hosts_are_reached(world: &mut World) -> Verdict {
    // Three rounds tell a stale entry from a lost path.
    let mut rounds = if world.is_idle() { 4 } else { 0 };
    loop {
        let Judge { flows, violation } = &mut world.silent.judge;
        violation.take().map_or(Ok(()), Err)?;
        if rounds == 0 && flows.values().all(|flow| flow.stale_since.is_none()) {
            return Ok(());
        }
        if world.is_idle() {
            world.try_silent_hosts();
        }
        world.run_until(world.now + 200 * MS);
        rounds = u8::saturating_sub(rounds, 1);
    }
}
