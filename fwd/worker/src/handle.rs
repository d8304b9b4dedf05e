//! Starting, watching, changing and stopping a worker.

use crate::backoff::Sharing;
use crate::capture::{self, CaptureControl};
use crate::io::DpdkIo;
use crate::links::Links;
use crate::listener::Listener;
use crate::originate::{Originator, channel};
use crate::ports::{Attachment, WorkerPorts};
use crate::run::{Change, Loop, Rings};
use crate::schedule::Pace;
use crate::stall::{self, STALL, StallClassifier, StallCounts, Stalls};
use bridge_model::types::InterfaceId;
use fwd::{Worker, WorkerParts};
use rte_rs::{Eal, LcoreError, LcoreThread, Mempool, Parker};
use rtrb::{Consumer, Producer, RingBuffer};
use std::cell::Cell;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;

/// The inputs for starting a worker.
#[derive(Debug)]
pub struct WorkerPlan {
    /// Name of the thread, at most 15 bytes, such as `worker-0`.
    pub name: String,
    /// The CPU to pin the thread to; `None` leaves it unpinned.
    pub cpu: Option<u16>,
    /// Whether that CPU is the worker's alone.
    pub sharing: Sharing,
    /// The worker's RX and TX queues.
    pub ports: WorkerPorts,
    /// The state of all links.
    pub links: Links,
    /// The mempool for copies and for control plane frames.
    pub pool: Mempool,
    /// The inputs of the pipeline.
    pub parts: WorkerParts,
}

/// An error in starting a worker.
#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    /// The thread could not be created.
    #[error("cannot start the thread of {name}: {source}")]
    Thread {
        /// The worker's name.
        name: String,
        #[source]
        source: std::io::Error,
    },
    /// CPU pinning or lcore registration failed.
    #[error("cannot start {name}: {source}")]
    Lcore {
        /// The worker's name.
        name: String,
        #[source]
        source: LcoreError,
    },
}

/// The state that a worker shares with its handle. Each counter has one writer, so no locked instruction is needed.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Shared {
    pub(crate) stop: AtomicBool,
    /// Requests that the next iteration also polls idle queues.
    sweep: AtomicBool,
    alive: AtomicU64,
    iterations: AtomicU64,
    empty_iterations: AtomicU64,
    busy: AtomicU64,
    idle: AtomicU64,
    slept: AtomicU64,
    sleeps: AtomicU64,
    gap_max: AtomicU64,
    stalls: AtomicU64,
    stalls_changed: AtomicU64,
    pub(crate) hand_over_lost: AtomicU64,
    /// The path of the worker thread's `/proc` status file.
    status: OnceLock<PathBuf>,
    /// Enabled on a shared core. Every thread that gives the worker work unparks it afterwards.
    pub(crate) parker: Arc<Parker>,
    pub(crate) listener: Listener,
}

#[inline]
fn add(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Ordering::Relaxed).wrapping_add(amount), Ordering::Relaxed);
}

impl Shared {
    #[inline]
    pub(crate) fn begin_iteration(&self, now: u64, gap: u64) {
        self.alive.store(now, Ordering::Relaxed);
        if gap > self.gap_max.load(Ordering::Relaxed) {
            self.gap_max.store(gap, Ordering::Relaxed);
        }
    }

    /// Returns whether a poll of all queues, including idle ones, was requested, and clears the request.
    #[inline]
    pub(crate) fn take_sweep(&self) -> bool {
        self.sweep.load(Ordering::Relaxed) && self.sweep.swap(false, Ordering::Relaxed)
    }

    /// Counts a stall: the last iteration took too long.
    #[cold]
    pub(crate) fn record_stall(&self, has_changed: bool) {
        add(&self.stalls, 1);
        add(&self.stalls_changed, u64::from(has_changed));
    }

    #[inline]
    pub(crate) fn end_iteration(&self, busy: bool, ticks: u64) {
        add(&self.iterations, 1);
        add(&self.empty_iterations, u64::from(!busy));
        add(if busy { &self.busy } else { &self.idle }, ticks);
    }

    pub(crate) fn iterations(&self) -> u64 {
        self.iterations.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn record_sleep(&self, ticks: u64) {
        add(&self.sleeps, 1);
        add(&self.slept, ticks);
    }
}

/// A worker's activity statistics. Times are in ticks of [`rte_rs::ticks`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// The start time of the last iteration.
    pub alive_at: u64,
    /// Number of iterations so far.
    pub iterations: u64,
    /// Time in iterations that had frames.
    pub busy_ticks: u64,
    /// Time in iterations without frames.
    pub idle_ticks: u64,
    /// Time asleep, on a shared core.
    pub slept_ticks: u64,
    /// Number of sleeps.
    pub sleeps: u64,
    /// The longest time between the starts of two iterations since the last observation, excluding sleep.
    pub poll_gap_max_ticks: u64,
    /// Counts of poll gaps longer than 250 µs.
    pub stalls: Stalls,
    /// Frames from other workers that could not be sent, known once the worker has stopped. They are included in the
    /// drop counters.
    pub hand_over_lost: u64,
}

/// A worker's iteration counts, for comparison with an earlier reading.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    iterations: u64,
    empty_iterations: u64,
}

/// Iterations after which a worker that is never idle is assumed to have drained its earlier backlog.
const BACKLOG: u64 = 8;

impl Progress {
    /// Whether the worker has forwarded the frames that were queued when `before` was read: a later iteration found the
    /// queues empty, or enough iterations have passed.
    pub const fn is_past(self, before: Self) -> bool {
        // The first empty iteration may have begun before the reading, so require two.
        self.empty_iterations >= before.empty_iterations + 2
            || self.iterations >= before.iterations + BACKLOG
    }
}

/// Lets other threads watch a worker's progress without its handle.
#[derive(Clone, Debug, Default)]
pub struct WorkerMonitor(Arc<Shared>);

impl WorkerMonitor {
    /// Returns the start time of the worker's last iteration, in ticks of [`rte_rs::ticks`]; 0 before the first.
    pub fn last_iteration_at(&self) -> u64 {
        self.0.alive.load(Ordering::Relaxed)
    }

    /// Returns the worker's current iteration counts.
    pub fn progress(&self) -> Progress {
        let empty_iterations = self.0.empty_iterations.load(Ordering::Acquire);
        Progress { iterations: self.0.iterations(), empty_iterations }
    }

    /// Returns a baseline for [`Progress::is_past`], and makes the next iteration poll idle VMs too.
    pub fn mark(&self) -> Progress {
        self.0.sweep.store(true, Ordering::SeqCst);
        let progress = self.progress();
        self.unpark();
        progress
    }

    /// Makes a parked worker run two iterations. Call it after publishing an image.
    pub fn unpark(&self) {
        self.0.parker.unpark();
    }
}

/// Capacity of the ring of device changes. A worker applies one per iteration.
const CHANGES: usize = 64;
/// Maximum number of RX queues that one worker has of one device: one for each of DPDK's lcores, and a control queue.
const RX_QUEUES: usize = 128 + 1;

/// A running worker. It stops when asked, or when this is dropped.
#[derive(Debug)]
pub struct WorkerHandle {
    name: String,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Stopped>>,
    classifier: Cell<StallClassifier>,
    originator: Option<Originator>,
    capture_control: Option<CaptureControl>,
    changes: Producer<Change>,
    returned: Consumer<Box<Attachment>>,
    /// Number of changes that the worker has completed.
    changes_made: u64,
}

/// The queues and final statistics of a stopped worker. Dropping the queues lets their devices stop.
#[derive(Debug)]
pub struct Stopped {
    /// The worker's RX and TX queues.
    pub ports: WorkerPorts,
    /// The worker's final statistics.
    pub observation: Observation,
}

/// Starts a worker, and returns once it is polling or has failed to start.
pub fn spawn(eal: &Eal, plan: WorkerPlan) -> Result<WorkerHandle, SpawnError> {
    let WorkerPlan { name, cpu, sharing, ports, links, pool, parts } = plan;
    let stall_ticks = rte_rs::ticks_per_second(eal) / u64::from(1_000_000 / STALL.subsec_micros());
    let parker = Arc::clone(&ports.hand_over.parker);
    if sharing != Sharing::Dedicated {
        parker.enable().map_err(|source| SpawnError::Thread { name: name.clone(), source })?;
    }
    let shared = Arc::new(Shared { parker: Arc::clone(&parker), ..Shared::default() });
    let (originator, originated) = channel(pool.clone(), Arc::clone(&shared));
    // Each change is returned to the control thread, so that the worker frees nothing.
    let (changes, change) = RingBuffer::new(CHANGES);
    let (back, returned) = RingBuffer::new(CHANGES);
    let (capture_control, taps) = capture::channel(parker);
    let rings = Rings { originated, changes: change, returned: back, taps };
    let (started, report) = mpsc::sync_channel(1);
    let body = {
        let (shared, eal) = (Arc::clone(&shared), eal.clone());
        move || {
            let ready = register_lcore(&eal, cpu);
            let lcore = match ready {
                Ok(lcore) => {
                    let _ = started.send(Ok(()));
                    lcore
                }
                Err(error) => {
                    let _ = started.send(Err(error));
                    return Stopped { ports, observation: Observation::default() };
                }
            };
            let pace = Pace::new(rte_rs::ticks_per_second(&eal));
            let io = DpdkIo::new(links, pool, ports.hand_over);
            let mut running = Loop::new(Worker::new(parts), io, rings, pace);
            for mut attachment in ports.attachments {
                running.attach(&mut attachment);
            }
            if let Some(status) = stall::own_status_path() {
                // This is the only `set`, so it cannot fail.
                let _ = shared.status.set(status);
            }
            running.run(sharing, &shared, stall_ticks);
            let ports =
                WorkerPorts { attachments: running.into_attachments(), ..WorkerPorts::default() };
            drop(lcore);
            Stopped { ports, observation: observe(&shared) }
        }
    };
    let thread = std::thread::Builder::new()
        .name(name.clone())
        .spawn(body)
        .map_err(|source| SpawnError::Thread { name: name.clone(), source })?;
    if let Ok(Err(source)) = report.recv() {
        return Err(SpawnError::Lcore { name, source });
    }
    let (thread, originator, capture_control) =
        (Some(thread), Some(originator), Some(capture_control));
    let classifier = Cell::default();
    Ok(WorkerHandle {
        name,
        shared,
        thread,
        classifier,
        originator,
        capture_control,
        changes,
        returned,
        changes_made: 0,
    })
}

/// Pins the calling thread and registers it as a DPDK lcore.
fn register_lcore(eal: &Eal, cpu: Option<u16>) -> Result<LcoreThread, LcoreError> {
    if let Some(cpu) = cpu {
        rte_rs::pin_to_cpu(cpu)?;
    }
    LcoreThread::register(eal)
}

fn observe(shared: &Shared) -> Observation {
    let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    Observation {
        alive_at: get(&shared.alive),
        iterations: get(&shared.iterations),
        busy_ticks: get(&shared.busy),
        idle_ticks: get(&shared.idle),
        slept_ticks: get(&shared.slept),
        sleeps: get(&shared.sleeps),
        poll_gap_max_ticks: shared.gap_max.swap(0, Ordering::Relaxed),
        stalls: Stalls::default(),
        hand_over_lost: get(&shared.hand_over_lost),
    }
}

impl WorkerHandle {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the worker's statistics, and resets the longest poll gap.
    pub fn observe(&self) -> Observation {
        let shared = &self.shared;
        let changed = shared.stalls_changed.load(Ordering::Relaxed);
        let counted = StallCounts { all: shared.stalls.load(Ordering::Relaxed), changed };
        let mut classifier = self.classifier.get();
        let stalls = classifier.classify(counted, || {
            stall::involuntary_switches(&std::fs::read_to_string(shared.status.get()?).ok()?)
        });
        self.classifier.set(classifier);
        Observation { stalls, ..observe(shared) }
    }

    /// Returns a handle for detecting a stalled worker from another thread.
    pub fn monitor(&self) -> WorkerMonitor {
        WorkerMonitor(Arc::clone(&self.shared))
    }

    /// Whether the thread has exited, which it does only on request.
    pub fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Takes the handle by which the protocol thread sends frames through this worker; `None` if it was already taken.
    /// A stopping worker first sends the frames still queued.
    pub const fn take_originator(&mut self) -> Option<Originator> {
        self.originator.take()
    }

    /// Takes the handle that starts and stops captures on this worker; `None` if it was already taken.
    pub const fn take_capture_control(&mut self) -> Option<CaptureControl> {
        self.capture_control.take()
    }

    /// Interrupts the worker's system call if it has begun no iteration for `limit_ticks`: `net_pcap` can block on a
    /// full pipe. Call it with every link check. Returns true if the worker was stuck.
    pub fn interrupt_if_stuck(&self, limit_ticks: u64) -> bool {
        let alive = self.shared.alive.load(Ordering::Relaxed);
        let stuck = rte_rs::ticks().saturating_sub(alive) > limit_ticks;
        if stuck && let Some(thread) = &self.thread {
            rte_rs::interrupt(thread);
        }
        stuck
    }

    /// Gives the worker its queues of one more device. Returns the attachment if too many changes are pending.
    pub(crate) fn attach(&mut self, attachment: Attachment) -> Result<(), Attachment> {
        self.reclaim();
        match self.send(Change::Attach(Box::new(attachment))) {
            Ok(()) => Ok(()),
            Err(rtrb::PushError::Full(Change::Attach(back) | Change::Detach(back))) => Err(*back),
        }
    }

    /// Requests the worker's queues of a device, which [`reclaim`](Self::reclaim) then returns. Returns false if too
    /// many changes are pending; retry later.
    pub fn detach(&mut self, interface: InterfaceId) -> bool {
        // Preallocate room for the queues, since the worker must not allocate.
        let empty =
            Attachment { receive: Vec::with_capacity(RX_QUEUES), ..Attachment::empty(interface) };
        self.send(Change::Detach(Box::new(empty))).is_ok()
    }

    fn send(&mut self, change: Change) -> Result<(), rtrb::PushError<Change>> {
        self.changes.push(change)?;
        self.shared.parker.unpark();
        Ok(())
    }

    /// Returns the queues of a detached device, if the worker has given any back.
    pub fn reclaim(&mut self) -> Option<Attachment> {
        let back = std::iter::from_fn(|| self.returned.pop().ok());
        back.inspect(|_| self.changes_made += 1)
            .map(|attachment| *attachment)
            .find(|one| !one.receive.is_empty() || one.transmit.is_some())
    }

    /// Drops all returned attachments, and returns the number of changes completed since the start.
    pub(crate) fn changes_made(&mut self) -> u64 {
        while self.reclaim().is_some() {}
        self.changes_made
    }

    /// Asks the worker to stop, without waiting. Ask all workers before joining the first, since each keeps sending the
    /// frames that the others hand over.
    pub fn request_stop(&self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.shared.parker.unpark();
    }

    /// Stops the worker: it stops receiving, sends queued frames, and returns its queues. Returns `None` if its thread
    /// panicked.
    pub fn stop(mut self) -> Option<Stopped> {
        self.end()
    }

    fn end(&mut self) -> Option<Stopped> {
        self.request_stop();
        let thread = self.thread.take()?;
        while !thread.is_finished() {
            rte_rs::interrupt(&thread);
            std::thread::sleep(std::time::Duration::from_micros(200));
        }
        thread.join().ok()
    }
}

impl Drop for WorkerHandle {
    fn drop(&mut self) {
        drop(self.end());
    }
}
