//! Protobuf encoding of commands and the replicated state, through [`proto::replicated`].

use bridge_model::replicated::{Answer, Command, Replicated};
use prost::bytes::Buf;
use proto::cluster;
use proto::replicated::{self, DecodeError, PackedProtobuf, VERSION};

use super::convert::Malformed;

pub fn encode_command(command: &Command) -> cluster::Command {
    command.into()
}

/// Decodes a command.
///
/// # Errors
/// The command is malformed or needs a newer release.
pub fn decode_command(command: &cluster::Command) -> Result<Command, Malformed> {
    replicated::command("command", command).map_err(|why| malformed("command", &why))
}

/// Applies a command, and packs the history record that it has made.
pub fn apply(state: &mut Replicated, index: u64, command: &Command) -> Answer {
    let before = state.revision;
    let answer = state.apply(index, command);
    if state.revision != before {
        state.history.pack_newest(&PackedProtobuf);
    }
    answer
}

/// Decodes the replicated state.
///
/// # Errors
/// The state is malformed or needs a newer release.
pub fn decode_state(bytes: impl Buf) -> Result<Replicated, Malformed> {
    replicated::read_state(bytes).map_err(|why| malformed("state", &why))
}

fn malformed(what: &'static str, why: &DecodeError) -> Malformed {
    match why {
        DecodeError::Newer { version, .. } => Malformed::Newer { found: *version, known: VERSION },
        DecodeError::Octets { source, .. } => Malformed::Invalid { what, why: source.to_string() },
        other @ DecodeError::Field(_) => Malformed::Invalid { what, why: other.to_string() },
    }
}
