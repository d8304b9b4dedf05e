//! What can go wrong, in words that say what to do, and the exit code that goes with it.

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

/// Why a command did not do what it was asked to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The result cannot be written.
    #[error("cannot write the result to stdout: {0}")]
    Output(#[source] io::Error),
    /// The result has no such form.
    #[error("cannot write the result as {format}: {reason}")]
    Encode {
        /// Which form.
        format: &'static str,
        /// What the encoder said.
        reason: String,
    },
    /// The command line asks for something that makes no sense.
    #[error("{0}")]
    Usage(String),
    /// An endpoint is written in a way that is not understood.
    #[error(
        "the endpoint {endpoint:?} is invalid: {reason}\n  \
         expected unix:/run/sluice/sluiced.sock or https://HOST:PORT, several separated by commas"
    )]
    Endpoint {
        /// As given.
        endpoint: String,
        /// What is wrong with it.
        reason: String,
    },
    /// Nobody listens at any endpoint.
    #[error("{}", no_daemon(.tried))]
    NoDaemon {
        /// Each endpoint and what happened there.
        tried: Vec<(String, String)>,
    },
    /// The socket exists, and may not be opened.
    #[error(
        "this user may not open the control socket {endpoint}\n  \
         run the command as root, or as a member of the group that owns the socket (ls -l {path}); \
         `control.group` in the node file sets that group"
    )]
    SocketDenied {
        /// As given.
        endpoint: String,
        /// The path in it.
        path: String,
    },
    /// The daemon does not prove that it belongs to the cluster of `--ca`.
    #[error(
        "the certificate of {endpoint} is not signed by the CA in {}: {reason}\n  \
         pass the ca.crt of that cluster with --ca; `sluice cluster certificate` on a member \
         writes that file",
        .ca.display()
    )]
    Untrusted {
        /// As given.
        endpoint: String,
        /// What TLS says.
        reason: String,
        /// `--ca`.
        ca: PathBuf,
    },
    /// The certificate that the command line names is of no use any more.
    #[error(
        "the certificate {} expired on {end}\n  \
         ask an administrator for a new one: sluice cluster certificate NAME --role ROLE",
        .path.display()
    )]
    Expired {
        /// Its file.
        path: PathBuf,
        /// When it did.
        end: OffsetDateTime,
    },
    /// No answer in time.
    #[error(
        "{task}: no answer from {endpoint} within {}\n  \
         see `sluice status`, or allow more time with --timeout",
        crate::output::duration(*.limit)
    )]
    Timeout {
        /// What was being done.
        task: String,
        /// Where.
        endpoint: String,
        /// `--timeout`.
        limit: Duration,
    },
    /// The daemon answers, but what was waited for has not happened in time.
    #[error(
        "{task}: timed out after {}{}\n  \
         see `sluice cluster status`, or allow more time with --timeout",
        crate::output::duration(*.limit),
        .reasons.iter().fold(String::new(), |text, reason| text + "\n  " + reason)
    )]
    NotReached {
        /// What was being done.
        task: String,
        /// `--timeout`.
        limit: Duration,
        /// Which hosts are behind, and why.
        reasons: Vec<String>,
    },
    /// Nobody knows whether a change was made.
    #[error(
        "{cause}\n  \
         to be sure, repeat the command here or on another member with --request-id {request_id}: \
         the change is then made only once"
    )]
    Unsure {
        /// Why not.
        cause: Box<Failure>,
        /// What the request was sent with.
        request_id: String,
    },
    /// Another failure, with what the command knows about it.
    #[error("{cause}\n  {advice}")]
    Advised {
        /// What went wrong.
        cause: Box<Failure>,
        /// What to do.
        advice: String,
    },
    /// The user's editor cannot be run, or says that the edit is to be given up.
    #[error(
        "the editor `{editor}` failed ({reason}), so nothing was changed\n  $EDITOR names the editor"
    )]
    Editor {
        /// The command.
        editor: String,
        /// How it ended.
        reason: String,
    },
    /// The daemon refused or failed.
    #[error("{}", refused(.task, .status))]
    Api {
        /// What was being done.
        task: String,
        /// What it said.
        status: Box<Status>,
    },
    /// The result lacks some hosts.
    #[error("no answer from {} of {asked} hosts\n  {}", .reasons.len(), .reasons.join("\n  "))]
    Unanswered {
        /// A line for each of them.
        reasons: Vec<String>,
        /// How many were asked.
        asked: usize,
        /// The exit code of the first one's failure.
        exit: Exit,
    },
    /// A file cannot be read.
    #[error("cannot read {}: {source}{}", .path.display(), read_remedy(.source))]
    Read {
        /// Which file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// A file cannot be written.
    #[error("cannot write {}: {source}\n  choose a directory that you may write to", .path.display())]
    Write {
        /// Which file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// A file would be lost.
    #[error(
        "{} exists and was not replaced\n  choose another --directory, or add --replace",
        .path.display()
    )]
    Exists {
        /// Which file.
        path: PathBuf,
    },
    /// The name for a new file is in use.
    #[error("{} exists and was not replaced\n  choose another name, or remove it", .path.display())]
    NameTaken {
        /// Which file.
        path: PathBuf,
    },
    /// A file is no text.
    #[error("{}: {why}", .path.display())]
    NotText {
        /// Which file.
        path: PathBuf,
        /// Where it stops being text.
        why: NotText,
    },
    /// The site document has mistakes; the text shows each with its place.
    #[error("{0}")]
    Site(String),
    /// A capture file does not give the frame that was asked for.
    #[error("{0}")]
    CaptureFile(String),
    /// Something named on the command line does not exist.
    #[error("{message}")]
    NotFound {
        /// What, and what comes close.
        message: String,
    },
    /// The change is made, and not in use by every worker.
    #[error(
        "revision {revision} is saved, but not every worker runs it yet\n  \
         `sluice status` shows which do not; wait with `sluice wait --for=programmed`"
    )]
    NotProgrammed {
        /// The revision after the change.
        revision: u64,
    },
    /// The flush is ordered, and not seen by every worker.
    #[error(
        "not every worker has flushed the entries yet\n  \
         `sluice status` shows which have not; it is safe to repeat the flush"
    )]
    NotFlushed,
    /// The host check could not be run, or said something that is not understood.
    #[error("cannot check this host: {reason}\n  {remedy}")]
    HostCheck {
        /// What happened.
        reason: String,
        /// What to do.
        remedy: &'static str,
    },
    /// The daemon's own check ended without a result; it has said why.
    #[error(
        "{} gave no result and exited {}\n  its own message is above",
        .daemon.display(),
        .code.map_or_else(|| "on a signal".to_owned(), |code| format!("with code {code}"))
    )]
    DaemonRefused {
        /// The program that was run.
        daemon: PathBuf,
        /// Its exit code; none if a signal ended it.
        code: Option<i32>,
    },
    /// The daemon did not apply the whole plan of the host setup; it has said why.
    #[error(
        "the plan was not carried out to its end; the reason is above\n  \
         repeat the command to go on, or take the setup back with `sluice host setup --undo`"
    )]
    HostSetup {
        /// The daemon's exit code; none if a signal ended it.
        code: Option<i32>,
    },
    /// The daemon stopped in the middle of an answer.
    #[error("{what} is incomplete: the connection closed early\n  try again")]
    Incomplete {
        /// What was to come.
        what: &'static str,
    },
    /// The runtime could not start.
    #[error("cannot start: {0}")]
    Runtime(#[source] io::Error),
}

impl Failure {
    /// The message, with any overlong input that it repeats cut short.
    pub(crate) fn shown(&self) -> String {
        cut_long_words(&self.to_string())
    }

    /// The same failure of a change with this request id (none: it was a plan): if the change may have been made, it says how to
    /// find out.
    pub(crate) fn with_request(self, request_id: String) -> Self {
        let is_open = match &self {
            Self::Timeout { .. } => true,
            Self::Api { status, .. } => match self.reason() {
                Some(reason) => reason == ErrorReason::OutcomeUnknown,
                // The connection broke.
                None => matches!(status.code(), Code::Unavailable | Code::Unknown),
            },
            _ => false,
        };
        if is_open && !request_id.is_empty() {
            Self::Unsure { cause: Box::new(self), request_id }
        } else {
            self
        }
    }

    /// The same failure with one more line.
    pub(crate) fn advise(self, advice: &str) -> Self {
        Self::Advised { cause: Box::new(self), advice: advice.to_owned() }
    }

    /// The code that the program ends with.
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
            Self::Unsure { cause, .. } => match cause.exit() {
                // Where the connection broke, nobody answers.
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
            // The daemon ends with the codes of the same list.
            Self::DaemonRefused { code, .. } | Self::HostSetup { code } => Exit::ALL
                .iter()
                .copied()
                .find(|exit| Some(i32::from(exit.code())) == *code && *exit != Exit::Ok)
                .unwrap_or(Exit::Error),
        }
    }

    /// What happened, in one line and without advice.
    pub(crate) fn brief(&self) -> String {
        let text = match self {
            Self::Api { status, .. } if self.reason().is_some() => status.message().to_owned(),
            other => other.to_string(),
        };
        text.lines().next().unwrap_or_default().to_owned()
    }

    /// The API's own reason, if the daemon gave one.
    pub(crate) fn reason(&self) -> Option<ErrorReason> {
        match self {
            Self::Api { status, .. } => ApiFailure::from_status(status).map(|api| api.reason),
            _ => None,
        }
    }
}

/// The exit code for an answer of the API: by its reason where the reason says more than the code.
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
    text + "  start it with `systemctl start sluiced`, or `sluiced --config /etc/sluice/sluice.toml`\n  \
     on a new host, run `sluice host setup` first\n  \
     or name another endpoint with --endpoints or SLUICE_ENDPOINTS"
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
        // What the transport met, such as an alert of TLS, stands at the bottom.
        let mut cause = std::error::Error::source(status);
        while let Some(deeper) = cause.and_then(std::error::Error::source) {
            cause = Some(deeper);
        }
        let cause = cause.map_or_else(String::new, |cause| format!(": {cause}"));
        return format!("{task}: {message}{cause}{hint}");
    };
    let mut text = format!("{task}: {}", api.message);
    for bad in &api.fields {
        // A single violation usually repeats the message.
        if !api.message.contains(&bad.description) {
            _ = write!(text, "\n  {}: {}", bad.field, bad.description);
        }
    }
    _ = write!(text, "\n  for more: sluice explain {}", api.reason.word());
    text
}

fn read_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => "\n  check the path given with -f; `-f -` reads stdin",
        io::ErrorKind::PermissionDenied => "\n  run the command as a user who may read it",
        io::ErrorKind::IsADirectory => "\n  name a file in it: a site is one document",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_overlong_word_of_a_message_is_cut() {
        let shown =
            |length| Failure::Usage(format!("read {}: no\n  hint", "x".repeat(length))).shown();
        assert_eq!(shown(3), "read xxx: no\n  hint");
        assert_eq!(shown(5000), format!("read {}... (5000 bytes): no\n  hint", "x".repeat(80)));
    }

    #[test]
    fn every_code_of_the_api_has_its_documented_exit_code() {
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
    fn a_reason_of_the_api_says_more_than_its_code() {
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
