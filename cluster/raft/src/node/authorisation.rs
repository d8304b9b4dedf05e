//! Authorises requests from authenticated members by their role.
//!
//! Hosts are numerous and less well protected than gateways, so a host must not be able to become
//! leader or to admit members.

use bridge_model::replicated::{Action, MemberRole, NodeId, RotationStep};
use proto::cluster::peer_request::Message;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::shared::Shared;

/// Whether only current or prospective voters may send this message.
pub(super) fn is_voter_only(message: &Message) -> bool {
    matches!(
        message,
        Message::Append(_)
            | Message::Vote(_)
            | Message::PreVote(_)
            | Message::Snapshot(_)
            | Message::Elect(_)
    )
}

impl Shared {
    /// Whether a member is a current or prospective voter. A member that is not known here yet
    /// passes, because its admission may be among the entries that it sends.
    pub(super) fn may_vote(&self, from: NodeId) -> bool {
        let state = self.state();
        let role = state.members.get(from).map(|member| member.role);
        let is_unknown =
            role.is_none() && (state.members.iter().next().is_none() || from.0 > self.applied());
        is_unknown
            || role.is_some_and(MemberRole::may_vote)
            || self.metrics().membership_config.membership().voter_ids().any(|id| id == from.0)
    }

    /// Checks that a member may propose `action`.
    ///
    /// # Errors
    /// The member's role does not allow the action, or the action is on behalf of another member.
    pub(super) fn check_proposal(&self, from: NodeId, action: &Action) -> Result<(), Failure> {
        let state = self.state();
        let role = state.members.get(from).map(|member| member.role);
        if may_propose(from, role, action) {
            return Ok(());
        }
        let who = state
            .members
            .get(from)
            .map_or_else(|| format!("member {from}"), |member| member.name.to_string());
        let message = format!(
            "{who} may change the site but not the cluster: run the command on a gateway or a witness"
        );
        Err(Failure::new(ErrorReason::RoleInsufficient, message))
    }
}

fn may_propose(from: NodeId, role: Option<MemberRole>, action: &Action) -> bool {
    match action {
        Action::Change(_) | Action::Confirm(_) | Action::Rollback { .. } => true,
        // Only the leader's timer may expire a commit-confirmed change.
        Action::Revert { expired, .. } => !expired,
        Action::Begin(id) => *id == from,
        Action::StoreMacs(batch) => batch.member == from,
        Action::Amend(member) => member.id == from,
        // The member that admits a host registers its addresses.
        Action::Advertise { member, .. } => {
            *member == from || role.is_some_and(MemberRole::may_vote)
        }
        Action::Rotate(step) => match **step {
            RotationStep::Done { member, .. } => member == from,
            _ => role.is_some_and(MemberRole::may_vote),
        },
        // These actions are never accepted from another member: the leader creates them itself.
        Action::Found { .. } | Action::RewindClock => false,
        Action::Admit { .. }
        | Action::Expel(_)
        | Action::Mint(_)
        | Action::Revoke(_)
        | Action::Restore(_)
        | Action::Grant(_)
        | Action::Drain { .. }
        | Action::Undrain(_)
        | Action::PrepareDrain(_)
        | Action::Drill { .. } => role.is_some_and(MemberRole::may_vote),
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::{Change, MacBatch, RotationPhase};
    use bridge_model::types::Revision;

    use super::*;

    #[test]
    fn host_may_propose_only_site_changes_and_its_own_updates() {
        let me = NodeId(7);
        let phase = RotationPhase::Trust;
        let done = |member| Action::Rotate(Box::new(RotationStep::Done { member, id: 1, phase }));
        let macs = |member| Action::StoreMacs(MacBatch { member, removed: vec![], added: vec![] });
        let host = |action: &Action| may_propose(me, Some(MemberRole::Host), action);
        let gateway = |action: &Action| may_propose(me, Some(MemberRole::Gateway), action);
        for action in [
            Action::Change(Change::default()),
            Action::Confirm(Revision(3)),
            Action::Revert { revision: Revision(3), expired: false },
            Action::Begin(me),
            done(me),
            macs(me),
        ] {
            assert!(host(&action) && gateway(&action), "{action:?}");
        }
        for action in [
            Action::Expel(NodeId(1)),
            Action::Rotate(Box::new(RotationStep::Finish)),
            Action::Revoke("t".to_owned()),
            Action::Restore(Box::default()),
        ] {
            assert!(!host(&action) && gateway(&action), "{action:?}");
            assert!(!may_propose(me, None, &action), "{action:?}");
        }
        for action in [
            done(NodeId(8)),
            macs(NodeId(8)),
            Action::Begin(NodeId(8)),
            Action::Revert { revision: Revision(3), expired: true },
        ] {
            assert!(!host(&action) && !gateway(&action), "{action:?}");
        }
    }
}
