//! Streams changes to watchers. Each watch has a [`Cursor`] into the history and a short queue. Unconsumed changes stay
//! in the history; if it has discarded them, all objects are listed again. A slow consumer therefore costs little
//! memory and misses nothing.

mod cursor;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ApiRole, HistoryTruncated, Replicated};
use bridge_model::topology::Kind;
use bridge_model::types::{Name, Revision};
use proto::failure::Failure;
use proto::field::{bad, optional_name};
use proto::limits::WATCHES;
use proto::resource;
use proto::v1::{self, ErrorReason};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;
use tonic::{Extensions, Status};

use self::cursor::{Cursor, event};
use super::super::{caller, wire};

/// Number of events queued per watch.
const QUEUE: usize = 4;
/// Minimum interval between two events that only report progress.
const PROGRESS_MIN: Duration = Duration::from_millis(100);

/// Maximum duration of a remote watch. The client must then reconnect and authenticate again, so an expired certificate
/// or token cannot be used for long.
const MAX_REMOTE_DURATION: Duration = Duration::from_secs(60 * 60);

/// The consumer's end of a watch's event queue.
pub(super) type Events = mpsc::Receiver<Result<v1::WatchEvent, Status>>;

/// The parameters of a watch.
#[derive(Debug)]
pub(super) struct WatchParams {
    start: Revision,
    kinds: BTreeSet<Kind>,
    owner: Option<Name>,
    progress: Option<Duration>,
}

impl WatchParams {
    /// Parses and validates a watch request.
    pub(super) fn new(request: &v1::WatchRequest) -> Result<Self, Failure> {
        let kinds = request.kinds.iter().enumerate();
        let kinds = kinds.map(|(index, kind)| resource::kind(&format!("kinds[{index}]"), *kind));
        let progress = request.progress.as_ref().map(|span| wire::parse_duration("progress", span));
        let progress = progress.transpose()?;
        if progress.is_some_and(|progress| progress < PROGRESS_MIN) {
            return Err(bad("progress", &"shorter than 100 ms").into());
        }
        let kinds = kinds.collect::<Result<_, _>>()?;
        let owner = optional_name("owner", &request.owner)?;
        Ok(Self { start: Revision(request.start_revision), kinds, owner, progress })
    }
}

/// Whether a watch's consumer is local or remote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consumer {
    /// Connected by the local socket.
    Local,
    /// Connected over the network, with a credential of this role.
    Remote(ApiRole),
}

impl Consumer {
    pub(super) fn of(extensions: &Extensions) -> Self {
        caller::remote_role(extensions).map_or(Self::Local, Self::Remote)
    }

    /// Returns the expiry time of a watch that starts now. Local watches do not expire.
    fn deadline(self) -> Option<Instant> {
        (self != Self::Local).then(|| Instant::now() + MAX_REMOTE_DURATION)
    }
}

/// Limits on open watches. Each role and the local socket has its own quota, so that none can lock out another.
#[derive(Debug)]
pub(super) struct Quotas {
    local: Arc<Semaphore>,
    viewers: Arc<Semaphore>,
    provisioners: Arc<Semaphore>,
    admins: Arc<Semaphore>,
}

impl Quotas {
    pub(super) fn new() -> Self {
        let quota = || Arc::new(Semaphore::new(WATCHES));
        Self { local: quota(), viewers: quota(), provisioners: quota(), admins: quota() }
    }

    /// Acquires a permit for one watch.
    pub(super) fn take(&self, consumer: Consumer) -> Result<OwnedSemaphorePermit, Failure> {
        let (quota, whose) = match consumer {
            Consumer::Local => (&self.local, "the local socket"),
            Consumer::Remote(ApiRole::Viewer) => (&self.viewers, "viewers"),
            Consumer::Remote(ApiRole::Provisioner) => (&self.provisioners, "provisioners"),
            Consumer::Remote(ApiRole::Admin) => (&self.admins, "admins"),
        };
        Arc::clone(quota).try_acquire_owned().map_err(|_| {
            let message =
                format!("{WATCHES} watches of {whose} are open: end one, or ask another member");
            Failure::new(ErrorReason::Overloaded, message).with("limit", &WATCHES)
        })
    }
}

/// A permit for one stream of another service. Counts as a watch until it is dropped.
#[derive(Debug)]
pub struct StreamPermit {
    _permit: OwnedSemaphorePermit,
    stopping: watch::Receiver<bool>,
    ends: Option<Instant>,
}

impl StreamPermit {
    pub(super) fn new(
        permit: OwnedSemaphorePermit,
        stopping: watch::Receiver<bool>,
        consumer: Consumer,
    ) -> Self {
        Self { _permit: permit, stopping, ends: consumer.deadline() }
    }

    /// Waits until the stream must end, and returns the reason.
    pub async fn wait_for_end(&mut self) -> &'static str {
        tokio::select! {
            _ = self.stopping.wait_for(|stopping| *stopping) => "sluiced is stopping",
            () = until(self.ends) => "this stream has lasted an hour",
        }
    }
}

/// The consumer has disconnected.
struct Gone;

/// The reason why a waiting watch woke up.
enum WakeReason {
    Changed,
    ProgressDue,
    Expired,
    Stopping,
    Gone,
}

struct Watcher {
    cursor: Cursor,
    progress: Option<Duration>,
    states: watch::Receiver<Arc<Replicated>>,
    stopping: watch::Receiver<bool>,
    events: mpsc::Sender<Result<v1::WatchEvent, Status>>,
    /// The expiry time of a remote watch.
    ends: Option<Instant>,
}

/// Starts a watch. `permit` is released when the watch ends.
///
/// # Errors
/// Fails if the start revision is no longer in the history.
pub(super) fn start(
    params: WatchParams,
    states: watch::Receiver<Arc<Replicated>>,
    stopping: watch::Receiver<bool>,
    permit: OwnedSemaphorePermit,
    consumer: Consumer,
) -> Result<Events, Failure> {
    let WatchParams { start, kinds, owner, progress } = params;
    let cursor = Cursor::new(&states.borrow(), start, kinds).map_err(compacted)?.of_owner(owner);
    let (events, receiver) = mpsc::channel(QUEUE);
    let ends = consumer.deadline();
    let watcher = Watcher { cursor, progress, states, stopping, events, ends };
    tokio::spawn(async move {
        // An error only means that the consumer disconnected, which is how most watches end.
        let _ = watcher.run().await;
        drop(permit);
    });
    Ok(receiver)
}

pub(super) fn compacted(forgotten: HistoryTruncated) -> Failure {
    let message = format!(
        "{forgotten}: list the objects again (start_revision 0), or begin after revision {}",
        forgotten.oldest
    );
    Failure::new(ErrorReason::RevisionCompacted, message).with("oldest", &forgotten.oldest.0)
}

impl Watcher {
    async fn run(mut self) -> Result<(), Gone> {
        let mut last_sent = Instant::now();
        loop {
            let state = Arc::clone(&self.states.borrow_and_update());
            let batch = self.cursor.advance(&state);
            // Release the state first, because sending may block indefinitely.
            drop(state);
            let batch = match batch {
                Ok(batch) => batch,
                Err(forgotten) => return self.send(Err(compacted(forgotten).into())).await,
            };
            if !batch.is_empty() {
                for event in batch {
                    self.send(Ok(event)).await?;
                }
                last_sent = Instant::now();
                // End the watch only between revisions, where the consumer can resume.
                if !self.cursor.is_between_revisions() {
                    continue;
                }
                self.states.mark_changed();
            }
            match self.wait(self.progress.map(|every| last_sent + every)).await {
                WakeReason::Changed => {}
                WakeReason::Gone => return Err(Gone),
                WakeReason::Stopping => return self.end("sluiced is stopping").await,
                WakeReason::Expired => return self.end("this watch has lasted an hour").await,
                WakeReason::ProgressDue => {
                    let event = v1::WatchEvent { progress: true, ..event(self.cursor.revision()) };
                    self.send(Ok(event)).await?;
                    last_sent = Instant::now();
                }
            }
        }
    }

    /// Ends the watch with an error that asks the consumer to reconnect.
    async fn end(&self, why: &str) -> Result<(), Gone> {
        let message = format!("{why}: watch again from the revision after the last event");
        self.send(Err(Failure::new(ErrorReason::Stopping, message).into())).await
    }

    /// Waits for a state change, the progress deadline, or a reason to end the watch.
    async fn wait(&mut self, progress: Option<Instant>) -> WakeReason {
        tokio::select! {
            biased;
            () = self.events.closed() => WakeReason::Gone,
            _ = self.stopping.wait_for(|stopping| *stopping) => WakeReason::Stopping,
            () = until(self.ends) => WakeReason::Expired,
            changed = self.states.changed() => {
                changed.map_or(WakeReason::Gone, |()| WakeReason::Changed)
            }
            () = until(progress) => WakeReason::ProgressDue,
        }
    }

    async fn send(&self, event: Result<v1::WatchEvent, Status>) -> Result<(), Gone> {
        self.events.send(event).await.map_err(|_| Gone)
    }
}

async fn until(moment: Option<Instant>) {
    match moment {
        Some(moment) => tokio::time::sleep_until(moment).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::{Action, Author};

    use super::*;
    use crate::api::Backend as _;
    use crate::api::testing::FakeMember;

    #[tokio::test(start_paused = true)]
    async fn only_remote_watches_expire_after_an_hour() {
        let states = watch::Sender::new(Arc::<Replicated>::default());
        let stopping = watch::Sender::new(false);
        let permits = Arc::new(Semaphore::new(2));
        let begin = |consumer| {
            let params = WatchParams::new(&v1::WatchRequest::default()).unwrap();
            let permit = Arc::clone(&permits).try_acquire_owned().unwrap();
            start(params, states.subscribe(), stopping.subscribe(), permit, consumer).unwrap()
        };
        let (mut remote, mut local) =
            (begin(Consumer::Remote(ApiRole::Viewer)), begin(Consumer::Local));
        assert!(remote.recv().await.unwrap().unwrap().resync);
        assert!(local.recv().await.unwrap().unwrap().resync);
        let began = Instant::now();

        let end = Failure::from_status(&remote.recv().await.unwrap().unwrap_err()).unwrap();

        assert_eq!(
            (end.reason, began.elapsed() >= MAX_REMOTE_DURATION),
            (ErrorReason::Stopping, true)
        );
        assert!(end.message.contains("watch again"), "{end}");
        assert!(remote.recv().await.is_none());
        tokio::time::sleep(MAX_REMOTE_DURATION).await;
        assert!(local.try_recv().is_err(), "nothing happened, and it goes on");
        assert_eq!(permits.available_permits(), 1);
    }

    #[test]
    fn exhausted_viewer_watch_quota_does_not_affect_other_roles() {
        let quotas = Quotas::new();
        let viewer = Consumer::Remote(ApiRole::Viewer);
        let mut open: Vec<_> = (0..WATCHES).map(|_| quotas.take(viewer).unwrap()).collect();

        assert_eq!(quotas.take(viewer).unwrap_err().reason, ErrorReason::Overloaded);
        let others = [ApiRole::Provisioner, ApiRole::Admin].map(Consumer::Remote);
        for other in others.into_iter().chain([Consumer::Local]) {
            assert!(quotas.take(other).is_ok(), "{other:?}");
        }
        open.pop();
        assert!(quotas.take(viewer).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_watch_does_not_retain_old_state() {
        let member = FakeMember::new();
        let bridges = (0..1000).map(|at| format!("{{name: b{at}}}")).collect::<Vec<_>>().join(",");
        let site = bridge_model::site::parse("test", &format!("bridges: [{bridges}]")).unwrap();
        member.command(Action::Restore(Box::new(site)), Author::default(), None);
        let stopping = watch::Sender::new(false);
        let params = WatchParams::new(&v1::WatchRequest::default()).unwrap();
        let permit = Quotas::new().take(Consumer::Local).unwrap();
        let mut events =
            start(params, member.follow(), stopping.subscribe(), permit, Consumer::Local).unwrap();
        events.recv().await.unwrap().unwrap();
        let old = Arc::downgrade(&member.state().topology);

        member.command(Action::Restore(Box::default()), Author::default(), None);
        tokio::time::sleep(Duration::from_secs(1)).await;

        assert!(old.upgrade().is_none());
        let mut listed = 1;
        while events.recv().await.unwrap().unwrap().resource.is_some() {
            listed += 1;
        }
        assert_eq!(listed, 1000, "the listing is that of the revision it began with");
    }
}
