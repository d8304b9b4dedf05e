//! Diagnoses the cause of syntax errors where the parser reports only the symptom.

use granit_parser::{ErrorKind, ScanError, Span};

use super::{Location, builder};
use crate::site::error::SiteError;

pub(super) fn error(location: &Location, message: String, help: &str) -> Box<SiteError> {
    Box::new(SiteError::at(location, "syntax", message, help.to_owned()))
}

/// Converts a parser failure into a site error.
pub(super) fn explain(text: &str, failure: &ScanError) -> Box<SiteError> {
    let location = Location::of(text, &Span::empty(*failure.marker()));
    if let Some(stray) = find_stray(text, location.line) {
        return stray;
    }
    if let Some(key) = long_key(text, &location) {
        return builder::key_too_long(&location, key);
    }
    let help = match failure.kind() {
        ErrorKind::RecursionLimitExceeded => return builder::too_deep(&location),
        ErrorKind::UnknownAnchor => "define the anchor (&name) earlier in the same document",
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation
        | ErrorKind::TabInPlainScalar => "indent with spaces, not tabs",
        _ => {
            "a site file is YAML or JSON: check indentation, colons, quotes and brackets up to \
             this point"
        }
    };
    error(&location, failure.info(), help)
}

/// The block mapping key at `location`, if it is so long that the parser took it for a value.
fn long_key<'t>(text: &'t str, location: &Location) -> Option<&'t str> {
    let start = text.get(..location.span.start)?.rfind('\n').map_or(0, |at| at + 1);
    let (head, _) = text[start..].lines().next()?.split_once(':')?;
    let key = head.trim_start_matches([' ', '-']);
    let is_key = location.span.start <= start + head.len() && !key.starts_with(['[', '{']);
    (is_key && key.len() > builder::KEY_BYTES_MAX).then_some(key)
}

/// Content pasted by mistake, such as a `//` comment. YAML reads it as text, so parsing fails only later, or not at
/// all.
#[derive(Clone, Copy)]
pub(super) enum Stray {
    Comment,
    CodeFence,
    NoBreakSpace,
}

impl Stray {
    /// The stray content that `text` begins with, if any.
    fn opening(text: &str) -> Option<Self> {
        let openings = [
            ("//", Self::Comment),
            ("/*", Self::Comment),
            ("```", Self::CodeFence),
            ("\u{a0}", Self::NoBreakSpace),
        ];
        openings.into_iter().find(|(opening, _)| text.starts_with(opening)).map(|(_, stray)| stray)
    }

    /// The stray content in an unquoted key or list item, if any.
    pub(super) fn in_plain(text: &str) -> Option<Self> {
        Self::opening(text).or_else(|| text.contains('\u{a0}').then_some(Self::NoBreakSpace))
    }

    pub(super) fn error(self, location: &Location) -> Box<SiteError> {
        let (message, help) = match self {
            Self::Comment => (
                "JSON and YAML have no comments with // or /*",
                "remove the comment, or begin it with #",
            ),
            Self::CodeFence => ("this is a code fence of Markdown", "remove the lines with ```"),
            Self::NoBreakSpace => (
                "this is a no-break space (U+00A0), which YAML does not treat as a space",
                "replace each with an ordinary space; they come from web pages and word processors",
            ),
        };
        error(location, message.to_owned(), help)
    }
}

/// The error for the first stray content up to line `last`.
fn find_stray(text: &str, last: usize) -> Option<Box<SiteError>> {
    let mut offset = 0;
    for (line, number) in text.split_inclusive('\n').zip(1..=last) {
        if let Some((at, stray)) = stray_in(line) {
            let column = line[..at].chars().count() + 1;
            let span = offset + at..offset + line.trim_end().len().max(at);
            return Some(stray.error(&Location { line: number, column, span }));
        }
        offset += line.len();
    }
    None
}

/// The first stray content of a line outside quotes and YAML comments, with its offset. Slashes and backticks inside a
/// plain value, such as a URL, are text.
fn stray_in(line: &str) -> Option<(usize, Stray)> {
    let (mut quote, mut is_between_values) = (None, true);
    let mut chars = line.char_indices();
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (Some('"'), '\\') => _ = chars.next(),
            (Some(open), _) => quote = Some(open).filter(|open| *open != c),
            (None, '"' | '\'') => (quote, is_between_values) = (Some(c), true),
            (None, '#') => return None,
            (None, '\u{a0}') => return Some((at, Stray::NoBreakSpace)),
            (None, _) if c.is_whitespace() => {}
            (None, _) => {
                if let Some(stray) = Stray::opening(&line[at..]).filter(|_| is_between_values) {
                    return Some((at, stray));
                }
                is_between_values = matches!(c, ',' | '[' | ']' | '{' | '}' | '0'..='9');
            }
        }
    }
    None
}
