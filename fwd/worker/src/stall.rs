//! Stalls: poll gaps long enough for a busy RX ring to overflow.
//!
//! The worker only counts them, using the time stamps that it takes anyway. The observer estimates their causes from
//! the kernel's context switch count for the thread.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// A poll gap longer than this is a stall. At 4 Mpps, 1000 frames arrive in that time.
pub(crate) const STALL: Duration = Duration::from_micros(250);

/// Stall counts by probable cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stalls {
    /// Another thread ran on the worker's CPU.
    pub preempted: u64,
    /// The worker installed a new image or changed devices in that iteration.
    pub changed: u64,
    /// Any other cause: a slow driver, or the hypervisor or hardware.
    pub driver: u64,
}

impl Stalls {
    /// Returns the total number of stalls.
    pub const fn all(&self) -> u64 {
        self.preempted + self.changed + self.driver
    }
}

/// The raw stall counts of a worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StallCounts {
    pub(crate) all: u64,
    /// The stalls in iterations with a new image or device change.
    pub(crate) changed: u64,
}

/// Attributes stalls to their probable causes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StallClassifier {
    counted: StallCounts,
    /// The thread's involuntary context switches at the last stall.
    switches: u64,
    stalls: Stalls,
}

impl StallClassifier {
    /// Attributes the stalls since the last call. `switches` is called only if there was one.
    pub(crate) fn classify(
        &mut self,
        now: StallCounts,
        switches: impl FnOnce() -> Option<u64>,
    ) -> Stalls {
        let new = now.all.saturating_sub(self.counted.all);
        if new > 0 {
            let changed = now.changed.saturating_sub(self.counted.changed).min(new);
            let switches = switches().unwrap_or(self.switches);
            let preempted = switches.saturating_sub(self.switches).min(new - changed);
            self.stalls.changed += changed;
            self.stalls.preempted += preempted;
            self.stalls.driver += new - changed - preempted;
            (self.counted, self.switches) = (now, switches);
        }
        self.stalls
    }
}

/// Returns the path of the calling thread's `/proc` status file.
pub(crate) fn own_status_path() -> Option<PathBuf> {
    let thread = fs::read_link("/proc/thread-self").ok()?;
    Some(PathBuf::from("/proc").join(thread).join("status"))
}

/// Parses the number of involuntary context switches from a `/proc` status file.
pub(crate) fn involuntary_switches(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("nonvoluntary_ctxt_switches:"));
    line?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_are_attributed_to_changes_then_preemption_then_the_driver() {
        let mut classifier = StallClassifier::default();
        let counted = |all, changed| StallCounts { all, changed };
        assert_eq!(classifier.classify(counted(0, 0), || unreachable!()), Stalls::default());
        let first = classifier.classify(counted(5, 1), || Some(3));
        assert_eq!(first, Stalls { preempted: 3, changed: 1, driver: 1 });
        // Context switches beyond the number of new stalls are ignored, since most are too short to cause one.
        let second = classifier.classify(counted(6, 1), || Some(90));
        assert_eq!(second, Stalls { preempted: 4, ..first });
        // The switch count is unavailable.
        let third = classifier.classify(counted(7, 1), || None);
        assert_eq!((third.driver, third.all()), (2, 7));
    }

    #[test]
    fn involuntary_context_switches_are_parsed_from_proc() {
        let status = fs::read_to_string(own_status_path().unwrap()).unwrap();
        assert!(involuntary_switches(&status).is_some(), "{status}");
        assert_eq!(involuntary_switches("nonvoluntary_ctxt_switches:\t17\n"), Some(17));
    }
}
