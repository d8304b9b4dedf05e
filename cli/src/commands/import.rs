//! `sluice create vlans -f`: brings the site's VLANs in line with a table from a spreadsheet or NetBox.

mod merge;
#[cfg(test)]
mod tests;

use std::io::Write;

use bridge_model::site::vlan_table::{self, InvalidTable};
use bridge_model::text::{Quoted, abridge};
use proto::v1::batch_change_request::step::Step;
use proto::v1::{DeleteResourceRequest, UpdateResourceRequest};

use self::merge::{Import, Merged};
use super::change::Change;
use super::{Document, get};
use crate::args::Create;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, indented, print_note};

/// Maximum number of ignored columns that a note names.
const LISTED_MAX: usize = 10;

/// Creates, updates and prunes VLANs in one change.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Create,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let [path] = given.file.as_slice() else {
        return Err(Failure::Usage("name one table of VLANs at a time".to_owned()));
    };
    let document = Document::read(path).map_err(|failure| match failure {
        Failure::NotText { .. } => failure.advise("in a spreadsheet, save it as \"CSV UTF-8\""),
        other => other,
    })?;
    let table = vlan_table::read(&document.text).map_err(|why| {
        let failure = invalid(&document.name, &why);
        if document.text.lines().any(|line| line.starts_with("vlans:")) {
            return failure.advise("for a site document, use `sluice apply -f FILE`");
        }
        failure
    })?;
    if !table.ignored.is_empty() {
        let headings = abridge(table.ignored.iter().map(|it| Quoted(it)), LISTED_MAX);
        print_note(&format!("note: these columns are ignored: {headings}"));
    }
    let mut command =
        vec!["create vlans", if given.prune { "--prune" } else { "" }, &document.text];
    command.extend(given.assignments.iter().map(String::as_str));
    let change = Change::new(client, &given.change, &command).await?;
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let pruned_owner = if given.prune { Some(change.acting_owner().await?) } else { None };
    let site = get::whole_site(client).await?;
    let import = Import {
        site: &site.topology,
        source: &document.name,
        assignments: &given.assignments,
        pruned_owner: pruned_owner.as_deref(),
    };
    let Merged { objects, removed, notes } = import.merge(&table.rows)?;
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

fn invalid(source: &str, why: &InvalidTable) -> Failure {
    Failure::Site(format!("{source}: {}\n  nothing was changed", indented(&why.to_string(), 2)))
}
