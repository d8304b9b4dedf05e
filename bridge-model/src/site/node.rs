//! Parses YAML into an untyped tree of values with source locations.

mod builder;
mod syntax;

use std::ops::Range;
use std::rc::Rc;

use granit_parser::{Parser, Span};

use self::builder::Builder;
use super::error::SiteError;

/// A location in the source text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    /// Line, from 1.
    pub(super) line: usize,
    /// Column in characters, from 1.
    pub(super) column: usize,
    /// Byte range in the text.
    pub(super) span: Range<usize>,
}

impl Location {
    const START: Self = Self { line: 1, column: 1, span: 0..0 };

    fn of(text: &str, span: &Span) -> Self {
        let start = span.start.byte_offset().unwrap_or_default().min(text.len());
        let end = span.end.byte_offset().unwrap_or(start);
        // Trim trailing white space, because the span of a collection may reach into the next line.
        let len = text.get(start..end).unwrap_or_default().trim_end().len();
        Self {
            line: span.start.line().max(1),
            column: span.start.col() + 1,
            span: start..start + len,
        }
    }
}

/// A value with its source location.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(super) location: Location,
    pub(super) value: Value,
}

impl Node {
    /// The entries of a mapping; none for any other value.
    pub(super) fn entries(&self) -> &[(Location, String, Self)] {
        if let Value::Map(entries) = &self.value { entries } else { &[] }
    }

    /// The items of a list; none for any other value.
    pub(super) fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// The text of a scalar.
    pub(super) fn text(&self) -> Option<&str> {
        if let Value::Scalar(text) = &self.value { Some(text) } else { None }
    }

    /// The value of a mapping's key, unless it is null.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let (_, _, node) = self.entries().iter().find(|(_, found, _)| found == key)?;
        (!matches!(node.value, Value::Null)).then_some(node)
    }
}

/// An untyped YAML value. An alias shares the collection of its anchor.
#[derive(Clone, Debug)]
pub(super) enum Value {
    Null,
    /// A string, number or boolean as written, without quotes.
    Scalar(String),
    List(Rc<Vec<Node>>),
    Map(Rc<Vec<(Location, String, Node)>>),
}

impl Value {
    /// Describes the value's type, for messages.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "nothing",
            Self::Scalar(_) => "a single value",
            Self::List(_) => "a list",
            Self::Map(_) => "a mapping",
        }
    }
}

/// Parses YAML, which includes JSON. Several documents are joined into one mapping, in which a key may therefore
/// repeat.
pub(super) fn read(text: &str) -> Result<Node, Box<SiteError>> {
    let mut builder = Builder::default();
    let options = granit_parser::options! { emit_comments: false };
    for event in Parser::new_from_str_with_options(text, options) {
        let (event, span) = event.map_err(|error| syntax::explain(text, &error))?;
        builder.add(event, Location::of(text, &span))?;
    }
    Ok(join(builder.into_documents()))
}

fn join(documents: Vec<Node>) -> Node {
    let mut joined = None;
    for document in documents {
        match document.value {
            Value::Null => {}
            Value::Map(entries) => {
                joined.get_or_insert_with(Vec::new).extend(Rc::unwrap_or_clone(entries));
            }
            // The document is not a mapping, which the caller reports.
            Value::Scalar(_) | Value::List(_) => return document,
        }
    }
    let value = joined.map_or(Value::Null, |entries| Value::Map(Rc::new(entries)));
    Node { location: Location::START, value }
}
