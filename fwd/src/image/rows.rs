//! The member that each peer is in a bridge: one row for each VNI, by peer, for frames without a segment and then for
//! those of each. Equal rows are kept once.
//!
//! On a gateway with 1000 peers the rows take megabytes, so images share them. A row is never changed, and a new one goes
//! where no published image looks. Publishing an image orders those stores before the workers' loads.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use bridge_model::compile::VniTable;
use bridge_model::types::{MemberId, PeerId, SegmentId, Vni};
use parking_lot::Mutex;

use super::error::{ImageError, dangling};

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Rows {
    /// 0 is no member.
    cells: Arc<[AtomicU16]>,
    /// For the control side only.
    register: Arc<Mutex<Register>>,
}

#[derive(Debug, Default)]
struct Register {
    used: usize,
    /// Where each row begins, by its hash.
    known: BTreeMap<u64, usize>,
}

impl Rows {
    pub(super) fn with_capacity(cells: usize) -> Self {
        Self { cells: (0..cells).map(|_| AtomicU16::new(0)).collect(), register: Arc::default() }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(super) fn get(&self, index: usize) -> Option<MemberId> {
        self.cells.get(index).map(|cell| MemberId(cell.load(Relaxed)))
    }

    /// Where `row` begins; `None` if it is new and finds no room.
    pub(super) fn add(&self, row: &[u16]) -> Option<u32> {
        let (hash, mut register) = (hash(row), self.register.lock());
        let is_it = |first: &usize| {
            self.cells[*first..].iter().zip(row).all(|(cell, member)| cell.load(Relaxed) == *member)
        };
        if let Some(first) = register.known.get(&hash).copied().filter(is_it) {
            return u32::try_from(first).ok();
        }
        let first = register.used;
        let cells = self.cells.get(first..first + row.len())?;
        cells.iter().zip(row).for_each(|(cell, member)| cell.store(*member, Relaxed));
        register.used += row.len();
        register.known.insert(hash, first);
        u32::try_from(first).ok()
    }
}

pub(super) fn hash(row: &[u16]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(row)
}

/// The row of a bridge.
pub(super) fn row(
    vni: Vni,
    bridge: &VniTable,
    peers: usize,
    segments: u8,
) -> Result<Vec<u16>, ImageError> {
    let mut row = vec![0; peers];
    for (peer, member) in &bridge.members {
        let place = row.get_mut(peer.index());
        *place.ok_or_else(|| dangling(format!("VNI {vni}"), "peer", peer))? = member.0;
    }
    for segment in (1..=segments).map(SegmentId) {
        let first = row.len();
        row.extend_from_within(..peers);
        let Some(segment) = bridge.segments.get(&segment) else { continue };
        for (place, peer) in row[first..].iter_mut().zip((0..).map(PeerId)) {
            *place = segment.member_of(peer).map_or(*place, |member| member.0);
        }
    }
    Ok(row)
}
