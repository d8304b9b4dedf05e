//! Stores the site file on disk, together with its revision number.
//!
//! The site file is this host's copy of the committed site. The host starts from it before the cluster answers, and an
//! administrator may edit it. A new version is written to a temporary file, synced and renamed, so that a reader, a
//! crash or a full disk leaves the old file or the new one, never a partial one.
//!
//! A revision file records which contents are copies of which revisions. It is written first and lists both the old and
//! the new content, so after a crash the site file is still recognised as a copy, and only a manual change counts as an
//! edit.

mod backup;
pub(crate) mod durable;
mod last_document;
mod marker;
mod reuse_marker;

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bridge_model::fnv;
use bridge_model::preflight::capacity::DOCUMENT_BYTES;
use bridge_model::preflight::gate::Way;
use bridge_model::text::{self, NotText};
use bridge_model::types::Revision;
use parking_lot::Mutex;

use self::marker::Marker;
use self::reuse_marker::MarkerFile;

/// Subdirectory of the state folder that holds the cluster's store.
pub const CLUSTER_FOLDER: &str = "cluster";

/// FNV-1a hash of the site file's content. It detects edits, but does not protect against forgery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// Hashes `text`, ignoring the byte order mark that reading a file drops.
    pub fn of(text: &str) -> Self {
        Self(fnv::hash64(text.trim_start_matches('\u{feff}').bytes()))
    }
}

/// File metadata that detects a change without reading: modification time in nanoseconds, length and inode.
pub type Stamp = (i128, u64, u64);

/// The site file could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file does not exist.
    #[error("{path}: there is no such site file: create it, or correct `site` in the node file", path = path.display())]
    Missing { path: PathBuf },
    /// The file exceeds the size limit of a site file.
    #[error(
        "{path}: {octets} bytes are too many for a site file: the limit is {DOCUMENT_BYTES}",
        path = path.display()
    )]
    TooLong {
        path: PathBuf,
        /// The file's length in bytes.
        octets: u64,
    },
    /// The file is not valid text.
    #[error("{path}: not UTF-8 text: {source}", path = path.display())]
    NotText { path: PathBuf, source: NotText },
    /// Reading the file failed with an I/O error.
    #[error("{path}: cannot read the site file: {source}", path = path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// A file could not be written. Its previous content is intact.
#[derive(Debug, thiserror::Error)]
#[error("cannot write {path}: {step}: {source}", path = path.display())]
pub struct WriteError {
    pub path: PathBuf,
    /// The step that failed.
    pub step: &'static str,
    pub source: io::Error,
}

/// The site file and its metadata files on disk.
#[derive(Clone, Debug)]
pub struct SiteStore {
    site: PathBuf,
    revision: PathBuf,
    leases: Arc<Marker>,
    last_document: PathBuf,
    reuse: Arc<MarkerFile>,
    known: Arc<Mutex<Known>>,
}

/// Cached facts that spare a request from reading the site file.
#[derive(Debug, Default)]
struct Known {
    /// Stamp of the last file that the daemon wrote.
    written: Option<Stamp>,
    /// Cached backup path for overwriting the site file with generated text, with the file stamp for which it is valid.
    backup: Option<(Stamp, Option<PathBuf>)>,
}

fn stamp_of(path: &Path) -> Option<Stamp> {
    let data = fs::metadata(path).ok()?;
    let time = i128::from(data.mtime()) * 1_000_000_000 + i128::from(data.mtime_nsec());
    Some((time, data.len(), data.ino()))
}

impl SiteStore {
    /// Opens the store of the site file `site`, whose revision is recorded in the directory `state`.
    pub fn new(site: &Path, state: &Path) -> Self {
        let (revision, leases) = (state.join("revision"), Marker::load(state.join("leases")));
        Self {
            site: site.to_owned(),
            revision,
            leases,
            last_document: state.join("last-document"),
            reuse: Arc::new(MarkerFile::open(state)),
            known: Arc::default(),
        }
    }

    /// Whether this host forwarded under leases in its last run. If so, another host may have taken over since, and
    /// this one must not forward from the site file alone.
    pub fn needs_leases(&self) -> bool {
        self.leases.get()
    }

    /// Records whether this host needs leases. On a full or hung disk the write is retried until it succeeds.
    pub fn set_needs_leases(&self, needed: bool) -> Result<(), WriteError> {
        self.leases.set(needed)
    }

    /// The path of the site file.
    pub fn path(&self) -> &Path {
        &self.site
    }

    /// Returns the stamp of the site file, or `None` if its metadata cannot be read.
    pub fn stamp(&self) -> Option<Stamp> {
        stamp_of(&self.site)
    }

    /// Whether `stamp` identifies the site file that the daemon wrote last.
    pub fn wrote(&self, stamp: Stamp) -> bool {
        self.known.lock().written == Some(stamp)
    }

    /// The text of the site file.
    pub fn read(&self) -> Result<String, ReadError> {
        let path = || self.site.clone();
        let missing = |source: io::Error| match source.kind() {
            io::ErrorKind::NotFound => ReadError::Missing { path: path() },
            _ => ReadError::Io { path: path(), source },
        };
        let octets = fs::metadata(&self.site).map_err(missing)?.len();
        if octets > DOCUMENT_BYTES as u64 {
            return Err(ReadError::TooLong { path: path(), octets });
        }
        let octets = fs::read(&self.site).map_err(missing)?;
        text::decode(&octets).map_err(|source| ReadError::NotText { path: path(), source })
    }

    /// Returns the revision recorded for site file content with this fingerprint, if any.
    pub fn revision_of(&self, fingerprint: Fingerprint) -> Option<Revision> {
        self.record_of(fingerprint).map(|record| record.revision)
    }

    fn record_of(&self, fingerprint: Fingerprint) -> Option<CopyRecord> {
        self.records().into_iter().find(|record| record.fingerprint == fingerprint)
    }

    /// Returns the last recorded revision.
    pub fn last_revision(&self) -> Option<Revision> {
        self.records().first().map(|record| record.revision)
    }

    /// Returns the revision on which an edit of the site file is based. That is the last revision written to the file,
    /// unless the heading in `text` names an older one, as when an editor had the file open while it was rewritten.
    pub fn base_of(&self, text: &str) -> Option<Revision> {
        let last = self.records().into_iter().next()?;
        let older = heading_of(text).filter(|heading| *heading != last.heading);
        Some(older.unwrap_or(last.revision))
    }

    /// Records that the site file, with content `text`, is a copy of `revision`.
    pub fn record(&self, revision: Revision, text: &str) -> Result<Fingerprint, WriteError> {
        let mut record = CopyRecord::new(revision, text);
        record.is_ours = self.record_of(record.fingerprint).is_some_and(|known| known.is_ours);
        self.write_records(&[record])?;
        *self.known.lock() = Known::default();
        self.remember(text);
        Ok(record.fingerprint)
    }

    /// Replaces the site file with `text` and records it as `revision`. Manual edits and comments are backed up first.
    /// If the file changes during the write, it is kept and the error is `Interrupted`.
    pub fn write(&self, revision: Revision, text: &str) -> Result<Fingerprint, WriteError> {
        if text.len() > DOCUMENT_BYTES {
            let why = format!("{} bytes are more than the limit of {DOCUMENT_BYTES}", text.len());
            let source = io::Error::new(io::ErrorKind::FileTooLarge, why);
            return Err(WriteError { path: self.site.clone(), step: "check its size", source });
        }
        let (stamp, old_records) = (self.stamp(), self.records());
        self.back_up(revision, text)?;
        let record = CopyRecord { is_ours: true, ..CopyRecord::new(revision, text) };
        let before = self.read().ok().and_then(|text| self.record_of(Fingerprint::of(&text)));
        let records: Vec<_> = std::iter::once(record).chain(before).collect();
        self.write_records(&records)?;
        let is_plain = backup::user_comments(text).next().is_none();
        let replaced = durable::replace_if(&self.site, &self.site, text.as_bytes(), |new| {
            if self.stamp() != stamp {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let written = stamp_of(new);
            let backup = written.filter(|_| is_plain).map(|stamp| (stamp, None));
            *self.known.lock() = Known { written, backup };
            Ok(())
        });
        if replaced.is_err() && !self.read().is_ok_and(|there| there == text) {
            // An edit of the file that has stayed is based on the older revision.
            self.write_records(&old_records)?;
        }
        replaced?;
        self.remember(text);
        Ok(record.fingerprint)
    }

    fn write_records(&self, records: &[CopyRecord]) -> Result<(), WriteError> {
        self.reuse.flush()?;
        let text: Vec<String> = records.iter().map(CopyRecord::line).collect();
        durable::replace(&self.revision, text.concat().as_bytes())
    }

    /// Reads the records of known copies, newest first.
    fn records(&self) -> Vec<CopyRecord> {
        let text = fs::read_to_string(&self.revision).unwrap_or_default();
        text.lines().filter_map(CopyRecord::parse).collect()
    }
}

/// A line of the revision file: maps the fingerprint of a site file's content to its revision.
#[derive(Clone, Copy, Debug)]
struct CopyRecord {
    revision: Revision,
    fingerprint: Fingerprint,
    /// The revision in the file's heading. For a loaded edit, this is its base revision.
    heading: Revision,
    /// Whether the daemon wrote the file, even if from a client's document.
    is_ours: bool,
}

impl CopyRecord {
    fn new(revision: Revision, text: &str) -> Self {
        let heading = heading_of(text).unwrap_or(revision);
        Self { revision, fingerprint: Fingerprint::of(text), heading, is_ours: false }
    }

    fn line(&self) -> String {
        let Self { revision, fingerprint, heading, is_ours } = self;
        let writer = if *is_ours { "sluiced" } else { "other" };
        format!("{revision} {:016x} {heading} {writer}\n", fingerprint.0)
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let revision = Revision(words.next()?.parse().ok()?);
        let fingerprint = Fingerprint(u64::from_str_radix(words.next()?, 16).ok()?);
        let heading = words.next().map_or(Ok(revision), |word| word.parse().map(Revision)).ok()?;
        Some(Self { revision, fingerprint, heading, is_ours: words.next() == Some("sluiced") })
    }
}

const HEADING: &str = "# Written by sluiced as revision ";

/// Returns the first line of a generated site file.
pub fn heading(revision: Revision) -> String {
    format!("{HEADING}{revision}. Comments do not survive the next change by API.\n")
}

/// The revision that the first line names, if the daemon wrote that line.
pub fn heading_of(text: &str) -> Option<Revision> {
    let (revision, _) = text.strip_prefix(HEADING)?.split_once('.')?;
    revision.parse().ok().map(Revision)
}

/// How the gate takes a site file where no site is stored. The daemon's copy may be all that is left of a store.
pub fn way_of_first_file(text: &str) -> Way {
    if heading_of(text).is_some() { Way::Restore } else { Way::FirstFile }
}

#[cfg(test)]
mod tests;
