//! Deduplicates requests, so a retry after a lost response is not applied twice, whichever member or leader receives
//! it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::blocks::BlockQueue;
use super::{RequestId, WallTime};
use crate::fnv;
use crate::types::Revision;

/// Time for which an answered request is kept to detect retries, in milliseconds.
const RETENTION_MS: u64 = 24 * 60 * 60 * 1000;
/// Maximum number of remembered requests.
const MAX_REQUESTS: usize = 100_000;
/// Number of index shards. A change copies at most one.
const SHARDS: usize = 256;

/// A request that was answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnsweredRequest {
    pub request: RequestId,
    /// The time of the response.
    pub at: WallTime,
    /// The revision of the site after the request.
    pub revision: Revision,
    pub outcome: Outcome,
}

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request created the revision.
    Changed,
    /// There was nothing to change.
    Unchanged,
    /// The request was refused. A delayed duplicate must not be applied later.
    Refused,
}

impl AnsweredRequest {
    fn is_expired(&self, now: WallTime) -> bool {
        self.at.0.saturating_add(RETENTION_MS) <= now.0
    }
}

/// One shard of the index.
type Shard = Arc<BTreeMap<String, Arc<AnsweredRequest>>>;

/// Requests that were answered in the last 24 hours, at most 100,000 of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// The answered requests, oldest first.
    queue: BlockQueue<Arc<AnsweredRequest>>,
    /// The index by ID: [`SHARDS`] shards, or none while there are no requests.
    by_id: Vec<Shard>,
}

/// The shard that holds an ID (FNV-1a, folded).
fn shard(id: &str) -> usize {
    fnv::hash32(id.bytes()).to_be_bytes().into_iter().map(usize::from).sum::<usize>() % SHARDS
}

impl Requests {
    /// Builds the set from answered requests, oldest first.
    pub fn new(given: impl IntoIterator<Item = AnsweredRequest>) -> Self {
        let mut requests = Self::default();
        given.into_iter().for_each(|remembered| requests.add(remembered));
        requests
    }

    /// All remembered requests, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &AnsweredRequest> {
        self.queue.iter().map(|remembered| &**remembered)
    }

    /// The request with this ID, unless it has expired.
    pub fn find(&self, id: &str, now: WallTime) -> Option<&AnsweredRequest> {
        let remembered = self.by_id.get(shard(id))?.get(id)?;
        (!remembered.is_expired(now)).then_some(&**remembered)
    }

    /// Adds a new request, and evicts those that are expired or over the limit.
    pub(super) fn remember(&mut self, remembered: AnsweredRequest) {
        let now = remembered.at;
        while self.queue.first().is_some_and(|first| first.is_expired(now))
            || self.queue.len() >= MAX_REQUESTS
        {
            self.evict_oldest();
        }
        self.add(remembered);
    }

    fn add(&mut self, remembered: AnsweredRequest) {
        let remembered = Arc::new(remembered);
        let id = remembered.request.id.clone();
        self.by_id.resize(SHARDS, Shard::default());
        Arc::make_mut(&mut self.by_id[shard(&id)]).insert(id, Arc::clone(&remembered));
        self.queue.push(remembered);
    }

    fn evict_oldest(&mut self) {
        let Some(first) = self.queue.pop_front() else { return };
        let id = &first.request.id;
        if let Some(shard) = self.by_id.get_mut(shard(id))
            // Remove the index entry only if it is this request: a later request may have reused the ID.
            && shard.get(id).is_some_and(|found| Arc::ptr_eq(found, &first))
        {
            Arc::make_mut(shard).remove(id);
        }
        if self.queue.len() == 0 {
            self.by_id.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remembered(id: u64, at: u64) -> AnsweredRequest {
        AnsweredRequest {
            request: RequestId { id: format!("r{id}"), digest: id },
            at: WallTime(at),
            revision: Revision(id),
            outcome: Outcome::Changed,
        }
    }

    #[test]
    fn oldest_requests_are_evicted_at_capacity() {
        let mut requests = Requests::default();
        for id in 0..MAX_REQUESTS as u64 + 10 {
            requests.remember(remembered(id, 5));
        }
        assert_eq!(requests.iter().count(), MAX_REQUESTS);
        for id in 0..10 {
            assert_eq!(requests.find(&format!("r{id}"), WallTime(5)), None);
        }
        for id in [10, 11, 5000, MAX_REQUESTS as u64 + 9] {
            let found = requests.find(&format!("r{id}"), WallTime(5));
            assert_eq!(found, Some(&remembered(id, 5)));
        }
        assert_eq!(requests, Requests::new(requests.iter().cloned()));
    }

    #[test]
    fn request_id_is_reusable_after_a_day() {
        let mut requests = Requests::default();
        requests.remember(remembered(1, 1000));
        assert!(requests.find("r1", WallTime(999 + RETENTION_MS)).is_some());
        assert_eq!(requests.find("r1", WallTime(1000 + RETENTION_MS)), None);
        let again = remembered(1, 1000 + RETENTION_MS);
        requests.remember(again.clone());
        assert_eq!(requests.iter().collect::<Vec<_>>(), [&again]);
        assert_eq!(requests.find("r1", again.at), Some(&again));
        assert_eq!(requests, Requests::new([again]));
    }
}
