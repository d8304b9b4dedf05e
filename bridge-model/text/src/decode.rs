//! Decodes the bytes of a file as Unicode text.

/// The bytes are not text in a Unicode encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding} (at byte {offset}): save the file as UTF-8")]
pub struct NotText {
    /// The encoding that the first bytes indicate.
    pub encoding: &'static str,
    /// The line of the first invalid byte, from 1.
    pub line: usize,
    /// The offset of the first invalid byte in the file, from 0.
    pub offset: usize,
}

/// The text of a file in UTF-8, UTF-16 or UTF-32, without byte order marks. Line ends stay as they are.
///
/// Without a mark, the zero bytes of the first character give the encoding (YAML 1.2.2, section 5.2).
/// Legacy code pages are not guessed.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let mut text = match bytes {
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, 1..=0x7f, ..] => utf32(bytes, u32::from_be_bytes),
        [0xff, 0xfe, 0, 0, ..] | [1..=0x7f, 0, 0, 0, ..] => utf32(bytes, u32::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes),
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => utf16(bytes, u16::from_le_bytes),
        _ => utf8(bytes),
    }?;
    let marks = text.len() - text.trim_start_matches('\u{feff}').len();
    text.drain(..marks);
    // Files that were joined with `cat` keep their marks.
    Ok(if text.contains("\n\u{feff}") { text.replace("\n\u{feff}", "\n") } else { text })
}

fn utf8(bytes: &[u8]) -> Result<String, NotText> {
    let Some(chunk) = bytes.utf8_chunks().next() else { return Ok(String::new()) };
    if chunk.invalid().is_empty() {
        Ok(chunk.valid().to_owned())
    } else {
        Err(invalid_after(chunk.valid(), "UTF-8", chunk.valid().len()))
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
    let read = 2 * text.encode_utf16().count();
    if read == bytes.len() { Ok(text) } else { Err(invalid_after(&text, "UTF-16", read)) }
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Result<String, NotText> {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    let text: String = units.map_while(char::from_u32).collect();
    let read = 4 * text.chars().count();
    if read == bytes.len() { Ok(text) } else { Err(invalid_after(&text, "UTF-32", read)) }
}

fn invalid_after(valid: &str, encoding: &'static str, offset: usize) -> NotText {
    NotText { encoding, line: valid.matches('\n').count() + 1, offset }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unicode_encoding_decodes_with_or_without_a_byte_order_mark() {
        let text = "# Zürich 🙂\r\nbridges: []\n";
        for written in [text.to_owned(), format!("\u{feff}{text}")] {
            let encoded: [Vec<u8>; 5] = [
                written.bytes().collect(),
                written.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                written.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                written.chars().flat_map(|c| u32::from(c).to_le_bytes()).collect(),
                written.chars().flat_map(|c| u32::from(c).to_be_bytes()).collect(),
            ];
            for bytes in encoded {
                assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
            }
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn joined_files_lose_each_byte_order_mark() {
        let joined = "\u{feff}a: 1\n\u{feff}---\nb: 2\n";
        assert_eq!(decode(joined.as_bytes()).as_deref(), Ok("a: 1\n---\nb: 2\n"));
    }

    #[test]
    fn decode_error_gives_line_and_offset_of_the_first_invalid_byte() {
        let table: [(&[u8], _, _, _); 4] = [
            (b"a: 1\n# Z\xfcrich\n", "UTF-8", 2, 8),
            (b"\xff\xfea\0\n\0b", "UTF-16", 2, 6),
            (b"\xff\xfea\0\x00\xd8b\0", "UTF-16", 1, 4),
            (b"a\0\0\0\xff\xff\xff\xff", "UTF-32", 1, 4),
        ];
        for (bytes, encoding, line, offset) in table {
            assert_eq!(decode(bytes), Err(NotText { encoding, line, offset }));
        }
    }
}
