//! The steps of a setup: displays and applies single changes to the host.

use std::fmt;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use atomic_file::{Draft, Mode, sync_parent};

use super::driver::{bind, release};
use super::files::HEADER;
use super::survey::Programs;
use crate::amount::ByteSize;
use crate::nic::Binding;
use crate::node::{NodeFile, PciAddress};
use crate::probe::{Record, Root};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Unit {
    Daemon,
    Hugepages,
}

impl Unit {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Daemon => "sluiced.service",
            Self::Hugepages => "sluice-hugepages.service",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    Record(Box<Record>),
    LoadModule(String),
    Hugepages {
        numa: u32,
        page: ByteSize,
        file: PathBuf,
        from: u64,
        to: u64,
    },
    Bind {
        address: PciAddress,
        label: String,
        from: Option<String>,
        to: &'static str,
    },
    /// Returns a NIC to its previous driver, or to the one that the kernel chooses.
    Release {
        address: PciAddress,
        to: Option<String>,
    },
    Write {
        path: PathBuf,
        text: String,
        purpose: &'static str,
    },
    CreateNodeFile {
        text: String,
    },
    /// Removes a file, and then those of `folders` that are empty.
    Remove {
        path: PathBuf,
        folders: Vec<PathBuf>,
    },
    Reload,
    Enable(Unit),
    Disable(Unit),
    Start,
    Stop,
}

/// A step that failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {step}: {cause}")]
pub struct StepError {
    step: String,
    cause: String,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let daemon = Unit::Daemon.name();
        match self {
            Self::Record(_) => write!(f, "write {}: what --undo takes back", Record::PATH),
            Self::LoadModule(name) => write!(f, "load the kernel module {name}"),
            Self::Hugepages { numa, page, from, to, .. } => {
                write!(f, "change the {page} hugepages of NUMA {numa} from {from} to {to}")
            }
            Self::Bind { label, from: Some(from), to, .. } => {
                write!(f, "move {label} from {from} to {to}")
            }
            Self::Bind { label, from: None, to, .. } => write!(f, "bind {label} to {to}"),
            Self::Release { address, to } => {
                write!(f, "give {address} back to {}", to.as_deref().unwrap_or("the kernel"))
            }
            Self::Write { path, purpose, .. } => write!(f, "write {}: {purpose}", path.display()),
            Self::CreateNodeFile { text } => {
                let sections = text.lines().filter_map(|line| line.strip_prefix("[interfaces."));
                let names: Vec<&str> = sections.map(|rest| rest.trim_end_matches(']')).collect();
                let (path, names) = (NodeFile::DEFAULT_PATH, names.join(", "));
                write!(f, "write {path}: a node file with the interfaces {names}")
            }
            Self::Remove { path, .. } => write!(f, "remove {}", path.display()),
            Self::Reload => f.write_str("reload systemd's units"),
            Self::Enable(unit) => write!(f, "enable {}", unit.name()),
            Self::Disable(unit) => write!(f, "disable {}", unit.name()),
            Self::Start => write!(f, "start {daemon}"),
            Self::Stop => write!(f, "stop {daemon}: this host stops forwarding"),
        }
    }
}

impl Step {
    /// Whether the step unbinds a NIC that DPDK may have open.
    pub(super) fn takes_from_dpdk(&self) -> bool {
        matches!(self, Self::Bind { from: Some(driver), .. } if Binding::is_driver(driver))
    }

    pub(super) fn apply(&self, root: &Root, programs: &mut impl Programs) -> Result<(), StepError> {
        let mut systemctl = |arguments: &[&str]| programs.run("systemctl", arguments).map(drop);
        let describe = |outcome: io::Result<()>| outcome.map_err(|error| error.to_string());
        let outcome = match self {
            Self::Record(record) => {
                toml::to_string(record).map_err(|error| error.to_string()).and_then(|text| {
                    describe(replace(&root.path(Record::PATH), &format!("{HEADER}{text}")))
                })
            }
            Self::Write { path, text, .. } => describe(replace(&root.path(path), text)),
            Self::CreateNodeFile { text } => {
                describe(create(&root.path(NodeFile::DEFAULT_PATH), text))
            }
            Self::Remove { path, folders } => describe(remove(root, path, folders)),
            Self::Hugepages { file, to, .. } => set_hugepages(root, file, *to),
            Self::Reload => systemctl(&["daemon-reload"]),
            Self::Enable(unit) => systemctl(&["enable", unit.name()]),
            Self::Disable(Unit::Daemon) => systemctl(&["disable", Unit::Daemon.name()]),
            Self::Disable(unit) => systemctl(&["disable", "--now", unit.name()]),
            Self::Start => systemctl(&["start", Unit::Daemon.name()]),
            Self::Stop => systemctl(&["stop", Unit::Daemon.name()]),
            Self::LoadModule(name) => programs.run("modprobe", &[name]).map(drop),
            Self::Bind { address, from, to, .. } => {
                bind(root, programs, *address, to).inspect_err(|_| {
                    // A failed bind leaves the NIC without a driver, so release it. The bind error is the one to
                    // report.
                    _ = release(root, programs, *address, from.as_deref());
                })
            }
            Self::Release { address, to } => release(root, programs, *address, to.as_deref()),
        };
        outcome.map_err(|cause| StepError { step: self.to_string(), cause })
    }
}

/// Sets a hugepage count and reads it back: the kernel accepts any count, but reserves only the pages that it finds.
fn set_hugepages(root: &Root, file: &Path, count: u64) -> Result<(), String> {
    fs::write(root.path(file), count.to_string()).map_err(|error| error.to_string())?;
    match root.number::<u64>(file) {
        Some(reserved) if reserved < count => Err(format!(
            "the kernel found only {reserved}, because memory is short or fragmented; a reboot helps"
        )),
        _ => Ok(()),
    }
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    write_temp(path, text)?.rename(path)?;
    sync_parent(path)
}

/// Creates a file atomically. Fails if it has appeared since the plan was made.
fn create(path: &Path, text: &str) -> io::Result<()> {
    write_temp(path, text)?.rename_new(path)?;
    sync_parent(path)
}

/// Writes `text` to a hidden file next to `path`, so that a power cut cannot leave a partial file under the real name.
fn write_temp(path: &Path, text: &str) -> io::Result<Draft> {
    let missing: Vec<&Path> = path.ancestors().skip(1).take_while(|up| !up.exists()).collect();
    for folder in missing.into_iter().rev() {
        fs::create_dir(folder)?;
        fs::set_permissions(folder, Permissions::from_mode(0o755))?;
    }
    // Write through `Draft`, which follows no symlink: the daemon may write to /etc/sluice, and a symlink there could
    // make root overwrite another file.
    Draft::write(&path.with_file_name(".sluice-host-setup"), Mode::Exact(0o644), text.as_bytes())
}

fn remove(root: &Root, path: &Path, folders: &[PathBuf]) -> io::Result<()> {
    fs::remove_file(root.path(path))?;
    for folder in folders {
        // Fails harmlessly if the directory is not empty.
        _ = fs::remove_dir(root.path(folder));
    }
    Ok(())
}
