//! The learning thread, which runs the learner at the interval that it requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use pmd_config::plan::Plan;

use crate::state::Shared;

/// Maximum number of MAC moves queued for the control thread. More add nothing to loop detection.
const MOVES: usize = 256;

/// Handle of the learning thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct LearnThread {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread on the CPUs that `plan` gives it.
///
/// # Errors
/// The thread cannot be spawned.
pub fn spawn(shared: &Arc<Shared>, plan: &Plan) -> std::io::Result<LearnThread> {
    let cpus: Vec<u16> = plan.learner.iter().filter_map(|cpu| u16::try_from(cpu).ok()).collect();
    let stop = Arc::new(AtomicBool::new(false));
    let (shared, stopped) = (Arc::clone(shared), Arc::clone(&stop));
    let thread = std::thread::Builder::new().name("sluice-learn".to_owned());
    let thread = thread.spawn(move || {
        if let Err(error) = rte_rs::set_affinity(&cpus) {
            tracing::warn!(%error, "the learning thread cannot move to the workers' NUMA node");
        }
        // Raise the thread's priority, because frames to a MAC are flooded until it is learned.
        rte_rs::raise_priority();
        while !stopped.load(Ordering::Relaxed) {
            std::thread::sleep(run_once(&shared));
        }
    })?;
    Ok(LearnThread { stop, thread: Some(thread) })
}

/// Runs the learner once, and returns the delay until the next run.
fn run_once(shared: &Shared) -> Duration {
    let now = shared.now();
    let mut learning = shared.learning.lock();
    let outcome = learning.learner.poll(now);
    let pause = outcome.pause();
    learning.released.extend(outcome.released);
    learning.rebuild |= outcome.rebuild;
    learning.refused += outcome.refused;
    learning.learned += outcome.learned;
    learning.moved += outcome.moved;
    let room = MOVES.saturating_sub(learning.moves.len());
    learning.moves.extend(outcome.moves.iter().take(room));
    let has_changes = learning.learner.has_changes();
    drop(learning);
    if has_changes {
        shared.mac_sync_due.notify_one();
    }
    pause
}

impl Drop for LearnThread {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The join fails only if the thread panicked, and then there is nothing left to stop.
            let _ = thread.join();
        }
    }
}
