//! Reassembles a snapshot from its chunks, so that it can be checked before openraft installs it.

use openraft::raft::InstallSnapshotRequest;

use crate::types::TypeConfig;

/// A partly received snapshot.
#[derive(Debug, Default)]
pub(super) struct IncomingSnapshot {
    id: String,
    data: Vec<u8>,
}

impl IncomingSnapshot {
    /// Adds a chunk, or returns false if it would leave a gap. Refusing gaps bounds memory by the
    /// bytes received, not by the offset that the sender claims.
    pub(super) fn add_chunk(&mut self, chunk: &InstallSnapshotRequest<TypeConfig>) -> bool {
        if self.id != chunk.meta.snapshot_id {
            *self = Self { id: chunk.meta.snapshot_id.clone(), data: Vec::new() };
        }
        let start = usize::try_from(chunk.offset).unwrap_or(usize::MAX);
        if start > self.data.len() {
            return false;
        }
        let end = start + chunk.data.len();
        if end > self.data.len() || chunk.done {
            self.data.resize(end, 0);
        }
        self.data[start..end].copy_from_slice(&chunk.data);
        true
    }

    /// Removes and returns the bytes received so far.
    pub(super) fn take_data(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.data)
    }
}

#[cfg(test)]
mod tests {
    use openraft::SnapshotMeta;

    use super::*;
    use crate::types::convert::Vote;

    #[test]
    fn chunks_may_repeat_but_not_leave_a_gap() {
        let mut incoming = IncomingSnapshot::default();
        let mut add = |id: &str, offset, data: &[u8], done| {
            let meta = SnapshotMeta { snapshot_id: id.to_owned(), ..SnapshotMeta::default() };
            let (vote, data) = (Vote::default(), data.to_vec());
            incoming.add_chunk(&InstallSnapshotRequest { vote, meta, offset, data, done })
        };
        assert!(add("old", 0, b"xxxx", false));
        assert!(!add("new", 2, b"cd", false));
        assert!(add("new", 0, b"ab", false) && add("new", 2, b"cd", false));
        assert!(add("new", 0, b"ab", false));
        assert!(!add("new", 5, b"f", true));
        assert!(add("new", 4, b"e", true));
        assert_eq!(incoming.take_data(), b"abcde");
    }
}
