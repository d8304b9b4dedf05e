//! Estimates the memory that an encoded protobuf message takes once it is decoded, without decoding it.
//!
//! Only lists, maps and recursive fields make a message grow beyond its length, so the estimate is that length plus the
//! size of each of their elements. Elements are weighted because their sizes differ by a factor of 30: any plain count
//! that stops a flood of batch steps would also refuse a valid batch with a million VLAN ranges.

mod schema;
#[cfg(test)]
mod tests;

use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use proto::failure::BadField;
use proto::field::bad;

pub(crate) use self::schema::Rpc;
use self::schema::{Content, Field, SCHEMA};

/// Maximum decoded size of a message that may hold a whole site and its history: a snapshot, or a member's request.
pub(crate) const DECODED_STATE_BYTES: usize = 2048 << 20;
/// Size of the first node of a map of strings, which has room for eleven entries.
const MAP_NODE_BYTES: usize = 640;
/// Maximum nesting of messages, as in prost.
const DEPTH_MAX: usize = 100;

/// Returns the estimated memory, in bytes, of `bytes` decoded as the message with the full name `message`. The spare
/// capacity of lists is not included.
///
/// # Errors
/// The estimate exceeds `limit`, `bytes` is not protobuf, or there is no such message.
pub fn decoded_size(message: &str, bytes: &[u8], limit: usize) -> Result<usize, BadField> {
    let mut estimate = Estimate { total: 0, limit };
    let Some(index) = SCHEMA.index_of(message) else {
        return Err(bad("request", &format!("there is no message type {message}")));
    };
    match estimate.add(bytes.len()).and_then(|()| estimate.message(index, bytes, 0)) {
        Ok(()) => Ok(estimate.total),
        Err(error) if error.field.is_empty() => Err(bad("request", &error.description)),
        Err(error) => Err(error),
    }
}

/// A running total. Its errors start with an empty path, to which each enclosing field prepends its name.
struct Estimate {
    total: usize,
    limit: usize,
}

impl Estimate {
    fn message(&mut self, index: usize, mut bytes: &[u8], depth: usize) -> Result<(), BadField> {
        if depth > DEPTH_MAX {
            return Err(bad("", &format!("messages are nested more than {DEPTH_MAX} deep")));
        }
        let fields = SCHEMA.fields(index);
        let mut previous = 0;
        while !bytes.is_empty() {
            let (number, value) = next_field(&mut bytes)?;
            if let Some(field) = fields.iter().find(|field| field.number == number) {
                let is_first = number != previous;
                self.field(field, value, is_first, depth).map_err(|error| within(field, error))?;
            }
            previous = number;
        }
        Ok(())
    }

    /// Adds one occurrence of a field. `is_first` is false if it directly follows another.
    fn field(
        &mut self,
        field: &Field,
        value: Option<&[u8]>,
        is_first: bool,
        depth: usize,
    ) -> Result<(), BadField> {
        let count = match (field.content, value) {
            // Only the last byte of a varint has its high bit clear.
            (Content::Varint, Some(packed)) => packed.iter().filter(|byte| **byte < 0x80).count(),
            (Content::Fixed(width), Some(packed)) => packed.len() / width,
            _ => 1,
        };
        let node = if field.is_map && is_first { MAP_NODE_BYTES } else { 0 };
        self.add(count.saturating_mul(field.element_bytes).saturating_add(node))?;
        match (field.content, value) {
            (Content::Message(index), Some(bytes)) => self.message(index, bytes, depth + 1),
            _ => Ok(()),
        }
    }

    fn add(&mut self, bytes: usize) -> Result<(), BadField> {
        self.total = self.total.saturating_add(bytes);
        if self.total <= self.limit {
            return Ok(());
        }
        let why = format!(
            "too many elements: decoded, the message would take more than {} MiB; send fewer at once",
            self.limit >> 20
        );
        Err(bad("", &why))
    }
}

/// Splits off the next field, and returns its number and, if it is length-delimited, its value. Uses prost's own
/// primitives, so that both agree on where a field ends.
fn next_field<'a>(bytes: &mut &'a [u8]) -> Result<(u32, Option<&'a [u8]>), BadField> {
    let malformed = |why: DecodeError| bad("", &why);
    let (number, wire_type) = decode_key(bytes).map_err(malformed)?;
    if wire_type != WireType::LengthDelimited {
        skip_field(wire_type, number, bytes, DecodeContext::default()).map_err(malformed)?;
        return Ok((number, None));
    }
    let len = usize::try_from(decode_varint(bytes).map_err(malformed)?).unwrap_or(usize::MAX);
    let value = bytes.split_off(..len);
    Ok((number, Some(value.ok_or_else(|| bad("", &"a field is longer than its message"))?)))
}

fn within(field: &Field, error: BadField) -> BadField {
    let dot = if error.field.is_empty() { "" } else { "." };
    BadField { field: format!("{}{dot}{}", field.name, error.field), ..error }
}
