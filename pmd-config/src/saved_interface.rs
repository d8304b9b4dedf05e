//! Restores kernel interfaces to their original settings.
//!
//! Before a device is opened on an existing interface, its settings are saved to a file in the state directory. Closing
//! the device restores them and removes the file. So a file that exists at start-up was left by a crashed daemon, and
//! still holds the interface's original settings.

use std::fs;
use std::path::{Path, PathBuf};

use atomic_file::{Draft, Mode};
use rte_rs::{KernelLink, KernelSettings};
use serde::{Deserialize, Serialize};

use crate::claim::Claim;
use crate::node::{Kind, NodeFile};

/// Maximum number of bytes that a device adds to its MTU for VLAN tags.
const TAGS: u32 = 8;

/// The directory of a node's saved interface settings.
pub(crate) fn folder(node: &NodeFile) -> PathBuf {
    node.state.join("kernel-interfaces")
}

/// How Sluice uses an interface, which determines the settings that it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Use {
    /// A packet socket, with the configured MTU. Sluice raises the interface's MTU and sets it up.
    AfPacket { mtu: u16 },
    /// XDP sockets, with the configured MTU. Sluice raises the interface's MTU, sets it up and turns VLAN stripping
    /// off.
    AfXdp { mtu: u16 },
    /// A tap, with the configured MTU. DPDK's tap driver overwrites all of the interface's settings, and leaves it
    /// down.
    Tap { mtu: u16 },
}

/// Identifies an interface within one boot. Names are reused, and so are indexes in other namespaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Identity {
    boot: String,
    namespace: u64,
    index: u32,
}

impl Identity {
    fn of(link: &KernelLink) -> Self {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        Self { boot: boot.trim().to_owned(), namespace: link.namespace(), index: link.index() }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "KernelSettings")]
struct StoredSettings {
    mtu: u32,
    mac: [u8; 6],
    is_up: bool,
    is_promiscuous: bool,
    is_all_multicast: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    interface: Identity,
    used_as: Use,
    #[serde(with = "StoredSettings")]
    found: KernelSettings,
    /// The original tag stripping settings, if Sluice changes them.
    tag_stripping: Option<[bool; 2]>,
}

/// Whether the device on an interface was closed cleanly or the daemon crashed.
#[derive(Clone, Copy, Debug)]
enum End {
    Closed,
    /// The daemon crashed, so the link watchdog may have set the interface down.
    Crashed,
}

impl Record {
    fn read(path: &Path) -> Option<Self> {
        toml::from_str(&fs::read_to_string(path).ok()?).ok()
    }

    /// Writes the record without syncing, because it is useless after a reboot.
    fn write(&self, path: &Path) -> Option<()> {
        fs::create_dir_all(path.parent()?).ok()?;
        let (temporary, text) = (path.with_extension("new"), toml::to_string(self).ok()?);
        let draft = Draft::write_unsynced(&temporary, Mode::Masked(0o666), text.as_bytes());
        draft.ok()?.rename(path).ok()
    }

    /// Returns the current settings `now` with Sluice's changes reverted. Later changes by others are kept.
    fn restored_settings(&self, now: KernelSettings, end: End) -> KernelSettings {
        let found = self.found;
        match self.used_as {
            Use::AfPacket { mtu } | Use::AfXdp { mtu } => {
                let mtu = u32::from(mtu);
                let is_raised = now.mtu > found.mtu && (mtu..=mtu + TAGS).contains(&now.mtu);
                let is_up = match end {
                    End::Closed => found.is_up && now.is_up,
                    End::Crashed => found.is_up,
                };
                KernelSettings { mtu: if is_raised { found.mtu } else { now.mtu }, is_up, ..now }
            }
            Use::Tap { mtu } if now.mtu == u32::from(mtu) => found,
            Use::Tap { .. } => KernelSettings { mtu: now.mtu, ..found },
        }
    }

    /// Restores the settings. Errors, such as a deleted interface or a rejected setting, are ignored because there is
    /// no fallback.
    fn restore(&self, link: &KernelLink, end: End) {
        if let Some(found) = self.tag_stripping {
            let _ = link.set_tag_stripping(found);
        }
        if let Ok(now) = link.settings() {
            let _ = link.apply(&self.restored_settings(now, end));
        }
    }
}

/// The saved settings of a kernel interface that Sluice uses. Dropping this restores them, so drop the device first.
#[derive(Debug)]
pub(crate) struct SavedInterface {
    link: KernelLink,
    record: Record,
    path: PathBuf,
}

impl SavedInterface {
    /// Saves the interface's settings. Returns `None` if there is no such interface.
    pub(crate) fn save(interface: &str, used_as: Use, folder: &Path) -> Option<Self> {
        let link = KernelLink::named(interface).ok()?;
        let (now, interface) = (link.settings().ok()?, Identity::of(&link));
        let path = folder.join(format!("{}.toml", interface.index));
        let leftover = Record::read(&path).filter(|leftover| leftover.interface == interface);
        let tag_stripping =
            leftover.as_ref().and_then(|leftover| leftover.tag_stripping).or_else(|| {
                matches!(used_as, Use::AfXdp { .. }).then(|| link.tag_stripping().ok()).flatten()
            });
        let found = leftover.map_or(now, |leftover| leftover.restored_settings(now, End::Crashed));
        let record = Record { interface, used_as, found, tag_stripping };
        // Ignore write errors: a full or read-only disk must not keep a gateway from forwarding.
        record.write(&path);
        Some(Self { link, record, path })
    }
}

impl Drop for SavedInterface {
    fn drop(&mut self) {
        self.record.restore(&self.link, End::Closed);
        let _ = fs::remove_file(&self.path);
    }
}

/// Restores the interfaces that a crashed daemon left changed, and returns the paths of the removed records.
///
/// Interfaces that `node` still names keep their records until they are opened: a trunk must not regain carrier through
/// a daemon that may still fail to start.
pub(crate) fn restore_after_crash(node: &NodeFile) -> Vec<PathBuf> {
    let is_named = |name: &str| {
        node.interfaces.iter().any(|one| {
            matches!(&one.kind, Kind::AfPacket { interface } | Kind::AfXdp { interface, .. } | Kind::Tap { interface } if interface == name)
        })
    };
    let mut removed = Vec::new();
    for path in fs::read_dir(folder(node)).into_iter().flatten().flatten().map(|file| file.path()) {
        if let Some(record) = Record::read(&path)
            && let Ok(link) = KernelLink::open(record.interface.index)
            && let Ok(name) = link.name()
            && Identity::of(&link) == record.interface
        {
            if is_named(&name) {
                continue;
            }
            // Skip an interface that another gateway has claimed since.
            let Ok(_claim) = Claim::take(&name) else { continue };
            record.restore(&link, End::Crashed);
        }
        if fs::remove_file(&path).is_ok() {
            removed.push(path);
        }
    }
    removed
}

#[cfg(test)]
mod tests {
    use super::*;

    const UP: KernelSettings = KernelSettings {
        mtu: 1500,
        mac: [2, 0, 0, 0, 0, 1],
        is_up: true,
        is_promiscuous: false,
        is_all_multicast: false,
    };
    const DOWN: KernelSettings = KernelSettings { is_up: false, ..UP };

    fn record(used_as: Use, found: KernelSettings) -> Record {
        Record {
            interface: Identity { boot: "b".into(), namespace: 7, index: 3 },
            used_as,
            found,
            tag_stripping: None,
        }
    }

    #[test]
    fn mtu_is_restored_only_if_sluice_could_have_raised_it() {
        let undone = |found, now| {
            let record = record(Use::AfPacket { mtu: 1500 }, KernelSettings { mtu: found, ..UP });
            record.restored_settings(KernelSettings { mtu: now, ..UP }, End::Closed).mtu
        };
        assert_eq!([1500, 1504, 1508].map(|now| undone(1400, now)), [1400; 3]);
        assert_eq!([1499, 1509].map(|now| undone(1400, now)), [1499, 1509]);
        assert_eq!(undone(9000, 1500), 1500, "Sluice lowers no MTU");
    }

    #[test]
    fn down_link_is_restored_to_up_only_after_crash() {
        let record = |found| record(Use::AfPacket { mtu: 1500 }, found);
        assert_eq!(
            record(UP).restored_settings(DOWN, End::Closed),
            DOWN,
            "an operator set it down"
        );
        assert_eq!(record(UP).restored_settings(DOWN, End::Crashed), UP);
        assert_eq!(record(DOWN).restored_settings(UP, End::Closed), DOWN);
        assert_eq!(record(DOWN).restored_settings(UP, End::Crashed), DOWN);
    }

    #[test]
    fn saved_record_round_trips_and_corrupt_one_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let (path, record) = (folder.path().join("a/3.toml"), record(Use::Tap { mtu: 1400 }, UP));
        record.write(&path).unwrap();
        assert_eq!(Record::read(&path), Some(record));
        fs::write(&path, "[interface]\nboot = ").unwrap();
        assert_eq!(Record::read(&path), None);
    }
}
