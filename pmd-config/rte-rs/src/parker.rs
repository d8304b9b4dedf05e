//! Blocks a polling thread until one of its receive queues has frames, or another thread has work for it.

use crate::queue::RxQueue;
use arrayvec::ArrayVec;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{getsockopt, sockopt};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, FromRawFd as _};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// Maximum number of descriptors to wait for, enough for 64 `af_packet` interfaces. The cost of `poll` grows with their
/// number.
const DESCRIPTORS: usize = 128;

/// The thread is in `poll`, or about to enter or leave it.
const PARKED: u8 = 1;
/// [`Parker::unpark`] was called since [`Parker::park`] last returned.
const NOTIFIED: u8 = 2;

/// Like [`std::thread::park`], but frames end the wait too. One thread parks, and any may unpark it.
///
/// No wake-up is lost, because every access to `state` is an acquire-release read-modify-write. If `unpark` comes
/// first, `park` sees `NOTIFIED` and does not block. Otherwise `unpark` sees `PARKED` and signals the eventfd. Either
/// way, the writes before `unpark` are visible after `park`.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct Parker {
    state: AtomicU8,
    event: OnceLock<File>,
}

/// The reason why [`Parker::park`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unparked {
    /// A queue may have frames, or cannot be waited for.
    Queue,
    /// [`Parker::unpark`], a signal or the timeout.
    Other,
}

impl Parker {
    /// Allows parking. Until then [`unpark`](Self::unpark) only reads memory.
    pub fn enable(&self) -> io::Result<()> {
        // SAFETY: `eventfd` takes only integers, no pointers.
        let raw = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
        if raw < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor was just opened and has no other owner.
        let event = unsafe { File::from_raw_fd(raw) };
        // A second call keeps the first descriptor.
        drop(self.event.set(event));
        Ok(())
    }

    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.event.get().is_some()
    }

    /// Whether [`park`](Self::park) can wait for all of `queues`: they belong to kernel interfaces, and are not too many.
    pub fn supports<'q>(mut queues: impl Iterator<Item = &'q RxQueue>) -> bool {
        let mut count = 0;
        queues.all(|queue| queue.descriptors(|_| count += 1)) && count <= DESCRIPTORS
    }

    /// Ends the current or the next [`park`](Self::park). Makes a system call only if the thread is parked.
    #[inline]
    pub fn unpark(&self) {
        // Every caller that sees `PARKED` signals, so that none depends on an earlier one that was preempted.
        if let Some(mut event) = self.event.get()
            && self.state.fetch_or(NOTIFIED, Ordering::AcqRel) & PARKED != 0
        {
            // The write fails only if the counter is full, and then the thread wakes anyway.
            let _ = event.write_all(&1_u64.to_ne_bytes());
        }
    }

    /// Blocks for at most `timeout`, rounded down to milliseconds. May return early without a reason.
    pub fn park<'q>(
        &self,
        queues: impl Iterator<Item = &'q RxQueue>,
        timeout: Duration,
    ) -> Unparked {
        let Some(mut event) = self.event.get() else { return Unparked::Queue };
        let mut sources = ArrayVec::<PollFd<'_>, { DESCRIPTORS + 1 }>::new();
        sources.push(PollFd::new(event.as_fd(), PollFlags::POLLIN));
        for queue in queues {
            let mut fits = true;
            let watch = |source| {
                fits &= sources.try_push(PollFd::new(source, PollFlags::POLLIN)).is_ok();
            };
            if queue.has_work() || !queue.descriptors(watch) || !fits {
                return Unparked::Queue;
            }
        }
        if self.state.fetch_or(PARKED, Ordering::AcqRel) & NOTIFIED == 0 {
            // An error such as `EINTR` is an early return.
            let _ = poll(&mut sources, PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX));
        }
        self.state.swap(0, Ordering::AcqRel);
        if sources.first().is_some_and(|source| source.any() != Some(false)) {
            // Resets the counter. A signal that comes later ends the next wait early.
            let _ = event.read_exact(&mut [0; 8]);
        }
        let mut reason = Unparked::Other;
        for source in sources.iter().skip(1) {
            let events = source.revents().unwrap_or(PollFlags::POLLIN);
            if events.contains(PollFlags::POLLERR) {
                // A socket keeps the `ENETDOWN` of an interface that was down, which would end every `poll` at once.
                let _ = getsockopt(source, sockopt::SocketError);
            }
            if !events.is_empty() {
                reason = Unparked::Queue;
            }
        }
        reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU32;

    /// Longer than a test may run, so that a lost wake-up fails it.
    const FOREVER: Duration = Duration::from_secs(3600);

    fn enabled() -> Parker {
        let parker = Parker::default();
        parker.enable().unwrap();
        parker
    }

    #[test]
    fn unpark_before_park_ends_one_wait() {
        let parker = enabled();
        parker.unpark();
        assert_eq!(parker.park(std::iter::empty(), FOREVER), Unparked::Other);

        let timeout = Duration::from_millis(5);
        #[expect(clippy::disallowed_methods, reason = "a test")]
        let begin = std::time::Instant::now();
        parker.park(std::iter::empty(), timeout);
        assert!(begin.elapsed() >= timeout);
    }

    #[test]
    fn no_wakeup_is_lost_between_two_threads() {
        const ROUNDS: u32 = 2000;
        let (parkers, turn) = ([enabled(), enabled()], AtomicU32::new(0));
        std::thread::scope(|scope| {
            for (first, own, other) in
                [(0, &parkers[0], &parkers[1]), (1, &parkers[1], &parkers[0])]
            {
                let turn = &turn;
                scope.spawn(move || {
                    for round in (first..ROUNDS).step_by(2) {
                        // Relaxed, because the parker has to order the accesses.
                        while turn.load(Ordering::Relaxed) != round {
                            own.park(std::iter::empty(), FOREVER);
                        }
                        turn.store(round + 1, Ordering::Relaxed);
                        other.unpark();
                    }
                });
            }
        });
        assert_eq!(turn.into_inner(), ROUNDS);
    }
}
