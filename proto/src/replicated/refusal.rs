//! Converts the state machine's refusals to API errors.

use bridge_model::replicated::Refusal;
use bridge_model::topology::TopologyError;

use crate::failure::{BadField, Failure};
use crate::resource::etag_text;
use crate::v1::ErrorReason;

impl From<&Refusal> for Failure {
    fn from(refusal: &Refusal) -> Self {
        let failure = |reason| Self::new(reason, refusal.to_string());
        match refusal {
            Refusal::Limits(errors) => limits(errors, refusal.to_string()),
            Refusal::RevisionMismatch { expected, actual } => {
                failure(ErrorReason::RevisionMismatch)
                    .with("expected_revision", expected)
                    .with("revision", actual)
            }
            Refusal::EtagMismatch { object, actual } => failure(ErrorReason::EtagMismatch)
                .with("object", object)
                .with("etag", &etag_text(*actual)),
            Refusal::Exists(object) => failure(ErrorReason::ResourceExists).with("object", object),
            Refusal::Missing(object) => {
                failure(ErrorReason::ResourceNotFound).with("object", object)
            }
            Refusal::OtherOwner { object, owner } => {
                failure(ErrorReason::ResourceExists).with("object", object).with("owner", owner)
            }
            Refusal::OutOfScope { object, scope }
            | Refusal::ReachesBeyondScope { object, scope, .. } => {
                failure(ErrorReason::RoleInsufficient).with("object", object).with("scope", scope)
            }
            Refusal::RequestIdReused(_) | Refusal::RequestRefused(_) => {
                let description = refusal.to_string();
                let field = BadField { field: "request_id".to_owned(), description };
                failure(ErrorReason::RequestIdReused).with_fields([field])
            }
            Refusal::TrialPending(trial) | Refusal::TrialNotOver(trial) => {
                failure(ErrorReason::TrialPending).with("revision", &trial.revision)
            }
            Refusal::TrialOfOtherOwner(revision) => {
                failure(ErrorReason::TrialPending).with("revision", revision)
            }
            Refusal::NothingOnTrial(revision) => {
                failure(ErrorReason::NothingToConfirm).with("revision", revision)
            }
            Refusal::RevisionUnknown { oldest, newest, .. }
            | Refusal::RevisionSkipped { oldest, newest, .. } => {
                let failure = failure(ErrorReason::RevisionCompacted);
                failure.with("oldest", oldest).with("newest", newest)
            }
            Refusal::Founded => failure(ErrorReason::AlreadyAMember),
            Refusal::NoSuchMember(id) => failure(ErrorReason::ResourceNotFound).with("member", id),
            Refusal::MemberExists(name) => failure(ErrorReason::MemberExists).with("member", name),
            Refusal::LastVoter(name) => failure(ErrorReason::LastVoter).with("member", name),
            Refusal::Rotation(_) => failure(ErrorReason::RotationRefused),
            Refusal::Token(_) => failure(ErrorReason::TokenInvalid),
            Refusal::TokenExists(name) => failure(ErrorReason::ResourceExists).with("token", name),
            Refusal::NoSuchToken(name) => {
                failure(ErrorReason::ResourceNotFound).with("token", name)
            }
        }
    }
}

/// Returns the failure for an inconsistent site, with one field violation per error.
fn limits(errors: &[TopologyError], message: String) -> Failure {
    let field = |error: &TopologyError| BadField {
        field: error.object().to_string(),
        description: error.to_string(),
    };
    Failure::new(ErrorReason::SiteInvalid, message)
        .with("mistakes", &errors.len())
        .with_fields(errors.iter().map(field))
}
