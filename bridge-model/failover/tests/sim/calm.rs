//! Saves the wake-ups of heartbeat threads while nothing happens, which would take most of a run's CPU time.
//!
//! A heartbeat then waits for its receiver's next regular iteration, as on a busy host. None is left out, and every
//! timer runs. Around faults and events of the trace, each heartbeat wakes its receiver after a delay of its own.

use failover::heartbeat::Heartbeat;

use crate::faults::{Fault, Kind};
use crate::world::World;

impl World {
    /// Whether `heartbeat` may wait at its receiver without putting a lease at risk.
    pub(crate) fn may_wait(&self, heartbeat: &Heartbeat) -> bool {
        let (interval, lease) = (self.plan.timers.heartbeat_interval(), self.plan.timers.lease());
        // If both a request and its acknowledgement wait, a renewal takes up to three intervals.
        (!heartbeat.flags.asks || lease > 3 * interval) && self.is_calm()
    }

    pub(crate) fn is_calm(&self) -> bool {
        let margin = 3 * u64::try_from(self.plan.timers.lease().as_nanos()).unwrap();
        let is_near = |at: u64| self.now.abs_diff(at) < margin;
        let disturbs = |fault: &Fault| {
            let is_active = (fault.begin..fault.end.unwrap_or(u64::MAX)).contains(&self.now);
            is_near(fault.begin)
                || fault.end.is_some_and(is_near)
                || is_active
                    && matches!(
                        fault.kind,
                        Kind::Loss | Kind::Noise(_) | Kind::Pause | Kind::Retime(_)
                    )
        };
        !self.trace.last().is_some_and(|(at, _)| is_near(*at))
            && !self.plan.faults.iter().any(disturbs)
    }
}
