//! Starts and stops captures on a running worker.

use fwd::Worker;
use fwd::capture::{CAPTURES, CaptureId, Tap};
use rtrb::{Consumer, Producer, RingBuffer};

use crate::frame::MbufFrame;

/// Orders that can wait for a worker, which takes one in each turn.
const ORDERS: usize = 4 * CAPTURES;

#[derive(Debug)]
enum Order {
    Start(Box<Tap>),
    Stop(CaptureId),
}

/// The control side's way to capture on one worker.
#[derive(Debug)]
pub struct Tapper {
    orders: Producer<Order>,
    returned: Consumer<Box<Tap>>,
}

/// The worker's end.
#[derive(Debug)]
pub(crate) struct TapOrders {
    orders: Consumer<Order>,
    /// The worker frees nothing.
    returned: Producer<Box<Tap>>,
}

pub(crate) fn channel() -> (Tapper, TapOrders) {
    let (orders, taken) = RingBuffer::new(ORDERS);
    let (back, returned) = RingBuffer::new(ORDERS);
    (Tapper { orders, returned }, TapOrders { orders: taken, returned: back })
}

impl Tapper {
    /// Has the worker start a capture. False if it has not taken the orders before: there must be room left to stop
    /// every capture that runs.
    #[must_use]
    pub fn start(&mut self, tap: Box<Tap>) -> bool {
        self.reclaim();
        self.orders.slots() > CAPTURES && self.orders.push(Order::Start(tap)).is_ok()
    }

    /// Has the worker stop a capture that was [started](Self::start).
    pub fn stop(&mut self, id: CaptureId) {
        // `start` has left room.
        drop(self.orders.push(Order::Stop(id)));
    }

    /// The worker has taken every order, so it captures all that it receives from now on.
    pub fn is_settled(&self) -> bool {
        self.orders.slots() == ORDERS
    }

    /// Drops the worker's ends of captures that have stopped, which closes their readers.
    pub fn reclaim(&mut self) {
        while self.returned.pop().is_ok() {}
    }
}

impl TapOrders {
    /// Carries out one order, if there is any. Call it between two turns.
    #[inline]
    pub(crate) fn poll(&mut self, worker: &mut Worker<MbufFrame>) {
        if !self.orders.is_empty() {
            self.carry_out(worker);
        }
    }

    #[cold]
    fn carry_out(&mut self, worker: &mut Worker<MbufFrame>) {
        if self.returned.is_full() {
            return;
        }
        let ended = match self.orders.pop() {
            Ok(Order::Start(tap)) => worker.start_capture(tap).err(),
            Ok(Order::Stop(id)) => worker.stop_capture(id),
            Err(_) => None,
        };
        if let Some(tap) = ended {
            // There is room: this end is the only one that pushes.
            drop(self.returned.push(tap));
        }
    }
}
