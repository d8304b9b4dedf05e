//! Changes as they happen. Each watch has a [`Cursor`] into the history and a short queue. What the
//! consumer has not taken yet stays in the history, and when that has forgotten it, everything is listed
//! anew. So a slow consumer costs little memory and misses nothing.

mod cursor;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ApiRole, Forgotten, Replicated};
use bridge_model::topology::Kind;
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::field::bad;
use proto::limits::WATCHES;
use proto::resource;
use proto::v1::{self, ErrorReason};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;
use tonic::{Extensions, Status};

use self::cursor::{Cursor, event};
use super::super::{caller, wire};

/// Events that wait in the queue of one watch.
const QUEUE: usize = 4;
/// The shortest time between two events that say only how far the consumer is.
const PROGRESS_MIN: Duration = Duration::from_millis(100);

/// How long a watch of a remote client lasts: then it comes back, and shows again who it is. So no
/// certificate and no token is of use for much longer than it is good.
const LASTS: Duration = Duration::from_secs(60 * 60);

/// The consumer's side.
pub(super) type Events = mpsc::Receiver<Result<v1::WatchEvent, Status>>;

/// What is watched.
#[derive(Debug)]
pub(super) struct Wanted {
    start: Revision,
    kinds: BTreeSet<Kind>,
    progress: Option<Duration>,
}

impl Wanted {
    /// What a request asks for.
    pub(super) fn new(request: &v1::WatchRequest) -> Result<Self, Failure> {
        let kinds = request.kinds.iter().enumerate();
        let kinds = kinds.map(|(index, kind)| resource::kind(&format!("kinds[{index}]"), *kind));
        let progress = request.progress.as_ref().map(|span| wire::span("progress", span));
        let progress = progress.transpose()?;
        if progress.is_some_and(|progress| progress < PROGRESS_MIN) {
            return Err(bad("progress", &"shorter than 100 ms").into());
        }
        let kinds = kinds.collect::<Result<_, _>>()?;
        Ok(Self { start: Revision(request.start_revision), kinds, progress })
    }
}

/// Where the consumer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consumer {
    /// On this host.
    Local,
    /// Elsewhere, with a credential of this role.
    Remote(ApiRole),
}

impl Consumer {
    pub(super) fn of(extensions: &Extensions) -> Self {
        caller::remote_role(extensions).map_or(Self::Local, Self::Remote)
    }

    /// When a watch that begins now ends by itself.
    fn deadline(self) -> Option<Instant> {
        (self != Self::Local).then(|| Instant::now() + LASTS)
    }
}

/// The watches that may still be opened. Each role and the local socket has its own, so that none can
/// lock another out.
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

    /// The right to one watch.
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

/// The right to one stream of another service. It counts as a watch until it is dropped.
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

    /// Waits until the stream has to end, and says why.
    pub async fn over(&mut self) -> &'static str {
        tokio::select! {
            _ = self.stopping.wait_for(|stopping| *stopping) => "sluiced is stopping",
            () = until(self.ends) => "this stream has lasted an hour",
        }
    }
}

/// The consumer is gone.
struct Gone;

/// Why a watch goes on.
enum Woken {
    Changed,
    Quiet,
    Over,
    Stopping,
    Gone,
}

struct Watcher {
    cursor: Cursor,
    progress: Option<Duration>,
    states: watch::Receiver<Arc<Replicated>>,
    stopping: watch::Receiver<bool>,
    events: mpsc::Sender<Result<v1::WatchEvent, Status>>,
    /// When it ends by itself.
    ends: Option<Instant>,
}

/// Begins to watch. `permit` is given back when it ends.
///
/// # Errors
/// The history does not reach back to where it is to begin.
pub(super) fn start(
    wanted: Wanted,
    states: watch::Receiver<Arc<Replicated>>,
    stopping: watch::Receiver<bool>,
    permit: OwnedSemaphorePermit,
    consumer: Consumer,
) -> Result<Events, Failure> {
    let Wanted { start, kinds, progress } = wanted;
    let cursor = Cursor::new(&states.borrow(), start, kinds).map_err(compacted)?;
    let (events, receiver) = mpsc::channel(QUEUE);
    let ends = consumer.deadline();
    let watcher = Watcher { cursor, progress, states, stopping, events, ends };
    tokio::spawn(async move {
        // That the consumer went away is how most watches end.
        let _ = watcher.run().await;
        drop(permit);
    });
    Ok(receiver)
}

pub(super) fn compacted(forgotten: Forgotten) -> Failure {
    let message = format!(
        "{forgotten}: list the objects again (start_revision 0), or begin after revision {}",
        forgotten.oldest
    );
    Failure::new(ErrorReason::RevisionCompacted, message).with("oldest", &forgotten.oldest.0)
}

impl Watcher {
    async fn run(mut self) -> Result<(), Gone> {
        let mut told = Instant::now();
        loop {
            let state = Arc::clone(&self.states.borrow_and_update());
            let batch = self.cursor.advance(&state);
            // Sending may wait for ever.
            drop(state);
            let batch = match batch {
                Ok(batch) => batch,
                Err(forgotten) => return self.send(Err(compacted(forgotten).into())).await,
            };
            if !batch.is_empty() {
                for event in batch {
                    self.send(Ok(event)).await?;
                }
                told = Instant::now();
                // It ends only between revisions, where the consumer can resume.
                if !self.cursor.is_between_revisions() {
                    continue;
                }
                self.states.mark_changed();
            }
            match self.wait(self.progress.map(|every| told + every)).await {
                Woken::Changed => {}
                Woken::Gone => return Err(Gone),
                Woken::Stopping => return self.end("sluiced is stopping").await,
                Woken::Over => return self.end("this watch has lasted an hour").await,
                Woken::Quiet => {
                    let event = v1::WatchEvent { progress: true, ..event(self.cursor.revision()) };
                    self.send(Ok(event)).await?;
                    told = Instant::now();
                }
            }
        }
    }

    /// Tells the consumer to come back.
    async fn end(&self, why: &str) -> Result<(), Gone> {
        let message = format!("{why}: watch again from the revision after the last event");
        self.send(Err(Failure::new(ErrorReason::Stopping, message).into())).await
    }

    /// Until there is something to do.
    async fn wait(&mut self, progress: Option<Instant>) -> Woken {
        tokio::select! {
            biased;
            () = self.events.closed() => Woken::Gone,
            _ = self.stopping.wait_for(|stopping| *stopping) => Woken::Stopping,
            () = until(self.ends) => Woken::Over,
            changed = self.states.changed() => {
                changed.map_or(Woken::Gone, |()| Woken::Changed)
            }
            () = until(progress) => Woken::Quiet,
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
    async fn a_remote_watch_ends_after_an_hour_and_a_local_one_does_not() {
        let states = watch::Sender::new(Arc::<Replicated>::default());
        let stopping = watch::Sender::new(false);
        let places = Arc::new(Semaphore::new(2));
        let begin = |consumer| {
            let wanted = Wanted::new(&v1::WatchRequest::default()).unwrap();
            let place = Arc::clone(&places).try_acquire_owned().unwrap();
            start(wanted, states.subscribe(), stopping.subscribe(), place, consumer).unwrap()
        };
        let (mut remote, mut local) =
            (begin(Consumer::Remote(ApiRole::Viewer)), begin(Consumer::Local));
        assert!(remote.recv().await.unwrap().unwrap().resync);
        assert!(local.recv().await.unwrap().unwrap().resync);
        let began = Instant::now();

        let end = Failure::from_status(&remote.recv().await.unwrap().unwrap_err()).unwrap();

        assert_eq!((end.reason, began.elapsed() >= LASTS), (ErrorReason::Stopping, true));
        assert!(end.message.contains("watch again"), "{end}");
        assert!(remote.recv().await.is_none());
        tokio::time::sleep(LASTS).await;
        assert!(local.try_recv().is_err(), "nothing happened, and it goes on");
        assert_eq!(places.available_permits(), 1);
    }

    #[test]
    fn viewers_that_use_up_their_watches_leave_those_of_everybody_else() {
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
    async fn a_stalled_watch_keeps_no_old_state_alive() {
        let member = FakeMember::new();
        let bridges = (0..1000).map(|at| format!("{{name: b{at}}}")).collect::<Vec<_>>().join(",");
        let site = bridge_model::site::parse("test", &format!("bridges: [{bridges}]")).unwrap();
        member.command(Action::Restore(Box::new(site)), Author::default(), None);
        let stopping = watch::Sender::new(false);
        let wanted = Wanted::new(&v1::WatchRequest::default()).unwrap();
        let permit = Quotas::new().take(Consumer::Local).unwrap();
        let mut events =
            start(wanted, member.follow(), stopping.subscribe(), permit, Consumer::Local).unwrap();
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
