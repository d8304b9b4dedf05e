//! Lends a value to a worker, and takes it back between two bursts.
//!
//! ```text
//!   the connection's thread              worker
//!   open = false                         inside = true
//!   wait until it is not inside          open? -> burst
//!   take the value                       inside = false
//! ```
//!
//! A fence would make the worker wait for all its stores to the peer's cache lines. So the closing
//! side alone pays for it, with `membarrier`.

use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicBool, Ordering, compiler_fence, fence};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Gate<T> {
    is_open: AtomicBool,
    is_inside: AtomicBool,
    /// The kernel has no `membarrier`.
    needs_fence: bool,
    replacing: Mutex<()>,
    value: UnsafeCell<Option<T>>,
}

// SAFETY: one thread at a time has the value, as with a mutex.
unsafe impl<T: Send> Sync for Gate<T> {}

impl<T> Gate<T> {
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

    /// Runs `burst` if there is a value; 0 if not. Does not wait.
    ///
    /// # Safety
    /// No other call of this is under way.
    #[inline]
    pub(super) unsafe fn pass(&self, burst: impl FnOnce(&mut T) -> usize) -> usize {
        // Or a worker that does nothing else would seldom be seen outside.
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
            // SAFETY: `replace` has not closed the gate yet, so it will see that we are inside.
            unsafe { &mut *self.value.get() }.as_mut().map_or(0, burst)
        } else {
            0
        };
        self.is_inside.store(false, Ordering::Release);
        count
    }

    /// Waits for the burst that is under way.
    pub(super) fn replace(&self, value: Option<T>) -> Option<T> {
        const PAUSE: Duration = Duration::from_micros(20);
        let _alone = self.replacing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_open.swap(false, Ordering::SeqCst) {
            // It fails only while the kernel is out of memory.
            while !self.needs_fence && !membarrier(libc::MEMBARRIER_CMD_PRIVATE_EXPEDITED) {
                std::thread::sleep(PAUSE);
            }
            while self.is_inside.load(Ordering::SeqCst) {
                std::thread::sleep(PAUSE);
            }
        }
        let is_open = value.is_some();
        // SAFETY: the gate is closed, and nobody who found it open is inside.
        let old = unsafe { self.value.get().replace(value) };
        self.is_open.store(is_open, Ordering::Release);
        old
    }
}

fn membarrier(command: i32) -> bool {
    // SAFETY: takes integers, and neither command touches memory.
    unsafe { libc::syscall(libc::SYS_membarrier, command, 0, 0) == 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_taken_back_only_after_the_burst_under_way() {
        let gate = Gate::new();
        gate.replace(Some(1));
        std::thread::scope(|scope| {
            let burst = |value: &mut i32| {
                scope.spawn(|| assert_eq!(gate.replace(None), Some(2)));
                while gate.is_open.load(Ordering::SeqCst) {
                    std::thread::yield_now();
                }
                (0..100).for_each(|_| std::thread::yield_now());
                *value = 2;
                7
            };
            // SAFETY: no other thread passes.
            assert_eq!(unsafe { gate.pass(burst) }, 7);
        });
        // SAFETY: as above.
        assert_eq!(unsafe { gate.pass(|_| 7) }, 0);
    }
}
