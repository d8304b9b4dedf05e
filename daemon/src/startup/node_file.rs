//! Reads the node file, and checks the host against it.

use std::io;
use std::path::Path;

use pmd_config::check::{Report, check_for_operator};
use pmd_config::node::NodeText;
use pmd_config::probe::{Environment, Host, Root};

use crate::api::interfaces::Configured;
use crate::drivers::interface_files::read_text;
use crate::startup::args::Format;
use crate::startup::exit::{Exit, FatalError};

/// Reads the node file, and the interfaces that were added to it.
///
/// # Errors
/// The node file is missing, unreadable or invalid.
pub fn read(path: &Path) -> Result<Configured, FatalError> {
    let text = read_text(path).map_err(|error| {
        let (exit, remedy) = match error.kind() {
            io::ErrorKind::NotFound => (Exit::NotFound, "name it with --config"),
            io::ErrorKind::PermissionDenied => (Exit::Denied, "check its owner and mode"),
            io::ErrorKind::InvalidData => (Exit::Invalid, "check that it is the right file"),
            _ => (Exit::Error, "name it with --config"),
        };
        let path = path.display();
        let message = format!("{path}: cannot read the node file: {error}; {remedy}");
        FatalError { exit, message }
    })?;
    let node = NodeText::parse(&path.display().to_string(), text)
        .map_err(|errors| FatalError::new(Exit::Invalid, &errors))?;
    Ok(Configured::at_start(path, node))
}

/// Returns the environment variables that the host checks need.
pub fn environment() -> Environment {
    let variable = |name| std::env::var(name).ok();
    Environment {
        ssh_connection: variable("SSH_CONNECTION"),
        runtime_directory: variable("RUNTIME_DIRECTORY"),
        xdg_runtime_dir: variable("XDG_RUNTIME_DIR"),
    }
}

/// Probes this host's hardware and kernel interfaces.
pub fn probe() -> Host {
    Host::probe(&Root::default(), &environment())
}

/// Runs `sluiced --check-host`. Returns the findings and the exit code.
///
/// # Errors
/// The node file cannot be used.
pub fn check_host(path: &Path, format: Format) -> Result<(String, Exit), FatalError> {
    let configured = read(path)?;
    let mut report = check_for_operator(&configured.merged(), &probe());
    if let Some(why) = configured.damage() {
        let fix = "run this check as root; if the file is damaged, repair it or move it away";
        report.warn("added interfaces", why, fix);
    }
    let exit = if report.problems() == 0 { Exit::Ok } else { Exit::Problems };
    Ok((text(&report, format)?, exit))
}

fn text(report: &Report, format: Format) -> Result<String, FatalError> {
    match format {
        Format::Table => Ok(report.to_string()),
        Format::Json => serde_json::to_string_pretty(report)
            .map_err(|error| FatalError::new(Exit::Error, &error)),
    }
}
