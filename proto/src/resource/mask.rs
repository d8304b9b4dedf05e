//! Partial updates of an object by field mask.
//!
//! The merge works on the encoded messages and their descriptors, so no list of fields has to be maintained here.

use bridge_model::nearest::nearest;
use bridge_model::text::Quoted;
use prost::Message as _;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

use super::{kind_of, metadata};
use crate::failure::BadField;
use crate::field::bad;
use crate::messages::{self, Field};
use crate::v1;

/// The request field that errors about the update mask refer to.
const PATH: &str = "update_mask";

/// Returns `current` with the fields that `mask` names taken from `update`. Those that `update` does not set are
/// cleared. A path is a field of the spec (`ageing`) or a nested field (`storm_control.broadcast`), optionally prefixed
/// by the spec's name (`bridge.ageing`). `description`, `owner`, `labels` and `labels.KEY` refer to the resource
/// itself, and need no spec. An empty mask or `*` replaces everything.
pub fn merge(
    current: &v1::Resource,
    update: &v1::Resource,
    mask: &[String],
) -> Result<v1::Resource, BadField> {
    let mut merged = current.clone();
    if mask.is_empty() {
        metadata::merge(&mut merged, update, "*");
    }
    for path in mask {
        metadata::merge(&mut merged, update, path);
    }
    let of_spec: Vec<&str> =
        mask.iter().map(String::as_str).filter(|path| !metadata::is_path(path)).collect();
    if mask.is_empty() || !of_spec.is_empty() {
        merged.spec = merge_spec(current, update, &of_spec)?;
    }
    Ok(merged)
}

fn merge_spec(
    current: &v1::Resource,
    update: &v1::Resource,
    mask: &[&str],
) -> Result<Option<v1::resource::Spec>, BadField> {
    let (Some(old), Some(new)) = (&current.spec, &update.spec) else {
        return Err(bad("resource", &"it has no spec"));
    };
    let ((kind, root), (other, _)) = (kind_of(old), kind_of(new));
    if kind != other {
        let why = format!("{} is a {}, not a {}", current.name, kind.noun(), other.noun());
        return Err(bad("resource", &why));
    }
    let (mut merged, update) = (encoded(old), encoded(new));
    if mask.is_empty() {
        merged.clone_from(&update);
    }
    let says_allowed_none = matches!(new, v1::resource::Spec::Trunk(trunk) if trunk.allowed_none.is_some() || !trunk.allowed.is_empty());
    for path in mask {
        if *path == "*" {
            merged.clone_from(&update);
            continue;
        }
        let numbers = resolve(root, path)?;
        merged = splice(&merged, &update, &numbers).unwrap_or(merged);
        // `allowed` and `allowed_none` form one setting. Without copying both, "no VLANs" would become "all VLANs".
        if says_allowed_none && numbers == resolve(root, "allowed")? {
            merged = splice(&merged, &update, &resolve(root, "allowed_none")?).unwrap_or(merged);
        }
    }
    // Decoding should not fail, because these bytes were encoded above.
    let merged = v1::Resource::decode(merged.as_slice()).map_err(|why| bad(PATH, &why))?;
    Ok(merged.spec)
}

/// Whether `mask` names the field of `resource` at `path`, or a part of it.
pub(super) fn is_named(resource: &v1::Resource, path: &str, mask: &[String]) -> bool {
    let Some((_, root)) = resource.spec.as_ref().map(kind_of) else { return false };
    let Ok(numbers) = resolve(root, path) else { return false };
    mask.iter().any(|path| resolve(root, path).is_ok_and(|it| it.starts_with(&numbers)))
}

/// Whether `resource` has the field at `path`.
pub(super) fn is_set(resource: &v1::Resource, path: &str) -> bool {
    let Some(spec) = &resource.spec else { return false };
    let whole = encoded(spec);
    let rest = resolve(kind_of(spec).1, path).ok().and_then(|at| splice(&whole, &[], &at));
    rest.is_some_and(|rest| rest.len() < whole.len())
}

/// Returns `updated` with the field at `path` taken from `current`.
pub(super) fn restore(
    updated: &v1::Resource,
    current: &v1::Resource,
    path: &str,
) -> Option<v1::Resource> {
    let spec = updated.spec.as_ref()?;
    let (new, numbers) = (encoded(spec), resolve(kind_of(spec).1, path).ok()?);
    let merged = splice(&new, &encoded(current.spec.as_ref()?), &numbers)?;
    Some(v1::Resource {
        spec: v1::Resource::decode(merged.as_slice()).ok()?.spec,
        ..updated.clone()
    })
}

/// Encodes a resource that has only this spec.
fn encoded(spec: &v1::resource::Spec) -> Vec<u8> {
    v1::Resource { spec: Some(spec.clone()), ..Default::default() }.encode_to_vec()
}

/// Returns the field numbers that lead from a resource to the field at `path`.
fn resolve(root: &str, path: &str) -> Result<Vec<u32>, BadField> {
    let inner = path.strip_prefix(root).and_then(|rest| rest.strip_prefix('.'));
    let mut message = "sluice.v1.Resource";
    let mut numbers = Vec::new();
    for word in std::iter::once(root).chain(inner.unwrap_or(path).split('.')) {
        let fields = messages::fields(message);
        let word = snake(word);
        let Some(field) = fields.iter().find(|field| field.name == word) else {
            return Err(unknown(path, &word, root, fields));
        };
        numbers.push(field.number);
        // A list can only be set as a whole, so a path cannot continue into it.
        message = field.message.as_deref().filter(|_| !field.is_list).unwrap_or_default();
    }
    Ok(numbers)
}

/// Converts a JSON field name to its protobuf name: `nativeVid` to `native_vid`.
fn snake(word: &str) -> String {
    let mut snake = String::new();
    for letter in word.chars() {
        if letter.is_ascii_uppercase() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

fn unknown(path: &str, word: &str, root: &str, fields: &[Field]) -> BadField {
    let (noun, path) = (root.replace('_', " "), Quoted(path));
    if fields.is_empty() {
        let why =
            format!("{path}: a single value has no fields: name the field before {}", Quoted(word));
        return bad(PATH, &why);
    }
    let all: Vec<_> = fields.iter().map(|field| field.name.as_str()).collect();
    let meant = nearest(word, all.iter().copied());
    let meant = meant.map_or_else(|| ".".to_owned(), |near| format!(": did you mean {near:?}?"));
    let why = format!("{path} is not a field of a {noun}{meant} There are: {}", all.join(", "));
    bad(PATH, &why)
}

/// Returns `current` with the field at `path` taken from `update`, or `None` if either is not a valid message.
fn splice(current: &[u8], update: &[u8], path: &[u32]) -> Option<Vec<u8>> {
    let (number, rest) = path.split_first()?;
    let (old, new) = (fields(current)?, fields(update)?);
    let mut merged = Vec::new();
    let kept = old.iter().filter(|field| field.number != *number);
    kept.for_each(|field| merged.extend_from_slice(field.whole));
    if rest.is_empty() {
        let set = new.iter().filter(|field| field.number == *number);
        set.for_each(|field| merged.extend_from_slice(field.whole));
        return Some(merged);
    }
    let inner = |fields: &[Encoded<'_>]| {
        let found = fields.iter().filter(|field| field.number == *number);
        found.fold(None, |all: Option<Vec<u8>>, field| {
            let mut all = all.unwrap_or_default();
            all.extend_from_slice(field.content);
            Some(all)
        })
    };
    let (old, new) = (inner(&old), inner(&new));
    if old.is_none() && new.is_none() {
        return Some(merged);
    }
    let inner = splice(&old.unwrap_or_default(), &new.unwrap_or_default(), rest)?;
    encode_key(*number, WireType::LengthDelimited, &mut merged);
    encode_varint(inner.len() as u64, &mut merged);
    merged.extend_from_slice(&inner);
    Some(merged)
}

/// One field of an encoded message.
struct Encoded<'m> {
    number: u32,
    /// The encoded field, including its key and length.
    whole: &'m [u8],
    /// The field's value, without its key and length.
    content: &'m [u8],
}

fn fields(message: &[u8]) -> Option<Vec<Encoded<'_>>> {
    let mut rest = message;
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let start = rest;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let mut content = rest;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        let whole = start.get(..start.len() - rest.len())?;
        content = content.get(..content.len() - rest.len())?;
        if wire_type == WireType::LengthDelimited {
            decode_varint(&mut content).ok()?;
        }
        fields.push(Encoded { number, whole, content });
    }
    Some(fields)
}
