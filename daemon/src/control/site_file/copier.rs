//! Keeps the site file a copy of the running site, and never overwrites an edit that nobody has loaded.

use std::io::ErrorKind;
use std::sync::Arc;

use bridge_model::preflight::truncation;
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use crate::drivers::site_store::{Fingerprint, ReadError, SiteStore, Stamp, heading};
use crate::state::{FileState, Shared, SiteView};

/// How often a copy begins while the file keeps changing under it.
const ATTEMPTS: usize = 3;

/// A site file that no person has written.
fn written(topology: &Topology, revision: Revision) -> String {
    heading(revision) + &truncation::export(topology)
}

pub(super) struct Copier {
    shared: Arc<Shared>,
    store: SiteStore,
    /// Of the file, when it last was a copy of what the cluster has agreed on.
    fingerprint: Option<Fingerprint>,
    /// Of the file, when it was last looked at.
    stamp: Option<Stamp>,
    /// An author's text that could not be written to the file.
    uncopied: Option<String>,
    /// What the file holds, if it was made or found to be a copy.
    copied: Option<(Fingerprint, Arc<Topology>)>,
}

impl Copier {
    pub(super) fn new(
        shared: Arc<Shared>,
        store: SiteStore,
        fingerprint: Option<Fingerprint>,
    ) -> Self {
        Self { shared, stamp: store.stamp(), store, fingerprint, uncopied: None, copied: None }
    }

    /// The file has been a copy of a revision, at the start or since.
    pub(super) const fn was_copy(&self) -> bool {
        self.fingerprint.is_some()
    }

    /// Whether the file holds the last copy.
    pub(super) fn is_loaded(&self) -> bool {
        self.store.read().is_ok_and(|text| Some(Fingerprint::of(&text)) == self.fingerprint)
    }

    /// Makes the site file what `revision` is, so that a start without the cluster finds it. What
    /// somebody has written there and not loaded is left alone, and shown as a condition.
    pub(super) fn copy(&mut self, site: &Arc<Topology>, revision: Revision, text: Option<&str>) {
        if !(0..ATTEMPTS).any(|_| self.try_copy(site, revision, text)) {
            self.note_edited();
        }
    }

    /// False if somebody wrote or touched the file meanwhile.
    fn try_copy(&mut self, site: &Arc<Topology>, revision: Revision, text: Option<&str>) -> bool {
        let says_the_same = |disk: &str, found| match &self.copied {
            Some((fingerprint, there)) if *fingerprint == found => there == site,
            _ => {
                Some(disk) == text
                    || site::parse("site file", disk).is_ok_and(|there| there == **site)
            }
        };
        let stamp = self.store.stamp();
        let (same, is_ours) = match self.store.read() {
            Ok(disk) => {
                let found = Fingerprint::of(&disk);
                (says_the_same(&disk, found).then_some(disk), Some(found) == self.fingerprint)
            }
            Err(ReadError::Missing { .. }) if **site == Topology::default() => return true,
            Err(ReadError::Missing { .. }) => (None, true),
            // Whatever it is, we did not write it.
            Err(_) => (None, false),
        };
        let result = if let Some(disk) = same {
            self.store.note(revision, &disk)
        } else if is_ours || (text.is_some() && self.is_refused()) {
            let written = text.map_or_else(|| written(site, revision), ToOwned::to_owned);
            if self.store.stamp() != stamp {
                return false;
            }
            self.store.write(revision, &written)
        } else {
            self.note_edited();
            return true;
        };
        match result {
            Ok(fingerprint) => {
                self.note_in_force(fingerprint);
                self.copied = Some((fingerprint, Arc::clone(site)));
            }
            Err(error) if error.source.kind() == ErrorKind::Interrupted => return false,
            Err(error) => {
                self.uncopied = text.map(ToOwned::to_owned);
                let why = error.to_string();
                let before = self.shared.observed.lock().state_error.replace(why.clone());
                if before.as_ref() != Some(&why) {
                    tracing::error!(
                        error = why,
                        "cannot write the cluster's revision to the site file"
                    );
                }
            }
        }
        true
    }

    fn note_edited(&self) {
        let mut observed = self.shared.observed.lock();
        if observed.file == FileState::InForce {
            observed.file = FileState::Edited;
        }
    }

    /// Makes the copy that could not be made before, if there is one.
    pub(super) fn copy_again(&mut self, running: &SiteView) {
        if self.shared.observed.lock().state_error.is_some() {
            let text = self.uncopied.take();
            self.copy_running(running, text.as_deref());
        }
    }

    /// Makes the site file what runs.
    fn copy_running(&mut self, running: &SiteView, text: Option<&str>) {
        self.copy(&running.topology, running.revision, text);
    }

    /// Accepts a site file that says what runs, or replaces a refused one by `text`, which does.
    pub(super) fn adopt(&mut self, running: &SiteView, text: &str) {
        let on_disk = self.store.read().ok().map(|disk| Fingerprint::of(&disk));
        if on_disk.is_none() || on_disk != self.fingerprint || self.is_refused() {
            self.copy_running(running, Some(text));
        }
    }

    fn is_refused(&self) -> bool {
        matches!(self.shared.observed.lock().file, FileState::Refused(_))
    }

    /// Notices an edit of the site file. Reads it only when its time, length or inode has changed.
    ///
    /// A copy that is gone is written again, but not at once: some editors take the old file away
    /// before they write the new one.
    pub(super) fn poll(&mut self, running: &SiteView) {
        let stamp = self.store.stamp();
        let has_site = *running.topology != Topology::default();
        if stamp == self.stamp {
            if stamp.is_none() && has_site {
                self.copy_running(running, None);
            }
            return;
        }
        self.stamp = stamp;
        let state = match self.store.read() {
            Err(ReadError::Missing { .. }) if has_site => return,
            Ok(text) if Some(Fingerprint::of(&text)) == self.fingerprint => FileState::InForce,
            Ok(_) => FileState::Edited,
            Err(ReadError::Missing { .. }) => FileState::Missing,
            Err(error) => FileState::Refused(error.to_string()),
        };
        self.shared.observed.lock().file = state;
    }

    /// The site file was to be loaded and cannot be.
    pub(super) fn note_refused(&mut self, why: String) {
        tracing::error!(why, "the site file is refused");
        self.stamp = self.store.stamp();
        self.shared.observed.lock().file = FileState::Refused(why);
    }

    /// Refuses a change to `site` while the file holds an edit that nobody has loaded, unless the file says the same.
    pub(super) fn protect_edit(&self, site: &Topology) -> Result<(), Failure> {
        let on_disk = match self.store.read() {
            Ok(text) => Some(text),
            Err(ReadError::Missing { .. }) => return Ok(()),
            Err(_) => None,
        };
        let is_loaded = on_disk.as_deref().map(Fingerprint::of) == self.fingerprint;
        let says_the_same =
            |disk: &str| site::parse("site file", disk).is_ok_and(|there| there == *site);
        if is_loaded || on_disk.as_deref().is_some_and(says_the_same) {
            return Ok(());
        }
        let path = self.store.path().display();
        let message = match &self.shared.observed.lock().file {
            FileState::Refused(why) => format!(
                "{path} was edited and cannot be loaded: correct and reload it, or delete it to have it written again from the cluster's store: {why}"
            ),
            _ => format!(
                "{path} was edited and not loaded: load it first with `systemctl reload sluiced` (SIGHUP), so that the edit is not lost"
            ),
        };
        Err(Failure::new(ErrorReason::SiteFileChanged, message))
    }

    /// The site file is what runs.
    fn note_in_force(&mut self, fingerprint: Fingerprint) {
        self.fingerprint = Some(fingerprint);
        self.stamp = self.store.stamp();
        self.uncopied = None;
        let mut observed = self.shared.observed.lock();
        observed.file = FileState::InForce;
        observed.state_error = None;
    }
}
