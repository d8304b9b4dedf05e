//! Parses query strings. Unknown parameters are refused, and only list parameters may repeat.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use axum::extract::Query as Pairs;
use axum::http::request::Parts;
use bridge_model::text::{BareNumber, Quoted, parse_bool, parse_duration};
use prost::Name;
use proto::failure::BadField;
use proto::field::bad;
use proto::messages::{self, Field, FieldType};
use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::body::{self, unknown};

/// The parameter that names the member whose state is read.
pub(super) const HOST: &str = "host";

/// Returns the query parameters for a request field: the field itself or, for a message such as a filter, its fields.
pub(super) fn flatten_field(field: &'static Field) -> &'static [Field] {
    field.message.as_deref().map_or(std::slice::from_ref(field), messages::fields)
}

/// The query of a request. Records which parameters were read, so that [`Query::end`] can refuse the others.
#[derive(Debug)]
pub(super) struct Query {
    given: BTreeMap<String, Vec<String>>,
    known: RefCell<BTreeSet<&'static str>>,
    lists: RefCell<BTreeSet<&'static str>>,
}

impl Query {
    /// Parses the query string of a request.
    pub(super) fn new(parts: &Parts) -> Result<Self, BadField> {
        let pairs = Pairs::<Vec<(String, String)>>::try_from_uri(&parts.uri);
        let Pairs(pairs) = pairs.map_err(|why| bad("query", &why))?;
        let mut given: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, value) in pairs {
            given.entry(name).or_default().push(value);
        }
        Ok(Self { given, known: RefCell::default(), lists: RefCell::default() })
    }

    /// Returns all values of a list parameter. Each occurrence may hold several, separated by commas.
    pub(super) fn texts(&self, name: &'static str) -> Vec<String> {
        self.known.borrow_mut().insert(name);
        self.lists.borrow_mut().insert(name);
        let given = self.given.get(name).into_iter().flatten();
        given.flat_map(|text| text.split(',')).map(str::to_owned).collect()
    }

    /// Returns a string parameter, or an empty string if it is absent.
    pub(super) fn text(&self, name: &'static str) -> String {
        self.known.borrow_mut().insert(name);
        self.given.get(name).and_then(|texts| texts.last()).cloned().unwrap_or_default()
    }

    /// Returns a boolean parameter. A name without a value means true.
    pub(super) fn flag(&self, name: &'static str) -> Result<bool, BadField> {
        match self.text(name).as_str() {
            "" => Ok(self.given.contains_key(name)),
            text => parse_bool(text)
                .ok_or_else(|| bad(name, &format!("{} is neither true nor false", Quoted(text)))),
        }
    }

    /// Returns a numeric parameter, or 0 if it is absent.
    pub(super) fn number<T: std::str::FromStr + Default>(
        &self,
        name: &'static str,
    ) -> Result<T, BadField> {
        let text = self.text(name);
        if text.is_empty() {
            return Ok(T::default());
        }
        text.parse().map_err(|_| bad(name, &format!("{} is not a valid number", Quoted(&text))))
    }

    /// Returns a duration parameter, such as `90s` or `5m`.
    pub(super) fn duration(
        &self,
        name: &'static str,
    ) -> Result<Option<pbjson_types::Duration>, BadField> {
        let text = self.text(name);
        if text.is_empty() {
            return Ok(None);
        }
        let read = parse_duration(&text, BareNumber::Seconds).map_err(|why| bad(name, &why))?;
        Ok(Some(read.into()))
    }

    /// Builds a request message from the query. Values may use the same notations as in a body.
    pub(super) fn message<T: DeserializeOwned + Name>(&self) -> Result<T, BadField> {
        let mut written = json!({});
        for outer in messages::fields(&T::full_name()) {
            for field in flatten_field(outer) {
                let Some(value) = self.value(field)? else { continue };
                let parent =
                    if outer.message.is_some() { &mut written[&outer.json] } else { &mut written };
                parent[&field.json] = value;
            }
        }
        body::message(written, 1, "query")
    }

    /// Returns the value of a field. An empty value counts as absent, except for a flag.
    fn value(&self, field: &'static Field) -> Result<Option<Value>, BadField> {
        let name = field.json.as_str();
        let text = self.text(name);
        Ok(if field.field_type == FieldType::Bool && self.given.contains_key(name) {
            Some(self.flag(name)?.into())
        } else if text.is_empty() {
            None
        } else if field.is_list {
            Some(self.texts(name).into())
        } else if field.field_type == FieldType::Other {
            // A query has no bytes or floats, so this is a timestamp. Check it here, because the serde error would not
            // name the parameter.
            let why = format!("{} is not a time such as 2026-01-31T23:59:00Z", Quoted(&text));
            let time = Value::from(text);
            pbjson_types::Timestamp::deserialize(&time).map_err(|_| bad(name, &why))?;
            Some(time)
        } else {
            Some(text.into())
        })
    }

    /// Refuses parameters that were never read, so that a request with a misspelt `validateOnly` changes nothing.
    pub(super) fn end(&self) -> Result<(), BadField> {
        let known = self.known.borrow();
        for (name, values) in &self.given {
            if !known.contains(name.as_str()) {
                return Err(unknown(name, name, known.iter().copied()));
            }
            if values.len() > 1 && !self.lists.borrow().contains(name.as_str()) {
                return Err(bad(name, &"given more than once"));
            }
        }
        Ok(())
    }
}
