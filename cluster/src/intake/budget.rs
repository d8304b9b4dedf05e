//! Bounds the memory of concurrent requests. Small requests are exempt, so large ones cannot keep them out.

use std::sync::Arc;

use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of requests that are still arriving, or waiting to be handled.
const BUFFERED_BYTES: usize = 256 << 20;
/// Estimated memory of the requests that are being handled. One request counts as at most half of it.
const HANDLED_BYTES: usize = 512 << 20;
/// Length up to which a request is exempt.
const EXEMPT_BYTES: usize = 16 << 10;
/// Assumed memory for each byte of a request, because a handler may parse it as JSON or YAML.
const EXPANSION: usize = 16;

/// The memory that a group of clients shares. A clone is another handle to it.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    buffered: Arc<Semaphore>,
    handled: Arc<Semaphore>,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            buffered: Arc::new(Semaphore::new(BUFFERED_BYTES)),
            handled: Arc::new(Semaphore::new(HANDLED_BYTES)),
        }
    }
}

impl Budget {
    /// Returns an empty reservation for the buffer of one request.
    pub(crate) fn reservation(&self) -> Reservation {
        Reservation { pool: Arc::clone(&self.buffered), bytes: 0 }
    }

    /// Waits until there is room to handle a request of `len` bytes that decodes to `decoded` bytes. The permit holds
    /// that room; an exempt request needs none.
    pub(crate) async fn admit(&self, len: usize, decoded: usize) -> Option<OwnedSemaphorePermit> {
        let cost = decoded.max(len.saturating_mul(EXPANSION)).min(HANDLED_BYTES / 2);
        if cost <= EXEMPT_BYTES * EXPANSION {
            return None;
        }
        // The cost fits 32 bits, and the semaphore is never closed.
        let cost = u32::try_from(cost).ok()?;
        Arc::clone(&self.handled).acquire_many_owned(cost).await.ok()
    }
}

/// Room for the buffer of one request, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    pool: Arc<Semaphore>,
    bytes: usize,
}

impl Reservation {
    /// Makes room for a buffer of `len` bytes, or refuses. It must not wait: a stream that is not read uses up the
    /// flow-control window of its HTTP/2 connection, and so stalls the requests that could free the room.
    pub(super) fn grow_to(&mut self, len: usize) -> Result<(), Failure> {
        let more = len.saturating_sub(EXEMPT_BYTES + self.bytes);
        let permit = u32::try_from(more).ok().and_then(|n| self.pool.try_acquire_many(n).ok());
        permit.ok_or_else(overloaded)?.forget();
        self.bytes += more;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.pool.add_permits(self.bytes);
    }
}

fn overloaded() -> Failure {
    let message = format!(
        "requests of this role fill the {} MiB for large requests; nothing was changed: try again, \
         and send fewer at once",
        BUFFERED_BYTES >> 20
    );
    Failure::new(ErrorReason::Overloaded, message)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn full_buffers_refuse_only_large_requests_until_one_ends() {
        let budget = Budget::default();
        let (mut first, mut second) = (budget.reservation(), budget.reservation());
        first.grow_to(1 << 20).unwrap();
        first.grow_to(EXEMPT_BYTES + BUFFERED_BYTES).unwrap();

        second.grow_to(EXEMPT_BYTES).unwrap();
        let refused = second.grow_to(EXEMPT_BYTES + 1).unwrap_err();

        assert_eq!(refused.reason, ErrorReason::Overloaded);
        drop(first);
        second.grow_to(EXEMPT_BYTES + BUFFERED_BYTES).unwrap();
    }

    #[test]
    fn two_of_the_largest_requests_are_handled_at_once() {
        let budget = Budget::default();
        let admit = |len, decoded| budget.admit(len, decoded).now_or_never();
        let first = admit(40 << 20, 0).unwrap();
        let _second = admit(0, usize::MAX).unwrap();

        assert!(admit(EXEMPT_BYTES + 1, 0).is_none());
        assert!(admit(100, EXEMPT_BYTES * EXPANSION + 1).is_none());
        assert!(admit(EXEMPT_BYTES, EXEMPT_BYTES * EXPANSION).is_some());
        drop(first);
        assert!(admit(40 << 20, 0).is_some());
    }
}
