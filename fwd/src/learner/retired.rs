//! Tracks retired bridge port numbers and fids until they can be reused.
//!
//! A retired ID may be reused when no entry holds it or can acquire it: after all workers have quiesced on an image
//! without it, and a sweep that began later has visited every entry.
//!
//! Each ID passes through the stages independently: publishing an image starts the wait only for the IDs that this
//! image retired. If it restarted the wait for all IDs, a site that changes once a second would never release any.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bridge_model::types::{BridgePortId, Fid};

/// Retired bridge port IDs and fids that no MAC table entry holds any more.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Released {
    pub bridge_ports: Vec<(Fid, BridgePortId)>,
    pub fids: Vec<Fid>,
}

/// Retired bridge port IDs and fids that are at the same stage of release.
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

    /// Keeps in this batch only the IDs that are also in `whole`, and removes those IDs from `whole`.
    fn take_from(&mut self, whole: &mut Self) {
        self.bridge_ports.retain(|bridge_port| whole.bridge_ports.remove(bridge_port));
        self.fids.retain(|fid| whole.fids.remove(fid));
    }
}

/// Retired bridge port IDs and fids, by stage of release. One batch per stage is enough: quiescence covers every ID
/// retired earlier, and one sweep serves all waiting IDs.
#[derive(Debug, Default)]
pub(super) struct Retired {
    /// IDs that a worker on an older image may still write to the MAC table.
    in_use: Batch,
    /// IDs that no worker uses any more, waiting for the next sweep to begin.
    quiesced: Batch,
    /// IDs that no worker used when the current sweep began. They are released when it ends.
    sweeping: Batch,
}

impl Retired {
    /// Sets the complete list of IDs that are retired and not yet released. IDs that were already tracked keep their
    /// stage.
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

    /// Records the end of a sweep and the start of the next. Returns the IDs that can be released.
    pub(super) fn sweep_completed(&mut self) -> Option<Released> {
        let next = std::mem::take(&mut self.quiesced);
        let done = std::mem::replace(&mut self.sweeping, next);
        (!done.is_empty()).then(|| Released {
            bridge_ports: done.bridge_ports.into_iter().collect(),
            fids: done.fids.into_iter().collect(),
        })
    }
}
