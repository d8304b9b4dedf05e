//! Protobuf encoding of commands and the replicated state, through [`proto::replicated`].

use bridge_model::replicated::{Command, Replicated};
use proto::cluster;
use proto::replicated::{self, DecodeError, VERSION};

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

pub fn encode_state(state: &Replicated) -> cluster::State {
    state.into()
}

/// Decodes the replicated state.
///
/// # Errors
/// The state is malformed or needs a newer release.
pub fn decode_state(state: &cluster::State) -> Result<Replicated, Malformed> {
    replicated::state("state", state).map_err(|why| malformed("state", &why))
}

fn malformed(what: &'static str, why: &DecodeError) -> Malformed {
    match why {
        DecodeError::Newer { version, .. } => Malformed::Newer { found: *version, known: VERSION },
        other => Malformed::Invalid { what, why: other.to_string() },
    }
}
