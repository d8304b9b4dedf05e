//! Requests to the supervisor.

use tokio::sync::oneshot;

use super::StartError;

/// A request to the supervisor.
#[derive(Debug)]
pub(crate) enum SupervisorRequest {
    /// Keys have been created: start listening and connecting to other members.
    Initialised(oneshot::Sender<Result<(), StartError>>),
    /// Replace the store with the staged one, and start a node on it.
    Switch(oneshot::Sender<Result<(), String>>),
    /// Stop the node. Every acknowledged change is on disk.
    Stop(oneshot::Sender<()>),
}
