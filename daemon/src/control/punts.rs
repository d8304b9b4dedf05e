//! Processes the control frames and drop samples that workers pass to the control plane.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{HostView, Scope};
use bridge_model::topology::SendsTo;
use bridge_model::types::Name;
use fwd::counters::{CounterSlots, Owner, PortSlot};
use fwd::{DropSample, PuntFrame};
use protocols::stp::snoop::Snooper;

use super::compiler::Compiler;
use super::protection::PortProtection;
use super::tunnel_probes;
use crate::drivers::protocols::{Announcement, Outgoing};
use crate::drivers::trunk_frames;
use crate::state::tunnel_packet::Outer;
use crate::state::workers::ticks_as_time;
use crate::state::{Shared, SiteView};

pub(super) struct Punts {
    shared: Arc<Shared>,
    snooper: Snooper,
    /// The loop probes to send on, into or out of a pseudowire. The caller of `dispatch` empties this list and the next.
    pub(super) passed_on: Vec<Outgoing>,
    /// The loop probes to send on into tunnels.
    pub(super) tunnelled: Vec<Announcement>,
}

impl Punts {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, snooper: Snooper::default(), passed_on: Vec::new(), tunnelled: Vec::new() }
    }

    /// Dispatches the control frames. Returns the scopes to flush because of spanning tree topology changes.
    pub(super) fn dispatch(
        &mut self,
        now: Duration,
        frames: Vec<PuntFrame>,
        view: &HostView,
        slots: &CounterSlots,
        protection: &mut PortProtection,
    ) -> Vec<Scope> {
        let mut scopes = Vec::new();
        for frame in frames {
            match frame.reason {
                PuntReason::Bpdu | PuntReason::Pvst => {
                    let site = self.shared.site();
                    let Some(binding) = trunk_frames::binding(&site, frame.interface) else {
                        continue;
                    };
                    // A BPDU from a pseudowire has met the guards on the other host.
                    if binding.host == view.host {
                        protection.guard_trunk(now, &binding, &frame);
                    }
                    let at = (&binding.host, &binding.interface);
                    scopes.extend(self.snooper.frame(now, &site.topology, at, &frame.bytes));
                }
                PuntReason::Lldp => self.take_lldp(now, slots, &frame),
                PuntReason::LoopProbe => {
                    self.take_loop_probe(now, &self.shared.site(), protection, &frame);
                }
                // Ignore these: a trunk without a LAG runs no LACP, and frames with the other punt reasons arrive
                // on a separate ring.
                PuntReason::SlowProtocol
                | PuntReason::UnderlayNeighbor
                | PuntReason::UnderlayIcmp
                | PuntReason::UnderlayMembership
                | PuntReason::HostMessage
                | PuntReason::Bfd
                | PuntReason::Pseudowire
                | PuntReason::Fragment
                | PuntReason::NeighborSuppressed => {}
            }
        }
        scopes.extend(self.snooper.due(now));
        scopes
    }

    fn take_loop_probe(
        &mut self,
        now: Duration,
        site: &SiteView,
        protection: &mut PortProtection,
        frame: &PuntFrame,
    ) {
        let loops = &mut protection.loops;
        let onward = if frame.bytes.starts_with(&wire::reserved::PROBE.octets()) {
            let Err(why) = loops.frame(now, frame.interface, &frame.bytes) else {
                return self.passed_on.extend(trunk_frames::pass_on(site, frame));
            };
            tracing::debug!(%why, "loop probe of another cluster, or forged");
            loops.foreign_frame(now, frame.interface, &frame.bytes)
        } else {
            let Some((outer, inner)) = Outer::parse(&frame.bytes) else { return };
            let Some((peer, bridge)) = tunnel_probes::ends(site, &outer) else { return };
            // Only a VTEP that sends to the anycast address can miss the host that sent the probe.
            let onward = loops.tunnel_frame(now, &peer.name, &bridge, inner);
            onward.filter(|_| peer.sends_to == SendsTo::Anycast)
        };
        self.tunnelled.extend(onward.into_iter().flat_map(|it| tunnel_probes::copies(site, it)));
    }

    fn take_lldp(&self, now: Duration, slots: &CounterSlots, frame: &PuntFrame) {
        let port = port_name(slots, frame.port);
        let source = (frame.interface, port.clone());
        let is_new = self.shared.observed.lock().neighbors.frame(now, source, &frame.bytes);
        let port = port.as_ref().map(tracing::field::display);
        match is_new {
            Ok(true) => tracing::info!(port, "new LLDP neighbour"),
            Ok(false) => {}
            Err(error) => tracing::debug!(port, %error, "LLDP frame ignored"),
        }
    }

    /// Stores samples of dropped frames for the API.
    pub(super) fn keep_samples(
        &self,
        now: Duration,
        samples: Vec<DropSample>,
        compiler: &Compiler,
        protection: &mut PortProtection,
    ) {
        if samples.is_empty() {
            return;
        }
        let (ticks, mut on_access) = (rte_rs::ticks(), Vec::new());
        let mut observed = self.shared.observed.lock();
        for sample in samples {
            if sample.reason == DropReason::BpduOnAccess {
                on_access.push((sample.port, sample.head.clone()));
            }
            let age = ticks_as_time(ticks.saturating_sub(sample.ticks), compiler.ticks_per_second);
            if observed.samples.senders.wants_more(now, sample.reason) {
                for worker in &self.shared.workers {
                    worker.counters.arm(sample.port, sample.reason);
                }
            }
            observed.samples.keep(now.saturating_sub(age), sample);
        }
        drop(observed);
        // Access ports drop spanning tree frames. One a second is sampled, which is often enough for BPDU guard.
        for (port, head) in on_access {
            if let Some(port) = port_name(&compiler.slots, port) {
                protection.guard_access(now, &port, &head);
            }
        }
    }
}

fn port_name(slots: &CounterSlots, slot: PortSlot) -> Option<Name> {
    match slots.owners().get(slot.index()) {
        Some(Owner::Port(name)) => Some(name.clone()),
        Some(Owner::Interface(_) | Owner::Unattributed) | None => None,
    }
}
