//! Remembers recently answered ARP/ND requests, so that a repeated request is flooded (rule S4).
//!
//! All workers write without a lock. If two take the same slot at once, one record is overwritten, and a repeat of that
//! request is answered instead of flooded.

use bridge_model::suppression::REPEAT_SECONDS;

use crate::sync::{AtomicU64, Ordering};

/// Slots of one bucket: a cache line.
const WIDTH: usize = 8;
/// The bits of a slot that hold the time of the reply, in seconds. The rest is the request's hash.
const SECOND: u64 = (1 << 24) - 1;
/// Set in a slot that has been used.
const USED: u64 = 1 << 63;

#[derive(Debug, Default)]
#[repr(align(64))]
struct Bucket([AtomicU64; WIDTH]);

#[derive(Debug)]
pub(super) struct Answered {
    buckets: Box<[Bucket]>,
    second: AtomicU64,
}

/// Permission to answer one request.
#[derive(Debug)]
pub(crate) struct Ticket<'t> {
    slot: &'t AtomicU64,
    word: u64,
}

impl Ticket<'_> {
    /// Records the request as answered.
    pub(crate) fn spend(self) {
        self.slot.store(self.word, Ordering::Relaxed);
    }
}

impl Answered {
    /// Allocates room for `requests` entries, a power of two.
    pub(super) fn new(requests: usize) -> Self {
        let buckets = (0..requests / WIDTH).map(|_| Bucket::default()).collect();
        Self { buckets, second: AtomicU64::new(0) }
    }

    pub(super) fn set_second(&self, second: u64) {
        self.second.store(second, Ordering::Relaxed);
    }

    /// Returns `None` if the request with this hash was answered recently, or if there is no room to remember it.
    pub(super) fn ticket(&self, hash: u64) -> Option<Ticket<'_>> {
        let index = usize::try_from(hash & SECOND).ok()? & self.buckets.len().wrapping_sub(1);
        let now = self.second.load(Ordering::Relaxed);
        let request = hash & !SECOND | USED;
        let mut free = None;
        for slot in &self.buckets.get(index)?.0 {
            let word = slot.load(Ordering::Relaxed);
            if word & USED == 0 || now.wrapping_sub(word) & SECOND >= REPEAT_SECONDS {
                free = Some(slot);
            } else if word & !SECOND == request {
                return None;
            }
        }
        free.map(|slot| Ticket { slot, word: request | now & SECOND })
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn s4_request_is_not_answered_when_the_repeat_table_is_full() {
        let answered = Answered::new(WIDTH);
        // The time stamp wraps during the test.
        answered.set_second(SECOND);
        for request in 0..8 {
            answered.ticket(request << 32).unwrap().spend();
        }
        answered.set_second(SECOND + REPEAT_SECONDS - 1);
        assert!(answered.ticket(0).is_none() && answered.ticket(8 << 32).is_none());
        answered.set_second(SECOND + REPEAT_SECONDS);
        assert!(answered.ticket(0).is_some() && answered.ticket(8 << 32).is_some());
    }
}
