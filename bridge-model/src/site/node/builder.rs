//! Builds the tree from the parser's events: aliases, merge keys, and the limits of a document.
//!
//! The limits count aliases as expanded, since readers of the tree traverse them that way.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base64::Engine as _;
use granit_parser::{Event, ScalarStyle, Tag};

use super::syntax::{self, Stray};
use super::{Location, Node, Value};
use crate::site::error::SiteError;
use crate::text::Shortened;

/// Maximum nesting depth of collections. A site needs six.
const DEPTH_MAX: usize = 64;
/// Maximum number of keys, scalars and collections. 4094 VLANs, each with a bridge and its ports, need about 100,000.
const VALUES_MAX: usize = 4_000_000;
/// Maximum items in one list: well above any limit of a site, and reached much sooner than [`VALUES_MAX`].
const ITEMS_MAX: usize = 1_000_000;
/// Maximum total size of expanded aliases, in MiB.
const ALIASED_MIB_MAX: usize = 32;
/// Maximum key length, the same as YAML allows for a key without `?`.
pub(super) const KEY_BYTES_MAX: usize = 1024;

type Built<T> = Result<T, Box<SiteError>>;
type Entry = (Location, String, Node);

/// The size of a node with its aliases expanded.
#[derive(Clone, Copy)]
struct Size {
    values: usize,
    bytes: usize,
    depth: usize,
}

/// A collection that is still being parsed.
struct Open {
    location: Location,
    anchor: usize,
    size: Size,
    content: Content,
}

enum Content {
    List(Vec<Node>),
    Map(Mapping),
}

#[derive(Default)]
struct Mapping {
    entries: Vec<Entry>,
    /// The values of the mapping's merge keys (`<<`).
    merged: Vec<Node>,
    /// The key whose value comes next.
    key: Option<Key>,
}

enum Key {
    Merge,
    Named(Location, String),
}

#[derive(Default)]
pub(super) struct Builder {
    documents: Vec<Node>,
    open: Vec<Open>,
    anchors: BTreeMap<usize, (Value, Size)>,
    values: usize,
    aliased_bytes: usize,
}

impl Builder {
    pub(super) fn into_documents(self) -> Vec<Node> {
        self.documents
    }

    pub(super) fn add(&mut self, event: Event<'_>, location: Location) -> Built<()> {
        match event {
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                self.scalar(location, value.into_owned(), style, tag.as_deref(), anchor_id)
            }
            Event::SequenceStart { anchor_id, .. } => {
                self.begin(location, anchor_id, Content::List(Vec::new()))
            }
            Event::MappingStart { anchor_id, .. } => {
                self.begin(location, anchor_id, Content::Map(Mapping::default()))
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end(),
            Event::Alias { anchor_id, .. } => self.alias(location, anchor_id),
            _ => Ok(()),
        }
    }

    fn scalar(
        &mut self,
        location: Location,
        text: String,
        style: ScalarStyle,
        tag: Option<&Tag>,
        anchor: usize,
    ) -> Built<()> {
        // Count each comma-separated part as a value, because a scalar may later be split into a list.
        let values = 1 + text.matches(',').count();
        self.count(&location, values)?;
        let is_tagged = |name: &str| tag.is_some_and(|tag| is_standard_tag(tag, name));
        let is_plain = matches!(style, ScalarStyle::Plain { .. }) && !is_tagged("str");
        let mapping = self.innermost_mapping();
        let is_key = mapping.as_ref().is_some_and(|mapping| mapping.key.is_none());
        // Check only keys and list items for stray pasted content, because a mapping's value may be free text.
        if is_plain
            && (is_key || mapping.is_none())
            && let Some(stray) = Stray::in_plain(&text)
        {
            return Err(stray.error(&location));
        }
        if let Some(mapping) = mapping
            && is_key
            && text == "<<"
            && (is_plain || is_tagged("merge"))
        {
            mapping.key = Some(Key::Merge);
            return Ok(());
        }
        let size = Size { values, bytes: text.len(), depth: 0 };
        let is_null = is_plain && matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL");
        let value = if !is_key && (is_null || is_tagged("null")) {
            Value::Null
        } else if is_tagged("binary") {
            Value::Scalar(binary(&location, &text)?)
        } else {
            Value::Scalar(text)
        };
        self.finish(Node { location, value }, size, anchor)
    }

    fn innermost_mapping(&mut self) -> Option<&mut Mapping> {
        match &mut self.open.last_mut()?.content {
            Content::Map(mapping) => Some(mapping),
            Content::List(_) => None,
        }
    }

    fn begin(&mut self, location: Location, anchor: usize, content: Content) -> Built<()> {
        self.count(&location, 1)?;
        if self.open.len() == DEPTH_MAX {
            return Err(too_deep(&location));
        }
        let size = Size { values: 1, bytes: 0, depth: 1 };
        self.open.push(Open { location, anchor, size, content });
        Ok(())
    }

    fn end(&mut self) -> Built<()> {
        let Some(Open { location, anchor, size, content }) = self.open.pop() else { return Ok(()) };
        let value = match content {
            Content::List(mut items) => {
                items.shrink_to_fit();
                Value::List(Rc::new(items))
            }
            Content::Map(mapping) => Value::Map(Rc::new(self.entries(mapping)?)),
        };
        self.finish(Node { location, value }, size, anchor)
    }

    /// Returns a mapping's own entries, followed by those merged with `<<`. If a merged key repeats, the first
    /// occurrence wins.
    fn entries(&mut self, mapping: Mapping) -> Built<Vec<Entry>> {
        let Mapping { mut entries, merged, .. } = mapping;
        let mut keys = BTreeSet::new();
        if let Some((location, key, _)) = entries.iter().find(|(_, key, _)| !keys.insert(key)) {
            let message = format!("key {} appears twice in one mapping", Shortened(key));
            return Err(syntax::error(location, message, "remove one of the two"));
        }
        let mut inherited = Vec::new();
        let mut sources: Vec<&Node> = merged.iter().rev().collect();
        while let Some(source) = sources.pop() {
            match &source.value {
                Value::Null => {}
                Value::List(items) => sources.extend(items.iter().rev()),
                Value::Map(more) => {
                    // Merged entries are copied, so count them again.
                    self.count(&source.location, more.len())?;
                    inherited.extend(more.iter().filter(|(_, key, _)| keys.insert(key)).cloned());
                }
                Value::Scalar(_) => {
                    let message = "`<<` merges mappings, and this is a single value".to_owned();
                    return Err(syntax::error(&source.location, message, "write `<<: *anchor`"));
                }
            }
        }
        entries.append(&mut inherited);
        entries.shrink_to_fit();
        Ok(entries)
    }

    fn alias(&mut self, location: Location, anchor: usize) -> Built<()> {
        // The parser refuses unknown anchors, so a missing anchor belongs to a collection that has not ended yet.
        let Some((value, size)) = self.anchors.get(&anchor).cloned() else {
            let message = "this alias is inside the value that it refers to".to_owned();
            return Err(syntax::error(
                &location,
                message,
                "refer to an anchor whose value has ended",
            ));
        };
        self.count(&location, size.values)?;
        if self.open.len() + size.depth > DEPTH_MAX {
            return Err(too_deep(&location));
        }
        self.aliased_bytes += size.bytes;
        if self.aliased_bytes > ALIASED_MIB_MAX << 20 {
            let message = format!("aliases expand to more than {ALIASED_MIB_MAX} MiB of text");
            return Err(over_limit(&location, message, "use fewer aliases of large values"));
        }
        self.attach(Node { location, value }, size)
    }

    fn finish(&mut self, node: Node, size: Size, anchor: usize) -> Built<()> {
        // Anchor 0 means no anchor: the parser numbers anchors from 1.
        if anchor != 0 {
            self.anchors.insert(anchor, (node.value.clone(), size));
        }
        self.attach(node, size)
    }

    /// Puts a complete node into the collection that is open.
    fn attach(&mut self, node: Node, size: Size) -> Built<()> {
        let Some(parent) = self.open.last_mut() else {
            self.documents.push(node);
            return Ok(());
        };
        parent.size.values += size.values;
        parent.size.bytes += size.bytes;
        parent.size.depth = parent.size.depth.max(size.depth + 1);
        match &mut parent.content {
            Content::List(items) if items.len() == ITEMS_MAX => {
                let message = format!("this list has more than {ITEMS_MAX} items");
                return Err(over_limit(&parent.location, message, "see docs/reference/limits.md"));
            }
            Content::List(items) => items.push(node),
            Content::Map(mapping) => match mapping.key.take() {
                Some(Key::Named(location, key)) => mapping.entries.push((location, key, node)),
                Some(Key::Merge) => mapping.merged.push(node),
                None => mapping.key = Some(key(node)?),
            },
        }
        Ok(())
    }

    fn count(&mut self, location: &Location, values: usize) -> Built<()> {
        self.values += values;
        if self.values > VALUES_MAX {
            let message =
                format!("the document has more than {VALUES_MAX} values, with aliases expanded");
            return Err(over_limit(
                location,
                message,
                "look for aliases of aliases, or split the document",
            ));
        }
        Ok(())
    }
}

/// Whether `tag` is `!!name`. A lone `!` counts as `!!str`.
fn is_standard_tag(tag: &Tag, name: &str) -> bool {
    tag.suffix_in_namespace("tag:yaml.org,2002:").is_some_and(|suffix| suffix == name)
        || (name == "str" && tag.original() == "!")
}

fn key(node: Node) -> Built<Key> {
    match node.value {
        Value::Scalar(key) if key.len() <= KEY_BYTES_MAX => Ok(Key::Named(node.location, key)),
        Value::Scalar(key) => Err(key_too_long(&node.location, &key)),
        other => {
            let message = format!("expected a key, found {}", other.type_name());
            let help = "write `key: value`; if this is a template's {{ ... }}, render it first";
            Err(syntax::error(&node.location, message, help))
        }
    }
}

/// The text of a `!!binary` scalar, which is how Python dumps `bytes`.
fn binary(location: &Location, encoded: &str) -> Built<String> {
    let encoded: String = encoded.split_whitespace().collect();
    let bytes = base64::engine::general_purpose::STANDARD.decode(encoded).ok();
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(|| {
        let message = "this !!binary value is not text in base64".to_owned();
        syntax::error(location, message, "write the value as plain text")
    })
}

pub(super) fn too_deep(location: &Location) -> Box<SiteError> {
    let message = format!("lists and mappings are nested more than {DEPTH_MAX} deep");
    over_limit(location, message, "look for brackets that are never closed")
}

pub(super) fn key_too_long(location: &Location, key: &str) -> Box<SiteError> {
    let message = format!("key {} is longer than {KEY_BYTES_MAX} bytes", Shortened(key));
    over_limit(location, message, "look for a missing quote or colon")
}

fn over_limit(location: &Location, message: String, help: &str) -> Box<SiteError> {
    Box::new(SiteError::at(location, "document_limit", message, help.to_owned()))
}
