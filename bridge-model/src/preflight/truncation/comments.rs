//! The comments of a YAML text, found without parsing it.

/// Every comment, from its `#` to the end of its line.
///
/// Lines are read one by one, so a `#` within a scalar of several lines counts as a comment too.
pub fn comments(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| line.contains('#')).filter_map(|line| split(line).1)
}

/// A line's content, and its comment.
pub(super) fn split(line: &str) -> (&str, Option<&str>) {
    let mut quote = None;
    let mut may_open_quote = true;
    let mut follows_space = true;
    let mut chars = line.char_indices();
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (Some('"'), '\\') => _ = chars.next(),
            // An escaped quote (two single quotes) is handled as closing the string and opening it again.
            (Some(open), _) if c == open => (quote, may_open_quote) = (None, true),
            (Some(_), _) | (None, ' ' | '\t') => {}
            (None, '#') if follows_space => {
                let (content, comment) = line.split_at(at);
                return (content, Some(comment.trim_end()));
            }
            (None, '"' | '\'') if may_open_quote => quote = Some(c),
            (None, _) => may_open_quote = matches!(c, ':' | ',' | '[' | '{' | '-'),
        }
        follows_space = matches!(c, ' ' | '\t');
    }
    (line, None)
}
