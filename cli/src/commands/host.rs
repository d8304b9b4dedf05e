//! `sluice check --host` and `sluice host test`: whether this machine and its NICs can run the daemon.
//!
//! The CLI runs the daemon's own check and prints the findings, so the two cannot disagree and the CLI needs no DPDK.

use std::env;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};

use serde::Deserialize;
use serde_json::Value;

use crate::args::HostTest;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report, Tone};

/// The daemon's program name.
const DAEMON: &str = "sluiced";

/// One result of the daemon's host check.
#[derive(Debug, Deserialize)]
pub(super) struct Finding {
    severity: String,
    subject: String,
    text: String,
    #[serde(default)]
    fix: Option<String>,
}

/// The daemon's JSON output and exit code.
pub(super) struct DaemonOutput {
    pub(super) value: Value,
    pub(super) code: Option<i32>,
}

/// Path of the local `sluiced` executable.
pub(super) struct Daemon(PathBuf);

impl Daemon {
    /// Finds `sluiced` next to this executable, in the sibling `sbin` directory, or in `PATH`.
    pub(super) fn find() -> Result<Self, Failure> {
        let own = env::current_exe().ok();
        let folder = own.as_deref().and_then(Path::parent);
        let near = folder.into_iter().flat_map(|bin| [bin.to_owned(), bin.with_file_name("sbin")]);
        let path = env::var_os("PATH").unwrap_or_default();
        let in_path = env::split_paths(&path).filter(|folder| folder.is_absolute());
        let found = near.chain(in_path).map(|folder| folder.join(DAEMON)).find(|it| it.is_file());
        found.map(Self).ok_or_else(|| Failure::HostCheck {
            reason: format!("{DAEMON} is neither beside this program nor in PATH"),
            remedy: "install the daemon on this host, or run the command where it is installed",
        })
    }

    /// Runs the daemon to completion, passing its stderr through.
    pub(super) fn run(&self, arguments: &[OsString]) -> Result<process::Output, Failure> {
        let mut command = Command::new(&self.0);
        command.args(arguments).stdin(Stdio::null()).stderr(Stdio::inherit());
        command.output().map_err(|error| Failure::HostCheck {
            reason: format!("cannot run {}: {error}", self.0.display()),
            remedy: "reinstall the package, or put the right one first in PATH",
        })
    }

    /// Runs the daemon and parses its stdout as JSON.
    pub(super) fn run_json(&self, arguments: &[OsString]) -> Result<DaemonOutput, Failure> {
        let output = self.run(arguments)?;
        let code = output.status.code();
        if output.stdout.trim_ascii().is_empty() {
            if code == Some(Exit::Invalid.code().into()) {
                return Err(Failure::Site(
                    "the configuration has mistakes; they are listed above".to_owned(),
                ));
            }
            return Err(Failure::DaemonRefused { daemon: self.0.clone(), code });
        }
        let value = serde_json::from_slice(&output.stdout).map_err(|why| self.unreadable(&why))?;
        Ok(DaemonOutput { value, code })
    }

    /// Returns the error for daemon output in an unknown format.
    pub(super) fn unreadable(&self, why: &serde_json::Error) -> Failure {
        Failure::HostCheck {
            reason: format!("cannot parse the output of {}: {why}", self.0.display()),
            remedy: "install the same version of both: `sluice version`, `sluiced --version`",
        }
    }
}

/// The daemon's arguments that name the node file.
pub(super) fn config_arguments(config: Option<&Path>) -> impl Iterator<Item = OsString> {
    config.into_iter().flat_map(|config| [OsString::from("--config"), config.into()])
}

/// Runs the daemon's check of the node file `config` (default: the daemon's own).
pub(super) fn check<W: Write>(config: Option<&Path>, out: &mut Output<W>) -> Result<Exit, Failure> {
    let mut arguments = Vec::from(["--check-host", "-o", "json"].map(OsString::from));
    arguments.extend(config_arguments(config));
    report(&arguments, text, out)
}

/// Runs the daemon's test of two ports.
pub(super) fn test<W: Write>(given: &HostTest, out: &mut Output<W>) -> Result<Exit, Failure> {
    let time = format!("--test-milliseconds={}", given.duration.as_millis().max(1));
    let mut arguments =
        Vec::from(["--test-ports", &given.first, &given.second, &time].map(OsString::from));
    arguments.extend(config_arguments(given.config.as_deref()));
    report(&arguments, test_text, out)
}

fn test_text(findings: &[Finding], colour: Colour) -> String {
    let failed = findings.iter().filter(|finding| finding.severity.eq_ignore_ascii_case("fail"));
    let failed: Vec<&str> = failed.map(|finding| finding.subject.as_str()).collect();
    let lines = lines(findings, colour);
    if failed.is_empty() {
        format!("{lines}the ports have passed\n")
    } else {
        format!("{lines}the ports have failed: {}\n", failed.join("; "))
    }
}

/// Runs the daemon, and prints its findings.
fn report<W: Write>(
    arguments: &[OsString],
    text: fn(&[Finding], Colour) -> String,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let daemon = Daemon::find()?;
    let DaemonOutput { value, code } = daemon.run_json(arguments)?;
    let findings = findings(&value).map_err(|why| daemon.unreadable(&why))?;
    let names = findings.iter().map(|finding| finding.subject.clone()).collect();
    let text = text(&findings, out.colour);
    out.report(&Report { value: &value, names, text })?;
    let has_problem = findings.iter().any(|finding| finding.severity.eq_ignore_ascii_case("fail"));
    let is_fine = code == Some(0) && !has_problem;
    Ok(if is_fine { Exit::Ok } else { Exit::Problems })
}

/// Parses the findings from a top-level list or from the field `findings`.
fn findings(value: &Value) -> Result<Vec<Finding>, serde_json::Error> {
    serde_json::from_value(value.get("findings").unwrap_or(value).clone())
}

/// Formats the findings, one per line.
pub(super) fn lines(findings: &[Finding], colour: Colour) -> String {
    let width = findings.iter().map(|finding| finding.subject.chars().count()).max().unwrap_or(0);
    let mut text = String::new();
    for Finding { severity, subject, text: found, fix } in findings {
        let tone = match severity.to_ascii_lowercase().as_str() {
            "ok" => Tone::Good,
            "warn" => Tone::Warning,
            _ => Tone::Bad,
        };
        let mark = colour.paint(tone, &format!("{severity:<4}"));
        _ = write!(text, "{mark}  {subject:<width$}  {found}");
        if let Some(fix) = fix {
            _ = write!(text, "   fix: {fix}");
        }
        text.push('\n');
    }
    text
}

fn text(findings: &[Finding], colour: Colour) -> String {
    let mut text = lines(findings, colour);
    let count =
        |word: &str| findings.iter().filter(|f| f.severity.eq_ignore_ascii_case(word)).count();
    let (failed, warned) = (count("fail"), count("warn"));
    let warnings = match warned {
        0 => String::new(),
        1 => ", with 1 warning".to_owned(),
        _ => format!(", with {warned} warnings"),
    };
    _ = match failed {
        0 => writeln!(text, "this host can run the daemon{warnings}"),
        1 => writeln!(text, "the daemon cannot run as configured: 1 check failed{warnings}"),
        _ => {
            writeln!(text, "the daemon cannot run as configured: {failed} checks failed{warnings}")
        }
    };
    text
}
