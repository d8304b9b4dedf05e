//! The setup's view of a host: the probe, plus state from systemd and `ip`.

use std::path::Path;
use std::process::{Command, Stdio};

use super::step::Unit;
use crate::check::Findings;
use crate::instance::{self, Holder};
use crate::node::NodeFile;
use crate::probe::{Environment, Host, Record, RecordError, RecordedNic, Root};

/// Search path for programs. An operator's own `PATH` often lacks the `sbin` directories.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Runs the host's programs, and gives commands to its kernel.
pub trait Programs {
    /// Runs `program` and returns its standard output.
    ///
    /// # Errors
    /// Returns the program's error output if it fails.
    fn run(&mut self, program: &str, arguments: &[&str]) -> Result<String, String>;

    /// Writes `text` to a file of sysfs.
    ///
    /// # Errors
    /// Returns the file's name and the kernel's error.
    fn write(&mut self, file: &Path, text: &str) -> Result<(), String> {
        std::fs::write(file, text).map_err(|error| format!("{}: {error}", file.display()))
    }
}

/// Runs the real programs of this machine.
#[derive(Clone, Copy, Debug)]
pub struct SystemPrograms;

impl Programs for SystemPrograms {
    fn run(&mut self, program: &str, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(program);
        command.args(arguments).env_clear().env("PATH", PATH).stdin(Stdio::null());
        let output = command.output().map_err(|error| format!("cannot run {program}: {error}"))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        let stderr = stderr.split_whitespace().collect::<Vec<_>>().join(" ");
        Err(format!("{program} ended with {}: {stderr}", output.status))
    }
}

/// Errors that prevent planning.
#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    /// systemd is not running, and the setup has no other means of acting at boot.
    #[error(
        "systemd is not running: prepare this host by hand, as `sluice check --host` advises, and \
         start sluiced yourself"
    )]
    NoSystemd,
    /// The record of an earlier setup is damaged.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// Running `systemctl` or `ip` failed.
    #[error("{0}; the setup needs working systemctl and ip commands (apt install iproute2)")]
    Program(String),
}

/// The host state from which the setup is planned: the probe result and the state of the systemd units.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The result of the probe.
    pub host: Host,
    pub(super) is_set_up: bool,
    pub(super) service: UnitState,
    pub(super) hugepages: UnitState,
    /// The daemon that runs with the node file, as the service or otherwise.
    pub(super) holder: Option<Holder>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct UnitState {
    pub(super) is_loaded: bool,
    pub(super) is_enabled: bool,
    pub(super) activity: Activity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Running,
    /// Starting, stopping, or waiting to be restarted.
    Changing,
    Stopped,
}

impl Survey {
    /// Inspects the host below `root` without changing anything.
    pub fn take(
        root: &Root,
        environment: &Environment,
        node: Option<&NodeFile>,
        programs: &mut impl Programs,
    ) -> Result<Self, SurveyError> {
        let mut host = Host::probe(root, environment);
        if !host.has_systemd {
            return Err(SurveyError::NoSystemd);
        }
        let is_set_up = Record::read(root)?.is_some();
        add_addresses_and_routes(&mut host, programs).map_err(SurveyError::Program)?;
        let service = UnitState::of(Unit::Daemon, programs).map_err(SurveyError::Program)?;
        let hugepages = UnitState::of(Unit::Hugepages, programs).map_err(SurveyError::Program)?;
        let holder = node.and_then(instance::other_holder);
        if let Some(holder) = holder {
            host.memory.release(root, holder.pid);
        }
        Ok(Self { host, is_set_up, service, hugepages, holder })
    }

    /// The running daemon, if it runs outside systemd.
    pub(super) fn unmanaged_daemon(&self) -> Option<Holder> {
        self.holder.filter(|_| self.service.activity == Activity::Stopped)
    }

    /// Whether the service must be stopped to close its NICs. Records a failure if a daemon runs outside systemd.
    pub(super) fn may_stop(&self, findings: &mut Findings) -> bool {
        if let Some(holder) = self.unmanaged_daemon() {
            let text = format!("sluiced ({holder}) runs outside systemd and has the NICs open");
            findings.fail("service", text, "stop that process, then repeat the command");
        }
        self.service.activity != Activity::Stopped
    }

    pub(super) fn require_tools(&self, nics: &[RecordedNic], findings: &mut Findings) {
        let has = |program: &str| {
            PATH.split(':').any(|folder| self.host.root.exists(format!("{folder}/{program}")))
        };
        if !nics.is_empty() && !has("modprobe") {
            findings.fail("programs", "modprobe is not installed", "apt install kmod");
        }
    }
}

/// Adds from `ip` what `/proc` lacks: IPv4 addresses by interface, routing tables other than the main one, and
/// additional next hops.
fn add_addresses_and_routes(host: &mut Host, programs: &mut impl Programs) -> Result<(), String> {
    let addresses = programs.run("ip", &["-o", "address", "show", "scope", "global"])?;
    let addressed = addresses.lines().filter_map(|line| line.split_whitespace().nth(1));
    let addressed = host.with_lower(addressed);
    host.management.routed.extend(addressed);

    let routes = programs.run("ip", &["-o", "-4", "route", "show", "table", "all"])?;
    let defaults = routes.lines().filter(|line| line.starts_with("default "));
    let devices = defaults.flat_map(|line| line.split(" dev ").skip(1));
    let devices = host.with_lower(devices.filter_map(|rest| rest.split_whitespace().next()));
    host.management.default_route.extend(devices);
    Ok(())
}

impl UnitState {
    fn of(unit: Unit, programs: &mut impl Programs) -> Result<Self, String> {
        let properties = "--property=LoadState,UnitFileState,ActiveState";
        let text = programs.run("systemctl", &["show", properties, unit.name()])?;
        let value = |key: &str| {
            text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap_or("")
        };
        Ok(Self {
            is_loaded: value("LoadState") == "loaded",
            is_enabled: value("UnitFileState") == "enabled",
            activity: match value("ActiveState") {
                "active" | "reloading" => Activity::Running,
                "activating" | "deactivating" => Activity::Changing,
                _ => Activity::Stopped,
            },
        })
    }
}
