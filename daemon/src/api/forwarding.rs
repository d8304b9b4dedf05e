//! Tells the cluster which VLANs the workers forward, which links are ready, and which peers this host reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use bridge_model::compile::PeerTable;
use bridge_model::topology::LinkKey;
use bridge_model::types::{InterfaceId, Name};
use cluster::host::{Cluster, Forwarding};
use failover::Host;
use failover::Vids;
use failover::comparison::{Comparison, Findings, Outcome, Sample};
use failover::coverage::{Coverage, DataPlane, FRESH, Sightings};
use failover::gateway::Gateway;
use failover::probing::Continuity;
use failover::readiness::{Examiner, HostLinks};
use failover::trunk_hosts;
use wire::bfd::State;

use crate::drivers::failover::LeaseKeeper;
use crate::state::peers::{self, PeerState};
use crate::state::workers::WorkerView;
use crate::state::{Shared, SiteView};
use crate::status::STALLED;
use crate::status::vteps::stale_vnis;

/// Time between two samples.
const INTERVAL: Duration = Duration::from_millis(250);

/// Samples until the future is dropped. A stale sample would hide an outage, so the sampler has its own thread and
/// never waits for a compile or a status reader, which a stalled worker can block.
pub async fn report(cluster: Cluster, shared: Arc<Shared>, keeper: Arc<LeaseKeeper>) {
    let (_running, stopped) = mpsc::channel::<()>();
    let sampler = tokio::task::spawn_blocking(move || {
        let mut sampler = Sampler::default();
        loop {
            sampler.sample(&cluster, &shared, &keeper);
            if stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                break;
            }
        }
    });
    // The panic hook has already reported any panic in the sampler.
    drop(sampler.await);
}

/// The comparison of peers, and the last readings of what another thread may have locked.
#[derive(Default)]
struct Sampler {
    comparison: Comparison,
    findings: Arc<Findings>,
    continuity: BTreeMap<Name, Continuity>,
    stale: Vec<Name>,
    senders: BTreeSet<Name>,
}

impl Sampler {
    fn sample(&mut self, cluster: &Cluster, shared: &Shared, keeper: &LeaseKeeper) {
        let (site, coverage) = (shared.site(), cluster.coverage());
        if let Some(mut observed) = shared.observed.try_lock_for(INTERVAL) {
            (observed.coverage, observed.peers) =
                (Arc::clone(&coverage), Arc::clone(&self.findings));
            self.continuity.clone_from(&observed.continuity);
            let stale = stale_vnis(&site, &observed, shared.now());
            self.stale = stale.map(|it| it.bridge.clone()).collect();
            self.senders = peers::senders(&site, &observed);
        }
        with_data_plane(shared, &site, keeper, |plane| {
            let mut trunks = plane.trunks(&self.continuity, |slot| keeper.is_open(slot));
            let own = plane.forwarded_on(&trunks);
            let Outcome { findings, moves, report } = self.compare(shared, &site, &coverage, &own);
            keeper.set_moves(moves);
            plane.mark_stale_vnis(&self.stale, &mut trunks);
            plane.mark_peers(&findings, &mut trunks);
            self.findings = Arc::new(findings);
            let sightings = sightings(cluster, shared, keeper, &own);
            // Read after the trunks, so that no drain sees VLANs open before it sees their announcements pending.
            let is_announcing = keeper.with_gateway(Gateway::is_announcing);
            cluster.report_forwarding(Forwarding {
                sightings,
                trunks,
                peers: report,
                is_announcing,
            });
        });
    }

    fn compare(
        &mut self,
        shared: &Shared,
        site: &SiteView,
        coverage: &Coverage,
        forwarded: &Vids,
    ) -> Outcome {
        let (host, seen, idle) =
            (&site.view.host, shared.protocols.get(), shared.protocols.idle_hosts());
        let in_use = seen.peers.iter().filter(|peer| !idle.contains(&peer.name));
        let sample = Sample {
            host,
            site: &site.topology,
            learned: &site.view.fabric,
            is_controller_down: shared.fabric.is_down.load(Ordering::Relaxed),
            signs: &peers::all_signs(shared, site, &seen, &self.senders),
            lag: in_use.map(|peer| peer.lag).max().unwrap_or_default(),
            forwarded,
            reports: &coverage.evidence.peer_reports(host),
        };
        self.comparison.follow(shared.now(), sample)
    }
}

/// The linked VLANs that the workers forward at this instant.
pub(super) fn vlans(shared: &Shared, keeper: &LeaseKeeper) -> Vids {
    with_data_plane(shared, &shared.site(), keeper, |plane| {
        plane.forwarded(|slot| keeper.is_open(slot))
    })
}

/// The state of these VLAN links at this instant.
pub(super) fn examine_links(shared: &Shared, keeper: &LeaseKeeper, keys: &[LinkKey]) -> HostLinks {
    // Read the revision first, so that it is no newer than the tables.
    let revision = shared.programmed();
    let is_controller_down = shared.fabric.is_down.load(Ordering::Relaxed);
    let seen = shared.protocols.get();
    let continuity = &shared.observed.lock().continuity.clone();
    let site = shared.site();
    let links = with_data_plane(shared, &site, keeper, |plane| {
        let is_up = |peer: &PeerTable| peers::state(&site, &seen, peer) == PeerState::Up;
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
    site: &SiteView,
    keeper: &LeaseKeeper,
    read: impl FnOnce(DataPlane<'_>) -> T,
) -> T {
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
    let (mut sightings, mut claims) = (Sightings::new(), keeper.with_gateway(Gateway::sightings));
    for host in trunk_hosts(&state.topology) {
        if *host == shared.host.name {
            sightings.insert(host.clone(), Some(own.clone()));
        } else if has_reported(host) {
            // The peer's report is more exact than its claims, which ignore stalls and blocked VLANs.
            sightings.insert(host.clone(), None);
        } else if claims.contains_key(host) || answers_bfd(host) {
            sightings.insert(host.clone(), claims.remove(host).flatten());
        }
    }
    sightings
}
