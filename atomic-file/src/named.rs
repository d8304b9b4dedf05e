//! Files that a user names. The name may be a symbolic link, a pipe, a device or a mount point.

use std::fs::{self, File, Metadata, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use crate::{Draft, Mode, sync_parent};

/// The most symbolic links that Linux follows in one path.
const LINKS_MAX: usize = 40;

/// Writes `bytes` to `path`, and syncs them. After a failure, an old file is unchanged. `mode` is for a new file.
pub fn save(path: &Path, mode: Mode, bytes: &[u8]) -> io::Result<()> {
    let replacement = Replacement::begin(path, mode)?;
    replacement.file().write_all(bytes)?;
    replacement.finish()
}

/// Like [`save`] for a world-readable file, without syncing. Several processes may write at once.
pub fn publish(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let replacement = Replacement::begin(path, Mode::Exact(0o644))?;
    replacement.file().write_all(bytes)?;
    match replacement.0 {
        Destination::Stream(_) => Ok(()),
        Destination::File { draft, target } => put_in_place(draft, &target),
    }
}

/// The new content of a file, while it is written. Dropping it leaves the old file as it was.
///
/// The new file keeps the mode of the old one and, where this process may set it, the owner.
#[derive(Debug)]
#[must_use = "dropping a replacement discards what was written"]
pub struct Replacement(Destination);

#[derive(Debug)]
enum Destination {
    /// A pipe, a device or a file without a name, which is written directly.
    Stream(File),
    File {
        draft: Draft,
        target: PathBuf,
    },
}

impl Replacement {
    /// Fails if `path` exists and may not be written. `mode` is for a new file.
    pub fn begin(path: &Path, mode: Mode) -> io::Result<Self> {
        let target = follow_links(path);
        let name = format!(".partial-{:x}", RandomState::new().hash_one(path));
        let beside = target.with_file_name(&name);
        let old = match OpenOptions::new().write(true).open(path) {
            Ok(old) => old,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(Self(Destination::File {
                    draft: Draft::create(&beside, mode)?,
                    target,
                }));
            }
            Err(error) => return Err(error),
        };
        let metadata = old.metadata()?;
        if !is_file_at(&metadata, &target) {
            return Ok(Self(Destination::Stream(old)));
        }
        let private = Mode::Masked(0o600);
        let draft = match Draft::create(&beside, private) {
            Ok(draft) => {
                // Neither is possible on every file system, and only root may give a file away.
                _ = fchown(draft.file(), Some(metadata.uid()), Some(metadata.gid()))
                    .or_else(|_| fchown(draft.file(), None, Some(metadata.gid())));
                _ = draft.file().set_permissions(metadata.permissions());
                draft
            }
            Err(error) if is_name_fixed(&error) => {
                Draft::create(&std::env::temp_dir().join(name), private)?
            }
            Err(error) => return Err(error),
        };
        Ok(Self(Destination::File { draft, target }))
    }

    pub const fn file(&self) -> &File {
        match &self.0 {
            Destination::Stream(file) => file,
            Destination::File { draft, .. } => draft.file(),
        }
    }

    /// Puts what was written in place, so that it survives a power failure.
    pub fn finish(self) -> io::Result<()> {
        let Destination::File { draft, target } = self.0 else { return Ok(()) };
        draft.file().sync_all()?;
        put_in_place(draft, &target)?;
        match sync_parent(&target) {
            // A directory may be writable without being readable.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
            result => result,
        }
    }
}

/// Unlike `canonicalize`, this also follows a link to a file that does not exist yet.
fn follow_links(path: &Path) -> PathBuf {
    let next = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
    let chain = std::iter::successors(Some(path.to_owned()), next);
    chain.take(LINKS_MAX + 1).last().unwrap_or_default()
}

fn is_file_at(opened: &Metadata, path: &Path) -> bool {
    let is_same = |named: Metadata| (named.dev(), named.ino()) == (opened.dev(), opened.ino());
    opened.is_file() && fs::metadata(path).is_ok_and(is_same)
}

/// Whether the error says that a name cannot be given to another file: it is a mount point, or its directory may not
/// be changed.
fn is_name_fixed(error: &io::Error) -> bool {
    use ErrorKind::{CrossesDevices, PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    matches!(error.kind(), CrossesDevices | PermissionDenied | ReadOnlyFilesystem | ResourceBusy)
}

fn put_in_place(draft: Draft, target: &Path) -> io::Result<()> {
    match fs::rename(&draft.temporary, target) {
        Ok(()) => {
            draft.keep();
            Ok(())
        }
        Err(error) if is_name_fixed(&error) => overwrite(target, &fs::read(&draft.temporary)?),
        Err(error) => Err(error),
    }
}

/// Writes into the old file, for want of a rename. The file grows first, so that a full disk fails before any old byte
/// has changed.
pub(crate) fn overwrite(target: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(target)?;
    let old_len = file.metadata()?.len();
    let within = usize::try_from(old_len).ok().and_then(|len| bytes.split_at_checked(len));
    let (head, tail) = within.unwrap_or((bytes, &[]));
    if let Err(error) = file.write_all_at(tail, old_len).and_then(|()| file.sync_data()) {
        file.set_len(old_len)?;
        return Err(error);
    }
    file.write_all_at(head, 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}
