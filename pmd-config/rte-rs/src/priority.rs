//! A mutex with priority inheritance, for threads of different priorities.

use std::cell::UnsafeCell;
use std::fmt;
use std::marker::PhantomData;
use std::mem::MaybeUninit;
use std::ops::{Deref, DerefMut};

/// A mutex whose owner inherits the priority of its waiters (`PTHREAD_PRIO_INHERIT`, POSIX.1-2008).
///
/// With an ordinary mutex, a real-time thread waits until a preempted owner is scheduled again, which takes tens of
/// milliseconds on a busy host.
pub struct PriorityMutex<T> {
    /// The pthread mutex. It is boxed, because the kernel identifies a mutex by its address.
    lock: Box<UnsafeCell<libc::pthread_mutex_t>>,
    value: UnsafeCell<T>,
}

// SAFETY: the value is `Send`, and the pthread mutex is boxed, so it stays in place when `self` moves.
unsafe impl<T: Send> Send for PriorityMutex<T> {}
// SAFETY: only the lock's owner accesses the value, so one thread at a time, and the value is `Send`.
unsafe impl<T: Send> Sync for PriorityMutex<T> {}

/// `PTHREAD_PRIO_INHERIT` of glibc's `pthread.h`, which the `libc` crate does not have.
const PRIO_INHERIT: libc::c_int = 1;

impl<T> PriorityMutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(value: T) -> Self {
        let lock = Box::new(UnsafeCell::new(libc::PTHREAD_MUTEX_INITIALIZER));
        let mut attributes = MaybeUninit::uninit();
        // If any of these calls fails, the mutex keeps its static initializer and has no priority inheritance.
        // SAFETY: `attributes` is valid for writes, and this call initializes it.
        if unsafe { libc::pthread_mutexattr_init(attributes.as_mut_ptr()) } == 0 {
            // SAFETY: `pthread_mutexattr_init` has initialized `attributes`.
            let code = unsafe {
                libc::pthread_mutexattr_setprotocol(attributes.as_mut_ptr(), PRIO_INHERIT)
            };
            if code == 0 {
                // SAFETY: the attributes are initialized, and the mutex is not shared yet.
                unsafe { libc::pthread_mutex_init(lock.get(), attributes.as_ptr()) };
            }
            // SAFETY: the attributes are initialized, and are not used afterwards.
            unsafe { libc::pthread_mutexattr_destroy(attributes.as_mut_ptr()) };
        }
        Self { lock, value: UnsafeCell::new(value) }
    }

    /// Blocks until the lock is acquired. The lock is not reentrant. Aborts the process if locking fails.
    pub fn lock(&self) -> PriorityGuard<'_, T> {
        // SAFETY: the mutex was initialized in `new`, and is boxed, so it does not move.
        if unsafe { libc::pthread_mutex_lock(self.lock.get()) } != 0 {
            // Abort, because returning a guard without holding the lock would allow a data race.
            std::process::abort();
        }
        PriorityGuard { mutex: self, not_send: PhantomData }
    }
}

impl<T: Default> Default for PriorityMutex<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Drop for PriorityMutex<T> {
    fn drop(&mut self) {
        // SAFETY: the mutex was initialized in `new`, and is unlocked, because a guard would borrow `self`.
        unsafe { libc::pthread_mutex_destroy(self.lock.get()) };
    }
}

impl<T> fmt::Debug for PriorityMutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PriorityMutex").finish_non_exhaustive()
    }
}

/// Grants access to the value of a [`PriorityMutex`], and unlocks it when dropped.
#[derive(Debug)]
pub struct PriorityGuard<'a, T> {
    mutex: &'a PriorityMutex<T>,
    /// Makes the guard `!Send`: the locking thread must also unlock.
    not_send: PhantomData<*const ()>,
}

impl<T> Deref for PriorityGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: this thread holds the lock.
        unsafe { &*self.mutex.value.get() }
    }
}

impl<T> DerefMut for PriorityGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: this thread holds the lock, and the guard stays mutably borrowed while the reference lives.
        unsafe { &mut *self.mutex.value.get() }
    }
}

impl<T> Drop for PriorityGuard<'_, T> {
    fn drop(&mut self) {
        // SAFETY: this thread locked the mutex, and unlocks it exactly once.
        unsafe { libc::pthread_mutex_unlock(self.mutex.lock.get()) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priority_mutex_provides_mutual_exclusion() {
        const ITERATIONS: u64 = 20_000;
        let sum = PriorityMutex::new((0_u64, 0_u64));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..ITERATIONS {
                        let mut both = sum.lock();
                        both.0 += 1;
                        assert_eq!(both.0, both.1 + 1);
                        both.1 += 1;
                    }
                });
            }
        });
        assert_eq!(*sum.lock(), (4 * ITERATIONS, 4 * ITERATIONS));
    }
}
