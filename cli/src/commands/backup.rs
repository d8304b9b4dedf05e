//! Saves an export or a snapshot, without letting a host that has lost its site destroy the backup of that site.

use std::fs;
use std::path::Path;

use atomic_file::Mode;
use bridge_model::topology::{Kind, Topology};
use bridge_model::{site, text};
use proto::limits::SNAPSHOT_BYTES;
use proto::replicated::decode_state;

use crate::failure::Failure;

/// Length of the SHA-256 digest at the end of a snapshot file.
pub(super) const DIGEST_BYTES: usize = 32;

/// How much of a site a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Nothing,
    /// Only hosts and fail-over timers, as while a cluster is being formed.
    Outline,
    /// More than that, or something that this release cannot read.
    Site,
}

impl Content {
    fn of_site(site: &Topology) -> Self {
        let of_kind = |kind| match kind {
            Kind::Host | Kind::Failover => Self::Outline,
            _ => Self::Site,
        };
        site.objects().map(|object| of_kind(object.kind)).max().unwrap_or(Self::Nothing)
    }

    fn of_document(document: &str) -> Self {
        site::parse_objects("backup", document).map_or(Self::Site, |site| Self::of_site(&site))
    }

    fn of_snapshot(bytes: &[u8]) -> Option<Self> {
        let state = decode_state(bytes.get(..bytes.len().checked_sub(DIGEST_BYTES)?)?).ok()?;
        Some(Self::of_site(&state.topology))
    }

    fn of_bytes(bytes: &[u8]) -> Self {
        let of_text = || text::decode(bytes).map_or(Self::Site, |text| Self::of_document(&text));
        Self::of_snapshot(bytes).unwrap_or_else(of_text)
    }
}

/// An export or a snapshot, as its file holds it.
pub(super) struct Backup<'a> {
    bytes: &'a [u8],
    content: Content,
}

impl<'a> Backup<'a> {
    /// `bytes` is the export `document` in the chosen output format.
    pub(super) fn of_export(bytes: &'a [u8], document: &str) -> Self {
        Self { bytes, content: Content::of_document(document) }
    }

    pub(super) fn of_snapshot(bytes: &'a [u8]) -> Self {
        Self { bytes, content: Content::of_snapshot(bytes).unwrap_or(Content::Site) }
    }

    /// Replaces `path`. Without `allow_empty`, an empty site replaces no file that holds more.
    pub(super) fn save(&self, path: &Path, allow_empty: bool) -> Result<(), Failure> {
        if !allow_empty && self.would_destroy(path) {
            let has = match self.content {
                Content::Nothing => "is empty",
                Content::Outline | Content::Site => "has nothing but hosts and timers",
            };
            return Err(Failure::Site(format!(
                "the site on this member {has}, and {} holds more, so the file stays as it is\n  \
                 if the member has lost its site, join it to its cluster, or restore that file with \
                 `sluice apply --force -f FILE` or `sluice cluster restore FILE`\n  \
                 to replace the file anyway, add --allow-empty",
                path.display()
            )));
        }
        atomic_file::save(path, Mode::USUAL, self.bytes)
            .map_err(|source| Failure::Write { path: path.to_owned(), source })
    }

    fn would_destroy(&self, path: &Path) -> bool {
        // A pipe or a device holds nothing, and reading it could block.
        let old = fs::metadata(path).ok().filter(|old| old.is_file() && old.len() > 0);
        let Some(old) = old.filter(|_| self.content < Content::Site) else { return false };
        let holds_more = |old: Vec<u8>| old != self.bytes && Content::of_bytes(&old) > self.content;
        old.len() > SNAPSHOT_BYTES as u64 || fs::read(path).map_or(true, holds_more)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bridge_model::preflight::truncation::export;
    use bridge_model::replicated::Replicated;
    use proto::replicated::encode_state;

    use super::*;

    /// Sites, each with more than the one before.
    const SITES: [&str; 3] =
        ["{}", "hosts: [{name: a}]\nfailover: {multiplier: 10}", "bridges: [{name: web}]"];

    /// The export and the snapshot of a site.
    fn files(text: &str) -> (String, Vec<u8>) {
        let topology = Arc::new(site::parse("site", text).unwrap());
        let document = export(&topology);
        let state = encode_state(&Replicated { topology, ..Replicated::default() });
        (document, [state, vec![7; DIGEST_BYTES]].concat())
    }

    fn replaces(new: &Backup<'_>, old: &[u8], allow_empty: bool) -> bool {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), old).unwrap();
        let is_saved = new.save(file.path(), allow_empty).is_ok();
        assert_eq!(fs::read(file.path()).unwrap(), if is_saved { new.bytes } else { old });
        is_saved
    }

    #[test]
    fn empty_site_replaces_a_file_that_holds_more_only_on_request() {
        for (new_at, (document, snapshot)) in SITES.map(files).iter().enumerate() {
            let export = Backup::of_export(document.as_bytes(), document);
            for new in [export, Backup::of_snapshot(snapshot)] {
                for (old_at, (document, snapshot)) in SITES.map(files).iter().enumerate() {
                    for old in [document.as_bytes(), snapshot] {
                        assert_eq!(replaces(&new, old, false), new_at >= old_at, "{document}");
                        assert!(replaces(&new, old, true));
                    }
                }
                assert!(replaces(&new, b"", false));
                for unreadable in [&b"keyOfALaterRelease: [x]"[..], b"\xff\x00\xfe"] {
                    assert_eq!(replaces(&new, unreadable, false), new_at == 2);
                }
            }
        }
    }
}
