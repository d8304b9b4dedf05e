//! The last step before a terminal: whatever a user, a neighbour or a file supplied stays text.

use std::fmt::Write as _;

use bridge_model::text::{Escaped, needs_escape};

use super::Colour;

/// The sequences that [`Colour::paint`] writes.
const OWN_SEQUENCES: [&str; 4] = ["\u{1b}[0m", "\u{1b}[31m", "\u{1b}[32m", "\u{1b}[33m"];

/// Lines for a terminal. Line breaks, tabs and our own colours stay; everything else that a terminal
/// would act on is written as an escape.
pub(crate) fn lines(text: &str, colour: Colour) -> String {
    let mut safe = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let is_colour =
            || colour == Colour::On && OWN_SEQUENCES.iter().any(|own| text[at..].starts_with(own));
        if !needs_escape(c) || c == '\n' || c == '\t' || is_colour() {
            safe.push(c);
        } else {
            safe.extend(c.escape_default());
        }
    }
    safe
}

/// A text that may have several lines, with the later ones indented so that none can pass for a line
/// of ours.
pub(crate) fn indented(text: &str, columns: usize) -> String {
    let lines: Vec<String> = text.lines().map(|line| Escaped(line).to_string()).collect();
    lines.join(&format!("\n{:columns$}", ""))
}

/// Whether JSON or YAML holds a character that a terminal would act on.
pub(super) fn is_unsafe(document: &str) -> bool {
    document.contains(|c| c != '\n' && needs_escape(c))
}

/// The same JSON value, with those characters as `\u` escapes. They can occur only inside strings.
pub(crate) fn json(document: &str) -> String {
    let mut safe = String::with_capacity(document.len());
    for c in document.chars() {
        if c != '\n' && needs_escape(c) {
            for unit in c.encode_utf16(&mut [0; 2]) {
                _ = write!(safe, "\\u{unit:04x}");
            }
        } else {
            safe.push(c);
        }
    }
    safe
}
