//! The files of the repository.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Errors in reading the repository.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TreeError {
    /// `git ls-files` did not run: no git, or not a clone.
    #[error("cannot list the files of the repository: {0}; run this inside a git clone")]
    List(String),
    /// `cargo metadata` did not run.
    #[error("cannot read the workspace: {0}")]
    Metadata(#[from] cargo_metadata::Error),
    /// `cargo tree` did not run.
    #[error("cannot list the features with cargo tree: {0}")]
    Features(String),
    /// A file that every check needs is missing.
    #[error("{path} cannot be read: {error}")]
    Read {
        /// Path relative to the root.
        path: String,
        error: std::io::Error,
    },
}

/// A text file of the repository.
#[derive(Debug)]
pub(crate) struct File {
    /// Path relative to the root, with forward slashes.
    pub(crate) path: String,
    pub(crate) text: String,
}

/// Returns the repository root, two folders above this crate.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns all text files that git tracks or does not ignore.
pub(crate) fn files() -> Result<Vec<File>, TreeError> {
    let root = root();
    let listed = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(&root)
        .output()
        .map_err(|error| TreeError::List(error.to_string()))?;
    if !listed.status.success() {
        return Err(TreeError::List(String::from_utf8_lossy(&listed.stderr).trim().to_owned()));
    }
    let mut paths: Vec<_> = String::from_utf8_lossy(&listed.stdout)
        .split('\0')
        .filter(|path| !path.is_empty())
        .map(str::to_owned)
        .collect();
    paths.sort();
    paths.dedup();
    // Skip files that were deleted in the work tree, and binary files that are not UTF-8.
    Ok(paths
        .into_iter()
        .filter_map(|path| {
            let text = std::fs::read_to_string(root.join(&path)).ok()?;
            Some(File { path, text })
        })
        .collect())
}

/// Reads a file that must exist, by its path relative to the root.
pub(crate) fn read(path: &str) -> Result<String, TreeError> {
    std::fs::read_to_string(root().join(path))
        .map_err(|error| TreeError::Read { path: path.to_owned(), error })
}
