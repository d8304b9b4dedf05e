//! `sluice host setup`: shows the daemon's plan for this host, asks, and has the daemon apply it.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::Write;

use serde::Deserialize;

use super::confirm::confirm;
use super::host::{self, Daemon, DaemonOutput, Finding};
use crate::args::HostSetup;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report};

#[derive(Debug, Deserialize)]
struct Plan {
    findings: Vec<Finding>,
    steps: Vec<String>,
    /// Identifies the plan. The daemon plans again before applying, and proceeds only if the fingerprint matches.
    fingerprint: String,
}

/// Sets up this host, or undoes the setup.
pub(super) fn run<W: Write>(given: &HostSetup, out: &mut Output<W>) -> Result<Exit, Failure> {
    let daemon = Daemon::find()?;
    let mut arguments = vec![OsString::from("--setup-host")];
    arguments.extend(given.undo.then(|| OsString::from("--undo")));
    arguments.extend(given.nic.iter().map(|nic| OsString::from(format!("--nic={nic}"))));
    arguments.extend(host::config_arguments(given.config.as_deref()));
    let DaemonOutput { value, code } = daemon.run_json(&arguments)?;
    let plan = Plan::deserialize(&value).map_err(|why| daemon.unreadable(&why))?;

    let is_refused = code != Some(0);
    let mut text = text(&plan, out.colour);
    if plan.steps.is_empty() {
        text += match (is_refused, given.undo) {
            (true, _) => "nothing was changed: fix what failed, and repeat the command\n",
            (false, true) => "nothing to undo: this host is not set up\n",
            (false, false) => "nothing to do: this host is set up\n",
        };
    }
    out.report(&Report { value: &value, names: plan.steps.clone(), text })?;
    if is_refused {
        return Ok(Exit::Problems);
    }
    if given.dry_run || plan.steps.is_empty() {
        return Ok(Exit::Ok);
    }
    if !given.yes {
        confirm("Make these changes?")?;
    }
    arguments.push(format!("--apply={}", plan.fingerprint).into());
    let status = daemon.run(&arguments)?.status;
    if !status.success() {
        return Err(Failure::HostSetup { code: status.code() });
    }
    if out.format.is_text() {
        out.wrapped(if given.undo {
            "the setup is undone\n"
        } else {
            "this host is set up: see `sluice status`; `sluice host setup --undo` takes it back\n"
        })?;
    }
    Ok(Exit::Ok)
}

fn text(plan: &Plan, colour: Colour) -> String {
    let mut text = host::lines(&plan.findings, colour);
    if !plan.steps.is_empty() {
        text += if text.is_empty() { "The plan:\n" } else { "\nThe plan:\n" };
    }
    for (number, step) in (1..).zip(&plan.steps) {
        _ = writeln!(text, "{number:>4}. {step}");
    }
    text
}
