//! Blocks ports and VLANs on this host: loop detection, BPDU guard and root guard. Also reports PVID mismatches.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Blocked, Location, NameHash, Numbering, ProbedPort};
use bridge_model::key::ClusterKey;
use bridge_model::replicated::ClusterId;
use bridge_model::topology::{Binding, Kind, ObjectRef, Topology, VlanSet};
use bridge_model::types::{Name, Revision, VlanId};
use fwd::PuntFrame;
use fwd::counters::Owner;
use protocols::loop_detect::{Block, LoopDetector, MacLocation};
use protocols::stp::guard::{Guard, Guards, Violation};
use protocols::stp::pvid::Inconsistencies;
use tracing::field::display;

use super::compiler::Compiler;
use super::flapping::PinnedMacs;
use crate::drivers::protocols::{Outgoing, ProtocolHandle};
use crate::state::conditions::{Condition, Reason};
use crate::state::{Shared, SiteView};

/// Interval at which the conditions are refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of VLANs listed in one port's condition. The rest are counted.
const MAX_LISTED_VLANS: usize = 4;

/// Blocked ports and VLANs, by port name.
type BlockedPorts = BTreeMap<Name, Blocked>;

/// The state machines that decide what is blocked.
#[derive(Debug)]
pub struct PortProtection {
    shared: Arc<Shared>,
    pub(super) loops: LoopDetector,
    guards: Guards,
    inconsistencies: Inconsistencies,
    pinned: PinnedMacs,
    described: Duration,
}

impl PortProtection {
    /// Creates the initial state. `run` and `secret` are random: until the host has a cluster key, it detects only
    /// loops between its own ports.
    pub fn new(shared: Arc<Shared>, run: u64, secret: [u8; 32], watched: Vec<ProbedPort>) -> Self {
        let mut loops = LoopDetector::new(&shared.host.name, run);
        // Of two sites in one loop, that with the greater ID blocks, so standalone hosts need distinct ones too.
        loops.set_credentials(ClusterId(u128::from(run).to_be_bytes()), ClusterKey::new(secret));
        loops.configure(Duration::ZERO, watched);
        let (guards, inconsistencies) = (Guards::default(), Inconsistencies::default());
        let pinned = PinnedMacs::default();
        Self { shared, loops, guards, inconsistencies, pinned, described: Duration::ZERO }
    }

    /// Sets the cluster key that signs and verifies loop probes.
    pub(super) fn set_key(&mut self, cluster: ClusterId, key: ClusterKey) {
        self.loops.set_credentials(cluster, key);
    }

    /// Briefly blocks VLANs that a change newly links to bridges, so that loop probes can test them.
    pub(super) fn enter(&mut self, now: Duration, vlans: Vec<(Name, VlanId)>, before: Revision) {
        self.loops.enter(now, vlans, before);
    }

    /// See [`LoopDetector::held_at`].
    pub(super) fn held_at(&self) -> Option<Revision> {
        self.loops.held_at()
    }

    /// Sets the ports and VLANs that may be part of a loop.
    pub(super) fn configure(&mut self, now: Duration, watched: Vec<ProbedPort>) {
        self.loops.configure(now, watched);
    }

    pub(super) fn blocked(&self) -> BlockedPorts {
        let mut all = BlockedPorts::new();
        let violations = self.guards.violations();
        let guarded = violations.map(|one| (&one.port, one.vid, DropReason::GuardShut));
        for (port, vid, reason) in self.loops.blocked().chain(guarded) {
            all.entry(port.clone()).or_default().add(vid, reason);
        }
        all
    }

    /// Returns one condition for each affected port and reason: loop, guard violation or PVID mismatch.
    fn conditions(&self, now: Duration, site: &SiteView) -> Vec<Condition> {
        let topology = &site.topology;
        let mut all: BTreeMap<(Reason, String), Vec<String>> = BTreeMap::new();
        let mut loop_remedies = BTreeMap::new();
        for (port, block) in self.loops.blocks() {
            loop_remedies.entry(object(topology, port)).or_insert_with(|| loop_remedy(site, block));
            let what = match block.origin.vid {
                Some(vid) => format!("VLAN {vid} is blocked"),
                None => "the port is blocked".to_owned(),
            };
            let path = loop_path(site, block);
            let left = block.ends().saturating_sub(now).as_secs();
            let message = format!(
                "{what}: a loop probe {path}; the block expires in {left} s unless another probe does"
            );
            all.entry((Reason::LoopCut, object(topology, port))).or_default().push(message);
        }
        for (trunk, vid) in self.loops.reflections() {
            let message = format!("VLAN {vid} returns its own loop probes");
            all.entry((Reason::VlanReflects, object(topology, trunk))).or_default().push(message);
        }
        for violation in self.guards.violations() {
            let message = violation_text(now, violation);
            let object = object(topology, &violation.port);
            all.entry((Reason::GuardShut, object)).or_default().push(message);
        }
        for (trunk, arrived, seen) in self.inconsistencies.iter() {
            let (sent, frames) = (seen.sent, seen.frames);
            let message =
                format!("VLAN {sent} of the neighbour arrives as VLAN {arrived} ({frames} frames)");
            all.entry((Reason::PvidInconsistent, object(topology, trunk)))
                .or_default()
                .push(message);
        }
        let conditions = all.into_iter().map(|((reason, object), mut messages)| {
            let more = messages.len().saturating_sub(MAX_LISTED_VLANS);
            messages.truncate(MAX_LISTED_VLANS);
            let mut message = messages.join("; ");
            if more > 0 {
                _ = write!(message, "; and {more} more VLANs");
            }
            let remedy = loop_remedies.get(&object).filter(|_| reason == Reason::LoopCut).cloned();
            Condition { remedy, ..Condition::new(reason, object, message) }
        });
        conditions.collect()
    }

    /// Processes a BPDU that arrived on the interface `binding`, if that is a trunk.
    pub(super) fn guard_trunk(&mut self, now: Duration, binding: &Binding, frame: &PuntFrame) {
        let site = self.shared.site();
        if let Some(trunk) = site.topology.trunk_on(binding) {
            self.guards.frame(now, &site.topology, &trunk.name, &frame.bytes);
            self.inconsistencies.frame(now, trunk, &frame.bytes);
        }
    }

    /// Processes the first bytes of a BPDU that was dropped on an access port.
    pub(super) fn guard_access(&mut self, now: Duration, port: &Name, head: &[u8]) {
        let site = self.shared.site();
        self.guards.frame(now, &site.topology, port, head);
    }

    /// Runs the timers and sends loop probes. Returns the ports and VLANs to block.
    pub(super) fn tick(
        &mut self,
        now: Duration,
        compiler: &Compiler,
        protocol: &ProtocolHandle,
    ) -> BlockedPorts {
        self.follow_moves(now, &compiler.numbering);
        let probes = self.loops.tick(now).into_iter().map(|probe| {
            let slot = compiler.slots.find(&Owner::Port(probe.port)).unwrap_or_default();
            Outgoing { interface: probe.interface, slot, frame: probe.frame }
        });
        let probes: Vec<Outgoing> = probes.collect();
        if !probes.is_empty() {
            protocol.probe(probes);
        }
        if self.is_description_due(now) {
            self.guards.tick(now, &self.shared.site().topology);
            self.inconsistencies.tick(now);
            self.loops.set_envelope(self.shared.observed.lock().cluster.probe_envelope);
        }
        self.blocked()
    }

    pub(super) fn is_description_due(&self, now: Duration) -> bool {
        now.saturating_sub(self.described) >= REFRESH_INTERVAL
    }

    /// Refreshes the conditions of blocked ports and pinned MACs.
    pub(super) fn describe(&mut self, now: Duration, numbering: &Numbering) {
        self.described = now;
        let site = self.shared.site();
        let mut conditions = self.conditions(now, &site);
        let held = self.shared.learning.lock().learner.pinned().to_vec();
        let runs_evpn = site.topology.runs_evpn(&site.view.host);
        conditions.extend(self.pinned.describe(&held, &site.topology, numbering, runs_evpn));
        self.shared.observed.lock().blocked = conditions;
    }

    /// Passes MAC moves to loop detection.
    fn follow_moves(&mut self, now: Duration, numbering: &Numbering) {
        let moves = std::mem::take(&mut self.shared.learning.lock().moves);
        for (fid, from, to) in moves {
            let [from, to] = [from, to].map(|bridge_port| numbering.locate(fid, bridge_port));
            self.loops.record_mac_move(
                now,
                from.as_ref().map(mac_location),
                to.as_ref().map(mac_location),
            );
        }
    }

    /// Logs the ports and VLANs that became blocked or unblocked.
    pub(super) fn log_changes(&self, now: Duration, before: &BlockedPorts, after: &BlockedPorts) {
        let site = self.shared.site();
        let is_new = |port: &Name, vid: Option<VlanId>, reason: DropReason| {
            let blocked = before.get(port);
            let was = blocked.and_then(|blocked| match vid {
                Some(vid) => blocked.vids.get(&vid).copied(),
                None => blocked.port,
            });
            was != Some(reason)
        };
        for (port, block) in self.loops.blocks() {
            if is_new(port, block.origin.vid, DropReason::LoopCut) {
                let (place, probe) =
                    (block.origin.describe(&site.topology), loop_path(&site, block));
                tracing::error!(%place, probe, "loop detected: blocked one of its ends");
            }
        }
        for violation in self.guards.violations() {
            if is_new(&violation.port, violation.vid, DropReason::GuardShut) {
                let why = violation_text(now, violation);
                tracing::error!(port = %violation.port, why, "BPDU guard or root guard has blocked a port");
            }
        }
        let is_over = |port: &Name, vid: &VlanId| {
            after.get(port).is_none_or(|blocked| !blocked.vids.contains_key(vid))
        };
        for (port, was) in before {
            // The short block of a new VLAN is not logged.
            let vids = was.vids.iter().filter(|(_, why)| **why != DropReason::VlanEntering);
            let vids: VlanSet =
                vids.map(|(vid, _)| *vid).filter(|vid| is_over(port, vid)).collect();
            let port_is_open =
                was.port.is_some() && after.get(port).is_none_or(|blocked| blocked.port.is_none());
            if port_is_open || !vids.is_empty() {
                let vids = (!vids.is_empty()).then(|| display(&vids));
                tracing::info!(%port, vids, "no longer blocked");
            }
        }
    }
}

/// Says where the probe that showed a loop was sent, and where it came back.
fn loop_path(site: &SiteView, block: &Block) -> String {
    let Some(via) = block.via else {
        return if block.other_end == block.origin {
            "sent on this port came back here".to_owned()
        } else {
            format!("sent on {} came back here", block.other_end.describe(&site.topology))
        };
    };
    match site.tables.underlay.peers.iter().find(|peer| NameHash::of(&peer.name) == via) {
        Some(peer) if peer.is_host => {
            format!("sent here came back from a VTEP, by way of {}", peer.name)
        }
        Some(peer) => format!("sent here came back from the VTEP {} ({})", peer.name, peer.remote),
        None => "sent here came back from a VTEP that is now removed".to_owned(),
    }
}

fn loop_remedy(site: &SiteView, block: &Block) -> String {
    let mut vteps = site.tables.underlay.peers.iter().filter(|peer| !peer.is_host);
    let step = match (block.via, vteps.find(|peer| Some(NameHash::of(&peer.name)) == block.via)) {
        (_, Some(vtep)) => {
            format!("Take the VLAN from {}, which is a second gateway for it.", vtep.name)
        }
        (Some(_), None) => {
            "Take the VLAN from the second gateway that joins it to the same VNI.".to_owned()
        }
        (None, _) if block.other_end == block.origin => {
            "Remove the loop behind this port.".to_owned()
        }
        (None, _) => format!(
            "Remove the cable, bridge or switch VLAN that joins this port to {}.",
            block.other_end.describe(&site.topology)
        ),
    };
    format!("{step} The block then expires by itself.")
}

fn object(topology: &Topology, port: &Name) -> String {
    let kind = if topology.trunks.contains_key(port) { Kind::Trunk } else { Kind::AccessPort };
    ObjectRef::new(kind, port).to_string()
}

fn violation_text(now: Duration, violation: &Violation) -> String {
    let what = match violation.vid {
        Some(vid) => format!("VLAN {vid} is blocked"),
        None => "the port is blocked".to_owned(),
    };
    let source = violation.source;
    let sender = match &violation.tree {
        Some(tree) => format!("bridge {} (from {source})", tree.bridge),
        None => format!("a bridge (from {source})"),
    };
    let why = match (violation.guard, &violation.tree) {
        (Guard::Root, Some(tree)) => format!("{sender} announces {} as root", tree.root),
        (Guard::Root | Guard::Bpdu, _) => format!("{sender} sends spanning tree frames"),
    };
    let left = violation.ends().saturating_sub(now).as_secs();
    format!("{what}: {why}; the block expires in {left} s unless another BPDU arrives")
}

fn mac_location(at: &Location) -> MacLocation<'_> {
    MacLocation { port: &at.port, vid: at.vid, inner_vid: at.inner_vid }
}
