//! One iteration of the fabric thread: applies the site, passes tunnels to the control thread, and syncs MACs in both
//! directions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::compile::Learned;
use bridge_model::topology::{ControlPlane, Kind, ObjectRef};
use bridge_model::types::{Fid, Name, Vni};
use fabric::{Bindings, Fabric, Health, Zone};
use parking_lot::MutexGuard;
use pmd_config::node;
use protocols::suppression::Binding;

use super::adapter::{self, Adapter};
use super::addresses::AddressSync;
use super::bindings::BindingSync;
use super::ports::Ports;
use super::table::{Scan, Table};
use crate::state::conditions::{Condition, Reason};
use crate::state::fabric::Summary;
use crate::state::suppression::Request;
use crate::state::{Shared, SiteView};

/// Sleep between iterations while MACs are pending. `PERIOD` is the normal sleep, and `IDLE` applies without a
/// controller.
const BUSY: Duration = Duration::from_micros(200);
const PERIOD: Duration = Duration::from_millis(5);
const IDLE: Duration = Duration::from_millis(50);
/// Minimum time between compiles for the controller, so that a burst of peers causes only a few.
const COMPILE: Duration = Duration::from_millis(50);
/// Interval at which conditions and IP bindings are refreshed.
const REVIEW: Duration = Duration::from_millis(250);
/// Delay before a refused update is retried.
const RETRY: Duration = Duration::from_secs(5);
/// Maximum MACs processed per hold of the learner's lock.
const BATCH: usize = 512;
/// Capacity of the journal of MAC table changes.
const JOURNAL: usize = 1 << 16;

#[derive(Default)]
struct Timer(Duration);

impl Timer {
    fn is_due(&mut self, now: Duration, period: Duration) -> bool {
        let is_due = now >= self.0;
        if is_due {
            self.0 = now + period;
        }
        is_due
    }
}

pub(super) struct Driver {
    shared: Arc<Shared>,
    site: Option<Arc<SiteView>>,
    bound: BindingSync,
    /// The fabric state last sent to the control thread for compiling.
    offered: Arc<Learned>,
    run: Run,
}

/// State that is reset when the control plane changes.
#[derive(Default)]
struct Run {
    adapter: Option<Adapter>,
    ports: Ports,
    addresses: AddressSync,
    scan: Option<Scan>,
    is_scan_due: bool,
    was_up: bool,
    multihomed: BTreeMap<Vni, BTreeSet<IpAddr>>,
    compile: Timer,
    review: Timer,
    retry: Timer,
}

impl Driver {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            site: None,
            bound: BindingSync::default(),
            offered: Arc::default(),
            run: Run::default(),
        }
    }

    /// Runs one iteration, and returns how long to sleep.
    pub(super) fn run_once(&mut self) -> Duration {
        let (shared, site) = (Arc::clone(&self.shared), self.shared.site());
        let before = self.site.replace(Arc::clone(&site));
        let is_new = before.as_ref().is_none_or(|before| !Arc::ptr_eq(before, &site));
        if is_new
            && before.is_none_or(|old| {
                !Arc::ptr_eq(&old.topology, &site.topology)
                    || old.view.interfaces != site.view.interfaces
            })
        {
            self.configure(&site);
        }
        let state = shared.fabric.hub.with(|fabric| {
            if is_new {
                self.follow_image(&site, fabric);
            }
            self.follow_timers(&site, fabric);
            (self.follow_macs(&site, fabric), fabric.is_down())
        });
        shared.fabric.is_down.store(state.is_some_and(|(_, is_down)| is_down), Ordering::Relaxed);
        match state {
            Some((true, _)) => BUSY,
            _ if self.bound.send(&shared) || state.is_some() => PERIOD,
            _ => IDLE,
        }
    }

    fn configure(&mut self, site: &SiteView) {
        let interfaces = self.shared.interfaces.all();
        let tap = |name: &Name| match &interfaces.named(name)?.config.kind {
            node::Kind::Tap { interface } => Some(interface.clone()),
            _ => None,
        };
        let zone = Zone::of(&site.topology, &site.view.host, tap);
        let journal = if zone.is_some() { JOURNAL } else { 0 };
        let former = self.shared.fabric.hub.with(|fabric| fabric.zone().source);
        if self.shared.fabric.hub.configure(zone) {
            self.run.addresses.stop(&self.shared);
            let fids = std::mem::take(&mut self.run).ports.vnis.into_keys().collect();
            self.forget(&fids);
            self.offer(Arc::default());
            self.shared.learning.lock().learner.keep_touched(journal);
            self.shared.fabric.conditions.lock().clear();
            *self.shared.fabric.summary.lock() = None;
            self.mark_multihomed(site);
            adapter::clean_up(former.unwrap_or_default());
        }
    }

    /// Removes the controller's MACs and IP bindings from the learning domains `fids`.
    fn forget(&mut self, fids: &BTreeSet<Fid>) {
        if !fids.is_empty() {
            self.shared.learning.lock().learner.withdraw_all(|fid| fids.contains(&fid));
        }
        for fid in fids {
            self.bound.set(*fid, Bindings::new(), Binding::Assigned);
        }
    }

    fn offer(&mut self, learned: Arc<Learned>) {
        *self.shared.fabric.wanted.lock() = Some(Arc::clone(&learned));
        self.offered = learned;
    }

    fn follow_image(&mut self, site: &SiteView, fabric: &mut Fabric) {
        let old = std::mem::replace(&mut self.run.ports, Ports::of(site));
        let new = &self.run.ports;
        for vni in old.bridges.keys().chain(new.bridges.keys()).collect::<BTreeSet<_>>() {
            let pair = [old.bridges.get(vni), new.bridges.get(vni)];
            if pair[0] != pair[1] {
                fabric.touch_vni(*vni);
                let [before, after] = pair.map(|bridge| bridge.map(|one| (one.fid, &one.local)));
                self.run.is_scan_due |= before != after;
            }
        }
        if site.topology.advertises_addresses(&site.view.host) {
            self.run.addresses.follow_ports(&self.shared, &old, new, fabric);
        } else {
            self.run.addresses.stop(&self.shared);
            fabric.remove_addresses(|_| true);
        }
        let renumbered = old.vnis.iter().filter(|(fid, vni)| new.vnis.get(fid) != Some(vni));
        self.forget(&renumbered.map(|(fid, _)| *fid).collect());
    }

    fn follow_timers(&mut self, site: &SiteView, fabric: &mut Fabric) {
        let now = self.shared.now();
        if self.run.retry.is_due(now, RETRY) {
            fabric.retry();
            if self.shared.fabric.refused.lock().is_some() {
                self.offer(fabric.learned());
            }
            if self.run.adapter.is_none() {
                match Adapter::start(fabric.zone().source, Arc::clone(&self.shared)) {
                    Ok(adapter) => self.run.adapter = Some(adapter),
                    Err(error) => fabric.end_session(&format!("cannot start the adapter: {error}")),
                }
            }
        }
        if self.run.compile.is_due(now, COMPILE) {
            let learned = fabric.learned();
            if !Arc::ptr_eq(&learned, &self.offered) {
                self.offer(learned);
            }
            let is_leaving = self.shared.fabric.is_stopping.load(Ordering::Relaxed)
                || self
                    .shared
                    .observed
                    .lock()
                    .cluster
                    .drained
                    .iter()
                    .any(|(host, ..)| *host == site.view.host);
            fabric.set_ready(self.run.ports.can_deliver && !is_leaving);
        }
        if self.run.review.is_due(now, REVIEW) {
            self.review(site, fabric);
            self.report(now, fabric);
        }
    }

    /// Syncs one batch of MACs and one of addresses. Returns true if more MACs are pending.
    fn follow_macs(&mut self, site: &SiteView, fabric: &mut Fabric) -> bool {
        let (mut learning, run) = (self.shared.learning.lock(), &mut self.run);
        // Skip this iteration if the learner already has a newer image than the published site, which happens briefly.
        if learning.learner.epoch() != Some(site.epoch) {
            return false;
        }
        let mut table =
            Table { learner: &mut learning.learner, ports: &run.ports, departed: Vec::new() };
        let has_lost_changes = !table.pass_changes(fabric, &mut run.addresses);
        let scan = run.scan.or_else(|| std::mem::take(&mut run.is_scan_due).then(Scan::default));
        run.scan = scan.and_then(|scan| table.scan(scan, fabric));
        let has_more = fabric.reconcile(self.shared.now(), &mut table, BATCH);
        let steps = run.addresses.decide(self.shared.now(), &table);
        let departed = table.departed;
        MutexGuard::unlock_fair(learning);
        // A hypervisor that suppresses ARP keeps the guest's own announcement from the switch.
        if !departed.is_empty() && fabric.zone().source == ControlPlane::Evpn {
            self.shared.suppression.put(Request::Announce(departed));
        }
        run.addresses.act(steps, &self.shared, &run.ports, fabric);
        if has_lost_changes {
            run.is_scan_due = true;
            run.ports.bridges.keys().for_each(|vni| fabric.touch_vni(*vni));
            run.addresses.touch_all(&run.ports);
        }
        has_more || run.scan.is_some()
    }

    /// Updates the IP bindings and multihomed VTEPs that follow from the controller's MACs.
    fn review(&mut self, site: &SiteView, fabric: &mut Fabric) {
        let (mut changed, is_up) = (fabric.take_changed(), fabric.health() == Health::Up);
        if std::mem::replace(&mut self.run.was_up, is_up) != is_up {
            changed.extend(self.run.ports.bridges.keys());
        }
        let is_evpn = fabric.zone().source == ControlPlane::Evpn;
        let kind = if is_evpn { Binding::Learned } else { Binding::Assigned };
        for vni in &changed {
            self.run.multihomed.remove(vni);
            let Some(bridge) = self.run.ports.bridges.get(vni) else { continue };
            self.run.multihomed.insert(*vni, fabric.multihomed(*vni));
            let wanted = if bridge.suppresses { fabric.bindings(*vni) } else { Bindings::new() };
            self.bound.set(bridge.fid, wanted, kind);
        }
        if !changed.is_empty() {
            self.mark_multihomed(site);
        }
    }

    fn mark_multihomed(&self, site: &SiteView) {
        let vteps: BTreeSet<&IpAddr> = self.run.multihomed.values().flatten().collect();
        let live = Arc::clone(self.shared.learning.lock().learner.live());
        for peer in site.tables.underlay.peers.iter().filter(|peer| !peer.is_host) {
            live.underlay().peer(&peer.name).set_multihomed(vteps.contains(&peer.remote));
        }
    }

    fn report(&self, now: Duration, fabric: &Fabric) {
        let zone = ObjectRef::new(Kind::TunnelZone, &fabric.site().zone).to_string();
        let refused = self.shared.fabric.refused.lock().as_ref().map(|why| {
            Condition::new(
                Reason::FabricLimit,
                "host",
                format!("the controller's newest peers are not in use: {why}"),
            )
        });
        let conditions = fabric.conditions(now).into_iter();
        let conditions = conditions.map(|(reason, message)| {
            let remedy = fabric.remedy(reason).map(str::to_owned);
            Condition { remedy, ..Condition::new(reason, &zone, message) }
        });
        *self.shared.fabric.conditions.lock() = conditions.chain(refused).collect();
        *self.shared.fabric.summary.lock() = Some(Summary::of(fabric));
    }
}
