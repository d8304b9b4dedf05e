//! Stores the [`Marker`] ahead of each copy of the site, so that a start from that copy knows which peers to distrust.

use std::fs;
use std::path::{Path, PathBuf};

use bridge_model::reuse::Marker;
use parking_lot::Mutex;

use super::{SiteStore, WriteError, durable};

#[derive(Debug)]
pub(super) struct MarkerFile {
    path: PathBuf,
    /// The marker to store next. Never locked during a write, because the control thread sets it.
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
    /// The marker that was set last, in this run or an earlier one.
    pub fn reuse_marker(&self) -> Marker {
        self.reuse.wanted.lock().clone()
    }

    /// Sets the marker that is stored with the next copy of the site.
    pub fn set_reuse_marker(&self, marker: &Marker) {
        self.reuse.wanted.lock().clone_from(marker);
    }
}
