//! `sluice cluster restore`: replaces the site with that of a snapshot file.

use std::io::Write;
use std::path::Path;

use bridge_model::topology::Topology;
use bridge_model::{site, text};
use proto::limits::SNAPSHOT_BYTES;
use proto::v1::{RestoreResponse, SnapshotChunk};
use tokio_stream::StreamExt as _;

use super::super::backup::DIGEST_BYTES;
use super::super::confirm::Audience;
use super::super::history::deadline_text;
use super::super::plan::{Length, Plan, Precautions};
use super::super::{DOCUMENT_BYTES_MAX, request};
use crate::args::ClusterRestore;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Progress, Report, byte_size};

/// Size of one chunk of an uploaded snapshot.
const CHUNK_BYTES: usize = 256 << 10;

/// Restores the site, and lists what has changed.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &ClusterRestore,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let content = read(&given.file)?;
    let task = format!("restore {}", given.file.display());
    let mut options = SnapshotChunk {
        validate_only: given.dry_run,
        force: given.force,
        confirm_timeout: given.confirm.map(Into::into),
        ..SnapshotChunk::default()
    };
    let lack = given.confirm.map(|_| "takes no --confirm for a restore");
    let precautions = Precautions { may_ask: Audience::find(given.yes) == Audience::Person, lack };
    if !given.dry_run && precautions.need_plan() {
        let dry_run = SnapshotChunk { validate_only: true, ..options.clone() };
        let plan = send(client, &task, &content, dry_run).await?;
        if precautions.take((&plan).into())? {
            options.expected_revision = plan.revision;
        }
    }
    let answer = send(client, &task, &content, options).await?;
    let list = Plan::from(&answer).text(Length::of(out.format, given.dry_run), out.colour);
    let (revision, objects) = (answer.revision, objects(&answer));
    let text = if given.dry_run {
        format!("{list}{objects} would change; nothing was changed (--dry-run)\n")
    } else {
        let deadline = deadline_text(answer.confirm_deadline.as_ref());
        format!("{list}restored   revision {revision}   {objects} changed\n{deadline}")
    };
    out.report(&Report { value: &answer, names: vec![revision.to_string()], text })?;
    Ok(Exit::Ok)
}

fn objects(answer: &RestoreResponse) -> String {
    format!("{} {}", answer.differences, if answer.differences == 1 { "object" } else { "objects" })
}

/// Reads a snapshot file, which ends with its digest.
fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    let name = file.display();
    let refuse = |why: &str| Failure::Site(format!("{name} is not a snapshot: {why}"));
    let limit = SNAPSHOT_BYTES as u64;
    if std::fs::metadata(file).is_ok_and(|data| data.len() > limit + DIGEST_BYTES as u64) {
        return Err(refuse(&format!("it is longer than {}", byte_size(limit))));
    }
    let content =
        std::fs::read(file).map_err(|source| Failure::Read { path: file.to_owned(), source })?;
    if is_site_document(&content) {
        return Err(refuse(&format!(
            "it is a site document, as `sluice export` prints\n  \
             restore it with `sluice apply --prune -f {name}`; add --dry-run to see the plan first"
        )));
    }
    if content.len() < DIGEST_BYTES {
        return Err(refuse("it is too short"));
    }
    Ok(content)
}

fn is_site_document(content: &[u8]) -> bool {
    let has_objects =
        |text: String| site::parse_objects("file", &text).is_ok_and(|it| it != Topology::default());
    content.len() as u64 <= DOCUMENT_BYTES_MAX && text::decode(content).is_ok_and(has_objects)
}

/// Uploads the snapshot. Its last chunk has the fields of `options`.
async fn send(
    client: &Client,
    task: &str,
    content: &[u8],
    options: SnapshotChunk,
) -> Result<RestoreResponse, Failure> {
    let (data, digest) = content.split_at(content.len().saturating_sub(DIGEST_BYTES));
    let mut chunks: Vec<SnapshotChunk> = data
        .chunks(CHUNK_BYTES)
        .map(|data| SnapshotChunk { data: data.to_vec().into(), ..SnapshotChunk::default() })
        .collect();
    chunks.push(SnapshotChunk { sha256: digest.to_vec().into(), ..options });
    let mut service = client.cluster();
    let progress = Progress::start(task);
    let sent = progress.transfer(data.len());
    let chunks = tokio_stream::iter(chunks).map(move |chunk| {
        sent(chunk.data.len());
        chunk
    });
    client.call(task, service.restore(request::with_long_answer(chunks))).await
}
