//! Failures in words, and the memory of the one after which nothing is written.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::StoreError;
use crate::types::convert::Malformed;

/// Why what is on disk cannot be used.
#[derive(Debug)]
pub(super) enum Damage {
    /// A part is damaged.
    Found(String),
    /// It was written by a newer program.
    Newer {
        /// Its version.
        found: u32,
        /// What this program reads.
        known: u32,
    },
    /// It cannot be read.
    Redb(redb::Error),
}

impl Damage {
    pub(super) fn of_malformed(what: &str, why: Malformed) -> Self {
        match why {
            Malformed::Newer { found, known } => Self::Newer { found, known },
            other => Self::Found(format!("{what}: {other}")),
        }
    }
}

impl From<redb::Error> for Damage {
    fn from(why: redb::Error) -> Self {
        Self::Redb(why)
    }
}

/// Makes errors that name the file. A clone shares the failure that is remembered.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    path: Arc<Path>,
    failed: Arc<Mutex<Option<StoreError>>>,
    /// When the write in progress began.
    writing_since: Arc<Mutex<Option<Instant>>>,
}

impl Faults {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: Arc::from(path), failed: Arc::default(), writing_since: Arc::default() }
    }

    pub(super) fn begin_write(&self) {
        self.writing_since.lock().get_or_insert_with(Instant::now);
    }

    pub(super) fn end_write(&self) {
        *self.writing_since.lock() = None;
    }

    pub(super) fn write_age(&self) -> Duration {
        self.writing_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The failure after which nothing goes on.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        self.failed.lock().clone().map_or(Ok(()), Err)
    }

    /// From now on nothing goes on.
    pub(super) fn remember(&self, step: &'static str, why: redb::Error) -> StoreError {
        let failure = self.of(step, why);
        self.failed.lock().get_or_insert(failure).clone()
    }

    /// The same for a failure that is none of the disk.
    pub(super) fn give_up(&self, why: &StoreError) {
        self.failed.lock().get_or_insert_with(|| why.clone());
    }

    pub(super) fn of(&self, step: &'static str, why: redb::Error) -> StoreError {
        match why {
            redb::Error::DatabaseAlreadyOpen | redb::Error::LockProtocolMismatch => {
                StoreError::Locked { path: self.path.to_path_buf() }
            }
            redb::Error::Corrupted(what) => self.damaged(what),
            redb::Error::Io(why) => self.of_io(step, &why),
            other => self.io(step, other.to_string()),
        }
    }

    pub(super) fn of_io(&self, step: &'static str, why: &io::Error) -> StoreError {
        match why.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                StoreError::Full { path: self.path.to_path_buf() }
            }
            // What is read beyond the end, or makes no sense.
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                self.damaged(why.to_string())
            }
            _ => self.io(step, why.to_string()),
        }
    }

    pub(super) fn of_damage(&self, damage: Damage) -> StoreError {
        match damage {
            Damage::Found(what) => self.damaged(what),
            Damage::Newer { found, known } => {
                StoreError::Newer { path: self.path.to_path_buf(), found, known }
            }
            Damage::Redb(
                why @ (redb::Error::TableDoesNotExist(_) | redb::Error::TableTypeMismatch { .. }),
            ) => self.damaged(why.to_string()),
            Damage::Redb(why) => self.of("read it", why),
        }
    }

    /// A part that cannot be read.
    pub(crate) fn of_malformed(&self, what: &str, why: Malformed) -> StoreError {
        self.of_damage(Damage::of_malformed(what, why))
    }

    /// What it holds makes no sense.
    pub(super) fn damaged(&self, what: impl Into<String>) -> StoreError {
        StoreError::Damaged { path: self.path.to_path_buf(), what: what.into() }
    }

    /// The store was closed meanwhile.
    pub(super) fn closed(&self) -> StoreError {
        self.io("write", "it was closed".to_owned())
    }

    /// It was asked for something that would leave a hole.
    pub(super) fn misuse(&self, step: &'static str, why: String) -> StoreError {
        self.io(step, why)
    }

    fn io(&self, step: &'static str, why: String) -> StoreError {
        StoreError::Io { path: self.path.to_path_buf(), step, why }
    }
}
