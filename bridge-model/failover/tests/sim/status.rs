//! Compares the VLAN status that `sluice status` reports on each member with what the workers forward.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::Name;
use failover::claims::Cause;
use failover::comparison::Outcome;
use failover::coverage::{
    self, Coverage, Evidence, FRESH, HOLD, LegState, MemberReport, Monitor, Observer, VlanState,
};
use failover::gateway::DeadlineSlot;
use failover::{Host, Vids};

use crate::checks::Verdict;
use crate::cluster::ORIGINAL;
use crate::data_plane::DataPlane;
use crate::faults::{Class, Kind};
use crate::peers::Peers;
use crate::site::{self, Arbitration, HOSTS, Layout};
use crate::support::MS;
use crate::world::{SimEvent, World};

const INTERVAL: u64 = 250 * MS;

/// The part of a process that evaluates VLAN coverage.
#[derive(Debug, Default)]
pub(crate) struct Status {
    /// The newest report of each member, and when it arrived.
    reports: BTreeMap<Name, (Duration, MemberReport)>,
    monitor: Monitor,
    pub(crate) coverage: Coverage,
    pub(crate) peers: Peers,
}

/// The periods in which some member's status is wrong.
#[derive(Debug, Default)]
pub(crate) struct Untruth {
    /// When all members were last right.
    true_at: u64,
    /// When a trunk or VLAN was last withdrawn.
    withdrawn_at: Option<u64>,
    violation: Option<String>,
}

impl DataPlane {
    fn read<T>(&self, read: impl FnOnce(coverage::DataPlane<'_>) -> T) -> T {
        read(coverage::DataPlane {
            host: Host { topology: &self.topology, view: &self.view },
            tables: &self.published.tables,
            failed_over: &self.gateway.failed_over(),
            stalled: &[],
            is_cut_off: self.gateway.is_cut_off() || self.gateway.is_underlay_silent(),
        })
    }

    fn is_open(&self, now: Duration, slot: &DeadlineSlot) -> bool {
        self.workers.deadlines.get(slot).is_none_or(|end| now < *end)
    }

    pub(crate) fn forwarded(&self, now: Duration) -> Vids {
        self.read(|plane| plane.forwarded(|slot| self.is_open(now, slot)))
    }

    fn member_report(&self, now: Duration, compared: &Outcome) -> MemberReport {
        let continuity = self.watch.machine.continuity(now);
        let (trunks, own) = self.read(|plane| {
            let mut trunks = plane.trunks(&continuity, |slot| self.is_open(now, slot));
            plane.mark_peers(&compared.findings, &mut trunks);
            let own = plane.forwarded_on(&trunks);
            (trunks, own)
        });
        let reached = failover::trunk_hosts(&self.topology)
            .into_iter()
            .filter(|host| !self.view.peers_down.contains(*host));
        let sightings = reached
            .map(|host| (host.clone(), None))
            .chain(self.gateway.sightings())
            .chain([(self.view.host.clone(), Some(own))])
            .collect();
        let resigned = self.gateway.claims().resigned();
        let peers = compared.report.clone();
        MemberReport { sightings, trunks: Some(trunks), resigned, lacks_vlans: false, peers }
    }
}

impl World {
    /// Has each member report to the members that it reaches, and evaluate the reports that it has received.
    pub(crate) fn review_status(&mut self) {
        for host in 0..HOSTS {
            if self.is_running(host) && !self.has(host, &[Kind::Pause]) {
                self.compare_peers(host);
                self.report(host);
                self.evaluate_coverage(host);
            }
        }
        let mut views = (0..HOSTS).filter_map(|host| Some(&self.data_plane(host)?.view));
        if views.any(|view| view.withdrawn_trunks.len() + view.withdrawn_vids.len() > 0) {
            self.untruth.withdrawn_at = Some(self.now);
        }
        self.at(self.now + INTERVAL, SimEvent::Status);
        if self.plan.tree.is_none() {
            self.judge_status();
        }
    }

    fn judge_status(&mut self) {
        let since = self.untruth.true_at.max(self.plan.ready());
        let Some(what) = self.wrong_status() else {
            self.untruth.true_at = self.now;
            return;
        };
        // Each event may make status wrong in a new way.
        let events = self.plan.faults.iter().flat_map(|one| [Some(one.begin), one.end]).flatten();
        let since = events.filter(|at| *at <= self.now).fold(since, u64::max);
        if self.now > since + self.plan.longest_gap(since, self.now) + self.status_delay() {
            self.untruth.violation.get_or_insert_with(|| format!("from {} ms: {what}", since / MS));
        }
    }

    /// Whether status may still tell of a withdrawal, which outlasts its fault by the hold-down.
    pub(crate) fn may_show_withdrawal(&self) -> bool {
        self.untruth.withdrawn_at.is_some_and(|at| self.now < at + self.status_delay())
    }

    /// The time that status may lag behind what the gateways know.
    fn status_delay(&self) -> u64 {
        // A second faulty port shows only when the evidence that it received has expired.
        let stale = self.plan.timing().probe_evidence()
            * u32::from(self.plan.class == Class::PortsAndOther);
        u64::try_from((stale + FRESH + HOLD).as_nanos()).unwrap() + 4 * INTERVAL
    }

    fn report(&mut self, host: usize) {
        let (own, name) =
            (self.hosts[host].clock.read(self.now), site::name(self.hosts[host].disk.name));
        let process = self.hosts[host].process.as_ref().unwrap();
        let report = process
            .data_plane
            .as_ref()
            .map_or_default(|plane| plane.member_report(own, &process.status.peers.outcome));
        for to in 0..HOSTS {
            if to == host || self.plan.layout.may_vote(host) && self.connects(host, to) {
                let now = self.hosts[to].clock.read(self.now);
                let reports = &mut self.hosts[to].process.as_mut().unwrap().status.reports;
                reports.insert(name.clone(), (now, report.clone()));
            }
        }
    }

    fn evaluate_coverage(&mut self, host: usize) {
        let host = &mut self.hosts[host];
        let (Some(process), Some(state)) = (&mut host.process, &host.disk.store) else { return };
        let (status, now) = (&mut process.status, host.clock.read(self.now));
        let fresh = status.reports.iter().filter(|(_, (at, _))| now < *at + FRESH);
        let reports: BTreeMap<_, _> =
            fresh.map(|(name, (_, report))| (name.clone(), report.clone())).collect();
        let name = &site::name(host.disk.name);
        let observer = Observer { name, heartbeats: &process.overview, is_out: false };
        let evidence = Evidence::gather(state, observer, reports);
        status.coverage = status.monitor.evaluate(now, state, evidence);
    }

    /// Whether frames of a VLAN would cross a gateway's switch port in both directions.
    pub(crate) fn port_passes(&self, host: usize, vlan: usize) -> bool {
        self.has_trunk(host) && self.port_takes(host, vlan) && self.port_delivers(HOSTS, host, vlan)
    }

    fn loses_frames(&self, vlan: usize) -> bool {
        let passes = |host| self.forwards(host, vlan) && self.has_path(host, vlan);
        self.is_down(vlan) || !self.plan.layout.gateways().any(passes)
    }

    /// Describes the first member whose status is wrong. A member that lacks a majority or cannot reach a gateway may
    /// be unable to know; other conditions report that.
    fn wrong_status(&self) -> Option<String> {
        let running =
            (0..HOSTS).filter_map(|host| Some((host, self.hosts[host].process.as_ref()?)));
        for (host, process) in running.filter(|(host, _)| self.has_quorum(*host)) {
            for vlan in 0..2 {
                if let Some(what) = self.wrong_verdict(host, &process.status.coverage, vlan) {
                    let said = process.status.coverage.summary();
                    return Some(format!("{what} in VLAN {vlan}: h{host} says \"{said}\""));
                }
            }
        }
        self.wrong_health()
    }

    fn wrong_verdict(&self, host: usize, coverage: &Coverage, vlan: usize) -> Option<&'static str> {
        let verdict = coverage.verdicts.iter().find(|one| one.vids.contains(site::vids()[vlan]));
        let Some(verdict) = verdict else { return self.is_down(vlan).then_some("no verdict") };
        let gateways = || self.plan.layout.gateways();
        let sees_all = gateways().all(|one| self.connects(host, one));
        let can_know = sees_all || coverage.evidence.unknown.is_empty();
        let works = |one: &usize| self.has_path(*one, vlan);
        let is_seen_working = gateways()
            .filter(works)
            .any(|one| self.forwards(one, vlan) && self.connects(host, one));
        let is_probed = sees_all && self.is_probed();
        let is_compared = sees_all && gateways().any(|one| self.has_underlay(one));
        let is_backup = |one: &usize| {
            self.has_trunk(*one)
                && !self.is_drained(*one)
                && (!is_probed || works(one))
                && (!is_compared || self.has_underlay(*one))
        };
        let is_last = verdict.legs.iter().all(|leg| leg.passes() || leg.state == LegState::Silent);
        // No excuse covers the word "observed" for a port that loses frames.
        let is_visible = self.loss_excuse(vlan, is_last).is_none()
            || verdict.are_legs_observed()
                && !gateways().any(|one| self.forwards(one, vlan) && self.port_passes(one, vlan));
        match verdict.state {
            VlanState::Down => is_seen_working.then_some("false alarm"),
            VlanState::Duplicated => {
                self.forwarders.split_brains.is_empty().then_some("false alarm")
            }
            _ if self.is_down(vlan) && can_know => Some("unnoticed outage"),
            VlanState::Unknown => {
                let is_whole = sees_all && gateways().all(|one| works(&one));
                (is_whole && is_seen_working && !verdict.is_doubtful()).then_some("needless doubt")
            }
            _ if self.loses_frames(vlan) && is_visible => Some("unnoticed loss"),
            VlanState::Redundant => {
                (gateways().filter(is_backup).count() < 2).then_some("missing backup")
            }
            VlanState::NoBackup => {
                let waits = verdict.cause().contains("none is assigned yet");
                (waits && sees_all).then_some("backup never assigned")
            }
        }
    }
}

/// Checks that every member's verdicts and health match what happens to frames, throughout the run and at its end.
pub(crate) fn status_matches_forwarding(world: &mut World) -> Verdict {
    let delay = world.status_delay();
    let deadline = world.now.max(world.plan.last_change() + world.plan.scaled(1000)) + delay;
    while world.wrong_status().is_some() && world.now < deadline {
        world.run_until(world.now + INTERVAL);
    }
    world.untruth.violation.take().or_else(|| world.wrong_status()).map_or(Ok(()), Err)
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
