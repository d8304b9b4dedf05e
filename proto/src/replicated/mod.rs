//! The replicated state and everything that is said about it, as it is stored and sent
//! (`sluice.cluster.v1`).
//!
//! What is encoded here is decoded to the same value, and equal states have equal octets, so that the
//! digest of the octets is that of the state. An entry that a newer version of the program wrote is
//! never applied in part: [`DecodeError::Newer`] stops the reader.
//!
//! It must not know what the state machine does with any of it.

mod answer;
mod change;
mod command;
mod failure;
mod members;
mod record;
mod refusal;
mod rights;
mod rotation;
mod state;

use prost::Message as _;

use rights::{rights, term};

pub use answer::answer;
pub use change::change;
pub use command::command;
pub use failure::failure;
pub use members::{api_role, api_role_number, member, member_role, member_role_number, token};
pub use record::{author, record, revision_record, timestamp};
pub use state::{site, state};

use bridge_model::replicated::{Command, LogVersion, Replicated, WallTime};

use crate::cluster;
use crate::failure::BadField;
use crate::field::bad;

/// The newest log version that this program reads. It writes the oldest that can express the content.
pub const VERSION: u32 = LogVersion::NEWEST.get();

/// Octets or a message that mean nothing here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A newer version of the program made it.
    #[error(
        "{field}: written by a newer version of sluice (log version {version}, this one reads {VERSION}): install that version here too"
    )]
    Newer {
        /// What is not understood.
        field: String,
        /// The version that it says it needs.
        version: u32,
    },
    /// These octets are no message.
    #[error("{what}: {source}")]
    Octets {
        /// What they were expected to be.
        what: &'static str,
        /// Why they are not.
        source: prost::DecodeError,
    },
    /// A field has no value of the model.
    #[error("{}: {}", .0.field, .0.description)]
    Field(BadField),
}

impl From<BadField> for DecodeError {
    fn from(bad: BadField) -> Self {
        Self::Field(bad)
    }
}

type Read<T> = Result<T, DecodeError>;

/// The octets of a command.
pub fn encode_command(command: &Command) -> Vec<u8> {
    cluster::Command::from(command).encode_to_vec()
}

/// The command in `octets`.
///
/// # Errors
/// There is none, or one of a newer version.
pub fn decode_command(octets: &[u8]) -> Read<Command> {
    let what = "command";
    let message = cluster::Command::decode(octets);
    command(what, &message.map_err(|source| DecodeError::Octets { what, source })?)
}

/// The octets of a whole state. Equal states have equal octets.
pub fn encode_state(state: &Replicated) -> Vec<u8> {
    cluster::State::from(state).encode_to_vec()
}

/// The state in `octets`.
///
/// # Errors
/// There is none, or one of a newer version.
pub fn decode_state(octets: &[u8]) -> Read<Replicated> {
    let what = "state";
    let message = cluster::State::decode(octets);
    state(what, &message.map_err(|source| DecodeError::Octets { what, source })?)
}

/// Refuses what a newer version wrote.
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

/// A message within a message that has to be there.
fn required<'m, T>(path: &str, message: Option<&'m T>) -> Result<&'m T, BadField> {
    message.ok_or_else(|| bad(path, &"it is missing"))
}

/// Octets of a fixed length.
fn octets<const N: usize>(path: &str, octets: &[u8]) -> Result<[u8; N], BadField> {
    let why = || bad(path, &format!("{} bytes: expected {N}", octets.len()));
    octets.try_into().map_err(|_| why())
}

/// Each element of a list, with its own path.
fn each<M, T, E>(
    path: &str,
    messages: &[M],
    read: impl Fn(&str, &M) -> Result<T, E>,
) -> Result<Vec<T>, E> {
    let read = |(index, message)| read(&format!("{path}[{index}]"), message);
    messages.iter().enumerate().map(read).collect()
}

/// A text that is not there when it is empty.
fn optional_text(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

const fn ms(time: WallTime) -> u64 {
    time.0
}

#[cfg(test)]
mod stamp_tests;
#[cfg(test)]
mod tests;
