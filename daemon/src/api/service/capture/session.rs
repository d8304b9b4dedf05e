//! One capture, from the first worker that takes it to the last message.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::Epoch;
use fwd::capture::{self, CaptureId, Reader};
use fwd_worker::Tapper;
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

/// Bytes of frames that can wait in the rings of one capture, over all workers.
const RING_BYTES: usize = 8 << 20;
/// The least share of a worker.
const WORKER_RING_BYTES: usize = 1 << 20;
/// How often the rings are looked at while they are empty.
const POLL: Duration = Duration::from_millis(2);
/// How long after its end a capture waits for a client to take the frames that are left.
const LINGER: Duration = Duration::from_secs(60);

/// A capture that the workers have been told of. Dropping it stops them.
#[derive(Debug)]
pub(super) struct Session {
    shared: Arc<Shared>,
    id: CaptureId,
    plan: Plan,
    frames: Frames,
    /// The site that the plan has followed.
    epoch: Epoch,
    is_stopped: bool,
    _place: OwnedSemaphorePermit,
}

impl Session {
    /// Allocates the rings and hands them to the workers.
    pub(super) fn start(
        shared: Arc<Shared>,
        id: CaptureId,
        plan: Plan,
        place: OwnedSemaphorePermit,
    ) -> Result<Self, Failure> {
        let (workers, layout) = (shared.workers.len(), shared.site().slots.layout());
        let ring_len = (RING_BYTES / workers.max(1)).max(WORKER_RING_BYTES);
        let (frames, epoch) = (Frames::new(), Epoch::default());
        let mut session =
            Self { shared, id, plan, frames, epoch, is_stopped: false, _place: place };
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
        // A client that does not read must not keep the place for ever. Its stream then lacks the last message.
        let _ = timeout(LINGER, self.finish(&client, end)).await;
        let (frames, missed) = (self.frames.delivered, self.frames.missed);
        tracing::info!(capture = self.id.0, frames, missed, "a capture has ended");
    }

    /// `None`: the client is gone.
    async fn stream(&mut self, client: &Sender<Message>) -> Option<End> {
        while !self.are_workers_ready() {
            sleep(POLL).await;
        }
        let host = self.shared.host.name.to_string();
        client.send(Ok(v1::CaptureResponse { host, ..Default::default() })).await.ok()?;
        loop {
            // Frames are taken only when there is room, so none is lost when this future is dropped.
            let room = timeout(POLL, client.reserve()).await;
            // Also while the client stalls: the numbers of what was removed are given out again.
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

    /// Waits until no worker adds frames, and sends the rest and the reason for the end.
    async fn finish(&mut self, client: &Sender<Message>, end: Option<End>) -> Option<()> {
        while !self.have_workers_let_go() {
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
        self.shared.tappers.lock().iter().all(Tapper::is_settled)
    }

    fn have_workers_let_go(&self) -> bool {
        self.shared.tappers.lock().iter_mut().for_each(Tapper::reclaim);
        self.frames.readers.iter().all(Reader::is_closed)
    }

    /// False if something that the request names is gone.
    fn follow_site(&mut self) -> bool {
        let site = self.shared.site();
        if std::mem::replace(&mut self.epoch, site.epoch) == site.epoch {
            return true;
        }
        let goes_on = self.plan.follow(&site);
        if goes_on {
            self.frames.forget_names();
        }
        goes_on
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
