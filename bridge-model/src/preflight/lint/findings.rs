//! The warnings of a site, indexed so that readers need not scan all of them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::mem::{Discriminant, discriminant};

use rpds::RedBlackTreeSetSync;

use super::report::{Line, fold_group};
use super::rules::Check;
use super::{Problem, Warning};
use crate::topology::{Kind, LinkKey, ObjectRef};
use crate::types::{Name, SharedMap};

/// Identifies a warning by its check and its index in that check's list.
type WarningRef<'a> = (&'a Check, usize);

/// An indexed set of warnings. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The warnings of each check. No list is empty.
    by_check: SharedMap<Check, Vec<Warning>>,
    /// The warnings of each kind of problem. No set is empty.
    by_problem: HashMap<Discriminant<Problem>, RedBlackTreeSetSync<(Check, usize)>>,
}

impl Findings {
    /// All warnings, ordered by rule and then by name.
    pub fn iter(&self) -> impl Iterator<Item = &Warning> {
        self.by_check.values().flatten()
    }

    /// The warnings about one object.
    pub fn about(&self, object: &ObjectRef) -> Vec<&Warning> {
        self.refs_of(object).into_iter().map(|entry| self.at(entry)).collect()
    }

    /// Summarises the warnings: a few of each problem, and a count of the rest. Warnings that are new since `before`
    /// come first, so that older ones never hide them. For the `noted` objects, warnings that duplicate a compiler note
    /// are omitted.
    pub fn fold<'a>(&self, before: &Self, noted: impl IntoIterator<Item = &'a str>) -> Vec<Line> {
        let noted = noted.into_iter().filter_map(|name| {
            let (collection, id) = name.split_once('/')?;
            let kind = Kind::from_collection(collection)?;
            matches!(kind, Kind::Bridge | Kind::Host).then(|| ObjectRef::new(kind, id))
        });
        let noted = noted.flat_map(|object| self.refs_of(&object));
        let hidden: BTreeSet<_> =
            noted.filter(|at| self.at(*at).problem.is_also_compiler_note()).collect();
        let fresh = &self.refs_since(before) - &hidden;
        let groups = self.by_problem.iter().filter_map(|(problem, refs)| {
            let is_of_group = |at: &WarningRef<'_>| discriminant(&self.at(*at).problem) == *problem;
            let count = refs.size() - hidden.iter().copied().filter(is_of_group).count();
            let old = refs.iter().map(|(check, number)| (check, *number));
            let old = old.filter(|at| !hidden.contains(at) && !fresh.contains(at));
            let mut refs = fresh.iter().copied().filter(is_of_group).chain(old).peekable();
            let first = *refs.peek()?;
            Some(((!fresh.contains(&first), first), fold_group(refs.map(|at| self.at(at)), count)))
        });
        let mut groups: Vec<_> = groups.collect();
        groups.sort_by_key(|(order, _)| *order);
        groups.into_iter().flat_map(|(_, lines)| lines).collect()
    }

    /// The limits that are newly exceeded, or exceeded further than in `before`.
    pub fn worsened(&self, before: &Self) -> Vec<Warning> {
        let worse = self.refs_since(before).into_iter().filter(|entry| {
            let Warning { object, problem: Problem::OverLimit(now) } = self.at(*entry) else { return false };
            let old = before.by_check.get(entry.0).into_iter().flatten();
            !old.filter(|old| old.object == *object).any(|old| {
                matches!(&old.problem, Problem::OverLimit(was) if was.limit == now.limit && was.count >= now.count)
            })
        });
        worse.map(|entry| self.at(entry).clone()).collect()
    }

    /// Replaces the warnings of one check.
    pub(super) fn set(&mut self, check: Check, found: Vec<Warning>) {
        if self.by_check.get(&check).map_or(&[][..], Vec::as_slice) == found {
            return;
        }
        for (number, old) in self.by_check.remove(&check).into_iter().flatten().enumerate() {
            let refs = self.by_problem.entry(discriminant(&old.problem)).or_default();
            refs.remove_mut(&(check.clone(), number));
        }
        for (number, new) in found.iter().enumerate() {
            let refs = self.by_problem.entry(discriminant(&new.problem)).or_default();
            refs.insert_mut((check.clone(), number));
        }
        self.by_problem.retain(|_, refs| !refs.is_empty());
        if !found.is_empty() {
            self.by_check.insert(check, found);
        }
    }

    fn at(&self, (check, number): WarningRef<'_>) -> &Warning {
        &self.by_check[check][number]
    }

    fn refs_since<'a>(&'a self, before: &'a Self) -> BTreeSet<WarningRef<'a>> {
        let mut refs = BTreeSet::new();
        for (check, old, new) in before.by_check.diff(&self.by_check) {
            let old: HashSet<_> = old.into_iter().flatten().collect();
            let new = new.into_iter().flatten().enumerate().filter(|(_, new)| !old.contains(new));
            refs.extend(new.map(|(number, _)| (check, number)));
        }
        refs
    }

    fn refs_of(&self, object: &ObjectRef) -> Vec<WarningRef<'_>> {
        let name = object.id.parse::<Name>().ok();
        let checks = name.iter().flat_map(|name| Check::all_of(object.kind, name));
        let checks = checks.chain(LinkKey::from_id(&object.id).map(Check::Link));
        let own = checks.filter_map(|check| self.by_check.get_key_value(&check));
        let overfull = self.by_check.iter().take_while(|(check, _)| {
            object.kind == Kind::Host && matches!(check, Check::BridgePorts(_))
        });
        let refs = overfull.chain(own).flat_map(|(check, found)| {
            let about = found.iter().enumerate().filter(|(_, one)| one.object == *object);
            about.map(move |(number, _)| (check, number))
        });
        refs.collect()
    }
}
