//! The thread that serves the [`TrunkWatch`] while the control thread is busy.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use super::TrunkWatch;

/// The interval at which the thread wakes, and the silence after which the control thread counts as busy.
const INTERVAL: Duration = Duration::from_millis(20);

/// Handle of the thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct StandIn(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl StandIn {
    /// Starts the thread. It calls `notify_links` after a loss of carrier.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn spawn(
        watch: Arc<Mutex<TrunkWatch>>,
        notify_links: impl Fn() + Send + 'static,
    ) -> io::Result<Self> {
        let (handle, stop) = mpsc::channel();
        let thread =
            std::thread::Builder::new().name("sluice-trunks".to_owned()).spawn(move || {
                while stop.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    let mut watch = watch.lock();
                    let now = watch.shared.now();
                    if now >= watch.served_at + INTERVAL {
                        watch.find_lost_lags(now);
                        if watch.find_lost_links(now) {
                            notify_links();
                        }
                        watch.follow_trunks();
                    }
                }
            })?;
        Ok(Self(Some((handle, thread))))
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        if let Some((handle, thread)) = self.0.take() {
            drop(handle);
            // The panic hook has already reported any panic in the thread.
            let _ = thread.join();
        }
    }
}
