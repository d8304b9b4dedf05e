//! The CLI's error type, with its messages, remedies and exit codes.

use std::fmt::Write as _;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bridge_model::text::{NotText, cut_long_words};
use proto::failure::Failure as ApiFailure;
use proto::v1::ErrorReason;
use time::OffsetDateTime;
use tonic::{Code, Status};

use crate::exit::Exit;

/// The error of a failed command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// Writing the result to stdout failed.
    #[error("cannot write the result to stdout: {0}")]
    Output(#[source] io::Error),
    /// The result cannot be encoded in the requested format.
    #[error("cannot write the result as {format}: {reason}")]
    Encode {
        format: &'static str,
        /// The encoder's error message.
        reason: String,
    },
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// An endpoint is malformed.
    #[error(
        "the endpoint {endpoint:?} is invalid: {reason}\n  \
         expected unix:/run/sluice/sluiced.sock or https://HOST:PORT, several separated by commas"
    )]
    Endpoint {
        endpoint: String,
        /// The parse error.
        reason: String,
    },
    /// No endpoint accepted a connection.
    #[error("{}", no_daemon(.tried))]
    NoDaemon {
        /// Each endpoint with its connection error.
        tried: Vec<(String, String)>,
    },
    /// The user lacks permission to open the control socket.
    #[error(
        "this user may not open the control socket {endpoint}\n  \
         run the command as root, or as a member of the group that owns the socket (ls -l {path}); \
         `control.group` in the node file sets that group"
    )]
    SocketDenied {
        endpoint: String,
        /// The socket path within the endpoint.
        path: String,
    },
    /// The daemon's certificate is not signed by the CA given with `--ca`.
    #[error(
        "the certificate of {endpoint} is not signed by the CA in {}: {reason}\n  \
         pass the ca.crt of that cluster with --ca; `sluice cluster ca` on a member prints it",
        .ca.display()
    )]
    Untrusted {
        endpoint: String,
        /// The TLS error message.
        reason: String,
        /// The file given with `--ca`.
        ca: PathBuf,
    },
    /// The client certificate has expired.
    #[error(
        "the certificate {} expired on {end}\n  \
         ask an administrator for a new one: sluice cluster certificate NAME --role ROLE",
        .path.display()
    )]
    Expired {
        path: PathBuf,
        /// The expiry time.
        end: OffsetDateTime,
    },
    /// A request timed out.
    #[error(
        "{task}: no answer from {endpoint} within {}\n  \
         see `sluice status`, or allow more time with --timeout",
        crate::output::duration(*.limit)
    )]
    Timeout {
        task: String,
        endpoint: String,
        /// The value of `--timeout`.
        limit: Duration,
    },
    /// The daemon responds, but the awaited condition was not reached in time.
    #[error(
        "{task}: timed out after {}{}\n  \
         see `sluice cluster status`, or allow more time with --timeout",
        crate::output::duration(*.limit),
        .reasons.iter().fold(String::new(), |text, reason| text + "\n  " + reason)
    )]
    NotReached {
        task: String,
        /// The value of `--timeout`.
        limit: Duration,
        /// One line for each host that is behind, with the reason.
        reasons: Vec<String>,
    },
    /// The outcome of a change is unknown: it may or may not have been applied.
    #[error(
        "{cause}\n  \
         to be sure, repeat the command here or on another member with --request-id {request_id}: \
         the change is then made only once"
    )]
    OutcomeUnknown {
        cause: Box<Failure>,
        /// The id with which the request can be repeated safely.
        request_id: String,
    },
    /// Another failure, with a line of advice added by the command.
    #[error("{cause}\n  {advice}")]
    Advised { cause: Box<Failure>, advice: String },
    /// The editor could not be run, or exited with an error.
    #[error(
        "the editor `{editor}` failed ({reason}), so nothing was changed\n  $EDITOR names the editor"
    )]
    Editor {
        /// The editor command.
        editor: String,
        /// The editor's exit status, or the error in starting it.
        reason: String,
    },
    /// The daemon returned an error status.
    #[error("{}", refused(.task, .status))]
    Api { task: String, status: Box<Status> },
    /// Some hosts of `--all-hosts` did not respond.
    #[error("no answer from {} of {asked} hosts\n  {}", .reasons.len(), .reasons.join("\n  "))]
    Unanswered {
        /// One error line per failed host.
        reasons: Vec<String>,
        /// Number of hosts queried.
        asked: usize,
        /// Exit code of the first failure.
        exit: Exit,
    },
    /// A file cannot be read.
    #[error("cannot read {}: {source}{}", .path.display(), read_remedy(.source))]
    Read { path: PathBuf, source: io::Error },
    /// A file cannot be written.
    #[error("cannot write {}: {source}\n  {}", .path.display(), write_remedy(.source))]
    Write { path: PathBuf, source: io::Error },
    /// A key or certificate file already exists and would be overwritten.
    #[error(
        "{} exists and was not replaced\n  choose another --directory, or add --replace",
        .path.display()
    )]
    Exists { path: PathBuf },
    /// The path for a new file already exists.
    #[error("{} exists and was not replaced\n  choose another name, or remove it", .path.display())]
    NameTaken { path: PathBuf },
    /// A file is not valid text.
    #[error("{}: {why}", .path.display())]
    NotText {
        path: PathBuf,
        /// The decoding error and its position.
        why: NotText,
    },
    /// The site document is invalid; the text lists each error with its location.
    #[error("{0}")]
    Site(String),
    /// The requested frame cannot be read from a capture file.
    #[error("{0}")]
    CaptureFile(String),
    /// Something named on the command line does not exist.
    #[error("{message}")]
    NotFound {
        /// The message, possibly with a suggestion.
        message: String,
    },
    /// The change is committed, but not every worker runs it yet.
    #[error(
        "revision {revision} is saved, but not every worker runs it yet\n  \
         `sluice status` shows which do not; wait with `sluice wait --for=programmed`"
    )]
    NotProgrammed {
        /// The revision after the change.
        revision: u64,
    },
    /// The flush was issued, but not every worker has performed it yet.
    #[error(
        "not every worker has flushed the entries yet\n  \
         `sluice status` shows which have not; it is safe to repeat the flush"
    )]
    NotFlushed,
    /// The host check could not be run, or its output could not be parsed.
    #[error("cannot check this host: {reason}\n  {remedy}")]
    HostCheck { reason: String, remedy: &'static str },
    /// `sluiced` exited without a result, and printed the reason itself.
    #[error(
        "{} {}",
        .daemon.display(),
        .code.map_or("was killed by a signal", |_| "stopped for the reason above")
    )]
    DaemonRefused {
        /// The program that was run.
        daemon: PathBuf,
        /// The exit code; `None` if killed by a signal.
        code: Option<i32>,
    },
    /// `sluiced` did not apply the whole host setup plan, and printed the reason itself.
    #[error(
        "the plan was not carried out to its end; the reason is above\n  \
         repeat the command to go on, or take the setup back with `sluice host setup --undo`"
    )]
    HostSetup {
        /// The daemon's exit code; `None` if killed by a signal.
        code: Option<i32>,
    },
    /// The connection closed in the middle of a response.
    #[error("{what} is incomplete: the connection closed early\n  try again")]
    Incomplete {
        /// Description of the incomplete response, such as "the snapshot".
        what: &'static str,
    },
    /// The runtime could not start.
    #[error("cannot start: {0}")]
    Runtime(#[source] io::Error),
}

impl Failure {
    /// Returns the message, with overlong quoted input truncated.
    pub(crate) fn shown(&self) -> String {
        cut_long_words(&self.to_string())
    }

    /// Attaches the request id if the change may have been applied, so that the message explains how to retry safely.
    /// The id is empty for a dry run.
    pub(crate) fn with_request(self, request_id: String) -> Self {
        let is_uncertain = match &self {
            Self::Timeout { .. } => true,
            Self::Api { status, .. } => match self.reason() {
                Some(reason) => reason == ErrorReason::OutcomeUnknown,
                // These gRPC codes without an error reason mean that the connection broke, possibly after the change
                // arrived.
                None => matches!(status.code(), Code::Unavailable | Code::Unknown),
            },
            _ => false,
        };
        if is_uncertain && !request_id.is_empty() {
            Self::OutcomeUnknown { cause: Box::new(self), request_id }
        } else {
            self
        }
    }

    /// Appends a line of advice to the failure.
    pub(crate) fn advise(self, advice: &str) -> Self {
        Self::Advised { cause: Box::new(self), advice: advice.to_owned() }
    }

    /// Returns the exit code for this failure.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Output(_)
            | Self::Encode { .. }
            | Self::Write { .. }
            | Self::HostCheck { .. }
            | Self::Editor { .. }
            | Self::Incomplete { .. }
            | Self::Runtime(_) => Exit::Error,
            Self::Usage(_) | Self::Endpoint { .. } => Exit::Usage,
            Self::NoDaemon { .. } => Exit::Unavailable,
            Self::SocketDenied { .. } | Self::Expired { .. } | Self::Untrusted { .. } => {
                Exit::Denied
            }
            Self::Timeout { .. }
            | Self::NotReached { .. }
            | Self::NotProgrammed { .. }
            | Self::NotFlushed => Exit::Timeout,
            Self::Exists { .. } | Self::NameTaken { .. } => Exit::Conflict,
            Self::Advised { cause, .. } => cause.exit(),
            Self::OutcomeUnknown { cause, .. } => match cause.exit() {
                // A broken connection means that the daemon is unavailable.
                Exit::Error => Exit::Unavailable,
                exit => exit,
            },
            Self::Api { status, .. } => of_status(status),
            Self::Unanswered { exit, .. } => *exit,
            Self::Read { source, .. } => match source.kind() {
                io::ErrorKind::NotFound => Exit::NotFound,
                io::ErrorKind::PermissionDenied => Exit::Denied,
                _ => Exit::Error,
            },
            Self::NotText { .. } | Self::CaptureFile(_) | Self::Site(_) => Exit::Invalid,
            Self::NotFound { .. } => Exit::NotFound,
            // `sluiced` uses the same exit codes as the CLI.
            Self::DaemonRefused { code, .. } | Self::HostSetup { code } => Exit::ALL
                .iter()
                .copied()
                .find(|exit| Some(i32::from(exit.code())) == *code && *exit != Exit::Ok)
                .unwrap_or(Exit::Error),
        }
    }

    /// Returns the first line of the message, without advice.
    pub(crate) fn brief(&self) -> String {
        let text = match self {
            Self::Api { status, .. } if self.reason().is_some() => status.message().to_owned(),
            other => other.to_string(),
        };
        text.lines().next().unwrap_or_default().to_owned()
    }

    /// A value from the metadata of the daemon's error.
    pub(crate) fn metadata(&self, key: &str) -> Option<String> {
        let Self::Api { status, .. } = self else { return None };
        ApiFailure::from_status(status)?.metadata.remove(key)
    }

    /// The API's own reason, if the daemon gave one.
    pub(crate) fn reason(&self) -> Option<ErrorReason> {
        match self {
            Self::Api { status, .. } => ApiFailure::from_status(status).map(|api| api.reason),
            _ => None,
        }
    }
}

/// Maps an API status to an exit code, using the error reason where it is more specific than the gRPC code.
pub(crate) fn of_status(status: &Status) -> Exit {
    match ApiFailure::from_status(status).map(|failure| failure.reason) {
        Some(ErrorReason::NotInThisRelease) => Exit::Invalid,
        Some(ErrorReason::RequestIdReused | ErrorReason::LimitExceeded) => Exit::Conflict,
        Some(ErrorReason::StorageReadOnly) => Exit::Error,
        _ => of_code(status.code()),
    }
}

fn of_code(code: Code) -> Exit {
    match code {
        Code::Ok => Exit::Ok,
        Code::InvalidArgument | Code::OutOfRange => Exit::Invalid,
        Code::NotFound => Exit::NotFound,
        Code::AlreadyExists | Code::Aborted | Code::FailedPrecondition => Exit::Conflict,
        Code::Unavailable => Exit::Unavailable,
        Code::DeadlineExceeded | Code::Cancelled => Exit::Timeout,
        Code::PermissionDenied | Code::Unauthenticated => Exit::Denied,
        Code::Unknown
        | Code::ResourceExhausted
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss => Exit::Error,
    }
}

fn no_daemon(tried: &[(String, String)]) -> String {
    let mut text = String::new();
    for (endpoint, reason) in tried {
        _ = writeln!(text, "no daemon answers at {endpoint}: {reason}");
    }
    let remedy = tried.first().map_or("", |(endpoint, _)| crate::endpoint::remedy(endpoint));
    format!("{text}  {remedy}\n  or name another endpoint with --endpoints or SLUICE_ENDPOINTS")
}

fn refused(task: &str, status: &Status) -> String {
    let Some(api) = ApiFailure::from_status(status) else {
        if status.code() == Code::Unimplemented {
            return format!(
                "{task}: this member does not support the request\n  \
                 a witness has no ports and forwards nothing: use `sluice cluster status` there; \
                 on a gateway, compare the releases with `sluice version`"
            );
        }
        let hint = match status.code() {
            Code::Unavailable => "\n  the connection broke: see `sluice status` and try again",
            _ => "",
        };
        let message = match status.message() {
            "" => status.code().description(),
            message => message,
        };
        // The transport error, such as a TLS alert, is the innermost source.
        let mut cause = std::error::Error::source(status);
        while let Some(deeper) = cause.and_then(std::error::Error::source) {
            cause = Some(deeper);
        }
        let cause = cause.map_or_else(String::new, |cause| format!(": {cause}"));
        return format!("{task}: {message}{cause}{hint}");
    };
    let mut text = format!("{task}: {}", api.message);
    for bad in &api.fields {
        // Skip a field error whose text is already in the message, as is usual when there is only one.
        if !api.message.contains(&bad.description) {
            _ = write!(text, "\n  {}: {}", bad.field, bad.description);
        }
    }
    _ = write!(text, "\n  for more: sluice explain {}", api.reason.word());
    text
}

fn read_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => "\n  check the path",
        io::ErrorKind::PermissionDenied => "\n  run the command as a user who may read it",
        io::ErrorKind::IsADirectory => "\n  name a file in it",
        _ => "",
    }
}

fn write_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "free some space there, or choose another directory"
        }
        io::ErrorKind::NotFound => "create its directory, or choose another one",
        io::ErrorKind::IsADirectory => "name a file in it",
        _ => "choose a directory that you may write to",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_message_truncates_only_overlong_words() {
        let shown =
            |length| Failure::Usage(format!("read {}: no\n  hint", "x".repeat(length))).shown();
        assert_eq!(shown(3), "read xxx: no\n  hint");
        assert_eq!(shown(5000), format!("read {}... (5000 bytes): no\n  hint", "x".repeat(80)));
    }

    #[test]
    fn grpc_codes_map_to_documented_exit_codes() {
        let expected = [
            (Code::Ok, 0),
            (Code::Cancelled, 7),
            (Code::Unknown, 1),
            (Code::InvalidArgument, 5),
            (Code::DeadlineExceeded, 7),
            (Code::NotFound, 3),
            (Code::AlreadyExists, 4),
            (Code::PermissionDenied, 8),
            (Code::ResourceExhausted, 1),
            (Code::FailedPrecondition, 4),
            (Code::Aborted, 4),
            (Code::OutOfRange, 5),
            (Code::Unimplemented, 1),
            (Code::Internal, 1),
            (Code::Unavailable, 6),
            (Code::DataLoss, 1),
            (Code::Unauthenticated, 8),
        ];
        for (code, exit) in expected {
            assert_eq!(of_status(&Status::new(code, "")).code(), exit, "{code:?}");
        }
    }

    #[test]
    fn error_reason_takes_precedence_over_grpc_code() {
        let expected = [
            (ErrorReason::SiteInvalid, 5),
            (ErrorReason::FieldInvalid, 5),
            (ErrorReason::NotInThisRelease, 5),
            (ErrorReason::RevisionMismatch, 4),
            (ErrorReason::SiteFileChanged, 4),
            (ErrorReason::RequestIdReused, 4),
            (ErrorReason::LimitExceeded, 4),
            (ErrorReason::ResourceNotFound, 3),
            (ErrorReason::SiteFileMissing, 3),
            (ErrorReason::Stopping, 6),
            (ErrorReason::StorageFull, 1),
            (ErrorReason::StorageReadOnly, 1),
            (ErrorReason::StorageFailed, 1),
            (ErrorReason::Internal, 1),
        ];
        for (reason, exit) in expected {
            let status = Status::from(ApiFailure::new(reason, "x"));
            assert_eq!(of_status(&status).code(), exit, "{reason:?}");
        }
    }
}
