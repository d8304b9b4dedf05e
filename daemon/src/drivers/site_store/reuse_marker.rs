//! Stores the reuse [`Marker`] before each write of the site file, so that a daemon that starts from that file knows
//! which peers to quarantine.

use std::fs;
use std::path::{Path, PathBuf};

use bridge_model::reuse::Marker;
use parking_lot::Mutex;

use super::{SiteStore, WriteError, durable};

#[derive(Debug)]
pub(super) struct MarkerFile {
    path: PathBuf,
    /// The reuse marker to store next. The lock is never held during a disk write, because the control thread takes it.
    wanted: Mutex<Marker>,
    stored: Mutex<Marker>,
}

impl MarkerFile {
    pub(super) fn open(state: &Path) -> Self {
        let path = state.join("reuse");
        let text = fs::read_to_string(&path).unwrap_or_default();
        let marker = Marker::parse(&text).unwrap_or_default();
        Self { path, wanted: Mutex::new(marker.clone()), stored: Mutex::new(marker) }
    }

    pub(super) fn flush(&self) -> Result<(), WriteError> {
        let mut stored = self.stored.lock();
        let wanted = self.wanted.lock().clone();
        if *stored != wanted {
            durable::replace(&self.path, format!("{wanted}\n").as_bytes())?;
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

    /// Sets the marker that is stored with the next copy of the site.
    pub fn set_reuse_marker(&self, marker: &Marker) {
        self.reuse.wanted.lock().clone_from(marker);
    }
}
