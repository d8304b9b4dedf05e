//! Devices under test. Each is a program that describes itself and, on request, sets itself up between the generator's
//! two links. The built-in ones are the scripts in `perf/devices`, whose `lib.sh` defines the contract.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;

use super::PeersError;
use super::case::{Case, Work, name};
use super::trial::Trial;

/// A device's role in the comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Sluice itself.
    Gateway,
    /// A baseline that inspects no frames, to show the cost of the drivers.
    Drivers,
    /// A baseline that only swaps the MACs, to show the cost of the drivers and of one write to each frame.
    Macswap,
    /// An older release of Sluice.
    Baseline,
    /// Another switch that does the same work as the gateway.
    #[default]
    Peer,
}

/// The kind of link between the generator and a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Link {
    /// The device is a client of the generator's memif sockets.
    #[default]
    Memif,
    /// The device creates two veth interfaces and runs the generator on them.
    Veth,
    /// The device offers two vhost-user sockets, with the generator as the guest.
    Vhost,
}

/// A device under test, as it describes itself.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Device {
    #[serde(skip)]
    program: PathBuf,
    /// The name used in reports.
    pub name: String,
    /// The device's role in the comparison.
    pub part: Role,
    /// The workloads that the device supports.
    pub(super) works: Vec<Work>,
    /// The workloads that it supports on DPDK's `net_memif`.
    ethdev_works: Vec<Work>,
    /// Whether it cannot use that driver's zero copy.
    ethdev_copies: bool,
    /// A required program that is not installed, if any.
    pub(crate) missing: Option<String>,
    /// The largest supported MTU.
    mtu_max: Option<u32>,
    pub(super) link: Link,
    /// Whether the device forwards frames with their tags unchanged.
    pub(super) keeps_tags: bool,
    /// Whether the device can have many VXLAN peers behind a router, over any of the underlays.
    routed_peers: bool,
    /// Accepted but ignored: the generator handles any number of queues.
    more_queues: u16,
    /// Additional warm-up time per MAC, in microseconds.
    pub(super) warm_up_us: f64,
}

impl Device {
    /// Names of the built-in device scripts.
    pub const SCRIPTS: [&str; 6] =
        ["testpmd", "sluice", "vpp", "open-vswitch", "linux-bridge", "testpmd-macswap"];

    /// Returns the built-in devices named in `only` (all if it is empty), followed by those of the programs in
    /// `others`.
    pub fn all(only: &[String], others: &[PathBuf]) -> Result<Vec<Self>, PeersError> {
        let is_wanted = |name: &&str| only.is_empty() || only.iter().any(|one| one == name);
        let ours = Self::SCRIPTS.into_iter().filter(is_wanted).map(script);
        ours.chain(others.iter().cloned()).map(|program| Self::describe(&program)).collect()
    }

    /// Returns the device for Sluice itself.
    pub fn gateway() -> Result<Self, PeersError> {
        Self::describe(&script("sluice"))
    }

    /// Runs `program describe` and parses its output.
    pub(super) fn describe(program: &Path) -> Result<Self, PeersError> {
        let refused = |reason: String| PeersError::Describe { program: program.to_owned(), reason };
        let output = Command::new(program).arg("describe").stderr(Stdio::inherit()).output();
        let output = output.map_err(|error| refused(error.to_string()))?;
        let device: Self = toml::from_slice(&output.stdout)
            .map_err(|error: toml::de::Error| refused(error.message().to_owned()))?;
        if device.name.is_empty() || device.works.is_empty() && device.ethdev_works.is_empty() {
            return Err(refused("it has to print a name and its works".to_owned()));
        }
        Ok(Self { program: program.to_owned(), ..device })
    }

    /// Whether the device can run `case` on this machine.
    pub fn supports(&self, case: Case) -> bool {
        let fits = self.mtu_max.is_none_or(|most| case.mtu() <= most);
        // A device that leaves frames unchanged needs no tunnels, and has only two ports.
        let reaches_peers =
            !case.is_routed() || self.routed_peers || self.keeps_tags && !case.has_two_uplinks();
        let does_work = if case.variant.ethdev {
            self.ethdev_works.contains(&case.work) && (case.variant.copy || !self.ethdev_copies)
        } else {
            self.works.contains(&case.work)
        };
        self.missing.is_none() && does_work && fits && reaches_peers
    }

    /// Whether the device runs `case` as a member of a cluster.
    pub(super) fn is_clustered(&self, case: Case) -> bool {
        case.is_redundant() && matches!(self.part, Role::Gateway | Role::Baseline)
    }

    /// Returns the kind of link that the device uses for `work`.
    pub(super) fn link(&self, work: Work) -> Link {
        if work == Work::Vhost { Link::Vhost } else { self.link }
    }

    /// Builds the command that runs the device for `case`, with its files and log in `folder`.
    pub(super) fn command(&self, trial: &Trial, case: Case, folder: &Path) -> io::Result<Command> {
        let log = File::create(folder.join("device.log"))?;
        let mut command = Command::new(&self.program);
        command.arg("run").stdout(log.try_clone()?).stderr(log);
        command.env("FOLDER", folder).env("SLUICED", &trial.sluiced).env("WORK", name(&case.work));
        command.env("REDUNDANT", if case.is_redundant() { "yes" } else { "no" });
        command.env("ETHDEV", if case.variant.ethdev { "net_memif" } else { "" });
        if case.is_routed() {
            command.env("UNDERLAY", name(&case.variant.underlay));
        }
        if case.variant.copy {
            command.env("ZERO_COPY", "no");
        }
        let numbers = [
            ("CPU", trial.device_cpu),
            ("HELPER_CPU", trial.generator_cpu),
            ("PASSES", trial.passes(self, case)),
            ("MACS", case.macs),
            ("UNDERLAY_MTU", case.mtu()),
            ("FIRST_VID", Work::FIRST_VID),
            ("VLANS", case.vlans()),
            ("PEERS", case.variant.peers.into()),
            ("PEERS_PER_VNI", case.variant.peers_per_vni().into()),
        ];
        command.envs(numbers.map(|(name, number)| (name, number.to_string())));
        Ok(command)
    }
}

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("devices").join(name)
}
