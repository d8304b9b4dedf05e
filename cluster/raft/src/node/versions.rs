//! Keeps commands out of the log that some member could not apply.
//!
//! A cluster stays at its log version until a command needs a newer one, so members can be
//! downgraded until then. Before the leader appends that command it queries every member, because
//! an earlier report may predate a downgrade.

use bridge_model::replicated::{
    Action, Answer, Command, Edit, LogVersion, Member, NodeId, Object, Presence, Replicated,
};
use bridge_model::text::abridge;
use bridge_model::topology::Failover;
use failover::heartbeat::{Format, Overflow};
use futures_util::future::join_all;
use proto::cluster::{VersionRequest, peer_error, peer_request, peer_response};
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout_at};

use super::propose::Attempt;
use super::shared::Shared;
use crate::adapter::network::LinkError;
use crate::transport::Lane;

/// Maximum number of members named in a refusal.
const MAX_NAMED: usize = 20;

impl Shared {
    /// Decides on the leader whether `command` may be appended. The caller must hold the returned
    /// guard until the append, so that no member is admitted between the version check and the
    /// first newer entry.
    pub(super) async fn check_log_version(
        &self,
        command: &mut Command,
        deadline: Instant,
    ) -> Result<Option<MutexGuard<'_, ()>>, Attempt> {
        if let Some(overflow) = heartbeat_overflow(&self.state(), command)
            && let Err(mut failure) = self.check_members_support(LogVersion::V2).await
        {
            failure.message = format!("{overflow}; {}", failure.message);
            return Err(Attempt::Answered(Err(failure)));
        }
        let needed = command.log_version();
        let is_admission = matches!(command.action, Action::Admit { .. });
        if needed <= self.state().log_version && !is_admission {
            return Ok(None);
        }
        let guard = timeout_at(deadline, self.version_change.lock()).await;
        let guard = guard.map_err(|_| Attempt::NotTaken)?;
        let term = self.metrics().current_term;
        if !self.apply_whole_log(deadline).await {
            return Err(Attempt::NotTaken);
        }
        let refused = |failure| Attempt::Answered(Err(failure));
        let state = self.state();
        if let Action::Admit { member, supported, .. } = &command.action
            && *supported < state.log_version
        {
            return Err(refused(too_old_to_join(member, *supported, state.log_version)));
        }
        if state.log_version == LogVersion::V1 {
            drop_default_timers(&mut command.action);
        }
        if command.log_version() > state.log_version {
            // Even a command without effect would stay in the log and rule out a downgrade.
            let applied = self.applied();
            match (*state).clone().apply(applied + 1, command) {
                Answer::Refused(refusal) => return Err(refused(Failure::from(&refusal))),
                idle @ Answer::Unchanged(_) => return Err(Attempt::Answered(Ok((applied, idle)))),
                _ => self.check_members_support(needed).await.map_err(refused)?,
            }
        }
        // Another leader may have admitted a member meanwhile.
        if self.metrics().current_term != term {
            return Err(Attempt::NotTaken);
        }
        Ok(Some(guard))
    }

    /// Waits until the whole log is applied, including entries from an earlier leader or from a
    /// proposer that timed out.
    async fn apply_whole_log(&self, deadline: Instant) -> bool {
        let Some(committed) = self.own_read_index(deadline).await else { return false };
        let last = self.metrics().last_log_index.unwrap_or(0);
        self.wait_until_applied(last.max(committed), deadline).await
    }

    /// Checks that every member supports `needed`.
    ///
    /// # Errors
    /// `UPGRADE_REQUIRED`, naming the members that are too old or do not respond.
    pub(super) async fn check_members_support(&self, needed: LogVersion) -> Result<(), Failure> {
        let state = self.state();
        let deadline = Instant::now() + self.quorum_timeout();
        let others = state.members.iter().filter(|member| member.id != self.node);
        let answers = join_all(others.map(|member| async move {
            (member, self.query_log_version(member.id, deadline).await)
        }));
        let (mut outdated, mut silent) = (Vec::new(), Vec::new());
        for (member, supported) in answers.await {
            match supported {
                Some(version) if version >= needed => {}
                Some(_) => outdated.push(member),
                None if self.is_joining_with(member, needed) => {}
                None => silent.push(member),
            }
        }
        if outdated.is_empty() && silent.is_empty() {
            return Ok(());
        }
        Err(upgrade_required(needed, &outdated, &silent))
    }

    /// Whether the member has never started and its join request declared support for `needed`. Such a member cannot be
    /// queried yet.
    fn is_joining_with(&self, member: &Member, needed: LogVersion) -> bool {
        member.incarnation == 0
            && self.admission(member.id).is_some_and(|admission| admission.supported >= needed)
    }

    /// The newest log version that a member supports; `None` if it does not answer in time.
    async fn query_log_version(&self, member: NodeId, deadline: Instant) -> Option<LogVersion> {
        let callee = self.callee(member, Lane::Control)?;
        loop {
            let limit = deadline.checked_duration_since(Instant::now())?;
            let request = peer_request::Message::Version(VersionRequest {});
            match self.call(&callee, request, limit).await {
                Ok(peer_response::Message::Version(answer)) => {
                    return Some(LogVersion::from_wire(answer.log_version));
                }
                // Release 0.1.0 does not know this request.
                Err(LinkError::Peer { error, .. })
                    if error.reason() == peer_error::Reason::Malformed =>
                {
                    return Some(LogVersion::V1);
                }
                _ => tokio::time::sleep(self.timing.heartbeat).await,
            }
        }
    }
}

/// Removes edits that set the fail-over timers to their defaults, if nothing else in the change needs log version 2.
/// Such edits have no effect at log version 1, and only the leader knows the version in use for certain.
fn drop_default_timers(action: &mut Action) {
    let Action::Change(change) = &*action else { return };
    let reset = Edit::Put(Object::Failover(Failover::DEFAULT), Presence::Any);
    if !change.edits.contains(&reset) {
        return;
    }
    let mut others = change.clone();
    others.edits.retain(|edit| *edit != reset);
    let others = Action::Change(others);
    if others.log_version() == LogVersion::V1 {
        *action = others;
    }
}

/// The error for a joining host whose release does not support the cluster's log version. Its reason code is one that
/// release 0.1.0 can decode.
fn too_old_to_join(host: &Member, supported: LogVersion, in_use: LogVersion) -> Failure {
    let message = format!(
        "the cluster uses log version {in_use}, and the release on {} supports only {supported}: \
         install the release that the members run, then join again with the same token",
        host.name
    );
    Failure::new(ErrorReason::NotInThisRelease, message)
}

/// Finds a host whose heartbeat would no longer fit release 0.1.0's format after `command`, while a member may still run
/// that release. Rollbacks are exempt, because they restore a site that the cluster has already run.
fn heartbeat_overflow(state: &Replicated, command: &Command) -> Option<Overflow> {
    if Format::of(state.log_version) != Format::V2 {
        return None;
    }
    let may_grow = |edit: &Edit| {
        matches!(edit, Edit::Put(Object::Lag(_) | Object::Trunk(_), _) | Edit::Replace(_))
    };
    match &command.action {
        Action::Restore(site) => Overflow::of(&state.topology, site),
        Action::Change(change) if change.edits.iter().any(may_grow) => {
            let (site, _) = state.preview(&command.action, &command.author).ok()?;
            Overflow::of(&state.topology, &site)
        }
        _ => None,
    }
}

fn upgrade_required(needed: LogVersion, outdated: &[&Member], silent: &[&Member]) -> Failure {
    let mut remedies = Vec::new();
    if !outdated.is_empty() {
        remedies.push(format!("upgrade {}", format_names(outdated)));
    }
    if !silent.is_empty() {
        remedies.push(format!(
            "start or remove {} (no answer, so the release is unknown)",
            format_names(silent)
        ));
    }
    let message = format!(
        "this change uses a feature that needs log version {needed} on every member, so nothing \
         was changed: {}, then repeat it (see docs/operate/upgrade.md)",
        remedies.join("; ")
    );
    Failure::new(ErrorReason::UpgradeRequired, message).with("log_version", &needed)
}

fn format_names(members: &[&Member]) -> String {
    abridge(members.iter().map(|member| &member.name), MAX_NAMED)
}
