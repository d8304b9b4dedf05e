//! Implements `GetStatus`: this host's state and conditions, most severe first.

use std::time::Duration;

use bridge_model::compile::PeerTable;
use cluster::api::{health, site_verdict};
use proto::v1;

use super::{duration, timestamp};
use crate::state::conditions::{Condition, ConditionTracker};
use crate::state::interfaces::Interfaces;
use crate::state::peers::{self, PeerState};
use crate::state::ports::PortState;
use crate::state::workers::WorkerView;
use crate::state::{Observed, Reading, Shared, SiteView};
use crate::status::{self, STALLED};

/// Converts a condition to its API message.
pub(crate) fn condition(
    condition: &Condition,
    since: &ConditionTracker,
    now: Duration,
) -> v1::Condition {
    let cause = condition.cause.as_ref().map(|cause| v1::condition::Cause {
        reason: cause.reason.word().to_owned(),
        object: cause.object.clone(),
    });
    v1::Condition {
        severity: status::wire_severity(condition.severity).into(),
        reason: condition.reason.word().to_owned(),
        object: condition.object.clone(),
        message: condition.message.clone(),
        effect: condition.effect.unwrap_or(condition.reason.effect()).to_owned(),
        remedy: condition.remedy.as_deref().unwrap_or(condition.reason.remedy()).to_owned(),
        duration: Some(duration(since.age(now, condition))),
        cause,
        host: None,
        cause_host: condition.cause_host.as_ref().map(ToString::to_string),
    }
}

fn rates(observed: &Observed) -> v1::Rates {
    let rate = |of: fn(&fwd::counters::Accounting) -> u64| {
        observed.window.per_second(|reading: &Reading| of(&reading.total.accounting()))
    };
    v1::Rates {
        received: rate(|a| a.received),
        sent: rate(|a| a.sent),
        dropped: rate(|a| a.dropped),
    }
}

/// Explains the rates of a quiet host, which are mostly its own probes. Says nothing where data dominates.
fn control_note(observed: &Observed) -> Option<String> {
    let rate = |of: fn(&fwd::counters::Accounting) -> u64| {
        observed.window.per_second(|reading: &Reading| of(&reading.total.accounting()))
    };
    let (received, sent) = (rate(|a| a.consumed), rate(|a| a.originated));
    let control = received + sent;
    (control >= 100.0 && control * 2.0 >= rate(|a| a.received + a.sent)).then(|| {
        format!("loop probes and other control frames are {received:.0}/s of RX, {sent:.0}/s of TX")
    })
}

fn worker(
    (at, view): (usize, &WorkerView),
    interfaces: &Interfaces,
    observed: &Observed,
) -> v1::Worker {
    let polled = interfaces.iter().filter(|(_, interface)| interface.workers.contains(&at));
    let cycles = |of: fn(&(u64, u64)) -> u64| {
        observed.window.per_second(|reading| reading.cycles.get(at).map_or(0, of))
    };
    let (busy, all) = (cycles(|(busy, _)| *busy), cycles(|(_, all)| *all));
    let silent = view.silent_for();
    v1::Worker {
        index: view.index,
        cpu: view.cpu,
        interfaces: polled.map(|(_, interface)| interface.name.to_string()).collect(),
        epoch: view.epoch().0,
        revision: view.revision().0,
        busy_ratio: if all > 0.0 { (busy / all).clamp(0.0, 1.0) } else { 0.0 },
        last_seen: Some(duration(silent)),
        stalled: silent >= STALLED,
        poll_gap_max: Some(duration(view.poll_gap_max())),
        isa: view.isa.to_owned(),
    }
}

fn mac_table(shared: &Shared) -> v1::MacTableStatus {
    let learning = shared.learning.lock();
    let statistics = learning.learner.statistics();
    v1::MacTableStatus {
        entries: statistics.entries,
        static_entries: statistics.statics,
        capacity: statistics.capacity,
        memory_octets: statistics.size_bytes,
        refused: learning.refused,
    }
}

/// Counts the tunnel peers. Returns `None` if this host has none.
fn peers(shared: &Shared, site: &SiteView) -> Option<v1::PeerCount> {
    let all = &site.tables.underlay.peers;
    if all.is_empty() {
        return None;
    }
    let seen = shared.protocols.get();
    let is_up = |peer: &&PeerTable| peers::state(site, &seen, peer) == PeerState::Up;
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let smallest = site.tables.fids.iter().filter_map(|fid| fid.tunnel_mtu).min();
    Some(v1::PeerCount {
        total: count(all.len()),
        up: count(all.iter().filter(is_up).count()),
        effective_mtu_min: smallest.unwrap_or_default().into(),
    })
}

/// Counts the underlay links that the site gives this host, whether or not their interfaces exist.
fn underlay_links(site: &SiteView) -> Option<v1::PortCount> {
    let links = site.underlay_links();
    let up = links.iter().filter(|link| site.view.is_up(&link.attachment)).count();
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    (!links.is_empty()).then(|| v1::PortCount { total: count(links.len()), up: count(up) })
}

/// Builds the status of this host.
pub(super) fn status(shared: &Shared) -> v1::Status {
    let now = shared.now();
    // Read the revision first, so that it is no newer than the site and the conditions.
    let applied_revision = shared.programmed().0;
    let site = shared.site();
    let conditions = status::conditions(shared, now);
    let mac_table = mac_table(shared);
    let observed = shared.observed.lock();
    let conditions: Vec<_> =
        conditions.iter().map(|c| condition(c, &observed.since, now)).collect();
    let interfaces = shared.interfaces.all();
    let workers: Vec<_> =
        shared.workers.iter().enumerate().map(|at| worker(at, &interfaces, &observed)).collect();
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let is_up = |state: PortState| matches!(state, PortState::Forwarding | PortState::Standby);
    let up = site.ports.iter().filter(|port| is_up(port.state)).count();
    let mut bridges: Vec<_> =
        site.tables.fids.iter().filter_map(|fid| fid.owner.as_ref()).collect();
    bridges.sort();
    bridges.dedup();
    bridges.retain(|name| site.topology.bridges.contains_key(*name));
    v1::Status {
        health: health(&conditions).into(),
        conditions,
        host: shared.host.name.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        start_time: Some(timestamp(shared.clock.started())),
        uptime: Some(duration(now)),
        revision: site.revision.0,
        applied_revision,
        workers,
        mac_table: Some(mac_table),
        ports: Some(v1::PortCount { total: count(site.ports.len()), up: count(up) }),
        bridge_count: count(bridges.len()),
        vlan_link_count: count(site.topology.vlan_links.len()),
        node_file: shared.host.node_file.clone(),
        site_file: shared.host.site_file.clone(),
        notes: shared.host.notes.iter().cloned().chain(control_note(&observed)).collect(),
        rates: Some(rates(&observed)),
        peers: peers(shared, &site),
        underlay_links: underlay_links(&site),
        vlans: site_verdict(&observed.coverage),
        convergence: observed.convergence.view(),
        pulse_gap_max: observed.cluster.heartbeat_gap_max.map(duration),
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::types::{Epoch, Revision};

    use super::*;
    use crate::state::testing::shared;

    #[test]
    fn applied_revision_waits_for_the_site_file_like_a_change_request() {
        let shared = shared("hosts: [{name: gw-a}]", &[]);
        shared.workers[0].set_running(Epoch(2), Revision(2));

        let copying = status(&shared);
        assert_eq!((copying.workers[0].revision, copying.applied_revision), (2, 1));

        shared.record_programmed(Revision(2));
        assert_eq!(status(&shared).applied_revision, 2);
    }
}
