//! Verifies the hash chain of the audit log, and reports where it is broken.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use super::{Head, LINE_LIMIT, Line, NO_DIGEST, digest, numbered};

/// The summary of a log that passed [`verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Number of lines.
    pub lines: u64,
    /// The sequence number of the oldest remaining line. Earlier lines were deleted by log rotation.
    pub first: u64,
    /// The last line.
    pub head: Head,
    /// Total number of requests that the lines report as lost.
    pub lost: u64,
}

/// The reason why the log failed verification.
#[derive(Debug, thiserror::Error)]
pub enum Broken {
    /// A file cannot be read.
    #[error("cannot read {path}: {error}")]
    Io { path: PathBuf, error: io::Error },
    /// A line is malformed or breaks the chain.
    #[error("{path}, line {line}: {why}")]
    Line {
        path: PathBuf,
        /// The line number, starting at 1.
        line: u64,
        /// A description of the fault.
        why: String,
    },
}

/// Verifies the log at `path` and all its rotated files, from the oldest line to the newest.
///
/// # Errors
/// Returns the first line that is malformed or does not chain to the previous one.
pub fn verify(path: &Path) -> Result<Verified, Broken> {
    let mut files = Vec::new();
    let mut number = 1;
    while numbered(path, number).exists() {
        files.push(numbered(path, number));
        number += 1;
    }
    files.reverse();
    files.push(path.to_owned());
    let mut found = Verified {
        lines: 0,
        first: 0,
        head: Head { sequence: 0, digest: NO_DIGEST.to_owned() },
        lost: 0,
    };
    for file in files {
        verify_file(&file, &mut found)?;
    }
    Ok(found)
}

fn verify_file(path: &Path, found: &mut Verified) -> Result<(), Broken> {
    let failed = |error| Broken::Io { path: path.to_owned(), error };
    let mut reader = BufReader::new(File::open(path).map_err(failed)?);
    for line in 1.. {
        let bad = |why: String| Broken::Line { path: path.to_owned(), line, why };
        let mut text = Vec::new();
        reader.by_ref().take(LINE_LIMIT).read_until(b'\n', &mut text).map_err(failed)?;
        if text.is_empty() {
            break;
        }
        if text.pop() != Some(b'\n') {
            return Err(bad("it is incomplete or too long".to_owned()));
        }
        let parsed: Line = serde_json::from_slice(&text)
            .map_err(|error| bad(format!("it cannot be read: {error}")))?;
        if found.lines == 0 {
            // The oldest line's predecessor may have been removed with its file. Only line 1 may have no predecessor.
            if (parsed.sequence == 1) != (parsed.previous == NO_DIGEST) {
                return Err(bad(
                    "its sequence number does not match its link to the previous line".to_owned(),
                ));
            }
            found.first = parsed.sequence;
        } else if parsed.previous != found.head.digest {
            return Err(bad(
                "it does not chain to the previous line: that line was altered, or lines were removed or inserted".to_owned(),
            ));
        } else if Some(parsed.sequence) != found.head.sequence.checked_add(1) {
            return Err(bad(format!(
                "it has the number {} after {}",
                parsed.sequence, found.head.sequence
            )));
        }
        found.lines += 1;
        found.lost = found.lost.saturating_add(parsed.lost);
        found.head = Head { sequence: parsed.sequence, digest: digest(&text) };
    }
    Ok(())
}
