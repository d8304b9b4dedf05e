//! A FIFO queue stored in blocks that clones share, so the first change after a clone copies one block rather than the
//! whole queue.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// Number of elements per block.
const BLOCK: usize = 256;

/// The queue, oldest element first.
#[derive(Clone)]
pub(super) struct BlockQueue<T> {
    /// Every block except the first and the last is full, and none is empty.
    blocks: VecDeque<Arc<VecDeque<T>>>,
    len: usize,
}

impl<T> Default for BlockQueue<T> {
    fn default() -> Self {
        Self { blocks: VecDeque::new(), len: 0 }
    }
}

// Equality ignores block boundaries.
impl<T: PartialEq> PartialEq for BlockQueue<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for BlockQueue<T> {}

impl<T: fmt::Debug> fmt::Debug for BlockQueue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<T> BlockQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The element at an index below [`Self::len`].
    fn at(&self, index: usize) -> &T {
        match index.checked_sub(self.blocks[0].len()) {
            Some(index) => &self.blocks[1 + index / BLOCK][index % BLOCK],
            None => &self.blocks[0][index],
        }
    }

    pub(super) fn first(&self) -> Option<&T> {
        (self.len > 0).then(|| self.at(0))
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        (0..self.len).map(|index| self.at(index))
    }

    /// Binary search: returns the number of leading elements that satisfy `before`.
    pub(super) fn partition_point(&self, before: impl Fn(&T) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = low.midpoint(high);
            if before(self.at(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Iterates from the given index to the end.
    pub(super) fn iter_from(&self, index: usize) -> impl DoubleEndedIterator<Item = &T> {
        (index..self.len).map(|index| self.at(index))
    }
}

impl<T: Clone> BlockQueue<T> {
    pub(super) fn push(&mut self, element: T) {
        self.len += 1;
        match self.blocks.back_mut() {
            Some(last) if last.len() < BLOCK => Arc::make_mut(last).push_back(element),
            _ => {
                let mut block = VecDeque::with_capacity(BLOCK);
                block.push_back(element);
                self.blocks.push_back(Arc::new(block));
            }
        }
    }

    /// Removes and returns the oldest element.
    pub(super) fn pop_front(&mut self) -> Option<T> {
        let block = Arc::make_mut(self.blocks.front_mut()?);
        let first = block.pop_front()?;
        if block.is_empty() {
            self.blocks.pop_front();
        }
        self.len -= 1;
        Some(first)
    }

    pub(super) fn last_mut(&mut self) -> Option<&mut T> {
        Arc::make_mut(self.blocks.back_mut()?).back_mut()
    }
}

impl<T: Clone> FromIterator<T> for BlockQueue<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut blocks = Self::default();
        elements.into_iter().for_each(|element| blocks.push(element));
        blocks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn popped_element_is_freed_at_once() {
        let element = Arc::new(1);
        let mut blocks: BlockQueue<_> = [Arc::clone(&element), Arc::new(2)].into_iter().collect();
        blocks.pop_front();
        assert_eq!(Arc::strong_count(&element), 1);
    }

    #[test]
    fn block_queue_matches_vecdeque_and_clones_are_independent() {
        let mut blocks = BlockQueue::default();
        let mut plain = VecDeque::new();
        let mut clones = Vec::new();
        for step in 0..3000_usize {
            blocks.push(step);
            plain.push_back(step);
            // The queue grows, empties, then grows again.
            let forget = usize::from(step > 500) * 2 + usize::from(step % 3 == 0);
            for _ in 0..forget {
                assert_eq!(blocks.pop_front(), plain.pop_front());
            }
            assert_eq!((blocks.len(), blocks.first()), (plain.len(), plain.front()));
            if step % 97 == 0 {
                clones.push((blocks.clone(), plain.clone()));
            }
        }
        for (blocks, plain) in clones {
            assert!(blocks.iter().eq(&plain) && blocks.iter().rev().eq(plain.iter().rev()));
            let limit = plain.front().copied().unwrap_or(0) + 5;
            let index = plain.partition_point(|element| *element < limit);
            assert_eq!(blocks.partition_point(|element| *element < limit), index);
            assert!(blocks.iter_from(index).eq(plain.range(index..)));
            assert_eq!(blocks, plain.into_iter().collect::<BlockQueue<_>>());
        }
    }
}
