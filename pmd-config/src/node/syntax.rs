//! Reports TOML syntax errors, and rewords the library's misleading messages.

use std::ops::Range;

use super::reader::Reader;

/// Maximum number of errors checked for missing quotes, each of which needs a pass over its line.
const EXAMINED: usize = 100;
/// Maximum length of a value that is repeated in the help.
const LONGEST_VALUE: usize = 120;
/// The TOML library's nesting limit.
const DEPTH_MAX: usize = 80;
const NO_BREAK_SPACE: char = '\u{a0}';

/// Adds the library's `errors` about `text` to `reader`.
pub(super) fn report(reader: &Reader<'_>, text: &str, errors: &[toml::de::Error]) {
    if let Some(at) = errors.iter().take(EXAMINED).find_map(|it| code_fence(text, it.span()?.start))
    {
        reader.error(at, "this is a code fence of Markdown", "remove the lines with ```");
        return;
    }
    let mut last = None;
    let (deep_key, too_deep) =
        (deep_key(text), format!("values are nested more than {DEPTH_MAX} deep"));
    for (number, error) in errors.iter().enumerate() {
        let span = error.span().or_else(|| deep_key.clone()).unwrap_or(0..0);
        if number < EXAMINED
            && let Some(at) = no_break_space(text, span.start)
        {
            if last.replace(at) != Some(at) {
                reader.error(
                    at..at + NO_BREAK_SPACE.len_utf8(),
                    "this is a no-break space (U+00A0), which TOML does not treat as a space",
                    "replace each with an ordinary space; they come from web pages and word processors",
                );
            }
            continue;
        }
        // Report missing quotes instead of the TOML parser's message, which calls an unquoted `tap` a misspelt `true`,
        // and a PCI address a bad time of day.
        if number < EXAMINED
            && let Some(value) = bare_text(text, span.start)
        {
            if last.replace(value.start) != Some(value.start) {
                let help = format!("write \"{}\"", &text[value.clone()]);
                reader.error(value, "the quotes around this value are missing", help);
            }
            continue;
        }
        let message = match error.message() {
            // The library's message does not state the nesting limit.
            message if message.contains("recursion") => too_deep.as_str(),
            message => message,
        };
        let help = "the file is TOML: sections in brackets, and lines of key = value";
        reader.error(span, message, help);
    }
}

/// Finds a code fence at the start of the line of byte `at`.
fn code_fence(text: &str, at: usize) -> Option<Range<usize>> {
    const FENCE: &str = "```";
    let start = text.get(..at)?.rfind('\n').map_or(0, |end| end + 1);
    text[start..].starts_with(FENCE).then_some(start..start + FENCE.len())
}

/// Finds a no-break space outside strings and comments in the line of byte `at`.
fn no_break_space(text: &str, at: usize) -> Option<usize> {
    let start = text.get(..at)?.rfind('\n').map_or(0, |end| end + 1);
    let mut quote = None;
    for (offset, c) in text[start..].lines().next()?.char_indices() {
        match (quote, c) {
            (Some(open), _) => quote = Some(open).filter(|open| *open != c),
            (None, '"' | '\'') => quote = Some(c),
            (None, '#') => break,
            (None, NO_BREAK_SPACE) => return Some(start + offset),
            (None, _) => {}
        }
    }
    None
}

/// Finds the first dotted key with too many parts, for which the library reports no location.
fn deep_key(text: &str) -> Option<Range<usize>> {
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        let key = line.split(['=', '#']).next()?.trim_end();
        if key.matches('.').count() >= DEPTH_MAX {
            return Some(start..start + key.len());
        }
        start += line.len();
    }
    None
}

/// Returns the range of the value at byte `at`, if that value is an unquoted string.
fn bare_text(text: &str, at: usize) -> Option<Range<usize>> {
    let before = text.get(..at)?;
    let line_start = before.rfind('\n').map_or(0, |end| end + 1);
    let head = &before[line_start..];
    let is_inline = head.contains('{');
    let after_key = line_start + if is_inline { head.rfind('=') } else { head.find('=') }? + 1;
    let ends = |c: char| matches!(c, '\n' | '#') || (is_inline && matches!(c, ',' | '}'));
    let written = text[after_key..].split(ends).next()?;
    let start = after_key + written.len() - written.trim_start().len();
    let value = written.trim();
    let is_syntax = |c: char| c.is_control() || "\"'\\[]{}".contains(c);
    let is_number = value.chars().all(|c| c.is_ascii_digit() || c == '_');
    let is_boolean = ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word));
    let is_text = !(is_number || is_boolean || value.contains(is_syntax));
    let end = start + value.len();
    (is_text && value.len() <= LONGEST_VALUE && (start..=end).contains(&at)).then_some(start..end)
}
