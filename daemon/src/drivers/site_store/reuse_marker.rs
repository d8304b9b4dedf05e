//! Stores the reuse [`Marker`] before each write of the site file, so that a daemon that starts from that file knows
//! which peers to quarantine.

use std::fs;
use std::path::{Path, PathBuf};

use bridge_model::reuse::{Lineage, Marker};
use parking_lot::Mutex;

use super::{SiteStore, WriteError, durable};

const MARKER: &str = "reuse";
const LINEAGE: &str = "lineage";

#[derive(Debug)]
pub(super) struct MarkerFile {
    state: PathBuf,
    /// The reuse marker to store next. The lock is never held during a disk write, because the control thread takes it.
    wanted: Mutex<Marker>,
    stored: Mutex<Marker>,
}

impl MarkerFile {
    pub(super) fn open(state: &Path) -> Self {
        let read = |file: &str| fs::read_to_string(state.join(file)).unwrap_or_default();
        let mut marker = Marker::parse(&read(MARKER)).unwrap_or_default();
        marker.lineage = Lineage::parse(&read(LINEAGE)).unwrap_or_default();
        Self {
            state: state.to_owned(),
            wanted: Mutex::new(marker.clone()),
            stored: Mutex::new(marker),
        }
    }

    pub(super) fn flush(&self) -> Result<(), WriteError> {
        let mut stored = self.stored.lock();
        let wanted = self.wanted.lock().clone();
        if stored.lineage != wanted.lineage {
            durable::replace(&self.state.join(LINEAGE), wanted.lineage.to_string().as_bytes())?;
            stored.lineage.clone_from(&wanted.lineage);
        }
        if *stored != wanted {
            durable::replace(&self.state.join(MARKER), format!("{wanted}\n").as_bytes())?;
            *stored = wanted;
        }
        Ok(())
    }
}

impl SiteStore {
    /// Returns the most recently set reuse marker, which may come from an earlier run of the daemon.
    pub fn reuse_marker(&self) -> Marker {
        self.reuse.wanted.lock().clone()
    }

    /// Whether the disk has the most recently set marker. Waits for a write in progress.
    pub fn is_reuse_marker_stored(&self) -> bool {
        let wanted = self.reuse_marker();
        *self.reuse.stored.lock() == wanted
    }

    /// Sets the marker that is stored with the next copy of the site.
    pub fn set_reuse_marker(&self, marker: &Marker) {
        self.reuse.wanted.lock().clone_from(marker);
    }
}
