//! The one gate through which a valid site passes before it is proposed or run.
//!
//! [`Way::exemption`] says for every way in and every check whether the check applies. It names each pair, so a new
//! way or check does not compile until it is decided. A check refuses only what the change makes worse, so that a
//! stored site that fails it can be repaired step by step. No check compiles the site.

use std::cell::LazyCell;
use std::sync::Arc;

use super::capacity::{self, Excess, Meter};
use super::lint::{Limit, Line, Lint, Problem, Warning};
use super::tags;
use crate::topology::{Topology, TopologyError};

/// How a site comes about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Any request or reload that none of the other ways describes.
    Change,
    /// A change with force, by an unlimited credential, of a site with no trunk, access port or unconfirmed change.
    Recovery,
    /// An undo or rollback whose result is a site that the history has.
    Return,
    /// The end of an unconfirmed change.
    Revert,
    /// A snapshot, or the daemon's copy of a site as the first site file.
    Restore,
    /// A site file where no site is stored.
    FirstFile,
    /// A site file that was edited while its host was down.
    FileAtStart,
    /// `sluice check -f`.
    Check,
}

/// A kind of check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// No access port can send into the VLANs of a trunk.
    Tags,
    /// The numbers of objects, and of a bridge's VLAN links.
    Counts,
    /// The export can be read back.
    Size,
    /// The bridge ports of all bridges of a host.
    AllBridgePorts,
    /// The other limits of a host.
    HostLimits,
    /// The transparent bridges of a host, with those that the change removes.
    Turnover,
}

impl Way {
    /// Why this way is spared a check, if it is.
    pub const fn exemption(self, check: Check) -> Option<&'static str> {
        use Check::{AllBridgePorts, Counts, HostLimits, Size, Tags, Turnover};
        match (self, check) {
            (Self::Revert, Tags | Counts | Size | AllBridgePorts | HostLimits | Turnover) => Some(
                "its timer cannot be refused, so each change made meanwhile is checked against it",
            ),
            (Self::Return | Self::Restore, Tags | Counts) => {
                Some("the site was stored, perhaps by a release without this check")
            }
            (Self::Recovery, Tags) => Some("it brings back an export of such a site"),
            (Self::Restore | Self::FirstFile, HostLimits) => {
                Some("ports may wait for interfaces, so the host's compiler decides")
            }
            (Self::Restore, Turnover) => {
                Some("a host runs the rest once the old bridges are swept")
            }
            (Self::FirstFile | Self::FileAtStart, Turnover) => Some("no earlier site is running"),
            (Self::Check, Tags | HostLimits) => {
                Some("the file may be an export, so these are listed as its problems")
            }
            (Self::Check, Turnover) => Some("it does not know what is running"),
            (Self::Change, Tags | Counts | Size | AllBridgePorts | HostLimits | Turnover)
            | (Self::Recovery, Counts | Size | AllBridgePorts | HostLimits | Turnover)
            | (Self::Return, Size | AllBridgePorts | HostLimits | Turnover)
            | (Self::Restore, Size | AllBridgePorts)
            | (Self::FirstFile, Tags | Counts | Size | AllBridgePorts)
            | (Self::FileAtStart, Tags | Counts | Size | AllBridgePorts | HostLimits)
            | (Self::Check, Counts | Size | AllBridgePorts) => None,
        }
    }
}

impl Check {
    /// The checks in the order in which they run. The counts bound the work of those that follow.
    pub fn all() -> impl Iterator<Item = Self> {
        std::iter::successors(Some(Self::Tags), |check| match check {
            Self::Tags => Some(Self::Counts),
            Self::Counts => Some(Self::Size),
            Self::Size => Some(Self::AllBridgePorts),
            Self::AllBridgePorts => Some(Self::HostLimits),
            Self::HostLimits => Some(Self::Turnover),
            Self::Turnover => None,
        })
    }

    /// The check that a warning about a limit of a host belongs to.
    const fn of(warning: &Warning) -> Option<Self> {
        let Problem::OverLimit(excess) = &warning.problem else { return None };
        Some(match excess.limit {
            Limit::AllBridgePorts => Self::AllBridgePorts,
            Limit::TransparentBridgesDuringChange => Self::Turnover,
            Limit::TransparentBridges
            | Limit::Bridges
            | Limit::BridgePorts(_)
            | Limit::Peers
            | Limit::Lags => Self::HostLimits,
        })
    }
}

/// Why a site may not pass.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    /// Access ports that could send into the VLANs of a trunk. There is at least one.
    #[error("{}", .0.first().map_or_default(|it| format!("{it}; {}", it.help())))]
    Tags(Vec<TopologyError>),
    /// A limit of the site.
    #[error(transparent)]
    Site(#[from] Excess),
    /// A limit of one host.
    #[error("{}", Line::from(.0.as_ref()))]
    Host(Box<Warning>),
}

/// Checks successive sites, at a cost that grows with their differences.
#[derive(Debug, Default)]
pub struct Gate {
    meter: Meter,
}

impl Gate {
    /// Checks the change of a site from `before` to `after`. `lints` gives their findings, in this order; it is called
    /// only for a site within the limits on its size.
    pub fn check(
        &mut self,
        way: Way,
        (before, after): (&Topology, &Topology),
        lints: impl FnOnce() -> [Arc<Lint>; 2],
    ) -> Result<(), Objection> {
        if before == after {
            return Ok(());
        }
        let worsened = LazyCell::new(|| {
            let [before, after] = lints();
            after.worsened(&before)
        });
        for check in Check::all().filter(|check| way.exemption(*check).is_none()) {
            match check {
                Check::Tags => {
                    let errors = tags::newly_exposed(before, after);
                    if !errors.is_empty() {
                        return Err(Objection::Tags(errors));
                    }
                }
                Check::Counts => capacity::check_counts(before, after)?,
                Check::Size => self.meter.check_size(before, after)?,
                Check::AllBridgePorts | Check::HostLimits | Check::Turnover => {
                    if let Some(found) = worsened.iter().find(|it| Check::of(it) == Some(check)) {
                        return Err(Objection::Host(Box::new(found.clone())));
                    }
                }
            }
        }
        Ok(())
    }
}

/// Like [`Gate::check`], for a caller that checks only once.
pub fn check(way: Way, before: &Topology, after: &Topology) -> Result<(), Objection> {
    Gate::default().check(way, (before, after), || lints(before, after))
}

/// Lints two sites from scratch.
pub fn lints(before: &Topology, after: &Topology) -> [Arc<Lint>; 2] {
    let before = Lint::of(before);
    let after = before.follow(after);
    [before, after].map(Arc::new)
}
