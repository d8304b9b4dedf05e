//! Lets a worker on a shared core wake the protocol thread, so that this thread need not poll its rings.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::thread::Thread;

/// The reader of a worker's protocol ring.
///
/// The reader arms the listener and then checks the ring. The worker fills the ring and then checks the listener. With
/// a sequentially consistent fence between the two steps on both sides, at least one of them sees the other's write.
#[derive(Debug, Default)]
pub(crate) struct Listener {
    thread: OnceLock<Thread>,
    is_armed: AtomicBool,
}

impl Listener {
    /// Makes the next [`notify`](Self::notify) unpark the calling thread, which must always be the same one.
    pub(crate) fn arm(&self) {
        self.thread.get_or_init(std::thread::current);
        self.is_armed.store(true, Ordering::Release);
        fence(Ordering::SeqCst);
    }

    pub(crate) fn disarm(&self) {
        self.is_armed.store(false, Ordering::Relaxed);
    }

    /// Called by the worker after it has put frames into the ring.
    pub(crate) fn notify(&self) {
        fence(Ordering::SeqCst);
        if self.is_armed.load(Ordering::Relaxed)
            && self.is_armed.swap(false, Ordering::Acquire)
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lost wake-up blocks the reader, and the test times out.
    #[test]
    fn armed_reader_misses_no_item() {
        const ITEMS: u32 = 500;
        let listener = Listener::default();
        let (mut producer, mut consumer) = rtrb::RingBuffer::new(ITEMS as usize);
        let mut taken = Vec::new();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for item in 0..ITEMS {
                    producer.push(item).unwrap();
                    listener.notify();
                    std::thread::sleep(std::time::Duration::from_micros(u64::from(item % 8)));
                }
            });
            while taken.len() < ITEMS as usize {
                listener.arm();
                if consumer.is_empty() {
                    std::thread::park();
                }
                listener.disarm();
                taken.extend(consumer.pop().ok());
            }
        });
        assert!(taken.into_iter().eq(0..ITEMS));
    }
}
