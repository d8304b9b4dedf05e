//! The width that text output has to fit, and wrapping of lines between words.

use std::fmt::Write as _;
use std::sync::OnceLock;

use ratatui::crossterm::terminal::window_size;
use ratatui::text::Span;

use super::Format;
use super::escape::without_colour;

/// Narrower terminals get text of this width.
const NARROWEST: usize = 40;

/// The width is process-wide, like the terminal, so that every table fits without its command passing it along.
static LIMIT: OnceLock<usize> = OnceLock::new();

/// Where a line may break, best first: between fields, between phrases, between any words, and within a list such as
/// `10,20,30`. Each rule is given the text before the break.
const BREAKS: [fn(&str) -> bool; 4] = [
    |before| before.ends_with("  "),
    ends_phrase,
    |before| before.ends_with(' '),
    |before| before.ends_with(','),
];

/// Takes the width from `SLUICE_WIDTH` or from the terminal. A pipe has none, and only `-o table` is fitted.
pub(crate) fn detect_width(format: Format, is_terminal: bool) {
    let given = std::env::var("SLUICE_WIDTH").ok().and_then(|text| text.trim().parse().ok());
    let of_terminal = || Some(usize::from(is_terminal.then(window_size)?.ok()?.columns));
    let width = given.or_else(of_terminal).filter(|width| *width > 0 && format == Format::Table);
    if let Some(width) = width {
        _ = LIMIT.set(width.max(NARROWEST));
    }
}

/// The number of columns that output has to fit, if it is limited.
pub(super) fn limit() -> Option<usize> {
    LIMIT.get().copied()
}

/// The number of terminal columns that `text` takes.
pub(super) fn columns(text: &str) -> usize {
    if text.contains('\u{1b}') {
        Span::raw(without_colour(text)).width()
    } else {
        Span::raw(text).width()
    }
}

/// Wraps the lines that are longer than `limit`. A word that is longer than a line, such as a token, stays whole.
pub(super) fn wrap(text: &str, limit: usize) -> String {
    let mut wrapper = Wrapper { text: String::new(), limit, indent: 0, column: 0 };
    for line in text.split_inclusive('\n') {
        (wrapper.indent, wrapper.column) = (hanging_indent(line).min(limit / 3), 0);
        wrapper.add(line, &BREAKS);
    }
    wrapper.text
}

/// Whether a blank ends `text` that is neither within a quoted command nor within a count such as `1 204 frames`.
fn ends_phrase(text: &str) -> bool {
    text.strip_suffix(' ').is_some_and(|text| {
        !text.ends_with(char::is_numeric) && text.matches('`').count().is_multiple_of(2)
    })
}

/// The indent of continuation lines: under the text that follows a mark (`!!`) or a label, or else a little deeper
/// than the first line.
fn hanging_indent(line: &str) -> usize {
    let line = without_colour(line);
    let text = line.trim_start_matches(' ');
    let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
    if rest.starts_with(' ') || !first.contains(char::is_alphanumeric) {
        line.len() - rest.trim_start_matches(' ').len()
    } else {
        line.len() - text.len() + 2
    }
}

struct Wrapper {
    text: String,
    limit: usize,
    indent: usize,
    /// The width of the unfinished line.
    column: usize,
}

impl Wrapper {
    /// Appends `piece`, which includes its trailing blanks. Splits it only if it does not fit a line of its own.
    fn add(&mut self, piece: &str, breaks: &[fn(&str) -> bool]) {
        let needed = columns(piece.trim_end());
        if self.column + needed > self.limit {
            if let [is_break, finer @ ..] = breaks
                && self.indent + needed > self.limit
            {
                let mut start = 0;
                for (at, c) in piece.char_indices() {
                    if !c.is_whitespace() && is_break(&piece[..at]) {
                        self.add(&piece[start..at], finer);
                        start = at;
                    }
                }
                self.add(&piece[start..], finer);
                return;
            }
            if self.column > self.indent {
                let indent = self.indent;
                self.text.truncate(self.text.trim_end_matches(' ').len());
                _ = write!(self.text, "\n{:indent$}", "");
                self.column = indent;
            }
        }
        self.text.push_str(piece);
        self.column += columns(piece);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Colour, Tone};
    use super::*;

    #[test]
    fn lines_break_between_words_and_hang_under_their_label() {
        for (line, expected) in [
            ("exactly twenty-four wide\n", "exactly twenty-four wide\n"),
            ("exactly twenty-five wide.\n", "exactly twenty-five\n  wide.\n"),
            ("  do  plug in the other cable\n", "  do  plug in the other\n      cable\n"),
            ("  !! t1: no carrier   for 9s\n", "  !! t1: no carrier\n     for 9s\n"),
            ("now run `sluice undrain a`\n", "now run\n  `sluice undrain a`\n"),
            ("the worker has sent 1 204\n", "the worker has sent\n  1 204\n"),
            ("100,200,300,400,500,600,700\n", "100,200,300,400,500,600,\n  700\n"),
            ("sluice1.aaaaaaaaaaaaaaaaaaaaaaaa\n", "sluice1.aaaaaaaaaaaaaaaaaaaaaaaa\n"),
            ("界界界界界界 界界界界界界\n", "界界界界界界\n  界界界界界界\n"),
        ] {
            assert_eq!(wrap(line, 24), expected);
        }
    }

    #[test]
    fn colour_takes_no_room() {
        let line = Colour::On.paint(Tone::Bad, "exactly twenty-four wide") + "\n";

        assert_eq!(wrap(&line, 24), line);
    }
}
