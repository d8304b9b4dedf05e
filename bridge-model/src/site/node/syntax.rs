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
    if let Some(stray) = find_stray(text, place.line) {
        return stray;
    }
    if let Some(key) = long_key(text, &place) {
        return builder::key_too_long(&place, key);
    }
    let help = match failure.kind() {
        ErrorKind::RecursionLimitExceeded => return builder::too_deep(&place),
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
    error(&place, failure.info(), help)
}

/// The key of a block mapping that `place` lies in, if it is so long that the parser took it for a value.
fn long_key<'t>(text: &'t str, place: &Place) -> Option<&'t str> {
    let start = text.get(..place.span.start)?.rfind('\n').map_or(0, |at| at + 1);
    let (head, _) = text[start..].lines().next()?.split_once(':')?;
    let key = head.trim_start_matches([' ', '-']);
    let is_key = place.span.start <= start + head.len() && !key.starts_with(['[', '{']);
    (is_key && key.len() > builder::KEY_BYTES_MAX).then_some(key)
}

/// What people paste into a file and YAML takes for text, so that it fails only further on, or not at all.
#[derive(Clone, Copy)]
pub(super) enum Stray {
    Comment,
    CodeFence,
    NoBreakSpace,
}

impl Stray {
    /// The one that `text` begins with.
    fn opening(text: &str) -> Option<Self> {
        let openings = [
            ("//", Self::Comment),
            ("/*", Self::Comment),
            ("```", Self::CodeFence),
            ("\u{a0}", Self::NoBreakSpace),
        ];
        openings.into_iter().find(|(opening, _)| text.starts_with(opening)).map(|(_, stray)| stray)
    }

    /// The one in a key or list item without quotes.
    pub(super) fn in_plain(text: &str) -> Option<Self> {
        Self::opening(text).or_else(|| text.contains('\u{a0}').then_some(Self::NoBreakSpace))
    }

    pub(super) fn error(self, place: &Place) -> Box<SiteError> {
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
        error(place, message.to_owned(), help)
    }
}

/// The error for the first stray up to line `last`.
fn find_stray(text: &str, last: usize) -> Option<Box<SiteError>> {
    let mut offset = 0;
    for (line, number) in text.split_inclusive('\n').zip(1..=last) {
        if let Some((at, stray)) = stray_in(line) {
            let column = line[..at].chars().count() + 1;
            let span = offset + at..offset + line.trim_end().len().max(at);
            return Some(stray.error(&Place { line: number, column, span }));
        }
        offset += line.len();
    }
    None
}

/// The first stray of a line outside quotes and YAML's comments, with its offset. In the middle of a plain
/// value, as in a URL, slashes and backticks are text.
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
