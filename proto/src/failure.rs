//! API errors on the wire: a `google.rpc.Status` with an `ErrorInfo`, field violations, and a retry delay.
//!
//! Errors are sent in HTTP/2 headers, which clients refuse beyond 16 KiB. Each part is therefore bounded, so that a
//! site document with a thousand mistakes still yields a readable error.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::time::Duration;

use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::v1::ErrorReason;

/// The domain of every `ErrorInfo` of this package.
pub const DOMAIN: &str = "sluice";

/// Maximum length of the message, in bytes. Header escaping can triple it.
pub const MESSAGE_LIMIT: usize = 2048;

/// Maximum number of field violations that are sent.
pub const VIOLATION_LIMIT: usize = 12;

/// Maximum length of a field violation's description, in bytes.
pub const DESCRIPTION_LIMIT: usize = 200;

/// Maximum length of a field path or metadata value, in bytes.
const WORD_LIMIT: usize = 64;

/// A request field with an invalid value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadField {
    /// The field's path in the request, for example `mac.vid`, or `line:column` within a site document.
    pub field: String,
    /// The problem with the value, and the expected value.
    pub description: String,
}

/// An API error, convertible to and from a [`Status`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The canonical gRPC code of the reason.
    pub code: Code,
    /// The machine-readable reason.
    pub reason: ErrorReason,
    /// A human-readable description of the error and its remedy.
    pub message: String,
    /// The invalid fields, if any.
    pub fields: Vec<BadField>,
    /// Machine-readable details.
    pub metadata: BTreeMap<String, String>,
}

impl ErrorReason {
    /// Returns all reasons. Their numbers are not contiguous.
    pub fn all() -> impl Iterator<Item = Self> {
        (1..100).filter_map(|raw| Self::try_from(raw).ok())
    }

    /// The canonical gRPC code for this reason.
    pub const fn code(self) -> Code {
        match self {
            Self::FieldInvalid
            | Self::SiteInvalid
            | Self::RequestIdReused
            | Self::TokenInvalid
            | Self::NodeFileInvalid
            | Self::SnapshotInvalid => Code::InvalidArgument,
            Self::RevisionMismatch | Self::SiteFileChanged | Self::EtagMismatch => Code::Aborted,
            Self::SiteFileMissing | Self::ResourceNotFound => Code::NotFound,
            Self::ResourceExists | Self::MemberExists => Code::AlreadyExists,
            Self::NotInThisRelease => Code::Unimplemented,
            Self::LimitExceeded
            | Self::StorageReadOnly
            | Self::TrialPending
            | Self::NothingToConfirm
            | Self::AlreadyAMember
            | Self::SiteNotEmpty
            | Self::LastVoter
            | Self::NotAVoter
            | Self::NotInitialised
            | Self::NoPeerAddress
            | Self::UpgradeRequired
            | Self::RotationRefused
            | Self::InterfaceInUse
            | Self::InterfaceInNodeFile
            | Self::NoOtherWay => Code::FailedPrecondition,
            Self::StorageFull | Self::Overloaded => Code::ResourceExhausted,
            Self::RevisionCompacted => Code::OutOfRange,
            Self::Unauthenticated => Code::Unauthenticated,
            Self::RoleInsufficient | Self::InterfaceNotAllowed => Code::PermissionDenied,
            Self::OutcomeUnknown => Code::DeadlineExceeded,
            Self::Stopping | Self::NoLeader | Self::StoreUnavailable | Self::MemberUnreachable => {
                Code::Unavailable
            }
            Self::StorageFailed | Self::Internal | Self::Unspecified => Code::Internal,
        }
    }

    /// How long to wait before retrying the request. `None` if a retry cannot help, or if the outcome must be checked
    /// first.
    pub const fn retry_delay(self) -> Option<Duration> {
        match self {
            // A leader election takes about one second.
            Self::NoLeader | Self::Overloaded | Self::Stopping => Some(Duration::from_secs(1)),
            // Reopening a store and reconnecting to a member are retried at intervals of seconds.
            Self::StoreUnavailable | Self::MemberUnreachable => Some(Duration::from_secs(3)),
            _ => None,
        }
    }

    /// The string in `ErrorInfo.reason`, for example `SITE_INVALID`.
    pub fn word(self) -> &'static str {
        let name = self.as_str_name();
        name.strip_prefix("ERROR_REASON_").unwrap_or(name)
    }

    /// Parses the string in `ErrorInfo.reason`.
    pub fn from_word(word: &str) -> Option<Self> {
        Self::from_str_name(&format!("ERROR_REASON_{word}"))
    }
}

impl Failure {
    /// Creates a failure with this reason and message.
    pub fn new(reason: ErrorReason, message: impl Into<String>) -> Self {
        Self {
            code: reason.code(),
            reason,
            message: message.into(),
            fields: Vec::new(),
            metadata: BTreeMap::new(),
        }
    }

    /// Adds a metadata entry.
    #[must_use]
    pub fn with(mut self, key: &str, value: &impl ToString) -> Self {
        self.metadata.insert(key.to_owned(), value.to_string());
        self
    }

    /// Adds field violations.
    #[must_use]
    pub fn with_fields(mut self, fields: impl IntoIterator<Item = BadField>) -> Self {
        self.fields.extend(fields);
        self
    }

    /// Extracts the failure from `status`. Returns `None` if the status did not come from Sluice.
    pub fn from_status(status: &Status) -> Option<Self> {
        let details = status.get_error_details();
        let info = details.error_info().filter(|info| info.domain == DOMAIN)?;
        let violations = details.bad_request().map(|bad| bad.field_violations.as_slice());
        Some(Self {
            code: status.code(),
            reason: ErrorReason::from_word(&info.reason).unwrap_or_default(),
            message: status.message().to_owned(),
            fields: violations
                .unwrap_or_default()
                .iter()
                .map(|violation| BadField {
                    field: violation.field.clone(),
                    description: violation.description.clone(),
                })
                .collect(),
            metadata: info.metadata.clone().into_iter().collect(),
        })
    }
}

impl From<BadField> for Failure {
    fn from(bad: BadField) -> Self {
        let message = format!("{}: {}", bad.field, bad.description);
        Self::new(ErrorReason::FieldInvalid, message).with_fields([bad])
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let mut details = ErrorDetails::new();
        let metadata = failure.metadata.iter();
        let metadata: HashMap<_, _> =
            metadata.map(|(key, value)| (key.clone(), shortened(value, WORD_LIMIT))).collect();
        details.set_error_info(failure.reason.word(), DOMAIN, metadata);
        if let Some(delay) = failure.reason.retry_delay() {
            details.set_retry_info(Some(delay));
        }
        for bad in failure.fields.iter().take(VIOLATION_LIMIT) {
            let description = shortened(&bad.description, DESCRIPTION_LIMIT);
            details.add_bad_request_violation(shortened(&bad.field, WORD_LIMIT), description);
        }
        let mut message = shortened(&failure.message, MESSAGE_LIMIT);
        let unsent = failure.fields.len().saturating_sub(VIOLATION_LIMIT);
        if unsent > 0 {
            // Writing to a String does not fail.
            let _ = write!(message, "\n(and {unsent} more that are not listed)");
        }
        Self::with_error_details(failure.code, message, details)
    }
}

impl From<BadField> for Status {
    fn from(bad: BadField) -> Self {
        Failure::from(bad).into()
    }
}

/// Truncates `text` at a character boundary to at most `limit` bytes.
fn shortened(text: &str, limit: usize) -> String {
    if text.len() <= limit {
        return text.to_owned();
    }
    let mark = " …";
    let mut end = limit.saturating_sub(mark.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}{mark}", &text[..end])
}
