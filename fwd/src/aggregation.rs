//! What LACP decides between two images, and that workers read: which members of an aggregation take
//! data, and which of them a flow leaves by.
//!
//! As for [next hops](crate::underlay), an image holds pointers to the cells of what it uses. So a member
//! that is lost costs some stores and no compile, and the frames that follow leave by the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};

use bridge_model::lacp::{BUCKETS, Distribution};
use bridge_model::types::{InterfaceId, Name};
use parking_lot::Mutex;

use crate::live::NO_LEASE;

/// In the bucket of a flow that no member carries.
const NOBODY: u16 = u16::MAX;

/// The bucket of a flow: the upper bits of its hash, as with the ways to a peer.
#[inline]
const fn bucket(hash: u16) -> usize {
    (hash as usize * BUCKETS) >> 16
}

/// The members that flows leave by, and until when this host may flood.
#[derive(Debug)]
pub struct LagCell {
    buckets: [AtomicU16; BUCKETS],
    floods_until: AtomicU64,
}

impl LagCell {
    fn new() -> Self {
        let buckets = [const { AtomicU16::new(NOBODY) }; BUCKETS];
        Self { buckets, floods_until: AtomicU64::new(NO_LEASE) }
    }

    /// Until when flooded frames may leave by an aggregation that hosts share.
    #[inline]
    pub fn floods_until(&self) -> u64 {
        self.floods_until.load(Ordering::Relaxed)
    }

    /// As [`Live::set_lease`](crate::Live::set_lease), for what is flooded.
    pub fn set_lease(&self, until: u64) {
        self.floods_until.store(until, Ordering::Relaxed);
    }

    /// The member for a flow with this hash.
    #[inline]
    pub(crate) fn member(&self, hash: u16) -> Option<InterfaceId> {
        let member = self.buckets.get(bucket(hash))?.load(Ordering::Relaxed);
        (member != NOBODY).then_some(InterfaceId(member))
    }

    /// Sends flows as `distribution` says. Takes effect with the next frame.
    pub fn distribute(&self, distribution: &Distribution) {
        for (bucket, member) in self.buckets.iter().zip(distribution.buckets()) {
            bucket.store(member.map_or(NOBODY, |member| member.0), Ordering::Relaxed);
        }
    }
}

/// One member: whether data is taken from it.
#[derive(Debug, Default)]
pub struct LagMember(AtomicBool);

impl LagMember {
    /// Data is taken.
    #[inline]
    pub(crate) fn collects(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Begins or ends to take data. Takes effect with the next burst.
    pub fn collect(&self, collects: bool) {
        self.0.store(collects, Ordering::Relaxed);
    }
}

/// The cells that images point to, for the life of the process. Only the control side takes its locks.
#[derive(Debug, Default)]
pub struct LagCells {
    lags: Mutex<BTreeMap<Name, Arc<LagCell>>>,
    members: Mutex<BTreeMap<(Name, InterfaceId), Arc<LagMember>>>,
}

impl LagCells {
    /// The cell of an aggregation; nothing leaves by a new one.
    pub fn lag(&self, name: &Name) -> Arc<LagCell> {
        let mut lags = self.lags.lock();
        Arc::clone(lags.entry(name.clone()).or_insert_with(|| Arc::new(LagCell::new())))
    }

    /// The cell of a member of an aggregation; nothing is taken from a new one.
    pub fn member(&self, lag: &Name, interface: InterfaceId) -> Arc<LagMember> {
        Arc::clone(self.members.lock().entry((lag.clone(), interface)).or_default())
    }

    /// Forgets what no image and no protocol uses any more.
    pub fn prune(&self) {
        self.lags.lock().retain(|_, cell| Arc::strong_count(cell) > 1);
        self.members.lock().retain(|_, cell| Arc::strong_count(cell) > 1);
    }
}
