//! Decides when the site is copied to its file. A long site is copied rarely, and by another thread.

mod copier;
mod driver;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bridge_model::preflight::capacity::object_count;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use parking_lot::{Mutex, MutexGuard};
use proto::failure::Failure;

use self::copier::Copier;
pub(super) use self::driver::SiteFileDriver;
use crate::drivers::site_store::{Fingerprint, SiteStore, Stamp};
use crate::state::{FileState, Shared, SiteView};

/// A site with more objects is long. A shorter one is copied with every revision, so that whoever reads or edits
/// the file after a change finds that change in it.
const LONG_SITE: usize = 512;
/// A site that has not changed for this long is at rest.
const REST: Duration = Duration::from_millis(100);
/// After the copy of a long site, the next one waits this many times as long as that took ...
const PAUSE_AT_REST: u32 = 9;
/// ... and this many while changes keep coming ...
const PAUSE_IN_STREAM: u32 = 99;
/// ... but no longer than this.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A copy of the site that is to become the site file.
#[derive(Clone)]
struct DueCopy {
    site: Arc<Topology>,
    revision: Revision,
    /// As its author wrote it.
    text: Option<Arc<str>>,
    since: Duration,
}

impl DueCopy {
    fn make(&self, copier: &mut Copier) {
        copier.copy(&self.site, self.revision, self.text.as_deref());
    }
}

/// The last copy of a long site.
#[derive(Clone, Copy, Default)]
struct LastCopy {
    ended: Duration,
    took: Duration,
}

impl LastCopy {
    fn is_pause_over(self, changed: Duration, now: Duration) -> bool {
        let times = if now >= changed + REST { PAUSE_AT_REST } else { PAUSE_IN_STREAM };
        now >= self.ended + (self.took * times).min(PAUSE_MAX)
    }
}

struct SiteFile {
    shared: Arc<Shared>,
    store: SiteStore,
    copier: Arc<Mutex<Copier>>,
    /// Has the copier while it runs.
    writer: Option<JoinHandle<LastCopy>>,
    last: LastCopy,
    due: Option<DueCopy>,
    /// Of the file, when it was last found to hold no edit.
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

    /// The file has been a copy of a revision, at the start or since, or is about to be.
    fn was_copy(&self) -> bool {
        self.is_writing() || self.copier.lock().was_copy()
    }

    /// Makes `revision` the next copy, in place of one that is due: the Raft log has every revision, the file need not.
    fn schedule(&mut self, site: &Arc<Topology>, revision: Revision, text: Option<&str>) {
        // That text may be an edit of the file, which has to be known as loaded before it is replaced.
        if let Some(due) = self.due.take_if(|due| due.text.is_some()) {
            self.start_writer(due);
        }
        let (text, since) = (text.map(Arc::from), self.shared.now());
        self.due = Some(DueCopy { site: Arc::clone(site), revision, text, since });
    }

    fn is_long_copy_due(&self) -> bool {
        self.due.as_ref().is_some_and(|due| object_count(&due.site) > LONG_SITE)
    }

    /// Makes or begins the copy that is due, unless it is long and the pause after the last one is not over.
    fn copy_if_due(&mut self) {
        if self.due.is_none() || self.is_long_copy_due() && self.is_writing() {
            return;
        }
        if !self.is_long_copy_due() {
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

    /// Completes every copy that is under way or due.
    fn copy_due(&mut self) {
        self.join_writer();
        if let Some(due) = self.due.take() {
            due.make(&mut self.copier());
        }
    }

    /// Makes the copy that could not be made before, if there is one.
    fn copy_again(&mut self, running: &SiteView) {
        if !self.is_writing() {
            self.copier().copy_again(running);
        }
    }

    /// Accepts a site file that says what runs, or replaces a refused one by `text`, which does.
    fn adopt(&mut self, running: &SiteView, text: &str) {
        self.copier().adopt(running, text);
    }

    fn is_refused(&self) -> bool {
        matches!(self.shared.observed.lock().file, FileState::Refused(_))
    }

    /// Notices an edit of the site file.
    fn poll(&mut self, running: &SiteView) {
        if !self.is_writing() {
            self.copier().poll(running);
        }
    }

    /// The site file was to be loaded and cannot be.
    fn note_refused(&mut self, why: String) {
        self.copier().note_refused(why);
    }

    /// Refuses a change to `site` while the file holds an edit that nobody has loaded, unless the file says the same.
    ///
    /// The file is read only if its stamp is new. An edit that keeps the stamp is found by the next copy, which
    /// leaves it alone.
    fn protect_edit(&mut self, site: &Topology) -> Result<(), Failure> {
        let Some(stamp) = self.store.stamp() else { return self.copier().protect_edit(site) };
        let is_known = self.unedited == Some(stamp) || self.store.wrote(stamp);
        if is_known && self.shared.observed.lock().file == FileState::InForce
            || self.copier().is_loaded()
        {
            self.unedited = Some(stamp);
            return Ok(());
        }
        // The revision that waits may be the one that loaded the edit.
        self.copy_due();
        self.copier().protect_edit(site)
    }

    fn is_writing(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| !writer.is_finished())
    }

    /// Waits for a copy that is under way.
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
