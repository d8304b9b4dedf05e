//! Errors in a node file, with their locations.

use std::fmt;
use std::ops::Range;

use bridge_model::text::{Escaped, Excerpt};

/// One error in a node file.
///
/// Displayed as `file:line:column: message`, then the source line with the location marked, then the help.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeError {
    /// The file's name as the caller gave it.
    pub source_name: String,
    /// Line number, starting at 1.
    pub line: usize,
    /// Column in characters, starting at 1.
    pub column: usize,
    /// Byte range in the text.
    pub span: Range<usize>,
    /// The source line, with the location marked below it.
    pub excerpt: String,
    /// Description of the error, naming the key and the value.
    pub message: String,
    /// Suggested correction.
    pub help: String,
}

impl NodeError {
    pub(super) fn new(
        source_name: &str,
        text: &str,
        span: Range<usize>,
        message: &str,
        help: &str,
    ) -> Self {
        let before = &text[..text.floor_char_boundary(span.start)];
        let line = before.matches('\n').count() + 1;
        Self {
            source_name: Escaped(source_name).to_string(),
            line,
            column: before.chars().rev().take_while(|c| *c != '\n').count() + 1,
            excerpt: Excerpt { text, span: span.clone(), line }.to_string(),
            span,
            message: Escaped(message).to_string(),
            help: Escaped(help).to_string(),
        }
    }
}

impl fmt::Display for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source_name, line, column, excerpt, message, help, .. } = self;
        writeln!(f, "{source_name}:{line}:{column}: {message}\n{excerpt}")?;
        write!(f, "{:gutter$} = help: {help}", "", gutter = line.to_string().len())
    }
}

/// The first errors of a node file, in the order of the text, and how many more there are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeErrors {
    pub(super) listed: Vec<NodeError>,
    pub(super) unlisted: usize,
}

impl NodeErrors {
    /// Iterates over the listed errors.
    pub fn iter(&self) -> std::slice::Iter<'_, NodeError> {
        self.listed.iter()
    }
}

impl<'a> IntoIterator for &'a NodeErrors {
    type Item = &'a NodeError;
    type IntoIter = std::slice::Iter<'a, NodeError>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl fmt::Display for NodeErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.iter().enumerate() {
            if index > 0 {
                f.write_str("\n\n")?;
            }
            error.fmt(f)?;
        }
        if self.unlisted > 0 {
            write!(f, "\n\n(and {} more that are not listed)", self.unlisted)?;
        }
        Ok(())
    }
}

impl std::error::Error for NodeErrors {}
