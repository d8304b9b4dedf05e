//! Rewrites values in the site file's notation as proto3 JSON, guided by the protobuf descriptors. Valid proto3 JSON
//! keeps its meaning.

use bridge_model::text::{
    BareNumber, BitRate, Quoted, is_keyword, parse_bool, parse_duration, parse_number,
};
use bridge_model::topology::{AllowedVlans, VlanSet};
use bridge_model::types::Tpid;
use proto::failure::BadField;
use proto::field::bad;
use proto::messages::{self, Field, FieldType};
use serde_json::{Map, Value, json};

use super::{OBJECTS_MAX, too_many_objects, unknown};

const TRUNK: &str = "sluice.v1.Trunk";
const RATE_LIMIT: &str = "sluice.v1.RateLimit";
const SOURCE_GUARD: &str = "sluice.v1.SourceGuard";
const STORM_CONTROL: &str = "sluice.v1.StormControl";
const STORM_RATE: &str = "sluice.v1.StormRate";

pub(super) struct Canonical {
    /// Number of JSON objects in the body, including those added by rewriting.
    pub(super) objects: usize,
}

impl Canonical {
    /// Rewrites the message `name`. Unknown fields are refused, so that a misspelt `ageing` is not silently ignored.
    pub(super) fn message(
        &mut self,
        name: &str,
        written: &mut Value,
        path: &str,
    ) -> Result<(), BadField> {
        if let Some(expanded) = shorthand(name, written) {
            *written = expanded;
        }
        let Value::Object(entries) = written else {
            return Err(bad(
                if path.is_empty() { "body" } else { path },
                &"expected a JSON object",
            ));
        };
        if name == TRUNK {
            self.trunk(entries, path)?;
        }
        if name == RATE_LIMIT {
            bit_rates(entries, path)?;
        }
        let fields = messages::fields(name);
        for (key, value) in entries {
            let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
            let known = fields.iter().find(|field| field.json == *key || field.name == *key);
            let Some(field) = known else {
                return Err(unknown(&path, key, fields.iter().map(|field| field.json.as_str())));
            };
            match value {
                Value::Null => {}
                _ if field.field_type == FieldType::Map => {}
                Value::Array(items) if field.is_list => {
                    for (index, item) in items.iter_mut().enumerate() {
                        self.value(field, item, &format!("{path}[{index}]"))?;
                    }
                }
                _ if field.is_list => {
                    self.value(field, value, &path)?;
                    *value = Value::Array(vec![value.take()]);
                }
                _ => self.value(field, value, &path)?,
            }
        }
        Ok(())
    }

    fn value(&mut self, field: &Field, value: &mut Value, path: &str) -> Result<(), BadField> {
        if let Some(message) = &field.message {
            return self.message(message, value, path);
        }
        if let Some(rewritten) = scalar(field, value).map_err(|why| bad(path, &why))? {
            *value = rewritten;
        }
        Ok(())
    }

    fn trunk(&mut self, trunk: &mut Map<String, Value>, path: &str) -> Result<(), BadField> {
        if let Some(value) = trunk.get_mut("tpid")
            && let Some(tpid) = text_of(value).and_then(|text| text.parse::<Tpid>().ok())
        {
            *value = tpid.ether_type().into();
        }
        if let Some(list) = trunk.get("preferred").and_then(vlan_list) {
            let at = format!("{path}.preferred");
            let preferred = match list.parse::<AllowedVlans>().map_err(|why| bad(&at, &why))? {
                AllowedVlans::Linked => VlanSet::all(),
                AllowedVlans::Only(set) => set,
            };
            trunk.insert("preferred".to_owned(), self.ranges(&preferred, &at)?);
        }
        let Some(list) = trunk.get("allowed").and_then(vlan_list) else { return Ok(()) };
        let at = format!("{path}.allowed");
        let allowed = list.parse().map_err(|why| bad(&at, &why))?;
        let is_none = allowed == AllowedVlans::Only(VlanSet::default());
        let ranges = match allowed {
            AllowedVlans::Linked => json!([]),
            AllowedVlans::Only(set) => self.ranges(&set, &at)?,
        };
        // In the proto3 form an empty list means all VLANs, and `allowedNone` expresses no VLANs.
        let given = trunk.remove("allowedNone").or_else(|| trunk.remove("allowed_none"));
        if given.is_some_and(|given| !given.is_null() && given != is_none) {
            return Err(bad(&at, &"it contradicts `allowedNone`: leave that out"));
        }
        trunk.insert("allowedNone".to_owned(), is_none.into());
        trunk.insert("allowed".to_owned(), ranges);
        Ok(())
    }

    /// Converts VIDs to proto3's list of ranges, each of which counts as an object.
    fn ranges(&mut self, vids: &VlanSet, path: &str) -> Result<Value, BadField> {
        let ranges = vids.ranges();
        self.objects += ranges.len();
        if self.objects > OBJECTS_MAX {
            return Err(bad(path, &too_many_objects()));
        }
        let ranges =
            ranges.iter().map(|(first, last)| json!({ "first": first.get(), "last": last.get() }));
        Ok(ranges.collect())
    }
}

/// Converts `"10,20-30"` or `[10, "20-30"]` to one string. Returns `None` for proto3's list of ranges, which may be
/// empty.
fn vlan_list(value: &Value) -> Option<String> {
    let Value::Array(items) = value else { return text_of(value) };
    let mut list = String::new();
    for item in items {
        list += if list.is_empty() { "" } else { "," };
        list += &text_of(item)?;
    }
    (!items.is_empty()).then_some(list)
}

/// Rewrites the rates of a rate limit that are words or have a unit, such as `100M`.
fn bit_rates(limit: &mut Map<String, Value>, path: &str) -> Result<(), BadField> {
    for key in ["ingress", "egress"] {
        let Some(value) = limit.get_mut(key) else { continue };
        let Some(text) = value.as_str().filter(|text| parse_number(text).is_none()) else {
            continue;
        };
        *value = if is_keyword(text, "unlimited") {
            Value::Null
        } else {
            let rate =
                text.parse::<BitRate>().map_err(|why| bad(&format!("{path}.{key}"), &why))?;
            rate.bits_per_second().into()
        };
    }
    Ok(())
}

/// Expands a shorthand to the message that it stands for.
fn shorthand(message: &str, value: &Value) -> Option<Value> {
    if message == SOURCE_GUARD && !value.is_object() {
        return Some(json!({ "addresses": value }));
    }
    let text = text_of(value)?;
    let unlimited = || json!({ "unlimited": true });
    match message {
        STORM_CONTROL if is_keyword(&text, "unlimited") => Some(json!({
            "broadcast": unlimited(), "multicast": unlimited(), "unknownUnicast": unlimited(),
        })),
        RATE_LIMIT => Some(json!({ "ingress": value, "egress": value })),
        STORM_RATE if is_keyword(&text, "unlimited") => Some(unlimited()),
        STORM_RATE => Some(json!({ "framesPerSecond": parse_number(&text)? })),
        _ => None,
    }
}

/// The proto3 form of a single value, if it needs rewriting.
fn scalar(field: &Field, value: &Value) -> Result<Option<Value>, String> {
    let field_type = &field.field_type;
    let text = match (field_type, value) {
        (FieldType::Other | FieldType::Map, _)
        | (FieldType::Bool, Value::Bool(_))
        | (FieldType::Text, Value::String(_))
        | (FieldType::Enum(_), Value::Number(_)) => return Ok(None),
        _ => text_of(value).ok_or("expected a string or a number")?,
    };
    let is_not = |expected: &str| format!("{} is not {expected}", Quoted(&text));
    match field_type {
        FieldType::Bool => {
            parse_bool(&text).map(Value::from).ok_or_else(|| is_not("true or false"))
        }
        FieldType::Integer => parse_number(&text)
            .map(Value::from)
            .or_else(|| text.parse::<i64>().ok().map(Value::from))
            .ok_or_else(|| is_not("a whole number")),
        FieldType::Duration => duration(&text, field),
        FieldType::Enum(names) => enum_name(names, &text).map(Value::from).ok_or_else(|| {
            is_not(&format!("one of {}", names.get(1..).unwrap_or_default().join(", ")))
        }),
        // Accept an unquoted number for a string field only if it is an integer, because JSON parsing has already
        // turned `1.10` into `1.1`.
        FieldType::Text if value.is_u64() => Ok(text.as_str().into()),
        FieldType::Text | FieldType::Other | FieldType::Map => {
            Err(is_not("a string: put it in quotes"))
        }
    }
    .map(Some)
}

/// Converts a duration to proto3 JSON. A negative one is passed on for the service to validate.
fn duration(text: &str, field: &Field) -> Result<Value, String> {
    // As in the site file, a protocol interval must have a unit.
    let bare =
        if field.name.ends_with("interval") { BareNumber::Refused } else { BareNumber::Seconds };
    match parse_duration(text, bare) {
        Ok(read) => Ok(format!("{}.{:09}s", read.as_secs(), read.subsec_nanos()).into()),
        Err(_) if serde_json::from_value::<pbjson_types::Duration>(text.into()).is_ok() => {
            Ok(text.into())
        }
        Err(why) => Err(why.to_string()),
    }
}

/// Returns the enum value that `text` names, with or without the prefix that all `names` share.
fn enum_name<'a>(names: &'a [String], text: &str) -> Option<&'a str> {
    let prefix = names.first()?.strip_suffix("UNSPECIFIED").unwrap_or_default();
    let means = |name: &&str| {
        is_keyword(text, name)
            || name.strip_prefix(prefix).is_some_and(|short| is_keyword(text, short))
    };
    names.iter().map(String::as_str).find(means)
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}
