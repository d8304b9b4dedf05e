//! Escapes terminal control characters in text that came from a user, a neighbour or a file.

use bridge_model::text::{Escaped, needs_escape, needs_escape_in_document};

use super::Colour;

/// The sequences that [`Colour::paint`] writes.
const OWN_SEQUENCES: [&str; 4] = ["\u{1b}[0m", "\u{1b}[31m", "\u{1b}[32m", "\u{1b}[33m"];

/// Escapes control characters, except line breaks, tabs and the CLI's own colour sequences.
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

/// Removes the CLI's own colour sequences.
pub(super) fn without_colour(text: &str) -> String {
    OWN_SEQUENCES.iter().fold(text.to_owned(), |text, sequence| text.replace(sequence, ""))
}

/// Escapes multi-line text and indents its continuation lines, so that they cannot be mistaken for the CLI's own
/// output.
pub(crate) fn indented(text: &str, columns: usize) -> String {
    let lines: Vec<String> = text.lines().map(|line| Escaped(line).to_string()).collect();
    lines.join(&format!("\n{:columns$}", ""))
}

/// Whether JSON or YAML holds a character that a terminal would act on, or that YAML forbids.
pub(super) fn is_unsafe(document: &str) -> bool {
    document.contains(|c| c != '\n' && needs_escape_in_document(c))
}
