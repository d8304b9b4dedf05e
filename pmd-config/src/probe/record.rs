//! The record of the changes made by `sluice host setup`: what `--undo` reverts, and the NICs' names before they left
//! their kernel drivers.
//!
//! The record is written before the changes are made, so it may list more than was done, but never less.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::root::Root;
use crate::nic::Binding;
use crate::node::PciAddress;

/// The changes made by `sluice host setup`, and the host's state before them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The setup enabled the service.
    pub enabled_service: bool,
    /// The setup started the service.
    pub started_service: bool,
    /// The service was running before the first setup.
    pub found_running: bool,
    /// The text of the node file, if the setup wrote it.
    pub node_file: Option<String>,
    /// The directories that the setup created.
    pub folders: BTreeSet<PathBuf>,
    /// The other files that the setup wrote.
    pub files: Vec<RecordedFile>,
    /// The NICs that the setup took for DPDK.
    pub nics: Vec<RecordedNic>,
    /// The hugepages that the setup reserved.
    pub hugepages: Vec<RecordedPages>,
}

/// A file that the setup wrote.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordedFile {
    pub path: PathBuf,
    /// The file's previous content, if it existed.
    pub before: Option<String>,
}

/// A NIC that the setup took for DPDK.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordedNic {
    #[serde(with = "address")]
    pub address: PciAddress,
    /// The names of the NIC's kernel interfaces.
    pub names: Vec<String>,
    /// The MACs of those interfaces, in lower case with colons.
    pub macs: Vec<String>,
    /// The NIC's driver before the setup.
    pub driver_before: Option<String>,
    /// The NIC's binding; `None` if it stays on a bifurcated driver.
    pub binding: Option<Binding>,
    /// The kernel modules that DPDK needs for the NIC.
    pub modules: Vec<String>,
}

/// The hugepages of one NUMA node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordedPages {
    /// The NUMA node.
    pub numa: u32,
    /// The sysfs file that holds the page count.
    pub file: PathBuf,
    /// The page count before the setup.
    pub before: u64,
    /// The minimum page count that is reserved at every boot.
    pub count: u64,
}

/// The record exists but cannot be read or parsed.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot read {path}: {0}; restore the file, or delete it and undo the setup by hand \
     (docs/setup/install.md#prepare-the-host lists what it changes)",
    path = Record::PATH
)]
pub struct RecordError(String);

impl Record {
    /// Path of the setup record. It is outside the state directory, because the daemon can write to that directory and
    /// restoring a backup replaces it.
    pub const PATH: &str = "/var/lib/sluice-host/setup.toml";

    /// The record of the host below `root`; `None` if the host was never set up.
    pub fn read(root: &Root) -> Result<Option<Self>, RecordError> {
        match std::fs::read_to_string(root.path(Self::PATH)) {
            Ok(text) => toml::from_str(&text)
                .map(Some)
                .map_err(|error| RecordError(error.message().to_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(RecordError(error.to_string())),
        }
    }

    /// The NIC at `address`.
    pub fn nic(&self, address: PciAddress) -> Option<&RecordedNic> {
        self.nics.iter().find(|nic| nic.address == address)
    }
}

mod address {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    use crate::node::PciAddress;

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "the form that serde asks for")]
    pub(super) fn serialize<S: Serializer>(address: &PciAddress, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(address)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<PciAddress, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}
