//! Backs up a site file with manual edits, comments or the last copy of a site before the daemon overwrites it.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use bridge_model::preflight::truncation::{self, Truncation};
use bridge_model::types::Revision;

use super::{Fingerprint, HEADING, ReadError, SiteStore, WriteError, durable};

impl SiteStore {
    /// Returns the backup path that writing `replacement` would create, or `None` if nothing would be lost.
    pub fn planned_backup(&self, replacement: &str) -> Option<PathBuf> {
        self.content_to_keep(replacement).map(|content| self.backup_path(&content))
    }

    /// Returns the backup path that overwriting the site file with generated text would create. Reads the file only if
    /// it has changed.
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

    pub(super) fn back_up(&self, revision: Revision, replacement: &str) -> Result<(), WriteError> {
        // Revision 0 is the empty site of a new cluster, whose history cannot bring the file's site back.
        let last_copy = || (revision == Revision(0)).then(|| fs::read(&self.site).ok()).flatten();
        let Some(content) = self.content_to_keep(replacement).or_else(last_copy) else {
            return Ok(());
        };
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
            // A file that is not Unicode, such as one in a legacy code page, was never loaded.
            Err(ReadError::NotText { .. }) => return fs::read(&self.site).ok(),
            _ => return None,
        };
        let kept: BTreeSet<&str> = user_comments(replacement).collect();
        let is_lost = match self.record_of(Fingerprint::of(&text)) {
            None => Truncation::of(&text) != Some(Truncation::Empty),
            // No backup is needed when one applied document replaces another, since their author has both. Otherwise a
            // generator that adds timestamp comments would fill the disk with backups.
            Some(note) if note.is_ours && !kept.is_empty() => false,
            Some(_) => user_comments(&text).any(|comment| !kept.contains(comment)),
        };
        is_lost.then(|| fs::read(&self.site).ok()).flatten()
    }

    /// Returns the first of `FILE.bak.1`, `FILE.bak.2`, ... that is free or already has this content.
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

pub(super) fn user_comments(text: &str) -> impl Iterator<Item = &str> {
    let is_ours = |comment| truncation::is_marker_comment(comment) || comment.starts_with(HEADING);
    truncation::comments(text).filter(move |comment| !is_ours(comment))
}
