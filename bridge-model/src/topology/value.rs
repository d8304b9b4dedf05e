//! Values of fields, and how the site file writes them.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use crate::text::needs_escape_in_document;

/// The value of a field, as a YAML type. [`fmt::Display`] writes it as one line of valid YAML.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// Nothing is set.
    Absent,
    /// A name, keyword or address.
    Text(String),
    /// Any text that a user wrote.
    FreeText(String),
    /// A number.
    Number(u64),
    /// A number that is written in hexadecimal.
    Hex(u16),
    /// A boolean.
    Bool(bool),
    /// A list.
    List(Vec<Value>),
    /// A mapping.
    Map(Vec<(&'static str, Value)>),
    /// A mapping whose keys and values a user wrote.
    Labels(BTreeMap<String, String>),
}

impl Value {
    pub(crate) fn text(value: impl fmt::Display) -> Self {
        Self::Text(value.to_string())
    }

    pub(crate) fn number(value: impl Into<u64>) -> Self {
        Self::Number(value.into())
    }

    pub(crate) fn texts(values: &[impl fmt::Display]) -> Self {
        Self::List(values.iter().map(Self::text).collect())
    }
}

/// Whether YAML reads `text` unchanged as a string without quotes.
fn is_plain(text: &str) -> bool {
    let starts = text.bytes().next().is_some_and(|b| b.is_ascii_alphabetic());
    let rest = text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'));
    // Words that some YAML version reads as a boolean, null or number.
    let taken = ["true", "false", "null", "yes", "no", "on", "off", "y", "n", "nan", "inf"];
    let is_word = starts && rest && !taken.iter().any(|word| text.eq_ignore_ascii_case(word));
    let is_duration = text
        .strip_suffix("ms")
        .or_else(|| text.strip_suffix('s'))
        .is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()));
    is_word || is_duration
}

fn write_text(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    if is_plain(text) { f.write_str(text) } else { write_quoted(f, text) }
}

/// A double-quoted scalar on one line (YAML 1.2, section 5.7), safe to print on a terminal.
fn write_quoted(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' | '\\' => write!(f, "\\{c}")?,
            '\n' => f.write_str("\\n")?,
            '\t' => f.write_str("\\t")?,
            _ if !needs_escape_in_document(c) => f.write_char(c)?,
            '\0'..='\u{ffff}' => write!(f, "\\u{:04x}", u32::from(c))?,
            _ => write!(f, "\\U{:08x}", u32::from(c))?,
        }
    }
    f.write_char('"')
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("null"),
            Self::Text(text) => write_text(f, text),
            Self::FreeText(text) => write_quoted(f, text),
            Self::Labels(labels) => {
                f.write_str("{")?;
                for (index, (key, value)) in labels.iter().enumerate() {
                    f.write_str(if index == 0 { "" } else { ", " })?;
                    write_text(f, key)?;
                    f.write_str(": ")?;
                    write_quoted(f, value)?;
                }
                f.write_str("}")
            }
            Self::Number(number) => write!(f, "{number}"),
            Self::Hex(number) => write!(f, "{number:#06x}"),
            Self::Bool(truth) => write!(f, "{truth}"),
            Self::List(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if index == 0 { "" } else { ", " })?;
                }
                f.write_str("]")
            }
            Self::Map(entries) => {
                f.write_str("{")?;
                for (index, (key, value)) in entries.iter().enumerate() {
                    write!(f, "{}{key}: {value}", if index == 0 { "" } else { ", " })?;
                }
                f.write_str("}")
            }
        }
    }
}
