//! The clusters that a host has belonged to. A new cluster takes over the site without its history, while hosts of the
//! old one may still run.

use std::fmt;

use crate::replicated::ClusterId;
use crate::types::Revision;

/// Each cluster with the last revision in which a bridge released a VNI or VLAN, oldest cluster first. Its text has a
/// line for each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage(Vec<(ClusterId, Revision)>);

impl Lineage {
    /// Parses the `Display` form.
    pub fn parse(text: &str) -> Option<Self> {
        let entries = text.lines().map(|line| parse_revision(&mut line.split_whitespace()));
        entries.collect::<Option<_>>().map(Self)
    }

    /// Whether the host has belonged to a cluster other than `cluster`.
    pub(super) fn has_other_than(&self, cluster: ClusterId) -> bool {
        self.0.iter().any(|(id, _)| *id != cluster)
    }

    /// Makes `cluster` the current one, with no release yet.
    pub(super) fn enter(&mut self, cluster: ClusterId) {
        self.0.retain(|(id, _)| *id != cluster);
        self.0.push((cluster, Revision::default()));
    }

    /// Records a release in the current cluster.
    pub(super) fn record_release(&mut self, at: Revision) {
        if let Some((_, released)) = self.0.last_mut() {
            *released = at;
        }
    }

    /// Whether a host that runs this revision of a former cluster has missed a release from before the current cluster.
    /// `None` if `cluster` is not a former one.
    pub(super) fn has_missed_release(&self, cluster: ClusterId, runs: Revision) -> Option<bool> {
        let (_, former) = self.0.split_last()?;
        let mut since = former.iter().skip_while(|(id, _)| *id != cluster).map(|(_, at)| *at);
        Some(runs < since.next()? || since.any(|at| at > Revision::default()))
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
        self.0.iter().try_for_each(|(cluster, released)| writeln!(f, "{cluster} {released}"))
    }
}
