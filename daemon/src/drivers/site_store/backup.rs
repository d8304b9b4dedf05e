//! Keeps a site file that holds a person's work before the daemon overwrites it.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use bridge_model::preflight::truncation::{self, Truncation};

use super::{Fingerprint, HEADING, ReadError, SiteStore, WriteError, durable};

impl SiteStore {
    /// Where the site file would be kept if `replacement` took its place; `None` if nothing would be lost.
    pub fn planned_backup(&self, replacement: &str) -> Option<PathBuf> {
        self.content_to_keep(replacement).map(|content| self.backup_path(&content))
    }

    /// The same for an export. It reads the file only if that has changed.
    pub fn backup_for_export(&self) -> Option<PathBuf> {
        let stamp = self.stamp()?;
        let known = self.known.lock().backup.clone();
        if let Some((_, backup)) = known.filter(|(of, _)| *of == stamp) {
            return backup;
        }
        let backup = self.planned_backup("");
        self.known.lock().backup = Some((stamp, backup.clone()));
        backup
    }

    pub(super) fn back_up(&self, replacement: &str) -> Result<(), WriteError> {
        let Some(content) = self.content_to_keep(replacement) else { return Ok(()) };
        let path = self.backup_path(&content);
        if !path.exists() {
            durable::replace_like(&path, &self.site, &content)?;
            tracing::info!(backup = %path.display(), "the site file is backed up before it is rewritten");
        }
        Ok(())
    }

    /// The bytes of the site file, if replacing it loses comments or an edit that was never loaded.
    fn content_to_keep(&self, replacement: &str) -> Option<Vec<u8>> {
        let text = match self.read() {
            Ok(text) if text != replacement => text,
            // Saved in a legacy code page, for example, and so never loaded.
            Err(ReadError::NotText { .. }) => return fs::read(&self.site).ok(),
            _ => return None,
        };
        let kept: BTreeSet<&str> = personal_comments(replacement).collect();
        let is_lost = match self.note_of(Fingerprint::of(&text)) {
            None => Truncation::of(&text) != Some(Truncation::Empty),
            // One applied document follows another: their author has both, and a generator that
            // stamps each with the time must not fill the disk.
            Some(note) if note.is_ours && !kept.is_empty() => false,
            Some(_) => personal_comments(&text).any(|comment| !kept.contains(comment)),
        };
        is_lost.then(|| fs::read(&self.site).ok()).flatten()
    }

    /// The first of `FILE.bak.1`, `FILE.bak.2`, ... that is free or has this very content.
    fn backup_path(&self, content: &[u8]) -> PathBuf {
        let mut number = 1_u64;
        loop {
            let mut path = self.site.clone().into_os_string();
            path.push(format!(".bak.{number}"));
            let path = PathBuf::from(path);
            let is_free = fs::symlink_metadata(&path).is_err();
            if is_free || fs::read(&path).is_ok_and(|there| there == content) {
                return path;
            }
            number += 1;
        }
    }
}

pub(super) fn personal_comments(text: &str) -> impl Iterator<Item = &str> {
    let is_ours = |comment| truncation::is_marker_comment(comment) || comment.starts_with(HEADING);
    truncation::comments(text).filter(move |comment| !is_ours(comment))
}
