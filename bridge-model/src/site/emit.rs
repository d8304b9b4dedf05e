//! Serialises a topology as a site file.

use std::fmt::Write as _;

use super::keys::Field;
use crate::topology::{Kind, Topology, Value};

/// Serialises a topology so that [`super::parse`] reads it back unchanged. Objects are in a fixed order, one per line,
/// and defaults are omitted.
pub fn to_yaml(topology: &Topology) -> String {
    let mut yaml = String::new();
    let mut last = None;
    for (object, fields) in topology.described() {
        let mapping = mapping(fields);
        let collection = object.kind.collection();
        _ = if object.kind == Kind::Failover {
            writeln!(yaml, "{collection}: {mapping}")
        } else if last.replace(object.kind) == Some(object.kind) {
            writeln!(yaml, "  - {mapping}")
        } else {
            writeln!(yaml, "{collection}:\n  - {mapping}")
        };
    }
    if yaml.is_empty() {
        yaml.push_str("{}\n");
    }
    yaml
}

/// An object as [`to_yaml`] writes it.
pub(crate) fn mapping(fields: Vec<Field>) -> Value {
    let set = fields.into_iter().filter(|field| !field.is_default);
    Value::Map(set.map(|field| (field.key, field.value)).collect())
}

/// Serialises a topology for editing: one key per line, with defaults as comments.
pub fn to_editable(topology: &Topology) -> String {
    let mut yaml = String::new();
    let mut last = None;
    for (object, mut fields) in topology.described() {
        if last.replace(object.kind) != Some(object.kind) {
            _ = writeln!(yaml, "{}:", object.kind.collection());
        }
        let is_single = object.kind == Kind::Failover;
        fields.sort_by_key(|field| field.is_default);
        for (index, field) in fields.iter().enumerate() {
            let indent = match index {
                _ if is_single => "  ",
                0 => "  - ",
                _ => "    ",
            };
            let comment = if field.is_default { "# " } else { "" };
            _ = writeln!(yaml, "{indent}{comment}{}: {}", field.key, field.value);
        }
    }
    yaml
}
