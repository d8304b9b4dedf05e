//! The site file, and the number of its revision.
//!
//! The site file is this host's copy of what the cluster has agreed on: what it starts from before the
//! cluster answers, and what an administrator edits. A new one is written beside the old one, forced to
//! disk and renamed over it, so that a reader, a crash or a full disk finds the old file or the new
//! one, never a part.
//!
//! A note beside it says which contents are copies, and of which revisions. It is written first, and names
//! the old content as well as the new one: whatever a crash leaves in the site file is known for a copy,
//! and only what a person has written there is taken for an edit.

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

use bridge_model::preflight::capacity::DOCUMENT_BYTES;
use bridge_model::text::{self, NotText};
use bridge_model::types::Revision;
use parking_lot::Mutex;

use self::marker::Marker;
use self::reuse_marker::MarkerFile;

/// Where the cluster's store is, in the state folder.
pub const CLUSTER_FOLDER: &str = "cluster";

/// What the site file held when it was read or written: FNV-1a of its octets. It tells an edited
/// file from an unchanged one; it is no protection against forgery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// Of this text, without the byte order mark that reading a file drops.
    pub fn of(text: &str) -> Self {
        let text = text.trim_start_matches('\u{feff}');
        let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        Self(hash)
    }
}

/// What tells, without reading it, that a file may have changed: modification time in nanoseconds,
/// length and inode.
pub type Stamp = (i128, u64, u64);

/// The site file could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// It does not exist.
    #[error("{path}: there is no such site file: create it, or correct `site` in the node file", path = path.display())]
    Missing {
        /// Its path.
        path: PathBuf,
    },
    /// It is too long to be a site file.
    #[error(
        "{path}: {octets} bytes are too many for a site file: the limit is {DOCUMENT_BYTES}",
        path = path.display()
    )]
    TooLong {
        /// Its path.
        path: PathBuf,
        /// Its length.
        octets: u64,
    },
    /// It is not text.
    #[error("{path}: not UTF-8 text: {source}", path = path.display())]
    NotText {
        /// Its path.
        path: PathBuf,
        /// Where.
        source: NotText,
    },
    /// The system refused.
    #[error("{path}: cannot read the site file: {source}", path = path.display())]
    Io {
        /// Its path.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

/// A file could not be written. What was there before is still there.
#[derive(Debug, thiserror::Error)]
#[error("cannot write {path}: {step}: {source}", path = path.display())]
pub struct WriteError {
    /// The file.
    pub path: PathBuf,
    /// What was being done.
    pub step: &'static str,
    /// Why it failed.
    pub source: io::Error,
}

/// Where a site lives on disk.
#[derive(Clone, Debug)]
pub struct SiteStore {
    site: PathBuf,
    revision: PathBuf,
    leases: Arc<Marker>,
    last_document: PathBuf,
    reuse: Arc<MarkerFile>,
    known: Arc<Mutex<Known>>,
}

/// What spares a request the reading of the site file.
#[derive(Debug, Default)]
struct Known {
    /// Of the file that was written last.
    written: Option<Stamp>,
    /// The backup that an export would cause in place of the file with this stamp.
    backup: Option<(Stamp, Option<PathBuf>)>,
}

fn stamp_of(path: &Path) -> Option<Stamp> {
    let data = fs::metadata(path).ok()?;
    let time = i128::from(data.mtime()) * 1_000_000_000 + i128::from(data.mtime_nsec());
    Some((time, data.len(), data.ino()))
}

impl SiteStore {
    /// The site file `site`, with its revision noted in the directory `state`.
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

    /// Whether this host forwarded by leases when it ran last. Then others may have taken over since, and it
    /// must not go by the site file alone.
    pub fn needs_leases(&self) -> bool {
        self.leases.get()
    }

    /// Notes whether it does. A full or hung disk gets the note when it recovers.
    pub fn note_leases(&self, needed: bool) -> Result<(), WriteError> {
        self.leases.set(needed)
    }

    /// The path of the site file.
    pub fn path(&self) -> &Path {
        &self.site
    }

    /// The stamp of the site file; `None` if it cannot be looked at.
    pub fn stamp(&self) -> Option<Stamp> {
        stamp_of(&self.site)
    }

    /// Whether this is the stamp of the file that was written last.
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

    /// The revision that a site file with this fingerprint is a copy of; `None` if it is none.
    pub fn revision_of(&self, fingerprint: Fingerprint) -> Option<Revision> {
        self.note_of(fingerprint).map(|note| note.revision)
    }

    fn note_of(&self, fingerprint: Fingerprint) -> Option<Note> {
        self.noted().into_iter().find(|note| note.fingerprint == fingerprint)
    }

    /// The revision that was noted last.
    pub fn noted_revision(&self) -> Option<Revision> {
        self.noted().first().map(|note| note.revision)
    }

    /// The revision that an edit of the site file began with. That is the last copy, unless the heading is that of
    /// an older one, which an editor had open while the file was written anew.
    pub fn base_of(&self, text: &str) -> Option<Revision> {
        let last = self.noted().into_iter().next()?;
        let older = heading_of(text).filter(|heading| *heading != last.heading);
        Some(older.unwrap_or(last.revision))
    }

    /// Notes that `revision` is the site file with this text.
    pub fn note(&self, revision: Revision, text: &str) -> Result<Fingerprint, WriteError> {
        let mut note = Note::new(revision, text);
        note.is_ours = self.note_of(note.fingerprint).is_some_and(|known| known.is_ours);
        self.write_notes(&[note])?;
        *self.known.lock() = Known::default();
        self.remember(text);
        Ok(note.fingerprint)
    }

    /// Replaces the site file by `text` and makes that `revision`. What a person would lose by that is
    /// backed up first. If the file changes meanwhile, it stays, and the error is `Interrupted`.
    pub fn write(&self, revision: Revision, text: &str) -> Result<Fingerprint, WriteError> {
        if text.len() > DOCUMENT_BYTES {
            let why = format!("{} bytes are more than the limit of {DOCUMENT_BYTES}", text.len());
            let source = io::Error::new(io::ErrorKind::FileTooLarge, why);
            return Err(WriteError { path: self.site.clone(), step: "check its size", source });
        }
        let (stamp, noted) = (self.stamp(), self.noted());
        self.back_up(text)?;
        let note = Note { is_ours: true, ..Note::new(revision, text) };
        let before = self.read().ok().and_then(|text| self.note_of(Fingerprint::of(&text)));
        let notes: Vec<_> = std::iter::once(note).chain(before).collect();
        self.write_notes(&notes)?;
        let is_plain = backup::personal_comments(text).next().is_none();
        durable::replace_if(&self.site, &self.site, text.as_bytes(), |new| {
            if self.stamp() != stamp {
                // The edit began with the older revision.
                self.write_notes(&noted).map_err(|error| error.source)?;
                return Err(io::ErrorKind::Interrupted.into());
            }
            let written = stamp_of(new);
            let backup = written.filter(|_| is_plain).map(|stamp| (stamp, None));
            *self.known.lock() = Known { written, backup };
            Ok(())
        })?;
        self.remember(text);
        Ok(note.fingerprint)
    }

    fn write_notes(&self, notes: &[Note]) -> Result<(), WriteError> {
        self.reuse.flush()?;
        let text: Vec<String> = notes.iter().map(Note::line).collect();
        durable::replace(&self.revision, text.concat().as_bytes())
    }

    /// Contents that are copies, the newest first.
    fn noted(&self) -> Vec<Note> {
        let text = fs::read_to_string(&self.revision).unwrap_or_default();
        text.lines().filter_map(Note::parse).collect()
    }
}

/// A content of the site file that is a copy of a revision.
#[derive(Clone, Copy, Debug)]
struct Note {
    revision: Revision,
    fingerprint: Fingerprint,
    /// What its heading says: of an edit that was loaded that is the revision it began with.
    heading: Revision,
    /// The daemon wrote the file, if only from a client's document.
    is_ours: bool,
}

impl Note {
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

/// The first line of a site file that no person has written.
pub fn heading(revision: Revision) -> String {
    format!("{HEADING}{revision}. Comments do not survive the next change by API.\n")
}

/// The revision that the first line names, if the daemon wrote that line.
pub fn heading_of(text: &str) -> Option<Revision> {
    let (revision, _) = text.strip_prefix(HEADING)?.split_once('.')?;
    revision.parse().ok().map(Revision)
}

#[cfg(test)]
mod tests;
