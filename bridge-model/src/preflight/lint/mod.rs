//! What is valid in a site and still will not carry a frame.
//!
//! `sluice check`, the answer to a change and `sluice status` all show the findings of a [`Lint`].
//! The replicated state machine never calls it, so a new rule here cannot change how a log replays.
//!
//! A rule is a `Check` of one object, in `rules`. `stale` says which checks a change can affect.

mod capacity;
mod findings;
mod report;
mod rules;
mod span;
mod stale;
mod warning;

pub use capacity::{Excess, Limit};
pub use findings::Findings;
pub use report::{Line, SHOWN_PER_PROBLEM};
pub use rules::unused_seeds;
pub use warning::{Misfit, Problem, Warning};

use self::capacity::Loads;
use self::rules::{Check, Rules};
use self::span::Spans;
use self::stale::Stale;
use crate::topology::Topology;

/// The warnings of a valid site, problem by problem, in the order of names.
pub fn warnings(site: &Topology) -> Vec<Warning> {
    Lint::of(site).warnings.iter().cloned().collect()
}

/// The hints of a site, in the same order.
pub fn hints(site: &Topology) -> Vec<Warning> {
    Lint::of(site).hints.iter().cloned().collect()
}

/// What is found in one valid site. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lint {
    site: Topology,
    loads: Loads,
    /// What will not carry a frame.
    pub warnings: Findings,
    /// What works as it is written, but may not be what its author expects. `sluice check` and the answer to a
    /// change show these as notes; they change no exit code and are no conditions.
    pub hints: Findings,
}

impl Lint {
    /// Looks at the whole site.
    pub fn of(site: &Topology) -> Self {
        Self::default().follow(site)
    }

    /// The site that was looked at.
    pub const fn site(&self) -> &Topology {
        &self.site
    }

    /// The same as [`Lint::of`], at the cost of the objects that differ and of the bridges that they lead into.
    #[must_use]
    pub fn follow(&self, site: &Topology) -> Self {
        let index = &*site.index();
        let Stale { mut checks, bridges, has_trunks } = Stale::between(&self.site, site, index);
        let Self { mut loads, mut warnings, mut hints, .. } = self.clone();
        let mut spans = Spans::new(site, index);
        for bridge in bridges {
            let span = spans.of(bridge);
            checks.extend(loads.set_bridge(bridge, &span).into_iter().map(Check::Load));
            warnings.set(Check::Members(bridge.clone()), capacity::of_members(bridge, &span));
            warnings.set(Check::Split(bridge.clone()), span.split().into_iter().collect());
        }
        if has_trunks {
            checks.extend(loads.count_trunks(site).into_iter().map(Check::Load));
        }
        let rules = Rules { site, index, loads: &loads };
        for check in checks {
            let found = rules.run(&check);
            if check.is_hint() { &mut hints } else { &mut warnings }.set(check, found);
        }
        Self { site: site.clone(), loads, warnings, hints }
    }

    /// The limits of hosts that the change from `before` exceeds, or exceeds further: the reasons to refuse it.
    /// A site that is over a limit already can thus be repaired step by step.
    pub fn worsened(&self, before: &Self) -> Vec<Warning> {
        let mut found = self.warnings.worsened(&before.warnings);
        found.extend(self.loads.crowded_since(&before.loads));
        found
    }
}

#[cfg(test)]
mod tests;
