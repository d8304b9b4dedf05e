//! The bridge between the MAC table and the cluster's registry of stations: what is learned behind ports
//! of this host is announced, and what others announce goes into the table.
//!
//! ```text
//!   Learner -- journal --> routes (numbers to names) --> Registry -- messages --> other hosts
//!      ^                                                    |
//!      +------- share <--- routes (names to numbers) <-- effects
//! ```
//!
//! Only bridges with a VNI are shared: no other one is on more than one host. The two sides have
//! locks of their own, and neither is held while the other one is taken. What the bridge may not know:
//! who wins when two hosts announce a station, and how messages travel.

mod comparison;
mod ports;
mod routes;
#[cfg(test)]
mod tests;
mod turn;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::replicated::Members;
use cluster::host::Cluster;
use cluster::macs::Registry;

use crate::state::Shared;
use turn::{Bridge, LOOK};

/// Between two turns while there is work, so that changes travel in batches.
const PERIOD: Duration = Duration::from_millis(1);
/// Changes of the MAC table that can wait: 4 MiB, half a second of learning as fast as it can be.
const JOURNAL: usize = 1 << 18;

/// The registry, and whose numbers are in it.
pub trait Exchange: Send + 'static {
    /// Works on the stations; then what is due is sent.
    fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T;
    /// The time that the registry goes by.
    fn now(&self) -> Duration;
    /// A number that is another one each time there are effects, or another registry.
    fn effects_counter(&self) -> u64;
    /// The members.
    fn hosts(&self) -> Members;
}

impl Exchange for Cluster {
    fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        Self::with_macs(self, work)
    }

    fn now(&self) -> Duration {
        Self::now(self)
    }

    fn effects_counter(&self) -> u64 {
        *self.mac_effects().borrow()
    }

    fn hosts(&self) -> Members {
        self.state().members.clone()
    }
}

/// The thread, until it is dropped.
#[derive(Debug)]
pub struct SharingThread {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The system has no thread left.
pub fn spawn(shared: Arc<Shared>, cluster: Cluster) -> std::io::Result<SharingThread> {
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    let thread = std::thread::Builder::new().name("sluice-share".to_owned());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let thread = thread.spawn(move || {
        let mut effects = cluster.mac_effects();
        let mut bridge = Bridge::new(Arc::clone(&shared), cluster);
        while !stopped.load(Ordering::Relaxed) {
            let is_busy = bridge.turn() || bridge.is_waiting();
            std::thread::sleep(PERIOD);
            if !is_busy {
                runtime.block_on(async {
                    tokio::select! {
                        () = shared.mac_sync_due.notified() => {}
                        Ok(()) = effects.changed() => {}
                        () = tokio::time::sleep(LOOK) => {}
                    }
                });
            }
        }
    })?;
    Ok(SharingThread { stop, thread: Some(thread) })
}

impl Drop for SharingThread {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // It does not panic; and if it has, there is nothing left to stop.
            let _ = thread.join();
        }
    }
}
