//! Synchronises the MAC table with the cluster's MAC registry: announces MACs learned on this host's ports and, on
//! a gateway, behind external VTEPs, and installs those that other hosts announce.
//!
//! ```text
//!   Learner -- journal --> routes (numbers to names) --> Registry -- messages --> other hosts
//!      ^                                                    |
//!      +------- share <--- routes (names to numbers) <-- effects
//! ```
//!
//! Only bridges with a VNI are synchronised, since no other bridge spans hosts. The table and the registry have
//! separate locks, which are never held together. Conflicts between hosts and message transport are the registry's
//! concern.

mod backlog;
mod comparison;
mod driver;
mod ports;
mod routes;
#[cfg(test)]
mod tests;
mod withdrawals;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::replicated::Members;
use cluster::host::Cluster;
use cluster::macs::Registry;

use crate::state::Shared;
use driver::{CHECK_INTERVAL, MacSync};

/// Sleep between iterations while there is work, so that changes are sent in batches.
const PERIOD: Duration = Duration::from_millis(1);
/// Capacity of the journal of MAC table changes: 4 MiB, or half a second at the maximum learning rate.
const JOURNAL: usize = 1 << 18;

/// Access to the MAC registry and the cluster's members.
pub trait Exchange: Send + 'static {
    /// Runs `work` on the registry, and then sends any messages that are due.
    fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T;
    /// Returns the time on the registry's clock.
    fn now(&self) -> Duration;
    /// Returns a counter that changes whenever there are new effects or the registry is replaced.
    fn effects_counter(&self) -> u64;
    /// Returns the cluster's members.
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

/// Handle of the MAC sync thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct MacSyncThread {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The thread or its runtime cannot be created.
pub fn spawn(shared: Arc<Shared>, cluster: Cluster) -> std::io::Result<MacSyncThread> {
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    let thread = std::thread::Builder::new().name("sluice-share".to_owned());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let thread = thread.spawn(move || {
        let mut effects = cluster.mac_effects();
        let mut sync = MacSync::new(Arc::clone(&shared), cluster);
        while !stopped.load(Ordering::Relaxed) {
            let is_busy = sync.run_once() || sync.is_waiting();
            std::thread::sleep(PERIOD);
            if !is_busy {
                runtime.block_on(async {
                    tokio::select! {
                        () = shared.mac_sync_due.notified() => {}
                        Ok(()) = effects.changed() => {}
                        () = tokio::time::sleep(CHECK_INTERVAL) => {}
                    }
                });
            }
        }
    })?;
    Ok(MacSyncThread { stop, thread: Some(thread) })
}

impl Drop for MacSyncThread {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The join fails only if the thread panicked, and then there is nothing left to stop.
            let _ = thread.join();
        }
    }
}
