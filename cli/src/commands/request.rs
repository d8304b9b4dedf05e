//! Request metadata: the id that makes a change idempotent, its owner, and the maximum response size.

use std::fmt::Write as _;
use std::io::Read as _;
use std::path::PathBuf;

use bridge_model::fnv;
use proto::limits::{ANSWER_BYTES_HEADER, FINGERPRINT_HEADER, LARGEST_ANSWER_BYTES};
use proto::release::Release;
use proto::v1::{ChangeResponse, ErrorReason, GetAnswerRequest, GetClusterRequest};
use tonic::{Request, Response, Status};

use crate::args::{Ownership, RequestId};
use crate::client::Client;
use crate::failure::Failure;

/// The identity of a change, under which it can be repeated safely.
#[derive(Debug)]
pub(super) struct Identity {
    /// Empty for a dry run, which changes nothing.
    pub(super) id: String,
    /// Whether the user gave the id, so that the change may have been made before.
    is_given: bool,
    /// A hash of the command. The request cannot serve as that, because it depends on the site, which a first attempt
    /// may have changed.
    fingerprint: u64,
}

impl Identity {
    /// Uses the given id or a random one. `command` holds everything that the user asked for.
    pub(super) fn new(given: &RequestId, dry_run: bool, command: &[&str]) -> Result<Self, Failure> {
        let (id, is_given) = match &given.request_id {
            _ if dry_run => (String::new(), false),
            Some(id) => (id.clone(), true),
            None => (random()?, false),
        };
        Ok(Self { id, is_given, fingerprint: fingerprint(command) })
    }

    /// The identity of a dry run.
    pub(super) const NONE: Self = Self { id: String::new(), is_given: false, fingerprint: 0 };

    /// Takes a new id, for another attempt after a refusal.
    pub(super) fn renew(&mut self) -> Result<(), Failure> {
        if !self.id.is_empty() {
            (self.id, self.is_given) = (random()?, false);
        }
        Ok(())
    }

    /// Returns the answer to an earlier attempt, if one has succeeded.
    pub(super) async fn earlier_answer(
        &self,
        client: &Client,
        owner: &str,
    ) -> Result<Option<ChangeResponse>, Failure> {
        if !self.is_given {
            return Ok(None);
        }
        let request = with_long_answer(GetAnswerRequest {
            request_id: self.id.clone(),
            fingerprint: self.fingerprint.to_string(),
            owner: owner.to_owned(),
        });
        let mut changes = client.changes();
        match self.call(client, "look up the request id", changes.get_answer(request)).await {
            Ok(found) => Ok(found.answer),
            // An older daemon lacks the method. Any other refusal is left for the change itself to report.
            Err(Failure::Api { .. }) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Wraps the message of the change in a request.
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = with_long_answer(message);
        request.metadata_mut().insert(FINGERPRINT_HEADER, self.fingerprint.into());
        request
    }

    /// Awaits the answer to the change. If its outcome is unknown, the error says how to repeat it.
    pub(super) async fn call<T>(
        &self,
        client: &Client,
        task: &str,
        answer: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        client.call(task, answer).await.map_err(|failure| failure.with_request(self.id.clone()))
    }
}

/// Hashes words with 64-bit FNV-1a, which is the same in every release.
fn fingerprint(words: &[&str]) -> u64 {
    // No text contains the byte 0xff, so it separates the words.
    fnv::hash64(words.iter().flat_map(|word| word.bytes().chain([0xff])))
}

/// Returns the `owner` field of a request.
pub(super) async fn owner(client: &Client, given: &Ownership) -> Result<String, Failure> {
    let Some(owner) = &given.owner else { return Ok(String::new()) };
    require_owners(client).await?;
    Ok(owner.to_string())
}

/// Fails if the daemon is too old for owners and limits. It would ignore those fields, and so prune the whole site or
/// make a credential without limits.
pub(super) async fn require_owners(client: &Client) -> Result<(), Failure> {
    require_release(client, Release::V0_3, "knows neither owners nor limits").await
}

/// Fails if the daemon is older than `release`. `lack` says what it cannot do.
pub(super) async fn require_release(
    client: &Client,
    release: Release,
    lack: &str,
) -> Result<(), Failure> {
    let (task, mut service) = ("check the daemon's release", client.cluster());
    let cluster = client.call(task, service.get_cluster(GetClusterRequest {})).await?;
    let own = cluster.members.iter().find(|member| member.name == cluster.member);
    if own.and_then(|own| Release::parse(&own.version)) >= Some(release) {
        return Ok(());
    }
    Err(upgrade_required(&cluster.member, lack))
}

/// The failure for a member whose release is too old. `lack` says what it cannot do.
pub(super) fn upgrade_required(member: &str, lack: &str) -> Failure {
    let message = format!("{member} {lack}: upgrade it");
    let status = Status::from(proto::failure::Failure::new(ErrorReason::UpgradeRequired, message));
    Failure::Api { task: "check the daemon's release".to_owned(), status: status.into() }
}

/// Wraps `message` in a request that allows the largest response this client can receive.
pub(super) fn with_long_answer<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(ANSWER_BYTES_HEADER, LARGEST_ANSWER_BYTES.into());
    request
}

/// A random UUID (RFC 9562, version 4).
fn random() -> Result<String, Failure> {
    let path = PathBuf::from("/dev/urandom");
    let mut bytes = [0_u8; 16];
    std::fs::File::open(&path)
        .and_then(|mut source| source.read_exact(&mut bytes))
        .map_err(|source| Failure::Read { path, source })?;
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let digits = bytes.iter().fold(String::new(), |mut text, byte| {
        _ = write!(text, "{byte:02x}");
        text
    });
    let part = |from: usize, to: usize| digits.get(from..to).unwrap_or_default();
    Ok(format!("{}-{}-{}-{}-{}", part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_keeps_words_apart() {
        assert_ne!(fingerprint(&["vlans", "1", "0"]), fingerprint(&["vlans", "10"]));
        assert_ne!(fingerprint(&["set", ""]), fingerprint(&["set"]));
    }

    #[test]
    fn request_ids_are_uuids_and_differ() {
        let (one, other) = (random().unwrap(), random().unwrap());

        assert_ne!(one, other);
        let lengths: Vec<usize> = one.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 12]);
        assert_eq!(one.as_bytes()[14], b'4');
    }
}
