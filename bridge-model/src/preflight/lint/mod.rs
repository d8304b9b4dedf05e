//! Finds objects of a site that are valid but cannot carry frames.
//!
//! `sluice check`, the response to a change and `sluice status` all show the findings of a [`Lint`]. The replicated
//! state machine never calls it, so a new rule here cannot change how a log replays.
//!
//! A rule is a `Check` of one object, in `rules`. `stale` finds the checks that a change can affect.

mod capacity;
mod findings;
mod moves;
mod report;
mod rules;
mod span;
mod stale;
mod warning;

pub use capacity::{Excess, Limit};
pub use findings::Findings;
pub use moves::vlan_moves;
pub use report::{Line, SHOWN_PER_PROBLEM};
pub use rules::unused_seeds;
pub use warning::{Incompatibility, Problem, Warning};

use self::capacity::Loads;
use self::rules::{Check, Rules};
use self::span::Spans;
use self::stale::Stale;
use crate::topology::Topology;

/// Returns the lint warnings of a valid site, ordered by rule and then by object name.
pub fn warnings(site: &Topology) -> Vec<Warning> {
    Lint::of(site).warnings.iter().cloned().collect()
}

/// Returns the lint hints of a valid site, ordered by rule and then by object name.
pub fn hints(site: &Topology) -> Vec<Warning> {
    Lint::of(site).hints.iter().cloned().collect()
}

/// The lint results for one valid site. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lint {
    site: Topology,
    loads: Loads,
    /// Objects that cannot carry frames.
    pub warnings: Findings,
    /// Settings that work as written, but may surprise their author. `sluice check` and the response to a change show
    /// these as notes; they change no exit code and raise no condition.
    pub hints: Findings,
}

impl Lint {
    /// Lints the whole site.
    pub fn of(site: &Topology) -> Self {
        Self::default().follow(site)
    }

    /// The site that was linted.
    pub const fn site(&self) -> &Topology {
        &self.site
    }

    /// Lints a changed site incrementally, with the same result as [`Lint::of`]. Only the changed objects and their
    /// bridges are checked.
    #[must_use]
    pub fn follow(&self, site: &Topology) -> Self {
        let index = &*site.index();
        let Stale { mut checks, bridges, has_trunks } = Stale::between(&self.site, site, index);
        let Self { mut loads, mut warnings, mut hints, .. } = self.clone();
        let mut spans = Spans::new(site, index);
        for bridge in bridges {
            let span = spans.of(bridge);
            checks.extend(loads.set_bridge(bridge, &span).into_iter().map(Check::Load));
            warnings.set(
                Check::BridgePorts(bridge.clone()),
                capacity::check_bridge_ports(bridge, &span),
            );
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

    /// The host limits that the change from `before` newly exceeds or exceeds further. Only these refuse a change, so a
    /// site that is already over a limit can be repaired step by step.
    pub fn worsened(&self, before: &Self) -> Vec<Warning> {
        let mut found = self.warnings.worsened(&before.warnings);
        found.extend(self.loads.transient_excesses(&before.loads));
        found
    }
}

#[cfg(test)]
mod tests;
