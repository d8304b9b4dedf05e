//! The warnings of a site, kept so that no reader has to walk over all of them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::mem::{Discriminant, discriminant};

use rpds::RedBlackTreeSetSync;

use super::report::{Line, fold_group};
use super::rules::Check;
use super::{Problem, Warning};
use crate::topology::{Kind, LinkKey, ObjectRef};
use crate::types::{Name, SharedMap};

/// A check, and the number of one of its warnings.
type Place<'a> = (&'a Check, usize);

/// See the module. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// No list is empty.
    by_check: SharedMap<Check, Vec<Warning>>,
    /// No set is empty.
    by_problem: HashMap<Discriminant<Problem>, RedBlackTreeSetSync<(Check, usize)>>,
}

impl Findings {
    /// All of them, rule by rule, in the order of names.
    pub fn iter(&self) -> impl Iterator<Item = &Warning> {
        self.by_check.values().flatten()
    }

    /// Those about one object.
    pub fn about(&self, object: &ObjectRef) -> Vec<&Warning> {
        self.places_of(object).into_iter().map(|place| self.at(place)).collect()
    }

    /// A few warnings of each problem, and a count of the rest. Those that `before` lacks come first, so that
    /// older ones never hide them. What a compiler says too is left out for the `noted` objects.
    pub fn fold<'a>(&self, before: &Self, noted: impl IntoIterator<Item = &'a str>) -> Vec<Line> {
        let noted = noted.into_iter().filter_map(|name| {
            let (collection, id) = name.split_once('/')?;
            let kind = Kind::from_collection(collection)?;
            matches!(kind, Kind::Bridge | Kind::Host).then(|| ObjectRef::new(kind, id))
        });
        let noted = noted.flat_map(|object| self.places_of(&object));
        let hidden: BTreeSet<_> =
            noted.filter(|at| self.at(*at).problem.is_also_compiler_note()).collect();
        let fresh = &self.places_since(before) - &hidden;
        let groups = self.by_problem.iter().filter_map(|(problem, places)| {
            let is_of_group = |at: &Place<'_>| discriminant(&self.at(*at).problem) == *problem;
            let count = places.size() - hidden.iter().copied().filter(is_of_group).count();
            let old = places.iter().map(|(check, number)| (check, *number));
            let old = old.filter(|at| !hidden.contains(at) && !fresh.contains(at));
            let mut places = fresh.iter().copied().filter(is_of_group).chain(old).peekable();
            let first = *places.peek()?;
            Some((
                (!fresh.contains(&first), first),
                fold_group(places.map(|at| self.at(at)), count),
            ))
        });
        let mut groups: Vec<_> = groups.collect();
        groups.sort_by_key(|(order, _)| *order);
        groups.into_iter().flat_map(|(_, lines)| lines).collect()
    }

    /// The limits that are exceeded, and were not or less so `before`.
    pub fn worsened(&self, before: &Self) -> Vec<Warning> {
        let worse = self.places_since(before).into_iter().filter(|place| {
            let Warning { object, problem: Problem::OverLimit(now) } = self.at(*place) else { return false };
            let old = before.by_check.get(place.0).into_iter().flatten();
            !old.filter(|old| old.object == *object).any(|old| {
                matches!(&old.problem, Problem::OverLimit(was) if was.limit == now.limit && was.count >= now.count)
            })
        });
        worse.map(|place| self.at(place).clone()).collect()
    }

    /// Replaces what a check found.
    pub(super) fn set(&mut self, check: Check, found: Vec<Warning>) {
        if self.by_check.get(&check).map_or(&[][..], Vec::as_slice) == found {
            return;
        }
        for (number, old) in self.by_check.remove(&check).into_iter().flatten().enumerate() {
            let places = self.by_problem.entry(discriminant(&old.problem)).or_default();
            places.remove_mut(&(check.clone(), number));
        }
        for (number, new) in found.iter().enumerate() {
            let places = self.by_problem.entry(discriminant(&new.problem)).or_default();
            places.insert_mut((check.clone(), number));
        }
        self.by_problem.retain(|_, places| !places.is_empty());
        if !found.is_empty() {
            self.by_check.insert(check, found);
        }
    }

    fn at(&self, (check, number): Place<'_>) -> &Warning {
        &self.by_check[check][number]
    }

    fn places_since<'a>(&'a self, before: &'a Self) -> BTreeSet<Place<'a>> {
        let mut places = BTreeSet::new();
        for (check, old, new) in before.by_check.diff(&self.by_check) {
            let old: HashSet<_> = old.into_iter().flatten().collect();
            let new = new.into_iter().flatten().enumerate().filter(|(_, new)| !old.contains(new));
            places.extend(new.map(|(number, _)| (check, number)));
        }
        places
    }

    fn places_of(&self, object: &ObjectRef) -> Vec<Place<'_>> {
        let name = object.id.parse::<Name>().ok();
        let checks = name.iter().flat_map(|name| Check::all_of(object.kind, name));
        let checks = checks.chain(LinkKey::from_id(&object.id).map(Check::Link));
        let own = checks.filter_map(|check| self.by_check.get_key_value(&check));
        let overfull = self.by_check.iter().take_while(|(check, _)| {
            object.kind == Kind::Host && matches!(check, Check::Members(_))
        });
        let places = overfull.chain(own).flat_map(|(check, found)| {
            let about = found.iter().enumerate().filter(|(_, one)| one.object == *object);
            about.map(move |(number, _)| (check, number))
        });
        places.collect()
    }
}
