//! Selects the queues to poll in each iteration. Independent of DPDK and of the clock.
//!
//! A host may have a thousand VMs, most of them silent, and polling a silent one's ring misses every cache. So VM
//! queues are *paced*: a recently active one is polled in every iteration, and idle ones are polled round-robin, one
//! per [`IDLE_INTERVAL`]. Their cost to a busy worker is independent of their number, but a frame's latency is not: one
//! interval per idle queue, or a quarter of an iteration if that is longer.

use std::collections::VecDeque;
use std::time::Duration;

/// The interval at which a busy worker polls one idle VM. One poll was measured at 1.5 us, with a thousand VMs,
/// ordinary pages, and the host itself in a VM.
const IDLE_INTERVAL: Duration = Duration::from_micros(32);
/// The time after its last frame for which a queue is still polled in every iteration. Longer than a round trip within
/// a rack.
const LINGER: Duration = Duration::from_millis(1);
/// Maximum idle VMs polled in a row while a NIC waits.
const BATCH: usize = 4;

/// [`IDLE_INTERVAL`] and [`LINGER`] in ticks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    idle_interval: u64,
    linger: u64,
}

impl Pace {
    pub(crate) fn new(ticks_per_second: u64) -> Self {
        let ticks = |time: Duration| ticks_per_second * u64::from(time.subsec_micros()) / 1_000_000;
        Self { idle_interval: ticks(IDLE_INTERVAL).max(1), linger: ticks(LINGER) }
    }
}

/// Selects how many idle queues an iteration polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sweep {
    /// For a busy worker: poll the due queues, capped at [`BATCH`]. The worker does not catch up after being
    /// descheduled, since its NIC rings are fullest then.
    Due,
    /// All due queues, at least [`BATCH`], after an iteration without work.
    Spare,
    /// All queues, when a caller must know that no frame is waiting.
    All,
}

/// The parameters of one iteration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Iteration {
    /// The iteration's start time, in ticks.
    pub(crate) now: u64,
    pub(crate) pace: Pace,
    pub(crate) sweep: Sweep,
}

/// The polling policy of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Polling {
    Always,
    /// Poll in every iteration while the queue is active, and less often while it is idle.
    Paced,
}

impl Polling {
    pub(crate) const fn paced_if(is_vm: bool) -> Self {
        if is_vm { Self::Paced } else { Self::Always }
    }
}

/// A worker's queues of type `Q`.
#[derive(Debug)]
pub(crate) struct Schedule<Q> {
    always: Vec<Q>,
    /// Number of `active` and `idle` queues together. Each list has capacity for all, so polling never allocates.
    paced: usize,
    active: Vec<Active<Q>>,
    /// The idle queues, least recently polled first.
    idle: VecDeque<Q>,
    /// The time, in ticks, up to which elapsed intervals have been spent on polling idle queues.
    swept_until: u64,
}

#[derive(Debug)]
struct Active<Q> {
    queue: Q,
    last_frame: u64,
}

impl<Q> Schedule<Q> {
    /// Creates a schedule with preallocated capacity for `room` queues.
    pub(crate) fn new(room: usize) -> Self {
        Self {
            always: Vec::with_capacity(room),
            paced: 0,
            active: Vec::with_capacity(room),
            idle: VecDeque::with_capacity(room),
            swept_until: 0,
        }
    }

    pub(crate) fn add(&mut self, queue: Q, polling: Polling) {
        match polling {
            Polling::Always => self.always.push(queue),
            Polling::Paced => {
                self.paced += 1;
                self.active.reserve(self.paced - self.active.len());
                self.idle.reserve(self.paced - self.idle.len());
                self.idle.push_back(queue);
            }
        }
    }

    /// Removes and returns one queue that matches `is_wanted`.
    pub(crate) fn take(&mut self, is_wanted: impl Fn(&Q) -> bool) -> Option<Q> {
        if let Some(at) = self.always.iter().position(&is_wanted) {
            return Some(self.always.remove(at));
        }
        let queue = match self.active.iter().position(|active| is_wanted(&active.queue)) {
            Some(at) => self.active.swap_remove(at).queue,
            None => self.idle.remove(self.idle.iter().position(&is_wanted)?)?,
        };
        self.paced -= 1;
        Some(queue)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Q> {
        let active = self.active.iter().map(|active| &active.queue);
        self.always.iter().chain(active).chain(&self.idle)
    }

    /// Calls `poll` at most once for each due queue. `poll` returns whether its queue had frames. Returns whether any
    /// queue had frames.
    #[inline]
    pub(crate) fn poll(
        &mut self,
        iteration: &Iteration,
        mut poll: impl FnMut(&mut Q) -> bool,
    ) -> bool {
        let mut busy = false;
        for queue in &mut self.always {
            busy |= poll(queue);
        }
        if self.paced > 0 {
            busy |= self.poll_paced(iteration, poll);
        }
        busy
    }

    #[inline(never)]
    fn poll_paced(&mut self, iteration: &Iteration, mut poll: impl FnMut(&mut Q) -> bool) -> bool {
        let due = self.due(iteration);
        let mut busy = false;
        let mut at = 0;
        while let Some(active) = self.active.get_mut(at) {
            if poll(&mut active.queue) {
                busy = true;
                active.last_frame = iteration.now;
            }
            if iteration.now.saturating_sub(active.last_frame) > iteration.pace.linger {
                self.idle.push_back(self.active.swap_remove(at).queue);
            } else {
                at += 1;
            }
        }
        for _ in 0..due {
            let Some(mut queue) = self.idle.pop_front() else { break };
            if poll(&mut queue) {
                busy = true;
                self.active.push(Active { queue, last_frame: iteration.now });
            } else {
                self.idle.push_back(queue);
            }
        }
        busy
    }

    /// Returns the number of idle queues to poll in this iteration.
    #[inline]
    fn due(&mut self, iteration: &Iteration) -> usize {
        let elapsed = iteration.now.saturating_sub(self.swept_until);
        let interval = iteration.pace.idle_interval;
        // Skip the slow division, since most iterations are shorter than an interval.
        let intervals = if elapsed < interval { 0 } else { elapsed / interval };
        self.swept_until += intervals * interval;
        let intervals = usize::try_from(intervals).unwrap_or(usize::MAX);
        let due = match iteration.sweep {
            Sweep::Due => intervals.min(BATCH),
            Sweep::Spare => intervals.max(BATCH),
            Sweep::All => usize::MAX,
        };
        due.min(self.idle.len())
    }
}

#[cfg(test)]
mod tests;
