//! Atomic and durable file replacement.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use atomic_file::{Draft, Mode};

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
    let temporary = temporary_path(&target).map_err(error("name a temporary file"))?;
    let mode = fs::metadata(model).map_or(MODE, |old| old.permissions().mode() & 0o7777);
    let draft = Draft::write(&temporary, Mode::Exact(mode), bytes)
        .map_err(error("write the temporary file"))?;
    confirm(&temporary).map_err(error("replace it"))?;
    draft.rename(&target).map_err(error("rename"))?;
    atomic_file::sync_parent(&target).map_err(error("sync its directory"))
}

/// Returns a temporary path next to `target`. The name is fixed, so the next write replaces a leftover from a crash.
fn temporary_path(target: &Path) -> io::Result<PathBuf> {
    let name = target.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
    Ok(target.with_file_name(format!(".{}.new", name.to_string_lossy())))
}
