//! Keeps the site file a copy of the running site, without overwriting an edit that has not been loaded.

use std::io::ErrorKind;
use std::sync::Arc;

use bridge_model::preflight::truncation;
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::SiteSource;
use crate::drivers::site_store::{Fingerprint, ReadError, SiteStore, Stamp, heading};
use crate::state::{FileState, Shared, SiteView};

/// Maximum attempts at a copy while the file is being modified concurrently.
const ATTEMPTS: usize = 3;

/// Generates the text of a site file.
fn generate_text(topology: &Topology, revision: Revision) -> String {
    heading(revision) + &truncation::export(topology)
}

pub(super) struct Copier {
    shared: Arc<Shared>,
    store: SiteStore,
    /// The file's fingerprint when it was last a copy of a committed revision.
    fingerprint: Option<Fingerprint>,
    /// The file's stamp (time, length, inode) at the last check.
    stamp: Option<Stamp>,
    /// Source text submitted by the user, kept for a retry because writing it to the site file failed.
    uncopied: Option<SiteSource>,
    /// Fingerprint and parsed site of the file, from when it was last written or found to match a revision.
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

    /// Whether the site file has ever matched a committed revision.
    pub(super) const fn was_copy(&self) -> bool {
        self.fingerprint.is_some()
    }

    /// Whether the site file is unchanged since it last matched a committed revision.
    pub(super) fn is_loaded(&self) -> bool {
        self.store.read().is_ok_and(|text| Some(Fingerprint::of(&text)) == self.fingerprint)
    }

    /// Writes `revision` to the site file, so that a start without the cluster finds it. An edit that has not been
    /// loaded is left in place and reported as a condition.
    pub(super) fn copy(
        &mut self,
        site: &Arc<Topology>,
        revision: Revision,
        source: Option<&SiteSource>,
    ) {
        if let Some(SiteSource::Applied(text)) = source.filter(|_| site.has_owners()) {
            // The text does not become the site file, but a truncated copy of it must still be recognised.
            self.store.remember(text);
        }
        if !(0..ATTEMPTS).any(|_| self.try_copy(site, revision, source)) {
            self.record_edited();
        }
    }

    /// Returns false if the file was modified or touched during the attempt.
    fn try_copy(
        &mut self,
        site: &Arc<Topology>,
        revision: Revision,
        source: Option<&SiteSource>,
    ) -> bool {
        // The text may lack the objects that have an owner, and a host must be able to start from the file.
        let text = source.filter(|_| !site.has_owners()).map(SiteSource::text);
        let is_same_site = |disk: &str, found| match &self.copied {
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
                (is_same_site(&disk, found).then_some(disk), Some(found) == self.fingerprint)
            }
            Err(ReadError::Missing { .. }) if **site == Topology::default() => return true,
            Err(ReadError::Missing { .. }) => (None, true),
            // An unreadable file was not written by this daemon.
            Err(_) => (None, false),
        };
        let result = if let Some(disk) = same {
            self.store.record(revision, &disk)
        } else if let Some(SiteSource::File(loaded)) = source {
            // Only record the loaded text. If the file still holds it, an export may then replace it. Any other content,
            // even the previous copy, is a new edit.
            match self.store.record(revision, loaded) {
                Ok(fingerprint) => {
                    self.record_in_force(fingerprint);
                    return self.try_copy(site, revision, None);
                }
                failed @ Err(_) => failed,
            }
        } else if is_ours || (source.is_some() && self.is_refused()) {
            let written = text.map_or_else(|| generate_text(site, revision), ToOwned::to_owned);
            if self.store.stamp() != stamp {
                return false;
            }
            self.store.write(revision, &written)
        } else {
            self.record_edited();
            return true;
        };
        match result {
            Ok(fingerprint) => {
                self.record_in_force(fingerprint);
                self.copied = Some((fingerprint, Arc::clone(site)));
            }
            Err(error) if error.source.kind() == ErrorKind::Interrupted => return false,
            Err(error) => {
                self.uncopied = source.cloned();
                let why = error.to_string();
                let mut observed = self.shared.observed.lock();
                if stamp.is_none() {
                    // The file is gone, so no edit is left to load.
                    observed.file = FileState::InForce;
                }
                let before = observed.state_error.replace(why.clone());
                drop(observed);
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

    fn record_edited(&self) {
        let mut observed = self.shared.observed.lock();
        if observed.file == FileState::InForce {
            observed.file = FileState::Edited;
        }
    }

    /// Retries a failed copy, if there is one.
    pub(super) fn retry_copy(&mut self, running: &SiteView) {
        if self.shared.observed.lock().state_error.is_some() {
            let text = self.uncopied.take();
            self.copy_running(running, text.as_ref());
        }
    }

    /// Writes the running site to the site file.
    fn copy_running(&mut self, running: &SiteView, text: Option<&SiteSource>) {
        self.copy(&running.topology, running.revision, text);
    }

    /// Accepts the site file if it matches the running site. If the file was refused, replaces it with `text`, the
    /// source of the running site.
    pub(super) fn adopt(&mut self, running: &SiteView, text: &SiteSource) {
        let on_disk = self.store.read().ok().map(|disk| Fingerprint::of(&disk));
        if on_disk.is_none() || on_disk != self.fingerprint || self.is_refused() {
            self.copy_running(running, Some(text));
        }
    }

    fn is_refused(&self) -> bool {
        matches!(self.shared.observed.lock().file, FileState::Refused(_))
    }

    /// Checks whether the site file has been edited. Reads it only when its time, length or inode has changed.
    ///
    /// A deleted file is rewritten, but not immediately: some editors remove the old file before they write the new
    /// one.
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

    /// Records that the site file failed to load.
    pub(super) fn record_refused(&mut self, why: String) {
        tracing::error!(why, "the site file is refused");
        self.stamp = self.store.stamp();
        self.shared.observed.lock().file = FileState::Refused(why);
    }

    /// Refuses a change to `site` while the file holds an edit that has not been loaded, unless the edit equals `site`.
    pub(super) fn protect_edit(&self, site: &Topology) -> Result<(), Failure> {
        let on_disk = match self.store.read() {
            Ok(text) => Some(text),
            Err(ReadError::Missing { .. }) => return Ok(()),
            Err(_) => None,
        };
        let is_loaded = on_disk.as_deref().map(Fingerprint::of) == self.fingerprint;
        let is_same_site =
            |disk: &str| site::parse("site file", disk).is_ok_and(|there| there == *site);
        if is_loaded || on_disk.as_deref().is_some_and(is_same_site) {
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

    /// Records that the site file matches the running site.
    fn record_in_force(&mut self, fingerprint: Fingerprint) {
        self.fingerprint = Some(fingerprint);
        self.stamp = self.store.stamp();
        self.uncopied = None;
        let mut observed = self.shared.observed.lock();
        observed.file = FileState::InForce;
        observed.state_error = None;
    }
}
