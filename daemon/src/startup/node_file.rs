//! The node file and the host it is for.

use std::io;
use std::path::Path;

use pmd_config::check::{Report, check_for_operator};
use pmd_config::node::NodeText;
use pmd_config::probe::{Environment, Host, Root};

use crate::api::interfaces::Configured;
use crate::drivers::interface_files::read_text;
use crate::startup::args::Format;
use crate::startup::exit::{Ending, Exit};

/// Reads the node file, and the interfaces that were added to it.
///
/// # Errors
/// The node file is not there, cannot be read, or says something wrong.
pub fn read(path: &Path) -> Result<Configured, Ending> {
    let text = read_text(path).map_err(|error| {
        let (exit, remedy) = match error.kind() {
            io::ErrorKind::NotFound => (Exit::NotFound, "name it with --config"),
            io::ErrorKind::PermissionDenied => (Exit::Denied, "check its owner and mode"),
            io::ErrorKind::InvalidData => (Exit::Invalid, "check that it is the right file"),
            _ => (Exit::Error, "name it with --config"),
        };
        let path = path.display();
        let message = format!("{path}: cannot read the node file: {error}; {remedy}");
        Ending { exit, message }
    })?;
    let node = NodeText::parse(&path.display().to_string(), text)
        .map_err(|errors| Ending::new(Exit::Invalid, &errors))?;
    Ok(Configured::at_start(path, node))
}

/// What only the environment of this process knows.
pub fn environment() -> Environment {
    let variable = |name| std::env::var(name).ok();
    Environment {
        ssh_connection: variable("SSH_CONNECTION"),
        runtime_directory: variable("RUNTIME_DIRECTORY"),
        xdg_runtime_dir: variable("XDG_RUNTIME_DIR"),
    }
}

/// This host.
pub fn probe() -> Host {
    Host::probe(&Root::default(), &environment())
}

/// The findings of `sluiced --check-host`, and how the process ends because of them.
///
/// # Errors
/// The node file cannot be used.
pub fn check_host(path: &Path, format: Format) -> Result<(String, Exit), Ending> {
    let configured = read(path)?;
    let mut report = check_for_operator(&configured.merged(), &probe());
    if let Some(why) = configured.damage() {
        let fix = "run this check as root; if the file is damaged, repair it or move it away";
        report.warn("added interfaces", why, fix);
    }
    let exit = if report.problems() == 0 { Exit::Ok } else { Exit::Problems };
    Ok((text(&report, format)?, exit))
}

fn text(report: &Report, format: Format) -> Result<String, Ending> {
    match format {
        Format::Table => Ok(report.to_string()),
        Format::Json => {
            serde_json::to_string_pretty(report).map_err(|error| Ending::new(Exit::Error, &error))
        }
    }
}
