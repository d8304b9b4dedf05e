//! Converts history records to and from protobuf, and to the form that API clients read.

use bridge_model::replicated::{Author, Cause, Object, ObjectChange, Record, WallTime};
use bridge_model::types::Revision;

use super::{Read, each, ms, optional_text, scope, scope_message};
use crate::cluster;
use crate::cluster::record::Cause as Wire;
use crate::failure::BadField;
use crate::field::bad;
use crate::resource;
use crate::v1;

impl From<&Author> for cluster::Author {
    fn from(author: &Author) -> Self {
        Self {
            name: author.name.clone(),
            origin: author.origin.clone(),
            scope: scope_message(&author.scope),
            force: author.force,
        }
    }
}

/// Decodes the name and origin of an author. A missing message yields an author without a name.
pub fn author(author: Option<&cluster::Author>) -> Author {
    author.map_or_default(|author| Author::new(&author.name, &author.origin))
}

/// Decodes an author with its scope.
pub(super) fn scoped_author(path: &str, message: Option<&cluster::Author>) -> Read<Author> {
    Ok(Author {
        scope: scope(&format!("{path}.scope"), message.and_then(|it| it.scope.as_ref()))?,
        force: message.is_some_and(|it| it.force),
        ..author(message)
    })
}

/// The revision that a cause refers to, if any.
const fn target(cause: Cause) -> Option<Revision> {
    match cause {
        Cause::Rollback(target) | Cause::Expired(target) | Cause::Reverted(target) => Some(target),
        Cause::Change | Cause::Restored => None,
    }
}

impl From<&ObjectChange> for cluster::record::Object {
    fn from(change: &ObjectChange) -> Self {
        Self {
            name: change.object.to_string(),
            before: change.before.as_ref().map(Into::into),
            after: change.after.as_ref().map(Into::into),
        }
    }
}

impl From<&Record> for cluster::Record {
    fn from(record: &Record) -> Self {
        let objects = record.objects.iter().map(|change| (&change).into()).collect();
        Self { objects, ..without_objects(record) }
    }
}

pub(super) fn without_objects(record: &Record) -> cluster::Record {
    let cause = match record.cause {
        Cause::Change => Wire::Change,
        Cause::Rollback(_) => Wire::Rollback,
        Cause::Expired(_) => Wire::Expired,
        Cause::Reverted(_) => Wire::Reverted,
        Cause::Restored => Wire::Restored,
    };
    cluster::Record {
        revision: record.revision.0,
        at_ms: ms(record.at),
        author: Some((&record.author).into()),
        request_id: record.request.clone().unwrap_or_default(),
        cause: cause.into(),
        target: target(record.cause).map_or(0, |revision| revision.0),
        objects: Vec::new(),
    }
}

/// Decodes a history record from its message.
///
/// # Errors
/// A field is invalid.
pub fn record(path: &str, record: &cluster::Record) -> Read<Record> {
    let target = Revision(record.target);
    let cause = match Wire::try_from(record.cause) {
        Ok(Wire::Change) => Cause::Change,
        Ok(Wire::Rollback) => Cause::Rollback(target),
        Ok(Wire::Expired) => Cause::Expired(target),
        Ok(Wire::Reverted) => Cause::Reverted(target),
        Ok(Wire::Restored) => Cause::Restored,
        Err(_) => {
            let why = format!("{} has no meaning here", record.cause);
            return Err(bad(&format!("{path}.cause"), &why).into());
        }
    };
    Ok(Record {
        revision: Revision(record.revision),
        at: WallTime(record.at_ms),
        author: scoped_author(&format!("{path}.author"), record.author.as_ref())?,
        request: optional_text(&record.request_id),
        cause,
        objects: each(&format!("{path}.objects"), &record.objects, object_change)?.into(),
    })
}

pub(super) fn object_change(
    path: &str,
    change: &cluster::record::Object,
) -> Result<ObjectChange, BadField> {
    let object = resource::stored_object(&format!("{path}.name"), &change.name)?;
    let side = |field: &str, side: Option<&v1::Resource>| {
        let path = format!("{path}.{field}");
        let read = side.map(|side| resource::read(&path, side)).transpose()?;
        match read.as_ref().map(Object::reference) {
            Some(other) if other != object => {
                Err(bad(&format!("{path}.name"), &format!("{other}: expected {object}")))
            }
            _ => Ok(read),
        }
    };
    let before = side("before", change.before.as_ref())?;
    let after = side("after", change.after.as_ref())?;
    if before.is_none() && after.is_none() {
        return Err(bad(path, &"an object that exists neither before nor after the change"));
    }
    Ok(ObjectChange { object, before, after })
}

/// Converts a wall time to a protobuf timestamp.
pub fn timestamp(time: WallTime) -> pbjson_types::Timestamp {
    let WallTime(ms) = time;
    // The nanoseconds are at most 999 million, so the conversion cannot fail.
    let nanos = i32::try_from(ms % 1000 * 1_000_000).unwrap_or_default();
    let seconds = i64::try_from(ms / 1000).unwrap_or(i64::MAX);
    pbjson_types::Timestamp { seconds, nanos }
}

/// Converts a record to its API form. `deadline` is set if the change is pending confirmation.
pub fn revision_record(record: &Record, deadline: Option<WallTime>) -> v1::RevisionRecord {
    use v1::revision_record::Cause as Said;
    let cause = match record.cause {
        Cause::Change => Said::Change,
        Cause::Rollback(_) => Said::Rollback,
        Cause::Expired(_) => Said::Expired,
        Cause::Reverted(_) => Said::Reverted,
        Cause::Restored => Said::Restored,
    };
    v1::RevisionRecord {
        revision: record.revision.0,
        time: Some(timestamp(record.at)),
        author: record.author.name.clone(),
        origin: record.author.origin.clone(),
        request_id: record.request.clone().unwrap_or_default(),
        cause: cause.into(),
        target: target(record.cause).map_or(0, |revision| revision.0),
        differences: record.differences().iter().map(Into::into).collect(),
        confirm_deadline: deadline.map(timestamp),
        omitted: None,
    }
}
