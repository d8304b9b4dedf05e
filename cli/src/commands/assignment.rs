//! `KEY=VALUE` on the command line.
//!
//! Values go through the site file parser, so they have the same syntax and validation.

use std::collections::BTreeMap;

use bridge_model::replicated::Object;
use bridge_model::site::{self, SiteErrors};
use bridge_model::text::{Quoted, Shortened, escape_json};
use bridge_model::topology::Kind;
use bridge_model::types::VlanId;
use serde_json::{Map, Value, json};

use crate::failure::Failure;

/// One `KEY=VALUE`.
#[derive(Clone, Debug)]
pub(super) struct Assignment {
    /// Path of nested keys, such as `stormControl`, `broadcast`.
    path: Vec<String>,
    /// `None` restores the default.
    value: Option<Value>,
}

impl Assignment {
    /// Creates an assignment with a literal string value.
    pub(super) fn new(key: &str, value: &str) -> Self {
        Self { path: vec![key.to_owned()], value: Some(value.into()) }
    }

    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let usage = |why: &str| Failure::Usage(format!("{}: {why}", Quoted(text)));
        let (key, value) = text.split_once('=').ok_or_else(|| usage("expected KEY=VALUE"))?;
        let label = key.strip_prefix("labels.");
        let path: Vec<&str> = label.map_or_else(|| key.split('.').collect(), |l| vec!["labels", l]);
        // No key of the site file is nested deeper than 8 levels.
        if path.len() > 8 || path.contains(&"") {
            return Err(usage("expected a key such as `admin` or `stormControl.broadcast`"));
        }
        let is_free_text = label.is_some() || key == "description";
        let is_null = matches!(value, "null" | "Null" | "NULL" | "~") && !is_free_text;
        let value = if value.is_empty() || is_null {
            None
        } else if value.starts_with(['[', '{']) && !is_free_text {
            let why = "expected a list or mapping as in the site file: [a, b] or {key: value}";
            Some(collection(key, value).ok_or_else(|| usage(why))?)
        } else {
            Some(Value::from(value))
        };
        Ok(Self { path: path.into_iter().map(str::to_owned).collect(), value })
    }

    /// The outermost key.
    pub(super) fn key(&self) -> &str {
        self.path.first().map_or("", String::as_str)
    }

    /// Returns `KEY+=VALUE` or `KEY-=VALUE` as `KEY=VALUE`, and whether it adds. `None` for any other assignment.
    pub(super) fn without_operator(&self) -> Option<(Self, bool)> {
        let mut plain = self.clone();
        let operator = plain.path.last_mut().filter(|_| self.key() != "labels")?.pop()?;
        matches!(operator, '+' | '-').then_some((plain, operator == '+'))
    }

    /// Returns the assignment of another value to the same key.
    pub(super) fn with_value(&self, value: Value) -> Self {
        Self { path: self.path.clone(), value: Some(value) }
    }

    /// Returns the assignment of the same value to a key inside this one.
    pub(super) fn nested(mut self, key: &str) -> Self {
        self.path.push(key.to_owned());
        self
    }

    /// The key and the keys that it is nested in, outermost first.
    pub(super) fn path(&self) -> &[String] {
        &self.path
    }

    /// Returns the value if it is a scalar.
    pub(super) fn text(&self) -> Option<&str> {
        self.value.as_ref()?.as_str()
    }

    /// Whether the assignment sets the description, labels or owner.
    pub(super) fn is_metadata(&self) -> bool {
        matches!(self.key(), "description" | "labels" | "owner")
    }

    /// Whether the key of a VLAN belongs to its link rather than to its bridge.
    pub(super) fn is_of_link(&self) -> bool {
        let key = self.key().trim_end_matches(['+', '-']);
        matches!(key, "bridge" | "join" | "innerVid" | "rateLimit" | "sourceGuard")
    }

    /// Returns the API field mask paths for the key.
    pub(super) fn mask_paths(&self, kind: Kind) -> Vec<String> {
        let key = match self.path.as_slice() {
            [key, label] if key == "labels" => return vec![format!("labels.{label}")],
            [key, ..] => key.as_str(),
            [] => return Vec::new(),
        };
        let section = site::reference().into_iter().filter(|it| it.name == kind.collection());
        let declared = section.flat_map(|it| it.keys).find(|it| it.name == key);
        match declared.and_then(|it| it.api_fields) {
            Some(fields) => fields.iter().copied().map(str::to_owned).collect(),
            None => vec![key.to_owned()],
        }
    }

    /// Applies the assignment to an object in site file form.
    fn apply(&self, object: &mut Value) {
        let Some((last, outer)) = self.path.split_last() else { return };
        let parent = outer
            .iter()
            .fold(object, |value, key| mapping(value).entry(key.as_str()).or_insert(Value::Null));
        match &self.value {
            None if outer == ["labels"] => mapping(parent).remove(last),
            // The parser reads null as the default, and still rejects an unknown key.
            value => mapping(parent).insert(last.clone(), value.clone().unwrap_or_default()),
        };
    }
}

/// Parses the assignments for one VID of a range, replacing `{vid}` with that VID and `{vid+N}` with the VID plus N.
pub(super) fn for_vid(texts: &[String], vid: VlanId) -> Result<Vec<Assignment>, Failure> {
    let filled = |text: &String| {
        let filled = site::fill_vid(text, vid).map_err(|why| Failure::Usage(why.to_string()))?;
        Assignment::parse(&filled)
    };
    texts.iter().map(filled).collect()
}

/// Splits off the object name, given either as `KIND/NAME` or as the first of `arguments`.
pub(super) fn split_name<'a>(
    after_kind: Option<&'a str>,
    arguments: &'a [String],
) -> (Option<&'a str>, &'a [String]) {
    match arguments {
        [name, rest @ ..] if after_kind.is_none() && !name.contains('=') => (Some(name), rest),
        all => (after_kind, all),
    }
}

/// Applies the assignments to `keys` and parses the resulting object. Constraints between objects are left to the
/// daemon.
pub(super) fn object(
    kind: Kind,
    mut keys: Value,
    assignments: &[Assignment],
) -> Result<Option<Object>, SiteErrors> {
    for assignment in assignments {
        assignment.apply(&mut keys);
    }
    let section = if kind == Kind::Failover { keys } else { json!([keys]) };
    let document = json!({ kind.collection(): section });
    let site = site::parse_objects("arguments", &escape_json(&document.to_string()))?;
    Ok(site.all_objects().pop())
}

/// Converts the validation errors of the object `name` into a failure.
pub(super) fn validation_failure(name: &str, errors: &SiteErrors) -> Failure {
    let name = Shortened(name);
    let lines = errors.iter().map(|error| format!("{name}: {}\n  {}", error.message, error.help));
    Failure::Site(lines.collect::<Vec<_>>().join("\n"))
}

/// Parses a YAML list or mapping. Labels are read as strings, or `1.10` would become `1.1`.
fn collection(key: &str, text: &str) -> Option<Value> {
    if key != "labels" {
        return serde_saphyr::from_str(text).ok();
    }
    let labels: BTreeMap<String, Option<String>> = serde_saphyr::from_str(text).ok()?;
    let labels =
        labels.into_iter().map(|(key, value)| (key, Value::String(value.unwrap_or_default())));
    Some(Value::Object(labels.collect()))
}

/// Returns `value` as a mapping, first replacing a value of any other type with an empty mapping. This lets
/// `bfd.interval=...` override `bfd: off`.
fn mapping(value: &mut Value) -> &mut Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        other => {
            *other = Map::new().into();
            mapping(other)
        }
    }
}
