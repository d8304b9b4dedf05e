//! LACP state that workers read and that changes between images: which LAG members are collecting, and which member
//! each flow leaves by.
//!
//! As with [next hops](crate::underlay), an image points to shared atomic state. Losing a member therefore costs a few
//! stores and no compile, and later frames use the other members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};

use bridge_model::lacp::{BUCKETS, Distribution};
use bridge_model::types::{InterfaceId, Name};
use parking_lot::Mutex;

use crate::live::NO_LEASE;

/// Marks a hash bucket that has no distributing member.
const NO_MEMBER: u16 = u16::MAX;

/// Maps a flow hash to its bucket using the upper bits, in the same way as ECMP path selection.
#[inline]
const fn bucket(hash: u16) -> usize {
    (hash as usize * BUCKETS) >> 16
}

/// A LAG's distribution table, and the deadline until which this host may flood to the LAG.
#[derive(Debug)]
pub struct AtomicLag {
    buckets: [AtomicU16; BUCKETS],
    floods_until: AtomicU64,
}

impl AtomicLag {
    fn new() -> Self {
        let buckets = [const { AtomicU16::new(NO_MEMBER) }; BUCKETS];
        Self { buckets, floods_until: AtomicU64::new(NO_LEASE) }
    }

    /// Returns the deadline for flooding to an MLAG, in ticks.
    #[inline]
    pub fn floods_until(&self) -> u64 {
        self.floods_until.load(Ordering::Relaxed)
    }

    /// Sets the deadline, in ticks, until which this host may flood to the LAG. Like `LiveState::set_lease`, but for
    /// flooded frames.
    pub fn set_lease(&self, until: u64) {
        self.floods_until.store(until, Ordering::Relaxed);
    }

    /// Returns the LAG member for a flow hash.
    #[inline]
    pub(crate) fn select_member(&self, hash: u16) -> Option<InterfaceId> {
        let lag_member = self.buckets.get(bucket(hash))?.load(Ordering::Relaxed);
        (lag_member != NO_MEMBER).then_some(InterfaceId(lag_member))
    }

    /// Whether any member distributes.
    pub fn is_up(&self) -> bool {
        self.select_member(0).is_some()
    }

    /// Installs a distribution table. Takes effect with the next frame.
    pub fn distribute(&self, distribution: &Distribution) {
        for (bucket, lag_member) in self.buckets.iter().zip(distribution.buckets()) {
            bucket
                .store(lag_member.map_or(NO_MEMBER, |lag_member| lag_member.0), Ordering::Relaxed);
        }
    }
}

/// The LACP collecting state of one LAG member.
#[derive(Debug, Default)]
pub struct AtomicLagMember(AtomicBool);

impl AtomicLagMember {
    /// Whether data frames are accepted from this member.
    #[inline]
    pub(crate) fn is_collecting(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Starts or stops accepting data frames. Takes effect with the next burst.
    pub fn set_collecting(&self, collects: bool) {
        self.0.store(collects, Ordering::Relaxed);
    }
}

/// Owns the LAG state that images point to, for the life of the process. Only the control plane takes its locks.
#[derive(Debug, Default)]
pub struct LagRegistry {
    lags: Mutex<BTreeMap<Name, Arc<AtomicLag>>>,
    members: Mutex<BTreeMap<(Name, InterfaceId), Arc<AtomicLagMember>>>,
}

impl LagRegistry {
    /// Returns the state of a LAG. A new LAG has no distributing member.
    pub fn lag(&self, name: &Name) -> Arc<AtomicLag> {
        let mut lags = self.lags.lock();
        Arc::clone(lags.entry(name.clone()).or_insert_with(|| Arc::new(AtomicLag::new())))
    }

    /// Returns the state of a LAG member. A new member is not collecting.
    pub fn member(&self, lag: &Name, interface: InterfaceId) -> Arc<AtomicLagMember> {
        Arc::clone(self.members.lock().entry((lag.clone(), interface)).or_default())
    }

    /// Drops the state that no image or protocol references.
    pub fn prune(&self) {
        self.lags.lock().retain(|_, state| Arc::strong_count(state) > 1);
        self.members.lock().retain(|_, state| Arc::strong_count(state) > 1);
    }
}
