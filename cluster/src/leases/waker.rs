//! Wakes a waiting thread or task through a socket pair. Waking takes no lock, so a real-time thread can do it.

use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

/// Number of pending wake-ups that one read clears. Any further ones cause another wake-up.
const DRAIN_BYTES: usize = 64;

pub(super) struct Waker {
    sender: UnixStream,
    receiver: UnixStream,
}

impl Waker {
    pub(super) fn new() -> std::io::Result<Self> {
        let (sender, receiver) = UnixStream::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        Ok(Self { sender, receiver })
    }

    pub(super) fn wake(&self) {
        // The write fails only if thousands of wake-ups are pending, in which case one more is not needed.
        let _ = (&self.sender).write(&[0]);
    }

    /// Clears pending wake-ups.
    pub(super) fn clear(&self) {
        // The read fails if no wake-up is pending.
        let _ = (&self.receiver).read(&mut [0; DRAIN_BYTES]);
    }

    /// Returns a listener for a task on a Tokio runtime.
    pub(super) fn listen(&self) -> std::io::Result<WakeListener> {
        Ok(WakeListener(tokio::net::UnixStream::from_std(self.receiver.try_clone()?)?))
    }
}

impl AsFd for Waker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.receiver.as_fd()
    }
}

/// The asynchronous receiving end of a `Waker`.
pub(crate) struct WakeListener(tokio::net::UnixStream);

impl WakeListener {
    /// Waits for a wake-up, or returns at once if one is pending.
    pub(crate) async fn wait(&self) {
        loop {
            // The only possible error is that there is nothing to read yet.
            let _ = self.0.readable().await;
            if self.0.try_read(&mut [0; DRAIN_BYTES]).is_ok() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn wake_ups_coalesce_and_arrive_whether_sent_before_or_during_wait() {
        let waker = Waker::new().unwrap();
        let listener = waker.listen().unwrap();
        waker.wake();
        waker.wake();
        listener.wait().await;
        let nothing = tokio::time::timeout(Duration::from_millis(20), listener.wait()).await;
        assert!(nothing.is_err(), "it has rung no more");
        let later = async {
            tokio::task::yield_now().await;
            waker.wake();
        };
        tokio::join!(listener.wait(), later);
    }
}
