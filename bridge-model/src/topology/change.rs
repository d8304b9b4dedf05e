//! Diffs and merges of two topologies.

use std::collections::BTreeMap;
use std::fmt;

use super::{ObjectRef, Topology, Value};
use crate::site::keys::Field;

/// The treatment of objects that the newer topology omits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Prune {
    /// Keep omitted objects.
    #[default]
    Keep,
    /// Remove omitted objects.
    Remove,
}

/// The kind of change to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Added,
    Changed,
    Removed,
}

/// One object that differs between two topologies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub kind: Change,
    /// The object, such as `vlanLinks/gw/100`.
    pub object: ObjectRef,
    /// The differing properties, as (site-file key, old text, new text). For an added or removed object, its
    /// non-default properties, with the missing side empty.
    pub fields: Vec<(String, String, String)>,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.kind {
            Change::Added => '+',
            Change::Changed => '~',
            Change::Removed => '-',
        };
        write!(f, "{sign} {}", self.object)?;
        for (index, (key, old, new)) in self.fields.iter().enumerate() {
            let gap = if index == 0 { "   " } else { ", " };
            match self.kind {
                Change::Added => write!(f, "{gap}{key} {new}")?,
                Change::Removed => write!(f, "{gap}{key} {old}")?,
                Change::Changed => write!(f, "{gap}{key} {old} -> {new}")?,
            }
        }
        Ok(())
    }
}

fn text(field: &Field) -> String {
    match &field.value {
        // Show an absent `allowed` list as `linked`: it allows every linked VLAN, so `none` would say the opposite.
        Value::Absent if field.key == "allowed" => "linked".to_owned(),
        Value::Absent => "none".to_owned(),
        Value::Text(text) => text.clone(),
        other => other.to_string(),
    }
}

/// The non-default properties of an added or removed object, as (key, text) pairs.
fn properties(fields: &[Field]) -> impl Iterator<Item = (String, String)> + '_ {
    fields
        .iter()
        .filter(|field| !field.identity && !field.is_default)
        .map(|field| (field.key.to_owned(), text(field)))
}

impl Topology {
    /// The differences between this topology and `newer`, in the order of [`super::Kind::ALL`].
    pub fn diff(&self, newer: &Self) -> Vec<Difference> {
        let mut old: BTreeMap<_, _> = self.described_differences(newer).collect();
        let mut differences = Vec::new();
        for (object, fields) in newer.described_differences(self) {
            match old.remove(&object) {
                None => {
                    let fields = properties(&fields).map(|(key, new)| (key, String::new(), new));
                    let fields = fields.collect();
                    differences.push(Difference { kind: Change::Added, object, fields });
                }
                Some(before) => {
                    let changed: Vec<_> = before
                        .iter()
                        .zip(&fields)
                        .filter(|(before, after)| before.value != after.value)
                        .map(|(before, after)| (before.key.to_owned(), text(before), text(after)))
                        .collect();
                    if !changed.is_empty() {
                        differences.push(Difference {
                            kind: Change::Changed,
                            object,
                            fields: changed,
                        });
                    }
                }
            }
        }
        for (object, fields) in old {
            let fields = properties(&fields).map(|(key, old)| (key, old, String::new())).collect();
            differences.push(Difference { kind: Change::Removed, object, fields });
        }
        differences.sort_by(|a, b| a.object.cmp(&b.object));
        differences
    }

    /// Merges `newer` over this topology. Its objects replace those with the same ID, and `prune` decides whether the
    /// others stay.
    #[must_use]
    pub fn merge(&self, newer: &Self, prune: Prune) -> Self {
        if prune == Prune::Remove {
            return newer.clone();
        }
        let mut merged = self.clone();
        if !self.metadata.is_empty() {
            for object in newer.objects() {
                merged.metadata.remove(&object);
            }
        }
        let newer = newer.clone();
        merged.metadata.extend(newer.metadata);
        merged.hosts.extend(newer.hosts);
        merged.bridges.extend(newer.bridges);
        merged.gateway_bridges.extend(newer.gateway_bridges);
        merged.lags.extend(newer.lags);
        merged.trunks.extend(newer.trunks);
        merged.vlan_links.extend(newer.vlan_links);
        merged.access_ports.extend(newer.access_ports);
        merged.static_macs.extend(newer.static_macs);
        merged.tunnel_zones.extend(newer.tunnel_zones);
        merged.tunnels.extend(newer.tunnels);
        merged.failover = newer.failover.or(merged.failover);
        merged
    }
}
