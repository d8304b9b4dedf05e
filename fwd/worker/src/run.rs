//! The run-to-completion loop.

use crate::backoff::{Backoff, Rest, Sharing};
use crate::capture::CaptureCommands;
use crate::frame::MbufFrame;
use crate::handle::Shared;
use crate::hold::Hold;
use crate::io::DpdkIo;
use crate::offload;
use crate::originate::Originated;
use crate::ports::Attachment;
use crate::schedule::{Iteration, Pace, Polling, Schedule, Sweep};
use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;
use fwd::{BURST, FrameBurst, Pause, Worker};
use rte_rs::{Parker, RxQueue};
use rtrb::{Consumer, Producer};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Maximum control plane frames sent per iteration, so that they do not delay data.
const ORIGINATE_BURST: usize = 8;
/// RX queues preallocated per worker: one for every interface that a host can have.
const QUEUES: usize = 2048;
/// The time for which a stopping worker waits for others that still hand it frames.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// The longest park. Even an idle worker begins iterations, so the watchers of stalls need not know about parking.
const PARK_LIMIT: Duration = Duration::from_millis(20);

/// A change of the devices of a running worker.
#[derive(Debug)]
pub(crate) enum Change {
    Attach(Box<Attachment>),
    /// Moves the interface's queues into the attachment, which comes with room for them.
    Detach(Box<Attachment>),
}

/// The rings between a worker and its handle.
#[derive(Debug)]
pub(crate) struct Rings {
    pub(crate) originated: Consumer<Originated>,
    pub(crate) changes: Consumer<Change>,
    pub(crate) returned: Producer<Box<Attachment>>,
    pub(crate) taps: CaptureCommands,
}

/// A receive queue of a worker.
#[derive(Debug)]
struct Polled {
    interface: InterfaceId,
    queue: RxQueue,
    pause: Pause,
    hold: Hold,
}

/// One worker, on its own thread.
#[derive(Debug)]
pub(crate) struct Loop {
    pub(crate) worker: Worker<MbufFrame>,
    pub(crate) io: DpdkIo,
    receive: Schedule<Polled>,
    pace: Pace,
    rings: Rings,
    /// This iteration installed a new image or changed devices.
    has_changed: bool,
    /// A frame on any RX queue would end a park.
    are_queues_parkable: bool,
}

impl Loop {
    pub(crate) fn new(worker: Worker<MbufFrame>, io: DpdkIo, rings: Rings, pace: Pace) -> Self {
        let receive = Schedule::new(QUEUES);
        Self { worker, io, receive, pace, rings, has_changed: false, are_queues_parkable: true }
    }

    pub(crate) fn attach(&mut self, attachment: &mut Attachment) {
        let interface = attachment.interface;
        for queue in attachment.receive.drain(..) {
            let polling = Polling::paced_if(queue.is_vhost());
            let polled = Polled { interface, queue, pause: Pause::NONE, hold: Hold::NEW };
            self.receive.add(polled, polling);
        }
        self.io.attach(attachment);
        self.review_queues();
    }

    fn detach(&mut self, attachment: &mut Attachment) {
        let interface = attachment.interface;
        while let Some(polled) = self.receive.take(|polled| polled.interface == interface) {
            attachment.receive.push(polled.queue);
        }
        self.io.detach(attachment);
        self.review_queues();
    }

    fn review_queues(&mut self) {
        self.are_queues_parkable = Parker::supports(self.receive.iter().map(|one| &one.queue));
    }

    /// Applies at most one device change. Called between iterations, when the TX buffers are empty.
    #[inline]
    fn poll_change(&mut self) {
        if !self.rings.changes.is_empty() && !self.rings.returned.is_full() {
            self.apply_change();
        }
    }

    #[cold]
    fn apply_change(&mut self) {
        let attachment = match self.rings.changes.pop() {
            Ok(Change::Attach(mut attachment)) => {
                // Every worker has detached the slot's previous device, but frames for it may still be in the rings.
                self.io.drain_handed_over(&mut self.worker);
                self.attach(&mut attachment);
                attachment
            }
            Ok(Change::Detach(mut attachment)) => {
                self.detach(&mut attachment);
                attachment
            }
            Err(_) => return,
        };
        self.has_changed = true;
        // Return the attachment, so that the control thread frees it. The caller checked for room.
        drop(self.rings.returned.push(attachment));
    }

    /// Sends queued control plane frames. Returns true if there were any.
    #[inline]
    fn originate(&mut self) -> bool {
        if self.rings.originated.is_empty() {
            return false;
        }
        for _ in 0..ORIGINATE_BURST {
            match self.rings.originated.pop() {
                Ok(Originated::Send { interface, port, frame }) => {
                    self.worker.originate(&mut self.io, interface, port, frame);
                }
                Ok(Originated::Inject { fid, bridge_ports, mark, frame }) => {
                    self.worker.inject_copies(&mut self.io, fid, &bridge_ports, mark, frame);
                }
                Ok(Originated::InjectAsForwarder { to, mark, frame }) => {
                    self.worker.inject_as_forwarder(&mut self.io, to, mark, frame, rte_rs::ticks());
                }
                Ok(Originated::Relay { source, mark, frame }) => {
                    self.worker.relay(&mut self.io, source, mark, frame);
                }
                Ok(Originated::Replay { to, until, frame }) => {
                    self.worker.replay(&mut self.io, to, frame, until, rte_rs::ticks());
                }
                Err(_) => break,
            }
        }
        true
    }

    /// Runs one iteration: receives and forwards a burst from each due queue, flushes, floods in the time that is
    /// left, and publishes counters. Returns true if there was any work.
    #[inline]
    fn run_once(&mut self, now: u64, sweep: Sweep) -> bool {
        self.has_changed = self.worker.poll_image();
        self.poll_change();
        self.rings.taps.poll(&mut self.worker);
        let iteration = Iteration { now, pace: self.pace, sweep };
        let mut burst: FrameBurst<MbufFrame> = ArrayVec::new();
        let mut busy = self.receive.poll(&iteration, |Polled { interface, queue, pause, hold }| {
            if pause.skip_poll() && sweep != Sweep::All {
                // The paused queue has a backlog, so report it as busy to prevent a sleep.
                return true;
            }
            let is_held = self.worker.holds_frames(*interface);
            let has_frames = hold.poll(is_held, || queue.receive(&mut burst) > 0);
            if has_frames {
                queue.look_ahead(&mut self.io.lookahead);
            }
            if has_frames && queue.is_vhost() {
                *pause =
                    offload::forward(&mut self.worker, &mut self.io, *interface, &mut burst, now);
            } else if has_frames {
                *pause = self.worker.burst(&mut self.io, *interface, &mut burst, now);
            }
            has_frames
        });
        busy |= self.originate();
        self.worker.expire_fragments(now);
        self.worker.flush(&mut self.io, now);
        busy |= self.worker.serve_backlog(&mut self.io, now);
        if self.io.send_handed_over(&mut self.worker) {
            busy = true;
            self.worker.publish();
        }
        busy
    }

    /// Runs until asked to stop, then sends the queued frames. A gap of more than `stall` ticks between iterations
    /// counts as a stall.
    #[inline(never)] // The instruction budget finds the loop by this function's name.
    pub(crate) fn run(&mut self, sharing: Sharing, shared: &Shared, stall: u64) {
        let mut backoff = (sharing != Sharing::Dedicated).then(|| Backoff::new(sharing));
        if backoff.is_some() {
            // By default the kernel adds up to 50 us to every sleep to save wake-ups.
            rte_rs::minimize_timer_slack();
        }
        let (mut now, mut gap) = (rte_rs::ticks(), 0);
        let mut sweep = Sweep::Spare;
        while !shared.stop.load(Ordering::Relaxed) {
            shared.begin_iteration(now, gap);
            if gap > stall {
                shared.record_stall(self.has_changed);
            }
            let busy = self.run_once(now, if shared.take_sweep() { Sweep::All } else { sweep });
            sweep = if busy { Sweep::Due } else { Sweep::Spare };
            // The end of one iteration is the start of the next. The lease check before a transmit (L2) does not rely
            // on this: it reads the clock itself, through `Io::now`.
            let end = rte_rs::ticks();
            (now, gap) = (end, end.wrapping_sub(now));
            shared.end_iteration(busy, gap);
            if backoff.as_mut().is_some_and(|backoff| self.rest(backoff, shared, busy)) {
                // A sleep does not count as a poll gap.
                (now, gap) = (rte_rs::ticks(), 0);
                shared.record_sleep(now.wrapping_sub(end));
            } else if !busy {
                std::hint::spin_loop();
            }
        }
        self.finish(shared);
    }

    /// Ends an iteration of a worker that may make system calls. Returns true if the worker slept or parked.
    #[inline(never)]
    #[expect(clippy::disallowed_methods, reason = "the worker's own clock, off the packet path")]
    fn rest(&mut self, backoff: &mut Backoff, shared: &Shared, busy: bool) -> bool {
        if busy && self.worker.has_protocol_frames() {
            shared.listener.notify();
        }
        match backoff.end_iteration(busy, || self.can_park()) {
            Rest::Poll => return false,
            Rest::Sleep(time) => {
                let begin = Instant::now();
                std::thread::sleep(time);
                backoff.record_sleep(time, begin.elapsed());
            }
            Rest::Park => {
                let begin = Instant::now();
                // Held frames wait for an image, whose publisher unparks the worker.
                let open =
                    self.receive.iter().filter(|one| !self.worker.holds_frames(one.interface));
                let reason = shared.parker.park(open.map(|one| &one.queue), PARK_LIMIT);
                backoff.record_park(reason, begin.elapsed());
            }
        }
        true
    }

    /// Whether the worker has left nothing for its next iteration, and all new work would end a park.
    fn can_park(&mut self) -> bool {
        self.are_queues_parkable
            && self.io.can_peers_unpark()
            && self.rings.changes.is_empty()
            && self.rings.taps.is_empty()
            && self.worker.publish()
    }

    /// Sends the remaining frames of the control plane and of other workers, and frees every mbuf.
    fn finish(&mut self, shared: &Shared) {
        self.worker.clear_backlog();
        while self.originate() {
            self.worker.flush(&mut self.io, rte_rs::ticks());
        }
        self.worker.flush(&mut self.io, rte_rs::ticks());
        // All frames for other workers are handed over, so close the rings and let those workers stop.
        self.io.close_hand_over(&mut self.worker);
        #[expect(
            clippy::disallowed_methods,
            reason = "the worker's own clock, off the packet path"
        )]
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        loop {
            let busy = self.io.send_handed_over(&mut self.worker);
            #[expect(clippy::disallowed_methods, reason = "as above")]
            let late = Instant::now() >= deadline;
            if late || (!busy && self.io.is_hand_over_done()) {
                break;
            }
            std::thread::yield_now();
        }
        self.io.clear(&mut self.worker);
        // Publish the final counters, retrying while a reader blocks publication.
        while !self.worker.publish() {
            std::thread::yield_now();
        }
        shared.hand_over_lost.store(self.io.hand_over_lost, Ordering::Relaxed);
    }

    /// Detaches all devices and returns their attachments.
    pub(crate) fn into_attachments(mut self) -> Vec<Attachment> {
        let mut interfaces: Vec<InterfaceId> = self.io.interfaces().collect();
        interfaces.extend(self.receive.iter().map(|polled| polled.interface));
        interfaces.sort_unstable();
        interfaces.dedup();
        interfaces
            .into_iter()
            .map(|interface| {
                let mut attachment = Attachment::empty(interface);
                self.detach(&mut attachment);
                attachment
            })
            .collect()
    }
}

/// One `tx_burst` call must be able to take a whole TX buffer.
const _: () = assert!(BURST <= rte_rs::BURST);

#[cfg(test)]
mod tests;
