//! Orders for a thread that must not be held up.

use parking_lot::Mutex;

/// A queue whose reader never waits for a writer: what is just being written is read at the next look.
///
/// A channel lets its reader spin until the writer is done. A reader of a real-time priority on the writer's only CPU
/// does so until the kernel takes that away from it: for up to a second.
#[derive(Debug)]
pub struct Inbox<T>(Mutex<Vec<T>>);

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Inbox<T> {
    /// Puts something in.
    pub fn put(&self, item: T) {
        self.0.lock().push(item);
    }

    /// Puts something in, or drops it if `limit` items are waiting.
    pub fn offer(&self, item: T, limit: usize) {
        let mut items = self.0.lock();
        if items.len() < limit {
            items.push(item);
        }
    }

    /// Takes out what is there, oldest first.
    pub fn take(&self) -> Vec<T> {
        self.0.try_lock().map_or_else(Vec::new, |mut items| std::mem::take(&mut *items))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_everything_in_order_and_does_not_wait_for_a_writer() {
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
