//! Gives kernel interfaces back as they were found.
//!
//! Before a device is opened on an interface that exists, its settings are noted in a file of the
//! state folder. Closing the device restores them and removes the file. So a file that is there at
//! the start is of a daemon that died, and still says what the interface was like before Sluice.

use std::fs;
use std::path::{Path, PathBuf};

use rte_rs::{KernelLink, KernelSettings};
use serde::{Deserialize, Serialize};

use crate::claim::Claim;
use crate::node::{Kind, NodeFile};

/// The most that a device adds to its MTU for tags.
const TAGS: u32 = 8;

/// Where a node keeps its records.
pub(crate) fn folder(node: &NodeFile) -> PathBuf {
    node.state.join("kernel-interfaces")
}

/// How Sluice uses an interface, which says what it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Use {
    /// It raises the MTU and sets the interface up.
    AfPacket { mtu: u16 },
    /// The same, and it turns VLAN stripping off.
    AfXdp { mtu: u16 },
    /// DPDK's driver sets everything, and leaves the interface down.
    Tap { mtu: u16 },
}

/// One interface in one boot. Names are given out again, and so are indexes in another namespace.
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
    /// As it was found, if Sluice changes it.
    tag_stripping: Option<[bool; 2]>,
}

/// How the use of an interface ended.
#[derive(Clone, Copy, Debug)]
enum End {
    Closed,
    /// The link watchdog may have set the interface down.
    Crashed,
}

impl Record {
    fn read(path: &Path) -> Option<Self> {
        toml::from_str(&fs::read_to_string(path).ok()?).ok()
    }

    /// Nothing is synced: after a power cut the record is of no use.
    fn write(&self, path: &Path) -> Option<()> {
        let draft = path.with_extension("new");
        fs::create_dir_all(path.parent()?).ok()?;
        fs::write(&draft, toml::to_string(self).ok()?).ok()?;
        fs::rename(draft, path).ok()
    }

    /// `now` without Sluice's changes. What somebody else has changed since stays.
    fn undone(&self, now: KernelSettings, end: End) -> KernelSettings {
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

    /// An interface that is gone needs nothing, and for one that refuses there is no other way.
    fn restore(&self, link: &KernelLink, end: End) {
        if let Some(found) = self.tag_stripping {
            let _ = link.set_tag_stripping(found);
        }
        if let Ok(now) = link.settings() {
            let _ = link.apply(&self.undone(now, end));
        }
    }
}

/// A kernel interface in Sluice's use. Dropping this restores it, so drop the device first.
#[derive(Debug)]
pub(crate) struct Borrowed {
    link: KernelLink,
    record: Record,
    path: PathBuf,
}

impl Borrowed {
    /// Notes how the interface is set. `None` if there is no such interface.
    pub(crate) fn note(interface: &str, used_as: Use, folder: &Path) -> Option<Self> {
        let link = KernelLink::named(interface).ok()?;
        let (now, interface) = (link.settings().ok()?, Identity::of(&link));
        let path = folder.join(format!("{}.toml", interface.index));
        let left = Record::read(&path).filter(|left| left.interface == interface);
        let tag_stripping = left.as_ref().and_then(|left| left.tag_stripping).or_else(|| {
            matches!(used_as, Use::AfXdp { .. }).then(|| link.tag_stripping().ok()).flatten()
        });
        let found = left.map_or(now, |left| left.undone(now, End::Crashed));
        let record = Record { interface, used_as, found, tag_stripping };
        // A full or read-only disk must not keep a gateway from forwarding.
        record.write(&path);
        Some(Self { link, record, path })
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        self.record.restore(&self.link, End::Closed);
        let _ = fs::remove_file(&self.path);
    }
}

/// Restores the interfaces that a dead daemon left changed, and returns the records that it removed.
///
/// Those that `node` still names keep their records until they are opened: a trunk must not get its
/// carrier back from a daemon that may yet fail to start.
pub(crate) fn restore_left(node: &NodeFile) -> Vec<PathBuf> {
    let is_named = |name: &str| {
        node.interfaces.iter().any(|one| {
            matches!(&one.kind, Kind::AfPacket { interface } | Kind::AfXdp { interface } | Kind::Tap { interface } if interface == name)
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
            // Another gateway may forward on it by now.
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
    fn an_mtu_is_restored_only_if_sluice_can_have_set_it() {
        let undone = |found, now| {
            let record = record(Use::AfPacket { mtu: 1500 }, KernelSettings { mtu: found, ..UP });
            record.undone(KernelSettings { mtu: now, ..UP }, End::Closed).mtu
        };
        assert_eq!([1500, 1504, 1508].map(|now| undone(1400, now)), [1400; 3]);
        assert_eq!([1499, 1509].map(|now| undone(1400, now)), [1499, 1509]);
        assert_eq!(undone(9000, 1500), 1500, "Sluice lowers no MTU");
    }

    #[test]
    fn a_link_that_is_down_comes_back_only_after_a_crash() {
        let record = |found| record(Use::AfPacket { mtu: 1500 }, found);
        assert_eq!(record(UP).undone(DOWN, End::Closed), DOWN, "an operator set it down");
        assert_eq!(record(UP).undone(DOWN, End::Crashed), UP);
        assert_eq!(record(DOWN).undone(UP, End::Closed), DOWN);
        assert_eq!(record(DOWN).undone(UP, End::Crashed), DOWN);
    }

    #[test]
    fn a_record_is_read_as_it_was_written_and_a_damaged_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let (path, record) = (folder.path().join("a/3.toml"), record(Use::Tap { mtu: 1400 }, UP));
        record.write(&path).unwrap();
        assert_eq!(Record::read(&path), Some(record));
        fs::write(&path, "[interface]\nboot = ").unwrap();
        assert_eq!(Record::read(&path), None);
    }
}
