//! Injects faults: kills, pauses and restarts member processes.

use std::fmt;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rand::RngExt as _;

use crate::load::Load;
use crate::trio::Trio;

/// Counts of the injected faults.
#[derive(Debug, Default)]
pub(crate) struct FaultCounts {
    pub(crate) kills: u32,
    pub(crate) kills_of_leader: u32,
    pub(crate) double_kills: u32,
    pub(crate) pauses: u32,
    pub(crate) pauses_of_leader: u32,
    pub(crate) terminations: u32,
    /// The longest time from the start of a process to its first answer.
    pub(crate) slowest_start: Duration,
}

impl fmt::Display for FaultCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} kill -9 ({} of the leader, {} of two at once), {} SIGSTOP of 0.1 to 5 s ({} of the \
             leader), {} SIGTERM; slowest start to first answer {:?}",
            self.kills,
            self.kills_of_leader,
            self.double_kills,
            self.pauses,
            self.pauses_of_leader,
            self.terminations,
            self.slowest_start
        )
    }
}

/// Returns a random duration between `least` and `most` milliseconds.
fn between(least: u64, most: u64) -> Duration {
    Duration::from_millis(rand::rng().random_range(least..=most))
}

/// Kills, pauses and terminates members until `until`, or until a writer sees a violation. All members are running when
/// it returns.
pub(crate) async fn run(trio: &mut Trio, load: &Load, until: Instant) -> FaultCounts {
    let mut faults = FaultCounts::default();
    while Instant::now() < until && !load.is_over() {
        let leader = trio.leader().await;
        let any = usize::from(rand::random::<u16>()) % trio.members.len();
        let victim = leader.filter(|_| rand::random()).unwrap_or(any);
        let leads = Some(victim) == leader;
        match rand::random::<u8>() % 10 {
            0..=4 => {
                (faults.kills, faults.kills_of_leader) =
                    (faults.kills + 1, faults.kills_of_leader + u32::from(leads));
                trio.members[victim].kill();
                tokio::time::sleep(between(0, 2000)).await;
                restart(trio, victim, &mut faults).await;
            }
            5 => {
                let other = (victim + 1) % trio.members.len();
                faults.kills += 2;
                faults.kills_of_leader += u32::from(leads || Some(other) == leader);
                faults.double_kills += 1;
                trio.members[victim].kill();
                trio.members[other].kill();
                tokio::time::sleep(between(0, 1000)).await;
                restart(trio, victim, &mut faults).await;
                restart(trio, other, &mut faults).await;
            }
            6..=8 => {
                (faults.pauses, faults.pauses_of_leader) =
                    (faults.pauses + 1, faults.pauses_of_leader + u32::from(leads));
                trio.members[victim].signal(Signal::SIGSTOP);
                // Favour short pauses, which are the hardest case because they last about as long as an election.
                let time = if rand::random() { between(100, 1000) } else { between(100, 5000) };
                tokio::time::sleep(time).await;
                trio.members[victim].signal(Signal::SIGCONT);
            }
            _ => {
                faults.terminations += 1;
                let status = trio.members[victim].stop();
                assert!(status.success(), "{status}:\n{}", trio.members[victim].log());
                restart(trio, victim, &mut faults).await;
            }
        }
        tokio::time::sleep(between(0, 3000)).await;
        for member in &mut trio.members {
            member.must_run();
        }
    }
    faults
}

async fn restart(trio: &mut Trio, at: usize, faults: &mut FaultCounts) {
    let begin = Instant::now();
    trio.members[at].start().await;
    faults.slowest_start = faults.slowest_start.max(begin.elapsed());
}
