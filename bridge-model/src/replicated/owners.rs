//! The owners of objects: who gets a new object, and which changes need force.
//!
//! An object is *foreign* to an author if it has an owner, and the author acts as another owner or as none. An object
//! without an owner is foreign to no author, but only authors without an owner prune it and roll it back.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use super::{Author, Changes, Object, ObjectChange, Refusal, Replicated};
use crate::topology::{Kind, Metadata, ObjectRef, Topology};
use crate::types::{Name, Revision};

impl ObjectChange {
    /// The owners before and after the change, for each side on which the object exists.
    fn owners(&self) -> impl Iterator<Item = Option<&Name>> {
        self.before.iter().chain(&self.after).map(Object::owner)
    }

    /// Whether the object has this owner both before and after the change.
    pub fn is_of(&self, owner: Option<&Name>) -> bool {
        self.owners().all(|found| found == owner)
    }

    /// The bridge into which the change links a VLAN.
    fn linked_bridge(&self) -> Option<&Name> {
        fn bridge(side: Option<&Object>) -> Option<&Name> {
            let Object::VlanLink(link) = side?.bare() else { return None };
            Some(&link.bridge)
        }
        bridge(self.after.as_ref()).filter(|new| Some(*new) != bridge(self.before.as_ref()))
    }
}

impl Topology {
    /// Splits the site into the objects of `owner` and the rest.
    pub fn split(&self, owner: Option<&Name>) -> (Self, Self) {
        let (mut left, mut moved) = (self.clone(), Self::default());
        for (object, _) in self.owned().filter(|(_, found)| owner.is_none_or(|it| it == *found)) {
            left.take(object).and_then(|taken| moved.put(taken));
        }
        if owner.is_some() { (moved, left) } else { (left, moved) }
    }

    /// Whether the objects without an owner are the same in `other`.
    pub fn has_same_unowned(&self, other: &Self) -> bool {
        self.changes_to(other).iter().all(|change| change.owners().all(|owner| owner.is_some()))
    }
}

impl Author {
    /// Whether the author needs force for an object of this owner, and lacks it.
    fn is_barred_by(&self, owner: Option<&Name>) -> bool {
        !self.force && owner.is_some() && owner != self.owner()
    }

    /// Gives an owner to an object that is put into `site`, unless it names one.
    pub(super) fn assign_owner(&self, site: &Topology, object: Object) -> Object {
        if object.owner().is_some() || self.owner().is_none() && site.metadata.is_empty() {
            return object;
        }
        let name = object.reference();
        let current = site.owner_of(&name);
        let owner = match self.owner() {
            own if self.force => own,
            None => current,
            Some(_) if current.is_none() && site.bare_object(&name).is_some() => None,
            // For another owner's object this is a takeover, which `check_owners` refuses.
            own => own,
        };
        let (object, metadata) = object.into_parts();
        object.with_metadata(Metadata { owner: owner.cloned(), ..metadata })
    }

    /// The changes that put the objects of `document` into `site`, and remove the author's other objects.
    pub(super) fn replace(&self, site: &Topology, document: &Topology) -> Vec<ObjectChange> {
        if self.owner().is_none() && !site.has_owners() {
            return site.changes_to(document);
        }
        let mut owned = Topology::default();
        for object in document.all_objects() {
            owned.put(self.assign_owner(site, object));
        }
        let mut changes = site.changes_to(&owned);
        changes.retain(|change| change.after.is_some() || change.is_of(self.owner()));
        changes
    }

    fn check_owner(&self, object: &ObjectRef, owner: Option<&Name>) -> Result<(), Refusal> {
        owner.filter(|_| self.is_barred_by(owner)).map_or(Ok(()), |owner| {
            Err(Refusal::OtherOwner { object: object.clone(), owner: owner.clone() })
        })
    }

    /// Checks that `changes` neither change nor remove a foreign object.
    pub(super) fn check_previous_owners(&self, changes: &[ObjectChange]) -> Result<(), Refusal> {
        changes.iter().try_for_each(|change| {
            self.check_owner(&change.object, change.before.as_ref().and_then(Object::owner))
        })
    }

    /// Checks that `changes` to `site` neither touch nor create a foreign object, and link no VLAN into a foreign
    /// bridge.
    pub(super) fn check_owners(
        &self,
        site: &Topology,
        changes: &[ObjectChange],
    ) -> Result<(), Refusal> {
        for change in changes {
            change.owners().try_for_each(|owner| self.check_owner(&change.object, owner))?;
            if let Some(bridge) = change.linked_bridge() {
                let bridge = ObjectRef::new(Kind::Bridge, bridge);
                self.check_owner(&bridge, site.owner_of(&bridge))?;
            }
        }
        Ok(())
    }
}

impl Replicated {
    /// Checks that the site is at the `expected` revision. Changes to objects that `author` may not touch do not count,
    /// or a busy controller would outdate every plan and every edit of the site file.
    pub(super) fn check_revision(
        &self,
        expected: Option<Revision>,
        author: &Author,
    ) -> Result<(), Refusal> {
        let actual = self.revision;
        let Some(expected) = expected.filter(|expected| *expected != actual) else { return Ok(()) };
        let is_foreign = |change: ObjectChange| change.owners().all(|it| author.is_barred_by(it));
        let later = self.history.records().rev().take_while(|record| record.revision > expected);
        if self.history.reaches(expected) && later.flat_map(|it| it.objects.iter()).all(is_foreign)
        {
            return Ok(());
        }
        Err(Refusal::RevisionMismatch { expected, actual })
    }

    /// Returns a test for whether an object of a document is only a copy of a foreign object, as it is now or as the
    /// history remembers it. An export has such copies, and their owner may have changed or deleted them since.
    pub fn foreign_copies<'a>(&'a self, author: &'a Author) -> impl Fn(&Object) -> bool + 'a {
        let earlier = LazyCell::new(move || {
            let mut earlier: BTreeMap<ObjectRef, Vec<&Changes>> = BTreeMap::new();
            for changes in self.history.records().map(|record| &record.objects) {
                for change in changes.iter() {
                    if change.before.is_some_and(|it| it.owner().is_some()) {
                        earlier.entry(change.object).or_default().push(changes);
                    }
                }
            }
            earlier
        });
        move |written: &Object| {
            let object = author.assign_owner(&self.topology, written.clone());
            let name = object.reference();
            let current = self.topology.object(&name);
            let replaced_it = |changes: &&Changes| {
                changes.get(&name).is_some_and(|change| change.before.as_ref() == Some(written))
            };
            author.is_barred_by(object.owner())
                // Leaving out an object that has become the author's would prune it.
                && current.as_ref().is_none_or(|it| author.is_barred_by(it.owner()))
                && (current.as_ref() == Some(&object)
                    || earlier.get(&name).is_some_and(|all| all.iter().rev().any(replaced_it)))
        }
    }
}
