//! A progress line on stderr. It appears only on a terminal and after a short delay, and is erased when the work ends.

use std::io::{self, IsTerminal as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bridge_model::text::Escaped;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Delay before the line appears, so that quick commands do not flicker.
const DELAY: Duration = Duration::from_millis(400);
const TICK: Duration = Duration::from_millis(100);

const SPINNER: &str = "{spinner} {elapsed:>3}  {wide_msg}";
const ITEMS: &str = "{spinner} {elapsed:>3}  [{bar:20}] {human_pos}/{human_len}  {wide_msg}";
const BYTES: &str = "{spinner} {elapsed:>3}  [{bar:20}] {bytes}/{total_bytes}  {wide_msg}";

/// Whether some [`Progress`] owns the progress line. The first owner keeps it, so a command's progress bar suppresses
/// the spinners of its individual requests.
static LINE_TAKEN: AtomicBool = AtomicBool::new(false);

/// A progress indicator. Drop it before writing anything else to the terminal.
#[derive(Debug)]
pub(crate) struct Progress {
    bar: ProgressBar,
    has_line: bool,
    painter: Option<Painter>,
}

/// The thread that draws until `alive` is dropped.
#[derive(Debug)]
struct Painter {
    alive: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl Progress {
    /// Starts a spinner for `task`. It becomes a bar once a total is set.
    pub(crate) fn start(task: &str) -> Self {
        let mut progress = Self::silent();
        progress.style(SPINNER);
        progress.set_message(task);
        if progress.has_line && io::stderr().is_terminal() {
            progress.painter = Painter::start(progress.bar.clone());
        }
        progress
    }

    /// Reserves the progress line without drawing on it, which suppresses all other indicators. For full-screen
    /// commands.
    pub(crate) fn silent() -> Self {
        let has_line = !LINE_TAKEN.swap(true, Ordering::Relaxed);
        Self { bar: ProgressBar::hidden(), has_line, painter: None }
    }

    /// Sets the message beside the indicator.
    pub(crate) fn set_message(&self, task: &str) {
        self.bar.set_message(Escaped(task).to_string());
    }

    /// Shows a bar at `done` of `total` items.
    pub(crate) fn count(&self, done: usize, total: u64) {
        self.bar.set_length(total);
        self.bar.set_position(done as u64);
        self.style(ITEMS);
    }

    /// Shows a bar for `total` bytes, and returns a callback that advances it by a chunk's length.
    pub(crate) fn transfer(&self, total: usize) -> impl Fn(usize) + Send + use<> {
        self.bar.set_length(total as u64);
        self.style(BYTES);
        let bar = self.bar.clone();
        move |len| bar.inc(len as u64)
    }

    fn style(&self, template: &str) {
        if let Ok(style) = ProgressStyle::with_template(template) {
            self.bar.set_style(style.progress_chars("=> "));
        }
    }
}

impl Painter {
    fn start(bar: ProgressBar) -> Option<Self> {
        let (alive, ended) = mpsc::channel();
        let paint = move || {
            let goes_on = |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
            if !goes_on(DELAY) {
                return;
            }
            bar.set_draw_target(ProgressDrawTarget::stderr());
            bar.tick();
            while goes_on(TICK) {
                bar.tick();
            }
            bar.finish_and_clear();
        };
        let thread = thread::Builder::new().spawn(paint).ok()?;
        Some(Self { alive, thread })
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(Painter { alive, thread }) = self.painter.take() {
            drop(alive);
            _ = thread.join();
        }
        if self.has_line {
            LINE_TAKEN.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_templates_are_valid() {
        for template in [SPINNER, ITEMS, BYTES] {
            assert!(ProgressStyle::with_template(template).is_ok(), "{template}");
        }
    }

    #[test]
    fn progress_message_escapes_control_characters() {
        let progress = Progress::silent();

        progress.set_message("apply \u{1b}[2J.yaml");

        assert_eq!(progress.bar.message(), "apply \\u{1b}[2J.yaml");
    }
}
