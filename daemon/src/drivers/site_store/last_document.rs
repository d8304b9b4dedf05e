//! Stores the last applied document that had no end marker, in order to recognise a truncated copy of it.
//!
//! The file's first line holds the fingerprints of the latest such documents, newest first. The newest
//! document follows.

use std::fs;

use bridge_model::preflight::truncation::ends_with_marker;

use super::{Fingerprint, SiteStore, durable};

/// Number of earlier documents whose fingerprints are kept.
const FINGERPRINTS: usize = 64;

impl SiteStore {
    /// Returns the last applied document, to check `text` for truncation. Returns `None` if `text` was itself applied
    /// earlier, since reverting to a shorter document is deliberate.
    pub fn document_before(&self, text: &str) -> Option<String> {
        let content = fs::read_to_string(&self.last_document).ok()?;
        let (known, document) = content.split_once('\n')?;
        let wanted = hex(text);
        known.split(' ').all(|known| known != wanted).then(|| document.to_owned())
    }

    /// Records `text` as the last applied document. A failure is only logged, since this is just a heuristic.
    pub fn remember(&self, text: &str) {
        if ends_with_marker(text) {
            return;
        }
        let content = fs::read_to_string(&self.last_document).unwrap_or_default();
        let (known, document) = content.split_once('\n').unwrap_or_default();
        let text = text.trim_start_matches('\u{feff}');
        if document == text {
            return;
        }
        let newest = hex(text);
        let earlier = known.split_whitespace().filter(|known| *known != newest);
        let known: Vec<&str> =
            [newest.as_str()].into_iter().chain(earlier).take(FINGERPRINTS).collect();
        let content = format!("{}\n{text}", known.join(" "));
        if let Err(error) = durable::replace(&self.last_document, content.as_bytes()) {
            tracing::warn!(%error, "a truncated copy of this site file will not be recognised");
        }
    }
}

fn hex(text: &str) -> String {
    format!("{:016x}", Fingerprint::of(text).0)
}
