//! Writes the support bundle's tar.gz file.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use atomic_file::{Draft, Mode};
use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};
use time::OffsetDateTime;

use super::redact;
use crate::failure::Failure;

/// Owner-only file mode, because the bundle contains addresses and logs.
const MODE: u32 = 0o600;

/// An archive with one folder in it.
pub(super) struct Archive<W: Write> {
    tar: Builder<GzEncoder<W>>,
    folder: PathBuf,
    time: OffsetDateTime,
}

impl<W: Write> Archive<W> {
    pub(super) fn new(writer: W, folder: &str, time: OffsetDateTime) -> Self {
        let tar = Builder::new(GzEncoder::new(writer, Compression::default()));
        Self { tar, folder: folder.into(), time }
    }

    /// Redacts `text` and adds it as a file. This is the only way to add one, so nothing bypasses redaction. Returns
    /// the number of secrets removed.
    pub(super) fn add(&mut self, name: &str, text: &str) -> io::Result<usize> {
        let redacted = redact::secrets(text);
        let mut header = Header::new_gnu();
        header.set_size(redacted.text.len() as u64);
        header.set_mode(MODE);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.time.unix_timestamp().unsigned_abs());
        self.tar.append_data(&mut header, self.folder.join(name), redacted.text.as_bytes())?;
        Ok(redacted.count)
    }

    pub(super) fn finish(self) -> io::Result<()> {
        self.tar.into_inner()?.finish()?.flush()
    }
}

/// An output file that is renamed to its final path only when complete.
pub(super) struct Destination {
    draft: Draft,
    path: PathBuf,
}

impl Destination {
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let path = path.to_owned();
        if path.symlink_metadata().is_ok() {
            return Err(Failure::NameTaken { path });
        }
        let partial = path.with_added_extension(format!("partial-{}", std::process::id()));
        match Draft::create(&partial, Mode::Masked(MODE)) {
            Ok(draft) => Ok(Self { draft, path }),
            Err(source) => Err(Failure::Write { path, source }),
        }
    }

    pub(super) const fn file(&self) -> &File {
        self.draft.file()
    }

    /// Syncs and renames the file, and returns its length.
    pub(super) fn finish(self) -> io::Result<u64> {
        self.file().sync_all()?;
        let len = self.file().metadata()?.len();
        self.draft.rename(&self.path)?;
        Ok(len)
    }
}
