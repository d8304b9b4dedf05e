//! Converts failures to and from the form that members exchange.

use crate::cluster;
use crate::failure::{BadField, Failure};
use crate::v1::ErrorReason;

impl From<&Failure> for cluster::Failure {
    fn from(failure: &Failure) -> Self {
        let field = |bad: &BadField| cluster::failure::Field {
            path: bad.field.clone(),
            description: bad.description.clone(),
        };
        Self {
            reason: failure.reason.into(),
            message: failure.message.clone(),
            fields: failure.fields.iter().map(field).collect(),
            metadata: failure.metadata.clone(),
        }
    }
}

/// Decodes a failure. A reason from a newer version becomes unspecified, but the message is kept.
pub fn failure(message: &cluster::Failure) -> Failure {
    let reason = ErrorReason::try_from(message.reason).unwrap_or_default();
    let field = |field: &cluster::failure::Field| BadField {
        field: field.path.clone(),
        description: field.description.clone(),
    };
    Failure {
        metadata: message.metadata.clone(),
        ..Failure::new(reason, &message.message).with_fields(message.fields.iter().map(field))
    }
}
