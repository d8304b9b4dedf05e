//! Request metadata: the id that makes a change idempotent, its owner, and the maximum response size.

use std::fmt::Write as _;
use std::io::Read as _;
use std::path::PathBuf;

use bridge_model::replicated::LogVersion;
use proto::limits::{ANSWER_BYTES_HEADER, LARGEST_ANSWER_BYTES};
use proto::v1::{ErrorReason, GetClusterRequest};
use tonic::Request;

use crate::args::{Ownership, RequestId};
use crate::client::Client;
use crate::failure::Failure;

/// Returns the given request id or a random one; empty for a dry run, which changes nothing.
pub(super) fn id(given: &RequestId, dry_run: bool) -> Result<String, Failure> {
    if dry_run { Ok(String::new()) } else { given.request_id.clone().map_or_else(random, Ok) }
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
    let (task, mut service) = ("check the daemon's release", client.cluster());
    let cluster = client.call(task, service.get_cluster(GetClusterRequest {})).await?;
    let own = cluster.members.iter().find(|member| member.name == cluster.member);
    if own.is_some_and(|own| LogVersion::from_wire(own.supported_log_version) >= LogVersion::V3) {
        return Ok(());
    }
    let message = format!("{} knows neither owners nor limits: upgrade it", cluster.member);
    let status =
        tonic::Status::from(proto::failure::Failure::new(ErrorReason::UpgradeRequired, message));
    Err(Failure::Api { task: task.to_owned(), status: status.into() })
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
    fn request_ids_are_uuids_and_differ() {
        let (one, other) = (random().unwrap(), random().unwrap());

        assert_ne!(one, other);
        let lengths: Vec<usize> = one.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 12]);
        assert_eq!(one.as_bytes()[14], b'4');
    }
}
