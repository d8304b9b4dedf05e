//! A bounded queue between the threads that log and a destination that may be full or hung.
//!
//! This is not a channel, because real-time threads log too and must not spin waiting for an ordinary thread (see
//! [`crate::inbox`]).

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use nix::sched::{sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use parking_lot::{Condvar, Mutex};

/// Lines are dropped while this many bytes wait.
const CAPACITY: usize = 1 << 20;
/// How long an exiting process waits for its last lines to be written.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Queue {
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Backlog {
    text: Vec<u8>,
    dropped_lines: u64,
    is_writing: bool,
}

impl Queue {
    /// Starts the thread that writes to `out`.
    pub(super) fn start(out: impl Write + Send + 'static) -> Arc<Self> {
        let queue = Arc::new(Self::default());
        let own = Arc::clone(&queue);
        // Ignore a failure to spawn this thread: the process then fails to spawn its next thread too, and reports that
        // error.
        drop(std::thread::Builder::new().name("sluice-log".to_owned()).spawn(move || own.run(out)));
        queue
    }

    fn run(&self, mut out: impl Write) {
        loop {
            let mut backlog = self.backlog.lock();
            backlog.is_writing = false;
            self.changed.notify_all();
            self.changed.wait_while(&mut backlog, |backlog| backlog.text.is_empty());
            let writing = Backlog { is_writing: true, ..Backlog::default() };
            let Backlog { text, dropped_lines, .. } = std::mem::replace(&mut *backlog, writing);
            drop(backlog);
            // Copy the main thread's CPU affinity. This thread starts before the workers' CPUs are removed from the
            // main thread's affinity.
            let _ = sched_getaffinity(Pid::this())
                .and_then(|cpus| sched_setaffinity(Pid::from_raw(0), &cpus));
            // There is nowhere else to report a failure.
            let _ = out.write_all(&text);
            if dropped_lines > 0 {
                tracing::warn!(dropped_lines, "standard error did not keep up with the log");
            }
        }
    }

    /// Waits until all queued lines are written, at most for [`DRAIN_LIMIT`].
    pub(super) fn drain(&self) {
        let is_busy = |backlog: &mut Backlog| backlog.is_writing || !backlog.text.is_empty();
        self.changed.wait_while_for(&mut self.backlog.lock(), is_busy, DRAIN_LIMIT);
    }
}

/// Each `write` call must contain one whole line.
impl Write for &Queue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut backlog = self.backlog.lock();
        if backlog.text.len() < CAPACITY {
            backlog.text.extend_from_slice(line);
        } else {
            backlog.dropped_lines += 1;
        }
        drop(backlog);
        self.changed.notify_all();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn blocked_log_output_blocks_no_writer_and_keeps_the_oldest_lines() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = Queue::start(writer);
        let line = |number: usize| format!("{number:01023}");

        for number in 0..4 * CAPACITY / 1024 {
            (&*queue).write_all((line(number) + "\n").as_bytes()).unwrap();
        }

        assert!(queue.backlog.lock().text.len() <= CAPACITY);
        let read = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(read.take(CAPACITY / 1024).eq((0..CAPACITY / 1024).map(line)));
    }
}
