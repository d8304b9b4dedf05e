//! The clusters that a host has belonged to. A new cluster takes over the site without its history, while hosts of the
//! old one may still run.

use std::fmt;

use crate::replicated::ClusterId;
use crate::types::Revision;

/// The clusters, oldest first. Its text has a line for each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage(Vec<Membership>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Membership {
    cluster: ClusterId,
    /// The last revision in which a bridge released a VNI or VLAN.
    released: Revision,
    /// The last revision that this host has seen.
    seen: Revision,
}

impl Lineage {
    /// Parses the `Display` form.
    pub fn parse(text: &str) -> Option<Self> {
        let entries = text.lines().map(|line| {
            let mut words = line.split_whitespace();
            let (cluster, released) = parse_revision(&mut words)?;
            Some(Membership { cluster, released, seen: Revision(words.next()?.parse().ok()?) })
        });
        entries.collect::<Option<_>>().map(Self)
    }

    /// Whether the host has belonged to a cluster other than `cluster`.
    pub(super) fn has_other_than(&self, cluster: ClusterId) -> bool {
        self.0.iter().any(|one| one.cluster != cluster)
    }

    /// Makes `cluster` the current one, with no release yet.
    pub(super) fn enter(&mut self, cluster: ClusterId) {
        self.0.retain(|one| one.cluster != cluster);
        self.0.push(Membership { cluster, ..Membership::default() });
    }

    /// Records a release in the current cluster.
    pub(super) fn record_release(&mut self, at: Revision) {
        if let Some(current) = self.0.last_mut() {
            current.released = at;
        }
    }

    /// Records the newest revision of the current cluster.
    pub(super) fn record_revision(&mut self, revision: Revision) {
        if let Some(current) = self.0.last_mut() {
            current.seen = revision;
        }
    }

    /// Whether any number may mean another bridge to a host that runs this revision of a former cluster: it has missed
    /// a release from before the current cluster, or has changes that were lost. `None` if `cluster` is not a former one.
    pub(super) fn has_diverged(&self, cluster: ClusterId, runs: Revision) -> Option<bool> {
        let (_, former) = self.0.split_last()?;
        let mut since = former.iter().skip_while(|one| one.cluster != cluster);
        let Membership { released, seen, .. } = *since.next()?;
        Some(
            !(released..=seen).contains(&runs)
                || since.any(|one| one.released > Revision::default()),
        )
    }
}

/// Reads a cluster and one of its revisions from the next two words.
pub(super) fn parse_revision<'a>(
    words: &mut impl Iterator<Item = &'a str>,
) -> Option<(ClusterId, Revision)> {
    let cluster = ClusterId(u128::from_str_radix(words.next()?, 16).ok()?.to_be_bytes());
    Some((cluster, Revision(words.next()?.parse().ok()?)))
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|one| writeln!(f, "{} {} {}", one.cluster, one.released, one.seen))
    }
}
