//! Fuzz targets for the parsers of untrusted input. Each function accepts any bytes, and panics if an invariant is
//! violated.
//!
//! `./scripts/fuzz` runs them under libFuzzer, beginning with the inputs in `corpus/`; the tests
//! of this crate run every one of those inputs once.

#![expect(
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "a panic is how a fuzz target says that something does not hold"
)]

mod authority;
mod evpn;
mod files;
mod fixture;
mod grpc;
mod members;
mod memif;
mod offload;
mod ovsdb;
mod pipeline;
mod protocols;
mod rest;
mod sealed;
mod stored;
mod wire;

pub use authority::authority;
pub use evpn::evpn;
pub use files::{node, site};
pub use grpc::grpc;
pub use members::members;
pub use memif::memif;
pub use offload::offload;
pub use ovsdb::ovsdb;
pub use pipeline::pipeline;
pub use protocols::protocols;
pub use rest::Rest;
pub use sealed::sealed;
pub use stored::stored;
pub use wire::wire;

/// Whether an input passed its parser. Tests use this to check that the seeds are still valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The input was parsed, and its invariants were checked.
    Read,
    /// The parser rejected the input.
    Refused,
}

impl From<bool> for Outcome {
    fn from(is_read: bool) -> Self {
        if is_read { Self::Read } else { Self::Refused }
    }
}

/// Splits an input into records: a tag byte, a two-byte length, and that many bytes of content or all that remain.
fn records(mut input: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let [first, high, low, rest @ ..] = input else { return None };
        let length = usize::from(u16::from_be_bytes([*high, *low])).min(rest.len());
        let (content, behind) = rest.split_at(length);
        input = behind;
        Some((*first, content))
    })
}
