//! Captures DPDK's log, so that DPDK does not write to standard output or syslog directly.
//!
//! DPDK writes to a custom `FILE` that feeds a bounded list. Any thread may log, including workers, so a writer that
//! finds the list locked drops and counts its line instead of waiting.

use std::collections::VecDeque;
use std::ffi::{c_char, c_int, c_void};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once, PoisonError};

/// Severity of a DPDK log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// An operation failed.
    Error,
    /// An operation worked, but not as requested.
    Warning,
    /// A normal but significant event.
    Notice,
    /// Informational detail.
    Info,
}

/// One line of DPDK's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    pub level: LogLevel,
    /// The text without the line end, such as `EAL: No free 2048 kB hugepages`.
    pub text: String,
}

/// Maximum number of buffered lines. An EAL start logs about ten, a rejected device about three.
const LINES_MAX: usize = 256;
/// Maximum line length in bytes; longer lines are truncated. Driver messages are at most about two terminal lines long.
const LINE_BYTES_MAX: usize = 512;

struct Lines {
    kept: VecDeque<(u64, LogLine)>,
    next: u64,
}

static LINES: Mutex<Lines> = Mutex::new(Lines { kept: VecDeque::new(), next: 0 });
static LOST: AtomicU64 = AtomicU64::new(0);

/// A position in the log.
#[derive(Clone, Copy)]
pub(crate) struct Mark(u64);

/// Returns the current end of the log.
pub(crate) fn mark() -> Mark {
    Mark(LINES.lock().unwrap_or_else(PoisonError::into_inner).next)
}

/// Returns the buffered lines that were logged after `mark`.
pub(crate) fn since(mark: Mark) -> Vec<LogLine> {
    let lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    lines.kept.iter().filter(|(at, _)| *at >= mark.0).map(|(_, line)| line.clone()).collect()
}

/// Removes and returns all buffered lines.
pub(crate) fn take() -> Vec<LogLine> {
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    lines.kept.drain(..).map(|(_, line)| line).collect()
}

/// Number of lines lost because the list was full or locked.
pub(crate) fn lost() -> u64 {
    LOST.load(Ordering::Relaxed)
}

/// Adds a line from this crate to DPDK's captured log.
pub(crate) fn note(level: LogLevel, text: &str) {
    append(level, text.as_bytes());
}

/// Redirects DPDK's log into the list. Called once, before the EAL starts.
pub(crate) fn capture() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let functions = dpdk_sys::cookie_io_functions_t {
            read: None,
            write: Some(write),
            seek: None,
            close: None,
        };
        // SAFETY: the mode is a C string, and `write` ignores the cookie, so it may be null.
        let file = unsafe { dpdk_sys::fopencookie(std::ptr::null_mut(), c"w".as_ptr(), functions) };
        if file.is_null() {
            return; // out of memory: DPDK keeps writing to standard error
        }
        // SAFETY: `file` was just opened, has not been written to, and is never closed.
        unsafe { dpdk_sys::rte_openlog_stream(file) };
        // SAFETY: only stores the global log level, an integer.
        unsafe { dpdk_sys::rte_log_set_global_level(dpdk_sys::RTE_LOG_INFO) };
    });
}

extern "C" fn write(_cookie: *mut c_void, text: *const c_char, len: usize) -> i64 {
    // SAFETY: the C library passes `len` bytes that stay valid during the call.
    let bytes = unsafe { std::slice::from_raw_parts(text.cast::<u8>(), len) };
    // SAFETY: reads a thread-local integer that rte_vlog set just before.
    let level = unsafe { dpdk_sys::rte_log_cur_msg_loglevel() };
    append(level_of(level), bytes);
    i64::try_from(len).unwrap_or(i64::MAX)
}

fn level_of(level: c_int) -> LogLevel {
    match u32::try_from(level).unwrap_or(dpdk_sys::RTE_LOG_INFO) {
        ..=dpdk_sys::RTE_LOG_ERR => LogLevel::Error,
        dpdk_sys::RTE_LOG_WARNING => LogLevel::Warning,
        dpdk_sys::RTE_LOG_NOTICE => LogLevel::Notice,
        _ => LogLevel::Info,
    }
}

fn append(level: LogLevel, bytes: &[u8]) {
    let Ok(mut lines) = LINES.try_lock() else {
        LOST.fetch_add(1, Ordering::Relaxed);
        return;
    };
    for line in bytes.split(|&byte| byte == b'\n').filter(|line| !line.is_empty()) {
        let text = String::from_utf8_lossy(&line[..line.len().min(LINE_BYTES_MAX)]).into_owned();
        if lines.kept.len() == LINES_MAX {
            lines.kept.pop_front();
            LOST.fetch_add(1, Ordering::Relaxed);
        }
        let at = lines.next;
        lines.next += 1;
        lines.kept.push_back((at, LogLine { level, text }));
    }
}
