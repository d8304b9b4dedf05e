//! Converts changes of the site to and from protobuf.

use std::time::Duration;

use bridge_model::replicated::{Change, Edit, Etag, Preconditions, Presence};
use bridge_model::topology::ObjectRef;
use bridge_model::types::Revision;

use super::{Read, each, newer, required, site};
use crate::cluster;
use crate::cluster::change::edit::Edit as Wire;
use crate::cluster::change::put::Presence as WirePresence;
use crate::failure::BadField;
use crate::field::bad;
use crate::resource;

impl From<&Change> for cluster::Change {
    fn from(change: &Change) -> Self {
        let guard = |(object, etag): &(ObjectRef, Etag)| cluster::Guard {
            object: object.to_string(),
            changed: etag.0.0,
        };
        // Convert to milliseconds, saturating at `u64::MAX`, which exceeds any commit-confirmed timeout.
        let ms = |trial: Duration| u64::try_from(trial.as_millis()).unwrap_or(u64::MAX);
        Self {
            edits: change.edits.iter().map(Into::into).collect(),
            expected_revision: change.preconditions.revision.map(|revision| revision.0),
            guards: change.preconditions.etags.iter().map(guard).collect(),
            trial_ms: change.confirm_timeout.map(ms),
            macs: None,
        }
    }
}

impl From<&Edit> for cluster::change::Edit {
    fn from(edit: &Edit) -> Self {
        let edit = match edit {
            Edit::Put(object, presence) => Wire::Put(cluster::change::Put {
                object: Some(object.into()),
                presence: match presence {
                    Presence::Any => WirePresence::Any.into(),
                    Presence::Absent => WirePresence::Absent.into(),
                    Presence::Present => WirePresence::Present.into(),
                },
            }),
            Edit::Remove { object, allow_missing } => Wire::Remove(cluster::change::Remove {
                object: object.to_string(),
                allow_missing: *allow_missing,
            }),
            Edit::Replace(topology) => Wire::Replace((&**topology).into()),
        };
        Self { edit: Some(edit) }
    }
}

/// Decodes the change in a command of log version `version`.
///
/// # Errors
/// A field is invalid, or a newer version wrote the change.
pub fn change(path: &str, version: u32, message: &cluster::Change) -> Read<Change> {
    let edits = each(&format!("{path}.edits"), &message.edits, |path, message| {
        message.edit.as_ref().map_or_else(|| Err(newer(path, version)), |wire| edit(path, wire))
    })?;
    let etags = each(&format!("{path}.guards"), &message.guards, |path, guard| {
        let object = resource::stored_object(&format!("{path}.object"), &guard.object)?;
        Ok::<_, BadField>((object, Etag(Revision(guard.changed))))
    })?;
    Ok(Change {
        edits,
        preconditions: Preconditions { revision: message.expected_revision.map(Revision), etags },
        confirm_timeout: message.trial_ms.map(Duration::from_millis),
    })
}

fn edit(path: &str, wire: &Wire) -> Read<Edit> {
    Ok(match wire {
        Wire::Put(put) => {
            let at = format!("{path}.put.object");
            let object = resource::read(&at, required(&at, put.object.as_ref())?)?;
            let presence = match WirePresence::try_from(put.presence) {
                Ok(WirePresence::Any) => Presence::Any,
                Ok(WirePresence::Absent) => Presence::Absent,
                Ok(WirePresence::Present) => Presence::Present,
                Err(_) => {
                    let why = format!("{} has no meaning here", put.presence);
                    return Err(bad(&format!("{path}.put.presence"), &why).into());
                }
            };
            Edit::Put(object, presence)
        }
        Wire::Remove(remove) => Edit::Remove {
            object: resource::stored_object(&format!("{path}.remove.object"), &remove.object)?,
            allow_missing: remove.allow_missing,
        },
        Wire::Replace(wire) => Edit::Replace(Box::new(site(&format!("{path}.replace"), wire)?)),
    })
}
