//! The edits of a change, gathered into what each object was and shall be.

use std::collections::BTreeMap;

use super::{Edit, Etag, Guards, Object, ObjectChange, Presence, Refusal, Replicated};
use crate::topology::{ObjectRef, Topology};

/// What an object was, and shall be.
type Sides = (Option<Object>, Option<Object>);

/// The site with some edits made, which nobody sees yet.
struct Staged<'a> {
    site: &'a Topology,
    changed: BTreeMap<ObjectRef, Sides>,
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
                    _ => self.set(name, object.stored()),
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
                // What edits before it did is replaced as well.
                let changes = self.site.changes_to(newer).into_iter();
                let sides = changes.map(|change| (change.object, (change.before, change.after)));
                self.changed = sides.collect();
            }
        }
        Ok(())
    }
}

/// What `edits`, in order, change about a site.
pub(super) fn changes(site: &Topology, edits: &[Edit]) -> Result<Vec<ObjectChange>, Refusal> {
    let mut staged = Staged { site, changed: BTreeMap::new() };
    edits.iter().try_for_each(|edit| staged.edit(edit))?;
    Ok(differing(staged.changed))
}

/// The objects whose sides differ, in the order of [`ObjectRef`].
pub(super) fn differing(sides: impl IntoIterator<Item = (ObjectRef, Sides)>) -> Vec<ObjectChange> {
    let differ = sides.into_iter().filter(|(_, (before, after))| before != after);
    differ.map(|(object, (before, after))| ObjectChange { object, before, after }).collect()
}

impl Guards {
    /// Whether they hold before a change.
    pub(super) fn check(&self, state: &Replicated) -> Result<(), Refusal> {
        let actual = state.revision;
        if let Some(expected) = self.revision.filter(|expected| *expected != actual) {
            return Err(Refusal::RevisionMismatch { expected, actual });
        }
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
