//! Measures how long writes pause when the leader is killed or transfers leadership.

use std::time::{Duration, Instant};

use proto::v1;

use crate::figures::{self, Spread};
use crate::ledger::Ledger;
use crate::load::Load;
use crate::trio::Trio;

/// Number of leader kills, and also of leadership transfers.
const TIMES: usize = 20;

/// Time after a leader kill or transfer within which a pause in writes is attributed to that event.
const WINDOW: Duration = Duration::from_millis(1500);

/// Returns the longest gap between acknowledgements that spans the event or begins within [`WINDOW`] after it.
fn pause(acknowledged: &[Duration], event: Duration) -> Duration {
    let pairs = acknowledged.windows(2).map(|pair| (pair[0], pair[1]));
    let near = pairs.filter(|(from, to)| *to > event && *from < event + WINDOW);
    near.map(|(from, to)| to - from).max().unwrap_or_default()
}

fn times(ledgers: &[Ledger]) -> Vec<Duration> {
    let writes = ledgers.iter().flat_map(|ledger| &ledger.writes);
    let mut times: Vec<_> = writes.map(|write| write.at).collect();
    times.sort_unstable();
    times
}

/// Measures the pause in writes when the leader is killed or transfers leadership. Run with `./scripts/bench cluster`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement; ./scripts/bench cluster"]
async fn bench_leader_change() {
    println!("{}", figures::machine());
    println!(
        "16 writers in a closed loop through random members, default timing (election 300 to 600 ms)"
    );
    println!("| event | pause in acknowledged writes | load |\n|---|---|---|");
    for planned in [false, true] {
        let mut trio = Trio::of_witnesses().await;
        let load = Load::start(&trio, 16).await;
        let mut events = Vec::new();
        while events.len() < TIMES {
            tokio::time::sleep(Duration::from_millis(1000)).await;
            let Some(leader) = trio.leader().await else { continue };
            let event = load.clients.elapsed();
            if planned {
                let to = trio.members[(leader + 1) % 3].name.clone();
                let request = v1::TransferLeaderRequest { to };
                let handed = trio.members[leader].cluster().transfer_leader(request).await;
                if handed.is_err() {
                    continue;
                }
            } else {
                trio.members[leader].kill();
                tokio::time::sleep(WINDOW).await;
                trio.members[leader].start().await;
            }
            events.push(event);
            tokio::time::sleep(WINDOW).await;
        }
        let begin = Instant::now();
        let outcome = load.end().await;
        let times = times(&outcome.ledgers);
        let pauses = Spread::of(events.iter().map(|event| pause(&times, *event)));
        let what = if planned { "leadership handed over" } else { "leader killed (-9)" };
        figures::note(["P10", "pause in writes", what], "milliseconds", &pauses.samples(), None);
        println!("| {what} | {pauses} | {} |", figures::load());
        let (lost, doubled) = outcome.history.compare(&outcome.ledgers);
        let rate = times.len() as f64 / (outcome.lasted - begin.elapsed()).as_secs_f64();
        println!(
            "  {} writes ({rate:.0}/s), {} lost, {} doubled",
            times.len(),
            lost.len(),
            doubled.len()
        );
        assert!(lost.is_empty() && doubled.is_empty(), "{lost:?} {doubled:?}");
    }
}

#[test]
fn write_pause_is_the_longest_gap_between_acks_around_a_leader_change() {
    let at = |ms: &[u64]| ms.iter().map(|ms| Duration::from_millis(*ms)).collect::<Vec<_>>();
    let times = at(&[0, 900, 1000, 1010, 1400, 1410, 9000]);
    assert_eq!(pause(&times, Duration::from_millis(1005)), Duration::from_millis(7590));
    assert_eq!(pause(&times[..6], Duration::from_millis(1005)), Duration::from_millis(390));
}
