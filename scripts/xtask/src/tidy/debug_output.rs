//! Keeps Rust's debug format, such as `Some(20.098613ms)`, out of logs and messages.

use super::{is_rust, per_line};
use crate::tree::File;

/// The crates that log.
const FOLDERS: &[&str] = &["cluster/", "daemon/", "pmd-config/"];

/// The lines outside tests that use the debug format.
pub(super) fn debug_output(file: &File) -> Vec<String> {
    let is_test = |part: &str| {
        ["tests", "tests.rs", "testing", "testing.rs", "build.rs"].contains(&part)
            || part.ends_with("_tests.rs")
    };
    let is_checked =
        is_rust(&file.path) && FOLDERS.iter().any(|folder| file.path.starts_with(folder));
    if !is_checked || file.path.split('/').any(is_test) {
        return Vec::new();
    }
    let end = file.text.find("\n#[cfg(test)]\nmod tests {").unwrap_or(file.text.len());
    let product = File { path: file.path.clone(), text: file.text[..end].to_owned() };
    per_line(&product, |line| {
        let line = line.trim_start();
        (!line.starts_with("//") && (has_placeholder(line) || has_field(line))).then(|| {
            "the debug format is not for people: use `Readable`, `Quoted` or a `Display` of the type".to_owned()
        })
    })
}

/// Whether the line has a debug placeholder such as `{:?}`, `{name:#?}` or `{0:x?}`.
fn has_placeholder(line: &str) -> bool {
    line.match_indices("?}").any(|(at, _)| {
        let inside = line[..at].rsplit_once('{').map_or("", |(_, inside)| inside);
        inside.contains(':') && !inside.contains([' ', '"'])
    })
}

/// Whether the line has a debug-formatted `tracing` field: `?gap`, `gap = ?gap` or `field::debug`.
fn has_field(line: &str) -> bool {
    let mut code = line.split('"').step_by(2);
    line.contains("field::debug")
        || code.any(|code| {
            code.match_indices('?').any(|(at, _)| {
                let (before, after) = (code[..at].trim_end(), &code[at + 1..]);
                (before.is_empty() || before.ends_with(['(', ',', '=']))
                    && after.starts_with(|c: char| {
                        c.is_ascii_lowercase() || matches!(c, '(' | '&' | '*')
                    })
            })
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_format_is_reported_outside_tests_only() {
        let cases = [
            ("daemon/src/a.rs", r#"format!("no answer in {limit:?}")"#, 1),
            ("cluster/raft/src/a.rs", r#"#[error("{0:#?} is bad")]"#, 1),
            ("daemon/src/a.rs", r#"tracing::info!(%from, ?gap, "took over");"#, 1),
            ("daemon/src/a.rs", "    longest = ?self.gap(),", 1),
            ("daemon/src/a.rs", "stall = stall.map(tracing::field::debug),", 1),
            ("daemon/src/a.rs", r#"let name = f(x)?; g("did you mean {name}?", "/v1,?host")"#, 0),
            ("daemon/src/a.rs", "fn f<T: ?Sized>() { S { a: b()?} }", 0),
            ("daemon/src/a.rs", "x\n#[cfg(test)]\nmod tests {\n\"{x:?}\"", 0),
            ("daemon/tests/it/a.rs", r#""{x:?}""#, 0),
        ];
        for (path, text, count) in cases {
            let file = File { path: path.to_owned(), text: text.to_owned() };
            assert_eq!(debug_output(&file).len(), count, "{text}");
        }
    }
}
