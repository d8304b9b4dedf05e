//! Enforces the MAC limits of ports and learning domains, and pauses learning on the largest port when the table fills
//! up.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::{Fid, PortId};

use super::Learner;
use crate::counters::PortSlot;
use crate::image::Image;
use crate::live::LiveState;
use crate::mac::{LearnEvent, MacWriter};

/// The time for which learning pauses on the port with the most entries in a full table.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a limit that is still reached is reported after it has refused a MAC.
const REFUSAL_HOLD: Duration = Duration::from_secs(60);

/// What a MAC limit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LimitScope {
    Domain(Fid),
    Port(PortSlot),
}

impl Learner {
    /// Returns the limits that are reached and have recently refused a MAC, each with its number of MACs.
    pub fn exceeded_limits(&self) -> Vec<(LimitScope, u64)> {
        self.limits.refusals.iter().map(|(scope, (limit, _))| (*scope, *limit)).collect()
    }
}

/// Counts a domain's learned MACs on bridge ports in use. Flushed entries that await the sweep do not count.
pub(super) fn learned_in_fid(writer: &MacWriter, image: &Image, fid: Fid) -> u64 {
    image
        .bridge_ports(fid)
        .map(|(bridge_port, _)| writer.learned_by_bridge_port(fid, bridge_port))
        .sum()
}

/// The MAC limits of the installed image.
#[derive(Debug, Default)]
pub(super) struct Limits {
    fids: BTreeMap<Fid, u64>,
    ports: BTreeMap<PortSlot, u64>,
    paused: BTreeMap<PortSlot, Duration>,
    /// The limits that have refused a MAC, with their value and the last time.
    refusals: BTreeMap<LimitScope, (u64, Duration)>,
}

impl Limits {
    pub(super) fn install(&mut self, image: &Image, changed: &[Fid], live: &LiveState) {
        for &fid in changed {
            if let Some(limit) = image.fid_limit(fid) {
                self.fids.insert(fid, u64::from(limit.entries));
            } else if self.fids.remove(&fid).is_some() {
                live.set_fid(fid, false);
            }
        }
        let ports: BTreeMap<PortSlot, u64> = image
            .port_limits()
            .iter()
            .map(|(slot, limit)| (*slot, u64::from(limit.entries)))
            .collect();
        for slot in self.ports.keys().filter(|slot| !ports.contains_key(slot)) {
            live.set_port(*slot, false, self.paused.contains_key(slot));
        }
        self.ports = ports;
    }

    /// Whether one more MAC may be learned. This check is exact, whereas the workers' flags date from the last
    /// iteration.
    pub(super) fn admit(
        &self,
        writer: &MacWriter,
        image: &Image,
        event: &LearnEvent,
        slot: PortSlot,
    ) -> bool {
        let fid_full = self
            .fids
            .get(&event.fid)
            .is_some_and(|limit| learned_in_fid(writer, image, event.fid) >= *limit);
        let port_full = self
            .ports
            .get(&slot)
            .is_some_and(|limit| writer.learned_by_port(PortId(slot.0)) >= *limit);
        if !fid_full && !port_full {
            return true;
        }
        let known = writer.get(event.fid, event.mac).map(|entry| entry.bridge_port);
        // Moving a known MAC does not raise its domain's count, so only the port limit applies to it.
        let fid_full = fid_full && known.is_none();
        // Several workers may report the MAC that has reached the limit.
        if known != Some(event.bridge_port) {
            image.live.record_refusal(fid_full.then_some(event.fid), port_full.then_some(slot));
        }
        !(port_full || fid_full)
    }

    /// Whether one more MAC leaves half of each limit free. Restored MACs must not keep real ones out.
    pub(super) fn is_half_free(
        &self,
        writer: &MacWriter,
        image: &Image,
        fid: Fid,
        slot: PortSlot,
    ) -> bool {
        self.fids.get(&fid).is_none_or(|limit| learned_in_fid(writer, image, fid) < limit / 2)
            && self
                .ports
                .get(&slot)
                .is_none_or(|limit| writer.learned_by_port(PortId(slot.0)) < limit / 2)
    }

    /// Notes the limits that have refused a MAC since the last call, and forgets those that no longer do.
    pub(super) fn collect_refusals(&mut self, now: Duration, live: &LiveState) {
        let fids = self.fids.iter().filter(|(fid, _)| live.fid_refusals.take(fid.index()));
        self.refusals.extend(fids.map(|(fid, limit)| (LimitScope::Domain(*fid), (*limit, now))));
        let ports = self.ports.iter().filter(|(slot, _)| live.port_refusals.take(slot.index()));
        self.refusals.extend(ports.map(|(slot, limit)| (LimitScope::Port(*slot), (*limit, now))));
        self.refusals.retain(|scope, (_, last)| {
            let is_full = match *scope {
                LimitScope::Domain(fid) => live.fid_is_full(fid),
                LimitScope::Port(slot) => live.port_is_full(slot),
            };
            is_full && now < *last + REFUSAL_HOLD
        });
    }

    /// Pauses learning on a port, so that workers stop reporting MACs that would be refused.
    pub(super) fn pause(&mut self, slot: PortSlot, now: Duration, live: &LiveState) {
        self.paused.insert(slot, now + PAUSE);
        live.set_port(slot, live.port_is_full(slot), true);
    }

    /// Brings the workers' flags up to date.
    pub(super) fn update(&mut self, writer: &MacWriter, image: &Image, live: &LiveState) {
        for (fid, limit) in &self.fids {
            live.set_fid(*fid, learned_in_fid(writer, image, *fid) >= *limit);
        }
        for (slot, limit) in &self.ports {
            let full = writer.learned_by_port(PortId(slot.0)) >= *limit;
            live.set_port(*slot, full, self.paused.contains_key(slot));
        }
    }

    /// Ends expired pauses.
    pub(super) fn resume(&mut self, now: Duration, live: &LiveState) {
        self.paused.retain(|slot, until| {
            let paused = now < *until;
            if !paused {
                live.set_port(*slot, live.port_is_full(*slot), false);
            }
            paused
        });
    }
}
