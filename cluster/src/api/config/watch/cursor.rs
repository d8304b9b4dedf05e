//! Tracks the position of a watch and produces its next events.
//!
//! A cursor holds no reference to the state. Each batch is read from the newest state, so a consumer that stops reading
//! does not keep an old site in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bridge_model::replicated::{ClusterId, Etag, HistoryTruncated, Object, Record, Replicated};
use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::{Name, Revision};
use prost::Message as _;
use proto::{resource, v1};

/// Maximum number of events prepared ahead of the consumer.
const BATCH_EVENTS: usize = 128;
/// Encoded size at which a batch of events is full.
const BATCH_BYTES: usize = 32 << 10;

#[derive(Debug)]
pub(super) struct Cursor {
    /// The kinds of object to watch. Empty means all.
    kinds: BTreeSet<Kind>,
    /// The owner whose objects to watch. `None` means all objects.
    owner: Option<Name>,
    cluster: ClusterId,
    position: Position,
}

#[derive(Debug)]
enum Position {
    /// Listing the objects as they were at `revision`.
    Listing { revision: Revision, after: Option<ObjectRef> },
    /// Following the history: `sent` changes of the first record at or after revision `next` have been sent.
    Following { next: Revision, sent: usize },
}

#[derive(Debug, Default)]
struct Batch {
    events: Vec<v1::WatchEvent>,
    bytes: usize,
}

impl Batch {
    fn push(&mut self, event: v1::WatchEvent) {
        self.bytes += event.encoded_len();
        self.events.push(event);
    }

    const fn is_full(&self) -> bool {
        self.events.len() >= BATCH_EVENTS || self.bytes >= BATCH_BYTES
    }
}

impl Cursor {
    /// Starts at revision `start`, or with a full listing if `start` is 0.
    pub(super) fn new(
        state: &Replicated,
        start: Revision,
        kinds: BTreeSet<Kind>,
    ) -> Result<Self, HistoryTruncated> {
        let position = if start.0 == 0 {
            Position::Listing { revision: state.revision, after: None }
        } else {
            state.history.since(start)?;
            Position::Following { next: start, sent: 0 }
        };
        Ok(Self { kinds, owner: None, cluster: state.cluster, position })
    }

    /// Limits the events to the objects of one owner, if one is given.
    pub(super) fn of_owner(self, owner: Option<Name>) -> Self {
        Self { owner, ..self }
    }

    /// The newest completely sent revision. Valid once [`Self::advance`] returns no more events.
    pub(super) const fn revision(&self) -> Revision {
        match self.position {
            Position::Listing { revision, .. } => revision,
            Position::Following { next, .. } => Revision(next.0.saturating_sub(1)),
        }
    }

    /// Whether the cursor is at a revision boundary, with no listing or revision partly sent.
    pub(super) const fn is_between_revisions(&self) -> bool {
        matches!(self.position, Position::Following { sent: 0, .. })
    }

    /// Returns the next events, or none if the consumer is up to date.
    ///
    /// # Errors
    /// Fails if a listing in progress cannot be completed. Restarting it is not safe, because consumers could not
    /// distinguish a new listing from the rest of the old one.
    pub(super) fn advance(
        &mut self,
        state: &Replicated,
    ) -> Result<Vec<v1::WatchEvent>, HistoryTruncated> {
        // Revision numbers restart when this host joins another cluster.
        let since = |revision| {
            let other_cluster = HistoryTruncated { oldest: state.history.oldest() };
            (state.cluster == self.cluster).then_some(()).ok_or(other_cluster)?;
            state.history.since(revision)
        };
        let mut batch = Batch::default();
        match &self.position {
            Position::Listing { revision, after } => match since(successor(*revision)) {
                Ok(later) => {
                    self.position = self.list(state, *revision, after.as_ref(), &later, &mut batch);
                }
                Err(forgotten) if after.is_some() => return Err(forgotten),
                Err(_) => self.restart_listing(state, &mut batch),
            },
            Position::Following { next, sent } => match since(*next) {
                Ok(records) => {
                    let caught_up = successor(state.revision).max(*next);
                    let stop = self.follow(&records, *sent, &mut batch);
                    self.position =
                        stop.unwrap_or(Position::Following { next: caught_up, sent: 0 });
                }
                Err(_) => self.restart_listing(state, &mut batch),
            },
        }
        Ok(batch.events)
    }

    fn restart_listing(&mut self, state: &Replicated, batch: &mut Batch) {
        self.cluster = state.cluster;
        self.position = self.list(state, state.revision, None, &[], batch);
    }

    fn wants(&self, object: &ObjectRef) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&object.kind)
    }

    /// Returns the object if it has the watched owner.
    fn owned<'a>(&self, object: Option<&'a Object>) -> Option<&'a Object> {
        object.filter(|object| self.owner.is_none() || object.owner() == self.owner.as_ref())
    }

    /// Adds the changes of `records`, skipping the first `sent`. Returns the position to resume from if the batch fills
    /// up.
    fn follow(&self, records: &[Arc<Record>], sent: usize, batch: &mut Batch) -> Option<Position> {
        let mut skipped = sent;
        for record in records {
            let first = std::mem::take(&mut skipped);
            let changes = (first..).zip(record.objects.iter_from(first));
            for (index, change) in changes.filter(|(_, change)| self.wants(&change.object)) {
                let after = self.owned(change.after.as_ref());
                if after.is_none() && self.owned(change.before.as_ref()).is_none() {
                    continue;
                }
                if batch.is_full() {
                    return Some(Position::Following { next: record.revision, sent: index });
                }
                let resource = after.map_or_else(
                    || v1::Resource { name: change.object.to_string(), ..Default::default() },
                    |object| tagged(object, record.revision),
                );
                let removed = after.is_none();
                let resource = Some(resource);
                batch.push(v1::WatchEvent { resource, removed, ..event(record.revision) });
            }
        }
        None
    }

    /// Adds the objects that sort after `after`, as they were at `revision`. `later` holds the records since then.
    fn list(
        &self,
        state: &Replicated,
        revision: Revision,
        after: Option<&ObjectRef>,
        later: &[Arc<Record>],
        batch: &mut Batch,
    ) -> Position {
        let resync = v1::WatchEvent { resync: true, ..event(revision) };
        let mut after = after.cloned();
        loop {
            let versions = self.versions(state, after.as_ref(), later);
            if versions.is_empty() {
                batch.push(resync);
                return Position::Following { next: successor(revision), sent: 0 };
            }
            for (name, version) in versions {
                if batch.is_full() {
                    return Position::Listing { revision, after };
                }
                let resource = match version {
                    Version::Current(changed) => {
                        let object = state.topology.object(&name);
                        self.owned(object.as_ref()).map(|object| tagged(object, changed))
                    }
                    // The object has changed since the listed revision, so any etag for this version is stale.
                    Version::Replaced(object) => {
                        self.owned(object.as_deref()).map(|object| tagged(object, revision))
                    }
                };
                if resource.is_some() {
                    batch.push(v1::WatchEvent { resource, ..resync.clone() });
                }
                after = Some(name);
            }
        }
    }

    /// Returns the next objects after `after` that exist now or were changed by the `later` records.
    fn versions(
        &self,
        state: &Replicated,
        after: Option<&ObjectRef>,
        later: &[Arc<Record>],
    ) -> BTreeMap<ObjectRef, Version> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let stamps = state.stamps.range(range).filter(|(name, _)| self.wants(name));
        let current = stamps.map(|(name, stamp)| (name.clone(), Version::Current(stamp.changed)));
        let mut versions: BTreeMap<_, _> = current.take(BATCH_EVENTS).collect();
        // Go from newest to oldest, so that the oldest record's `before` value wins.
        for record in later.iter().rev() {
            let changes = record.objects.after(after);
            for change in changes.filter(|change| self.wants(&change.object)).take(BATCH_EVENTS) {
                versions.insert(change.object, Version::Replaced(change.before.map(Box::new)));
                if versions.len() > BATCH_EVENTS {
                    versions.pop_last();
                }
            }
        }
        versions
    }
}

/// The source of an object's value at the revision of a listing.
enum Version {
    /// The value is in the current site, unchanged since the given revision.
    Current(Revision),
    /// The object has changed since, so its old value comes from the history. `None` if the object did not exist yet.
    Replaced(Option<Box<Object>>),
}

fn tagged(object: &Object, changed: Revision) -> v1::Resource {
    v1::Resource { etag: resource::etag_text(Etag(changed)), ..object.into() }
}

const fn successor(revision: Revision) -> Revision {
    Revision(revision.0.saturating_add(1))
}

pub(super) fn event(revision: Revision) -> v1::WatchEvent {
    v1::WatchEvent { revision: revision.0, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::{Action, Author, History};
    use bridge_model::topology::{Bridge, Topology};
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::api::Backend as _;
    use crate::api::testing::{FakeMember, name};

    type Mirror = BTreeMap<String, Option<v1::resource::Spec>>;

    /// Replaces the site with a random one. Any two such sites share about half of their bridges.
    fn shuffle(member: &FakeMember, random: &mut StdRng) {
        let mut site = Topology::default();
        for at in 0..4 * BATCH_EVENTS {
            if random.random() {
                let bridge = Bridge::new(name(&format!("b{at}")));
                site.put(Object::Bridge(Bridge { transparent: random.random(), ..bridge }));
            }
        }
        member.command(Action::Restore(Box::new(site)), Author::default(), None);
    }

    fn mirror_of(state: &Replicated) -> Mirror {
        let resources = resource::resources(&state.topology, Kind::Bridge).into_iter();
        resources.map(|resource| (resource.name, resource.spec)).collect()
    }

    #[test]
    fn listing_is_a_consistent_snapshot_followed_by_concurrent_changes() {
        for seed in 0..8 {
            let (member, mut random) = (FakeMember::new(), StdRng::seed_from_u64(seed));
            shuffle(&member, &mut random);
            let first = member.state();
            let mut cursor = Cursor::new(&first, Revision(0), BTreeSet::new()).unwrap();
            let (mut mirror, mut listed) = (Mirror::new(), None);
            for round in 0.. {
                if round < 4 {
                    shuffle(&member, &mut random);
                }
                let batch = cursor.advance(&member.state()).unwrap();
                if batch.is_empty() {
                    break;
                }
                for event in batch {
                    match event.resource {
                        None => listed = Some(mirror.clone()),
                        Some(gone) if event.removed => assert!(mirror.remove(&gone.name).is_some()),
                        Some(resource) => _ = mirror.insert(resource.name, resource.spec),
                    }
                }
            }
            assert_eq!(listed, Some(mirror_of(&first)), "seed {seed}");
            assert_eq!(mirror, mirror_of(&member.state()), "seed {seed}");
        }
    }

    #[test]
    fn listing_fails_if_its_revision_is_compacted_midway() {
        let (member, mut random) = (FakeMember::new(), StdRng::seed_from_u64(1));
        shuffle(&member, &mut random);
        let mut cursor = Cursor::new(&member.state(), Revision(0), BTreeSet::new()).unwrap();
        assert_eq!(cursor.advance(&member.state()).unwrap().len(), BATCH_EVENTS);

        shuffle(&member, &mut random);
        member.replace(|state| state.history = History::new([], state.revision));

        let oldest = member.state().revision;
        assert_eq!(cursor.advance(&member.state()), Err(HistoryTruncated { oldest }));
    }
}
