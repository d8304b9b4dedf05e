//! Counts of learned MACs per learning domain, bridge port and port.
//!
//! Counts are signed: a worker's move is counted when its event arrives, and events from two workers may arrive in
//! either order. Once the event rings are empty the counts are exact, with one exception. While the table grows, a
//! worker on the new table can move a MAC before the writer has replayed an earlier move from the old table. The
//! earlier move then has no effect (the MAC's next frame corrects the entry) but stays counted. Counts of whole domains
//! are always exact.

use bridge_model::types::{BridgePortId, Fid, PortId};

#[derive(Debug, Default)]
struct FidCounts {
    learned: i64,
    bridge_ports: Vec<BridgePortCount>,
}

#[derive(Clone, Copy, Debug, Default)]
struct BridgePortCount {
    learned: i64,
    port: Option<PortId>,
}

/// Learned entries; static ones are not counted.
#[derive(Debug, Default)]
pub(super) struct Counts {
    fids: Vec<FidCounts>,
    ports: Vec<i64>,
}

fn at<T: Default>(items: &mut Vec<T>, index: usize) -> &mut T {
    if items.len() <= index {
        items.resize_with(index + 1, T::default);
    }
    &mut items[index]
}

impl Counts {
    /// Sets the port that a bridge port is counted for, and transfers its existing count.
    pub(super) fn assign(&mut self, fid: Fid, bridge_port: BridgePortId, port: PortId) {
        let count = at(&mut at(&mut self.fids, fid.index()).bridge_ports, bridge_port.index());
        if count.port == Some(port) {
            return;
        }
        let (learned, before) = (count.learned, count.port.replace(port));
        if let Some(before) = before {
            *at(&mut self.ports, before.index()) -= learned;
        }
        *at(&mut self.ports, port.index()) += learned;
    }

    /// Adds `change` to the count of a bridge port.
    pub(super) fn add(&mut self, fid: Fid, bridge_port: BridgePortId, change: i64) {
        let fid = at(&mut self.fids, fid.index());
        fid.learned += change;
        let count = at(&mut fid.bridge_ports, bridge_port.index());
        count.learned += change;
        if let Some(port) = count.port {
            *at(&mut self.ports, port.index()) += change;
        }
    }

    /// Counts an entry's move between two bridge ports.
    pub(super) fn transfer(&mut self, fid: Fid, from: BridgePortId, to: BridgePortId) {
        self.add(fid, from, -1);
        self.add(fid, to, 1);
    }

    pub(super) fn of_fid(&self, fid: Fid) -> u64 {
        count(self.fids.get(fid.index()).map(|fid| fid.learned))
    }

    pub(super) fn of_bridge_port(&self, fid: Fid, bridge_port: BridgePortId) -> u64 {
        let fid = self.fids.get(fid.index());
        count(
            fid.and_then(|fid| fid.bridge_ports.get(bridge_port.index()))
                .map(|bridge_port| bridge_port.learned),
        )
    }

    /// Returns the count of the port that a bridge port belongs to, or its own count if it has no port.
    pub(super) fn of_owning_port(&self, fid: Fid, bridge_port: BridgePortId) -> u64 {
        let bridge_ports = self.fids.get(fid.index()).map(|fid| &fid.bridge_ports);
        match bridge_ports.and_then(|bridge_ports| bridge_ports.get(bridge_port.index())) {
            Some(BridgePortCount { port: Some(port), .. }) => self.of_port(*port),
            Some(BridgePortCount { learned, port: None }) => count(Some(*learned)),
            None => 0,
        }
    }

    pub(super) fn of_port(&self, port: PortId) -> u64 {
        count(self.ports.get(port.index()).copied())
    }
}

fn count(learned: Option<i64>) -> u64 {
    learned.and_then(|learned| u64::try_from(learned).ok()).unwrap_or(0)
}
