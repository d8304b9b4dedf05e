//! Hands images to the workers, and tracks which image and which revision each of them runs.
//!
//! This module never blocks on a worker: a reply that depends on the workers running an image is queued until they do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::ClusterId;
use bridge_model::types::{Epoch, Revision};
use fwd::Image;
use fwd_worker::{Stopped, WorkerHandle};
use parking_lot::Mutex;

use super::failover::Images;
use crate::state::{Shared, SiteView};

/// Maximum time that a reply waits for the workers.
const PROGRAM_LIMIT: Duration = Duration::from_secs(2);

/// A reply that waits for the workers.
struct Pending {
    epoch: Epoch,
    since: Duration,
    /// Callback; its argument says whether all workers run the image.
    done: Box<dyn FnOnce(bool) + Send>,
}

pub(super) struct Publisher {
    shared: Arc<Shared>,
    images: Arc<Mutex<Images>>,
    workers: Vec<WorkerHandle>,
    /// The cluster to which the revision numbers belong.
    cluster: ClusterId,
    /// The revision of each image that a worker may still run.
    revisions: BTreeMap<Epoch, Revision>,
    pending: Vec<Pending>,
    /// Start time of each image that not all workers run yet.
    began: BTreeMap<Epoch, Duration>,
    quiesced: bool,
}

impl Publisher {
    pub(super) fn new(shared: Arc<Shared>, images: Images, mut workers: Vec<WorkerHandle>) -> Self {
        shared
            .tappers
            .lock()
            .extend(workers.iter_mut().filter_map(WorkerHandle::take_capture_control));
        let site = shared.site();
        let revisions = BTreeMap::from([(site.epoch, site.revision)]);
        let cluster = ClusterId::default();
        Self {
            shared,
            images: Arc::new(Mutex::new(images)),
            workers,
            cluster,
            revisions,
            pending: Vec::new(),
            began: BTreeMap::new(),
            quiesced: false,
        }
    }

    pub(super) fn images(&self) -> Arc<Mutex<Images>> {
        Arc::clone(&self.images)
    }

    pub(super) fn workers(&self) -> &[WorkerHandle] {
        &self.workers
    }

    pub(super) fn workers_mut(&mut self) -> &mut [WorkerHandle] {
        &mut self.workers
    }

    /// Returns the epoch of the newest image.
    pub(super) fn published(&self) -> Epoch {
        self.images.lock().mailboxes.published()
    }

    pub(super) fn next_epoch(&self) -> Epoch {
        Epoch(self.published().0 + 1)
    }

    pub(super) fn publish(&mut self, image: &Arc<Image>, began: Duration) {
        self.images.lock().publish(image);
        self.began.insert(image.epoch(), began);
        self.quiesced = false;
    }

    /// Whether every worker runs the newest image.
    pub(super) const fn is_quiesced(&self) -> bool {
        self.quiesced
    }

    /// Whether a reply is waiting for the workers, or they are about to pick up a new image.
    pub(super) fn is_awaited(&self) -> bool {
        let is_new = || {
            let published = self.shared.site().published;
            self.shared.now().saturating_sub(published) < PROGRAM_LIMIT
        };
        !self.pending.is_empty() || (!self.quiesced && is_new())
    }

    /// Resets the revision numbers if the cluster has changed, since numbers of different clusters are unrelated.
    pub(super) fn follow_cluster(&mut self, cluster: ClusterId) {
        if self.cluster != cluster {
            self.cluster = cluster;
            self.revisions.values_mut().for_each(|revision| *revision = Revision::default());
            self.shared.record_programmed(Revision::default());
        }
    }

    /// Whether a cluster has delivered a revision since startup.
    pub(super) fn has_cluster(&self) -> bool {
        self.cluster != ClusterId::default()
    }

    /// Whether the image of `site` is recorded under its revision in the current cluster.
    pub(super) fn is_numbered(&self, site: &SiteView) -> bool {
        self.revisions.get(&site.epoch) == Some(&site.revision)
    }

    pub(super) fn newest_revision(&self) -> Revision {
        self.revisions.values().last().copied().unwrap_or_default()
    }

    /// Records that the image `epoch` implements `revision`.
    pub(super) fn set_revision(&mut self, epoch: Epoch, revision: Revision) {
        self.revisions.insert(epoch, revision);
    }

    /// Calls `done` with `true` when all workers run the newest image, or with `false` on timeout.
    pub(super) fn when_programmed(
        &mut self,
        since: Duration,
        done: impl FnOnce(bool) + Send + 'static,
    ) {
        self.pending.push(Pending { epoch: self.published(), since, done: Box::new(done) });
    }

    /// Copies each worker's state into the shared state for readers. Returns the epoch of the oldest image that any
    /// worker runs.
    pub(super) fn poll(&mut self) -> Epoch {
        let mut images = self.images.lock();
        images.poll();
        let applied: Vec<Epoch> = images.mailboxes.applied().collect();
        drop(images);
        for ((handle, view), epoch) in self.workers.iter().zip(&self.shared.workers).zip(&applied) {
            view.observe(&handle.observe());
            view.set_running(*epoch, self.revisions.get(epoch).copied().unwrap_or_default());
        }
        applied.into_iter().min().unwrap_or(self.published())
    }

    /// Returns true once per image, when the last worker has picked it up.
    pub(super) fn has_just_quiesced(&mut self) -> bool {
        let is_new = !self.quiesced && self.images.lock().mailboxes.is_quiescent();
        self.quiesced |= is_new;
        is_new
    }

    /// Reports the revision of the image `oldest` as programmed, but none above `ceiling`, and sends the replies that are due.
    pub(super) fn report_programmed(
        &mut self,
        now: Duration,
        oldest: Epoch,
        ceiling: Option<Revision>,
    ) {
        let running = self.revisions.get(&oldest).copied().unwrap_or_default();
        // `ceiling` is `None` while the disk is slow. Once it is set again, it must not lower a revision that was
        // already reported.
        let ceiling = ceiling.map(|ceiling| ceiling.max(self.shared.programmed()));
        self.shared.record_programmed(ceiling.map_or(running, |ceiling| running.min(ceiling)));
        self.revisions.retain(|epoch, _| *epoch >= oldest);
        for (_, began) in self.began.extract_if(..=oldest, |_, _| true) {
            let took = self.shared.now().saturating_sub(began);
            self.shared.timings.programming.observe(took.as_secs_f64());
        }
        let is_due = |pending: &mut Pending| {
            oldest >= pending.epoch || now.saturating_sub(pending.since) >= PROGRAM_LIMIT
        };
        for pending in self.pending.extract_if(.., is_due) {
            (pending.done)(oldest >= pending.epoch);
        }
    }

    /// Sends every waiting reply as "not programmed".
    pub(super) fn cancel_replies(&mut self) {
        for pending in self.pending.drain(..) {
            (pending.done)(false);
        }
    }

    /// Stops the workers after they send their queued frames, and takes back their queues.
    pub(super) fn stop_workers(&mut self) -> Vec<Stopped> {
        // Signal all workers before joining any, because each transmits frames that the others hand over.
        self.workers.iter().for_each(WorkerHandle::request_stop);
        self.workers.drain(..).filter_map(WorkerHandle::stop).collect()
    }
}
