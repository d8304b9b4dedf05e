//! Backup and restore: streams the replicated state out as a snapshot, and reads one back.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Answer, Author, Changed, Refusal, Replicated};
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use prost::Name as _;
use proto::failure::Failure;
use proto::limits::SNAPSHOT_BYTES;
use proto::v1::{self, ErrorReason};
use proto::{cluster, replicated};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::super::config::{
    Back, Candidate, Gatekeeper, Intent, Reach, SizeBudget, caught_up_state, confirm_timeout,
    notes_of_other_hosts, predict_traffic, vtep_script_note,
};
use super::super::{Backend, LocalHost, wire};
use crate::intake::{DECODED_STATE_BYTES, decoded_size};

/// Maximum chunk size, in bytes.
const CHUNK_BYTES: usize = 256 * 1024;
/// Number of chunks queued for a slow reader.
const QUEUE_LEN: usize = 4;

/// Streams a snapshot of `state` in chunks.
pub(super) fn stream_chunks(
    state: &Replicated,
) -> ReceiverStream<Result<v1::SnapshotChunk, Status>> {
    let bytes = prost::bytes::Bytes::from(replicated::encode_state(state));
    let (sender, receiver) = mpsc::channel(QUEUE_LEN);
    tokio::spawn(async move {
        let digest: [u8; 32] = Sha256::digest(&bytes).into();
        let mut rest = bytes;
        loop {
            let data = rest.split_to(rest.len().min(CHUNK_BYTES));
            let is_last = rest.is_empty();
            let sha256 = if is_last { digest.to_vec() } else { Vec::new() };
            let chunk = v1::SnapshotChunk { data, sha256: sha256.into(), ..Default::default() };
            // Stop if the client has disconnected.
            if sender.send(Ok(chunk)).await.is_err() || is_last {
                return;
            }
        }
    });
    ReceiverStream::new(receiver)
}

/// A completely received and verified snapshot.
pub(super) struct Collected {
    site: Arc<Topology>,
    validate_only: bool,
    force: bool,
    timeout: Option<Duration>,
    expected: Option<Revision>,
}

fn invalid(why: impl std::fmt::Display) -> Failure {
    let message = format!("the snapshot cannot be used: {why}; nothing was changed");
    Failure::new(ErrorReason::SnapshotInvalid, message)
}

/// Receives the chunks of a snapshot and verifies its digest.
pub(super) async fn collect(
    chunks: &mut Streaming<v1::SnapshotChunk>,
) -> Result<Collected, Failure> {
    let mut bytes = Vec::new();
    let mut digest = None;
    let (mut validate_only, mut force) = (false, false);
    let (mut timeout, mut expected) = (None, None);
    while let Some(chunk) = chunks.message().await.map_err(|status| invalid(status.message()))? {
        if digest.is_some() {
            return Err(invalid("data follows the chunk with its digest"));
        }
        if bytes.len() + chunk.data.len() > SNAPSHOT_BYTES {
            return Err(invalid(format!("it is larger than {SNAPSHOT_BYTES} bytes")));
        }
        bytes.extend_from_slice(&chunk.data);
        validate_only |= chunk.validate_only;
        force |= chunk.force;
        timeout = confirm_timeout(chunk.confirm_timeout.as_ref())?.or(timeout);
        expected = wire::revision(chunk.expected_revision).or(expected);
        digest = Some(chunk.sha256).filter(|digest| !digest.is_empty());
    }
    let digest =
        digest.ok_or_else(|| invalid("its last chunk, which holds the digest, is missing"))?;
    if Sha256::digest(&bytes).as_slice() != digest.as_ref() {
        return Err(invalid("it does not match its digest"));
    }
    decoded_size(&cluster::State::full_name(), &bytes, DECODED_STATE_BYTES)
        .map_err(|why| invalid(Failure::from(why)))?;
    let state = replicated::decode_state(&bytes).map_err(invalid)?;
    Ok(Collected { site: state.topology, validate_only, force, timeout, expected })
}

/// Replaces the site with the snapshot's, or only reports the effect if `validate_only` is set.
pub(super) async fn restore(
    backend: &dyn Backend,
    host: &Arc<dyn LocalHost>,
    author: Author,
    collected: Collected,
    mut budget: SizeBudget,
) -> Result<v1::RestoreResponse, Failure> {
    let Collected { site, validate_only, force, timeout, expected } = collected;
    let mut author = Author { force, ..author };
    site.check().map_err(|errors| Failure::from(&Refusal::Limits(errors)))?;
    let mut action = Action::Restore(Box::new(Topology::clone(&site)));
    let state = if validate_only { caught_up_state(backend).await } else { backend.read().await? };
    if let Some(expected) = expected.filter(|expected| *expected != state.revision) {
        return Err((&Refusal::RevisionMismatch { expected, actual: state.revision }).into());
    }
    let (_, record) = state.preview(&action, &author).map_err(|no| refused(&no))?;
    let objects = record.objects.to_vec();
    if timeout.is_some() {
        // The preview has checked the owners by the rule for restores, which may create anybody's objects.
        author.force |= site.has_owners();
        action = Back { state: &state, author: &author, expected, timeout }.change(&objects)?;
    }
    let candidate = Candidate {
        intent: Intent::Restore,
        action,
        author: author.clone(),
        state: Arc::clone(&state),
        site: Arc::clone(&site),
    };
    let admitted = Gatekeeper::default().admit(host, candidate).await?;
    host.check_restored(Arc::clone(&site)).await?;
    let note = if *state.topology == *site { None } else { host.site_file_note(None).await };
    let scripts = vtep_script_note(&state.topology, &site).await?;
    let mut notes: Vec<String> = scripts.into_iter().chain(note).collect();
    if validate_only {
        let change = (&*state, &*site, objects.as_slice());
        notes.extend(notes_of_other_hosts(backend, change, Reach::Affected, &[]).await);
        let traffic = Some(budget.traffic(predict_traffic(backend, &**host, &state, &site).await?));
        let response = budget.restore_response(state.revision, &record.differences(), notes);
        return Ok(v1::RestoreResponse { traffic, ..response });
    }
    match backend.append(admitted, author, None).await?.answer {
        Answer::Changed(Changed { record, deadline }) => {
            let response = budget.restore_response(record.revision, &record.differences(), notes);
            Ok(v1::RestoreResponse {
                confirm_deadline: deadline.map(replicated::timestamp),
                ..response
            })
        }
        Answer::Unchanged(revision) => Ok(budget.restore_response(revision, &[], Vec::new())),
        Answer::Refused(refusal) => Err((&refusal).into()),
        Answer::Numbered(_) | Answer::Done => Err(Failure::new(
            ErrorReason::Internal,
            "the state machine gave an unexpected answer to a restore",
        )),
    }
}

/// Converts a refusal. A restore cannot act as an owner, so the usual remedy does not apply.
fn refused(refusal: &Refusal) -> Failure {
    let mut failure = Failure::from(refusal);
    if let Refusal::OtherOwner { object, owner } = refusal {
        failure.message = format!(
            "{object} belongs to the owner {owner}: use --force to restore the objects of every owner"
        );
    }
    failure
}
