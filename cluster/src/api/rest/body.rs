//! Bodies: proto3 JSON, in which a field that nobody knows is a mistake and not a wish of the future.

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

/// The most JSON objects in a body, each of which takes some 700 bytes of memory. A batch of 10,000 steps
/// has about 50,000.
const OBJECTS_MAX: usize = 400_000;

/// The text of a body, in any Unicode encoding.
pub(super) fn text(bytes: &[u8]) -> Result<String, BadField> {
    text::decode(bytes).map_err(|why| bad("body", &why))
}

/// The message in a body; nothing is a message without fields.
pub(super) fn body<T: DeserializeOwned + Name>(bytes: &[u8]) -> Result<T, BadField> {
    let text = text(if bytes.is_empty() { b"{}" } else { bytes })?;
    let objects = screen::count_objects(&text).map_err(|why| bad("body", &why))?;
    let written = serde_json::from_str(&text).map_err(|why| bad("body", &why))?;
    message(written, objects, "body")
}

/// The message that is written as so many JSON `objects` in this `part` of a request.
pub(super) fn message<T: DeserializeOwned + Name>(
    mut written: Value,
    objects: usize,
    part: &str,
) -> Result<T, BadField> {
    Canonical { objects }.message(&T::full_name(), &mut written, "")?;
    serde_json::from_value(written).map_err(|why| {
        // The library repeats the value, whatever its length, before it says what it expected.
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

/// The refusal of `name`, with the one that was probably meant.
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
