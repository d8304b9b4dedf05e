//! The two heartbeat formats, and the paging of long lists so that datagrams are never fragmented.
//!
//! A list that does not fit is sent one page at a time, selected by the heartbeat's sequence number. Receivers
//! accumulate fences and given-up segments, so those need nothing more. The other lists replace their previous
//! contents, so each page names the range of keys that it covers. Only format 3 has room for that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bridge_model::replicated::LogVersion;
use bridge_model::topology::Topology;
use bridge_model::types::Name;

use crate::heartbeat::Heartbeat;

/// Number of newest fences included in every heartbeat, so that a fail-over never waits for their page.
const NEWEST_FENCES: usize = 4;
const ALL_KEYS: RangeInclusive<u64> = 0..=u64::MAX;

/// A version of the heartbeat's layout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Readable by every release, and therefore used whenever all lists fit.
    #[default]
    V2,
    /// Adds [`Coverage`].
    V3,
}

/// Maximum number of entries of each list in one heartbeat.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    pub(super) fences: usize,
    pub(super) missing: usize,
    /// The limit for given-up segments and, separately, for unusable ones.
    pub(super) segments: usize,
    pub(super) lags: usize,
}

impl Capacity {
    /// Whether lists of these lengths fit in one heartbeat. `lengths` follows the order of the lists in the datagram.
    pub(super) fn holds(self, lengths: [usize; 5]) -> bool {
        let most = [self.fences, self.missing, self.segments, self.segments, self.lags];
        lengths.into_iter().zip(most).all(|(length, most)| length <= most)
    }
}

impl Format {
    /// Returns the newest format that members with this log version can read.
    pub fn of(version: LogVersion) -> Self {
        if version >= LogVersion::V2 { Self::V3 } else { Self::V2 }
    }

    /// Returns the version number on the wire.
    pub const fn number(self) -> u8 {
        match self {
            Self::V2 => 2,
            Self::V3 => 3,
        }
    }

    pub(super) const fn capacity(self) -> Capacity {
        match self {
            Self::V2 => Capacity { fences: 32, missing: 32, segments: 64, lags: 9 },
            Self::V3 => Capacity { fences: 16, missing: 16, segments: 64, lags: 40 },
        }
    }
}

/// The key ranges for which a heartbeat's lists are complete. For other keys, the values from earlier heartbeats still
/// hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    /// The range of member IDs for which the `missing` list is complete.
    pub missing: RangeInclusive<u64>,
    /// The range of segment indices for which the `unusable` list is complete.
    pub unusable: RangeInclusive<u64>,
    /// The range of LAG name digests for which the `lags` list is complete.
    pub lags: RangeInclusive<u64>,
}

impl Coverage {
    /// The coverage of a heartbeat whose lists are all complete.
    pub const ALL: Self = Self { missing: ALL_KEYS, unusable: ALL_KEYS, lags: ALL_KEYS };
}

impl Heartbeat {
    pub(super) fn lengths(&self) -> [usize; 5] {
        let Self { fences, missing, given_up, unusable, lags, .. } = self;
        [fences.len(), missing.len(), given_up.len(), unusable.len(), lags.len()]
    }

    /// Returns the oldest format that can carry this heartbeat.
    pub fn format(&self) -> Format {
        let fits = self.coverage == Coverage::ALL && Format::V2.capacity().holds(self.lengths());
        if fits { Format::V2 } else { Format::V3 }
    }

    /// Whether format 2 would truncate a list that it cannot page.
    pub fn overflows_format_2(&self) -> bool {
        let [_, missing, _, unusable, lags] = self.lengths();
        !Format::V2.capacity().holds([0, missing, 0, unusable, lags])
    }

    /// Reduces a complete heartbeat to the page that one datagram carries, for members that read formats up to
    /// `newest`.
    #[must_use]
    pub fn paged(mut self, newest: Format) -> Self {
        let format = if self.overflows_format_2() { newest } else { Format::V2 };
        let (capacity, sequence) = (format.capacity(), self.sequence);
        if self.fences.len() > capacity.fences {
            let older = self.fences.split_off(NEWEST_FENCES);
            self.fences
                .extend(&older[page(older.len(), capacity.fences - NEWEST_FENCES, sequence)]);
        }
        self.given_up =
            self.given_up[page(self.given_up.len(), capacity.segments, sequence)].to_vec();
        match format {
            Format::V2 => {
                self.missing.truncate(capacity.missing);
                self.unusable.truncate(capacity.segments);
                self.lags.truncate(capacity.lags);
            }
            Format::V3 => {
                self.coverage = Coverage {
                    missing: keep_page(&mut self.missing, capacity.missing, sequence, |id| id.0),
                    unusable: keep_page(&mut self.unusable, capacity.segments, sequence, |at| {
                        (*at).into()
                    }),
                    lags: keep_page(&mut self.lags, capacity.lags, sequence, |lag| lag.lag.into()),
                };
            }
        }
        self
    }
}

/// Returns the index range of the page that `sequence` selects.
fn page(count: usize, per_page: usize, sequence: u64) -> std::ops::Range<usize> {
    let pages = count.div_ceil(per_page).max(1) as u64;
    let start = usize::try_from(sequence % pages).unwrap_or_default() * per_page;
    start..count.min(start + per_page)
}

/// Reduces a list to the page that `sequence` selects, and returns the keys that the page covers. The ranges of all
/// pages join without a gap, so that a removed entry is also withdrawn.
fn keep_page<T: Copy>(
    list: &mut Vec<T>,
    per_page: usize,
    sequence: u64,
    key: fn(&T) -> u64,
) -> RangeInclusive<u64> {
    list.sort_unstable_by_key(key);
    let page = page(list.len(), per_page, sequence);
    let first = list.get(page.start).filter(|_| page.start > 0).map_or(0, key);
    let last = list.get(page.end).map_or(u64::MAX, |next| key(next).saturating_sub(1));
    *list = list[page].to_vec();
    first..=last
}

/// A host whose heartbeat lists exceed the limits of format 2.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("hosts/{host} would have {count} {what}, and heartbeats of release 0.1.0 carry {limit}")]
pub struct Overflow {
    host: Name,
    what: &'static str,
    count: usize,
    limit: usize,
}

impl Overflow {
    /// Finds a host that the change from site `older` to `newer` takes past the limits of format 2, or further past
    /// them.
    pub fn of(older: &Topology, newer: &Topology) -> Option<Self> {
        let Capacity { segments, lags, .. } = Format::V2.capacity();
        let check =
            |what, limit: usize, counts: fn(&Topology) -> BTreeMap<&Name, BTreeSet<&Name>>| {
                let before = counts(older);
                counts(newer).into_iter().find_map(|(host, names)| {
                    let (count, had) = (names.len(), before.get(host).map_or(0, BTreeSet::len));
                    (count > limit.max(had)).then(|| Self {
                        host: host.clone(),
                        what,
                        count,
                        limit,
                    })
                })
            };
        check("LAGs that it shares with other hosts", lags, shared_lags_by_host).or_else(|| {
            check("gateway bridges with a trunk on it", segments, gateway_bridges_by_host)
        })
    }
}

fn shared_lags_by_host(site: &Topology) -> BTreeMap<&Name, BTreeSet<&Name>> {
    let mut by_host: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for lag in site.lags.values().filter(|lag| lag.hosts().len() > 1) {
        for member in &lag.members {
            by_host.entry(&member.host).or_default().insert(&lag.name);
        }
    }
    by_host
}

fn gateway_bridges_by_host(site: &Topology) -> BTreeMap<&Name, BTreeSet<&Name>> {
    let mut by_host: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for trunk in site.trunks.values() {
        for link in site.links_of_trunk(trunk) {
            by_host.entry(&link.host).or_default().insert(&trunk.gateway_bridge);
        }
    }
    by_host
}
