//! The learning thread: turns of the learner, as often as it asks for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::state::Shared;

/// Moves that wait for the control thread, at most: more of them say no more about loops.
const MOVES: usize = 256;

/// The thread, until it is dropped.
#[derive(Debug)]
pub struct LearnThread {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The system has no thread left.
pub fn spawn(shared: Arc<Shared>) -> std::io::Result<LearnThread> {
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    let thread = std::thread::Builder::new().name("sluice-learn".to_owned());
    let thread = thread.spawn(move || {
        // Until a MAC is learned, frames to it are flooded.
        rte_rs::prefer_thread();
        while !stopped.load(Ordering::Relaxed) {
            std::thread::sleep(turn(&shared));
        }
    })?;
    Ok(LearnThread { stop, thread: Some(thread) })
}

/// One turn. How long until the next.
fn turn(shared: &Shared) -> Duration {
    let now = shared.now();
    let mut learning = shared.learning.lock();
    let turn = learning.learner.turn(now);
    let pause = turn.pause();
    learning.released.extend(turn.released);
    learning.rebuild |= turn.rebuild;
    learning.refused += turn.refused;
    learning.learned += turn.learned;
    learning.moved += turn.moved;
    let room = MOVES.saturating_sub(learning.moves.len());
    learning.moves.extend(turn.moves.iter().take(room));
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
            // It does not panic; and if it has, there is nothing left to stop.
            let _ = thread.join();
        }
    }
}
