//! Adapts a DPDK device to the generator's port interface.

use arrayvec::ArrayVec;
use rte_rs::direct::{BATCH, Port, Reader, Writer};
use rte_rs::{BURST, Mbuf, Mempool, RxQueue, TxQueue, free_bulk};

use super::LoopBack;

const _: () = assert!(BURST <= BATCH);

#[derive(Debug)]
pub(super) struct DevicePort {
    receive: RxQueue,
    transmit: TxQueue,
    pool: Mempool,
    /// Scratch buffers in which frames are built, because an mbuf exposes only bytes that were already written.
    scratch: LoopBack,
    /// Frames that are built but not yet accepted by the device.
    waiting: ArrayVec<Mbuf, BURST>,
}

impl DevicePort {
    pub(super) fn new((receive, transmit): (RxQueue, TxQueue), pool: Mempool) -> Self {
        Self { receive, transmit, pool, scratch: LoopBack::default(), waiting: ArrayVec::new() }
    }

    /// Sends the waiting frames. Returns whether none is left.
    fn flush(&mut self) -> bool {
        if !self.waiting.is_empty() {
            self.transmit.transmit(&mut self.waiting);
        }
        self.waiting.is_empty()
    }
}

impl Port for DevicePort {
    fn send(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize {
        let mut count = 0;
        while self.flush()
            && count < most
            && self.pool.allocate_bulk(&mut self.waiting, most - count)
        {
            count += self.waiting.len();
            self.scratch.send(self.waiting.len(), room, write);
            self.scratch.receive(&mut |frames| {
                for (mbuf, frame) in self.waiting.iter_mut().zip(frames) {
                    // Cannot fail: buffers are sized for the largest MTU.
                    let _ = mbuf.append(frame);
                }
            });
        }
        count
    }

    fn receive(&mut self, read: Reader<'_>) -> usize {
        // Flush here too, because no `send` follows the last frames of a run.
        self.flush();
        let (mut burst, mut count) = (ArrayVec::<Mbuf, BURST>::new(), 0);
        while count < BATCH && self.receive.receive(&mut burst) > 0 {
            count += burst.len();
            read(&burst.iter().map(Mbuf::bytes).collect::<ArrayVec<_, BURST>>());
            free_bulk(&mut burst);
        }
        count
    }
}
