//! Parses request bodies as proto3 JSON. Unknown fields are errors and are not ignored.

mod canonical;
mod screen;
#[cfg(test)]
mod tests;

use bridge_model::nearest::nearest;
use bridge_model::text::{self, Shortened};
use prost::Name;
use proto::failure::BadField;
use proto::field::bad;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::canonical::Canonical;

/// Maximum number of JSON objects in a body. Each takes about 700 bytes of memory; a batch of 10,000 steps has about
/// 50,000.
const OBJECTS_MAX: usize = 400_000;

/// Decodes a body in any Unicode encoding to text.
pub(super) fn text(bytes: &[u8]) -> Result<String, BadField> {
    text::decode(bytes).map_err(|why| bad("body", &why))
}

/// Parses a body as a message. An empty body is a message with no fields set.
pub(super) fn body<T: DeserializeOwned + Name>(bytes: &[u8]) -> Result<T, BadField> {
    let text = text(if bytes.is_empty() { b"{}" } else { bytes })?;
    let objects = screen::count_objects(&text).map_err(|why| bad("body", &why))?;
    let written = serde_json::from_str(&text).map_err(|why| bad("body", &why))?;
    message(written, objects, "body")
}

/// Converts JSON to a message. `objects` is the number of JSON objects in it, and `part` names the part of the request
/// for errors.
pub(super) fn message<T: DeserializeOwned + Name>(
    mut written: Value,
    objects: usize,
    part: &str,
) -> Result<T, BadField> {
    Canonical { objects }.message(&T::full_name(), &mut written, "")?;
    serde_json::from_value(written).map_err(|why| {
        // Shorten the serde error, which quotes the whole value, however long, before it says what was expected.
        let why = why.to_string();
        let why = match why.rsplit_once(", expected ") {
            Some((found, expected)) => {
                format!("{}, expected {}", Shortened(found), Shortened(expected))
            }
            None => Shortened(&why).to_string(),
        };
        bad(part, &why)
    })
}

/// Returns the error for the unknown `name`, suggesting the closest known one.
pub(super) fn unknown<'k>(
    path: &str,
    name: &str,
    known: impl Iterator<Item = &'k str>,
) -> BadField {
    let known: Vec<_> = known.collect();
    let hint = match nearest(name, known.iter().copied()) {
        Some(near) => format!("did you mean {near}?"),
        None => format!("expected one of [{}]", known.join(", ")),
    };
    bad(&Shortened(path).to_string(), &format!("not known here: {hint}"))
}

fn too_many_objects() -> String {
    format!("a body has at most {OBJECTS_MAX} JSON objects: send several requests")
}
