//! Syntax errors, told by their cause where the parser only names the symptom.

use granit_parser::{ErrorKind, ScanError, Span};

use super::{Place, builder};
use crate::site::error::SiteError;

pub(super) fn error(place: &Place, message: String, help: &str) -> Box<SiteError> {
    Box::new(SiteError::at(place, "syntax", message, help.to_owned()))
}

/// The error for what the parser could not read.
pub(super) fn explain(text: &str, failure: &ScanError) -> Box<SiteError> {
    let place = Place::of(text, &Span::empty(*failure.marker()));
    if let Some(comment) = find_foreign_comment(text, place.line) {
        return foreign_comment(&comment);
    }
    let help = match failure.kind() {
        ErrorKind::RecursionLimitExceeded => return builder::too_deep(&place),
        ErrorKind::UnknownAnchor => "define the anchor (&name) earlier in the same document",
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation
        | ErrorKind::TabInPlainScalar => "indent with spaces, not tabs",
        _ => {
            "a site file is YAML or JSON: check indentation, colons, quotes and brackets up to this \
             place"
        }
    };
    error(&place, failure.info(), help)
}

/// Whether `text` begins like a comment of JavaScript.
pub(super) fn opens_comment(text: &str) -> bool {
    text.starts_with("//") || text.starts_with("/*")
}

pub(super) fn foreign_comment(place: &Place) -> Box<SiteError> {
    let message = "JSON and YAML have no comments with // or /*".to_owned();
    error(place, message, "remove the comment, or begin it with #")
}

/// The first such comment up to line `last`. YAML takes it for text, and fails only further on.
fn find_foreign_comment(text: &str, last: usize) -> Option<Place> {
    let mut offset = 0;
    for (line, number) in text.split_inclusive('\n').zip(1..=last) {
        if let Some(at) = comment_in(line) {
            let column = line[..at].chars().count() + 1;
            return Some(Place {
                line: number,
                column,
                span: offset + at..offset + line.trim_end().len(),
            });
        }
        offset += line.len();
    }
    None
}

/// Where a comment begins in a line: outside quotes, and after nothing or after a value of JSON.
fn comment_in(line: &str) -> Option<usize> {
    let (mut quote, mut may_begin) = (None, true);
    let mut chars = line.char_indices();
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (Some('"'), '\\') => _ = chars.next(),
            (Some(open), _) => quote = Some(open).filter(|open| *open != c),
            (None, '"' | '\'') => (quote, may_begin) = (Some(c), true),
            (None, '#') => return None,
            (None, '/') if may_begin && opens_comment(&line[at..]) => return Some(at),
            (None, _) if c.is_whitespace() => {}
            (None, _) => may_begin = matches!(c, ',' | '[' | ']' | '{' | '}' | '0'..='9'),
        }
    }
    None
}
