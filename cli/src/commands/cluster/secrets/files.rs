//! Writes a client's key, certificate and CA file, so that key and certificate stay a pair.
//!
//! Both are staged first, key before certificate, and then renamed in the same order. A staged certificate
//! without a staged key therefore means a crash between the renames, and the next run completes them.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use atomic_file::{Draft, Mode};
use proto::v1::IssueCertificateResponse;

use crate::failure::Failure;

/// The files of one client. Other runs for the same directory wait until this is dropped.
pub(super) struct ClientFiles {
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    pub(super) ca: PathBuf,
    directory: File,
}

impl ClientFiles {
    pub(super) fn lock(directory: &Path, name: &str) -> Result<Self, Failure> {
        let here = Path::new(".").join(directory);
        let locked = fs::create_dir_all(&here)
            .and_then(|()| File::open(&here))
            .and_then(|file| file.lock().map(|()| file));
        let files = Self {
            certificate: directory.join(format!("{name}.crt")),
            key: directory.join(format!("{name}.key")),
            ca: directory.join("ca.crt"),
            directory: locked.map_err(failed(directory))?,
        };
        if staged(&files.key).exists() {
            atomic_file::remove_leftover(&staged(&files.certificate))
                .map_err(failed(&files.certificate))?;
        } else if staged(&files.certificate).exists() {
            commit(&files.certificate)?;
        }
        Ok(files)
    }

    pub(super) fn write(&self, issued: &IssueCertificateResponse) -> Result<(), Failure> {
        stage(&self.ca, &issued.ca, 0o644)?;
        stage(&self.key, &issued.key, 0o600)?;
        stage(&self.certificate, &issued.certificate, 0o644)?;
        for path in [&self.ca, &self.key, &self.certificate] {
            commit(path)?;
            self.directory.sync_all().map_err(failed(path))?;
        }
        Ok(())
    }
}

fn staged(path: &Path) -> PathBuf {
    path.with_added_extension("staged")
}

fn stage(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let draft = Draft::write(&staged(path), Mode::Masked(mode), text.as_bytes());
    draft.map(Draft::keep).map_err(failed(path))
}

fn commit(path: &Path) -> Result<(), Failure> {
    fs::rename(staged(path), path).map_err(failed(path))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |source| Failure::Write { path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn issued(text: &str) -> IssueCertificateResponse {
        IssueCertificateResponse { certificate: text.into(), key: text.into(), ca: text.into() }
    }

    #[test]
    fn key_and_certificate_match_after_crash_at_any_step() {
        for (steps, expected) in [(1, "old"), (2, "old"), (3, "new")] {
            let directory = tempfile::tempdir().unwrap();
            let files = ClientFiles::lock(directory.path(), "robot").unwrap();
            files.write(&issued("old")).unwrap();
            stage(&files.key, "new", 0o600).unwrap();
            if steps >= 2 {
                stage(&files.certificate, "new", 0o644).unwrap();
            }
            if steps >= 3 {
                commit(&files.key).unwrap();
            }
            drop(files);

            let files = ClientFiles::lock(directory.path(), "robot").unwrap();

            let found = [&files.key, &files.certificate].map(|at| fs::read_to_string(at).unwrap());
            assert_eq!(found, [expected; 2], "after {steps} steps");
        }
    }

    #[test]
    fn replaced_key_file_is_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let files = ClientFiles::lock(directory.path(), "robot").unwrap();
        fs::write(&files.key, "old").unwrap();
        fs::set_permissions(&files.key, fs::Permissions::from_mode(0o644)).unwrap();

        files.write(&issued("new")).unwrap();

        assert_eq!(fs::metadata(&files.key).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
