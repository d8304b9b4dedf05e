//! The line of a file that an error is about, with the fault marked.

use std::fmt;
use std::ops::Range;

use super::Escaped;

/// Maximum number of characters shown of a line.
const WINDOW_CHARS: usize = 160;
/// The number of characters shown before the fault when a line is truncated.
const LEAD_CHARS: usize = 60;
const CUT: &str = "...";

/// Displays two lines: the source line after its number, and carets below the fault.
///
/// A long line is cut to a window around the fault, so the cost does not depend on the size of the text.
#[derive(Clone, Debug)]
pub struct Excerpt<'a> {
    /// The whole text.
    pub text: &'a str,
    /// The byte range of the fault.
    pub span: Range<usize>,
    /// The number of the line in which the fault begins.
    pub line: usize,
}

impl fmt::Display for Excerpt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (before, after) = self.text.split_at(self.text.floor_char_boundary(self.span.start));
        let in_line = |c: &char| !matches!(c, '\n' | '\r');
        let mut before: Vec<char> =
            before.chars().rev().take_while(in_line).take(WINDOW_CHARS + 1).collect();
        let mut after: Vec<char> =
            after.chars().take_while(in_line).take(WINDOW_CHARS + 1).collect();
        let lead = LEAD_CHARS.max(WINDOW_CHARS.saturating_sub(after.len()));
        let opening = cut(&mut before, lead);
        let closing = cut(&mut after, WINDOW_CHARS - before.len());

        let before = visible(before.into_iter().rev());
        let after: String = after.into_iter().collect();
        let (marked, rest) = after.split_at(after.floor_char_boundary(self.span.len()));
        let (marked, rest) = (visible(marked.chars()), visible(rest.chars()));
        let number = self.line.to_string();
        writeln!(f, "{number} | {opening}{before}{marked}{rest}{closing}")?;

        // Keep tabs, so that the carets line up at any tab width.
        let blank = |c| if c == '\t' { '\t' } else { ' ' };
        let indent: String = opening.chars().chain(before.chars()).map(blank).collect();
        let carets = "^".repeat(marked.chars().count().max(1));
        write!(f, "{:gutter$} | {indent}{carets}", "", gutter = number.len())
    }
}

/// Truncates `chars` to `limit`, and returns the ellipsis to show, if any.
fn cut(chars: &mut Vec<char>, limit: usize) -> &'static str {
    let mark = if chars.len() > limit { CUT } else { "" };
    chars.truncate(limit);
    mark
}

/// Escapes control and invisible characters, except tabs.
fn visible(chars: impl Iterator<Item = char>) -> String {
    let text: String = chars.collect();
    text.split('\t').map(|part| Escaped(part).to_string()).collect::<Vec<_>>().join("\t")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(text: &str, fault: &str) -> String {
        let start = text.find(fault).unwrap();
        Excerpt { text, span: start..start + fault.len(), line: 12 }.to_string()
    }

    #[test]
    fn a_short_line_is_shown_whole_and_escaped() {
        assert_eq!(marked("a\r\n\té: bad # x\r\nb", "bad"), "12 | \té: bad # x\n   | \t   ^^^");
        assert_eq!(marked("\u{1b} bad\nmore", "bad\nmore"), "12 | \\u{1b} bad\n   |        ^^^");
    }

    #[test]
    fn a_long_line_is_cut_to_a_window_around_the_fault() {
        let text = format!("{}bad{}", "é".repeat(100_000), "z".repeat(100_000));
        let (lead, rest) = ("é".repeat(LEAD_CHARS), "z".repeat(WINDOW_CHARS - LEAD_CHARS - 3));
        let indent = " ".repeat(LEAD_CHARS + CUT.len());
        assert_eq!(marked(&text, "bad"), format!("12 | ...{lead}bad{rest}...\n   | {indent}^^^"));
    }
}
