//! Exit codes and fatal errors of `sluiced`.

use std::process::ExitCode;

/// Exit codes, the same as those of `sluice`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Clean shutdown on request.
    Ok = 0,
    /// A failure without a more specific code.
    Error = 1,
    /// A file that was named does not exist.
    NotFound = 3,
    /// Another daemon holds the socket, state folder or an interface.
    Conflict = 4,
    /// The node file or the site file is invalid.
    Invalid = 5,
    /// Permission denied.
    Denied = 8,
    /// The host does not fit the node file.
    Problems = 12,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// A fatal error, with its message and exit code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct FatalError {
    pub exit: Exit,
    /// The error and its remedy.
    pub message: String,
}

impl FatalError {
    pub fn new(exit: Exit, why: &impl ToString) -> Self {
        Self { exit, message: why.to_string() }
    }
}
