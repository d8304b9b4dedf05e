//! What is measured. A device under test is a program that describes itself and, when told, sets itself up between
//! the generator's two links: those of this tree are the scripts in `perf/devices`, whose `lib.sh` has the contract.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde::Deserialize;

use super::PeersError;
use super::case::{Case, Work};
use super::trial::Trial;

/// What a device is measured for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// It is this gateway.
    Gateway,
    /// It looks at no frame: what the drivers cost.
    Drivers,
    /// It does the same work as the gateway.
    #[default]
    Peer,
}

/// How frames get to a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Link {
    /// It is the client of the generator's sockets.
    #[default]
    Memif,
    /// It makes two kernel interfaces and runs the generator beside them.
    Veth,
    /// It offers two vhost-user sockets, of which the generator is the guest.
    Vhost,
}

/// A device under test, as it describes itself.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Device {
    #[serde(skip)]
    program: PathBuf,
    /// As a report calls it.
    pub name: String,
    /// What it is measured for.
    pub part: Part,
    /// What it can do.
    pub(super) works: Vec<Work>,
    /// What has to be installed and is not.
    pub(super) missing: Option<String>,
    /// The largest MTU that it can do.
    mtu_max: Option<u32>,
    pub(super) link: Link,
    /// Frames leave it with the tags that they came with.
    pub(super) keeps_tags: bool,
    /// Accepted, and no longer needed: the generator takes any number of queues.
    more_queues: u16,
    /// How much longer it has to warm up for each station, in microseconds.
    pub(super) warm_up_us: f64,
}

impl Device {
    /// The scripts of this tree, in the order in which they take turns: the gateway is between those closest to it.
    pub const SCRIPTS: [&str; 5] = ["testpmd", "sluice", "vpp", "open-vswitch", "linux-bridge"];

    /// Those of this tree that `only` names, or all if it is empty; then those of these programs.
    pub fn all(only: &[String], others: &[PathBuf]) -> Result<Vec<Self>, PeersError> {
        let is_wanted = |name: &&str| only.is_empty() || only.iter().any(|one| one == name);
        let ours = Self::SCRIPTS.into_iter().filter(is_wanted).map(script);
        ours.chain(others.iter().cloned()).map(|program| Self::ask(&program)).collect()
    }

    /// This gateway.
    pub fn gateway() -> Result<Self, PeersError> {
        Self::ask(&script("sluice"))
    }

    /// Has a program describe its device.
    pub(super) fn ask(program: &Path) -> Result<Self, PeersError> {
        let refused = |reason: String| PeersError::Describe { program: program.to_owned(), reason };
        let output = Command::new(program).arg("describe").stderr(Stdio::inherit()).output();
        let output = output.map_err(|error| refused(error.to_string()))?;
        let device: Self = toml::from_slice(&output.stdout)
            .map_err(|error: toml::de::Error| refused(error.message().to_owned()))?;
        if device.name.is_empty() || device.works.is_empty() {
            return Err(refused("it has to print a name and its works".to_owned()));
        }
        Ok(Self { program: program.to_owned(), ..device })
    }

    /// Whether it can be measured at a case, here.
    pub(super) fn can(&self, case: Case) -> bool {
        let fits = self.mtu_max.is_none_or(|most| case.mtu() <= most);
        self.missing.is_none() && self.works.contains(&case.work) && fits
    }

    /// How frames get to it for a work.
    pub(super) fn link(&self, work: Work) -> Link {
        if work == Work::Vhost { Link::Vhost } else { self.link }
    }

    /// What runs it for a case, with its files and its log in `folder`.
    pub(super) fn command(&self, trial: &Trial, case: Case, folder: &Path) -> io::Result<Command> {
        let log = File::create(folder.join("device.log"))?;
        let mut command = Command::new(&self.program);
        command.arg("run").stdout(log.try_clone()?).stderr(log);
        command.env("FOLDER", folder).env("SLUICED", &trial.sluiced).env("WORK", case.work.name());
        let numbers = [
            ("CPU", trial.device_cpu),
            ("HELPER_CPU", trial.generator_cpu),
            ("PASSES", trial.passes(self, case)),
            ("MACS", case.macs),
            ("UNDERLAY_MTU", case.mtu()),
            ("FIRST_VID", Work::FIRST_VID),
            ("VLANS", case.work.vlans()),
        ];
        command.envs(numbers.map(|(name, number)| (name, number.to_string())));
        Ok(command)
    }
}

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("devices").join(name)
}

/// A device at work. It ends when its standard input does: when this is dropped, or this process dies.
#[derive(Debug)]
pub(super) struct Running(Child);

impl Running {
    pub(super) fn start(mut command: Command) -> io::Result<Self> {
        command.stdin(Stdio::piped()).spawn().map(Self)
    }

    pub(super) const fn process(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Closes its input first. How it ended says nothing: the generator is the judge.
        let _ = self.0.wait();
    }
}
