//! The takeover thread: activates the standby entries of the newest image and asks for the first announcements.
//!
//! The thread never waits for a compile. The control thread publishes through the same [`Images`], so an image that was
//! being compiled during a takeover cannot undo it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::compile::FailedOver;
use failover::gateway::{self, Gateway, Work};
use fwd::Image;
use fwd_worker::{Progress, WorkerMonitor};
use parking_lot::Mutex;

use super::announcements::Announcements;
use super::monitor::Monitor;
use super::standby_trunk::Unplaced;
use crate::drivers::failover::LeaseKeeper;
use crate::state::Shared;

/// Poll interval while the thread waits for the workers.
const POLL: Duration = Duration::from_micros(100);

/// Publishes images to the workers. Lock order: after the learner's lock, before the gateway's.
pub(in crate::control) struct Images {
    pub(in crate::control) mailboxes: fwd::Publisher,
    workers: Vec<WorkerMonitor>,
    /// The newest image as compiled, without any fail-over applied. `None` for the first image, which has no leases and
    /// so no standby entries.
    newest: Option<Arc<Image>>,
    keeper: Arc<LeaseKeeper>,
}

impl Images {
    pub(in crate::control) const fn new(
        mailboxes: fwd::Publisher,
        workers: Vec<WorkerMonitor>,
        keeper: Arc<LeaseKeeper>,
    ) -> Self {
        Self { mailboxes, workers, newest: None, keeper }
    }

    /// Publishes an image. The caller must first notify the gateway with [`gateway::Event::Publishing`].
    pub(in crate::control) fn publish(&mut self, image: &Arc<Image>) {
        self.newest = Some(Arc::clone(image));
        self.send(&self.keeper.with_gateway(Gateway::failed_over));
        if self.keeper.is_failing_over() {
            self.keeper.wake_takeover();
        }
    }

    /// Frees returned images, sends those that waited for room, and unparks workers that have one to pick up.
    pub(in crate::control) fn poll(&mut self) {
        self.mailboxes.poll();
        if !self.mailboxes.is_current() {
            self.unpark_workers();
        }
    }

    fn send(&mut self, failed_over: &FailedOver) {
        let Some(image) = &self.newest else { return };
        if failed_over.is_empty() {
            self.mailboxes.publish(image);
        } else {
            let changed = image.failed_over(failed_over).inspect_err(|error| {
                tracing::error!(%error, "the fail-over has to wait for a compile");
            });
            self.mailboxes.publish(&changed.map_or_else(|_| Arc::clone(image), Arc::new));
        }
        self.unpark_workers();
    }

    fn unpark_workers(&self) {
        self.workers.iter().for_each(WorkerMonitor::unpark);
    }
}

/// A snapshot of each worker's progress.
pub(super) struct Marks(Vec<Progress>);

impl Marks {
    pub(super) fn new(workers: &[WorkerMonitor]) -> Self {
        Self(workers.iter().map(WorkerMonitor::mark).collect())
    }

    /// Whether every worker has emptied its queues since the snapshot.
    pub(super) fn are_passed(&self, workers: &[WorkerMonitor]) -> bool {
        workers.iter().zip(&self.0).all(|(worker, mark)| worker.progress().is_past(*mark))
    }
}

/// State shared by the takeover thread and the control thread.
pub(super) struct Common {
    pub(super) shared: Arc<Shared>,
    pub(super) keeper: Arc<LeaseKeeper>,
    pub(super) images: Arc<Mutex<Images>>,
    pub(super) workers: Vec<WorkerMonitor>,
    pub(super) unplaced: Mutex<Vec<Unplaced>>,
    pub(super) announcements: Announcements,
    pub(super) monitor: Arc<Monitor>,
    pub(super) is_stopping: AtomicBool,
}

pub(super) fn spawn(common: Arc<Common>) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("sluice-takeover".to_owned()).spawn(move || {
        common.keeper.attach_takeover(std::thread::current());
        let mut marks = None;
        while !common.is_stopping.load(Ordering::Acquire) {
            run_once(&common, &mut marks);
            if common.keeper.is_failing_over() {
                std::thread::park_timeout(POLL);
            } else {
                std::thread::park();
            }
        }
    })
}

fn run_once(common: &Common, marks: &mut Option<Marks>) {
    let mut images = common.images.lock();
    images.poll();
    let progress = gateway::Progress {
        tables: images.mailboxes.published(),
        have_emptied_queues: marks.as_ref().is_some_and(|marks| marks.are_passed(&common.workers)),
        are_current: images.mailboxes.is_current(),
    };
    let Work { tables, actions } =
        common.keeper.enter(|gateway, now| gateway.take_over(now, progress));
    if let Some(failed_over) = &tables {
        images.send(failed_over);
    }
    drop(images);
    common.correct_macs(&actions);
    for action in actions {
        common.execute(action, marks);
    }
}
