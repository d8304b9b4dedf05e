//! Simulated watches. As in the API, a watch follows one member's state and emits the new records.
//! If that member dies, the watch resumes on another from the same revision.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::Revision;
use rand::RngExt as _;

use crate::plan::{Stream, rng};
use crate::world::World;

/// Runs one watch until the run ends.
pub(crate) async fn watcher(world: Arc<World>, number: u64) {
    let mut rng = rng(world.seed, Stream::Watcher(number));
    let mut next = Revision(1);
    loop {
        let runs = world.runs();
        if runs.is_empty() {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        }
        let run = runs[rng.random_range(0..runs.len())].clone();
        let mut states = run.node.follow();
        // Switch members now and then, as real clients do.
        let timeout = Duration::from_millis(rng.random_range(500..5000));
        let watched = async {
            loop {
                let state = Arc::clone(&states.borrow_and_update());
                if state.revision >= next {
                    let Ok(records) = state.history.since(next) else {
                        panic!("the history is longer than any run");
                    };
                    for record in records {
                        next = Revision(record.revision.0 + 1);
                        world.observed.lock().watches.observe(number, &record);
                    }
                    next = next.max(Revision(state.revision.0 + 1));
                }
                if states.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(timeout, run.life.during(watched)).await;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
