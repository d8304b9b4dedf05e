//! The site file: YAML or JSON text to a topology and back.
//!
//! Parsing has three steps, so that all errors are reported at once: text to a tree of values with source locations
//! (`node`), tree to objects (`document`), and validation ([`Topology::check`]), whose errors are shown at the objects'
//! locations.
//!
//! Each key is declared with its field in [`crate::topology`], by the macro in `keys`. The formats of
//! the values are in `values`, `overlay`, `storm`, `rate_limit` and `source_guard`.

mod document;
mod emit;
mod error;
pub(crate) mod failover;
pub(crate) mod groups;
pub(crate) mod keys;
pub(crate) mod metadata;
mod node;
pub(crate) mod object;
pub(crate) mod object_counts;
pub(crate) mod overlay;
pub(crate) mod rate_limit;
mod reference;
pub(crate) mod seed;
pub(crate) mod source_guard;
pub(crate) mod storm;
mod suggest;
pub(crate) mod values;
pub mod vlan_table;
mod vlans;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use emit::mapping;
pub use emit::{to_editable, to_yaml};
pub use error::{OtherLocation, SiteError, SiteErrors};
pub use keys::KeyInfo;
pub use reference::reference;
pub use vlans::{InvalidPlaceholder, fill_vid};

use crate::topology::{Failover, Object, ObjectRef, Topology};
use crate::types::Name;

/// Parses and validates a site file. All errors are reported at once: unknown keys, bad values and those of
/// [`Topology::check`]. Only a YAML syntax error stops parsing. Messages show `source_name` before line and column.
pub fn parse(source_name: &str, text: &str) -> Result<Topology, SiteErrors> {
    parse_beside(source_name, text, &Topology::default(), |_| false)
}

/// Parses a document that replaces the objects of one owner, and returns only the document's objects. They may refer to
/// `others`, the rest of the site. Objects of other owners that satisfy `is_skipped` are left out before validation.
pub fn parse_beside(
    source_name: &str,
    text: &str,
    others: &Topology,
    is_skipped: impl Fn(&Object) -> bool,
) -> Result<Topology, SiteErrors> {
    let gateways: Vec<_> = others.gateway_bridges.keys().cloned().collect();
    let mut site = read(source_name, text, &gateways, |document| {
        if others.has_owners() || document.topology.has_owners() {
            for object in document.topology.all_objects().into_iter().filter(is_skipped) {
                document.topology.take(&object.reference());
            }
        }
        document.check(others);
    })?;
    if !site.metadata.contains_key(&Failover::reference()) {
        site.failover = site.failover.and_then(Failover::unless_default);
    }
    Ok(site)
}

/// Parses a document that will be merged over `base`, and returns only the document's objects. They may refer to
/// objects of `base`, and both are validated together. Errors in objects that are only in `base` are left to
/// [`Topology::check`] of the merged site.
pub fn parse_over(source_name: &str, text: &str, base: &Topology) -> Result<Topology, SiteErrors> {
    let gateways: Vec<_> = base.gateway_bridges.keys().cloned().collect();
    read(source_name, text, &gateways, |document| document.check(base))
}

/// Parses the objects of a document without checking references or constraints between them.
pub fn parse_objects(source_name: &str, text: &str) -> Result<Topology, SiteErrors> {
    parse_objects_with(source_name, text, &[])
}

/// Like [`parse_objects`], for a document whose `vlans` may rely on the gateway bridges that exist outside it.
pub fn parse_objects_with(
    source_name: &str,
    text: &str,
    gateways: &[Name],
) -> Result<Topology, SiteErrors> {
    read(source_name, text, gateways, |_| ())
}

/// The names of the gateway bridges that a document defines, whatever mistakes its objects have.
pub fn gateway_bridges(text: &str) -> BTreeSet<Name> {
    node::read(text).map_or_default(|root| vlans::gateway_bridges(&root))
}

/// The keys that a document writes for each of its objects. Objects that cannot be read are missing.
pub fn written_keys(text: &str, gateways: &[Name]) -> BTreeMap<ObjectRef, BTreeSet<String>> {
    node::read(text)
        .map_or_default(|mut root| document::Document::read(&mut root, gateways).written_keys())
}

fn read(
    source_name: &str,
    text: &str,
    gateways: &[Name],
    check: impl FnOnce(&mut document::Document<'_>),
) -> Result<Topology, SiteErrors> {
    let all = |errors| SiteErrors::new(source_name, text, errors);
    let mut root = node::read(text).map_err(|error| all(vec![*error]))?;
    let mut document = document::Document::read(&mut root, gateways);
    check(&mut document);
    if document.errors.is_empty() { Ok(document.topology) } else { Err(all(document.errors)) }
}

#[cfg(test)]
mod overlay_limit_tests;
#[cfg(test)]
mod overlay_tests;
#[cfg(test)]
mod tests;
