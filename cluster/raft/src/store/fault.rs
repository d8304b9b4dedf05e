//! Builds store errors, and latches the first write failure.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::StoreError;
use crate::types::convert::Malformed;

/// The reason why the file's contents are unusable.
#[derive(Debug)]
pub(super) enum Damage {
    /// A record is corrupt or missing.
    Found(String),
    /// A newer release wrote the file.
    Newer {
        found: u32,
        known: u32,
    },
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

/// Builds errors that name the file. Clones share the latched failure.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    path: Arc<Path>,
    failed: Arc<Mutex<Option<StoreError>>>,
    /// Start of the write in progress.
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

    /// Returns the latched failure, if any.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        self.failed.lock().clone().map_or(Ok(()), Err)
    }

    /// Latches a write failure, so that all later operations fail.
    pub(super) fn latch(&self, step: &'static str, why: redb::Error) -> StoreError {
        let failure = self.of(step, why);
        self.failed.lock().get_or_insert(failure).clone()
    }

    /// Latches a failure that did not come from the disk.
    pub(super) fn abort(&self, why: &StoreError) {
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
            // A read past the end of the file, or invalid contents.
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
                why @ (redb::Error::TableDoesNotExist(_) | redb::Error::TableTypeMismatch(_)),
            ) => self.damaged(why.to_string()),
            Damage::Redb(why) => self.of("read it", why),
        }
    }

    /// The error for a record that cannot be decoded.
    pub(crate) fn of_malformed(&self, what: &str, why: Malformed) -> StoreError {
        self.of_damage(Damage::of_malformed(what, why))
    }

    pub(super) fn damaged(&self, what: impl Into<String>) -> StoreError {
        StoreError::Damaged { path: self.path.to_path_buf(), what: what.into() }
    }

    pub(super) fn closed(&self) -> StoreError {
        self.io("write", "it was closed".to_owned())
    }

    /// The error for a call that would leave a gap in the log.
    pub(super) fn misuse(&self, step: &'static str, why: String) -> StoreError {
        self.io(step, why)
    }

    fn io(&self, step: &'static str, why: String) -> StoreError {
        StoreError::Io { path: self.path.to_path_buf(), step, why }
    }
}
