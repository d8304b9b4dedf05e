//! The replicated state as a whole: `snapshot`, `restore`, `hash`.

use std::io::Write;
use std::path::Path;

use proto::limits::SNAPSHOT_BYTES;
use proto::v1::{HashStateRequest, SnapshotChunk, SnapshotRequest};
use serde::Serialize;
use tokio_stream::StreamExt as _;

use super::super::apply::differences_text;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Progress, Report, Table, byte_size};

/// Size of one chunk of an uploaded snapshot.
const CHUNK_BYTES: usize = 256 << 10;
/// Length of the SHA-256 digest at the end of a snapshot file.
const DIGEST_BYTES: usize = 32;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Saved {
    file: String,
    octets: String,
}

/// Saves the replicated state to a file, followed by its SHA-256 digest.
pub(super) async fn snapshot<W: Write>(
    client: &Client,
    file: &Path,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let task = "save the cluster's state";
    let progress = Progress::start(task);
    let mut stream = client.call(task, service.snapshot(SnapshotRequest {})).await?;
    let (mut content, mut digest) = (Vec::new(), Vec::new());
    loop {
        let next = tokio::time::timeout(client.timeout(), stream.message());
        let next = next.await.map_err(|_| client.timeout_failure(task))?;
        let next = next
            .map_err(|status| Failure::Api { task: task.to_owned(), status: Box::new(status) })?;
        let Some(chunk) = next else { break };
        content.extend_from_slice(&chunk.data);
        digest = chunk.sha256.to_vec();
        progress.set_message(&format!("{task}: {}", byte_size(content.len() as u64)));
    }
    drop(progress);
    if digest.len() != DIGEST_BYTES {
        return Err(Failure::Incomplete { what: "the snapshot" });
    }
    content.extend_from_slice(&digest);
    std::fs::write(file, &content)
        .map_err(|source| Failure::Write { path: file.to_owned(), source })?;
    let (name, count) = (file.display().to_string(), content.len() as u64);
    let text = format!("saved {} in {name}\n", byte_size(count));
    let value = Saved { file: name.clone(), octets: count.to_string() };
    out.report(&Report { value: &value, names: vec![name], text })?;
    Ok(Exit::Ok)
}

/// Restores the site from a snapshot file.
pub(super) async fn restore<W: Write>(
    client: &Client,
    file: &Path,
    validate_only: bool,
    force: bool,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let limit = SNAPSHOT_BYTES as u64;
    if std::fs::metadata(file).is_ok_and(|data| data.len() > limit + DIGEST_BYTES as u64) {
        let (name, limit) = (file.display(), byte_size(limit));
        return Err(Failure::Site(format!("{name} is not a snapshot: it is longer than {limit}")));
    }
    let content =
        std::fs::read(file).map_err(|source| Failure::Read { path: file.to_owned(), source })?;
    let Some(end) = content.len().checked_sub(DIGEST_BYTES) else {
        return Err(Failure::Site(format!(
            "{} is not a snapshot: it is too short",
            file.display()
        )));
    };
    let (data, digest) = content.split_at(end);
    let mut chunks: Vec<SnapshotChunk> = data
        .chunks(CHUNK_BYTES)
        .map(|data| SnapshotChunk { data: data.to_vec().into(), ..SnapshotChunk::default() })
        .collect();
    chunks.push(SnapshotChunk {
        sha256: digest.to_vec().into(),
        validate_only,
        force,
        ..SnapshotChunk::default()
    });
    let mut service = client.cluster();
    let task = format!("restore {}", file.display());
    let progress = Progress::start(&task);
    let sent = progress.transfer(data.len());
    let chunks = tokio_stream::iter(chunks).map(move |chunk| {
        sent(chunk.data.len());
        chunk
    });
    let answer = client.call(&task, service.restore(chunks)).await?;
    drop(progress);
    let (revision, differences) = (answer.revision, answer.differences);
    let objects = if differences == 1 { "object" } else { "objects" };
    let text = if validate_only {
        format!("{differences} {objects} would change; nothing was changed (--dry-run)\n")
    } else {
        format!("restored   revision {revision}   {differences} {objects} changed\n")
    };
    let text = differences_text(&[], &answer.notes, out.colour) + &text;
    out.report(&Report { value: &answer, names: vec![revision.to_string()], text })?;
    Ok(Exit::Ok)
}

/// Compares the replicated state of all members; exit code 12 if they differ.
pub(super) async fn hash<W: Write>(client: &Client, out: &mut Output<W>) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let answer =
        client.call("compare the members", service.hash_state(HashStateRequest {})).await?;
    let mut table = Table::new(&["MEMBER", "SHA-256", "ERROR"]);
    for hash in &answer.hashes {
        table.row([hash.member.clone(), hash.sha256.clone(), hash.error.clone()]);
    }
    let verdict = if answer.equal { "equal" } else { "DIFFERENT" };
    let text = format!("{verdict} at index {}\n\n{}", answer.index, table.text());
    let names = answer.hashes.iter().map(|hash| hash.member.clone()).collect();
    out.report(&Report { value: &answer, names, text })?;
    Ok(if answer.equal { Exit::Ok } else { Exit::Problems })
}
