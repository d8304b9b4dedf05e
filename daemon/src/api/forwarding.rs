//! Tells the cluster which VLANs the workers forward, which links are ready, and which gateways this host can reach.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use bridge_model::compile::PeerTable;
use bridge_model::topology::LinkKey;
use bridge_model::types::{InterfaceId, Name};
use cluster::host::Cluster;
use failover::Host;
use failover::Vids;
use failover::coverage::{DataPlane, FRESH, Sightings};
use failover::readiness::{Examiner, HostLinks};
use failover::trunk_hosts;
use wire::bfd::State;

use crate::drivers::failover::LeaseKeeper;
use crate::state::Shared;
use crate::state::peers::{self, PeerState};
use crate::state::workers::WorkerView;
use crate::status::STALLED;
use crate::status::vteps::stale_vnis;

/// Time between two samples.
const INTERVAL: Duration = Duration::from_millis(250);

/// Samples until the future is dropped. A stale sample would hide an outage, so the sampler has its own thread and
/// never waits for a compile or a status reader, which a stalled worker can block.
pub async fn report(cluster: Cluster, shared: Arc<Shared>, keeper: Arc<LeaseKeeper>) {
    let (_running, stopped) = mpsc::channel::<()>();
    let sampler = tokio::task::spawn_blocking(move || {
        let (mut continuity, mut stale) = (BTreeMap::new(), Vec::new());
        loop {
            if let Some(mut observed) = shared.observed.try_lock_for(INTERVAL) {
                observed.coverage = cluster.coverage();
                continuity.clone_from(&observed.continuity);
                let site = shared.site();
                stale = stale_vnis(&site, &observed, shared.now())
                    .map(|it| it.bridge.clone())
                    .collect();
            }
            let (own, trunks) = with_data_plane(&shared, &keeper, |plane| {
                let mut trunks = plane.trunks(&continuity, |slot| keeper.is_open(slot));
                plane.mark_stale_vnis(&stale, &mut trunks);
                (plane.forwarded_on(&trunks), trunks)
            });
            cluster.report_sightings(sightings(&cluster, &shared, &keeper, &own), trunks);
            if stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                break;
            }
        }
    });
    // The panic hook has already reported any panic in the sampler.
    drop(sampler.await);
}

/// The linked VLANs that the workers forward at this instant.
pub(super) fn vlans(shared: &Shared, keeper: &LeaseKeeper) -> Vids {
    with_data_plane(shared, keeper, |plane| plane.forwarded(|slot| keeper.is_open(slot)))
}

/// The state of these VLAN links at this instant.
pub(super) fn examine_links(shared: &Shared, keeper: &LeaseKeeper, keys: &[LinkKey]) -> HostLinks {
    // Read the revision first, so that it is no newer than the tables.
    let revision = shared.programmed();
    let is_controller_down = shared.fabric.is_down.load(Ordering::Relaxed);
    let seen = shared.protocols.get();
    let continuity = &shared.observed.lock().continuity.clone();
    let links = with_data_plane(shared, keeper, |plane| {
        let is_up = |peer: &PeerTable| peers::state(plane.host.view, &seen, peer) == PeerState::Up;
        Examiner { plane, continuity, is_controller_down }.examine(
            keys,
            |slot| keeper.is_open(slot),
            is_up,
        )
    });
    HostLinks { revision, links }
}

fn with_data_plane<T>(
    shared: &Shared,
    keeper: &LeaseKeeper,
    read: impl FnOnce(DataPlane<'_>) -> T,
) -> T {
    let site = shared.site();
    let (failed_over, is_cut_off) = keeper.with_gateway(|gateway| {
        (gateway.failed_over(), gateway.is_cut_off() || gateway.is_underlay_silent())
    });
    let plane = DataPlane {
        host: Host { topology: &site.topology, view: &site.view },
        tables: &site.tables,
        failed_over: &failed_over,
        stalled: &stalled_interfaces(shared),
        is_cut_off,
    };
    read(plane)
}

/// Returns the number of VLAN links that the workers forward.
pub(super) fn link_count(shared: &Shared, keeper: &LeaseKeeper) -> u32 {
    let (vlans, index) = (vlans(shared, keeper), shared.site().topology.index());
    let count: usize = vlans.iter().map(|(gateway, vids)| index.link_count(gateway, vids)).sum();
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn stalled_interfaces(shared: &Shared) -> Vec<InterfaceId> {
    let (now, interfaces) = (rte_rs::ticks(), shared.interfaces.all());
    let is_stalled = |worker: &WorkerView| {
        worker.time_of(now.saturating_sub(worker.last_iteration())) >= STALLED
    };
    let stalled = shared.workers.iter().enumerate().filter(|(_, worker)| is_stalled(worker));
    let polled = stalled
        .flat_map(|(at, _)| interfaces.iter().filter(move |(_, one)| one.workers.contains(&at)));
    polled.map(|(id, _)| id).collect()
}

fn sightings(cluster: &Cluster, shared: &Shared, keeper: &LeaseKeeper, own: &Vids) -> Sightings {
    let (state, protocols) = (cluster.state(), shared.protocols.get());
    let has_reported = |host: &Name| {
        let heard = state.members.by_name(host).and_then(|member| cluster.report_of(member));
        heard.is_some_and(|heard| heard.age < FRESH)
    };
    let answers_bfd = |host: &Name| {
        let session = protocols.peer(host).and_then(|peer| peer.bfd.as_ref());
        session.is_some_and(|session| session.state == State::Up)
    };
    let (mut sightings, mut claims) = (Sightings::new(), keeper.peer_claims());
    for host in trunk_hosts(&state.topology) {
        if *host == shared.host.name {
            sightings.insert(host.clone(), Some(own.clone()));
        } else if has_reported(host) {
            // The peer's report is more exact than its claims, which ignore stalls and blocked VLANs.
            sightings.insert(host.clone(), None);
        } else if claims.contains_key(host) || answers_bfd(host) {
            sightings.insert(host.clone(), claims.remove(host));
        }
    }
    sightings
}
