//! `sluice edit`: one object in the user's editor.
//!
//! The temporary file is removed only once the change is applied, or if it was not edited.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use bridge_model::preflight::truncation::Truncation;
use bridge_model::replicated::Object;
use bridge_model::site;
use bridge_model::topology::Topology;
use proto::v1::{
    ChangeResponse, CreateResourceRequest, ErrorReason, Resource, UpdateResourceRequest,
};

use super::confirm::{confirm_default_yes, is_interactive};
use super::{Document, get, history, request};
use crate::args::{Edit, RequestId};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, print_note};

const HEADER: &str = "\
# Save and quit to apply the change. An empty or unchanged file changes nothing.
# A key that is a comment has its default. `sluice explain KEY` says what a key means.
";

/// An object that is being edited.
#[derive(Debug)]
struct Session<'a> {
    client: &'a Client,
    given: &'a Edit,
    original: Object,
    etag: String,
    /// Initial contents of the file.
    text: String,
    path: PathBuf,
}

/// Lets the user edit the object, and stores the result unless it was modified concurrently.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Edit,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let kind = given.object.kind;
    let Some(name) = get::single(given.object.clone(), given.name.clone())? else {
        return Err(Failure::Usage(format!(
            "the name is missing: sluice edit {}/NAME; see `sluice get {0}`",
            kind.collection()
        )));
    };
    let read = get::fetch_or_default(client, kind, &name).await?;
    let original = get::model(&read)?;
    let text = format!("{HEADER}{}", site::to_editable(&single_object_site(&original)));
    let path = scratch_file(&text)?;
    let session = Session { client, given, original, etag: read.etag, text, path };
    let outcome = session.edit_until_accepted().await;
    let path = session.path.display();
    let is_edited = std::fs::read(&session.path).is_ok_and(|now| now != session.text.as_bytes());
    match outcome {
        Err(failure) if is_edited => Err(failure.advise(&format!(
            "your edit is kept in {path}; see `sluice diff -f {path}`, then `sluice apply -f {path}`"
        ))),
        Ok(Some(plan)) if given.dry_run => {
            print_note(&format!("note: your edit is kept in {path}"));
            history::finish(&plan, given.dry_run, out)
        }
        outcome => {
            // If removal fails, only an owner-only temporary file is left.
            _ = std::fs::remove_file(&session.path);
            let Some(answer) = outcome? else {
                print_note("the file is unchanged or empty: nothing was changed");
                return Ok(Exit::Ok);
            };
            history::finish(&answer, given.dry_run, out)
        }
    }
}

impl Session<'_> {
    /// Opens the editor, and offers to reopen it after each validation error. Returns `None` if there is nothing to
    /// change.
    async fn edit_until_accepted(&self) -> Result<Option<ChangeResponse>, Failure> {
        loop {
            open_editor(&self.path).await?;
            match self.submit().await {
                Err(failure) if failure.exit() == Exit::Invalid && is_interactive() => {
                    print_note(&format!("error: {failure}"));
                    if !confirm_default_yes("Edit again?")? {
                        return Err(Failure::Site("nothing was changed".to_owned()));
                    }
                }
                outcome => return outcome,
            }
        }
    }

    async fn submit(&self) -> Result<Option<ChangeResponse>, Failure> {
        let document = Document::read(&self.path)?;
        let is_empty = Truncation::of(&document.text).is_some_and(|found| found.is_empty());
        if is_empty || document.text == self.text {
            return Ok(None);
        }
        let reference = self.original.reference();
        let edited = match document.objects()?.as_slice() {
            [edited] if edited.reference() == reference => Resource::from(edited),
            _ => {
                return Err(Failure::Site(format!(
                    "the file has to hold {reference} and no other object: `edit` neither renames nor adds"
                )));
            }
        };
        let resource = Some(Resource { etag: self.etag.clone(), ..edited });
        let validate_only = self.given.dry_run;
        let request_id = request::id(&RequestId { request_id: None }, validate_only)?;
        let ownership = &self.given.ownership;
        let (owner, force) = (request::owner(self.client, ownership).await?, ownership.force);
        let (mut config, task) = (self.client.config(), format!("change {reference}"));
        // Default fail-over timers are not stored and have no etag, so a conflict appears as `ResourceExists`.
        let answer = if self.etag.is_empty() {
            let request =
                CreateResourceRequest { resource, request_id, validate_only, owner, force };
            self.client.call(&task, config.create_resource(request)).await
        } else {
            let request = UpdateResourceRequest {
                resource,
                request_id,
                validate_only,
                owner,
                force,
                ..Default::default()
            };
            self.client.call(&task, config.update_resource(request)).await
        };
        let conflicts = [ErrorReason::EtagMismatch, ErrorReason::ResourceExists].map(Some);
        match answer {
            Err(failure) if conflicts.contains(&failure.reason()) => {
                Err(self.with_other_change(failure).await)
            }
            answer => answer.map(Some),
        }
    }

    /// Extends the `conflict` error with the change that was made concurrently, which applying the edited file would
    /// undo.
    async fn with_other_change(&self, conflict: Failure) -> Failure {
        let reference = self.original.reference();
        let read = get::fetch(self.client, reference.kind, &reference.id).await;
        let Ok(now) = read.and_then(|read| get::model(&read)) else { return conflict };
        match single_object_site(&self.original).diff(&single_object_site(&now)).first() {
            Some(change) => conflict.advise(&format!("changed while you were editing: {change}")),
            None => conflict,
        }
    }
}

fn single_object_site(object: &Object) -> Topology {
    let mut site = Topology::default();
    site.put(object.clone());
    site
}

/// Creates a temporary file that only this user can read, and that persists however the program exits.
fn scratch_file(text: &str) -> Result<PathBuf, Failure> {
    let fail = |source| Failure::Write { path: std::env::temp_dir(), source };
    let file = tempfile::Builder::new().prefix("sluice-edit-").suffix(".yaml").tempfile();
    let mut file = file.map_err(fail)?;
    file.write_all(text.as_bytes()).map_err(fail)?;
    file.into_temp_path().keep().map_err(|error| fail(error.error))
}

async fn open_editor(path: &Path) -> Result<(), Failure> {
    let mut variables =
        ["EDITOR", "VISUAL"].into_iter().filter_map(|name| std::env::var(name).ok());
    let editor = variables.find(|editor| !editor.trim().is_empty());
    let editor = editor.unwrap_or_else(|| "vi".to_owned());
    // The variable may hold arguments, as in `code --wait`.
    let mut command = Command::new("/bin/sh");
    command.arg("-c").arg(format!("{editor} \"$1\"")).arg("sh").arg(path);
    // Wait on a blocking thread, so that the runtime keeps the connection alive.
    let ended = tokio::task::spawn_blocking(move || command.status()).await;
    let reason = match ended.map_err(std::io::Error::other).flatten() {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    Err(Failure::Editor { editor, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn editable_file_round_trips_with_defaults_uncommented() {
        for document in [
            "accessPorts: [{name: p1, bridge: web, host: h, interface: vm1, description: \"a\\n# b\"}]",
            "trunks: [{name: t, gatewayBridge: gw, allowed: [], labels: {a: '1'}}]",
            "vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]",
            "bridges: [{name: web}]",
            "failover: {}",
        ] {
            let site = site::parse_objects("test", document).unwrap();
            let text = site::to_editable(&site);

            assert_eq!(site::parse_objects("edit", &text).unwrap(), site, "{text}");
            let all = text.replace("  # ", "  ");
            assert_eq!(site::parse_objects("edit", &all).unwrap(), site, "{all}");
        }
    }
}
