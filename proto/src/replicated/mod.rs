//! The stored and transmitted form of the replicated state, its commands and their answers (`sluice.cluster.v1`).
//!
//! Every value decodes to what was encoded, and equal states have equal bytes, so the digest of the bytes identifies
//! the state. An entry written by a newer version is never applied in part: [`DecodeError::Newer`] stops the reader.
//!
//! This module must not depend on how the state machine processes these values.

mod answer;
mod assignment;
mod change;
mod command;
mod failure;
mod macs;
mod members;
mod record;
mod refusal;
mod rotation;
mod scope;
mod state;
mod stream;

use prost::Message as _;

use assignment::{decode_assignment, decode_assignments};

pub use answer::answer;
pub use change::change;
pub use command::command;
pub use failure::failure;
pub use members::{api_role, api_role_number, member, member_role, member_role_number, token};
pub use record::{author, record, revision_record, timestamp};
pub use scope::{scope, scope_message};
pub use state::{site, state};
pub use stream::{PackedProtobuf, read_state, write_common_state, write_state};

use bridge_model::replicated::{Command, LogVersion, Replicated, WallTime};

use crate::cluster;
use crate::failure::BadField;
use crate::field::bad;

/// The newest log version that this program reads. Each entry is written with the oldest version that can express it.
pub const VERSION: u32 = LogVersion::NEWEST.get();

/// An error in decoding bytes or a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A newer version of the program wrote the data.
    #[error(
        "{field}: written by a newer version of sluice (log version {version}, this one reads {VERSION}): install that version here too"
    )]
    Newer {
        /// The path of the field that is not understood.
        field: String,
        /// The log version that the data requires.
        version: u32,
    },
    /// The bytes are not a valid protobuf message.
    #[error("{what}: {source}")]
    Octets {
        /// The kind of message that was expected.
        what: &'static str,
        /// The underlying protobuf error.
        source: prost::DecodeError,
    },
    /// A field's value is invalid in the model.
    #[error("{}: {}", .0.field, .0.description)]
    Field(BadField),
}

impl From<BadField> for DecodeError {
    fn from(bad: BadField) -> Self {
        Self::Field(bad)
    }
}

type Read<T> = Result<T, DecodeError>;

/// Encodes a command.
pub fn encode_command(command: &Command) -> Vec<u8> {
    cluster::Command::from(command).encode_to_vec()
}

/// Decodes a command from `bytes`.
///
/// # Errors
/// The bytes are not a valid command, or a newer version wrote it.
pub fn decode_command(bytes: &[u8]) -> Read<Command> {
    let what = "command";
    let message = cluster::Command::decode(bytes);
    command(what, &message.map_err(|source| DecodeError::Octets { what, source })?)
}

/// Encodes a whole state. Equal states have equal bytes.
pub fn encode_state(state: &Replicated) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_state(state, |piece| bytes.extend_from_slice(piece));
    bytes
}

/// Decodes a state from `bytes`.
///
/// # Errors
/// The bytes are not a valid state, or a newer version wrote it.
pub fn decode_state(bytes: &[u8]) -> Read<Replicated> {
    read_state(bytes)
}

/// Refuses data without a version, or from a newer one.
fn readable(path: &str, version: u32) -> Read<()> {
    match version {
        0 => Err(bad(&format!("{path}.version"), &"it has no version").into()),
        1..=VERSION => Ok(()),
        _ => Err(newer(path, version)),
    }
}

fn newer(path: &str, version: u32) -> DecodeError {
    DecodeError::Newer { field: path.to_owned(), version }
}

/// Unwraps a required nested message.
fn required<'m, T>(path: &str, message: Option<&'m T>) -> Result<&'m T, BadField> {
    message.ok_or_else(|| bad(path, &"it is missing"))
}

/// Converts a bytes field to an array of exactly `N` bytes.
fn fixed_bytes<const N: usize>(path: &str, bytes: &[u8]) -> Result<[u8; N], BadField> {
    let why = || bad(path, &format!("{} bytes: expected {N}", bytes.len()));
    bytes.try_into().map_err(|_| why())
}

/// Decodes each element of a list, with its index in the error path.
fn each<M, T, E>(
    path: &str,
    messages: &[M],
    read: impl Fn(&str, &M) -> Result<T, E>,
) -> Result<Vec<T>, E> {
    let read = |(index, message)| read(&format!("{path}[{index}]"), message);
    messages.iter().enumerate().map(read).collect()
}

/// Returns `None` for an empty string.
fn optional_text(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

const fn ms(time: WallTime) -> u64 {
    time.0
}
