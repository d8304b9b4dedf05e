//! Runs one capture: starts it on the workers, streams its frames and stops it.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::Epoch;
use fwd::capture::{self, CaptureId, Reader};
use fwd_worker::CaptureControl;
use proto::failure::Failure;
use proto::v1::capture_response::End;
use proto::v1::{self, ErrorReason};
use tokio::sync::mpsc::Sender;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{sleep, timeout};

use super::Message;
use super::frames::Frames;
use super::request::Plan;
use crate::state::Shared;

/// Total ring capacity of one capture, across all workers.
const RING_BYTES: usize = 8 << 20;
/// Minimum ring capacity per worker.
const WORKER_RING_BYTES: usize = 1 << 20;
/// Poll interval while the rings are empty.
const POLL: Duration = Duration::from_millis(2);
/// How long an ended capture waits for the client to read the remaining frames.
const LINGER: Duration = Duration::from_secs(60);

/// A capture running on the workers. Dropping it stops the capture.
#[derive(Debug)]
pub(super) struct Session {
    shared: Arc<Shared>,
    id: CaptureId,
    plan: Plan,
    frames: Frames,
    /// Epoch of the site that the plan was last resolved against.
    epoch: Epoch,
    is_stopped: bool,
    _permit: OwnedSemaphorePermit,
}

impl Session {
    /// Allocates the rings and hands them to the workers.
    pub(super) fn start(
        shared: Arc<Shared>,
        id: CaptureId,
        plan: Plan,
        permit: OwnedSemaphorePermit,
    ) -> Result<Self, Failure> {
        let (workers, layout) = (shared.workers.len(), shared.site().slots.layout());
        let ring_len = (RING_BYTES / workers.max(1)).max(WORKER_RING_BYTES);
        let (frames, epoch) = (Frames::new(), Epoch::default());
        let mut session =
            Self { shared, id, plan, frames, epoch, is_stopped: false, _permit: permit };
        for worker in 0..workers {
            let selection = Arc::clone(&session.plan.selection);
            let (tap, reader) = capture::channel(id, selection, ring_len, layout);
            if !session.shared.tappers.lock().get_mut(worker).is_some_and(|it| it.start(tap)) {
                let message = format!("worker {worker} does not respond: see `sluice status`");
                return Err(Failure::new(ErrorReason::Overloaded, message));
            }
            session.frames.readers.push(reader);
        }
        Ok(session)
    }

    /// Sends frames to `client` until the capture ends or the client is gone.
    pub(super) async fn run(
        mut self,
        client: Sender<Message>,
        mut stopping: watch::Receiver<bool>,
    ) {
        tracing::info!(capture = self.id.0, "a capture has started");
        let duration = self.plan.duration;
        let end = tokio::select! {
            end = self.stream(&client) => end,
            () = sleep(duration) => Some(End::Time),
            () = async { drop(stopping.wait_for(|is_stopping| *is_stopping).await) } => Some(End::Stopping),
        };
        self.stop();
        // Time out so that a client that stops reading cannot hold the capture permit forever. That client misses the
        // final message.
        let _ = timeout(LINGER, self.finish(&client, end)).await;
        let (frames, missed) = (self.frames.delivered, self.frames.missed);
        tracing::info!(capture = self.id.0, frames, missed, "a capture has ended");
    }

    /// Streams frames and returns why the capture ended, or `None` if the client is gone.
    async fn stream(&mut self, client: &Sender<Message>) -> Option<End> {
        while !self.are_workers_ready() {
            sleep(POLL).await;
        }
        let host = self.shared.host.name.to_string();
        client.send(Ok(v1::CaptureResponse { host, ..Default::default() })).await.ok()?;
        loop {
            // Reserve channel capacity before taking frames, so that none is lost if this future is dropped.
            let room = timeout(POLL, client.reserve()).await;
            // Check for site changes even while the client stalls, because the IDs of removed objects are reused.
            if !self.follow_site() {
                return Some(End::Removed);
            }
            let Ok(room) = room else { continue };
            let room = room.ok()?;
            let message = self.frames.message(&self.shared, &self.plan);
            if !message.frames.is_empty() || !message.missed.is_empty() {
                room.send(Ok(message));
            }
            if self.frames.delivered >= self.plan.selection.count {
                return Some(End::Count);
            }
            if self.frames.has_more(&self.plan) {
                tokio::task::yield_now().await;
            } else {
                sleep(POLL).await;
            }
        }
    }

    /// Waits until all workers have stopped capturing, then sends the remaining frames and the reason why the capture
    /// ended.
    async fn finish(&mut self, client: &Sender<Message>, end: Option<End>) -> Option<()> {
        while !self.have_workers_stopped() {
            sleep(POLL).await;
        }
        let end = end?;
        loop {
            let mut message = self.frames.message(&self.shared, &self.plan);
            if !self.frames.has_more(&self.plan) {
                message.set_end(end);
                return client.send(Ok(message)).await.ok();
            }
            client.send(Ok(message)).await.ok()?;
        }
    }

    fn are_workers_ready(&self) -> bool {
        self.shared.tappers.lock().iter().all(CaptureControl::is_settled)
    }

    fn have_workers_stopped(&self) -> bool {
        self.shared.tappers.lock().iter_mut().for_each(CaptureControl::reclaim);
        self.frames.readers.iter().all(Reader::is_closed)
    }

    /// Updates the plan after a site change. Returns false if an object named in the request is gone.
    fn follow_site(&mut self) -> bool {
        let site = self.shared.site();
        if std::mem::replace(&mut self.epoch, site.epoch) == site.epoch {
            return true;
        }
        let is_valid = self.plan.follow(&site);
        if is_valid {
            self.frames.clear_names();
        }
        is_valid
    }

    fn stop(&mut self) {
        if !std::mem::replace(&mut self.is_stopped, true) {
            let mut tappers = self.shared.tappers.lock();
            let started = tappers.iter_mut().take(self.frames.readers.len());
            started.for_each(|tapper| tapper.stop(self.id));
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.stop();
    }
}
