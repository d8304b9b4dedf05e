//! The audit log: one JSON line per mutating request, in append-only files.
//!
//! Each line holds the SHA-256 of the previous one, so [`verify()`] finds any line that was altered, removed or
//! inserted. The chain alone cannot reveal that its end was cut off; for that, store [`Audit::head`] elsewhere and
//! compare.
//!
//! Requests never wait for the log. A dedicated thread writes it; entries that cannot be queued or written are counted,
//! and the count appears in the next line written. The log holds no secrets, only a digest of a request's arguments and
//! the names of the affected objects.

mod objects;
mod verify;

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, TrySendError, channel, sync_channel};
use std::thread;
use std::time::Duration;

use bridge_model::replicated::WallTime;
use bridge_model::text::escape_json;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub use objects::Audited;
pub use verify::{Broken, Verified, verify};

use super::token::{API_PREFIX, JOIN_PREFIX};
use super::{Caller, format_time, hexadecimal};
use crate::Wall;

/// Maximum number of entries queued for writing.
const QUEUE_LEN: usize = 1024;

/// The `previous` digest of the first line.
const NO_DIGEST: &str = "";

/// Maximum length of a logged text from a request, in bytes.
const TEXT_LIMIT: usize = 256;

/// Maximum number of object names in one line; the rest are counted. With [`TEXT_LIMIT`], this keeps a line within
/// [`LINE_LIMIT`] even if JSON escapes every byte as six.
const OBJECT_LIMIT: usize = 32;

/// Maximum length of a line that is read, in bytes.
const LINE_LIMIT: u64 = 64 * 1024;

/// An audit record of one request.
#[derive(Clone, Debug)]
pub struct Entry {
    who: String,
    remote: Option<SocketAddr>,
    method: String,
    result: String,
    request_id: String,
    objects: Vec<String>,
    more_objects: u64,
    dry_run: bool,
    arguments: Option<[u8; 32]>,
    before: Option<u64>,
    after: Option<u64>,
}

impl Entry {
    /// Creates an entry for a call of `method` by `caller`. `result` is `OK` or the name of a
    /// [`proto::v1::ErrorReason`].
    pub fn new(caller: &Caller, method: &str, result: &str) -> Self {
        Self {
            who: bounded(&caller.name),
            remote: caller.remote,
            method: bounded(method),
            result: bounded(result),
            request_id: String::new(),
            objects: Vec::new(),
            more_objects: 0,
            dry_run: false,
            arguments: None,
            before: None,
            after: None,
        }
    }

    /// Adds the request ID.
    #[must_use]
    pub fn request_id(mut self, id: &str) -> Self {
        self.request_id = bounded(id);
        self
    }

    /// Adds the names of the affected objects. `result` is `None` if the request failed.
    #[must_use]
    pub fn objects(mut self, request: &impl Audited, result: Option<&impl Audited>) -> Self {
        let mut names = BTreeSet::from_iter(request.objects());
        names.extend(result.into_iter().flat_map(Audited::objects));
        self.objects = names.iter().take(OBJECT_LIMIT).map(|name| bounded(name)).collect();
        self.more_objects = u64::try_from(names.len() - self.objects.len()).unwrap_or(u64::MAX);
        self.dry_run = request.is_dry_run();
        self
    }

    /// Adds a digest of the encoded request. Must not be used for requests with a guessable secret; tokens are not
    /// guessable.
    #[must_use]
    pub fn arguments(mut self, encoded: &[u8]) -> Self {
        self.arguments = Some(Sha256::digest(encoded).into());
        self
    }

    /// Adds the site's revisions before and after the request.
    #[must_use]
    pub fn revisions(mut self, before: u64, after: u64) -> Self {
        (self.before, self.after) = (Some(before), Some(after));
        self
    }
}

/// Truncates a text from a request to the limit, and redacts a token that was given in place of a name.
fn bounded(text: &str) -> String {
    let text = &text[..text.floor_char_boundary(TEXT_LIMIT)];
    match [API_PREFIX, JOIN_PREFIX].iter().filter_map(|prefix| text.find(prefix)).min() {
        Some(token) => format!("{}<token>", &text[..token]),
        None => text.to_owned(),
    }
}

/// The JSON form of one line in the file.
#[derive(Debug, Serialize, Deserialize)]
struct Line {
    sequence: u64,
    previous: String,
    time: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    who: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    remote: Option<SocketAddr>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    method: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    request_id: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    objects: Vec<String>,
    #[serde(default, skip_serializing_if = "is_zero")]
    more_objects: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    arguments_sha256: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    result: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    revision_before: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    revision_after: Option<u64>,
    /// Number of earlier requests that could not be logged.
    #[serde(default, skip_serializing_if = "is_zero")]
    lost: u64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    note: String,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The size limits of the log.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// File size at which the log is rotated, in bytes.
    pub file_bytes: u64,
    /// Number of rotated files kept besides the current one.
    pub full_files: u32,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { file_bytes: 16 * 1024 * 1024, full_files: 7 }
    }
}

/// Identifies the last line, to which the next one is chained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The line's sequence number, starting at 1. 0 if the log is empty.
    pub sequence: u64,
    /// The line's SHA-256 in hexadecimal. Empty if the log is empty.
    pub digest: String,
}

enum Job {
    Write(Box<Entry>, WallTime),
    Flush(Sender<()>),
}

struct Shared {
    lost: AtomicU64,
    head: Mutex<Head>,
    write_error: Mutex<Option<String>>,
}

/// A handle to the audit log. Queued entries are still written after the last clone is dropped.
#[derive(Clone)]
pub struct Audit {
    jobs: SyncSender<Job>,
    shared: Arc<Shared>,
    wall: Wall,
}

impl std::fmt::Debug for Audit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Audit").field("head", &*self.shared.head.lock()).finish_non_exhaustive()
    }
}

impl Audit {
    /// Opens the log at `path` for appending, creating it if needed.
    ///
    /// # Errors
    /// The file cannot be opened or read.
    pub fn open(path: impl Into<PathBuf>, bounds: Bounds, wall: Wall) -> io::Result<Self> {
        let log = Log::open(path.into(), bounds, wall())?;
        let shared = Arc::new(Shared {
            lost: AtomicU64::new(0),
            head: Mutex::new(log.head.clone()),
            write_error: Mutex::new(None),
        });
        let (jobs, waiting) = sync_channel(QUEUE_LEN);
        let of_thread = Arc::clone(&shared);
        thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || work(log, &waiting, &of_thread))?;
        Ok(Self { jobs, shared, wall })
    }

    /// Queues an entry for writing. Never blocks.
    pub fn record(&self, entry: Entry) {
        let job = Job::Write(Box::new(entry), (self.wall)());
        if let Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) = self.jobs.try_send(job)
        {
            self.shared.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Number of requests that could not be logged and that no line has reported yet.
    pub fn lost(&self) -> u64 {
        self.shared.lost.load(Ordering::Relaxed)
    }

    /// The error that currently prevents writing, if any.
    pub fn write_error(&self) -> Option<String> {
        self.shared.write_error.lock().clone()
    }

    /// The last line that was written.
    pub fn head(&self) -> Head {
        self.shared.head.lock().clone()
    }

    /// Waits up to `limit` until all queued entries are written, and returns false on timeout. For shutdown and tests.
    pub fn flush(&self, limit: Duration) -> bool {
        let (done, wait) = channel();
        self.jobs.send(Job::Flush(done)).is_ok() && wait.recv_timeout(limit).is_ok()
    }
}

fn work(mut log: Log, jobs: &Receiver<Job>, shared: &Shared) {
    while let Ok(job) = jobs.recv() {
        let mut next = Some(job);
        let mut flushes = Vec::new();
        // Write all queued entries, then sync once.
        while let Some(job) = next {
            match job {
                Job::Write(entry, at) => write(&mut log, &entry, at, shared),
                Job::Flush(done) => flushes.push(done),
            }
            next = jobs.try_recv().ok();
        }
        if let Err(error) = log.file.sync_data() {
            record_error(shared, &error);
        }
        // Ignore callers that have stopped waiting.
        for done in flushes {
            let _ = done.send(());
        }
    }
}

fn write(log: &mut Log, entry: &Entry, at: WallTime, shared: &Shared) {
    let lost = shared.lost.load(Ordering::Relaxed);
    match log.append(entry, at, lost) {
        Ok(()) => {
            shared.lost.fetch_sub(lost, Ordering::Relaxed);
            *shared.head.lock() = log.head.clone();
            if shared.write_error.lock().take().is_some() {
                tracing::warn!(lost, "the audit log can be written again");
            }
        }
        Err(error) => {
            shared.lost.fetch_add(1, Ordering::Relaxed);
            record_error(shared, &error);
        }
    }
}

fn record_error(shared: &Shared, error: &io::Error) {
    let before = shared.write_error.lock().replace(error.to_string());
    if before.is_none() {
        tracing::error!(%error, "the audit log cannot be written; requests are still served, and counted");
    }
}

/// The writer of the current log file.
struct Log {
    path: PathBuf,
    bounds: Bounds,
    file: File,
    size: u64,
    head: Head,
    /// Whether a failed write may have left a partial line in the file.
    torn: bool,
}

impl Log {
    fn open(path: PathBuf, bounds: Bounds, now: WallTime) -> io::Result<Self> {
        let file = open(&path)?;
        let mut head = last_line(&path)?;
        if head.is_none() {
            // The power may have failed right after a rotation, before the new file had a line.
            head = last_line(&numbered(&path, 1)).or_else(absent)?;
        }
        let head = head.unwrap_or(Head { sequence: 0, digest: NO_DIGEST.to_owned() });
        let size = file.metadata()?.len();
        let mut log = Self { path, bounds, file, size, head, torn: false };
        log.repair(now)?;
        Ok(log)
    }

    /// Removes an incomplete last line, and logs a note about it.
    fn repair(&mut self, now: WallTime) -> io::Result<()> {
        let incomplete = incomplete_bytes(&self.path)?;
        if incomplete == 0 {
            return Ok(());
        }
        self.size -= incomplete;
        self.file.set_len(self.size)?;
        let mut line = self.line(now);
        line.note =
            format!("an incomplete line of {incomplete} octets was removed before this one");
        self.append_line(&line)
    }

    fn line(&self, at: WallTime) -> Line {
        Line {
            sequence: self.head.sequence.saturating_add(1),
            previous: self.head.digest.clone(),
            time: format_time(at),
            who: String::new(),
            remote: None,
            method: String::new(),
            request_id: String::new(),
            objects: Vec::new(),
            more_objects: 0,
            dry_run: false,
            arguments_sha256: None,
            result: String::new(),
            revision_before: None,
            revision_after: None,
            lost: 0,
            note: String::new(),
        }
    }

    fn append(&mut self, entry: &Entry, at: WallTime, lost: u64) -> io::Result<()> {
        if self.size >= self.bounds.file_bytes {
            self.rotate()?;
        }
        let line = Line {
            who: entry.who.clone(),
            remote: entry.remote,
            method: entry.method.clone(),
            request_id: entry.request_id.clone(),
            objects: entry.objects.clone(),
            more_objects: entry.more_objects,
            dry_run: entry.dry_run,
            arguments_sha256: entry.arguments.map(|digest| hexadecimal(&digest)),
            result: entry.result.clone(),
            revision_before: entry.before,
            revision_after: entry.after,
            lost,
            ..self.line(at)
        };
        self.append_line(&line)
    }

    fn append_line(&mut self, line: &Line) -> io::Result<()> {
        let mut text = escape_json(&serde_json::to_string(line)?).into_bytes();
        let digest = digest(&text);
        text.push(b'\n');
        if self.torn {
            // Truncate the remains of the failed write, which would make this line unreadable.
            self.file.set_len(self.size)?;
        }
        self.torn = true;
        self.file.write_all(&text)?;
        self.torn = false;
        self.size += u64::try_from(text.len()).unwrap_or_default();
        self.head = Head { sequence: line.sequence, digest };
        Ok(())
    }

    /// Rotates the log. If any step fails, no file number is skipped and the next attempt resumes there.
    fn rotate(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        let mut next = self.path.as_os_str().to_owned();
        next.push(".next");
        let file = open(Path::new(&next))?;
        if self.path.exists() {
            let full = self.bounds.full_files.max(1);
            for number in (1..full).rev() {
                let (from, to) = (numbered(&self.path, number), numbered(&self.path, number + 1));
                fs::rename(from, to).or_else(absent)?;
            }
            fs::rename(&self.path, numbered(&self.path, 1))?;
        }
        fs::rename(next, &self.path)?;
        (self.file, self.size) = (file, 0);
        Ok(())
    }
}

fn absent<T: Default>(error: io::Error) -> io::Result<T> {
    if error.kind() == io::ErrorKind::NotFound { Ok(T::default()) } else { Err(error) }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

fn digest(line: &[u8]) -> String {
    hexadecimal(&Sha256::digest(line))
}

/// Returns the path of a rotated file, where 1 is the newest.
fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}

/// Number of bytes after the last newline.
fn incomplete_bytes(path: &Path) -> io::Result<u64> {
    let tail = tail(path)?;
    let complete = tail.iter().rposition(|byte| *byte == b'\n').map_or(0, |position| position + 1);
    Ok(u64::try_from(tail.len() - complete).unwrap_or_default())
}

/// The last complete line of a file.
fn last_line(path: &Path) -> io::Result<Option<Head>> {
    let tail = tail(path)?;
    let Some(end) = tail.iter().rposition(|byte| *byte == b'\n') else { return Ok(None) };
    let begin =
        tail[..end].iter().rposition(|byte| *byte == b'\n').map_or(0, |position| position + 1);
    let line = &tail[begin..end];
    // Continue the chain even after an unreadable line. Reporting that line is up to `verify`.
    let sequence = serde_json::from_slice::<Line>(line).map_or(0, |line| line.sequence);
    Ok(Some(Head { sequence, digest: digest(line) }))
}

fn tail(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(2 * LINE_LIMIT)))?;
    let mut tail = Vec::new();
    file.take(2 * LINE_LIMIT).read_to_end(&mut tail)?;
    Ok(tail)
}

#[cfg(test)]
mod tests;
