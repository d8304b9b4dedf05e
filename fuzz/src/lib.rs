//! What is tried with octets that nobody vouches for. Each function is a fuzz target: it takes any
//! input, and panics where something that always has to hold does not.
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
mod members;
mod memif;
mod offload;
mod ovsdb;
mod pipeline;
mod protocols;
mod rest;
mod scene;
mod sealed;
mod stored;
mod wire;

pub use authority::authority;
pub use evpn::evpn;
pub use files::{node, site};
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

/// Whether an input got through its parser. Tests use it to see that the seeds still do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was read, and its properties were checked.
    Read,
    /// It was refused.
    Refused,
}

impl From<bool> for Outcome {
    fn from(is_read: bool) -> Self {
        if is_read { Self::Read } else { Self::Refused }
    }
}

/// Cuts an input into records: a first octet, then a length of two octets and as many octets of
/// content, or as many as are left.
fn records(mut input: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let [first, high, low, rest @ ..] = input else { return None };
        let length = usize::from(u16::from_be_bytes([*high, *low])).min(rest.len());
        let (content, behind) = rest.split_at(length);
        input = behind;
        Some((*first, content))
    })
}
