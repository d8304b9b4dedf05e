//! The commands that other threads send to the control thread.

use std::sync::{Arc, mpsc};
use std::thread::Thread;

use bridge_model::compile::Scope;
use bridge_model::key::ClusterKey;
use bridge_model::replicated::{ClusterId, Replicated};
use bridge_model::topology::Topology;
use bridge_model::types::Name;
use pmd_config::node;
use proto::failure::Failure;
use protocols::lacp::Hold;
use tokio::sync::oneshot;

use super::{ReportedRevision, errors};

/// Requests that wait for the thread. More than a few mean that the senders do not wait for answers.
pub(super) const QUEUE: usize = 64;

pub(super) type Reply<T> = oneshot::Sender<Result<T, Failure>>;

/// What others ask of the control thread.
#[derive(Debug)]
pub(super) enum Command {
    /// Say whether this host can run a site.
    Check {
        /// The site as it would be.
        site: Arc<Topology>,
        /// It is a whole site, which may replace a site file that cannot be used.
        whole: bool,
        /// Where the compiler's notes go.
        reply: Reply<Vec<String>>,
    },
    /// Run a revision of the site.
    Install(Install),
    /// The revisions that other members have reported.
    Revisions(Vec<ReportedRevision>),
    /// Reply when the earlier work on the site file is done.
    AwaitFile(Reply<()>),
    /// The site file could not be loaded.
    FileRefused(String),
    /// A document that says what runs was loaded, which makes no revision.
    SameSite(Arc<Topology>, String),
    /// Forget learned MACs.
    Flush {
        /// Which.
        scope: Scope,
        /// Where the answer goes.
        reply: Reply<Flushed>,
    },
    /// Say what would change if these were the interfaces.
    CheckInterfaces(Vec<node::Interface>, Reply<InterfaceChanges>),
    /// Have these interfaces and no others.
    SetInterfaces(Vec<node::Interface>, Reply<InterfaceChanges>),
    /// The key that all members have, and whose it is.
    Key(ClusterId, Box<ClusterKey>),
    /// Take this host out of the shared LAGs, or put it back.
    Hold(Option<Hold>),
    /// End the thread.
    Stop,
}

/// A revision of the site that the cluster has agreed on.
#[derive(Debug)]
pub(super) struct Install {
    /// The site, with its revision and history.
    pub(super) state: Arc<Replicated>,
    /// How its author wrote it, if they wrote the whole of it: becomes the site file.
    pub(super) text: Option<String>,
    /// Told when it is published, or why it cannot be.
    pub(super) reply: Reply<()>,
}

/// What became of a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// Every worker has forgotten.
    pub programmed: bool,
}

/// How a set of interfaces differs from the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InterfaceChanges {
    /// New names.
    pub added: Vec<Name>,
    /// Known names with other keys: their devices are closed and opened again.
    pub changed: Vec<Name>,
    /// Names that are gone.
    pub removed: Vec<Name>,
    /// Added and changed interfaces whose devices are not open yet. The daemon keeps trying.
    pub absent: Vec<AbsentInterface>,
}

/// An interface without a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbsentInterface {
    /// Its name.
    pub name: Name,
    /// What is the case.
    pub why: String,
    /// What to do, if `why` does not say.
    pub remedy: Option<String>,
}

/// Where commands are sent.
#[derive(Clone, Debug)]
pub struct ControlHandle {
    pub(super) sender: mpsc::SyncSender<Command>,
    pub(super) thread: Thread,
}

impl ControlHandle {
    /// Whether this host can run `site`, and what the compiler remarks.
    ///
    /// # Errors
    /// It cannot, or the site file holds an edit that nobody has loaded.
    pub async fn check(&self, site: Arc<Topology>, whole: bool) -> Result<Vec<String>, Failure> {
        self.ask(|reply| Command::Check { site, whole, reply }).await
    }

    /// Publishes a revision. Whether all workers run it is another question: see
    /// [`Shared::programmed`](crate::state::Shared::programmed).
    ///
    /// # Errors
    /// This host cannot run it.
    pub async fn install(
        &self,
        state: Arc<Replicated>,
        text: Option<String>,
    ) -> Result<(), Failure> {
        self.ask(|reply| Command::Install(Install { state, text, reply })).await
    }

    /// Passes on the revisions that other members have reported.
    pub fn revisions(&self, reports: Vec<ReportedRevision>) {
        // If the queue is full, the next call repeats them.
        let _ = self.send(Command::Revisions(reports));
    }

    /// Resolves when the work on the site file that is queued now is done.
    pub async fn await_file(&self) {
        // If the control thread is busy or stopping, the caller goes on without the file.
        let _ = self.ask(Command::AwaitFile).await;
    }

    /// The site file could not be loaded.
    pub fn file_refused(&self, why: String) {
        // When the queue is full or the thread has ended, the condition is the least of the worries.
        let _ = self.send(Command::FileRefused(why));
    }

    /// A document that says what runs was loaded: it may repair the site file.
    pub fn same_site(&self, site: Arc<Topology>, text: String) {
        // When the queue is full, the condition stays until the next reload.
        let _ = self.send(Command::SameSite(site, text));
    }

    /// Forgets learned MACs.
    ///
    /// # Errors
    /// As the API documents.
    pub async fn flush(&self, scope: Scope) -> Result<Flushed, Failure> {
        self.ask(|reply| Command::Flush { scope, reply }).await
    }

    /// What [`set_interfaces`](Self::set_interfaces) would change; changes nothing.
    ///
    /// # Errors
    /// It would refuse them.
    pub async fn check_interfaces(
        &self,
        wanted: Vec<node::Interface>,
    ) -> Result<InterfaceChanges, Failure> {
        self.ask(|reply| Command::CheckInterfaces(wanted, reply)).await
    }

    /// Makes `wanted`, whose names are distinct, the interfaces of this host. Resolves when the removed ones are closed
    /// and each new one has had its first try, or after ten seconds.
    ///
    /// # Errors
    /// They are past a limit of this daemon, and nothing has changed. A missing device is no error.
    pub async fn set_interfaces(
        &self,
        wanted: Vec<node::Interface>,
    ) -> Result<InterfaceChanges, Failure> {
        self.ask(|reply| Command::SetInterfaces(wanted, reply)).await
    }

    /// The key that all members of a cluster have: for probes. False if the control thread is too busy to take it
    /// now.
    pub fn set_key(&self, cluster: ClusterId, key: ClusterKey) -> bool {
        self.send(Command::Key(cluster, Box::new(key))).is_ok()
    }

    /// Takes this host out of the shared LAGs, or puts it back. False if the queue is full.
    pub fn hold(&self, hold: Option<Hold>) -> bool {
        self.send(Command::Hold(hold)).is_ok()
    }

    /// The control thread, for whoever has news and must not wait: unparking it starts a turn.
    pub fn thread(&self) -> Thread {
        self.thread.clone()
    }

    /// Ends the control thread.
    pub fn stop(&self) {
        // If it has ended already, so be it.
        let _ = self.sender.send(Command::Stop);
        self.thread.unpark();
    }

    fn send(&self, command: Command) -> Result<(), mpsc::TrySendError<Command>> {
        self.sender.try_send(command)?;
        self.thread.unpark();
        Ok(())
    }

    async fn ask<T>(&self, command: impl FnOnce(Reply<T>) -> Command) -> Result<T, Failure> {
        let (reply, answer) = oneshot::channel();
        self.send(command(reply)).map_err(|refused| match refused {
            mpsc::TrySendError::Full(_) => errors::busy(),
            mpsc::TrySendError::Disconnected(_) => errors::stopping(),
        })?;
        answer.await.map_err(|_| errors::stopping())?
    }
}
