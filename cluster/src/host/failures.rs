//! Failures that several parts of the host report.

use bridge_model::replicated::{MemberRole, Replicated};
use proto::failure::Failure;
use proto::v1::ErrorReason;

/// Returns the failure for an unusable token, with a remedy.
pub(crate) fn token_invalid(why: &str) -> Failure {
    let message = format!(
        "the token cannot be used: {why}. Create a new one on a member (sluice cluster token)"
    );
    Failure::new(ErrorReason::TokenInvalid, message)
}

/// Returns the failure for a cluster that has no keys yet.
pub(crate) fn not_initialised() -> Failure {
    Failure::new(
        ErrorReason::NotInitialised,
        "this cluster has no keys and certificates yet: `sluice cluster init` creates them",
    )
}

/// Returns the failure for a host without the CA keys, naming the members that hold them.
pub(crate) fn no_ca_keys(state: &Replicated, what: &str) -> Failure {
    let holders = state.members.iter().filter(|member| member.role != MemberRole::Host);
    let holders: Vec<_> =
        holders.map(|member| format!("{} ({})", member.name, member.address)).collect();
    let message =
        format!("this host does not hold the keys needed to {what}: ask {}", holders.join(" or "));
    Failure::new(ErrorReason::NotInitialised, message)
}

/// Runs file and key operations on a blocking thread. They can take seconds, and must not delay heartbeats.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        Failure::new(ErrorReason::Internal, format!("a task has failed: {error}"))
    })?
}
