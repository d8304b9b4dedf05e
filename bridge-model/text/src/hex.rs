//! Parses hexadecimal bytes in the formats that tools print.

use crate::Quoted;

/// The text is not valid hexadecimal bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidHex {
    /// The text has no digits.
    #[error("there are no bytes: expected hexadecimal such as ffffffffffff 525400000001 0806")]
    Empty,
    /// A word has a non-hexadecimal character, or an odd number of digits.
    #[error("{} is not hexadecimal: expected two digits for each byte", Quoted(.0))]
    Word(String),
}

/// Reads `ffff0806`, `ff ff 08 06`, `ff:ff:08:06`, `0xff, 0xff`, `\xff\xff`, and the lines of `tcpdump -xx`, whose
/// offsets (`0x0010:`) are skipped.
pub fn parse_hex(text: &str) -> Result<Vec<u8>, InvalidHex> {
    let words = text.split(|c: char| c.is_whitespace() || c == ',');
    let is_offset = |word: &str| word.starts_with("0x") && word.ends_with(':');
    let mut bytes = Vec::new();
    for word in words.filter(|word| !is_offset(word)) {
        let bare = word.strip_prefix("0x").unwrap_or(word).replace("\\x", ":");
        for group in bare.split([':', '-', '.']) {
            for pair in group.as_bytes().chunks(2) {
                bytes.push(byte(pair).ok_or_else(|| InvalidHex::Word(word.to_owned()))?);
            }
        }
    }
    if bytes.is_empty() { Err(InvalidHex::Empty) } else { Ok(bytes) }
}

fn byte(pair: &[u8]) -> Option<u8> {
    let &[high, low] = pair else { return None };
    let digit = |digit: u8| char::from(digit).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_hex_dump_formats_are_parsed() {
        for text in [
            "ff0a0806",
            " FF 0A 08 06\n",
            "ff:0a:08:06",
            "ff0a.0806",
            "0xff0a0806",
            "0xff, 0x0a, 0x08, 0x06",
            r"\xff\x0a\x08\x06",
            "\t0x0000:  ff0a\n\t0x0002:  0806",
        ] {
            assert_eq!(parse_hex(text), Ok(vec![0xff, 0x0a, 8, 6]), "{text}");
        }
    }

    #[test]
    fn hex_error_names_the_invalid_word() {
        for word in ["fff", "f:f", "fg", "+f", "ä"] {
            assert_eq!(parse_hex(&format!("00 {word}")), Err(InvalidHex::Word(word.to_owned())));
        }
        assert_eq!(parse_hex(" 0x0000: "), Err(InvalidHex::Empty));
    }
}
