//! The run-to-completion loop.

use crate::backoff::{Backoff, Sharing};
use crate::frame::MbufFrame;
use crate::handle::Shared;
use crate::io::DpdkIo;
use crate::offload;
use crate::originate::Originated;
use crate::ports::Attachment;
use crate::schedule::{Pace, Polling, Schedule, Sweep, Turn};
use crate::tapper::TapOrders;
use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;
use fwd::{BURST, FrameBurst, Pause, Worker};
use rte_rs::RxQueue;
use rtrb::{Consumer, Producer};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Frames of the control plane sent in one turn, at most, so that data does not wait for them.
const ORIGINATE_PER_TURN: usize = 8;
/// Receive queues that a worker takes without allocating: one of every interface that a host can have.
const QUEUES: usize = 2048;
/// How long a worker that stops waits for others to end that still hand it frames.
const LAST_FRAMES: Duration = Duration::from_millis(100);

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
    pub(crate) taps: TapOrders,
}

/// A receive queue of a worker.
#[derive(Debug)]
struct Polled {
    interface: InterfaceId,
    queue: RxQueue,
    pause: Pause,
}

/// One worker, on its own thread.
#[derive(Debug)]
pub(crate) struct Loop {
    pub(crate) worker: Worker<MbufFrame>,
    pub(crate) io: DpdkIo,
    receive: Schedule<Polled>,
    pace: Pace,
    rings: Rings,
    /// The turn took new tables or devices.
    has_changed: bool,
}

impl Loop {
    pub(crate) fn new(worker: Worker<MbufFrame>, io: DpdkIo, rings: Rings, pace: Pace) -> Self {
        Self { worker, io, receive: Schedule::new(QUEUES), pace, rings, has_changed: false }
    }

    pub(crate) fn attach(&mut self, attachment: &mut Attachment) {
        let interface = attachment.interface;
        for queue in attachment.receive.drain(..) {
            let polling = Polling::paced_if(queue.is_of_vm());
            self.receive.add(Polled { interface, queue, pause: Pause::NONE }, polling);
        }
        self.io.attach(attachment);
    }

    fn detach(&mut self, attachment: &mut Attachment) {
        let interface = attachment.interface;
        while let Some(polled) = self.receive.take(|polled| polled.interface == interface) {
            attachment.receive.push(polled.queue);
        }
        self.io.detach(attachment, &mut self.worker);
    }

    /// Takes at most one change, between two turns: no frame waits in a transmit bin then.
    #[inline]
    fn change(&mut self) {
        if !self.rings.changes.is_empty() && !self.rings.returned.is_full() {
            self.apply_change();
        }
    }

    #[cold]
    fn apply_change(&mut self) {
        let attachment = match self.rings.changes.pop() {
            Ok(Change::Attach(mut attachment)) => {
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
        // Back to the control thread, which frees the box and what is in it. There is room.
        drop(self.rings.returned.push(attachment));
    }

    /// Sends what the control plane has. True if there was anything.
    #[inline]
    fn originate(&mut self) -> bool {
        if self.rings.originated.is_empty() {
            return false;
        }
        for _ in 0..ORIGINATE_PER_TURN {
            match self.rings.originated.pop() {
                Ok(Originated::By { interface, port, frame }) => {
                    self.worker.originate(&mut self.io, interface, port, frame);
                }
                Ok(Originated::Into { fid, member, frame }) => {
                    self.worker.inject(&mut self.io, fid, member, frame);
                }
                Ok(Originated::From { place, mark, frame }) => {
                    self.worker.relay(&mut self.io, place, mark, frame);
                }
                Err(_) => break,
            }
        }
        true
    }

    /// Receives and forwards one burst from each queue whose turn it is, sends, and makes the counters
    /// visible. True if there was anything to do.
    #[inline]
    fn turn(&mut self, now: u64, sweep: Sweep) -> bool {
        self.has_changed = self.worker.poll_image();
        self.change();
        self.rings.taps.poll(&mut self.worker);
        let turn = Turn { now, pace: self.pace, sweep };
        let mut burst: FrameBurst<MbufFrame> = ArrayVec::new();
        let mut busy = self.receive.poll(&turn, |Polled { interface, queue, pause }| {
            if pause.skips_turn() && sweep != Sweep::All {
                // Frames wait, so the worker must not sleep.
                return true;
            }
            let has_frames = queue.receive(&mut burst) > 0;
            if has_frames && queue.has_offloads() {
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
        if self.io.send_for_others(&mut self.worker, &turn) {
            busy = true;
            self.worker.publish();
        }
        busy
    }

    /// Runs until asked to stop, then sends what waits. A gap of more than `stall` ticks between two turns
    /// is counted.
    pub(crate) fn run(&mut self, sharing: Sharing, shared: &Shared, stall: u64) {
        let mut backoff = Backoff::new(sharing);
        let (mut now, mut gap) = (rte_rs::ticks(), 0);
        let mut sweep = Sweep::Spare;
        while !shared.stop.load(Ordering::Relaxed) {
            shared.begin_turn(now, gap);
            if gap > stall {
                shared.stalled(self.has_changed);
            }
            let busy = self.turn(now, if shared.take_sweep() { Sweep::All } else { sweep });
            sweep = if busy { Sweep::Due } else { Sweep::Spare };
            // The end of one turn is the start of the next. The check of a lease before a transmit
            // (L2) does not rely on this: it reads the clock itself, through `Io::now`.
            let end = rte_rs::ticks();
            (now, gap) = (end, end.wrapping_sub(now));
            shared.end_turn(busy, gap);
            if backoff.turn(busy) {
                // A sleep is no gap.
                (now, gap) = (rte_rs::ticks(), 0);
                shared.slept(now.wrapping_sub(end));
            }
        }
        self.finish(shared);
    }

    /// Sends what the control plane and other workers still have, and gives every buffer back.
    fn finish(&mut self, shared: &Shared) {
        while self.originate() {
            self.worker.flush(&mut self.io, rte_rs::ticks());
        }
        self.worker.flush(&mut self.io, rte_rs::ticks());
        // Frames for others are on their way: they may stop waiting for ours.
        self.io.close_hand_over(&mut self.worker);
        #[expect(
            clippy::disallowed_methods,
            reason = "the worker's own clock, off the packet path"
        )]
        let deadline = Instant::now() + LAST_FRAMES;
        loop {
            let turn = Turn { now: rte_rs::ticks(), pace: self.pace, sweep: Sweep::All };
            let busy = self.io.send_for_others(&mut self.worker, &turn);
            #[expect(clippy::disallowed_methods, reason = "as above")]
            let late = Instant::now() >= deadline;
            if late || (!busy && self.io.nobody_hands_over()) {
                break;
            }
            std::thread::yield_now();
        }
        self.io.clear(&mut self.worker);
        // Nothing publishes after this: outlast a reader.
        while !self.worker.publish() {
            std::thread::yield_now();
        }
        shared.hand_over_lost.store(self.io.hand_over_lost, Ordering::Relaxed);
    }

    /// The attachments that the loop has, for whoever ends it.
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

/// A queue must take a whole transmit bin.
const _: () = assert!(BURST <= rte_rs::BURST);
