//! Errors in a site file, shown with the line they are about.

use std::fmt;
use std::ops::Range;

use super::node::Location;
use crate::text::{Escaped, Excerpt, needs_escape};
use crate::topology::Topology;

/// Reading stops at this many errors.
pub(super) const COLLECTED_MAX: usize = Topology::ERRORS_MAX;
/// How many errors the display shows. The rest are counted.
const SHOWN_MAX: usize = 20;

/// The location of a second object that an error refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherLocation {
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// Byte range in the text.
    pub span: Range<usize>,
    /// The label shown at the location.
    pub label: String,
}

/// One error in a site file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteError {
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// The byte range at fault.
    pub span: Range<usize>,
    /// A stable name for the kind of error.
    pub code: &'static str,
    /// The description, which names the object, the value and any conflicting object.
    pub message: String,
    /// The suggested fix.
    pub help: String,
    /// The conflicting object, if it is in the same file.
    pub other: Option<OtherLocation>,
}

impl SiteError {
    pub(super) fn at(
        location: &Location,
        code: &'static str,
        message: String,
        help: String,
    ) -> Self {
        let Location { line, column, span } = location.clone();
        Self {
            line,
            column,
            span,
            code,
            message: escaped(message),
            help: escaped(help),
            other: None,
        }
    }
}

/// Escapes control characters, because messages quote arbitrary keys and values from the file.
fn escaped(text: String) -> String {
    if text.contains(needs_escape) { Escaped(&text).to_string() } else { text }
}

/// All errors of a site file, in source order. `Display` shows the first 20 with file, line, column, the source line, a
/// caret and a suggested fix, and counts the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteErrors {
    source_name: String,
    text: String,
    errors: Vec<SiteError>,
    is_complete: bool,
}

impl SiteErrors {
    pub(super) fn new(source_name: &str, text: &str, mut errors: Vec<SiteError>) -> Self {
        let is_complete = errors.len() < COLLECTED_MAX;
        errors.truncate(COLLECTED_MAX);
        errors.sort_by_key(|error| (error.span.start, error.span.end));
        // Remove duplicates: a mistake in an anchored value is reported once for every alias.
        errors.dedup();
        let source_name = Escaped(source_name).to_string();
        Self { source_name, text: text.to_owned(), errors, is_complete }
    }

    /// The errors, in source order.
    pub fn iter(&self) -> impl Iterator<Item = &SiteError> {
        self.errors.iter()
    }

    /// Number of errors, at least one.
    pub fn len(&self) -> usize {
        self.errors.len()
    }

    /// Always false: there is at least one error.
    pub fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// The name of the file.
    pub fn source_name(&self) -> &str {
        &self.source_name
    }

    /// Whether the whole text was read. Reading stops at 100,000 errors.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Displays the first `count` errors, and how many more there are.
    pub fn first(&self, count: usize) -> impl fmt::Display {
        fmt::from_fn(move |f| {
            for (index, error) in self.iter().take(count).enumerate() {
                if index > 0 {
                    writeln!(f)?;
                }
                self.show(f, error)?;
            }
            match (self.len().saturating_sub(count), self.is_complete) {
                (0, true) => Ok(()),
                (0, false) => writeln!(f, "\n(reading stopped early: there may be more)"),
                (rest, true) => writeln!(f, "\n(and {rest} more that are not listed)"),
                (rest, false) => writeln!(f, "\n(and at least {rest} more that are not listed)"),
            }
        })
    }

    fn show(&self, f: &mut fmt::Formatter<'_>, error: &SiteError) -> fmt::Result {
        let SiteError { line, column, span, code, message, help, other } = error;
        let text = &self.text;
        writeln!(f, "{}:{line}:{column}: {message} [{code}]", self.source_name)?;
        writeln!(f, "{}", Excerpt { text, span: span.clone(), line: *line })?;
        if let Some(OtherLocation { line, span, label, .. }) = other {
            writeln!(f, "{} {label}", Excerpt { text, span: span.clone(), line: *line })?;
        }
        writeln!(f, "  help: {help}")
    }
}

impl fmt::Display for SiteErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.first(SHOWN_MAX).fmt(f)
    }
}

impl std::error::Error for SiteErrors {}
