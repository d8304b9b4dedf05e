//! The thread between the zone's controller and this host's tables.
//!
//! It locks the hub before the learner, and holds the learner for one batch of MACs at most.

mod adapter;
mod bindings;
mod ports;
mod table;
mod turn;

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use crate::state::Shared;

/// The thread, until it is dropped.
#[derive(Debug)]
pub struct FabricThread {
    shared: Arc<Shared>,
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The system has no thread left.
pub fn spawn(shared: Arc<Shared>) -> std::io::Result<FabricThread> {
    let (stop, stopped) = mpsc::channel();
    let mut driver = turn::Driver::new(Arc::clone(&shared));
    let thread = std::thread::Builder::new().name("sluice-fabric".to_owned()).spawn(move || {
        while stopped.recv_timeout(driver.turn()) == Err(mpsc::RecvTimeoutError::Timeout) {}
    })?;
    Ok(FabricThread { shared, stop, thread: Some(thread) })
}

impl FabricThread {
    /// Stops attracting the frames for an anycast address, while this host can still hand them on.
    pub fn prepare_to_stop(&self) {
        self.shared.fabric.is_stopping.store(true, Ordering::Relaxed);
    }
}

impl Drop for FabricThread {
    fn drop(&mut self) {
        // Either fails only if the thread has ended already.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
