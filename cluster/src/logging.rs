//! Logging to standard error. Logging never blocks a thread, and text from users and the network is escaped.

mod queue;

use std::fmt;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;

use bridge_model::text::Escaped;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use self::queue::Queue;

/// The filter used unless `RUST_LOG` is set. Quietens openraft, which logs every heartbeat and every message to a dead
/// member; the relevant cases are reported as conditions, and the supervisor logs why a node has stopped.
const DEFAULT: &str = "info,openraft=error,openraft::replication=off,openraft::core::raft_core=off";

/// A guard that waits briefly for queued log lines when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Log(Arc<Queue>);

impl Drop for Log {
    fn drop(&mut self) {
        self.0.drain();
    }
}

/// Starts logging. Under systemd, lines have no timestamp, because the journal adds one.
pub fn start() -> Log {
    let queue = Queue::start(io::stderr());
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(DEFAULT));
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(Arc::clone(&queue))
        .with_target(false)
        .fmt_fields(EscapedFields)
        .with_ansi(io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none());
    if std::env::var_os("JOURNAL_STREAM").is_some() {
        lines.without_time().init();
    } else {
        lines.init();
    }
    // Flush the queued log lines on a panic, because they explain it and the process is about to abort.
    let (report, queued) = (std::panic::take_hook(), Arc::clone(&queue));
    std::panic::set_hook(Box::new(move |panic| {
        queued.drain();
        report(panic);
        // Abort even in builds that unwind, because a restart is better than running on without the panicked thread.
        std::process::abort();
    }));
    Log(queue)
}

/// Formats the fields of an event as usual, then escapes line breaks, terminal controls and direction
/// overrides, so that no value can forge a line.
#[derive(Clone, Copy, Debug)]
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut plain = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut plain), fields)?;
        write!(writer, "{}", Escaped(&plain))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};

    use super::*;

    #[test]
    fn unanswered_raft_message_is_not_logged_as_an_error() {
        let log = tracing_subscriber::fmt().with_env_filter(EnvFilter::new(DEFAULT)).finish();

        tracing::subscriber::with_default(log, || {
            assert!(!tracing::enabled!(target: "openraft::core::raft_core", tracing::Level::ERROR));
            assert!(tracing::enabled!(target: "openraft::storage", tracing::Level::ERROR));
        });
    }

    #[test]
    fn logged_values_cannot_inject_newlines_or_terminal_escapes() {
        let mut file = tempfile::tempfile().unwrap();
        let log = tracing_subscriber::fmt().with_writer(file.try_clone().unwrap());
        let log = log.with_ansi(false).without_time().with_target(false).fmt_fields(EscapedFields);
        let name = "leaf1\nERROR forged\u{1b}[2J\u{202e}";

        tracing::subscriber::with_default(log.finish(), || tracing::info!(%name, "heard {name}"));

        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
        let line = text.strip_suffix('\n').unwrap();
        assert!(!line.contains(bridge_model::text::needs_escape), "{line:?}");
        assert!(line.ends_with(r"name=leaf1\nERROR forged\u{1b}[2J\u{202e}"), "{line:?}");
    }
}
