//! The index of a ring that is shared with a peer or the kernel.
//!
//! The cursors of memif and XDP are generic over it, so that the tests can run them on loom's atomics.

#[cfg(test)]
pub(crate) mod model;

use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};

/// An atomic integer of type `T` that one side of a ring advances and the other reads.
pub(crate) trait RingIndex<T> {
    fn load(&self, order: Ordering) -> T;
    fn store(&self, value: T, order: Ordering);
}

impl RingIndex<u16> for AtomicU16 {
    #[inline]
    fn load(&self, order: Ordering) -> u16 {
        self.load(order)
    }

    #[inline]
    fn store(&self, value: u16, order: Ordering) {
        self.store(value, order);
    }
}

impl RingIndex<u32> for AtomicU32 {
    #[inline]
    fn load(&self, order: Ordering) -> u32 {
        self.load(order)
    }

    #[inline]
    fn store(&self, value: u32, order: Ordering) {
        self.store(value, order);
    }
}

/// The part of a memif ring's header that a cursor uses.
pub(crate) trait MemifHeader {
    type Index: RingIndex<u16>;

    /// The client's position.
    fn head(&self) -> &Self::Index;
    /// The server's position.
    fn tail(&self) -> &Self::Index;
    /// Returns the number of slots, a power of two.
    fn slots(&self) -> u16;
    /// Wakes the receiver, unless it polls.
    fn notify(&self);
}
