//! An array whose clones share their elements and can be diffed quickly.

use std::fmt;
use std::iter::repeat_n;
use std::ops::{Index, IndexMut, Range};
use std::sync::Arc;

const CHUNK: usize = 64;

type Chunk<T> = Arc<Vec<Arc<T>>>;

/// A copy-on-write array for tables with 16-bit indices.
///
/// A clone is O(1). The first write to a clone copies one pointer per 64 elements, and [`changed`](Self::changed) and
/// `==` compare one pointer per 64 elements.
pub struct SharedVec<T> {
    /// Every chunk but the last is full, and none is empty.
    chunks: Arc<Vec<Chunk<T>>>,
}

impl<T> SharedVec<T> {
    /// Creates an array of `count` copies of `value`, which is stored only once.
    pub fn repeat(value: T, count: usize) -> Self {
        let value = Arc::new(value);
        let chunk = |count| Arc::new(vec![Arc::clone(&value); count]);
        let rest = Some(count % CHUNK).filter(|rest| *rest > 0).map(chunk);
        Self { chunks: Arc::new(repeat_n(chunk(CHUNK), count / CHUNK).chain(rest).collect()) }
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        self.chunks.last().map_or(0, |last| (self.chunks.len() - 1) * CHUNK + last.len())
    }

    /// Whether there is no element.
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The element at `index`.
    pub fn get(&self, index: usize) -> Option<&T> {
        self.slot(index).map(Arc::as_ref)
    }

    /// The last element.
    pub fn last(&self) -> Option<&T> {
        self.get(self.len().checked_sub(1)?)
    }

    /// The elements in order.
    pub fn iter(&self) -> Elements<'_, T> {
        Elements { array: self, indices: 0..self.len() }
    }

    /// Appends an element.
    pub fn push(&mut self, value: T) {
        self.put(self.len(), Arc::new(value));
    }

    /// Removes the last element, if there is one.
    pub fn remove_last(&mut self) {
        let chunks = Arc::make_mut(&mut self.chunks);
        match chunks.last_mut() {
            Some(last) if last.len() > 1 => drop(Arc::make_mut(last).pop()),
            _ => drop(chunks.pop()),
        }
    }

    /// Sets the elements at `indices` to one shared value. The array grows as needed, and any gap has that value too.
    pub fn fill(&mut self, indices: Range<usize>, value: T) {
        let value = Arc::new(value);
        for index in indices.start.min(self.len())..indices.end {
            self.put(index, Arc::clone(&value));
        }
    }

    /// The indices, ascending, whose elements differ in `other`, or that only one of the two has.
    pub fn changed<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = usize> + 'a
    where
        T: PartialEq,
    {
        let is_shared = Arc::ptr_eq(&self.chunks, &other.chunks);
        let count = if is_shared { 0 } else { self.chunks.len().max(other.chunks.len()) };
        let chunks = (0..count).filter(|at| {
            self.chunks.get(*at).map(Arc::as_ptr) != other.chunks.get(*at).map(Arc::as_ptr)
        });
        chunks.flat_map(|at| at * CHUNK..(at + 1) * CHUNK).filter(|index| {
            let (ours, theirs) = (self.slot(*index), other.slot(*index));
            ours.map(Arc::as_ptr) != theirs.map(Arc::as_ptr) && ours != theirs
        })
    }

    fn slot(&self, index: usize) -> Option<&Arc<T>> {
        self.chunks.get(index / CHUNK)?.get(index % CHUNK)
    }

    /// Sets or appends an element. `index` must be at most the length.
    fn put(&mut self, index: usize, value: Arc<T>) {
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some(chunk) = chunks.get_mut(index / CHUNK).map(Arc::make_mut) else {
            return chunks.push(Arc::new(vec![value]));
        };
        match chunk.get_mut(index % CHUNK) {
            Some(slot) => *slot = value,
            None => chunk.push(value),
        }
    }
}

/// The iterator of [`SharedVec::iter`].
#[derive(Clone, Debug)]
pub struct Elements<'a, T> {
    array: &'a SharedVec<T>,
    indices: Range<usize>,
}

impl<'a, T> Iterator for Elements<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        self.array.get(self.indices.next()?)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.indices.size_hint()
    }
}

impl<T> ExactSizeIterator for Elements<'_, T> {}

impl<'a, T> IntoIterator for &'a SharedVec<T> {
    type Item = &'a T;
    type IntoIter = Elements<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T> Default for SharedVec<T> {
    fn default() -> Self {
        Self { chunks: Arc::default() }
    }
}

impl<T> Clone for SharedVec<T> {
    fn clone(&self) -> Self {
        Self { chunks: Arc::clone(&self.chunks) }
    }
}

impl<T: PartialEq> PartialEq for SharedVec<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.changed(other).next().is_none()
    }
}

impl<T: Eq> Eq for SharedVec<T> {}

impl<T: fmt::Debug> fmt::Debug for SharedVec<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

impl<T> Index<usize> for SharedVec<T> {
    type Output = T;

    fn index(&self, index: usize) -> &T {
        &self.chunks[index / CHUNK][index % CHUNK]
    }
}

/// Copies the element first if it is shared.
impl<T: Clone> IndexMut<usize> for SharedVec<T> {
    fn index_mut(&mut self, index: usize) -> &mut T {
        let chunk = &mut Arc::make_mut(&mut self.chunks)[index / CHUNK];
        Arc::make_mut(&mut Arc::make_mut(chunk)[index % CHUNK])
    }
}

impl<T> FromIterator<T> for SharedVec<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        let mut array = Self::default();
        values.into_iter().for_each(|value| array.push(value));
        array
    }
}

impl<T> From<Vec<T>> for SharedVec<T> {
    fn from(values: Vec<T>) -> Self {
        values.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn shared_vec_matches_vec_and_reports_changed_indices(
            count in 0..200_usize,
            steps in vec((0..4, 0..200_usize, 0..3_u8), 0..20),
        ) {
            let (mut array, mut model) = (SharedVec::repeat(0, count), vec![0; count]);
            for (step, at, value) in steps {
                let (old_array, old_model) = (array.clone(), model.clone());
                match step {
                    0 => {
                        array.push(value);
                        model.push(value);
                    }
                    1 => {
                        (0..at).for_each(|_| array.remove_last());
                        model.truncate(model.len().saturating_sub(at));
                    }
                    2 if at < model.len() => (array[at], model[at]) = (value, value),
                    _ => {
                        array.fill(at..at + 3, value);
                        model.resize(model.len().max(at + 3), value);
                        model[at..at + 3].fill(value);
                    }
                }
                prop_assert!(array.iter().eq(&model) && old_array.iter().eq(&old_model));
                let differing = (0..256).filter(|at| model.get(*at) != old_model.get(*at));
                prop_assert!(array.changed(&old_array).eq(differing));
            }
        }
    }
}
