//! Folds the edits of a change into a before and after state for each object.

use std::collections::BTreeMap;

use super::{
    Author, Edit, Etag, Object, ObjectChange, Preconditions, Presence, Refusal, Replicated,
};
use crate::topology::{ObjectRef, Topology};

/// An object before and after a change.
type BeforeAfter = (Option<Object>, Option<Object>);

/// A site with uncommitted edits applied.
struct Staged<'a> {
    site: &'a Topology,
    author: &'a Author,
    changed: BTreeMap<ObjectRef, BeforeAfter>,
}

impl Staged<'_> {
    fn has(&self, object: &ObjectRef) -> bool {
        match self.changed.get(object) {
            Some((_, after)) => after.is_some(),
            None => self.site.object(object).is_some(),
        }
    }

    fn set(&mut self, object: ObjectRef, to: Option<Object>) {
        if let Some((_, after)) = self.changed.get_mut(&object) {
            *after = to;
        } else {
            let before = self.site.object(&object);
            self.changed.insert(object, (before, to));
        }
    }

    fn edit(&mut self, edit: &Edit) -> Result<(), Refusal> {
        match edit {
            Edit::Put(object, presence) => {
                let name = object.reference();
                match presence {
                    Presence::Absent if self.has(&name) => return Err(Refusal::Exists(name)),
                    Presence::Present if !self.has(&name) => return Err(Refusal::Missing(name)),
                    _ => {
                        let stored =
                            object.stored().map(|it| self.author.assign_owner(self.site, it));
                        self.set(name, stored);
                    }
                }
            }
            Edit::Remove { object, allow_missing } => {
                if self.has(object) {
                    self.set(object.clone(), None);
                } else if !allow_missing {
                    return Err(Refusal::Missing(object.clone()));
                }
            }
            Edit::Replace(newer) => {
                // A replacement also discards the earlier edits.
                let changes = self.author.replace(self.site, newer).into_iter();
                let sides = changes.map(|change| (change.object, (change.before, change.after)));
                self.changed = sides.collect();
            }
        }
        Ok(())
    }
}

/// The object changes that result from applying `edits` in order.
pub(super) fn changes(
    site: &Topology,
    edits: &[Edit],
    author: &Author,
) -> Result<Vec<ObjectChange>, Refusal> {
    let mut staged = Staged { site, author, changed: BTreeMap::new() };
    edits.iter().try_for_each(|edit| staged.edit(edit))?;
    Ok(differing(staged.changed))
}

/// The objects whose before and after states differ, in the given order.
pub(super) fn differing(
    sides: impl IntoIterator<Item = (ObjectRef, BeforeAfter)>,
) -> Vec<ObjectChange> {
    let differ = sides.into_iter().filter(|(_, (before, after))| before != after);
    differ.map(|(object, (before, after))| ObjectChange { object, before, after }).collect()
}

impl Preconditions {
    /// Checks the preconditions against the state before the change.
    pub(super) fn check(&self, state: &Replicated, author: &Author) -> Result<(), Refusal> {
        state.check_revision(self.revision, author)?;
        for (object, etag) in &self.etags {
            let stamp = state.stamps.get(object);
            let actual = stamp.ok_or_else(|| Refusal::Missing(object.clone()))?.changed;
            if actual != etag.0 {
                let (object, actual) = (object.clone(), Etag(actual));
                return Err(Refusal::EtagMismatch { object, actual });
            }
        }
        Ok(())
    }
}
