//! Compares the VLAN status that `sluice status` reports on each member with what the workers forward.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::Name;
use failover::claims::Cause;
use failover::coverage::{self, Coverage, Evidence, FRESH, HOLD, Monitor, Sightings};
use failover::gateway::Host;

use crate::checks::Verdict;
use crate::cluster::ORIGINAL;
use crate::data_plane::DataPlane;
use crate::faults::Kind;
use crate::site::{self, Arbitration, HOSTS, Layout, VOTERS};
use crate::support::MS;
use crate::world::{SimEvent, World};

const INTERVAL: u64 = 250 * MS;

/// The part of a process that evaluates VLAN coverage.
#[derive(Debug, Default)]
pub(crate) struct Status {
    /// The newest report of each member, and when it arrived.
    reports: BTreeMap<Name, (Duration, Sightings)>,
    monitor: Monitor,
    coverage: Coverage,
}

impl DataPlane {
    fn sightings(&self, now: Duration) -> Sightings {
        let plane = coverage::DataPlane {
            host: Host { topology: &self.topology, view: &self.view },
            tables: &self.published.tables,
            failed_over: &self.gateway.failed_over(),
            stalled: &[],
            is_cut_off: self.gateway.is_cut_off(),
        };
        let own =
            plane.forwarded(|slot| self.workers.deadlines.get(slot).is_none_or(|end| now < *end));
        let reached = coverage::trunk_hosts(&self.topology)
            .into_iter()
            .filter(|host| !self.view.peers_down.contains(*host));
        let known =
            self.gateway.peer_claims(now).into_iter().chain([(self.view.host.clone(), own)]);
        reached
            .map(|host| (host.clone(), None))
            .chain(known.map(|(host, vids)| (host, Some(vids))))
            .collect()
    }
}

impl World {
    /// Has each member report to the members that it reaches, and evaluate the reports that it has received.
    pub(crate) fn review_status(&mut self) {
        for host in 0..HOSTS {
            if self.is_running(host) && !self.has(host, &[Kind::Pause]) {
                self.report(host);
                self.evaluate_coverage(host);
            }
        }
        self.at(self.now + INTERVAL, SimEvent::Status);
    }

    fn report(&mut self, host: usize) {
        let (own, name) =
            (self.hosts[host].clock.read(self.now), site::name(self.hosts[host].disk.name));
        let sightings = self.data_plane(host).map(|plane| plane.sightings(own)).unwrap_or_default();
        for to in 0..HOSTS {
            if to == host || host < VOTERS && self.connects(host, to) {
                let now = self.hosts[to].clock.read(self.now);
                let reports = &mut self.hosts[to].process.as_mut().unwrap().status.reports;
                reports.insert(name.clone(), (now, sightings.clone()));
            }
        }
    }

    fn evaluate_coverage(&mut self, host: usize) {
        let host = &mut self.hosts[host];
        let (Some(process), Some(state)) = (&mut host.process, &host.disk.store) else { return };
        let (status, now) = (&mut process.status, host.clock.read(self.now));
        let fresh = status.reports.iter().filter(|(_, (at, _))| now < *at + FRESH);
        let reports: BTreeMap<_, _> =
            fresh.map(|(name, (_, sightings))| (name.clone(), sightings.clone())).collect();
        let voters = || state.members.iter().filter(|member| member.role.may_vote());
        let heard = voters().filter(|member| reports.contains_key(&member.name)).count();
        let may_be_cut_off = state.members.iter().count() == 1 || heard * 2 < voters().count();
        let evidence = Evidence::gather(&state.topology, &reports, may_be_cut_off);
        status.coverage = status.monitor.evaluate(now, &state.topology, evidence);
    }

    /// Describes the first member whose status is wrong. A member that lacks a majority or cannot reach a gateway may
    /// be unable to know; other conditions report that.
    fn wrong_status(&self) -> Option<String> {
        let running =
            (0..HOSTS).filter_map(|host| Some((host, self.hosts[host].process.as_ref()?)));
        for (host, process) in running.filter(|(host, _)| self.has_quorum(*host)) {
            let Coverage { unforwarded, duplicated, evidence } = &process.status.coverage;
            if !duplicated.is_empty() && self.forwarders.split_brains.is_empty() {
                return Some(format!("false alarm: h{host} reports two forwarders"));
            }
            for (vlan, vid) in site::vids().into_iter().enumerate() {
                let has_failed = unforwarded.values().any(|vids| vids.contains(vid));
                let is_seen_working = |one| {
                    self.forwards(one, vlan)
                        && self.has_trunk(one)
                        && self.has_underlay(one)
                        && self.connects(host, one)
                };
                let sees_all = self.plan.layout.gateways().all(|one| self.connects(host, one));
                if self.is_down(vlan) && !has_failed && (sees_all || evidence.unknown.is_empty()) {
                    return Some(format!("unnoticed outage: VLAN {vlan} is OK on h{host}"));
                } else if has_failed && self.plan.layout.gateways().any(is_seen_working) {
                    return Some(format!("false alarm: VLAN {vlan} has failed on h{host}"));
                }
            }
        }
        None
    }
}

/// Checks that a VLAN which stays down is reported, and no other.
pub(crate) fn status_matches_forwarding(world: &mut World) -> Verdict {
    if (0..2).any(|vlan| world.is_down(vlan)) {
        let delay = u64::try_from((FRESH + HOLD).as_nanos()).unwrap() + 4 * INTERVAL;
        world.run_until(world.now.max(world.plan.last_change() + world.plan.scaled(1000) + delay));
    }
    world.wrong_status().map_or(Ok(()), Err)
}

/// Checks that gateways of two clusters both report the conflict if one of them holds leases, and that gateways of one
/// cluster report none.
pub(crate) fn conflicts_are_reported(world: &World) -> Verdict {
    let gateways = || world.plan.layout.gateways().filter(|host| world.is_running(*host));
    // A host booted from an old disk correctly reports a conflict until the log reaches it.
    let is_current = |host| world.has_quorum(host) || !world.plan.has(&[Kind::OldDisk]);
    let is_one_cluster =
        gateways().all(|host| world.cluster_of(host) == Some(ORIGINAL) && is_current(host));
    let is_split = gateways()
        .any(|host| world.cluster_of(host) == Some(ORIGINAL) && world.has_quorum(host))
        && gateways().any(|host| world.cluster_of(host) > Some(ORIGINAL))
        && world.plan.arbitration == Arbitration::Majority
        && world.plan.layout == Layout::Pair;
    for host in gateways() {
        let mut conflicts = world.data_plane(host).unwrap().gateway.claims().conflicts();
        conflicts.retain(|one| one.cause != Cause::Unverified || !world.plan.has(&[Kind::Forgery]));
        match conflicts.first() {
            Some(conflict) if is_one_cluster => {
                return Err(format!("false alarm on h{host}: {conflict}"));
            }
            None if is_split => return Err(format!("unnoticed conflict: h{host} reports none")),
            _ => {}
        }
    }
    Ok(())
}
