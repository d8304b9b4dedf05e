//! The key that authenticates heartbeats, switchover messages and loop probes.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// Length of an authentication tag, in bytes.
pub const TAG_LEN: usize = 16;

/// An HMAC key shared by all message kinds. Each kind has a distinct prefix, so none can be mistaken for another.
#[derive(Clone)]
pub struct ClusterKey {
    signing: Hmac<Sha256>,
    /// The second accepted key during a key rotation.
    accepted: Option<Box<Hmac<Sha256>>>,
}

impl ClusterKey {
    /// Creates a key from a 32-byte cluster secret.
    pub fn new(secret: [u8; 32]) -> Self {
        // A key shorter than a block is filled up with zeros (RFC 2104 section 2).
        let mut block = [0; 64];
        block[..32].copy_from_slice(&secret);
        Self { signing: Hmac::new(&block.into()), accepted: None }
    }

    /// Returns a key that still signs with `self`, and also accepts tags made with `other`.
    #[must_use]
    pub fn also_accepting(self, other: Self) -> Self {
        Self { accepted: Some(Box::new(other.signing)), ..self }
    }

    /// Computes the authentication tag of `bytes`.
    pub fn tag(&self, bytes: &[u8]) -> [u8; TAG_LEN] {
        let full: [u8; 32] =
            self.signing.clone().chain_update(bytes).finalize().into_bytes().into();
        full.first_chunk().copied().unwrap_or_default()
    }

    /// Whether `tag` is a valid authentication tag for `bytes`.
    pub fn verifies(&self, bytes: &[u8], tag: &[u8]) -> bool {
        let mut keys = [&self.signing].into_iter().chain(self.accepted.as_deref());
        keys.any(|key| key.clone().chain_update(bytes).verify_truncated_left(tag).is_ok())
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey")
    }
}
