//! State shared by the library's thread, a device's queues and its control thread.
//!
//! The library frees a VM's device and unmaps its memory right after reporting that the VM stopped. So a burst sets its
//! in-progress flag and then reads the device ID, while [`Port::stop`] clears the ID and then waits for the flags: at
//! least one of them sees the other. Ring changes of a running VM need no such protocol, because the library locks the
//! ring.

use super::rings::{Pairs, Rings};
use crate::mbuf::Mbuf;
use crate::stats::Statistics;
use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Device ID that means that no VM is running.
const NO_VM: c_int = -1;

/// State of one vhost-user device, which outlives its connections.
#[derive(Debug)]
pub(super) struct Port {
    vm: Vm,
    pub(super) receiving: Side,
    pub(super) sending: Side,
    /// Held by a non-worker thread while it uses the library's device.
    control_lock: Mutex<()>,
}

/// The connected VM's device ID, features and enabled rings, in one cache line. While no VM is connected, a worker
/// reads only this cache line.
#[derive(Debug)]
#[repr(align(64))]
struct Vm {
    /// The library's ID of the running device.
    vid: AtomicI32,
    /// The negotiated virtio features.
    features: AtomicU64,
    has_new_rings: AtomicBool,
    to_vm: SharedPairs,
    from_vm: SharedPairs,
}

/// Flag and counters of one direction, in a cache line that only the queue's owner writes.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct Side {
    is_in_burst: AtomicBool,
    frames: AtomicU64,
    bytes: AtomicU64,
    no_buffer: AtomicU64,
}

/// A `Pairs` bitmap as two atomics. Rings are enabled one at a time, so the halves need not change together.
#[derive(Debug, Default)]
struct SharedPairs([AtomicU64; 2]);

impl SharedPairs {
    #[inline]
    fn get(&self) -> Pairs {
        let (low, high) = (self.0[0].load(Ordering::Acquire), self.0[1].load(Ordering::Acquire));
        Pairs(u128::from(high) << 64 | u128::from(low))
    }

    #[expect(clippy::cast_possible_truncation, reason = "the two halves")]
    fn set(&self, pairs: Pairs) {
        self.0[0].store(pairs.0 as u64, Ordering::Release);
        self.0[1].store((pairs.0 >> 64) as u64, Ordering::Release);
    }
}

impl Side {
    #[cold]
    pub(super) fn count_lost(&self, frames: u64) {
        self.no_buffer.fetch_add(frames, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn count(&self, frames: &[Mbuf]) {
        let add = |counter: &AtomicU64, amount: u64| {
            counter.store(counter.load(Ordering::Relaxed).wrapping_add(amount), Ordering::Relaxed);
        };
        add(&self.frames, frames.len() as u64);
        add(&self.bytes, frames.iter().map(|frame| u64::from(frame.frame_len())).sum());
    }
}

impl Port {
    pub(super) fn new() -> Self {
        let vm = Vm {
            vid: AtomicI32::new(NO_VM),
            features: AtomicU64::new(0),
            has_new_rings: AtomicBool::new(false),
            to_vm: SharedPairs::default(),
            from_vm: SharedPairs::default(),
        };
        Self {
            vm,
            receiving: Side::default(),
            sending: Side::default(),
            control_lock: Mutex::new(()),
        }
    }

    #[inline]
    pub(super) fn is_running(&self) -> bool {
        self.vm.vid.load(Ordering::Relaxed) != NO_VM
    }

    /// Whether `vid` is the `librte_vhost` device that the queues currently serve.
    pub(super) fn serves(&self, vid: c_int) -> bool {
        self.vm.vid.load(Ordering::Relaxed) == vid
    }

    /// Whether the VM has negotiated all of `features`. Outside a burst, the result may refer to the previous VM.
    #[inline]
    pub(super) fn has_features(&self, features: u64) -> bool {
        self.vm.features.load(Ordering::Relaxed) & features == features
    }

    /// Makes the library's device `vid` available to the queues.
    pub(super) fn run(&self, vid: c_int, rings: Rings, features: u64) {
        self.vm.features.store(features, Ordering::Relaxed);
        self.set_rings(rings);
        self.vm.vid.store(vid, Ordering::SeqCst);
    }

    /// Makes the `librte_vhost` device unavailable to the queues, and blocks until no thread uses it.
    pub(super) fn stop(&self) {
        self.vm.vid.store(NO_VM, Ordering::SeqCst);
        for side in [&self.receiving, &self.sending] {
            // A burst takes microseconds, unless its worker was preempted.
            while side.is_in_burst.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_micros(20));
            }
        }
        drop(self.control_lock.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub(super) fn set_rings(&self, rings: Rings) {
        self.vm.to_vm.set(rings.to_vm);
        self.vm.from_vm.set(rings.from_vm);
        self.vm.has_new_rings.store(true, Ordering::Release);
    }

    #[inline]
    pub(super) fn rings(&self) -> Rings {
        Rings { to_vm: self.vm.to_vm.get(), from_vm: self.vm.from_vm.get() }
    }

    /// Returns `true` once after each change of the rings.
    #[inline]
    pub(super) fn take_new_rings(&self) -> bool {
        let flag = &self.vm.has_new_rings;
        flag.load(Ordering::Relaxed) && flag.swap(false, Ordering::AcqRel)
    }

    /// Calls `burst` with the library's device ID, which stays valid during the call; returns 0 without a VM. Only the
    /// queue that owns `side` may call this. Does not block.
    #[inline]
    pub(super) fn burst(&self, side: &Side, burst: impl FnOnce(c_int) -> usize) -> usize {
        if !self.is_running() {
            return 0;
        }
        side.is_in_burst.store(true, Ordering::SeqCst);
        let vid = self.vm.vid.load(Ordering::SeqCst);
        let frames = if vid == NO_VM { 0 } else { burst(vid) };
        side.is_in_burst.store(false, Ordering::Release);
        frames
    }

    /// Like [`burst`](Self::burst), for any thread that may block.
    pub(super) fn with_device<T>(&self, query: impl FnOnce(c_int) -> T) -> Option<T> {
        let _guard = self.control_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let vid = self.vm.vid.load(Ordering::SeqCst);
        (vid != NO_VM).then(|| query(vid))
    }

    /// Returns the counters. Without a buffer or ring space a frame stays queued; only a frame in a large buffer can be
    /// lost.
    pub(super) fn statistics(&self) -> Statistics {
        Statistics {
            received_frames: self.receiving.frames.load(Ordering::Relaxed),
            received_bytes: self.receiving.bytes.load(Ordering::Relaxed),
            sent_frames: self.sending.frames.load(Ordering::Relaxed),
            sent_bytes: self.sending.bytes.load(Ordering::Relaxed),
            no_buffer: self.receiving.no_buffer.load(Ordering::Relaxed),
            ..Statistics::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_waits_for_current_burst_and_blocks_new_ones() {
        let port = Port::new();
        let has_stopped = AtomicBool::new(false);
        port.run(7, Rings::default(), 0);
        std::thread::scope(|scope| {
            let frames = port.burst(&port.receiving, |vid| {
                scope.spawn(|| {
                    port.stop();
                    has_stopped.store(true, Ordering::SeqCst);
                });
                while port.is_running() {
                    std::thread::yield_now();
                }
                (0..100).for_each(|_| std::thread::yield_now());
                assert_eq!(port.burst(&port.sending, |_| 1), 0);
                assert!(!has_stopped.load(Ordering::SeqCst));
                usize::try_from(vid).unwrap()
            });
            assert_eq!(frames, 7);
        });
        assert!(has_stopped.load(Ordering::SeqCst));
    }
}
