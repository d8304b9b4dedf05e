//! `sluice explain`: looks up a drop reason, error, exit code, field or term.

use std::fmt::Write as _;
use std::io::Write;

use crate::args::{Explain, Page};
use crate::exit::{self, Exit};
use crate::explain::{Category, Topic, conditions, drop_reasons, find, site_keys, topics};
use crate::failure::Failure;
use crate::output::{Output, Report, Table};

/// Explains one topic, lists all topics, or prints a generated documentation page.
pub(super) fn run<W: Write>(given: &Explain, out: &mut Output<W>) -> Result<Exit, Failure> {
    match (given.markdown, given.name.as_slice()) {
        (Some(Page::Conditions), _) => out.raw(&conditions())?,
        (Some(Page::DropReasons), _) => out.raw(&drop_reasons())?,
        (Some(Page::ExitCodes), _) => out.raw(&exit::markdown())?,
        (Some(Page::SiteKeys), _) => out.raw(&site_keys())?,
        (None, []) => list(out)?,
        (None, words) => one(&words.join(" "), out)?,
    }
    Ok(Exit::Ok)
}

fn list<W: Write>(out: &mut Output<W>) -> Result<(), Failure> {
    let topics = topics();
    let mut table = Table::new(&["NAME", "SORT", "MEANING"]);
    for topic in &topics {
        let name = topic.name.clone();
        table.row([name, topic.sort.label().to_owned(), topic.meaning.to_owned()]);
    }
    let names = topics.iter().map(|topic| topic.name.clone()).collect();
    out.report(&Report { value: &topics, names, text: table.text() })
}

fn one<W: Write>(name: &str, out: &mut Output<W>) -> Result<(), Failure> {
    let mut found = find(name).map_err(|near| {
        let hint = near.map_or_else(
            || "see `sluice explain --list`".to_owned(),
            |near| format!("did you mean `{near}`? See `sluice explain --list` for all"),
        );
        Failure::NotFound { message: format!("no topic is named {name:?}\n  {hint}") }
    })?;
    found.sort_by_key(|topic| topic.sort != Category::Term);
    let text = found.iter().map(text).collect::<Vec<_>>().join("\n");
    // If a glossary term has the same name as another topic, text output shows both, the term first. JSON and YAML omit the term, to
    // match release 0.1.0.
    if found.iter().any(|topic| topic.sort != Category::Term) {
        found.retain(|topic| topic.sort != Category::Term);
    }
    let names = found.iter().map(|topic| topic.name.clone()).collect();
    // Print a single topic as an object, and several (such as a key that many object kinds have) as a list.
    match found.as_slice() {
        [topic] => out.report(&Report { value: topic, names, text }),
        several => out.report(&Report { value: &several, names, text }),
    }
}

fn text(topic: &Topic) -> String {
    let mut text = format!("{}   {}\n", topic.name, topic.sort.label());
    let exit = topic.exit_code.map(|code| code.to_string());
    let lines = [
        ("stage", topic.stage),
        ("severity", topic.severity),
        ("holds", topic.holds),
        ("default", topic.default),
        ("meaning", Some(topic.meaning)),
        ("effect", topic.effect),
        ("do", topic.remedy),
        ("details", topic.details),
        ("exit", exit.as_deref()),
    ];
    for (label, words) in lines {
        if let Some(words) = words {
            _ = writeln!(text, "  {label:<8}  {words}");
        }
    }
    text
}
