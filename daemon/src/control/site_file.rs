//! Schedules copies of the running site to the site file. A large site is copied less often, on a separate thread.

mod copier;
mod driver;
mod source;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bridge_model::preflight::capacity::object_count;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use parking_lot::{Mutex, MutexGuard};
use proto::failure::Failure;

use self::copier::Copier;
pub use self::driver::EditCheck;
pub(super) use self::driver::SiteFileDriver;
pub use self::source::SiteSource;
use crate::drivers::site_store::{Fingerprint, SiteStore, Stamp};
use crate::state::{FileState, Shared, SiteView};

/// Object count above which a site counts as large. A smaller site is written to the site file at every revision, so
/// that the file shows each change at once.
const LARGE_SITE: usize = 512;
/// A site that has not changed for this long is idle.
const IDLE_AFTER: Duration = Duration::from_millis(100);
/// Pause after copying a large site that is idle, as a multiple of the copy's duration.
const PAUSE_WHEN_IDLE: u32 = 9;
/// Pause after copying a large site that keeps changing, as a multiple of the copy's duration.
const PAUSE_WHEN_BUSY: u32 = 99;
/// Maximum pause between copies of a large site.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A revision waiting to be written to the site file.
#[derive(Clone)]
struct DueCopy {
    site: Arc<Topology>,
    revision: Revision,
    /// The author's text, if the site was submitted as text.
    text: Option<SiteSource>,
    since: Duration,
}

impl DueCopy {
    fn make(&self, copier: &mut Copier) {
        copier.copy(&self.site, self.revision, self.text.as_ref());
    }
}

/// Timing of the last copy of a large site.
#[derive(Clone, Copy, Default)]
struct LastCopy {
    ended: Duration,
    took: Duration,
}

impl LastCopy {
    fn is_pause_over(self, changed: Duration, now: Duration) -> bool {
        let times = if now >= changed + IDLE_AFTER { PAUSE_WHEN_IDLE } else { PAUSE_WHEN_BUSY };
        now >= self.ended + (self.took * times).min(PAUSE_MAX)
    }
}

struct SiteFile {
    shared: Arc<Shared>,
    store: SiteStore,
    copier: Arc<Mutex<Copier>>,
    /// Background thread that holds the copier while it writes.
    writer: Option<JoinHandle<LastCopy>>,
    last: LastCopy,
    due: Option<DueCopy>,
    /// The file's stamp (time, length, inode) when the file was last found to be unedited.
    unedited: Option<Stamp>,
}

impl SiteFile {
    fn new(shared: Arc<Shared>, store: SiteStore, fingerprint: Option<Fingerprint>) -> Self {
        let copier =
            Arc::new(Mutex::new(Copier::new(Arc::clone(&shared), store.clone(), fingerprint)));
        Self {
            shared,
            store,
            copier,
            writer: None,
            last: LastCopy::default(),
            due: None,
            unedited: None,
        }
    }

    /// Whether a revision has ever been written to the site file, or is being written.
    fn was_copy(&self) -> bool {
        self.is_writing() || self.copier.lock().was_copy()
    }

    /// Schedules `revision` as the next copy, replacing any pending one. The Raft log has every revision, so the file
    /// may skip some.
    fn schedule(&mut self, site: &Arc<Topology>, revision: Revision, text: Option<SiteSource>) {
        // Write a pending copy that has source text instead of skipping it: the text may be an edit of the site file,
        // which must be recorded as loaded before it is overwritten.
        if let Some(due) = self.due.take_if(|due| due.text.is_some()) {
            self.start_writer(due);
        }
        let since = self.shared.now();
        self.due = Some(DueCopy { site: Arc::clone(site), revision, text, since });
    }

    fn is_large_copy_due(&self) -> bool {
        self.due.as_ref().is_some_and(|due| object_count(&due.site) > LARGE_SITE)
    }

    /// Writes or starts the pending copy, unless the site is large and the pause after the last copy has not ended.
    fn copy_if_due(&mut self) {
        if self.due.is_none() || self.is_large_copy_due() && self.is_writing() {
            return;
        }
        if !self.is_large_copy_due() {
            return self.copy_due();
        }
        self.join_writer();
        let (last, now) = (self.last, self.shared.now());
        if let Some(due) =
            self.due.take_if(|due| due.text.is_some() || last.is_pause_over(due.since, now))
        {
            self.start_writer(due);
        }
    }

    /// Completes every copy that is in progress or pending.
    fn copy_due(&mut self) {
        self.join_writer();
        if let Some(due) = self.due.take() {
            due.make(&mut self.copier());
        }
    }

    /// Retries a failed copy, if there is one.
    fn retry_copy(&mut self, running: &SiteView) {
        if !self.is_writing() {
            self.copier().retry_copy(running);
        }
    }

    /// Accepts the site file if it matches the running site. If the file was refused, replaces it with `text`, the
    /// source of the running site.
    fn adopt(&mut self, running: &SiteView, text: &SiteSource) {
        self.copier().adopt(running, text);
    }

    fn is_in_force(&self) -> bool {
        self.shared.observed.lock().file == FileState::InForce
    }

    fn is_refused(&self) -> bool {
        matches!(self.shared.observed.lock().file, FileState::Refused(_))
    }

    /// Checks whether the site file has been edited.
    fn poll(&mut self, running: &SiteView) {
        if !self.is_writing() {
            self.copier().poll(running);
        }
    }

    /// Records that the site file failed to load.
    fn record_refused(&mut self, why: String) {
        self.copier().record_refused(why);
    }

    /// Refuses a change to `site` while the file holds an edit that has not been loaded, unless the edit equals `site`.
    ///
    /// The file is read only if its stamp has changed. An edit that keeps the stamp is detected by the next copy, which
    /// does not overwrite it.
    fn protect_edit(&mut self, site: &Topology) -> Result<(), Failure> {
        let Some(stamp) = self.store.stamp() else { return self.copier().protect_edit(site) };
        let is_known = self.unedited == Some(stamp) || self.store.wrote(stamp);
        if is_known && self.is_in_force() || self.copier().is_loaded() {
            self.unedited = Some(stamp);
            return Ok(());
        }
        // Write the pending revision first, because it may be the one that loaded the edit.
        self.copy_due();
        self.copier().protect_edit(site)
    }

    fn is_writing(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| !writer.is_finished())
    }

    /// Locks the copier, after waiting for any copy in progress.
    fn copier(&mut self) -> MutexGuard<'_, Copier> {
        self.join_writer();
        self.copier.lock()
    }

    fn join_writer(&mut self) {
        if let Some(Ok(last)) = self.writer.take().map(JoinHandle::join) {
            self.last = last;
        }
    }

    fn start_writer(&mut self, due: DueCopy) {
        self.join_writer();
        let (shared, copier) = (Arc::clone(&self.shared), Arc::clone(&self.copier));
        let copy = move || {
            let began = shared.now();
            due.make(&mut copier.lock());
            let ended = shared.now();
            LastCopy { ended, took: ended.saturating_sub(began) }
        };
        match thread::Builder::new().name("sluice-copy".to_owned()).spawn(copy.clone()) {
            Ok(writer) => self.writer = Some(writer),
            Err(_) => self.last = copy(),
        }
    }
}

#[cfg(test)]
mod tests;
