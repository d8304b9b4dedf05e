//! Redacts text that looks like a secret, erring on the side of removing too much.
//!
//! Most parts of a bundle are already serialised, and the history twice. Their escapes are undone level by level, so
//! that each value is searched as its author wrote it. The secret is then cut from the original text, which keeps its
//! layout and comments.

mod unescape;

use std::ops::Range;

use self::unescape::{BOUNDARY, Unescaped};

const MARK: &str = "[redacted]";

/// Prefixes of API tokens and join tokens.
const TOKEN_PREFIXES: [&str; 2] = ["sluice-api1.", "sluice1."];
/// Minimum length of a token after its prefix, so that a host name such as `sluice1.example.com` does not match.
const TOKEN_LEN_MIN: usize = 24;
/// Keys whose value, after `=` or `:`, is a secret.
const SECRET_WORDS: [&str; 6] = ["password", "passwd", "passphrase", "secret", "api_key", "apikey"];
/// Prefixes that are directly followed by a secret.
const SECRET_LEADS: [&str; 2] = ["bearer ", "token="];
/// Parts of the keywords that a secret follows in FRR's configuration, such as `area-password` or `key-string`.
const FRR_KEYWORDS: [&str; 4] = ["password", "key", "secret", "authentication"];
/// Maximum levels of escaping that are undone.
const LEVELS_MAX: usize = 4;

const PEM_BEGIN: &str = "-----begin";
const PEM_END: &str = "-----end";
/// Bytes redacted next to an unmatched PEM BEGIN or END line; more than the length of any key.
const PEM_LEN_MAX: usize = 16 << 10;

/// Text with its secrets removed.
#[derive(Debug)]
pub(super) struct Redacted {
    pub(super) text: String,
    /// Number of secrets removed.
    pub(super) count: usize,
}

pub(super) fn secrets(text: &str) -> Redacted {
    // ASCII lowercasing preserves the byte offsets of `text`.
    let lower = text.to_ascii_lowercase();
    let mut found = pem_blocks(&lower);
    found.extend(marked_values(&lower));
    let mut start = 0;
    for line in lower.split_inclusive('\n') {
        let hidden = escaped_values(line, LEVELS_MAX);
        found.extend(hidden.into_iter().map(|range| start + range.start..start + range.end));
        start += line.len();
    }
    found.sort_by_key(|range| range.start);
    let mut redacted = Redacted { text: String::with_capacity(text.len()), count: 0 };
    let mut done = 0;
    for range in found {
        if range.start >= done {
            redacted.text.push_str(&text[done..range.start]);
            redacted.text.push_str(MARK);
            redacted.count += 1;
        }
        done = done.max(range.end);
    }
    redacted.text.push_str(&text[done..]);
    redacted
}

/// Cuts each line of FRR's output after its first keyword for a secret. FRR separates the two by a space alone, and may
/// put other words between them.
pub(super) fn frr_secrets(text: &str) -> Redacted {
    let mut redacted = Redacted { text: String::with_capacity(text.len()), count: 0 };
    for line in text.lines() {
        let lower = line.to_ascii_lowercase();
        let keyword = FRR_KEYWORDS.iter().filter_map(|word| lower.find(word)).min();
        match keyword.and_then(|at| Some(at + line[at..].find(' ')?)) {
            Some(end) => {
                redacted.text.extend([&line[..=end], MARK]);
                redacted.count += 1;
            }
            None => redacted.text.push_str(line),
        }
        redacted.text.push('\n');
    }
    redacted
}

/// Finds tokens, and the values behind a secret's key or lead.
fn marked_values(text: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    for prefix in TOKEN_PREFIXES {
        let is_base64 = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let token =
            |rest: &str| Some(0..run_len(rest, is_base64)).filter(|run| run.len() >= TOKEN_LEN_MIN);
        found.extend(after(text, prefix, token));
    }
    for lead in SECRET_LEADS {
        found.extend(after(text, lead, |rest| Some(value(rest))));
    }
    for word in SECRET_WORDS {
        found.extend(after(text, word, assigned));
    }
    found
}

/// Finds the values that appear in `line` as up to `levels` levels of escaping are undone.
fn escaped_values(line: &str, levels: usize) -> Vec<Range<usize>> {
    let is_escaped = line.contains('\\') || line.contains("''");
    let mut markers = SECRET_WORDS.iter().chain(&SECRET_LEADS);
    if levels == 0 || !is_escaped || !markers.any(|marker| line.contains(marker)) {
        return Vec::new();
    }
    let inner = Unescaped::new(line);
    let mut found = marked_values(&inner.text);
    found.extend(escaped_values(&inner.text, levels - 1));
    found.iter().map(|range| inner.source_of(range)).collect()
}

/// Returns the ranges that `secret` matches after each occurrence of `word`.
fn after(
    text: &str,
    word: &str,
    secret: impl Fn(&str) -> Option<Range<usize>>,
) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    for (at, _) in text.match_indices(word) {
        let start = at + word.len();
        if found.last().is_none_or(|last| last.end < start)
            && let Some(range) = secret(&text[start..]).filter(|range| !range.is_empty())
        {
            found.push(start + range.start..start + range.end);
        }
    }
    found
}

fn run_len(text: &str, belongs: impl Fn(char) -> bool) -> usize {
    text.find(|c| !belongs(c)).unwrap_or(text.len())
}

/// Returns the range of the value if `text`, which follows a key, has the form `= value` or `": "value"`. As in YAML,
/// the value may be on the next line.
fn assigned(text: &str) -> Option<Range<usize>> {
    let rest = text.trim_start_matches(['"', '\'', ' ', '\t']).strip_prefix(['=', ':'])?;
    let rest = rest.trim_start();
    let block = rest.strip_prefix(['|', '>']).map(|rest| rest.trim_start_matches(['-', '+']));
    let rest = block.filter(|rest| rest.starts_with(char::is_whitespace)).unwrap_or(rest);
    let rest = rest.trim_start();
    let (start, value) = (text.len() - rest.len(), value(rest));
    Some(start + value.start..start + value.end)
}

/// Returns the range of the quoted string or first word at the start of `text`. The quotes are excluded, so redacted
/// JSON stays valid.
fn value(text: &str) -> Range<usize> {
    if ["\\\"", "\\\\", "\\t"].iter().any(|escape| text.starts_with(escape)) {
        // The next level shows where this value begins.
        return 0..0;
    }
    let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        return 0..word_len(text);
    };
    let start = quote.len_utf8();
    let rest = &text[start..];
    // A quote that closes a JSON string opens no value.
    let is_end = quote == '"' && (rest.starts_with(",\"") || rest.starts_with(":\""));
    let unclosed = || if is_delimiter(rest) { 0 } else { word_len(rest) };
    let len = if is_end { 0 } else { closing(rest, quote).unwrap_or_else(unclosed) };
    start..start + len
}

/// Returns the length of the first word. It includes escapes and quotes, except a quote that ends the enclosing string.
fn word_len(text: &str) -> usize {
    let mut is_escaped = false;
    for (at, c) in text.char_indices() {
        let ends_string = c == '"' && !is_escaped && is_delimiter(&text[at + 1..]);
        if c.is_whitespace() || c == BOUNDARY || ends_string {
            return at;
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    text.len()
}

/// Whether `text` starts with something that can follow a string in JSON or YAML.
fn is_delimiter(text: &str) -> bool {
    text.chars().next().is_none_or(|c| c.is_whitespace() || c == BOUNDARY || ",:]}".contains(c))
}

/// Returns the offset of the first unescaped `quote` within the line and the enclosing string.
fn closing(text: &str, quote: char) -> Option<usize> {
    let mut chars = text.char_indices().take_while(|(_, c)| !matches!(*c, '\n' | BOUNDARY));
    while let Some((at, c)) = chars.next() {
        if c == quote {
            return Some(at);
        }
        if c == '\\' {
            chars.next();
        }
    }
    None
}

/// Finds all PEM blocks regardless of label, because YAML may fold the label and truncation may leave half a block.
fn pem_blocks(text: &str) -> Vec<Range<usize>> {
    let mut blocks = Vec::new();
    let mut done = 0;
    for (end, _) in text.match_indices(PEM_END) {
        let begin = text[done..end].find(PEM_BEGIN).map(|at| done + at);
        let start =
            begin.unwrap_or_else(|| text.floor_char_boundary(end.saturating_sub(PEM_LEN_MAX)));
        done = end + PEM_END.len();
        let label = run_len(&text[done..], |c| c.is_ascii_alphanumeric() || c == ' ');
        let dashes = run_len(&text[done + label..], |c| c == '-');
        blocks.push(start..done + label + dashes);
    }
    let unfinished = text[done..].match_indices(PEM_BEGIN).map(|(at, _)| done + at);
    blocks.extend(unfinished.map(|at| at..text.ceil_char_boundary(at + PEM_LEN_MAX)));
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redacts_secrets_and_keeps_surrounding_text() {
        for (text, expected) in [
            ("join sluice1.AbC-_9AbC-_9AbC-_9AbC-_9 now", "join sluice1.[redacted] now"),
            (
                r#"{"a": "sluice-api1.AbCdAbCdAbCdAbCdAbCdAbCd"}"#,
                r#"{"a": "sluice-api1.[redacted]"}"#,
            ),
            ("Authorization: Bearer eyJ.x=\nnext", "Authorization: Bearer [redacted]\nnext"),
            ("Bearer sluice-api1.AbCdAbCdAbCdAbCdAbCdAbCd", "Bearer [redacted]"),
            ("ro iscsi_password=a,b quiet", "ro iscsi_password=[redacted] quiet"),
            ("# Secret = 'zwei Wörter' é", "# Secret = '[redacted]' é"),
            (r#"{"password": "a\"b c"}"#, r#"{"password": "[redacted]"}"#),
            (r#""note": "password=\"a b\" set""#, r#""note": "password=\"[redacted]\" set""#),
            ("description: 'password=''a b'' set'", "description: 'password=''[redacted]'' set'"),
            ("INFO name=password:\\tx y", "INFO name=password:\\t[redacted] y"),
            ("password: |\n  x\nname: y", "password: |\n  [redacted]\nname: y"),
            ("a -----BEGIN PRIVATE KEY-----\nMIG\n-----END PRIVATE KEY-----\nb", "a [redacted]\nb"),
            (
                r#""-----BEGIN EC PRIVATE KEY-----\nMIG\n-----END EC PRIVATE KEY-----""#,
                r#""[redacted]""#,
            ),
            ("MIG\n-----END PRIVATE KEY-----\nb", "[redacted]\nb"),
            ("a\n-----BEGIN PRIVATE\n  KEY-----\nMIG", "a\n[redacted]"),
        ] {
            let redacted = secrets(text);

            assert_eq!((redacted.text.as_str(), redacted.count), (expected, 1));
        }
    }

    #[test]
    fn secret_is_redacted_however_often_it_was_serialised() {
        for written in [
            "password=\"HIDDEN\"",
            "password:\tHIDDEN",
            "password\t= 'HIDDEN é HIDDEN'",
            "password:\r\n  HIDDEN",
            "password:\u{b} HIDDEN",
            "secret=HIDDEN\"HIDDEN\\HIDDEN",
            "secret=\\\\HIDDEN\\",
            r#"{"api_key": "HIDDEN \" HIDDEN"}"#,
            "Bearer \"HIDDEN HIDDEN\"",
        ] {
            let mut text = written.to_owned();
            for _ in 0..3 {
                text = serde_json::json!({ "note": text, "other": "KEPT" }).to_string();

                let redacted = secrets(&text).text;

                assert!(!redacted.contains("HIDDEN"), "{text} gives {redacted}");
                let json: serde_json::Value = serde_json::from_str(&redacted).expect(&redacted);
                assert_eq!(json["other"], "KEPT", "{redacted}");
            }
        }
    }

    #[test]
    fn frr_configuration_loses_every_kind_of_password() {
        let kept = "router bgp 65000\n neighbor fabric bfd\n";
        let text = "enable password 8 HIDDEN\n neighbor fabric password HIDDEN é\n \
                    ip ospf message-digest-key 1 md5 HIDDEN\n key-string HIDDEN\n \
                    area-password md5 HIDDEN\n ip rip authentication string HIDDEN\n";

        let redacted = frr_secrets(&format!("{text}{kept}"));

        assert_eq!(redacted.count, 6);
        assert!(redacted.text.contains(" neighbor fabric password [redacted]\n"));
        assert!(!redacted.text.contains("HIDDEN") && redacted.text.ends_with(kept));
    }

    #[test]
    fn prose_about_secrets_is_not_redacted() {
        for text in [
            "sluice1.example.com",
            "create a token: no leader",
            "the secret is wrong",
            "\"a\": \"password:\",\n",
            r#"{"a":"password:","b":"c"}"#,
        ] {
            assert_eq!(secrets(text).text, text);
        }
    }

    #[test]
    fn token_is_redacted_after_any_mix_of_markers() {
        let pieces = ["-----BEGIN", "-----END", "sluice1.", "secret=", "bearer ", "\\", "\"", "é"];
        for number in 0..pieces.len().pow(4) {
            let piece = |position| pieces[number / pieces.len().pow(position) % pieces.len()];
            let text = [0, 1, 2, 3].map(piece).concat() + " sluice1.HIDDEN_HIDDEN_HIDDEN_HIDDEN";

            assert!(!secrets(&text).text.contains("HIDDEN"), "{text}");
        }
    }
}
