//! A host's disk, and the ways in which it can be stale or damaged at boot.

use std::sync::Arc;

use bridge_model::replicated::{NodeId, Replicated};
use bridge_model::topology::Topology;

use crate::faults::Kind;
use crate::world::World;

/// A host's cluster identity: its cluster, which determines its keys, and its member ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// An index into [`World::clusters`].
    pub(crate) cluster: usize,
    pub(crate) member: NodeId,
}

#[derive(Clone, Debug)]
pub(crate) struct Disk {
    /// The host that the node file names.
    pub(crate) name: usize,
    pub(crate) site: Arc<Topology>,
    /// The host's cluster identity; `None` if the next start founds a cluster.
    pub(crate) identity: Option<Identity>,
    /// The state in the Raft store, or `None` if the store is damaged.
    pub(crate) store: Option<Arc<Replicated>>,
    pub(crate) needs_lease: bool,
    pub(crate) is_alone: bool,
}

impl Disk {
    /// Creates a disk with a node file and a site file, but no state folder.
    pub(crate) const fn new(name: usize, site: Arc<Topology>) -> Self {
        Self { name, site, identity: None, store: None, needs_lease: false, is_alone: false }
    }
}

/// A write to one of the files that are kept outside the Raft store.
#[derive(Debug)]
pub(crate) enum Write {
    Site(Arc<Topology>),
    NeedsLease(bool),
    Alone(bool),
}

impl World {
    /// Returns the disk of `host` for modification, after saving its current content as a backup.
    pub(crate) fn disk_mut(&mut self, host: usize) -> &mut Disk {
        let host = &mut self.hosts[host];
        host.backups.push(host.disk.clone());
        &mut host.disk
    }

    pub(crate) fn write(&mut self, host: usize, write: Write) {
        let (is_full, is_hung) =
            (self.has(host, &[Kind::FullDisk]), self.has(host, &[Kind::HungDisk]));
        // A marker is cleared by deleting its file, which needs no space.
        let needs_space = !matches!(write, Write::NeedsLease(false) | Write::Alone(false));
        if is_hung || is_full && needs_space {
            return;
        }
        let disk = self.disk_mut(host);
        match write {
            Write::Site(site) => disk.site = site,
            Write::NeedsLease(needs_lease) => disk.needs_lease = needs_lease,
            Write::Alone(is_alone) => disk.is_alone = is_alone,
        }
    }

    /// Returns a random past or present state of the disk of `host`.
    fn any_backup(&mut self, host: usize) -> Disk {
        let host = &self.hosts[host];
        let all: Vec<&Disk> = host.backups.iter().chain([&host.disk]).collect();
        self.random.pick(&all).clone()
    }

    /// Replaces the disk of a powered-off host with the one that `kind` describes.
    pub(crate) fn replace_disk(&mut self, host: usize, kind: Kind) {
        let (own, other) = (self.hosts[host].disk.clone(), usize::from(host == 0));
        *self.disk_mut(host) = match kind {
            Kind::EmptyDisk => Disk::new(host, own.site),
            Kind::OldDisk => self.any_backup(host),
            Kind::ClonedState => Disk { name: host, ..self.any_backup(other) },
            Kind::ClonedDisk => self.any_backup(other),
            Kind::TornDisk => Disk {
                site: self.any_backup(host).site,
                needs_lease: self.any_backup(host).needs_lease,
                is_alone: self.any_backup(host).is_alone,
                store: own.store.filter(|_| self.random.pick(&[true, false])),
                ..own
            },
            Kind::DamagedStore => Disk { store: None, ..own },
            Kind::Refound => Disk { identity: None, store: None, ..own },
            _ => own,
        };
    }
}
