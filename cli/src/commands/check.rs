//! `sluice check`: validates a site document or this host without changing anything.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use bridge_model::preflight::capacity;
use bridge_model::preflight::gate::{Gate, Way};
use bridge_model::preflight::lint::{Line, Lint, Warning};
use bridge_model::preflight::truncation::Truncation;
use bridge_model::site::{self, SiteErrors};
use bridge_model::topology::{Kind, Prune, Topology};
use serde::Serialize;

use super::{Document, host};
use crate::args::Check;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report, Tone};

/// Hint printed for a missing reference that the rest of the site may resolve.
const PART_HINT: &str = "if this is only part of a site, check it against the whole with --base \
    FILE (`sluice export` prints the running site)";

/// Result of checking a site document.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Verdict {
    file: String,
    valid: bool,
    /// Number of objects per kind.
    objects: BTreeMap<&'static str, usize>,
    errors: Vec<DocumentError>,
    problems: Vec<Advice>,
    /// Hints, which do not affect the exit code.
    notes: Vec<Advice>,
}

#[derive(Debug, Serialize)]
struct Advice {
    object: String,
    message: String,
    remedy: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct DocumentError {
    line: usize,
    column: usize,
    code: &'static str,
    message: String,
    help: String,
}

/// Checks a site document, or this host.
pub(super) fn run<W: Write>(given: &Check, out: &mut Output<W>) -> Result<Exit, Failure> {
    match &given.file {
        Some(file) => check_file(file, given.base.as_deref(), out),
        None => host::check(given.config.as_deref(), out),
    }
}

fn check_file<W: Write>(
    file: &Path,
    base: Option<&Path>,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let is_whole = base.is_none();
    let base = base.map_or_else(|| Ok(Topology::default()), read_base)?;
    let document = Document::read_site(file)?;
    if is_node_file(&document.text) {
        let message = "this is TOML, like a node file; a site file is YAML or JSON".to_owned();
        let help = "check a node file with `sluice check --host --config FILE`";
        return refuse(document.name, file_level_error("syntax", message, help), out);
    }
    // With `--base` the document removes nothing, so truncation is harmless and only an empty document is rejected.
    // Parse errors take precedence over suspected truncation.
    let truncation = Truncation::of(&document.text).filter(|found| match found {
        Truncation::NoLastValue { .. } => is_whole && site::parse("", &document.text).is_ok(),
        _ => is_whole || found.is_empty(),
    });
    if let Some(found) = truncation {
        let message = format!("the document {found}");
        return refuse(document.name, file_level_error(found.code(), message, found.help()), out);
    }
    if let Err(excess) = capacity::check_entries(&base, &document.text) {
        return refuse(document.name, over_limit(&excess), out);
    }
    match site::parse_over(&document.name, &document.text, &base) {
        // Text output prints errors to stderr with their source lines; other formats return them as data.
        Err(errors) if out.format.is_text() => {
            let is_part = base.objects().next().is_none()
                && errors.iter().any(|error| error.code == "missing_reference");
            Err(Failure::Site(format_errors_with_hint(is_part.then_some(PART_HINT), &errors)))
        }
        Err(errors) => {
            report_invalid(document.name, errors.iter().map(document_error).collect(), out)
        }
        Ok(topology) => {
            let merged = base.merge(&topology, Prune::Keep);
            let lint = LazyCell::new(|| Arc::new(Lint::of(&merged)));
            let lints = || [Arc::new(Lint::of(&base)), Arc::clone(&lint)];
            if let Err(objection) = Gate::default().check(Way::Check, (&base, &merged), lints) {
                return refuse(document.name, over_limit(&objection), out);
            }
            let verdict = Verdict {
                file: document.name,
                valid: true,
                objects: counts(&topology),
                errors: Vec::new(),
                problems: lint.warnings.iter().map(advice).collect(),
                notes: lint.hints.iter().map(advice).collect(),
            };
            let names = verdict.problems.iter().map(|advice| advice.object.clone()).collect();
            let text = text(&verdict, out.colour);
            out.report(&Report { value: &verdict, names, text })?;
            Ok(if verdict.problems.is_empty() { Exit::Ok } else { Exit::Problems })
        }
    }
}

/// Whether the text is TOML with a value in it, which no site document is.
fn is_node_file(text: &str) -> bool {
    const BYTES_MAX: usize = 1 << 20;
    let has_value = text.len() <= BYTES_MAX && text.contains('=');
    has_value && text.parse::<toml::Table>().is_ok_and(|table| !table.is_empty())
}

/// Reports an error that has no location in the document.
fn refuse<W: Write>(
    file: String,
    error: DocumentError,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    if out.format.is_text() {
        let DocumentError { code, message, help, .. } = error;
        return Err(Failure::Site(format!("{file}: {message} [{code}]\n  help: {help}")));
    }
    report_invalid(file, vec![error], out)
}

fn report_invalid<W: Write>(
    file: String,
    errors: Vec<DocumentError>,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let names = errors.iter().map(|error| error.code.to_owned()).collect();
    let verdict = Verdict {
        file,
        valid: false,
        objects: BTreeMap::new(),
        errors,
        problems: Vec::new(),
        notes: Vec::new(),
    };
    out.report(&Report { value: &verdict, names, text: String::new() })?;
    Ok(Exit::Invalid)
}

fn file_level_error(code: &'static str, message: String, help: &str) -> DocumentError {
    DocumentError { line: 1, column: 1, code, message, help: help.to_owned() }
}

fn over_limit(excess: &impl ToString) -> DocumentError {
    file_level_error(
        "limit_exceeded",
        excess.to_string(),
        "docs/reference/limits.md lists all limits",
    )
}

fn read_base(path: &Path) -> Result<Topology, Failure> {
    let base = Document::read_site(path)?;
    site::parse(&base.name, &base.text).map_err(|errors| Failure::Site(format_errors(&errors)))
}

/// Formats the errors: their count, then each with its location.
pub(super) fn format_errors(errors: &SiteErrors) -> String {
    format_errors_with_hint(None, errors)
}

/// Formats the errors after an optional hint, which comes first because it may resolve them all.
fn format_errors_with_hint(hint: Option<&str>, errors: &SiteErrors) -> String {
    let count = match errors.len() {
        1 => "one mistake".to_owned(),
        several if errors.is_complete() => format!("{several} mistakes"),
        several => format!("at least {several} mistakes"),
    };
    let hint = hint.map_or_else(String::new, |hint| format!("\n  {hint}"));
    format!("{} has {count}{hint}\n\n{}", errors.source_name(), errors.to_string().trim_end())
}

fn document_error(error: &site::SiteError) -> DocumentError {
    DocumentError {
        line: error.line,
        column: error.column,
        code: error.code,
        message: error.message.clone(),
        help: error.help.clone(),
    }
}

fn advice(warning: &Warning) -> Advice {
    let Line { object, message, remedy } = warning.into();
    Advice { object, message, remedy }
}

fn counts(topology: &Topology) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for object in topology.objects() {
        *counts.entry(object.kind.collection()).or_default() += 1;
    }
    counts
}

fn text(verdict: &Verdict, colour: Colour) -> String {
    let mut parts = Vec::new();
    for kind in Kind::ALL {
        match verdict.objects.get(kind.collection()) {
            None => {}
            Some(1) => parts.push(format!("1 {}", kind.noun())),
            Some(count) => parts.push(format!("{count} {}s", kind.noun())),
        }
    }
    let contents =
        if parts.is_empty() { "it holds no object".to_owned() } else { parts.join(", ") };
    let mut text =
        format!("{} is {}: {contents}\n", verdict.file, colour.paint(Tone::Good, "valid"));
    for advice in &verdict.problems {
        let mark = colour.paint(Tone::Warning, "!");
        _ = writeln!(text, "  {mark} {}: {}", advice.object, advice.message);
        _ = writeln!(text, "      do  {}", advice.remedy);
    }
    for note in &verdict.notes {
        _ = writeln!(text, "  note: {}: {}; {}", note.object, note.message, note.remedy);
    }
    text
}
