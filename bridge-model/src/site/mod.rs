//! The site file: YAML or JSON text to a topology and back.
//!
//! Reading goes in three steps, so that all errors come at once: text to a tree of values with their
//! places (`node`), tree to objects (`document`), objects to a topology that keeps the limits
//! ([`Topology::check`]), whose errors are shown where the objects stand.
//!
//! Each key is declared with its field in [`crate::topology`], by the macro in `keys`. The formats of
//! the values are in `values`, `overlay` and `storm`.

mod document;
mod emit;
mod error;
pub(crate) mod failover;
pub(crate) mod groups;
pub(crate) mod keys;
pub(crate) mod metadata;
mod node;
pub(crate) mod object;
pub(crate) mod overlay;
mod reference;
pub(crate) mod seed;
pub(crate) mod storm;
mod suggest;
pub(crate) mod values;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use emit::mapping;
pub use emit::{to_editable, to_yaml};
pub use error::{OtherPlace, SiteError, SiteErrors};
pub use keys::KeyInfo;
pub use reference::reference;

use crate::topology::{Failover, ObjectRef, Topology};

/// Reads a site file. Every error is found at once: unknown keys, values, and the limits of
/// [`Topology::check`]; only a text that is not YAML at all ends at its first error. `source_name`
/// stands before line and column in the messages.
pub fn parse(source_name: &str, text: &str) -> Result<Topology, SiteErrors> {
    let mut site = parse_over(source_name, text, &Topology::default())?;
    if !site.metadata.contains_key(&Failover::reference()) {
        site.failover = site.failover.and_then(Failover::unless_default);
    }
    Ok(site)
}

/// Reads a document that is to be laid over `base`: its objects may refer to those of `base`, and
/// the limits are those of both together. Returns the objects of the document alone. What breaks a
/// limit and stands only in `base` is left to [`Topology::check`] of the merged site.
pub fn parse_over(source_name: &str, text: &str, base: &Topology) -> Result<Topology, SiteErrors> {
    read(source_name, text, Some(base))
}

/// Reads the objects of a document without looking at their references or the limits between them.
pub fn parse_objects(source_name: &str, text: &str) -> Result<Topology, SiteErrors> {
    read(source_name, text, None)
}

/// The keys that a document writes for each of its objects. Objects that cannot be read are missing.
pub fn written_keys(text: &str) -> BTreeMap<ObjectRef, BTreeSet<String>> {
    node::read(text).map(|root| document::Document::read(&root).written_keys()).unwrap_or_default()
}

fn read(source_name: &str, text: &str, base: Option<&Topology>) -> Result<Topology, SiteErrors> {
    let all = |errors| SiteErrors::new(source_name, text, errors);
    let root = node::read(text).map_err(|error| all(vec![*error]))?;
    let mut document = document::Document::read(&root);
    if let Some(base) = base {
        document.check(base);
    }
    if document.errors.is_empty() { Ok(document.topology) } else { Err(all(document.errors)) }
}

#[cfg(test)]
mod overlay_limit_tests;
#[cfg(test)]
mod overlay_tests;
#[cfg(test)]
mod tests;
