//! A command queue for a thread that must never block.

use parking_lot::Mutex;

/// A queue whose reader never waits for a writer. An item that is being written is picked up by the next poll.
///
/// A channel would make its reader spin until the writer is done. A real-time reader on the writer's only CPU would
/// spin until the kernel throttles it, which can take up to a second.
#[derive(Debug)]
pub struct Inbox<T>(Mutex<Vec<T>>);

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Inbox<T> {
    /// Appends an item.
    pub fn put(&self, item: T) {
        self.0.lock().push(item);
    }

    /// Appends an item, or drops it if `limit` items are waiting.
    pub fn offer(&self, item: T, limit: usize) {
        let mut items = self.0.lock();
        if items.len() < limit {
            items.push(item);
        }
    }

    /// Takes all items, oldest first. Returns none while a writer holds the lock.
    pub fn take(&self) -> Vec<T> {
        self.0.try_lock().map_or_else(Vec::new, |mut items| std::mem::take(&mut *items))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inbox_keeps_order_and_never_blocks_the_reader() {
        let inbox = Inbox::default();
        inbox.put(1);
        inbox.put(2);
        let writer = inbox.0.lock();
        assert!(inbox.take().is_empty());
        drop(writer);
        assert_eq!(inbox.take(), [1, 2]);
        assert!(inbox.take().is_empty());
    }
}
