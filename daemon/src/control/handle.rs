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

use super::{EditCheck, ReportedRevision, SiteSource, errors};

/// Capacity of the command queue. Senders normally await their replies, so it holds only a few.
pub(super) const QUEUE_LEN: usize = 64;

pub(super) type Reply<T> = oneshot::Sender<Result<T, Failure>>;

/// A request to the control thread.
#[derive(Debug)]
pub(super) enum Command {
    /// Check whether this host can run a site.
    Check {
        /// The proposed site.
        site: Arc<Topology>,
        edits: EditCheck,
        /// Receives the compiler's notes.
        reply: Reply<Vec<String>>,
    },
    /// Run a revision of the site.
    Install(Install),
    /// The revisions that other members have reported.
    Revisions(Vec<ReportedRevision>),
    /// Reply when all earlier work on the site file is done.
    AwaitFile(Reply<()>),
    /// The site file could not be loaded.
    FileRefused(String),
    /// Reports that a loaded site document is identical to the running site, so it creates no revision.
    SameSite(Arc<Topology>, SiteSource),
    /// Flush learned MACs.
    Flush { scope: Scope, reply: Reply<Flushed> },
    /// Report what `SetInterfaces` would change.
    CheckInterfaces(Vec<node::Interface>, Reply<InterfaceChanges>),
    /// Replace the set of interfaces.
    SetInterfaces(Vec<node::Interface>, Reply<InterfaceChanges>),
    /// Set the cluster's ID and shared key.
    Key(ClusterId, Box<ClusterKey>),
    /// Take this host out of its MLAGs, or put it back.
    Hold(Option<Hold>),
    /// End the thread.
    Stop,
}

/// A request to install a committed revision.
#[derive(Debug)]
pub(super) struct Install {
    /// The site, with its revision and history.
    pub(super) state: Arc<Replicated>,
    /// The author's text, if a complete site was submitted.
    pub(super) text: Option<SiteSource>,
    /// Receives the result once the revision is published or refused.
    pub(super) reply: Reply<()>,
}

/// The result of a MAC flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// Whether every worker has applied the flush.
    pub programmed: bool,
}

/// The difference between two sets of interfaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InterfaceChanges {
    pub added: Vec<Name>,
    /// Interfaces whose settings changed. Their devices are closed and reopened.
    pub changed: Vec<Name>,
    pub removed: Vec<Name>,
    /// Added and changed interfaces whose devices are not open yet. The daemon keeps trying.
    pub absent: Vec<AbsentInterface>,
}

/// An interface without a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbsentInterface {
    pub name: Name,
    /// The reason why the device is not open.
    pub why: String,
    /// The remedy, if `why` does not include one.
    pub remedy: Option<String>,
}

/// Sends commands to the control thread.
#[derive(Clone, Debug)]
pub struct ControlHandle {
    pub(super) sender: mpsc::SyncSender<Command>,
    pub(super) thread: Thread,
}

impl ControlHandle {
    /// Checks that this host can run `site`, and returns the compiler's notes.
    ///
    /// # Errors
    /// This host cannot run the site, or the site file holds an edit that has not been loaded.
    pub async fn check(
        &self,
        site: Arc<Topology>,
        edits: EditCheck,
    ) -> Result<Vec<String>, Failure> {
        self.request(|reply| Command::Check { site, edits, reply }).await
    }

    /// Publishes a revision without waiting for the workers. [`Shared::programmed`](crate::state::Shared::programmed)
    /// reports when they run it.
    ///
    /// # Errors
    /// This host cannot run the revision.
    pub async fn install(
        &self,
        state: Arc<Replicated>,
        text: Option<SiteSource>,
    ) -> Result<(), Failure> {
        self.request(|reply| Command::Install(Install { state, text, reply })).await
    }

    /// Passes on the revisions that other members have reported.
    pub fn report_revisions(&self, reports: Vec<ReportedRevision>) {
        // If the queue is full, drop the reports: the next call sends them again.
        let _ = self.send(Command::Revisions(reports));
    }

    /// Resolves when the work on the site file that is queued now is done.
    pub async fn await_file(&self) {
        // If the control thread is busy or stopping, the caller continues without waiting.
        let _ = self.request(Command::AwaitFile).await;
    }

    /// Reports that the site file could not be loaded.
    pub fn file_refused(&self, why: String) {
        // Best effort: if the queue is full or the thread has ended, only a condition is lost.
        let _ = self.send(Command::FileRefused(why));
    }

    /// Reports that a document identical to the running site was loaded. It may repair the site file.
    pub fn same_site(&self, site: Arc<Topology>, text: SiteSource) {
        // If the queue is full, the site file's condition stays until the next reload.
        let _ = self.send(Command::SameSite(site, text));
    }

    /// Flushes learned MACs.
    ///
    /// # Errors
    /// The control thread is busy or stopping, or the site fails to recompile.
    pub async fn flush(&self, scope: Scope) -> Result<Flushed, Failure> {
        self.request(|reply| Command::Flush { scope, reply }).await
    }

    /// Returns what [`set_interfaces`](Self::set_interfaces) would change, without applying it.
    ///
    /// # Errors
    /// `set_interfaces` would refuse the interfaces.
    pub async fn check_interfaces(
        &self,
        wanted: Vec<node::Interface>,
    ) -> Result<InterfaceChanges, Failure> {
        self.request(|reply| Command::CheckInterfaces(wanted, reply)).await
    }

    /// Makes `wanted`, whose names are distinct, the interfaces of this host. Resolves when the removed ones are closed
    /// and each new one has had one open attempt, or after ten seconds.
    ///
    /// # Errors
    /// The interfaces exceed a limit of this daemon; nothing is changed. A missing device is not an error.
    pub async fn set_interfaces(
        &self,
        wanted: Vec<node::Interface>,
    ) -> Result<InterfaceChanges, Failure> {
        self.request(|reply| Command::SetInterfaces(wanted, reply)).await
    }

    /// Sets the cluster key that authenticates probes. Returns false if the queue is full.
    pub fn set_key(&self, cluster: ClusterId, key: ClusterKey) -> bool {
        self.send(Command::Key(cluster, Box::new(key))).is_ok()
    }

    /// Takes this host out of its MLAGs, or puts it back. Returns false if the queue is full.
    pub fn hold(&self, hold: Option<Hold>) -> bool {
        self.send(Command::Hold(hold)).is_ok()
    }

    /// Returns the control thread. Unparking it starts an iteration without blocking the caller.
    pub fn thread(&self) -> Thread {
        self.thread.clone()
    }

    /// Ends the control thread.
    pub fn stop(&self) {
        // The send fails only if the thread has already ended.
        let _ = self.sender.send(Command::Stop);
        self.thread.unpark();
    }

    fn send(&self, command: Command) -> Result<(), mpsc::TrySendError<Command>> {
        self.sender.try_send(command)?;
        self.thread.unpark();
        Ok(())
    }

    async fn request<T>(&self, command: impl FnOnce(Reply<T>) -> Command) -> Result<T, Failure> {
        let (reply, answer) = oneshot::channel();
        self.send(command(reply)).map_err(|refused| match refused {
            mpsc::TrySendError::Full(_) => errors::busy(),
            mpsc::TrySendError::Disconnected(_) => errors::stopping(),
        })?;
        answer.await.map_err(|_| errors::stopping())?
    }
}
