//! Converts log commands to and from protobuf.

use bridge_model::replicated::{
    Action, ClusterId, Command, LogVersion, NodeId, RequestId, TokenDigest, WallTime,
};
use bridge_model::types::Revision;

use super::record::scoped_author;
use super::{
    Read, change, decode_assignment, fixed_bytes, macs, member, ms, newer, readable, required,
    rotation, site, token,
};
use crate::cluster;
use crate::cluster::command::Action as Wire;
use crate::field::{bad, optional_name};

impl From<&Command> for cluster::Command {
    fn from(command: &Command) -> Self {
        Self {
            version: command.log_version().get(),
            at_ms: ms(command.at),
            author: Some((&command.author).into()),
            request: command.request.as_ref().map(Into::into),
            action: Some((&command.action).into()),
        }
    }
}

impl From<&RequestId> for cluster::Request {
    fn from(request: &RequestId) -> Self {
        Self { id: request.id.clone(), digest: request.digest }
    }
}

impl From<&Action> for Wire {
    fn from(action: &Action) -> Self {
        match action {
            Action::Change(change) => Self::Change(change.into()),
            Action::StoreMacs(batch) => {
                Self::Change(cluster::Change { macs: Some(batch.into()), ..Default::default() })
            }
            Action::Confirm(revision) => Self::Confirm(cluster::Confirm { revision: revision.0 }),
            Action::Revert { revision, expired } => {
                Self::Revert(cluster::Revert { revision: revision.0, expired: *expired })
            }
            Action::Rollback { to, expected } => Self::Rollback(cluster::Rollback {
                to: to.0,
                expected_revision: expected.map(|revision| revision.0),
            }),
            Action::Found { cluster, member } => Self::Found(cluster::Found {
                cluster_id: cluster.0.to_vec().into(),
                member: Some(member.into()),
            }),
            Action::Admit { member, token, supported } => Self::Admit(cluster::Admit {
                member: Some(member.into()),
                token_sha256: token.0.to_vec().into(),
                supported_log_version: if *supported == LogVersion::V1 {
                    0
                } else {
                    supported.get()
                },
            }),
            Action::Amend(member) => Self::Amend(cluster::Amend { member: Some(member.into()) }),
            Action::Advertise { member, further } => Self::Advertise(cluster::FurtherAddresses {
                id: member.0,
                addresses: further.clone(),
            }),
            Action::Expel(id) => Self::Expel(cluster::Expel { id: id.0 }),
            Action::RewindClock => Self::RewindClock(cluster::Blank {}),
            Action::Mint(token) => Self::Mint(cluster::Mint { token: Some(token.into()) }),
            Action::Revoke(name) => Self::Revoke(cluster::Revoke { name: name.clone() }),
            Action::Begin(id) => Self::Begin(cluster::Begin { id: id.0 }),
            Action::Restore(topology) => {
                Self::Restore(cluster::Restore { site: Some((&**topology).into()) })
            }
            Action::Grant(assignment) => {
                Self::Grant(cluster::Grant { term: Some((&**assignment).into()) })
            }
            Action::Drain { member, forced } => {
                Self::Drain(cluster::Drain { id: member.0, forced: *forced })
            }
            Action::Rotate(step) => Self::Rotate((&**step).into()),
            Action::Undrain(id) => Self::Undrain(cluster::Undrain { id: id.0 }),
            Action::PrepareDrain(id) => Self::PrepareDrain(id.0),
            Action::Drill { member, gateway } => Self::Drill(cluster::Drill {
                id: member.0,
                gateway_bridge: gateway.as_ref().map_or_default(ToString::to_string),
            }),
        }
    }
}

/// Decodes a command from its message.
///
/// # Errors
/// A field is invalid, or a newer version wrote the command.
pub fn command(path: &str, message: &cluster::Command) -> Read<Command> {
    readable(path, message.version)?;
    let at = |field: &str| format!("{path}.{field}");
    let Some(wire) = &message.action else {
        // An action from a later version arrives as an unknown field, which leaves `action` unset.
        return Err(newer(&at("action"), message.version));
    };
    Ok(Command {
        at: WallTime(message.at_ms),
        author: scoped_author(&at("author"), message.author.as_ref())?,
        request: match &message.request {
            None => None,
            Some(request) => Some(request_id(&at("request"), request)?),
        },
        action: action(path, message.version, wire)?,
    })
}

pub(super) fn request_id(path: &str, request: &cluster::Request) -> Read<RequestId> {
    if request.id.is_empty() {
        return Err(bad(&format!("{path}.id"), &"it is empty").into());
    }
    Ok(RequestId { id: request.id.clone(), digest: request.digest })
}

fn action(path: &str, version: u32, wire: &Wire) -> Read<Action> {
    let at = |field: &str| format!("{path}.{field}");
    let the_member = |field: &str, wire: Option<&cluster::Member>| {
        member(&at(field), required(&at(field), wire)?)
    };
    Ok(match wire {
        Wire::Change(cluster::Change { macs: Some(wire), .. }) => {
            Action::StoreMacs(macs::batch(&at("change.macs"), wire)?)
        }
        Wire::Change(wire) => Action::Change(change(&at("change"), version, wire)?),
        Wire::Confirm(wire) => Action::Confirm(Revision(wire.revision)),
        Wire::Revert(wire) => {
            Action::Revert { revision: Revision(wire.revision), expired: wire.expired }
        }
        Wire::Rollback(wire) => Action::Rollback {
            to: Revision(wire.to),
            expected: wire.expected_revision.map(Revision),
        },
        Wire::Found(wire) => Action::Found {
            cluster: ClusterId(fixed_bytes(&at("found.cluster_id"), &wire.cluster_id)?),
            member: the_member("found.member", wire.member.as_ref())?,
        },
        Wire::Admit(wire) => Action::Admit {
            member: the_member("admit.member", wire.member.as_ref())?,
            token: TokenDigest(fixed_bytes(&at("admit.token_sha256"), &wire.token_sha256)?),
            supported: LogVersion::from_wire(wire.supported_log_version),
        },
        Wire::Amend(wire) => Action::Amend(the_member("amend.member", wire.member.as_ref())?),
        Wire::Advertise(wire) => {
            Action::Advertise { member: NodeId(wire.id), further: wire.addresses.clone() }
        }
        Wire::Expel(wire) => Action::Expel(NodeId(wire.id)),
        Wire::RewindClock(_) => Action::RewindClock,
        Wire::Mint(wire) => {
            let path = at("mint.token");
            Action::Mint(token(&path, required(&path, wire.token.as_ref())?)?)
        }
        Wire::Revoke(wire) => Action::Revoke(wire.name.clone()),
        Wire::Begin(wire) => Action::Begin(NodeId(wire.id)),
        Wire::Restore(wire) => {
            let path = at("restore.site");
            Action::Restore(Box::new(site(&path, required(&path, wire.site.as_ref())?)?))
        }
        Wire::Drain(wire) => Action::Drain { member: NodeId(wire.id), forced: wire.forced },
        Wire::Rotate(wire) => Action::Rotate(Box::new(rotation::step(&at("rotate"), wire)?)),
        Wire::Undrain(wire) => Action::Undrain(NodeId(wire.id)),
        Wire::PrepareDrain(id) => Action::PrepareDrain(NodeId(*id)),
        Wire::Drill(wire) => Action::Drill {
            member: NodeId(wire.id),
            gateway: optional_name(&at("drill.gateway_bridge"), &wire.gateway_bridge)?,
        },
        Wire::Grant(wire) => {
            let path = at("grant.term");
            Action::Grant(Box::new(decode_assignment(&path, required(&path, wire.term.as_ref())?)?))
        }
    })
}
