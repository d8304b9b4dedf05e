//! Drives [`failover::probing::Prober`]: sends and receives its probes on the trunks, and supplies it with counters and
//! with reports from the heartbeat thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{Location, Scope};
use bridge_model::key::ClusterKey;
use bridge_model::topology::{Binding, RedundancyMode, Topology};
use bridge_model::types::{IndividualMac, InterfaceId, Name, VlanId};
use failover::announce::MacSide;
use failover::gateway;
use failover::probing::{Action, Counters, Event, Origin, Probe, Prober, Sighting, Withdrawn};
use failover::{Host, trunk_hosts};
use fwd::DropSample;
use fwd::counters::PortSnapshot;
use fwd::mac::EntryView;
use parking_lot::Mutex;
use wire::ethernet::Header;
use wire::probe::Envelope;

use super::Control;
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::trunk_frames::{self, Opened, frames_in, links_here, slot_of, vlan_of};
use crate::drivers::trunk_watch::TrunkWatch;
use crate::state::interface::Interface;
use crate::state::{Shared, SiteView};

/// Drop reasons that do not count as data: frames that a switch may originate, or that are in none of the trunk's
/// VLANs.
const NON_DATA_DROPS: [DropReason; 10] = [
    DropReason::Malformed,
    DropReason::BadSource,
    DropReason::Reserved,
    DropReason::BpduTagged,
    DropReason::BpduRateLimit,
    DropReason::PuntFull,
    DropReason::VlanReserved,
    DropReason::VlanUnknown,
    DropReason::UntaggedOnTrunk,
    DropReason::BadTpid,
];
/// Drop reasons that indicate overload, by which a trunk probe may have been lost.
const OVERRUNS: [DropReason; 2] = [DropReason::BpduRateLimit, DropReason::PuntFull];

pub(super) struct TrunkProbes {
    shared: Arc<Shared>,
    pub(super) prober: Prober,
    key: ClusterKey,
    /// Whether `key` is the cluster key. Until it is, only this host's trunks can verify each other's probes.
    is_key_shared: bool,
    /// Receive counts of each trunk's suspect VLANs in the previous round.
    received: BTreeMap<Name, BTreeMap<VlanId, u64>>,
}

impl TrunkProbes {
    /// Creates the prober. `run` and `secret` must be random.
    pub(super) fn new(shared: Arc<Shared>, run: u64, secret: [u8; 32]) -> Self {
        let site = shared.site();
        let prober = Prober::new(site.view.host.clone(), run);
        let key = ClusterKey::new(secret);
        let mut probes =
            Self { shared, prober, key, is_key_shared: false, received: BTreeMap::new() };
        probes.configure(Duration::ZERO, Host { topology: &site.topology, view: &site.view });
        probes
    }

    pub(super) fn set_key(&mut self, key: ClusterKey) {
        (self.key, self.is_key_shared) = (key, true);
    }

    pub(super) fn configure(&mut self, now: Duration, host: Host<'_>) {
        self.prober.handle(now, Event::Configured(host));
    }

    /// Processes a frame sent to the probe address. Returns false if it is not a trunk probe of this cluster.
    pub(super) fn handle_frame(&mut self, now: Duration, frame: &Opened<'_>) -> bool {
        let Some(probe) = Probe::open(frame.body, &self.key) else { return false };
        if let Some((trunk, _)) = frame.arrival.filter(|(_, vid)| *vid == probe.vid) {
            self.prober.handle(now, Event::Probe(trunk, probe));
        }
        true
    }

    pub(super) fn handle_bpdu(&mut self, now: Duration, binding: &Binding) {
        if let Some(trunk) = self.shared.site().topology.trunk_on(binding) {
            self.prober.handle(now, Event::Bpdu(&trunk.name));
        }
    }

    /// Returns the actions of a round, if one was due.
    fn tick(
        &mut self,
        now: Duration,
        keeper: &LeaseKeeper,
        watch: &Mutex<TrunkWatch>,
    ) -> Option<Vec<Action>> {
        for report in keeper.take_trunk_reports() {
            if self.is_key_shared {
                self.prober.handle(now, Event::Report(report));
            }
        }
        if !self.prober.is_due(now) {
            return None;
        }
        let site = self.shared.site();
        self.watch_suspect_vlans(now, &site);
        self.request_vlan_samples();
        let overruns = watch.lock().overruns.clone();
        let counters = self.counters(&site, &overruns);
        let readings = keeper.with_gateway(|gateway| gateway.readings(&self.prober, counters));
        Some(self.prober.handle(now, Event::Round(&readings)))
    }

    /// For each trunk that the prober suspects of a fault, inspects the frames that it has dropped as `trunk_standby`,
    /// and requests the next.
    pub(super) fn handle_samples(&mut self, now: Duration, samples: &[DropSample]) {
        let in_doubt = self.prober.trunks().filter(|trunk| self.prober.is_in_doubt(trunk));
        let in_doubt: Vec<Name> = in_doubt.cloned().collect();
        for name in in_doubt {
            let site = self.shared.site();
            let Some(slot) = slot_of(&site, &name) else { continue };
            for sample in samples.iter().filter(|sample| sample.port == slot) {
                if let Ok(header) = Header::parse(&sample.head)
                    && let Some(sighting) = self.sighting(&site, &name, &header)
                {
                    self.prober.handle(now, Event::Frame(&name, sighting));
                }
            }
            for worker in &self.shared.workers {
                worker.counters.arm(slot, DropReason::TrunkStandby);
            }
        }
    }

    /// Requests a sample in each doubted VLAN, so that busy VLANs do not hide a quiet one.
    fn request_vlan_samples(&self) {
        for vid in self.prober.doubted_vlans().iter() {
            for worker in &self.shared.workers {
                worker.counters.arm_vid(Some(vid));
                // It may be a native VLAN.
                worker.counters.arm_vid(None);
            }
        }
    }

    /// Classifies a sampled frame. The DF's own floods arrive too, and are recognised by a source MAC learned elsewhere
    /// in the bridge.
    fn sighting(&self, site: &SiteView, trunk: &Name, header: &Header) -> Option<Sighting> {
        let trunk = site.topology.trunks.get(trunk)?;
        let vid = vlan_of(trunk, header)?;
        let source = IndividualMac::try_from(header.source).ok()?;
        let segment = Scope::GatewayBridge { name: trunk.gateway_bridge.clone(), vid: Some(vid) };
        let mode = site.topology.gateway_bridges.get(&trunk.gateway_bridge)?.mode;
        let (mut is_physical, links) = (true, site.topology.links_of(&trunk.gateway_bridge));
        for link in links.filter(|link| link.key.vid == vid) {
            let fid = site.numbering.fid_of_bridge(&link.bridge, None);
            match fid.and_then(|fid| self.shared.learning.lock().learner.get(fid, source)) {
                None => is_physical &= learns_every_vm(&site.topology, &link.bridge),
                Some(EntryView { fid, bridge_port, .. }) => {
                    let location = site.numbering.locate(fid, bridge_port);
                    if location.is_some_and(|at| is_in_overlay(&site.topology, mode, &at)) {
                        return Some(Sighting { vid, origin: Origin::Overlay });
                    }
                    is_physical &=
                        site.numbering.covers(&segment, &site.topology, fid, bridge_port);
                }
            }
        }
        let is_flood = is_physical && header.destination.is_group();
        Some(Sighting {
            vid,
            origin: if is_flood { Origin::PhysicalFlood } else { Origin::Unknown },
        })
    }

    /// Detects traffic in suspect VLANs from their counters, since frames of a forwarded VLAN are not sampled.
    fn watch_suspect_vlans(&mut self, now: Duration, site: &SiteView) {
        let before = std::mem::take(&mut self.received);
        for trunk in self.prober.trunks().cloned().collect::<Vec<_>>() {
            let mut counts = BTreeMap::new();
            for vid in self.prober.suspect_vlans(&trunk).iter() {
                let frames = frames_in(&self.shared, site, &trunk, [vid].into_iter());
                let earlier = before.get(&trunk).and_then(|counts| counts.get(&vid));
                if earlier.is_some_and(|earlier| *earlier != frames) {
                    let sighting = Sighting { vid, origin: Origin::Unknown };
                    self.prober.handle(now, Event::Frame(&trunk, sighting));
                }
                counts.insert(vid, frames);
            }
            self.received.insert(trunk, counts);
        }
    }

    fn counters(
        &self,
        site: &SiteView,
        overruns: &BTreeMap<InterfaceId, u64>,
    ) -> BTreeMap<Name, Counters> {
        let (counts, interfaces) = (self.shared.raw_counts(), self.shared.interfaces.all());
        let of_trunk = |name: &Name| {
            let port = counts.port(slot_of(site, name)?);
            let trunk = site.topology.trunks.get(name)?;
            let gateway = site.topology.gateway_bridges.get(&trunk.gateway_bridge)?;
            let missed = |id| {
                interfaces.get(id).map_or(0, Interface::missed) + overruns.get(&id).unwrap_or(&0)
            };
            let missed: u64 = links_here(site, trunk).map(missed).sum();
            // An ARP or ND request that suppression answers counts as data, since the other trunks see it as a flood.
            let answered = port.consumed[PuntReason::NeighborSuppressed.index()];
            let no_data =
                port.consumed.iter().sum::<u64>() - answered + dropped(&port, &NON_DATA_DROPS);
            let data = if gateway.mode == RedundancyMode::StpTransparent {
                // Relayed BPDUs count as neither consumed nor dropped, and come from ports that do not forward too.
                frames_in(&self.shared, site, name, site.topology.linked_vids(&gateway.name).iter())
                    + dropped(&port, &[DropReason::TrunkStandby])
            } else {
                port.rx.frames.wrapping_sub(no_data)
            };
            Some((name.clone(), Counters { data, overruns: missed + dropped(&port, &OVERRUNS) }))
        };
        self.prober.trunks().filter_map(of_trunk).collect()
    }
}

impl Control {
    /// Runs a round of trunk probes, if one is due.
    pub(super) fn follow_trunk_probes(&mut self, now: Duration) {
        let Some(actions) = self.trunk_probes.tick(now, &self.failover.keeper, &self.trunks) else {
            return;
        };
        self.describe_trunks(now);
        let mut frames = Vec::new();
        for action in actions {
            // Send probes before any report that refers to them, and before any compile.
            if !matches!(action, Action::Probe(..)) && !frames.is_empty() {
                self.protocol.probe(std::mem::take(&mut frames));
            }
            match action {
                Action::Probe(trunk, probe) => {
                    let (site, body) = (self.shared.site(), probe.seal(&self.trunk_probes.key));
                    frames.extend(trunk_frames::build(
                        &site,
                        &trunk,
                        probe.vid,
                        Envelope::Quiet,
                        &body,
                    ));
                }
                Action::Report(host, report) => self.failover.keeper.report_trunk(&host, report),
                Action::Withdrawn(Withdrawn { trunks, vids }) => {
                    for trunk in trunks.difference(&self.view.withdrawn_trunks) {
                        tracing::error!(%trunk, "the switch port passes no frames: the trunk is withdrawn");
                    }
                    for trunk in self.view.withdrawn_trunks.difference(&trunks) {
                        tracing::info!(%trunk, "the trunk is no longer withdrawn");
                    }
                    (self.view.withdrawn_trunks, self.view.withdrawn_vids) = (trunks, vids);
                    self.notify_links();
                    self.republish(&[]);
                }
                Action::Faults(faults) => {
                    self.failover.keeper.handle(gateway::Event::TrunkFaults(faults));
                }
                Action::Announce(vids) => {
                    self.failover.keeper.handle(gateway::Event::Rerouted(vids));
                }
            }
        }
        if !frames.is_empty() {
            self.protocol.probe(frames);
        }
    }
}

fn is_in_overlay(topology: &Topology, mode: RedundancyMode, location: &Location) -> bool {
    match MacSide::of(location, &trunk_hosts(topology)) {
        MacSide::Overlay => true,
        // Under spanning tree, a server can be learned behind another gateway as if it were a VM.
        MacSide::Uncertain => mode == RedundancyMode::Lease,
        MacSide::Vlan(_) => false,
    }
}

/// Whether the bridge learns every VM's MAC, so that an unknown source cannot be one of its VMs.
fn learns_every_vm(topology: &Topology, bridge: &Name) -> bool {
    let mut ports = topology.access_ports.values().filter(|port| port.bridge == *bridge);
    let bridge = topology.bridges.get(bridge);
    bridge.is_some_and(|bridge| bridge.mac_policy.learns() && bridge.mac_limit.is_none())
        && ports.all(|port| port.mac_policy.learns() && port.mac_limit.is_none())
}

fn dropped(port: &PortSnapshot, reasons: &[DropReason]) -> u64 {
    reasons.iter().map(|reason| port.drops[reason.index()]).sum()
}
