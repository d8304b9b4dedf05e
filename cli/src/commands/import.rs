//! `sluice create vlans -f`: brings the site's VLANs in line with a table from a spreadsheet or NetBox.

mod merge;
mod safeguards;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::PathBuf;

use bridge_model::replicated::Object;
use bridge_model::site::vlan_table::{self, InvalidTable};
use bridge_model::text::{Quoted, abridge};
use proto::v1::batch_change_request::step::Step;
use proto::v1::{DeleteResourceRequest, UpdateResourceRequest};

use self::merge::{Import, Merged};
use super::change::Change;
use super::{Document, get, request};
use crate::args::Create;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, indented, print_note};

/// Maximum number of bridges or VLANs that a message names.
const LISTED_MAX: usize = 10;
/// Maximum number of ignored columns that a note names. NetBox's export has its custom fields last.
const COLUMNS_MAX: usize = 60;

/// Creates, updates and prunes VLANs in one change.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Create,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let document = read(&given.file)?;
    let table = vlan_table::read(&document.text, &given.column).map_err(|why| {
        let failure = invalid(&document.name, &why);
        if document.text.lines().any(|line| line.starts_with("vlans:")) {
            return failure.advise("for a site document, use `sluice apply -f FILE`");
        }
        failure
    })?;
    if !table.ignored.is_empty() {
        let headings = abridge(table.ignored.iter().map(|it| Quoted(it)), COLUMNS_MAX);
        print_note(&format!("note: these columns are ignored: {headings}"));
    }
    let mut command =
        vec!["create vlans", if given.prune { "--prune" } else { "" }, &document.text];
    let columns: Vec<_> = given.column.iter().map(ToString::to_string).collect();
    command.extend(given.assignments.iter().chain(&columns).map(String::as_str));
    let change = Change::new(client, &given.change, &command).await?;
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let (owner, scope) = change.acting_as().await?;
    let owner = match owner {
        Some(owner) => owner,
        None if given.prune => {
            return Err(request::upgrade_required("this member", "cannot prune VLANs"));
        }
        None => change.owner.clone(),
    };
    let site = get::whole_site(client).await?;
    let import = Import {
        site: &site.topology,
        source: &document.name,
        assignments: &given.assignments,
        owner: &owner,
        prune_max: given.prune.then(|| given.max_prune.unwrap_or(usize::MAX)),
        spared: scope.out_of_reach(&site.topology).iter().map(Object::reference).collect(),
        may_renumber: given.renumber,
    };
    let Merged { objects, removed, notes } = import.merge(&table)?;
    let puts = objects.values().map(|object| {
        let resource = Some(object.into());
        Step::Update(UpdateResourceRequest { resource, allow_missing: true, ..Default::default() })
    });
    let removals = removed.iter().map(|object| {
        Step::Delete(DeleteResourceRequest { name: object.to_string(), ..Default::default() })
    });
    let task = format!("import {}", document.name);
    let mut answer = change.submit_at(site.revision, &task, puts.chain(removals).collect()).await?;
    answer.notes.splice(..0, notes);
    change.report(&answer, out)
}

/// Reads one table, or the pages of one answer of NetBox.
fn read(paths: &[PathBuf]) -> Result<Document, Failure> {
    let read = |path: &PathBuf| {
        Document::read(path).map_err(|failure| match failure {
            Failure::NotText { .. } => failure.advise("in a spreadsheet, save it as \"CSV UTF-8\""),
            other => other,
        })
    };
    let parts: Vec<_> = paths.iter().map(read).collect::<Result<_, _>>()?;
    if parts.len() > 1 && !parts.iter().all(|part| vlan_table::is_json(&part.text)) {
        return Err(Failure::Usage("name one table of VLANs at a time".to_owned()));
    }
    let (names, texts): (Vec<_>, Vec<_>) = parts.into_iter().map(|it| (it.name, it.text)).unzip();
    Ok(Document::new(names.join(", "), texts.join("\n")))
}

fn invalid(source: &str, why: &InvalidTable) -> Failure {
    Failure::Site(format!("{source}: {}\n  nothing was changed", indented(&why.to_string(), 2)))
}
