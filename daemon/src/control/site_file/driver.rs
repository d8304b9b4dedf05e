//! Runs [`SiteFile`] on a thread of its own, so that the control thread never waits for the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::{self, JoinHandle, Thread};
use std::time::Duration;

use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use parking_lot::Mutex;
use proto::failure::Failure;

use super::{SiteFile, SiteSource};
use crate::control::handle::Reply;
use crate::drivers::site_store::{Fingerprint, SiteStore};
use crate::state::Shared;

/// Once a job has run this long, other operations stop waiting for the site file.
const SLOW: Duration = Duration::from_secs(2);
/// Once a job has run this long, a condition reports the hung disk.
const HUNG: Duration = Duration::from_secs(5);
/// Interval at which a postponed copy of a large site is reconsidered.
const TICK: Duration = Duration::from_millis(10);

/// Whether an unloaded edit of the site file blocks a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EditCheck {
    Always,
    /// For a whole site, which may replace a refused file: that is how such a file is fixed.
    UnlessRefused,
    /// For a change that the edit can still be loaded after.
    Skip,
}

/// Work on the site file. Each job carries its own site, because the running one may be newer when the job runs.
struct Job {
    kind: Kind,
    /// For a job that writes a revision to the site file: the revision that was running before that one.
    before: Option<Revision>,
    work: Box<dyn FnOnce(&mut SiteFile) + Send>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Writes text generated from the site rather than the user's own text. A later copy may replace this job in the
    /// queue.
    Export,
    Other,
}

#[derive(Default)]
struct Backlog {
    jobs: VecDeque<Job>,
    /// Start time of the job in progress, and its [`Job::before`].
    running: Option<(Duration, Option<Revision>)>,
    /// Whether an operation is waiting for the workers. If so, large copies are deferred, since they would compete with
    /// the workers for CPU.
    are_workers_awaited: bool,
    /// The thread to wake after a copy.
    control: Option<Thread>,
    is_stopping: bool,
}

/// The control thread's handle to the site file thread.
pub(in crate::control) struct SiteFileDriver {
    shared: Arc<Shared>,
    store: SiteStore,
    backlog: Arc<Mutex<Backlog>>,
    thread: JoinHandle<()>,
}

impl SiteFileDriver {
    pub(in crate::control) fn start(
        shared: Arc<Shared>,
        store: SiteStore,
        fingerprint: Option<Fingerprint>,
    ) -> std::io::Result<Self> {
        let file = SiteFile::new(Arc::clone(&shared), store.clone(), fingerprint);
        let backlog: Arc<Mutex<Backlog>> = Arc::default();
        let theirs = Arc::clone(&backlog);
        let thread = thread::Builder::new().name("sluice-file".to_owned());
        Ok(Self { shared, store, backlog, thread: thread.spawn(move || run(file, &theirs))? })
    }

    pub(in crate::control) const fn store(&self) -> &SiteStore {
        &self.store
    }

    /// Makes the file a copy of the running site, which has replaced the revision `before`.
    pub(in crate::control) fn copy(&self, before: Revision, text: Option<&SiteSource>) {
        let kind = if text.is_some() { Kind::Other } else { Kind::Export };
        let work = Box::new(self.schedule(text));
        let mut backlog = self.backlog.lock();
        let replaced = backlog.jobs.pop_back_if(|job| job.kind == Kind::Export);
        let before = replaced.as_ref().map_or(Some(before), |job| job.before);
        backlog.jobs.push_back(Job { kind, before, work });
        backlog.are_workers_awaited = true;
        backlog.control.get_or_insert_with(thread::current);
        drop(backlog);
        self.thread.thread().unpark();
    }

    /// Copies the unchanged running site if the file has never matched a revision, or if the reuse marker beside it is
    /// outdated: a member joins without a revision.
    pub(in crate::control) fn copy_if_unrecorded(&self, text: Option<&SiteSource>) {
        let schedule = self.schedule(text);
        self.submit_unless_slow(move |file| {
            if !file.was_copy() || file.is_in_force() && !file.store.is_reuse_marker_stored() {
                schedule(file);
            }
        });
    }

    fn schedule(&self, text: Option<&SiteSource>) -> impl FnOnce(&mut SiteFile) + Send + use<> {
        let running = self.shared.site();
        let (site, revision) = (Arc::clone(&running.topology), running.revision);
        let text = text.cloned();
        move |file| file.schedule(&site, revision, text)
    }

    /// Returns the newest revision that may be reported as programmed, so that a client that then reads the file finds
    /// its change.
    pub(in crate::control) fn ceiling(&self) -> Option<Revision> {
        if self.busy_for() >= SLOW {
            return None;
        }
        let backlog = self.backlog.lock();
        let running = backlog.running.and_then(|(_, before)| before);
        running.or_else(|| backlog.jobs.iter().find_map(|job| job.before))
    }

    /// Replies with `verdict`, or with an error if changing to `site` would ignore an unloaded edit of the site file.
    /// The check is skipped while the disk is slow, which is safe because no copy overwrites an edit.
    pub(in crate::control) fn protect_edit(
        &self,
        site: Arc<Topology>,
        check: EditCheck,
        verdict: Result<Vec<String>, Failure>,
        reply: Reply<Vec<String>>,
    ) {
        if check == EditCheck::Skip || self.busy_for() >= SLOW {
            return drop(reply.send(verdict));
        }
        self.submit(move |file| {
            let is_fix = check == EditCheck::UnlessRefused && file.is_refused();
            drop(reply.send(if is_fix { verdict } else { file.protect_edit(&site).and(verdict) }));
        });
    }

    /// Replies when all earlier jobs are done.
    pub(in crate::control) fn when_idle(&self, reply: Reply<()>) {
        self.submit(move |_| drop(reply.send(Ok(()))));
    }

    /// Queues [`SiteFile::adopt`] on the site file thread.
    pub(in crate::control) fn adopt(&self, text: SiteSource) {
        let running = self.shared.site();
        self.submit(move |file| file.adopt(&running, &text));
    }

    /// Queues [`SiteFile::record_refused`] on the site file thread.
    pub(in crate::control) fn record_refused(&self, why: String) {
        self.submit(move |file| file.record_refused(why));
    }

    /// Queues [`SiteFile::retry_copy`] on the site file thread, unless the disk is slow.
    pub(in crate::control) fn retry_copy(&self) {
        let running = self.shared.site();
        self.submit_unless_slow(move |file| file.retry_copy(&running));
    }

    /// Checks for an edit of the file, and for a hung disk.
    pub(in crate::control) fn poll(&self) {
        let running = self.shared.site();
        self.submit_unless_slow(move |file| file.poll(&running));
        let hung = format!("the disk of {} does not answer", self.store.path().display());
        if self.busy_for() >= HUNG {
            self.shared.observed.lock().state_error.get_or_insert(hung);
        } else {
            self.shared.observed.lock().state_error.take_if(|error| *error == hung);
        }
    }

    pub(in crate::control) fn set_workers_awaited(&self, are_awaited: bool) {
        self.backlog.lock().are_workers_awaited = are_awaited;
    }

    /// Stops the thread after it completes all copies. Does not wait if the disk is already hung.
    pub(in crate::control) fn stop(self) {
        self.backlog.lock().is_stopping = true;
        self.thread.thread().unpark();
        if self.busy_for() < HUNG {
            // The panic hook has already reported any panic in the thread.
            let _ = self.thread.join();
        }
    }

    fn busy_for(&self) -> Duration {
        let running = self.backlog.lock().running;
        running.map_or(Duration::ZERO, |(since, _)| self.shared.now().saturating_sub(since))
    }

    fn submit(&self, work: impl FnOnce(&mut SiteFile) + Send + 'static) {
        let job = Job { kind: Kind::Other, before: None, work: Box::new(work) };
        self.backlog.lock().jobs.push_back(job);
        self.thread.thread().unpark();
    }

    /// Submits a periodic job, unless the disk is slow and such jobs would pile up.
    fn submit_unless_slow(&self, work: impl FnOnce(&mut SiteFile) + Send + 'static) {
        if self.busy_for() < SLOW {
            self.submit(work);
        }
    }
}

fn run(mut file: SiteFile, backlog: &Mutex<Backlog>) {
    loop {
        let mut locked = backlog.lock();
        let job = locked.jobs.pop_front();
        let before = job.as_ref().and_then(|job| job.before);
        locked.running = Some((file.shared.now(), before));
        let Backlog { are_workers_awaited, is_stopping, .. } = *locked;
        drop(locked);
        let is_idle = job.is_none();
        match job {
            Some(job) => (job.work)(&mut file),
            None if is_stopping => return file.copy_due(),
            None => {}
        }
        if !(are_workers_awaited && file.is_large_copy_due()) {
            file.copy_if_due();
        }
        let mut locked = backlog.lock();
        locked.running = None;
        if let Some(control) = before.and(locked.control.as_ref()) {
            control.unpark();
        }
        drop(locked);
        if is_idle && file.is_large_copy_due() {
            thread::park_timeout(TICK);
        } else if is_idle {
            thread::park();
        }
    }
}
