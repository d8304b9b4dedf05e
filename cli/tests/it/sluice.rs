//! Runs the `sluice` executable and captures its output.

use std::ffi::OsStr;
use std::io::Write;
use std::process::{Command, Stdio};

/// Exit code and output of one run.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Returns a command for `sluice`, without the environment variables that affect it.
pub(crate) fn command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sluice"));
    for name in ["SLUICE_ENDPOINTS", "SLUICE_WIDTH", "NO_COLOR", "CLICOLOR_FORCE", "COLUMNS"] {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

/// Runs `sluice` with `arguments`.
pub(crate) fn run<S: AsRef<OsStr>>(arguments: &[S]) -> Outcome {
    let mut command = command();
    command.args(arguments);
    finish(command, "")
}

/// Runs `command` with `input` on stdin.
pub(crate) fn finish(mut command: Command, input: &str) -> Outcome {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    // The child may have closed stdin without reading it.
    _ = stdin.write_all(input.as_bytes());
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    Outcome {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}
