//! Redacts text that looks like a secret, erring on the side of removing too much.

use std::ops::Range;

const MARK: &str = "[redacted]";

/// Prefixes of API tokens and join tokens.
const TOKEN_PREFIXES: [&str; 2] = ["sluice-api1.", "sluice1."];
/// Minimum length of a token after its prefix, so that a host name such as `sluice1.example.com` does not match.
const TOKEN_LEN_MIN: usize = 24;
/// Keys whose value, after `=` or `:`, is a secret.
const SECRET_WORDS: [&str; 6] = ["password", "passwd", "passphrase", "secret", "api_key", "apikey"];
/// Prefixes that are directly followed by a secret.
const SECRET_LEADS: [&str; 2] = ["bearer ", "token="];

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
    for prefix in TOKEN_PREFIXES {
        let is_base64 = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let token =
            |rest: &str| Some(0..run_len(rest, is_base64)).filter(|run| run.len() >= TOKEN_LEN_MIN);
        found.extend(after(&lower, prefix, token));
    }
    for lead in SECRET_LEADS {
        found.extend(after(&lower, lead, |rest| Some(value(rest))));
    }
    for word in SECRET_WORDS {
        found.extend(after(&lower, word, assigned));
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

/// Returns the range of the value if `text`, which follows a key, has the form `= value` or `": "value"`.
fn assigned(text: &str) -> Option<Range<usize>> {
    let rest = text.trim_start_matches(['\\', '"', '\'', ' ']).strip_prefix(['=', ':'])?;
    let rest = rest.trim_start_matches([' ', '\t']);
    let (start, value) = (text.len() - rest.len(), value(rest));
    Some(start + value.start..start + value.end)
}

/// Returns the range of the quoted string or first word at the start of `text`. The quotes are excluded, so redacted
/// JSON stays valid.
fn value(text: &str) -> Range<usize> {
    let quote = ["\\\"", "\"", "'"].into_iter().find(|quote| text.starts_with(quote));
    let start = quote.map_or(0, str::len);
    let rest = &text[start..];
    let closing = quote.and_then(|quote| closing(rest, quote));
    let word = || run_len(rest, |c| !c.is_whitespace() && !"\"\\".contains(c));
    // An unmatched quote followed by a comma closes a JSON string, so there is no value.
    let is_end = quote.is_some() && rest.starts_with(',');
    start..start + closing.unwrap_or_else(|| if is_end { 0 } else { word() })
}

/// Returns the offset of the first unescaped `quote` in the first line.
fn closing(text: &str, quote: &str) -> Option<usize> {
    let mut chars = text.char_indices().take_while(|(_, c)| *c != '\n');
    while let Some((at, c)) = chars.next() {
        if text[at..].starts_with(quote) {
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
    fn prose_about_secrets_is_not_redacted() {
        for text in [
            "sluice1.example.com",
            "create a token: no leader",
            "the secret is wrong",
            "\"a\": \"password:\",\n",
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
