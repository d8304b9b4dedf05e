//! `sluice edit`: an object, or those of a VLAN, in the user's editor.
//!
//! The temporary file is removed only once the change is applied, or if it was not edited.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use bridge_model::preflight::truncation::Truncation;
use bridge_model::replicated::Object;
use bridge_model::site;
use bridge_model::topology::{ObjectRef, Topology};
use proto::v1::batch_change_request::step::Step;
use proto::v1::{ChangeResponse, ErrorReason, Resource, UpdateResourceRequest};

use super::change::Change;
use super::confirm::{confirm_default_yes, is_interactive};
use super::{Document, create, get, subject};
use crate::args::Edit;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, print_note};

const HEADER: &str = "\
# Save and quit to apply the change. An empty or unchanged file changes nothing.
# A key that is a comment has its default. `sluice explain KEY` says what a key means.
";

/// The objects that are being edited.
#[derive(Debug)]
struct Session<'a> {
    client: &'a Client,
    change: Change<'a>,
    original: Topology,
    etags: BTreeMap<ObjectRef, String>,
    /// Initial contents of the file.
    text: String,
    path: PathBuf,
}

/// Lets the user edit the objects, and stores the result unless one was modified concurrently.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Edit,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let name = given.name.as_deref();
    let command = ["edit", given.object.word.as_str(), name.unwrap_or_default()];
    let change = Change::new(client, &given.change, &command).await?;
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let objects = subject::resolve(client, "edit", &given.object, name).await?;
    let (original, etags) = read(client, &objects).await?;
    let text = format!("{HEADER}{}", site::to_editable(&original));
    let path = scratch_file(&text)?;
    let mut session = Session { client, change, original, etags, text, path };
    let outcome = session.edit_until_accepted().await;
    let path = session.path.display();
    let is_edited = std::fs::read(&session.path).is_ok_and(|now| now != session.text.as_bytes());
    match outcome {
        Err(failure) if is_edited => Err(failure.advise(&format!(
            "your edit is kept in {path}; see `sluice diff -f {path}`, then `sluice apply -f {path}`"
        ))),
        Ok(Some(plan)) if session.change.dry_run => {
            print_note(&format!("note: your edit is kept in {path}"));
            session.change.report(&plan, out)
        }
        outcome => {
            // If removal fails, only an owner-only temporary file is left.
            _ = std::fs::remove_file(&session.path);
            let Some(answer) = outcome? else {
                print_note("the file is unchanged or empty: nothing was changed");
                return Ok(Exit::Ok);
            };
            session.change.report(&answer, out)
        }
    }
}

impl Session<'_> {
    /// Opens the editor, and offers to reopen it after each validation error. Returns `None` if there is nothing to
    /// change.
    async fn edit_until_accepted(&mut self) -> Result<Option<ChangeResponse>, Failure> {
        loop {
            open_editor(&self.path).await?;
            match self.submit().await {
                Err(failure) if failure.exit() == Exit::Invalid && is_interactive() => {
                    print_note(&format!("error: {failure}"));
                    if !confirm_default_yes("Edit again?")? {
                        return Err(Failure::Site("nothing was changed".to_owned()));
                    }
                    self.change.identity.renew()?;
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
        let edited = document.objects()?;
        let names: Vec<_> = self.etags.keys().map(ToString::to_string).collect();
        let names = names.join(", ");
        let is_known = |object: &Object| self.etags.contains_key(&object.reference());
        if edited.len() != self.etags.len() || !edited.iter().all(is_known) {
            return Err(Failure::Site(format!(
                "the file has to hold {names} and no other object: `edit` neither renames nor adds"
            )));
        }
        let step = |object: &Object| match self.etags.get(&object.reference()) {
            Some(etag) if !etag.is_empty() => Step::Update(UpdateResourceRequest {
                resource: Some(Resource { etag: etag.clone(), ..object.into() }),
                ..UpdateResourceRequest::default()
            }),
            // Default fail-over timers are not stored and have no etag, so a conflict appears as `ResourceExists`.
            _ => create::step(object),
        };
        let steps = edited.iter().map(step).collect();
        let answer = self.change.submit(&format!("change {names}"), steps).await;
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
        let objects: Vec<_> = self.etags.keys().cloned().collect();
        let Ok((now, _)) = read(self.client, &objects).await else { return conflict };
        match self.original.diff(&now).first() {
            Some(change) => conflict.advise(&format!("changed while you were editing: {change}")),
            None => conflict,
        }
    }
}

/// Reads the objects, and the etag of each.
async fn read(
    client: &Client,
    objects: &[ObjectRef],
) -> Result<(Topology, BTreeMap<ObjectRef, String>), Failure> {
    let (mut site, mut etags) = (Topology::default(), BTreeMap::new());
    for object in objects {
        let resource = get::fetch_or_default(client, object.kind, &object.id).await?;
        let object = get::model(&resource)?;
        etags.insert(object.reference(), resource.etag);
        site.put(object);
    }
    Ok((site, etags))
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
