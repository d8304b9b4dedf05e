//! Discards the second copy of a message that was sent to a cluster address and over the underlay.

use std::collections::VecDeque;

use bridge_model::key::TAG_LEN;

use super::Path;

/// Maximum number of messages that wait for their second copy.
const MAX_UNPAIRED: usize = 4096;

/// Duplicate filter for switchover messages. They have no sequence number, and equal frames give equal messages, so
/// copies are paired across the two paths, and a repeat on the same path counts as new.
#[derive(Debug, Default)]
pub struct Duplicates {
    cluster: VecDeque<[u8; TAG_LEN]>,
    underlay: VecDeque<[u8; TAG_LEN]>,
}

impl Duplicates {
    /// Whether an authentic message is the first copy.
    pub fn is_first(&mut self, path: Path, sealed: &[u8]) -> bool {
        let Some(tag) = sealed.last_chunk() else { return false };
        let (same, other) = match path {
            Path::Cluster(_) => (&mut self.cluster, &mut self.underlay),
            Path::Underlay => (&mut self.underlay, &mut self.cluster),
        };
        if let Some(first) = other.iter().rposition(|unpaired| unpaired == tag) {
            other.remove(first);
            return false;
        }
        if same.len() == MAX_UNPAIRED {
            same.pop_front();
        }
        same.push_back(*tag);
        true
    }
}
