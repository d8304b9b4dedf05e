//! Reads TOML tables key by key, and collects every error instead of stopping at the first.

use std::cell::RefCell;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bridge_model::nearest::nearest;
use bridge_model::text::{Quoted, Shortened, parse_number};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::error::{NodeError, NodeErrors};

/// Maximum number of errors shown. The rest are only counted.
const LISTED_MAX: usize = 20;

/// An error with only its byte range. The line number is computed later, because that needs a pass over the text.
struct RawError {
    span: Range<usize>,
    message: String,
    help: String,
}

/// The text being parsed and the errors found so far.
pub(super) struct Reader<'a> {
    source_name: &'a str,
    text: &'a str,
    errors: RefCell<Vec<RawError>>,
    /// The top-level keys that have been read. A line appended to the file lands in its last section instead.
    top_level_keys: RefCell<Vec<&'static str>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(source_name: &'a str, text: &'a str) -> Self {
        Self { source_name, text, errors: RefCell::default(), top_level_keys: RefCell::default() }
    }

    pub(super) fn error(
        &self,
        span: Range<usize>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        self.errors.borrow_mut().push(RawError {
            span,
            message: message.into(),
            help: help.into(),
        });
    }

    /// The 1-based number of the line in which `span` starts.
    pub(super) fn line(&self, span: &Range<usize>) -> usize {
        self.text.bytes().take(span.start).filter(|&b| b == b'\n').count() + 1
    }

    /// Returns `value`, or the errors if there are any.
    pub(super) fn finish<T>(self, value: Option<T>) -> Result<T, NodeErrors> {
        let mut errors = self.errors.into_inner();
        errors.sort_by_key(|error| error.span.start);
        match value {
            Some(value) if errors.is_empty() => Ok(value),
            _ => {
                let unlisted = errors.len().saturating_sub(LISTED_MAX);
                let listed =
                    errors.into_iter().take(LISTED_MAX).map(|RawError { span, message, help }| {
                        NodeError::new(self.source_name, self.text, span, &message, &help)
                    });
                Err(NodeErrors { listed: listed.collect(), unlisted })
            }
        }
    }
}

/// One table of the file. Tracks the keys that were read, so that the rest can be reported as unknown.
pub(super) struct Fields<'r, 'a> {
    reader: &'r Reader<'a>,
    /// Prefix of the table's keys in messages: empty at the top level, otherwise ending in a dot.
    prefix: String,
    span: Range<usize>,
    table: &'r DeTable<'a>,
    known: RefCell<Vec<&'static str>>,
}

/// A value and its location in the text.
pub(super) struct At<T> {
    pub(super) value: T,
    pub(super) span: Range<usize>,
}

impl<'r, 'a> Fields<'r, 'a> {
    pub(super) fn new(
        reader: &'r Reader<'a>,
        prefix: String,
        span: Range<usize>,
        table: &'r DeTable<'a>,
    ) -> Self {
        Self { reader, prefix, span, table, known: RefCell::default() }
    }

    pub(super) fn reader(&self) -> &'r Reader<'a> {
        self.reader
    }

    /// The location of the table's header or key.
    pub(super) fn span(&self) -> Range<usize> {
        self.span.clone()
    }

    /// The full dotted name of `key`, for messages.
    pub(super) fn path(&self, key: &str) -> String {
        format!("{}{}", self.prefix, Shortened(key))
    }

    pub(super) fn has(&self, key: &'static str) -> bool {
        self.table.get(key).is_some()
    }

    fn take(&self, key: &'static str) -> Option<&'r Spanned<DeValue<'a>>> {
        self.known.borrow_mut().push(key);
        if self.prefix.is_empty() {
            self.reader.top_level_keys.borrow_mut().push(key);
        }
        self.table.get(key)
    }

    pub(super) fn error(
        &self,
        span: Range<usize>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        self.reader.error(span, message, help);
    }

    /// Reads the string `key`. Any other type is reported with `help`.
    pub(super) fn text(&self, key: &'static str, help: &str) -> Option<At<&'r str>> {
        let value = self.take(key)?;
        match value.get_ref() {
            DeValue::String(text) => Some(At { value: text, span: value.span() }),
            other => {
                self.wrong_type(key, value.span(), other, "text", help);
                None
            }
        }
    }

    /// Reads the string `key` and converts it with `parse`. Errors are reported with `help`.
    pub(super) fn parsed<T, E: ToString>(
        &self,
        key: &'static str,
        help: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<At<T>> {
        let At { value, span } = self.text(key, help)?;
        match parse(value) {
            Ok(value) => Some(At { value, span }),
            Err(error) => {
                self.error(span, format!("{}: {}", self.path(key), error.to_string()), help);
                None
            }
        }
    }

    /// Reads `key` as a list of strings or a single string, and returns the items that `parse` accepts.
    pub(super) fn list<T>(
        &self,
        key: &'static str,
        help: &str,
        mut parse: impl FnMut(&str) -> Result<T, String>,
    ) -> Option<Vec<T>> {
        let value = self.take(key)?;
        let items: Vec<_> = match value.get_ref() {
            DeValue::Array(items) => items.iter().collect(),
            _ => vec![value],
        };
        let mut list = Vec::new();
        for item in items {
            let DeValue::String(text) = item.get_ref() else {
                self.wrong_type(key, item.span(), item.get_ref(), "text", help);
                continue;
            };
            match parse(text) {
                Ok(parsed) => list.push(parsed),
                Err(why) => self.error(item.span(), format!("{}: {why}", self.path(key)), help),
            }
        }
        Some(list)
    }

    /// Reads `key` as an integer in `range`.
    pub(super) fn number(
        &self,
        key: &'static str,
        range: std::ops::RangeInclusive<u32>,
    ) -> Option<At<u32>> {
        let value = self.take(key)?;
        let help = format!("write a whole number from {} to {}", range.start(), range.end());
        let (text, number) = match value.get_ref() {
            DeValue::Integer(integer) => {
                (integer.as_str(), u64::from_str_radix(integer.as_str(), integer.radix()).ok())
            }
            // Accept a quoted number, because templates quote their values.
            DeValue::String(text) if parse_number(text).is_some() => (&**text, parse_number(text)),
            other => {
                self.wrong_type(key, value.span(), other, "a number", &help);
                return None;
            }
        };
        let number = number.and_then(|number| u32::try_from(number).ok());
        let number = number.filter(|number| range.contains(number));
        if number.is_none() {
            let message = format!("{}: {} is out of range", self.path(key), Shortened(text));
            self.error(value.span(), message, help);
        }
        number.map(|number| At { value: number, span: value.span() })
    }

    /// Reads `key` as an absolute path that is safe to pass to a driver.
    pub(super) fn absolute_path(&self, key: &'static str, example: &str) -> Option<At<PathBuf>> {
        let help = format!("write an absolute path such as \"{example}\"");
        self.parsed(key, &help, |text| {
            let quoted = Quoted(text);
            if !Path::new(text).is_absolute() {
                return Err(format!("{quoted} is not an absolute path"));
            }
            if text.len() > MAX_PATH {
                return Err(format!("{quoted} is longer than {MAX_PATH} bytes"));
            }
            // Reject DPDK's argument separators, control characters and white space.
            match text.chars().find(|&c| {
                matches!(c, ',' | '=' | '[' | ']') || c.is_control() || c.is_whitespace()
            }) {
                Some(c) => Err(format!(
                    "{quoted} contains '{}', which no path here may contain",
                    c.escape_debug()
                )),
                None => Ok(PathBuf::from(text)),
            }
        })
    }

    /// Reads the path of a Unix socket: an absolute path that fits in `sun_path`.
    pub(super) fn socket_path(&self, key: &'static str, example: &str) -> Option<At<PathBuf>> {
        let At { value, span } = self.absolute_path(key, example)?;
        let len = value.as_os_str().len();
        if len > MAX_SOCKET_PATH {
            let path = self.path(key);
            let message = format!(
                "{path}: the path has {len} characters, and a socket path has at most {MAX_SOCKET_PATH}"
            );
            self.error(span, message, "choose a shorter folder, such as /run/sluice");
            return None;
        }
        Some(At { value, span })
    }

    /// The sub-table `key`.
    pub(super) fn table(&self, key: &'static str) -> Option<Self> {
        let value = self.take(key)?;
        let name_span = self.key_span(key);
        match value.get_ref() {
            DeValue::Table(table) => {
                Some(Self::new(self.reader, format!("{}.", self.path(key)), name_span, table))
            }
            other => {
                let suffix = if key == "interfaces" { ".NAME" } else { "" };
                let help = format!("write a section [{}{suffix}]", self.path(key));
                self.wrong_type(key, value.span(), other, "a section", &help);
                None
            }
        }
    }

    /// Every entry of this table in the order of the text.
    pub(super) fn entries(&self) -> Vec<(&'r str, Range<usize>, &'r Spanned<DeValue<'a>>)> {
        let mut entries: Vec<_> = self
            .table
            .iter()
            .map(|(key, value)| (key.get_ref().as_ref(), key.span(), value))
            .collect();
        entries.sort_by_key(|(_, span, _)| span.start);
        entries
    }

    /// Reports every key that has not been read as unknown.
    pub(super) fn reject_unknown_keys(&self) {
        let mut known = self.known.borrow().clone();
        known.sort_unstable();
        known.dedup();
        for (key, span, _) in self.entries() {
            if known.contains(&key) {
                continue;
            }
            let message = format!("unknown key \"{}\"", self.path(key));
            let is_top_level = self.reader.top_level_keys.borrow().contains(&key);
            let help = match nearest(key, known.iter().copied()) {
                _ if is_top_level => format!(
                    "move it above the first section, or write a key that is known here: {}",
                    known.join(", ")
                ),
                Some(near) => format!("did you mean \"{near}\"?"),
                None => format!("known here: {}", known.join(", ")),
            };
            self.error(span, message, help);
        }
    }

    pub(super) fn wrong_type(
        &self,
        key: &str,
        span: Range<usize>,
        found: &DeValue<'_>,
        expected: &str,
        help: &str,
    ) {
        let message = format!("{}: expected {expected}, found {}", self.path(key), kind_of(found));
        self.error(span, message, help);
    }

    pub(super) fn key_span(&self, key: &str) -> Range<usize> {
        self.table.get_key_value(key).map_or(self.span.clone(), |(key, _)| key.span())
    }

    /// Reads `key` as a value of any type, which the caller validates.
    pub(super) fn any(&self, key: &'static str) -> Option<&'r Spanned<DeValue<'a>>> {
        self.take(key)
    }
}

/// Maximum path length in bytes: `PATH_MAX` minus the terminating NUL.
const MAX_PATH: usize = 4095;

/// Maximum length of a socket path: `sun_path` holds 108 bytes, including the terminating NUL.
pub(super) const MAX_SOCKET_PATH: usize = 107;

fn kind_of(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "text",
        DeValue::Integer(_) => "a whole number",
        DeValue::Float(_) => "a decimal number",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list in brackets",
        DeValue::Table(_) => "a section",
    }
}
