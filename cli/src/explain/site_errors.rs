//! Explanations of site validation errors, keyed by the code in brackets after the message.
//!
//! The error message names the objects and the remedy; these texts state the underlying rule.

use bridge_model::topology::{OverlayError, TopologyError};

use super::{Category, Topic};

/// Errors in the text of a document, which have no variant in the model's error enums.
const READ_ERRORS: &[(&str, &str)] = &[
    ("syntax", "The text is neither YAML nor JSON."),
    ("document_limit", "The text is nested too deeply, or is too large with its aliases expanded."),
    (
        "unknown_key",
        "A key is unknown. It is refused so that a misspelt key is not silently ignored.",
    ),
    ("missing_key", "A required key is missing."),
    ("value", "A value is of the wrong kind or out of range."),
    ("duplicate", "Two objects of one kind have the same name."),
];

/// Returns a topic for each validation error.
pub(super) fn topics() -> impl Iterator<Item = Topic> {
    let errors = READ_ERRORS.iter().chain(TopologyError::MEANINGS).chain(OverlayError::MEANINGS);
    errors.map(|(code, meaning)| Topic {
        remedy: Some(
            "Follow the help below the message: `sluice check -f FILE` shows every mistake and where it is.",
        ),
        exit_code: Some(crate::exit::Exit::Invalid.code()),
        ..Topic::new(*code, Category::Mistake, meaning)
    })
}
