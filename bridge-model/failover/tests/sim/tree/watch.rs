//! Judges gaps and status throughout a run on two switches, by frames that it sends four times a second.

use super::checks::{Paths, status_is_true};
use super::protocol::HELLO;
use crate::checks::Verdict;
use crate::faults::Plan;
use crate::gaps::Bound;
use crate::site::Layout;
use crate::support::MS;
use crate::world::World;

const INTERVAL: u64 = 250 * MS;
/// The time for which status may lag behind the frames.
const STATUS_LAG: u64 = 10_000 * MS;

impl Plan {
    /// When a fault last began or ended, by `now`. The start of the site counts too.
    fn last_event(&self, now: u64) -> u64 {
        let events = self.faults.iter().flat_map(|one| [Some(one.begin), one.end]).flatten();
        events.filter(|at| *at <= now).fold(self.ready(), u64::max)
    }

    /// The time that a second fault before `now` adds to a limit.
    fn time_for_second_event(&self, now: u64) -> u64 {
        let is_second = |at: u64| at > self.faults[0].begin && at <= now;
        let has_second = self.faults.iter().any(|one| is_second(one.begin));
        if has_second { self.scaled(Bound::SecondEvent.ms()) } else { 0 }
    }

    /// The time by which traffic is back after the last event before `now`, whatever the tree has to do.
    pub(crate) fn traffic_returns(&self, now: u64) -> u64 {
        self.last_event(now) + self.tree_limit() + self.time_for_second_event(now)
    }

    /// The time from which status is true at every moment, after the last event before `now`.
    pub(super) fn status_settles(&self, now: u64) -> u64 {
        self.traffic_returns(now) + 2 * HELLO
    }
}

/// A time in which a VLAN loses frames.
#[derive(Debug)]
struct Gap {
    since: u64,
    until: u64,
    lost: String,
}

#[derive(Debug)]
pub(super) struct Watch {
    next: u64,
    gaps: [Option<Gap>; 2],
    /// The gaps that have ended, and that only a later step of the tree can explain.
    unexplained: Vec<Gap>,
    /// For each VLAN, when status was last true.
    true_at: [u64; 2],
}

impl Watch {
    pub(super) const fn from(start: u64) -> Self {
        Self { next: start, gaps: [None, None], unexplained: Vec::new(), true_at: [start; 2] }
    }

    /// Runs the world until `end`.
    pub(super) fn until(&mut self, world: &mut World, end: u64) -> Verdict {
        while self.next <= end {
            world.run_until(self.next.max(world.now));
            self.next += INTERVAL;
            for vlan in 0..2 {
                let paths = world.try_paths(vlan);
                if world.tree_excuse(vlan).or_else(|| world.hand_back_excuse()).is_some() {
                    (self.gaps[vlan], self.true_at[vlan]) = (None, world.now);
                    continue;
                }
                self.judge_status(world, vlan, &paths)?;
                self.judge_gap(world, vlan, paths.lost)?;
            }
            self.judge_ended_gaps(world)?;
        }
        world.run_until(end.max(world.now));
        Ok(())
    }

    /// Holds a gap to the tree's longest time.
    fn judge_gap(&mut self, world: &World, vlan: usize, lost: Option<String>) -> Verdict {
        let (plan, now, before) = (&world.plan, world.now, self.gaps[vlan].take());
        if let Some(lost) = lost {
            if now > plan.traffic_returns(now) {
                return Err(format!("unreachable: {lost}"));
            }
            let since = before.map_or(now, |gap| gap.since);
            self.gaps[vlan] = Some(Gap { since, until: now, lost });
            return Ok(());
        }
        let event = plan.last_event(now);
        let is_late = |gap: &Gap| {
            // A pseudowire that returns before the tree has replaced it has to join again.
            // After a very short fault, the first frames that show the gap may follow the repair.
            let is_short =
                event < plan.last_event(event - 1) + 2 * INTERVAL && event > plan.faults[0].begin;
            let seen_by = if is_short { event + INTERVAL } else { event };
            let rejoins = plan.layout == Layout::Span && gap.since < seen_by;
            let join = if rejoins { plan.scaled(Bound::SpanningTree.ms()) } else { 0 };
            gap.until > event + plan.longest_gap(gap.since.min(event), now).max(join)
        };
        self.unexplained.extend(before.filter(is_late));
        Ok(())
    }

    /// Holds a gap that outlasts the limit for its fault to the time that the tree really takes.
    fn judge_ended_gaps(&mut self, world: &World) -> Verdict {
        let tree_time = world.switches.changed_at + world.plan.scaled(Bound::SpanningTree.ms());
        self.unexplained
            .retain(|gap| gap.until > tree_time + world.plan.time_for_second_event(gap.until));
        let late =
            self.unexplained.iter().find(|gap| world.now > world.plan.traffic_returns(gap.until));
        late.map_or(Ok(()), |Gap { since, lost, .. }| {
            Err(format!("slow: down from {} ms, also after the tree: {lost}", since / MS))
        })
    }

    fn judge_status(&mut self, world: &World, vlan: usize, paths: &Paths) -> Verdict {
        let (plan, now) = (&world.plan, world.now);
        let Err(untruth) = status_is_true(world, vlan, paths) else {
            self.true_at[vlan] = now;
            return Ok(());
        };
        // Each event may make status wrong in a new way.
        let since = self.true_at[vlan].max(plan.last_event(now));
        if now > plan.status_settles(now).min(since + STATUS_LAG) {
            return Err(format!("from {} ms: {untruth}", since / MS));
        }
        Ok(())
    }
}
