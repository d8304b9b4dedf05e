//! Undoes one level of the escapes of JSON, YAML and TOML, and remembers where each character came from.
//!
//! Strings are not parsed, because logs and broken files have unpaired quotes, and escapes outside any quotes.

use std::ops::Range;

/// Replaces each unescaped double quote, so that a value of the next level ends with its string.
pub(super) const BOUNDARY: char = '\0';

#[derive(Debug)]
pub(super) struct Unescaped {
    pub(super) text: String,
    /// For each byte of `text` and for its end, the offset in the source.
    offsets: Vec<usize>,
}

impl Unescaped {
    pub(super) fn new(source: &str) -> Self {
        let (mut text, mut offsets) = (String::new(), Vec::new());
        let mut at = 0;
        while let Some((c, len)) = first_char(&source[at..]) {
            text.push(c);
            offsets.resize(text.len(), at);
            at += len;
        }
        offsets.push(at);
        Self { text, offsets }
    }

    /// Returns the part of the source that became `range`. It never splits an escape.
    pub(super) fn source_of(&self, range: &Range<usize>) -> Range<usize> {
        self.offsets[range.start]..self.offsets[range.end]
    }
}

/// Decodes the first character, and returns it with its length in `source`.
fn first_char(source: &str) -> Option<(char, usize)> {
    let hexadecimal = |len: usize| {
        let code = u32::from_str_radix(source.get(2..len)?, 16).ok()?;
        Some((char::from_u32(code)?, len))
    };
    let escape = match source.as_bytes() {
        [b'"', ..] => Some((BOUNDARY, 1)),
        [b'\'', b'\'', ..] => Some(('\'', 2)),
        [b'\\', c @ (b'"' | b'\\'), ..] => Some((char::from(*c), 2)),
        [b'\\', b't', ..] => Some(('\t', 2)),
        [b'\\', b'n', ..] => Some(('\n', 2)),
        [b'\\', b'r', ..] => Some(('\r', 2)),
        [b'\\', b'x', ..] => hexadecimal(4),
        [b'\\', b'u', ..] => hexadecimal(6),
        _ => None,
    };
    escape.or_else(|| source.chars().next().map(|c| (c, c.len_utf8())))
}
