//! Keeps lists of this host's state within the message size that gRPC clients accept by default.

use prost::Message;
use proto::failure::BadField;
use proto::limits::ANSWER_BYTES;
use proto::{field, v1};

/// Size budget for the entries of one response. The remainder is for its other fields.
const ENTRIES_BYTES: usize = ANSWER_BYTES - (256 << 10);
/// Encoding overhead of an entry's protobuf tag and length.
const ENTRY_OVERHEAD_BYTES: usize = 6;

/// The page that a request asks for.
#[derive(Debug)]
pub(super) struct Page {
    /// Page size. `None` returns the whole list, for clients that do not page.
    len: Option<usize>,
    /// Name of the last entry of the previous page.
    after: String,
}

impl Page {
    pub(super) fn new(page_size: i32, page_token: &str) -> Result<Self, BadField> {
        let is_paged = page_size != 0 || !page_token.is_empty();
        let len = is_paged.then(|| field::page_len("page_size", page_size)).transpose()?;
        Ok(Self { len, after: page_token.to_owned() })
    }

    /// Trims `entries` to this page. Returns the next page's token, which is empty on the last page.
    pub(super) fn select<T: Message>(&self, entries: &mut Vec<T>, name: fn(&T) -> &str) -> String {
        let Some(len) = self.len else { return String::new() };
        entries.retain(|entry| name(entry) > self.after.as_str());
        entries.sort_by(|a, b| name(a).cmp(name(b)));
        let len = len.min(count_fitting(entries).max(1));
        let is_last = entries.len() <= len;
        entries.truncate(len);
        entries.last().filter(|_| !is_last).map_or_default(name).to_owned()
    }
}

/// Drops the least severe conditions from an oversized status, and adds a note about it.
pub(super) fn shorten(status: &mut v1::Status) {
    let listed = count_fitting(&status.conditions);
    let omitted = status.conditions.len() - listed;
    if omitted > 0 {
        status.conditions.truncate(listed);
        status.notes.push(format!(
            "{omitted} more conditions do not fit into this answer: `sluice describe KIND/NAME` shows those of one object"
        ));
    }
}

/// Returns how many leading entries fit into one response.
pub(super) fn count_fitting(entries: &[impl Message]) -> usize {
    let mut bytes = 0;
    let fits = |entry: &&_| {
        bytes += Message::encoded_len(*entry) + ENTRY_OVERHEAD_BYTES;
        bytes <= ENTRIES_BYTES
    };
    entries.iter().take_while(fits).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ten peers of 1 MiB each.
    fn peers() -> Vec<v1::Peer> {
        let bridges = vec!["b".repeat(1 << 20)];
        let peer = |at| v1::Peer {
            name: format!("p{at}"),
            bridges: bridges.clone(),
            ..Default::default()
        };
        (0..10).map(peer).collect()
    }

    fn page_lengths(page_size: i32) -> Vec<usize> {
        let (mut lengths, mut token) = (Vec::new(), String::new());
        loop {
            let mut entries = peers();
            token = Page::new(page_size, &token).unwrap().select(&mut entries, |peer| &peer.name);
            lengths.push(entries.len());
            if token.is_empty() {
                return lengths;
            }
        }
    }

    #[test]
    fn page_is_limited_by_count_and_bytes_and_size_zero_returns_all() {
        assert_eq!(page_lengths(2), [2; 5]);
        assert_eq!(page_lengths(100), [3, 3, 3, 1]);
        assert_eq!(page_lengths(0), [10]);
    }

    #[test]
    fn oversized_status_notes_the_number_of_omitted_conditions() {
        let condition = v1::Condition { message: "m".repeat(1 << 20), ..Default::default() };
        let mut status = v1::Status { conditions: vec![condition; 10], ..Default::default() };

        shorten(&mut status);

        assert!(status.encoded_len() <= ANSWER_BYTES);
        assert!(status.notes[0].starts_with("7 more conditions"), "{:?}", status.notes);
    }
}
