//! `--reset-cluster` of `sluiced` and `sluice-witness`: a stopped member forgets its cluster.
//!
//! Files are only renamed, in their own folder. That needs no disk space and keeps their owner, and it works where the
//! state folder is a mount point.

use std::fmt::Write as _;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use bridge_model::replicated::WallTime;

use super::directory::Directory;

/// A reset was refused, or has stopped halfway. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum ResetError {
    /// A process holds the lock on this file.
    #[error("{}: a running member holds it, so nothing was reset: stop that member first", .0.display())]
    Running(PathBuf),
    /// The state folder does not exist.
    #[error("{}: there is no such state folder: give the --config or --state that the member runs with", .0.display())]
    NoState(PathBuf),
    /// A file cannot be locked or renamed.
    #[error(
        "{path}: cannot reset the member: {source}; repeat the command once this user can write to that folder",
        path = path.display()
    )]
    Io { path: PathBuf, source: io::Error },
}

/// Renames the site file, if one is given, and the store and keys in `directory`. Returns a report for the operator.
/// The caller holds the lock that keeps the member from starting.
pub fn run(directory: &Path, site: Option<&Path>, now: WallTime) -> Result<String, ResetError> {
    let directory = Directory::new(directory);
    // A witness that was started before an upgrade may hold no lock but that of its store.
    let _store = lock(&directory.store())?;
    let mut report = String::new();
    // The site file goes first. If it outlasted the store, an interrupted reset would found a cluster with that site.
    for path in site.map(Path::to_owned).into_iter().chain(directory.membership()) {
        match move_aside(&path, now) {
            Ok(kept) => _ = writeln!(report, "moved {} to {}", path.display(), kept.display()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(ResetError::Io { path, source }),
        }
    }
    Ok(report + "this host is in no cluster: start it, then join or create one")
}

/// Locks the file, if it exists, until the result is dropped.
pub(crate) fn lock(path: &Path) -> Result<Option<File>, ResetError> {
    let opened = File::open(path).map_err(TryLockError::Error);
    match opened.and_then(|file| file.try_lock().map(|()| file)) {
        Ok(file) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(ResetError::Running(path.to_owned())),
        Err(TryLockError::Error(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(TryLockError::Error(source)) => Err(ResetError::Io { path: path.to_owned(), source }),
    }
}

fn move_aside(path: &Path, now: WallTime) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    let mut kept = path.clone();
    // A clock that has gone back must not make the rename replace an earlier copy.
    while kept.symlink_metadata().is_ok() && kept.add_extension(format!("old-{}", now.0)) {}
    fs::rename(&path, &kept)?;
    File::open(path.with_file_name(""))?.sync_all()?;
    Ok(kept)
}
