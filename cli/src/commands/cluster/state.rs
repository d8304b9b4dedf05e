//! The replicated state as a whole: `snapshot` and `hash`.

use std::io::Write;
use std::path::Path;

use proto::v1::{HashStateRequest, SnapshotRequest};
use serde::Serialize;

use super::super::backup::{Backup, DIGEST_BYTES};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Progress, Report, Table, byte_size};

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
    allow_empty: bool,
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
    Backup::of_snapshot(&content).save(file, allow_empty)?;
    let (name, count) = (file.display().to_string(), content.len() as u64);
    let text = format!("saved {} in {name}\n", byte_size(count));
    let value = Saved { file: name.clone(), octets: count.to_string() };
    out.report(&Report { value: &value, names: vec![name], text })?;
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
