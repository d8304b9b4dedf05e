//! The fabric thread, which synchronises the zone's controller with this host's tables.
//!
//! The thread locks the hub before the learner, and holds the learner's lock for at most one batch of MACs.

mod adapter;
mod addresses;
mod bindings;
mod driver;
mod ports;
mod table;

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use crate::state::Shared;

/// Handle of the fabric thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct FabricThread {
    shared: Arc<Shared>,
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The thread cannot be spawned.
pub fn spawn(shared: Arc<Shared>) -> std::io::Result<FabricThread> {
    let (stop, stopped) = mpsc::channel();
    let mut driver = driver::Driver::new(Arc::clone(&shared));
    let thread = std::thread::Builder::new().name("sluice-fabric".to_owned()).spawn(move || {
        while stopped.recv_timeout(driver.run_once()) == Err(mpsc::RecvTimeoutError::Timeout) {}
    })?;
    Ok(FabricThread { shared, stop, thread: Some(thread) })
}

impl FabricThread {
    /// Stops attracting traffic to the anycast VTEP while this host can still forward what arrives.
    pub fn prepare_to_stop(&self) {
        self.shared.fabric.is_stopping.store(true, Ordering::Relaxed);
    }
}

impl Drop for FabricThread {
    fn drop(&mut self) {
        // These fail only if the thread has already ended.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
