//! `sluice apply`, `diff` and `export`: the site as a document.

mod omissions;
mod prune;

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write};
use std::path::Path;

use bridge_model::preflight::truncation::Truncation;
use bridge_model::site::{self, SiteErrors};
use bridge_model::text::Escaped;
use bridge_model::topology::Topology;
use proto::v1::difference::Kind;
use proto::v1::{
    ApplyRequest, ApplyResponse, Difference, ErrorReason, ExportRequest, ExportResponse,
    ExportRevisionRequest,
};
use tonic::Request;

use super::backup::Backup;
use super::change::Change;
use super::check::format_errors;
use super::confirm::{Audience, MANY};
use super::history::deadline_text;
use super::plan::{Length, Plan, accept};
use super::{Document, request};
use crate::args::{Apply, Diff, Export};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Format, Output, Report, Tone, print_note, span};

/// Runs `sluice apply`: shows the plan, then applies exactly that plan.
pub(super) async fn apply<W: Write>(
    client: &Client,
    given: &Apply,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let document = Document::read_sites(client, &given.file).await?;
    let command = ["apply", if given.prune { "--prune" } else { "" }, document.text.as_str()];
    let mut change = Change::new(client, &given.change, &command).await?;
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let request = ApplyRequest {
        document: document.text.clone(),
        source_name: document.name.clone(),
        prune: given.prune,
        validate_only: true,
        expected_revision: given.expected_revision.unwrap_or(0),
        request_id: String::new(),
        confirm_timeout: None,
        allow_empty: given.allow_empty,
        owner: change.owner.clone(),
        force: change.force,
    };
    let plan = call(client, &document, "apply", request::with_long_answer(request.clone())).await?;
    prune::check_limit(&plan, given.max_prune)?;
    let omissions = if given.prune { None } else { omissions::find(&plan, &document) };
    let length = Length::of(out.format, change.dry_run);
    if change.dry_run {
        let text = format!(
            "{}nothing was changed (--dry-run)\n",
            plan_text(&plan, &document, length, out.colour)
        );
        out.report(&Report { value: &plan, names: objects(&plan), text })?;
        if let Some(omissions) = omissions {
            print_note(&omissions.warning);
        }
        return Ok(Exit::Ok);
    }
    if out.format.is_text() {
        out.wrapped(&plan_text(&plan, &document, length, out.colour))?;
    }
    if let Some(omissions) = &omissions {
        print_note(&omissions.warning);
    }
    let unbinding = omissions.filter(|it| it.unbinds).map(|_| "unbinds a port".to_owned());
    let own_risks: Vec<_> = unbinding.into_iter().chain(prune::risk(&plan, &document)).collect();
    change.ask_script_if(!own_risks.is_empty() || count(&plan, Kind::Removed) >= MANY);
    if change.audience == Audience::Person {
        let risks = [Plan::from(&plan).risks(), own_risks].concat();
        if out.format.is_text() && io::stdout().is_terminal() {
            accept(&risks)?;
        } else {
            Plan::from(&plan).review(&risks)?;
        }
    }
    let id = change.identity.id.clone();
    // Pin the revision, so that the change fails if the displayed plan is out of date.
    let request = ApplyRequest {
        validate_only: false,
        expected_revision: given.expected_revision.unwrap_or(plan.revision),
        request_id: id.clone(),
        confirm_timeout: change.confirm_timeout,
        ..request
    };
    let applied = call(client, &document, "apply", change.identity.request(request))
        .await
        .map_err(|failure| failure.with_request(id))?;
    let text = applied_text(&applied, plan.revision);
    out.report(&Report { value: &applied, names: objects(&applied), text })?;
    if applied.programmed {
        Ok(Exit::Ok)
    } else {
        Err(Failure::NotProgrammed { revision: applied.revision })
    }
}

/// Shows what `apply` would do.
pub(super) async fn diff<W: Write>(
    client: &Client,
    given: &Diff,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let document = Document::read_sites(client, &given.file).await?;
    let request = ApplyRequest {
        document: document.text.clone(),
        source_name: document.name.clone(),
        prune: given.prune,
        validate_only: true,
        expected_revision: 0,
        request_id: String::new(),
        confirm_timeout: None,
        // A diff changes nothing, so an empty document is harmless.
        allow_empty: true,
        owner: request::owner(client, &given.ownership).await?,
        force: given.ownership.force,
    };
    let plan = call(client, &document, "compare", request::with_long_answer(request)).await?;
    let text = plan_text(&plan, &document, Length::Whole, out.colour);
    out.report(&Report { value: &plan, names: objects(&plan), text })?;
    if !given.prune
        && let Some(omissions) = omissions::find(&plan, &document)
    {
        print_note(&omissions.warning);
    }
    // Warn about an empty document: `diff` accepts it, but `apply --prune` rejects it unless the site is empty too. The
    // daemon has already rejected a truncated document.
    let empty = Truncation::of(&document.text).filter(Truncation::is_empty);
    if let Some(found) = empty.filter(|_| given.prune && !plan.differences.is_empty()) {
        let (name, help) = (Escaped(&document.name), found.help());
        _ = writeln!(
            io::stderr(),
            "warning: {name} {found}, so `sluice apply --prune` refuses it; {help}"
        );
    }
    Ok(if plan.differences.is_empty() { Exit::Ok } else { Exit::Differences })
}

/// Prints or saves the site as `apply` accepts it.
pub(super) async fn export<W: Write>(
    client: &Client,
    given: &Export,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let (task, mut config, mut changes) = ("export the site", client.config(), client.changes());
    let site = match given.revision {
        None => client.call(task, config.export(ExportRequest {})).await?,
        Some(revision) => {
            client.call(task, changes.export_revision(ExportRevisionRequest { revision })).await?
        }
    };
    let Some(path) = given.file.as_ref().filter(|path| *path != Path::new("-")) else {
        return print_export(&site, out);
    };
    let mut bytes = Vec::new();
    print_export(&site, &mut Output::new(&mut bytes, out.format, Colour::Off))?;
    Backup::of_export(&bytes, &site.document).save(path, given.allow_empty)?;
    Ok(Exit::Ok)
}

fn print_export<W: Write>(site: &ExportResponse, out: &mut Output<W>) -> Result<Exit, Failure> {
    match out.format {
        // The export is already YAML. `apply` accepts the JSON form too.
        Format::Table | Format::Wide | Format::Yaml | Format::Csv => out.raw(&site.document)?,
        Format::Name => {
            let names = names_in(&site.document)?;
            out.report(&Report { value: site, names, text: String::new() })?;
        }
        Format::Json => {
            let value = as_json(&site.document)?;
            out.report(&Report { value: &value, names: Vec::new(), text: String::new() })?;
        }
    }
    Ok(Exit::Ok)
}

/// Converts an export to JSON. Disables the YAML library's limit of 250,000 values, since the daemon already bounds the
/// size.
pub(super) fn as_json(export: &str) -> Result<serde_json::Value, Failure> {
    serde_saphyr::from_str_with_options(export, serde_saphyr::options! { budget: None })
        .map_err(|error| Failure::Encode { format: "JSON", reason: error.to_string() })
}

fn names_in(document: &str) -> Result<Vec<String>, Failure> {
    let topology =
        site::parse("export", document).map_err(|errors| Failure::Site(format_errors(&errors)))?;
    Ok(topology.objects().map(|object| object.to_string()).collect())
}

/// Sends the document. If it is invalid, validates it locally to show all errors with their locations, since the
/// daemon's response holds only a few.
async fn call(
    client: &Client,
    document: &Document,
    verb: &str,
    request: Request<ApplyRequest>,
) -> Result<ApplyResponse, Failure> {
    let prune = request.get_ref().prune;
    let mut config = client.config();
    let answer = client.call(&format!("{verb} {}", document.name), config.apply(request)).await;
    match answer {
        Err(failure)
            if failure.reason() == Some(ErrorReason::SiteInvalid) && !is_truncation(&failure) =>
        {
            let errors = validate_locally(client, document, prune).await;
            // A pruning document may refer to other owners' objects, which only the daemon takes into account.
            let count = failure.metadata("mistakes").filter(|_| prune);
            let errors =
                errors.filter(|it| count.is_none_or(|count| count == it.len().to_string()));
            Err(errors.map_or(failure, |errors| document.invalid(&errors)))
        }
        other => other,
    }
}

/// Whether the daemon rejected the document as empty or truncated, which explains any other errors in it.
fn is_truncation(failure: &Failure) -> bool {
    failure.metadata("truncation").is_some()
}

/// Validates the document locally on top of the daemon's site. Returns `None` if no error is found, as when the
/// versions differ or the site has changed meanwhile.
async fn validate_locally(client: &Client, document: &Document, prune: bool) -> Option<SiteErrors> {
    let base = if prune {
        Topology::default()
    } else {
        let mut config = client.config();
        let site = client.call("export the site", config.export(ExportRequest {})).await.ok()?;
        site::parse("the site", &site.document).ok()?
    };
    site::parse_over(&document.name, &document.text, &base).err()
}

fn objects(answer: &ApplyResponse) -> Vec<String> {
    answer.differences.iter().map(|difference| difference.object.clone()).collect()
}

fn plan_text(plan: &ApplyResponse, document: &Document, length: Length, colour: Colour) -> String {
    if plan.differences.is_empty() {
        let holds_nothing = site::parse(&document.name, &document.text)
            .is_ok_and(|site| site.objects().next().is_none());
        let why = if holds_nothing { "the document holds no object" } else { "no differences" };
        let notes = differences_text(&[], &plan.notes, colour);
        return format!("{why}: the site is at revision {}\n{notes}", plan.revision);
    }
    let text = format!(
        "revision {}: {} to add, {} to change, {} to remove\n",
        plan.revision,
        count(plan, Kind::Added),
        count(plan, Kind::Changed),
        count(plan, Kind::Removed)
    );
    text + &Plan::from(plan).text(length, colour)
}

/// Counts the plan's differences of one kind, including those omitted from its list.
fn count(plan: &ApplyResponse, kind: Kind) -> usize {
    let omitted = plan.omitted.as_ref().map_or(0, |omitted| match kind {
        Kind::Added => omitted.added,
        Kind::Changed => omitted.changed,
        Kind::Removed => omitted.removed,
        Kind::Unspecified => 0,
    });
    plan.differences.iter().filter(|found| found.kind() == kind).count() + omitted as usize
}

/// One line for each difference and note.
pub(super) fn differences_text(
    differences: &[Difference],
    notes: &[String],
    colour: Colour,
) -> String {
    let mut text = String::new();
    for difference in differences {
        _ = writeln!(text, "  {}", difference_text(difference, colour));
    }
    for note in notes {
        _ = writeln!(text, "  note: {note}");
    }
    text
}

fn difference_text(difference: &Difference, colour: Colour) -> String {
    let (mark, tone) = match difference.kind() {
        Kind::Added => ("+", Tone::Good),
        Kind::Changed => ("~", Tone::Warning),
        Kind::Removed => ("-", Tone::Bad),
        Kind::Unspecified => ("?", Tone::Bad),
    };
    let text = if difference.text.is_empty() {
        format!("{mark} {}", difference.object)
    } else {
        difference.text.clone()
    };
    colour.paint(tone, &text)
}

fn applied_text(applied: &ApplyResponse, before: u64) -> String {
    // Revisions only grow, so an older one is the stored response to an earlier request with the same id.
    if applied.revision < before {
        return format!(
            "nothing was changed: a request with this id was already answered, at revision {}; the \
             site is at revision {before}\n",
            applied.revision
        );
    }
    let revision = if applied.revision == before {
        format!("unchanged   revision {before}")
    } else {
        format!("applied   revision {before} -> {}", applied.revision)
    };
    let programmed = match &applied.elapsed {
        _ if !applied.programmed => String::new(),
        Some(elapsed) if applied.revision != before => {
            format!("   programmed on this host in {}", span(Some(elapsed)))
        }
        _ => "   programmed on this host".to_owned(),
    };
    let silent = unreachable_hosts_text(&applied.silent_hosts);
    format!("{revision}{programmed}\n{silent}{}", deadline_text(applied.confirm_deadline.as_ref()))
}

/// Formats a note for each unreachable host that has not applied the change yet.
pub(super) fn unreachable_hosts_text(hosts: &[String]) -> String {
    hosts.iter().fold(String::new(), |text, host| {
        text + &format!("  note: {host} is unreachable; it applies the change when it is back\n")
    })
}

#[cfg(test)]
mod tests {
    use super::as_json;

    #[test]
    fn export_over_yaml_default_budget_converts_to_json() {
        let export = format!("bridges:\n{}", "  - {name: b}\n".repeat(84_000));

        let json = as_json(&export).unwrap();

        assert_eq!(json["bridges"].as_array().unwrap().len(), 84_000);
    }
}
