//! Writes a temporary file and renames it, so that a reader sees either the old or the new content.
//!
//! [`save`], [`publish`] and [`Replacement`] are for files that a user names. [`replace`] and [`Draft`] are for a
//! program's own files: the caller names the temporary file, on the target's file system, and a symbolic link is never
//! followed.
#![forbid(unsafe_code)]

mod named;
#[cfg(test)]
mod tests;

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

pub use self::named::{Replacement, publish, save};

/// The permission bits of a new file. The file never has wider permissions, even while it is being written.
#[derive(Clone, Copy, Debug)]
pub enum Mode {
    /// These bits, whatever the umask.
    Exact(u32),
    /// These bits, less those of the umask.
    Masked(u32),
}

impl Mode {
    /// The mode of a file that a shell creates.
    pub const USUAL: Self = Self::Masked(0o666);
}

/// Replaces `path`, which need not exist, and syncs the file and its directory to survive a power failure.
pub fn replace(path: &Path, temporary: &Path, mode: Mode, bytes: &[u8]) -> io::Result<()> {
    Draft::write(temporary, mode, bytes)?.rename(path)?;
    sync_parent(path)
}

/// Syncs the directory that contains `path`. Until then, a power failure may undo a rename.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Removes the temporary file that a crash left behind, if there is one.
pub fn remove_leftover(temporary: &Path) -> io::Result<()> {
    match fs::remove_file(temporary) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// A temporary file that is not in place yet. Dropping it removes the file, so a failed write uses no disk space.
#[derive(Debug)]
#[must_use = "dropping a draft removes its file"]
pub struct Draft {
    file: File,
    temporary: PathBuf,
    remove_on_drop: bool,
}

impl Draft {
    /// Creates an empty file. Fails if the name is taken.
    pub fn create(temporary: &Path, mode: Mode) -> io::Result<Self> {
        let (Mode::Exact(bits) | Mode::Masked(bits)) = mode;
        let file = OpenOptions::new().write(true).create_new(true).mode(bits).open(temporary)?;
        let draft = Self { file, temporary: temporary.to_owned(), remove_on_drop: true };
        if matches!(mode, Mode::Exact(_)) {
            draft.file.set_permissions(Permissions::from_mode(bits))?;
        }
        Ok(draft)
    }

    /// Creates a file with `bytes`, and syncs it. Removes a leftover first, so the file inherits neither its mode nor
    /// its owner.
    pub fn write(temporary: &Path, mode: Mode, bytes: &[u8]) -> io::Result<Self> {
        let draft = Self::write_unsynced(temporary, mode, bytes)?;
        draft.file.sync_all()?;
        Ok(draft)
    }

    /// Like [`Draft::write`], without the sync.
    pub fn write_unsynced(temporary: &Path, mode: Mode, bytes: &[u8]) -> io::Result<Self> {
        remove_leftover(temporary)?;
        let mut draft = Self::create(temporary, mode)?;
        draft.file.write_all(bytes)?;
        Ok(draft)
    }

    pub const fn file(&self) -> &File {
        &self.file
    }

    /// Moves the file to `path`, replacing any file there.
    pub fn rename(self, path: &Path) -> io::Result<()> {
        fs::rename(&self.temporary, path)?;
        self.keep();
        Ok(())
    }

    /// Moves the file to `path`. Fails if that name is taken.
    pub fn rename_new(mut self, path: &Path) -> io::Result<()> {
        fs::hard_link(&self.temporary, path)?;
        self.remove_on_drop = false;
        fs::remove_file(&self.temporary)
    }

    /// Closes the file without removing it, for a caller that renames several files together.
    pub fn keep(mut self) {
        self.remove_on_drop = false;
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if self.remove_on_drop {
            // Ignore a failed removal: the caller is already reporting the error that made it drop the draft.
            _ = fs::remove_file(&self.temporary);
        }
    }
}
