//! Limits on the size of a site.
//!
//! These limits are checked before a change is proposed, never by the replicated state machine. A site
//! that was stored under other limits therefore still opens, and may change in any way that does not
//! take it further past one of them.

mod entries;
mod meter;

use std::collections::BTreeSet;

pub use entries::check_entries;
pub use meter::Meter;

pub use crate::site::object_counts::{COUNT_LIMITS, CountLimit, object_count};

use crate::site;
use crate::topology::{Kind, Topology};
use crate::types::{Name, SegmentId};

/// The longest site document, and the longest export of a site.
pub const DOCUMENT_BYTES: usize = 32 << 20;

/// The most keys, values and collections in a site document, and in the export of a site.
pub const DOCUMENT_VALUES: usize = 4_000_000;

/// Maximum length in bytes of one line of an export, which holds one object. This keeps API responses about one object
/// small.
pub const OBJECT_BYTES: usize = 512 << 10;

/// The most pairs of a VLAN link and a trunk that carries it. Counting the limits of hosts visits each pair.
pub const CARRIED_LINKS: usize = 1 << 22;

/// Bytes reserved for the comments that the daemon adds around its copy of the site.
const FRAME_BYTES: usize = 256;

impl CountLimit {
    fn check(&self, before: &Topology, count: usize) -> Result<(), Excess> {
        if count > self.limit.max((self.count)(before)) {
            return Err(Excess::Count { kind: self.kind, limit: self.limit });
        }
        Ok(())
    }
}

/// A limit that a site would exceed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Excess {
    /// Too many objects of one kind.
    #[error(
        "{}: a site has at most {limit}, and this one would have more: remove some, or split the site",
        kind.collection()
    )]
    Count {
        kind: Kind,
        /// Maximum number of objects of this kind.
        limit: usize,
    },
    /// More VLAN links than tunnel headers can distinguish, which could loop frames into the physical network.
    #[error(
        "bridges/{bridge}: {count} VLAN links would lead into it, and a bridge with a VNI has at most \
         {limit}: link the other VLANs to another bridge",
        limit = SegmentId::MAX.0
    )]
    Links {
        bridge: Name,
        /// Number of VLAN links that the bridge would have.
        count: usize,
    },
    /// The VLAN links would need the marks that isolated ports use in tunnel headers.
    #[error(
        "bridges/{bridge}: {count} VLAN links would lead into it, and a bridge with isolated ports has at \
         most {limit}: link the other VLANs to another bridge",
        limit = SegmentId::MAX_WITH_ISOLATION.0
    )]
    LinksWithIsolation {
        bridge: Name,
        /// Number of VLAN links that the bridge would have.
        count: usize,
    },
    /// Too many trunks carry too many VLAN links.
    #[error(
        "the site would have {count} pairs of a VLAN link and a trunk that carries it, and the limit is \
         {CARRIED_LINKS}: shorten `allowed` of the trunks, or split the site"
    )]
    CarriedLinks { count: usize },
    /// The export would be too long to be read back.
    #[error(
        "the site would take {bytes} bytes as a document, and the limit is {DOCUMENT_BYTES}: remove \
         objects, or shorten their names and descriptions"
    )]
    SiteSize {
        /// The size of the export.
        bytes: usize,
    },
    /// The export would have too many values to be read back.
    #[error(
        "the site would have {values} keys and values as a document, and the limit is {DOCUMENT_VALUES}: \
         remove objects, or shorten their lists"
    )]
    SiteValues {
        /// An upper bound on the number of keys and values.
        values: usize,
    },
    /// The document has too many values to be read.
    #[error("the document has more than {DOCUMENT_VALUES} keys and values: split it")]
    DocumentValues,
    /// One object is too long.
    #[error(
        "the object that begins with `{start}` would take {bytes} bytes in a document, and the limit is \
         {OBJECT_BYTES}: shorten its lists"
    )]
    ObjectSize {
        /// The object's first field, which names it.
        start: String,
        /// The size of the object in an export.
        bytes: usize,
    },
}

impl Excess {
    /// The value of the exceeded limit.
    pub fn limit(&self) -> usize {
        match self {
            Self::Count { limit, .. } => *limit,
            Self::Links { .. } => SegmentId::MAX.0.into(),
            Self::LinksWithIsolation { .. } => SegmentId::MAX_WITH_ISOLATION.0.into(),
            Self::CarriedLinks { .. } => CARRIED_LINKS,
            Self::SiteSize { .. } => DOCUMENT_BYTES,
            Self::SiteValues { .. } | Self::DocumentValues => DOCUMENT_VALUES,
            Self::ObjectSize { .. } => OBJECT_BYTES,
        }
    }
}

/// Checks that a change from `before` to `after` neither exceeds a limit on the number of objects, nor goes further
/// over one that was already exceeded.
pub(super) fn check_counts(before: &Topology, after: &Topology) -> Result<(), Excess> {
    COUNT_LIMITS.iter().try_for_each(|of| of.check(before, (of.count)(after)))?;
    check_links(before, after)?;
    check_carried_links(before, after)
}

impl Meter {
    /// Like [`check_size`], but serialises the site only if it is near a document limit.
    pub(super) fn check_size(&mut self, before: &Topology, after: &Topology) -> Result<(), Excess> {
        if self.has_room(after) { Ok(()) } else { check_size(before, after) }
    }
}

/// Checks that the site can be read back, or at least does not grow.
fn check_size(before: &Topology, after: &Topology) -> Result<(), Excess> {
    let yaml = site::to_yaml(after);
    let bytes = yaml.len() + FRAME_BYTES;
    let (values, longest) = (value_count(&yaml), longest_line(&yaml));
    if bytes <= DOCUMENT_BYTES && values <= DOCUMENT_VALUES && longest.len() <= OBJECT_BYTES {
        return Ok(());
    }
    let yaml_before = site::to_yaml(before);
    if bytes > DOCUMENT_BYTES && yaml.len() > yaml_before.len() {
        return Err(Excess::SiteSize { bytes });
    }
    if values > DOCUMENT_VALUES && values > value_count(&yaml_before) {
        return Err(Excess::SiteValues { values });
    }
    if longest.len() > OBJECT_BYTES.max(longest_line(&yaml_before).len()) {
        let start = longest.trim_start_matches([' ', '-', '{']).split(',').next();
        let start = start.unwrap_or_default().to_owned();
        return Err(Excess::ObjectSize { start, bytes: longest.len() });
    }
    Ok(())
}

/// An upper bound on the number of values in an export. Every value except the root and its first key follows a
/// separator.
fn value_count(yaml: &str) -> usize {
    2 + separator_count(yaml)
}

fn separator_count(yaml: &str) -> usize {
    yaml.bytes().filter(|byte| matches!(byte, b'{' | b'[' | b',' | b':' | b'\n')).count()
}

fn longest_line(text: &str) -> &str {
    text.lines().max_by_key(|line| line.len()).unwrap_or_default()
}

/// Checks that no bridge gets more VLAN links than there are segment IDs for them.
fn check_links(before: &Topology, after: &Topology) -> Result<(), Excess> {
    let numbered = |site: &Topology, bridge: &Name| {
        let has_vni = site.bridges.get(bridge).is_some_and(|bridge| bridge.vni.is_some());
        if has_vni { site.index().links_of_bridge(bridge).count() } else { 0 }
    };
    let beside_isolation = |site: &Topology, bridge: &Name| {
        let index = site.index();
        if index.has_isolated_ports(bridge) { index.links_of_bridge(bridge).count() } else { 0 }
    };
    let ports = before.access_ports.diff(&after.access_ports).into_iter();
    let isolating = ports.filter_map(|(_, _, new)| Some(&new.filter(|port| port.isolated)?.bridge));
    let links = before.vlan_links.diff(&after.vlan_links).into_iter();
    let linked = links.filter_map(|(_, _, new)| Some(&new?.bridge));
    let changed = before.bridges.diff(&after.bridges).into_iter().map(|(name, ..)| name);
    for bridge in linked.chain(changed).chain(isolating).collect::<BTreeSet<_>>() {
        let count = numbered(after, bridge);
        if count > SegmentId::MAX.0.into() && count > numbered(before, bridge) {
            return Err(Excess::Links { bridge: bridge.clone(), count });
        }
        let count = beside_isolation(after, bridge);
        if count > beside_isolation(before, bridge).max(SegmentId::MAX_WITH_ISOLATION.0.into()) {
            return Err(Excess::LinksWithIsolation { bridge: bridge.clone(), count });
        }
    }
    Ok(())
}

fn check_carried_links(before: &Topology, after: &Topology) -> Result<(), Excess> {
    if after.trunks.len() * after.vlan_links.len() <= CARRIED_LINKS {
        return Ok(());
    }
    let pairs = |site: &Topology| -> usize {
        let (index, trunks) = (site.index(), site.trunks.values());
        trunks.map(|it| index.link_count(&it.gateway_bridge, &site.carried_vids(it))).sum()
    };
    let count = pairs(after);
    if count > CARRIED_LINKS && count > pairs(before) {
        return Err(Excess::CarriedLinks { count });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
