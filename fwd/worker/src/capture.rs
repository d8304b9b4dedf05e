//! Starts and stops captures on a running worker.

use std::sync::Arc;

use fwd::Worker;
use fwd::capture::{CAPTURES, CaptureId, CaptureWriter};
use rte_rs::Parker;
use rtrb::{Consumer, Producer, RingBuffer};

use crate::frame::MbufFrame;

/// Capacity of the command ring. A worker executes one command per iteration.
const COMMANDS: usize = 4 * CAPTURES;

#[derive(Debug)]
enum Command {
    Start(Box<CaptureWriter>),
    Stop(CaptureId),
}

/// The control plane's handle for captures on one worker.
#[derive(Debug)]
pub struct CaptureControl {
    commands: Producer<Command>,
    returned: Consumer<Box<CaptureWriter>>,
    worker: Arc<Parker>,
}

/// The worker's end of the command ring.
#[derive(Debug)]
pub(crate) struct CaptureCommands {
    commands: Consumer<Command>,
    /// Returns stopped captures to the control plane, since the worker frees nothing.
    returned: Producer<Box<CaptureWriter>>,
}

pub(crate) fn channel(worker: Arc<Parker>) -> (CaptureControl, CaptureCommands) {
    let (commands, taken) = RingBuffer::new(COMMANDS);
    let (back, returned) = RingBuffer::new(COMMANDS);
    (
        CaptureControl { commands, returned, worker },
        CaptureCommands { commands: taken, returned: back },
    )
}

impl CaptureControl {
    /// Asks the worker to start a capture. Returns false if too many commands are pending, since room is reserved to
    /// stop every running capture.
    #[must_use]
    pub fn start(&mut self, tap: Box<CaptureWriter>) -> bool {
        self.reclaim();
        self.commands.slots() > CAPTURES && self.send(Command::Start(tap))
    }

    /// Asks the worker to stop a capture that was [started](Self::start).
    pub fn stop(&mut self, id: CaptureId) {
        // Cannot fail: `start` reserved room.
        self.send(Command::Stop(id));
    }

    fn send(&mut self, command: Command) -> bool {
        let is_queued = self.commands.push(command).is_ok();
        self.worker.unpark();
        is_queued
    }

    /// Whether the worker has taken every command, so that it captures all frames from now on.
    pub fn is_settled(&self) -> bool {
        self.commands.slots() == COMMANDS
    }

    /// Drops the worker's ends of captures that have stopped, which closes their readers.
    pub fn reclaim(&mut self) {
        while self.returned.pop().is_ok() {}
    }
}

impl CaptureCommands {
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Executes at most one command. Call it between iterations.
    #[inline]
    pub(crate) fn poll(&mut self, worker: &mut Worker<MbufFrame>) {
        if !self.commands.is_empty() {
            self.execute(worker);
        }
    }

    #[cold]
    fn execute(&mut self, worker: &mut Worker<MbufFrame>) {
        if self.returned.is_full() {
            return;
        }
        let ended = match self.commands.pop() {
            Ok(Command::Start(tap)) => worker.start_capture(tap).err(),
            Ok(Command::Stop(id)) => worker.stop_capture(id),
            Err(_) => None,
        };
        if let Some(tap) = ended {
            // Cannot fail: there was room, and this is the only producer.
            drop(self.returned.push(tap));
        }
    }
}
