//! Checks that advice can be followed: the commands, keys, codes and pages that messages name exist.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

use clap::CommandFactory as _;
use clap::error::ErrorKind;

use super::fill_placeholders;
use crate::args::{Arguments, parse};
use crate::explain::{Category, topics};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Returns the name and text of each source file of the programs, without tests and comments, and with continued
/// string literals joined.
fn sources() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for folder in ["bridge-model", "cli", "cluster", "daemon", "fabric", "pmd-config", "proto"] {
        collect(&Path::new(ROOT).join(folder), &mut found);
    }
    found
}

fn collect(folder: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.file_name().unwrap().to_string_lossy().contains("test") {
            continue;
        }
        if path.is_dir() {
            collect(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let code = text.split("\nmod tests {").next().unwrap();
            let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//"));
            let code = lines.collect::<Vec<_>>().join("\n").replace("\\\n", "");
            found.push((path.display().to_string(), code));
        }
    }
}

/// The pieces of `text` between backticks. A stray backtick upsets no later piece, since those outside are included.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').filter(|piece| !piece.contains('\n'))
}

fn parse_error(command: &str) -> Option<clap::Error> {
    parse(fill_placeholders(command).into_iter().map(OsString::from)).err()
}

#[test]
fn commands_in_messages_parse() {
    let mut seen = 0;
    for (file, text) in sources() {
        let in_brackets = text.split('(').filter_map(|rest| Some(rest.split_once(')')?.0));
        let lines = quoted(&text).flat_map(|line| line.split(" | ")).chain(in_brackets);
        for command in lines.filter(|it| it.starts_with("sluice ") && !it.starts_with("sluice {")) {
            seen += 1;
            let Some(error) = parse_error(command) else { continue };
            let is_fine = match error.kind() {
                // A message may name a command without all its arguments.
                ErrorKind::DisplayHelp
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
                | ErrorKind::MissingRequiredArgument => true,
                // The value is filled in when the message is made.
                ErrorKind::InvalidValue | ErrorKind::ValueValidation => command.contains('{'),
                _ => false,
            };
            assert!(is_fine, "{file}: `{command}`: {error}");
        }
    }
    assert!(seen > 200, "{seen}");
}

#[test]
fn examples_in_help_parse() {
    fn examples(command: &clap::Command) -> String {
        let own = command.get_after_help().map_or_default(ToString::to_string);
        command.get_subcommands().map(examples).fold(own, |all, more| all + "\n" + &more)
    }
    let text = examples(&Arguments::command());
    let lines = text.lines().filter_map(|line| line.split(['|', '#', '>']).next());
    let commands: Vec<_> = lines.filter(|line| line.starts_with("  sluice ")).collect();

    assert!(commands.len() > 15, "{commands:?}");
    for command in commands {
        // Keep a value in quotes one word.
        let parts = command.split('\'').zip([" ", "_"].into_iter().cycle());
        let words: String = parts.map(|(part, blank)| part.replace(' ', blank)).collect();
        let words = words.split("   ").next().unwrap();
        assert_eq!(parse_error(words).map(|error| error.to_string()), None, "{command}");
    }
}

/// The anchor of each heading of a page.
fn anchors(page: &str) -> impl Iterator<Item = String> {
    let headings = page.lines().filter_map(|line| line.strip_prefix('#')?.split_once(' '));
    headings.map(|(_, heading)| {
        let words = heading.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
        words.to_lowercase().replace(' ', "-")
    })
}

#[test]
fn pages_and_sections_in_messages_exist() {
    let mut seen = 0;
    for (file, text) in sources() {
        for (at, _) in text.match_indices("docs/") {
            let path = text[at..].split(|c: char| c.is_whitespace() || "\")`#".contains(c)).next();
            let Some((path, _)) = path.and_then(|path| path.split_once(".md")) else { continue };
            seen += 1;
            let page = fs::read_to_string(format!("{ROOT}/{path}.md"));
            let page = page.unwrap_or_else(|error| panic!("{file}: {path}.md: {error}"));
            // As in: see docs/operate/recovery.md#clocks.
            if let Some(rest) = text[at..].strip_prefix(&format!("{path}.md#")) {
                let anchor = rest.split(|c: char| !c.is_alphanumeric() && c != '-').next().unwrap();
                assert!(anchors(&page).any(|it| it == anchor), "{file}: {path}.md#{anchor}");
            }
            // As in: see "A lost majority" in docs/operate/recovery.md.
            let before = text[..at].strip_suffix("\\\" in ");
            if let Some((_, section)) = before.and_then(|before| before.rsplit_once('"')) {
                assert!(page.contains(&format!("# {section}\n")), "{file}: {section} in {path}.md");
            }
        }
    }
    assert!(seen > 20, "{seen}");
}

#[test]
fn keys_in_messages_exist() {
    let keys = topics().into_iter().filter(|topic| topic.sort == Category::SiteField);
    let keys: BTreeSet<String> =
        keys.flat_map(|key| key.name.split('.').map(str::to_owned).collect::<Vec<_>>()).collect();
    let node_file = fs::read_to_string(format!("{ROOT}/docs/reference/node-file.md")).unwrap();
    let mut seen = 0;
    // The REST code names fields of the API.
    for (file, text) in sources().into_iter().filter(|(file, _)| !file.contains("/api/rest")) {
        for piece in quoted(&text) {
            // A key shows by its form: `camelCase`, `key: value` or `section.key`.
            let key = piece.split_once(": ").map_or(piece, |(key, _)| key);
            let is_word = key.starts_with(char::is_lowercase)
                && key.ends_with(char::is_alphabetic)
                && key.chars().all(|c| c.is_ascii_alphabetic() || "._".contains(c));
            let is_marked = key != piece || key.contains(|c: char| c.is_uppercase() || c == '.');
            // The exceptions are an HTTP header and an answer of the health check.
            if !is_word || !is_marked || ["authorization", "failed"].contains(&key) {
                continue;
            }
            seen += 1;
            let exists = key.split('.').all(|part| keys.contains(part))
                || node_file.contains(&format!("`{key}`"));
            assert!(exists, "{file}: `{piece}`");
        }
    }
    assert!(seen > 100, "{seen}");
}

#[test]
fn codes_in_explanations_exist() {
    let topics = topics();
    for topic in &topics {
        let texts = [Some(topic.meaning), topic.effect, topic.remedy, topic.details];
        let words = texts.into_iter().flatten().flat_map(|text| text.split('`').step_by(2));
        let words = words.flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && c != '_'));
        for code in words.filter(|word| word.contains('_')) {
            assert!(topics.iter().any(|one| one.name == code), "{}: {code}", topic.name);
        }
    }
}
