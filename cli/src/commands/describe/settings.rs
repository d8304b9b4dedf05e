//! Lists an object's settings in site file syntax, which `sluice set` accepts.

use bridge_model::replicated::Object;
use bridge_model::topology::{TunnelKind, Value};

/// Flattens the settings into pairs of key and value, with dotted keys such as `stormControl.broadcast.burst`.
pub(in crate::commands) fn lines(object: &Object) -> Vec<(String, String)> {
    let is_gre = matches!(object.bare(), Object::TunnelZone(zone) if zone.kind == TunnelKind::Gre);
    let mut lines = Vec::new();
    for (key, value) in object.settings() {
        match (key, &value) {
            ("name", _) => {}
            ("udpPort" | "udpChecksum", _) if is_gre => {}
            ("allowed", Value::Absent) => lines.push((key.to_owned(), "linked".to_owned())),
            ("allowed", Value::List(vids)) if vids.is_empty() => {
                lines.push((key.to_owned(), "none".to_owned()));
            }
            _ => flatten(key.to_owned(), &value, &mut lines),
        }
    }
    lines
}

fn flatten(path: String, value: &Value, lines: &mut Vec<(String, String)>) {
    match value {
        Value::Absent => {}
        Value::Map(fields) => {
            for (key, value) in fields {
                flatten(format!("{path}.{key}"), value, lines);
            }
        }
        Value::Labels(labels) => {
            lines
                .extend(labels.iter().map(|(key, value)| (format!("{path}.{key}"), value.clone())));
        }
        Value::List(items) if items.iter().all(|item| matches!(item, Value::Map(_))) => {
            for (index, item) in items.iter().enumerate() {
                flatten(format!("{path}[{index}]"), item, lines);
            }
        }
        Value::List(items) => {
            lines.push((path, items.iter().map(scalar).collect::<Vec<_>>().join(",")));
        }
        other => lines.push((path, scalar(other))),
    }
}

fn scalar(value: &Value) -> String {
    match value {
        Value::Text(text) | Value::FreeText(text) => text.clone(),
        other => other.to_string(),
    }
}
