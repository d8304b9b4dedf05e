//! Runs [`SiteFile`] on a thread of its own, so that the control thread never waits for the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::{self, JoinHandle, Thread};
use std::time::Duration;

use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use parking_lot::Mutex;
use proto::failure::Failure;

use super::SiteFile;
use crate::control::handle::Reply;
use crate::drivers::site_store::{Fingerprint, SiteStore};
use crate::state::Shared;

/// After a job has taken this long, nothing waits for the site file any more.
const SLOW: Duration = Duration::from_secs(2);
/// After this long, a condition says so.
const HUNG: Duration = Duration::from_secs(5);
/// How often a postponed copy of a long site is considered.
const TICK: Duration = Duration::from_millis(10);

/// Work on the site file. Each job brings the site that it is about, because the running one may be newer by then.
struct Job {
    kind: Kind,
    /// For a copy: the revision that ran before it.
    before: Option<Revision>,
    work: Box<dyn FnOnce(&mut SiteFile) + Send>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A copy without an author's text, which the next copy may replace.
    Export,
    Other,
}

#[derive(Default)]
struct Backlog {
    jobs: VecDeque<Job>,
    /// When the job in progress began, and its [`Job::before`].
    running: Option<(Duration, Option<Revision>)>,
    /// A long copy would compete with workers that somebody waits for.
    are_workers_awaited: bool,
    /// The thread to wake after a copy.
    control: Option<Thread>,
    is_stopping: bool,
}

/// The control thread's side.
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
    pub(in crate::control) fn copy(&self, before: Revision, text: Option<&str>) {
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

    /// The same, only if the file has never been a copy.
    pub(in crate::control) fn copy_first(&self, text: Option<&str>) {
        let schedule = self.schedule(text);
        self.submit_unless_slow(move |file| {
            if !file.was_copy() {
                schedule(file);
            }
        });
    }

    fn schedule(&self, text: Option<&str>) -> impl FnOnce(&mut SiteFile) + Send + use<> {
        let running = self.shared.site();
        let (site, revision) = (Arc::clone(&running.topology), running.revision);
        let text = text.map(ToOwned::to_owned);
        move |file| file.schedule(&site, revision, text.as_deref())
    }

    /// The newest revision that may be reported as programmed: a client that then reads the file finds its change.
    pub(in crate::control) fn ceiling(&self) -> Option<Revision> {
        if self.busy_for() >= SLOW {
            return None;
        }
        let backlog = self.backlog.lock();
        let running = backlog.running.and_then(|(_, before)| before);
        running.or_else(|| backlog.jobs.iter().find_map(|job| job.before))
    }

    /// Replies with `verdict`, unless a change to `site` would pass over an edit of the file. A slow disk is not
    /// asked: no copy overwrites an edit either.
    pub(in crate::control) fn protect_edit(
        &self,
        site: Arc<Topology>,
        is_whole: bool,
        verdict: Result<Vec<String>, Failure>,
        reply: Reply<Vec<String>>,
    ) {
        if self.busy_for() >= SLOW {
            return drop(reply.send(verdict));
        }
        self.submit(move |file| {
            // A whole site may replace a refused file: that is how such a file is fixed.
            let is_fix = is_whole && file.is_refused();
            drop(reply.send(if is_fix { verdict } else { file.protect_edit(&site).and(verdict) }));
        });
    }

    /// Replies when all earlier jobs are done.
    pub(in crate::control) fn when_idle(&self, reply: Reply<()>) {
        self.submit(move |_| drop(reply.send(Ok(()))));
    }

    /// See [`SiteFile::adopt`].
    pub(in crate::control) fn adopt(&self, text: String) {
        let running = self.shared.site();
        self.submit(move |file| file.adopt(&running, &text));
    }

    /// See [`SiteFile::note_refused`].
    pub(in crate::control) fn note_refused(&self, why: String) {
        self.submit(move |file| file.note_refused(why));
    }

    /// See [`SiteFile::copy_again`].
    pub(in crate::control) fn copy_again(&self) {
        let running = self.shared.site();
        self.submit_unless_slow(move |file| file.copy_again(&running));
    }

    /// Notices an edit of the file, and a disk that hangs.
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

    /// Completes every copy, unless the disk hangs already.
    pub(in crate::control) fn stop(self) {
        self.backlog.lock().is_stopping = true;
        self.thread.thread().unpark();
        if self.busy_for() < HUNG {
            // A panic there has been reported.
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

    /// For jobs that recur, and would pile up.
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
        if !(are_workers_awaited && file.is_long_copy_due()) {
            file.copy_if_due();
        }
        let mut locked = backlog.lock();
        locked.running = None;
        if let Some(control) = before.and(locked.control.as_ref()) {
            control.unpark();
        }
        drop(locked);
        if is_idle && file.is_long_copy_due() {
            thread::park_timeout(TICK);
        } else if is_idle {
            thread::park();
        }
    }
}
