//! `cargo run -p xtask -- COMMAND`: repository checks that would take more than 50 lines of shell.
//!
//! Architecture invariant: xtask only reads the repository. No product crate depends on it, and it depends on none of
//! them.

mod deps;
mod features;
mod tidy;
mod tree;

use std::io::Write as _;
use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo run -p xtask -- COMMAND

  deps      every dependency between crates of the workspace is one that the architecture allows
  tidy      raw memory access in its home only, file lengths, left-overs, the daemon's layers, documentation that keeps up
  check     both
  features  `cargo install` compiles each crate once for the three programs
";

fn main() -> ExitCode {
    let command = std::env::args().nth(1).unwrap_or_default();
    let findings = match command.as_str() {
        "deps" => deps::findings(),
        "tidy" => tidy::findings(),
        "features" => features::findings(),
        "check" => deps::findings().and_then(|mut all| {
            all.extend(tidy::findings()?);
            Ok(all)
        }),
        _ => return report(USAGE, 2),
    };
    match findings {
        Ok(findings) if findings.is_empty() => report(&format!("xtask {command}: ok\n"), 0),
        Ok(findings) => {
            let count = findings.len();
            report(&format!("{}\nxtask {command}: {count} to repair\n", findings.join("\n")), 1)
        }
        Err(error) => report(&format!("xtask {command}: {error}\n"), 1),
    }
}

/// Writes `text` to stdout if `code` is 0, and to stderr otherwise.
fn report(text: &str, code: u8) -> ExitCode {
    let written = if code == 0 {
        std::io::stdout().write_all(text.as_bytes())
    } else {
        std::io::stderr().write_all(text.as_bytes())
    };
    // A reader that closed the pipe early must not turn a finding into a success.
    match written {
        Ok(()) => ExitCode::from(code),
        Err(_) => ExitCode::FAILURE,
    }
}
