//! Handling of user-supplied text: decodes it from a file, parses values in their usual spellings, and escapes it for
//! safe display on a terminal or in a log.
#![forbid(unsafe_code)]

mod bit_rate;
mod decode;
mod duration;
mod excerpt;
mod hex;
mod spelling;

use std::fmt::{self, Write as _};

pub use bit_rate::{BitRate, InvalidBitRate};
pub use decode::{NotText, decode};
pub use duration::{BareNumber, InvalidDuration, Readable, parse_duration};
pub use excerpt::Excerpt;
pub use hex::{InvalidHex, parse_hex};
pub use spelling::{Decimal, is_keyword, parse_bool, parse_number};

/// Maximum number of characters of one value that a message quotes. Every valid name fits.
const QUOTE_CHARS_MAX: usize = 80;

/// Displays text on one line, with control characters, line breaks, direction overrides and invisible
/// characters written as escapes (`\n`, `\u{202e}`).
///
/// Backslashes stay as they are, so escaping twice changes nothing. Width and alignment are honoured.
#[derive(Clone, Copy, Debug)]
pub struct Escaped<'a>(pub &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.contains(needs_escape) {
            return f.pad(self.0);
        }
        let mut escaped = String::with_capacity(self.0.len());
        for c in self.0.chars() {
            if needs_escape(c) {
                escaped.extend(c.escape_default());
            } else {
                escaped.push(c);
            }
        }
        f.pad(&escaped)
    }
}

/// Escapes text as [`Escaped`] does, but keeps its line feeds and tabs.
#[must_use]
pub fn escape_lines(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        if needs_escape(c) && !matches!(c, '\n' | '\t') {
            safe.extend(c.escape_default());
        } else {
            safe.push(c);
        }
    }
    safe
}

/// Writes the characters that [`Escaped`] replaces as JSON's own escapes. Apart from line feeds they occur only inside
/// strings, so the value of the document is unchanged.
#[must_use]
pub fn escape_json(document: &str) -> String {
    let mut safe = String::with_capacity(document.len());
    for c in document.chars() {
        if c != '\n' && needs_escape_in_document(c) {
            for unit in c.encode_utf16(&mut [0; 2]) {
                _ = write!(safe, "\\u{unit:04x}");
            }
        } else {
            safe.push(c);
        }
    }
    safe
}

/// Whether JSON or YAML must escape `c`. YAML, which also reads JSON, forbids U+FFFE and U+FFFF in a file.
pub fn needs_escape_in_document(c: char) -> bool {
    needs_escape(c) || matches!(c, '\u{fffe}' | '\u{ffff}')
}

/// Whether [`Escaped`] replaces `c`. The joiners U+200C and U+200D stay: Persian and emoji need them.
pub fn needs_escape(c: char) -> bool {
    c.is_control()
        || matches!(c,
            // Direction marks, embeddings, overrides and isolates.
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
            // Line and paragraph separators.
            | '\u{2028}' | '\u{2029}'
            // Characters without width.
            | '\u{ad}' | '\u{180e}' | '\u{200b}' | '\u{2060}'..='\u{2064}' | '\u{206a}'..='\u{206f}'
            | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

/// Displays a value in double quotes for a message: escaped, and cut after 80 characters with its size
/// stated.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = head(self.0);
        write!(f, "{head:?}")?;
        note_cut(f, head, self.0)
    }
}

/// Like [`Quoted`], without the quotes.
#[derive(Clone, Copy, Debug)]
pub struct Shortened<'a>(pub &'a str);

impl fmt::Display for Shortened<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = head(self.0);
        write!(f, "{}", Escaped(head))?;
        note_cut(f, head, self.0)
    }
}

/// Returns `message` with each overlong word, such as quoted user input, truncated.
#[must_use]
pub fn cut_long_words(message: &str) -> String {
    /// Maximum length of a word, longer than any name, usual path or excerpt of a line.
    const WORD_CHARS_MAX: usize = 512;

    let mut shown = String::new();
    for piece in message.split_inclusive([' ', '\n']) {
        let word = piece.trim_end_matches([' ', '\n', ':']);
        if word.chars().count() > WORD_CHARS_MAX {
            shown.extend([&Shortened(word).to_string(), &piece[word.len()..]]);
        } else {
            shown.push_str(piece);
        }
    }
    shown
}

fn head(text: &str) -> &str {
    text.char_indices().nth(QUOTE_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

fn note_cut(f: &mut fmt::Formatter<'_>, head: &str, whole: &str) -> fmt::Result {
    if head.len() < whole.len() {
        write!(f, "... ({} bytes)", whole.len())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_and_invisible_characters_are_escaped() {
        let table = [
            ("k\u{1b}[31m\nx", r"k\u{1b}[31m\nx"),
            ("a\r\tb\u{7f}\u{9b}", r"a\r\tb\u{7f}\u{9b}"),
            ("web\u{202e}bd\u{2028}\u{200b}", r"web\u{202e}bd\u{2028}\u{200b}"),
            (r#"Zürich 東京 "rack" C:\x"#, r#"Zürich 東京 "rack" C:\x"#),
        ];
        for (text, shown) in table {
            assert_eq!(Escaped(text).to_string(), shown);
            assert_eq!(Escaped(shown).to_string(), shown);
        }
        assert_eq!(format!("{:5}|", Escaped("a\n")), r"a\n  |");
    }

    #[test]
    fn multi_line_text_keeps_its_layout() {
        assert_eq!(escape_lines("a\u{202e}\n\tb\r"), "a\\u{202e}\n\tb\\r");
    }

    #[test]
    fn quoted_output_escapes_every_character_that_needs_escaping() {
        for c in ('\0'..='\u{e007f}').filter(|c| needs_escape(*c)) {
            assert!(Quoted(&format!("a{c}")).to_string().is_ascii(), "{c:?}");
        }
    }

    #[test]
    fn a_long_value_is_cut_and_its_size_stated() {
        let head = "é".repeat(QUOTE_CHARS_MAX);
        assert_eq!(Quoted(&head).to_string(), format!("\"{head}\""));
        let long = format!("{head}é");
        assert_eq!(Quoted(&long).to_string(), format!("\"{head}\"... (162 bytes)"));
        assert_eq!(Shortened(&long).to_string(), format!("{head}... (162 bytes)"));
    }
}
