//! Request metadata: the id that makes a change idempotent, and the maximum response size.

use std::fmt::Write as _;
use std::io::Read as _;
use std::path::PathBuf;

use proto::limits::{ANSWER_BYTES_HEADER, LARGEST_ANSWER_BYTES};
use tonic::Request;

use crate::args::RequestId;
use crate::failure::Failure;

/// Returns the given request id or a random one; empty for a dry run, which changes nothing.
pub(super) fn id(given: &RequestId, dry_run: bool) -> Result<String, Failure> {
    if dry_run { Ok(String::new()) } else { given.request_id.clone().map_or_else(random, Ok) }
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
