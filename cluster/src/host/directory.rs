//! The layout of a host's cluster directory, and the atomic switch from one cluster to another.
//!
//! ```text
//! directory/
//!   store/cluster.redb      the log, the vote, the newest snapshot, the identity
//!   tls/                    keys and certificates (see cluster_security)
//!   audit.log
//!   joining/                a join that is not decided: removed or taken up again
//!   joined/                 a join that is decided: what is in it replaces the above
//!   store.old-<cluster>-<time>/, tls.old-..., site.old-....yaml
//! ```
//!
//! Renaming `joining` to `joined` commits the switch. Before the rename the old store is intact and in place. After it
//! the new store takes effect, even if the moves are interrupted, because [`Directory::prepare`] completes them.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use bridge_model::replicated::{ClusterId, WallTime};
use cluster_security::files::KeyDirectory;
use proto::failure::Failure;
use proto::v1::ErrorReason;

/// Only the daemon may read the directories: the store holds token digests, and `tls` holds keys.
const DIRECTORY_MODE: u32 = 0o700;

/// The private key of a member, in `tls`.
const KEY: &str = "member.key";

/// The subdirectories that a join replaces.
const PARTS: [&str; 2] = ["store", "tls"];

/// A file system operation failed.
#[derive(Debug, thiserror::Error)]
#[error("{path}: cannot {step}: {source}", path = path.display())]
pub(crate) struct LayoutError {
    path: PathBuf,
    step: &'static str,
    source: io::Error,
}

fn failed(path: &Path, step: &'static str) -> impl FnOnce(io::Error) -> LayoutError {
    let path = path.to_owned();
    move |source| LayoutError { path, step, source }
}

/// Whether the cluster directory has a store, and therefore a site.
pub fn has_store(directory: &Path) -> bool {
    let directory = Directory::new(directory);
    directory.store().exists() || directory.joined().exists()
}

impl From<LayoutError> for Failure {
    fn from(error: LayoutError) -> Self {
        Self::new(ErrorReason::StorageFailed, error.to_string())
    }
}

/// Exclusive access to the keys and certificates of a host, among threads and processes, until dropped.
#[derive(Debug)]
pub(crate) struct KeysLock {
    pub(crate) files: KeyDirectory,
    _directory: File,
}

/// A host's cluster directory.
#[derive(Clone, Debug)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    pub(crate) fn new(path: &Path) -> Self {
        Self(path.to_owned())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn store(&self) -> PathBuf {
        self.0.join("store").join("cluster.redb")
    }

    pub(crate) fn tls(&self) -> PathBuf {
        self.0.join("tls")
    }

    /// Takes the exclusive lock for writing keys and certificates or moving their directory. Blocks until it is free.
    pub(crate) fn lock_keys(&self) -> Result<KeysLock, LayoutError> {
        // Lock the parent directory, because `tls` gets renamed. Unlike a lock file, this needs no space on a full
        // disk.
        let directory = File::open(&self.0).map_err(failed(&self.0, "open it"))?;
        directory.lock().map_err(failed(&self.0, "lock it"))?;
        Ok(KeysLock { files: KeyDirectory::new(self.tls()), _directory: directory })
    }

    /// The staging directory in which a join collects its files.
    pub(crate) fn joining(&self) -> Staging {
        Staging(self.0.join("joining"))
    }

    fn joined(&self) -> PathBuf {
        self.0.join("joined")
    }

    /// Everything that ties the host to a cluster, in an order in which a reset may be interrupted.
    pub(crate) fn membership(&self) -> impl Iterator<Item = PathBuf> {
        [self.joining().0, self.joined()].into_iter().chain(PARTS.map(|part| self.0.join(part)))
    }

    /// Creates the directories, and completes a committed switch that was interrupted.
    pub(crate) fn prepare(&self) -> Result<(), LayoutError> {
        create_dir(&self.0)?;
        self.finish()?;
        create_dir(&self.0.join("store"))
    }

    /// Commits the staged files and moves them into place. The previous ones are kept under a name with the old
    /// cluster's ID and the time. After an error, [`Directory::prepare`] completes the switch.
    pub(crate) fn switch(&self, old: ClusterId, now: WallTime) -> Result<(), LayoutError> {
        let Staging(staged) = self.joining();
        let joined = self.joined();
        write(&staged.join("aside"), format!("old-{old}-{}", now.0).as_bytes(), 0o600)?;
        sync(&staged)?;
        fs::rename(&staged, &joined)
            .map_err(failed(&staged, "commit the switch to the new cluster"))?;
        sync(&self.0)?;
        self.finish()
    }

    fn finish(&self) -> Result<(), LayoutError> {
        let joined = self.joined();
        if !joined.exists() {
            return Ok(());
        }
        let _keys = self.lock_keys()?;
        // Missing parts were moved before an interruption. If the interruption hit the final clean-up, the `aside` file
        // may be gone too, but is then no longer needed.
        let left: Vec<_> = PARTS.into_iter().filter(|part| joined.join(part).exists()).collect();
        let aside = joined.join("aside");
        let mark = match fs::read_to_string(&aside) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && left.is_empty() => {
                String::new()
            }
            mark => mark.map_err(failed(&aside, "read"))?,
        };
        for part in left {
            let (new, target) = (joined.join(part), self.0.join(part));
            if target.exists() {
                let kept = self.0.join(format!("{part}.{mark}"));
                fs::rename(&target, &kept).map_err(failed(&target, "move it aside"))?;
            }
            fs::rename(&new, &target).map_err(failed(&new, "move it into place"))?;
            sync(&self.0)?;
        }
        fs::remove_dir_all(&joined).map_err(failed(&joined, "remove"))?;
        sync(&self.0)
    }

    /// Renames the `tls` directory to `tls.old-<time>`. Used for keys that belong to no store.
    pub(crate) fn retire_keys(&self, now: WallTime) -> Result<(), LayoutError> {
        let _keys = self.lock_keys()?;
        let tls = self.tls();
        let kept = self.0.join(format!("tls.old-{}", now.0));
        fs::rename(&tls, &kept).map_err(failed(&tls, "move it aside"))?;
        sync(&self.0)
    }

    /// Saves the text of a site that a join replaces.
    pub(crate) fn keep_site(
        &self,
        text: &str,
        old: ClusterId,
        now: WallTime,
    ) -> Result<PathBuf, LayoutError> {
        let path = self.0.join(format!("site.old-{old}-{}.yaml", now.0));
        write(&path, text.as_bytes(), 0o640)?;
        sync(&self.0)?;
        Ok(path)
    }
}

/// The staging directory of a join, whose files are not in effect yet.
#[derive(Clone, Debug)]
pub(crate) struct Staging(PathBuf);

impl Staging {
    /// Creates the staging directory. Keeps only the key from an interrupted join, so that a member that has already
    /// admitted this host recognises it.
    pub(crate) fn open(&self) -> Result<(), LayoutError> {
        create_dir(&self.0)?;
        let tls = self.tls();
        create_dir(&tls)?;
        let left = fs::read_dir(&tls).map_err(failed(&tls, "look into it"))?;
        for file in left.flatten().filter(|file| file.file_name() != KEY) {
            let path = file.path();
            fs::remove_file(&path).map_err(failed(&path, "remove"))?;
        }
        Ok(())
    }

    pub(crate) fn tls(&self) -> PathBuf {
        self.0.join("tls")
    }

    /// Returns the path for a new store, after removing an unfinished one.
    pub(crate) fn fresh_store(&self) -> Result<PathBuf, LayoutError> {
        let directory = self.0.join("store");
        if directory.exists() {
            fs::remove_dir_all(&directory).map_err(failed(&directory, "remove"))?;
        }
        create_dir(&directory)?;
        Ok(directory.join("cluster.redb"))
    }

    /// Syncs the directory entries to disk. The file contents are already synced.
    pub(crate) fn sync(&self) -> Result<(), LayoutError> {
        sync(&self.0.join("store"))?;
        sync(&self.tls())?;
        sync(&self.0)
    }

    /// Removes the staging directory.
    pub(crate) fn discard(&self) {
        // Leftovers are not in effect. The next join reuses them or fails with their path.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Writes a file with permissions `mode` and syncs it to disk.
pub(crate) fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), LayoutError> {
    let mut options = OpenOptions::new();
    let written = options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(path)
        .and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()));
    written.map_err(failed(path, "write"))
}

fn create_dir(path: &Path) -> Result<(), LayoutError> {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(DIRECTORY_MODE).create(path).map_err(failed(path, "make it"))
}

fn sync(path: &Path) -> Result<(), LayoutError> {
    File::open(path)
        .and_then(|directory| directory.sync_all())
        .map_err(failed(path, "sync it to disk"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: ClusterId = ClusterId([0xab; 16]);
    const NOW: WallTime = WallTime(7);

    fn staged() -> (tempfile::TempDir, Directory) {
        let temporary = tempfile::tempdir().unwrap();
        let directory = Directory::new(temporary.path());
        directory.prepare().unwrap();
        create_dir(&directory.tls()).unwrap();
        write(&directory.store(), b"old store", 0o600).unwrap();
        write(&directory.tls().join("key"), b"old key", 0o600).unwrap();
        let staging = directory.joining();
        staging.open().unwrap();
        write(&staging.fresh_store().unwrap(), b"new store", 0o600).unwrap();
        write(&staging.tls().join("key"), b"new key", 0o600).unwrap();
        (temporary, directory)
    }

    fn contents(directory: &Directory) -> (String, String) {
        let read = |path: PathBuf| fs::read_to_string(path).unwrap();
        (read(directory.store()), read(directory.tls().join("key")))
    }

    #[test]
    fn staged_files_do_not_replace_the_current_ones() {
        let (_temporary, directory) = staged();

        directory.prepare().unwrap();

        assert_eq!(contents(&directory), ("old store".into(), "old key".into()));
    }

    #[test]
    fn cluster_switch_installs_new_files_and_keeps_old_ones() {
        let (_temporary, directory) = staged();

        directory.switch(OLD, NOW).unwrap();

        assert_eq!(contents(&directory), ("new store".into(), "new key".into()));
        let kept = directory.path().join(format!("store.old-{OLD}-7/cluster.redb"));
        assert_eq!(fs::read_to_string(kept).unwrap(), "old store");
        assert!(!directory.joined().exists());
    }

    #[test]
    fn interrupted_cluster_switch_completes_at_next_start() {
        // `made` counts the moves before the interruption: old store aside, new store into place, then the same for the
        // keys. At 5, the `aside` file was removed as well.
        for made in 0..=5 {
            let (_temporary, directory) = staged();
            let Staging(joining) = directory.joining();
            write(&joining.join("aside"), b"old-x-7", 0o600).unwrap();
            fs::rename(&joining, directory.joined()).unwrap();
            let root = directory.path();
            let moves = PARTS.iter().flat_map(|part| {
                let target = root.join(part);
                let aside = (target.clone(), root.join(format!("{part}.old-x-7")));
                [aside, (root.join("joined").join(part), target)]
            });
            for (from, to) in moves.take(made) {
                fs::rename(from, to).unwrap();
            }
            if made == 5 {
                fs::remove_file(directory.joined().join("aside")).unwrap();
            }

            directory.prepare().unwrap();

            assert_eq!(contents(&directory), ("new store".into(), "new key".into()), "{made}");
            let kept = root.join("store.old-x-7/cluster.redb");
            assert_eq!(fs::read_to_string(kept).unwrap(), "old store", "{made}");
            assert!(!directory.joined().exists(), "{made}");
        }
    }

    #[test]
    fn directories_are_accessible_only_to_the_owner() {
        use std::os::unix::fs::PermissionsExt as _;
        let (_temporary, directory) = staged();

        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;

        assert_eq!(mode(&directory.tls()), 0o700);
        assert_eq!(mode(directory.store().parent().unwrap()), 0o700);
    }
}
