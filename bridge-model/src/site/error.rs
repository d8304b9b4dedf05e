//! Errors in a site file, shown with the line they are about.

use std::fmt;
use std::ops::Range;

use super::node::Place;
use crate::text::{Escaped, Excerpt, needs_escape};
use crate::topology::Topology;

/// Reading stops at this many errors.
pub(super) const COLLECTED_MAX: usize = Topology::ERRORS_MAX;
/// How many errors the display shows. The rest are counted.
const SHOWN_MAX: usize = 20;

/// A second place in the file that an error is about: where the other object stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherPlace {
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// Octets of the text.
    pub span: Range<usize>,
    /// What is there.
    pub label: String,
}

/// One error in a site file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteError {
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// The octets of the text that are at fault.
    pub span: Range<usize>,
    /// A stable name for the kind of error.
    pub code: &'static str,
    /// What is wrong: the object, the value, the other object.
    pub message: String,
    /// What to do about it.
    pub help: String,
    /// The other object, if it stands in the same file.
    pub other: Option<OtherPlace>,
}

impl SiteError {
    pub(super) fn at(place: &Place, code: &'static str, message: String, help: String) -> Self {
        let Place { line, column, span } = place.clone();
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

/// Messages repeat keys and values of the file, which may hold anything.
fn escaped(text: String) -> String {
    if text.contains(needs_escape) { Escaped(&text).to_string() } else { text }
}

/// All errors of a site file, in the order of their places. Its display shows the first 20 with
/// file, line, column, the line itself, a caret and what to do, and counts the rest.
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
        // A mistake in an anchored value is found once for every alias.
        errors.dedup();
        let source_name = Escaped(source_name).to_string();
        Self { source_name, text: text.to_owned(), errors, is_complete }
    }

    /// The errors, in the order of their places.
    pub fn iter(&self) -> impl Iterator<Item = &SiteError> {
        self.errors.iter()
    }

    /// How many there are: at least one.
    pub fn len(&self) -> usize {
        self.errors.len()
    }

    /// Whether there is none, which does not happen.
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
        if let Some(OtherPlace { line, span, label, .. }) = other {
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
