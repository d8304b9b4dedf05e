//! Fuzzes the files that a host reads from disk: the audit log and the cluster's store.

use std::fs;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use bridge_model::replicated::{ClusterId, NodeId, WallTime};
use cluster_raft::store::{Execution, Identity, Store};
use cluster_security::audit::{self, Audit, Bounds};
use tempfile::TempDir;

use crate::{Outcome, records};

const IDENTITY: Identity = Identity { cluster: ClusterId([7; 16]), node: NodeId(3) };

/// The file contents of a valid store with its identity set.
static STORE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let folder = scratch();
    let path = folder.path().join("store");
    let made = Store::open(&path, Execution::Inline).and_then(|store| store.set_identity(IDENTITY));
    assert!(made.is_ok(), "{made:?}");
    fs::read(&path).unwrap_or_else(|error| panic!("{error}"))
});

/// Treats an input that begins with `{` as an audit log, and any other as corruption to apply to a store.
pub fn stored(input: &[u8]) -> Outcome {
    let folder = scratch();
    let path = folder.path().join("file");
    if input.starts_with(b"{") { audit_log(&path, input) } else { store(&path, input) }
}

/// Checks that an audit log that verifies still does after the daemon has opened it.
fn audit_log(path: &Path, text: &[u8]) -> Outcome {
    write(path, text);
    let before = audit::verify(path).ok();
    let opened = Audit::open(path, Bounds::default(), Arc::new(|| WallTime(0)));
    let Some(before) = before else { return Outcome::Refused };
    assert_eq!(opened.map(|audit| audit.head()).ok().as_ref(), Some(&before.head));
    assert_eq!(audit::verify(path).ok(), Some(before));
    Outcome::Read
}

/// Corrupts a store. Each record holds a page number, an offset and an XOR mask. The store must either fail to open or
/// return the identity that was written.
fn store(path: &Path, damage: &[u8]) -> Outcome {
    const PAGE: usize = 4096;
    let mut file = STORE.clone();
    for (page, content) in records(damage) {
        let Some((offset, mask)) = content.split_first_chunk() else { continue };
        let at = usize::from(page) * PAGE + usize::from(u16::from_be_bytes(*offset)) % PAGE;
        let at = at % file.len();
        file.iter_mut().skip(at).zip(mask).for_each(|(byte, mask)| *byte ^= mask);
    }
    write(path, &file);
    let Ok(store) = Store::open(path, Execution::Inline) else { return Outcome::Refused };
    assert_eq!(store.identity(), Some(IDENTITY));
    Outcome::Read
}

/// Creates a temporary directory, in memory where possible, because both files are fsynced.
fn scratch() -> TempDir {
    let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    folder.unwrap_or_else(|error| panic!("{error}"))
}

fn write(path: &Path, content: &[u8]) {
    fs::write(path, content).unwrap_or_else(|error| panic!("{error}"));
}
