//! Maps a VNI and a peer to a bridge port. Each VNI has one row, indexed by peer: first for frames without a segment,
//! then for each segment. Equal rows are stored once.
//!
//! On a gateway with 1000 peers the rows take megabytes, so images share them. A row is never changed, and a new one is
//! written where no published image reads. Publishing an image orders those stores before the workers' loads.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use bridge_model::compile::VniTable;
use bridge_model::types::{BridgePortId, PeerId, SegmentId, Vni};
use parking_lot::Mutex;

use super::error::{ImageError, dangling};

/// Append-only storage for the rows, shared between images.
#[derive(Clone, Debug)]
pub(super) struct Rows {
    /// Bridge port numbers; 0 is none.
    slots: Arc<[AtomicU16]>,
    /// Used only by the control plane.
    index: Arc<Mutex<RowIndex>>,
}

#[derive(Debug, Default)]
struct RowIndex {
    used: usize,
    /// The offset of each row, by its hash.
    known: BTreeMap<u64, usize>,
}

impl Rows {
    pub(super) fn with_capacity(slots: usize) -> Self {
        Self { slots: (0..slots).map(|_| AtomicU16::new(0)).collect(), index: Arc::default() }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(super) fn get(&self, index: usize) -> Option<BridgePortId> {
        self.slots.get(index).map(|slot| BridgePortId(slot.load(Relaxed)))
    }

    /// Returns the offset of `row`, adding it if it is new; `None` if there is no room.
    pub(super) fn add(&self, row: &[u16]) -> Option<u32> {
        let (hash, mut index) = (hash(row), self.index.lock());
        let is_equal = |first: &usize| {
            self.slots[*first..]
                .iter()
                .zip(row)
                .all(|(slot, bridge_port)| slot.load(Relaxed) == *bridge_port)
        };
        if let Some(first) = index.known.get(&hash).copied().filter(is_equal) {
            return u32::try_from(first).ok();
        }
        let first = index.used;
        let slots = self.slots.get(first..first + row.len())?;
        slots.iter().zip(row).for_each(|(slot, bridge_port)| slot.store(*bridge_port, Relaxed));
        index.used += row.len();
        index.known.insert(hash, first);
        u32::try_from(first).ok()
    }
}

pub(super) fn hash(row: &[u16]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(row)
}

/// Builds the row of a bridge.
pub(super) fn row(
    vni: Vni,
    bridge: &VniTable,
    peers: usize,
    segments: u8,
) -> Result<Vec<u16>, ImageError> {
    let mut row = vec![0; peers];
    for (peer, bridge_port) in bridge.bridge_ports.entries() {
        let slot = row.get_mut(peer.index());
        *slot.ok_or_else(|| dangling(format!("VNI {vni}"), "peer", peer))? = bridge_port.0;
    }
    for segment in (1..=segments).map(SegmentId) {
        let first = row.len();
        row.extend_from_within(..peers);
        let Some(segment) = bridge.segments.get(&segment) else { continue };
        for (slot, peer) in row[first..].iter_mut().zip((0..).map(PeerId)) {
            *slot = segment.ingress_port(peer).map_or(*slot, |bridge_port| bridge_port.0);
        }
    }
    Ok(row)
}
