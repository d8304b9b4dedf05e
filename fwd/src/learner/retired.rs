//! Tracks retired bridge port numbers and fids until they can be reused.
//!
//! A retired number may be reused when no entry holds it or can acquire it: after all workers have quiesced on an image
//! without it, and a sweep that began later has visited every entry.
//!
//! Each number advances independently. A publication adds only the numbers that it retired itself. If it restarted the
//! others, a site that changes once a second would never get a number back.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bridge_model::types::{BridgePortId, Fid};

/// Numbers that no entry of the MAC table holds any more.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Released {
    pub bridge_ports: Vec<(Fid, BridgePortId)>,
    pub fids: Vec<Fid>,
}

/// Retired numbers that are at the same stage.
#[derive(Debug, Default)]
struct Batch {
    bridge_ports: BTreeSet<(Fid, BridgePortId)>,
    fids: BTreeSet<Fid>,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.bridge_ports.is_empty() && self.fids.is_empty()
    }

    fn append(&mut self, mut other: Self) {
        self.bridge_ports.append(&mut other.bridge_ports);
        self.fids.append(&mut other.fids);
    }

    /// Removes this batch's numbers from `whole`, and drops from this batch those that `whole` lacks.
    fn take_from(&mut self, whole: &mut Self) {
        self.bridge_ports.retain(|bridge_port| whole.bridge_ports.remove(bridge_port));
        self.fids.retain(|fid| whole.fids.remove(fid));
    }
}

/// Retired numbers by stage. One batch per stage is enough: quiescence covers every number retired earlier, and one
/// sweep serves all waiting numbers.
#[derive(Debug, Default)]
pub(super) struct Retired {
    /// Some worker may still write these.
    in_use: Batch,
    /// These wait for the sweep in progress to end.
    quiesced: Batch,
    /// Quiesced before the current sweep began.
    sweeping: Batch,
}

impl Retired {
    /// Sets all numbers that are retired and not yet released; the latest image lacks them. Numbers that were already
    /// tracked keep their stage.
    pub(super) fn retire(&mut self, bridge_ports: Vec<(Fid, BridgePortId)>, fids: Vec<Fid>) {
        let mut new = Batch {
            bridge_ports: bridge_ports.into_iter().collect(),
            fids: fids.into_iter().collect(),
        };
        // Once a whole domain is retired, its bridge ports are no longer listed, and they may be reused together with
        // the domain.
        for batch in [&mut self.sweeping, &mut self.quiesced, &mut self.in_use] {
            batch.take_from(&mut new);
        }
        self.in_use.append(new);
    }

    /// Records that every worker runs the latest installed image.
    pub(super) fn quiesced(&mut self) {
        self.quiesced.append(std::mem::take(&mut self.in_use));
    }

    pub(super) fn is_waiting(&self) -> bool {
        !(self.in_use.is_empty() && self.quiesced.is_empty() && self.sweeping.is_empty())
    }

    /// Records the end of a sweep and the start of the next. Returns the numbers that can be released.
    pub(super) fn sweep_completed(&mut self) -> Option<Released> {
        let next = std::mem::take(&mut self.quiesced);
        let done = std::mem::replace(&mut self.sweeping, next);
        (!done.is_empty()).then(|| Released {
            bridge_ports: done.bridge_ports.into_iter().collect(),
            fids: done.fids.into_iter().collect(),
        })
    }
}
