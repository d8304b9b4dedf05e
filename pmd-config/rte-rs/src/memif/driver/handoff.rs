//! Lends a value to a worker, and takes it back between two bursts.
//!
//! ```text
//!   the connection's thread              worker
//!   open = false                         inside = true
//!   wait until it is not inside          open? -> burst
//!   take the value                       inside = false
//! ```
//!
//! A fence would make the worker wait for all its stores to the peer's cache lines. So only the closing side pays for
//! synchronization, with `membarrier`.

use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicBool, Ordering, compiler_fence, fence};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Handoff<T> {
    is_open: AtomicBool,
    is_inside: AtomicBool,
    /// Set if the kernel lacks `membarrier`, so that the worker needs a real fence.
    needs_fence: bool,
    replacing: Mutex<()>,
    value: UnsafeCell<Option<T>>,
}

// SAFETY: only one thread at a time accesses the value, as with a mutex.
unsafe impl<T: Send> Sync for Handoff<T> {}

impl<T> Handoff<T> {
    pub(super) fn new() -> Self {
        static REGISTERED: OnceLock<bool> = OnceLock::new();
        let register = || membarrier(libc::MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED);
        Self {
            is_open: AtomicBool::new(false),
            is_inside: AtomicBool::new(false),
            needs_fence: !REGISTERED.get_or_init(register),
            replacing: Mutex::new(()),
            value: UnsafeCell::new(None),
        }
    }

    /// Runs `burst` on the value, or returns 0 if there is none. Never blocks.
    ///
    /// # Safety
    /// No other call of `access` on this handoff runs concurrently.
    #[inline]
    pub(super) unsafe fn access(&self, burst: impl FnOnce(&mut T) -> usize) -> usize {
        // Check `is_open` before setting `is_inside`. Otherwise `replace` would rarely see `is_inside` false while a
        // worker polls in a tight loop.
        if !self.is_open.load(Ordering::Relaxed) {
            return 0;
        }
        self.is_inside.store(true, Ordering::Relaxed);
        if self.needs_fence {
            fence(Ordering::SeqCst);
        } else {
            compiler_fence(Ordering::SeqCst);
        }
        let count = if self.is_open.load(Ordering::Acquire) {
            // SAFETY: `replace` has not cleared `is_open` yet, so it will see `is_inside` and wait.
            unsafe { &mut *self.value.get() }.as_mut().map_or(0, burst)
        } else {
            0
        };
        self.is_inside.store(false, Ordering::Release);
        count
    }

    /// Replaces the value and returns the old one, after waiting for any burst in progress.
    pub(super) fn replace(&self, value: Option<T>) -> Option<T> {
        const PAUSE: Duration = Duration::from_micros(20);
        let _alone = self.replacing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_open.swap(false, Ordering::SeqCst) {
            // `membarrier` fails only while the kernel is out of memory.
            while !self.needs_fence && !membarrier(libc::MEMBARRIER_CMD_PRIVATE_EXPEDITED) {
                std::thread::sleep(PAUSE);
            }
            while self.is_inside.load(Ordering::SeqCst) {
                std::thread::sleep(PAUSE);
            }
        }
        let is_open = value.is_some();
        // SAFETY: `is_open` is false, and any worker that saw it true has finished its burst.
        let old = unsafe { self.value.get().replace(value) };
        self.is_open.store(is_open, Ordering::Release);
        old
    }
}

fn membarrier(command: i32) -> bool {
    // SAFETY: `membarrier` takes only integers, and neither command touches memory.
    unsafe { libc::syscall(libc::SYS_membarrier, command, 0, 0) == 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replace_waits_for_burst_in_progress() {
        let handoff = Handoff::new();
        handoff.replace(Some(1));
        std::thread::scope(|scope| {
            let burst = |value: &mut i32| {
                scope.spawn(|| assert_eq!(handoff.replace(None), Some(2)));
                while handoff.is_open.load(Ordering::SeqCst) {
                    std::thread::yield_now();
                }
                (0..100).for_each(|_| std::thread::yield_now());
                *value = 2;
                7
            };
            // SAFETY: no other thread calls `access`.
            assert_eq!(unsafe { handoff.access(burst) }, 7);
        });
        // SAFETY: no other thread calls `access`.
        assert_eq!(unsafe { handoff.access(|_| 7) }, 0);
    }
}
