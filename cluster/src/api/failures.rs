//! Converts errors of the site model to API failures.

use bridge_model::site::{SiteError, SiteErrors};
use bridge_model::text::cut_long_words;
use bridge_model::types::Revision;
use proto::failure::{BadField, Failure, MESSAGE_LIMIT, VIOLATION_LIMIT};
use proto::v1::ErrorReason;

/// Returns the failure for an invalid site document. The message shows as many errors as fit, and counts the rest.
pub fn site(errors: &SiteErrors) -> Failure {
    let field = |error: &SiteError| BadField {
        field: format!("{}:{}", error.line, error.column),
        description: format!("{} ({})", error.message, error.help),
    };
    let shown = |count| errors.first(count).to_string();
    let fitting = (2..=VIOLATION_LIMIT).rev().map(shown).find(|text| text.len() <= MESSAGE_LIMIT);
    Failure::new(ErrorReason::SiteInvalid, fitting.unwrap_or_else(|| shown(1)))
        .with("source", &errors.source_name())
        .with("mistakes", &errors.len())
        .with_fields(errors.iter().take(VIOLATION_LIMIT).map(field))
}

/// Returns the failure for an object that does not exist.
pub fn not_found(object: &str) -> Failure {
    Failure::new(
        ErrorReason::ResourceNotFound,
        format!("{} does not exist", cut_long_words(object)),
    )
    .with("object", &object)
}

/// Returns the failure for a site file that was edited from revision `began`, when the site has changed since.
pub fn stale_site_file(began: Revision) -> Failure {
    Failure::new(
        ErrorReason::RevisionMismatch,
        format!(
            "the site file was edited from revision {began}, and the site has changed since: \
             loading the file would undo those changes. `sluice diff -f FILE` shows the \
             differences; redo the edit in a fresh copy, or load the file as it is with `sluice \
             apply --prune -f FILE`"
        ),
    )
}

/// Returns the failure for when no change is pending confirmation. `remedy` suggests what to do instead.
pub(super) fn nothing_to_confirm(remedy: &str) -> Failure {
    Failure::new(
        ErrorReason::NothingToConfirm,
        format!(
            "no change is awaiting confirmation: it was confirmed, rolled back, or applied without \
             a confirmation timeout: {remedy}"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlong_name_is_shortened_so_the_error_keeps_its_cause() {
        let status = tonic::Status::from(not_found(&"x".repeat(100_000)));
        assert!(status.message().ends_with("(100000 bytes) does not exist"), "{status}");
    }
}
