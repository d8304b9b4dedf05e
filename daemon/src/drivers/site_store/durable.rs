//! Atomic and durable file replacement.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use super::WriteError;

/// Mode of a newly created file: readable by its owner and group.
const MODE: u32 = 0o640;

/// Replaces the content of `path`, which need not exist, with `bytes`. Follows a symbolic link, and keeps the
/// permission bits.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<(), WriteError> {
    replace_like(path, path, bytes)
}

/// Like `replace`, but takes the permission bits from `model`.
pub(super) fn replace_like(path: &Path, model: &Path, bytes: &[u8]) -> Result<(), WriteError> {
    replace_if(path, model, bytes, |_| Ok(()))
}

/// Like `replace_like`, but aborts if `confirm` fails. `confirm` is called with the temporary file just before the
/// rename.
pub(super) fn replace_if(
    path: &Path,
    model: &Path,
    bytes: &[u8],
    confirm: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), WriteError> {
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let error = |step| move |source| WriteError { path: path.to_owned(), step, source };
    let (directory, temporary) = temporary_path(&target).map_err(error("name a temporary file"))?;
    let result = write_new(&temporary, model, bytes)
        .map_err(error("write the temporary file"))
        .and_then(|()| confirm(&temporary).map_err(error("replace it")))
        .and_then(|()| fs::rename(&temporary, &target).map_err(error("rename")));
    if result.is_err() {
        // The temporary file may not exist. If it cannot be removed, the next write replaces it.
        let _ = fs::remove_file(&temporary);
        return result;
    }
    // Sync the directory, or a power failure may undo the rename.
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(error("sync its directory"))
}

/// Returns the directory of `target` and a temporary path in it. The name is fixed, so a leftover from a crash is
/// overwritten.
fn temporary_path(target: &Path) -> io::Result<(PathBuf, PathBuf)> {
    let name = target.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
    let directory = match target.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    };
    let temporary = directory.join(format!(".{}.new", name.to_string_lossy()));
    Ok((directory, temporary))
}

fn write_new(temporary: &Path, model: &Path, bytes: &[u8]) -> io::Result<()> {
    let mode = fs::metadata(model).map_or(MODE, |old| old.permissions().mode() & 0o7777);
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(mode).open(temporary)?;
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.write_all(bytes)?;
    file.sync_all()
}
