//! Doubly linked lists of slots. All lists share one array of links, so an empty one takes only a few bytes.

/// The number of a slot, from 1.
pub(super) type Slot = u16;
const NONE: Slot = 0;

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    previous: Slot,
    next: Slot,
}

/// Numbered lists in order of insertion. A slot is in at most one.
#[derive(Debug)]
pub(super) struct Lists {
    /// The first slot, last slot and length of each list. Plain zeros need no memory until they are used.
    ends: Box<[[u16; 3]]>,
    links: Box<[Link]>,
}

impl Lists {
    pub(super) fn new(lists: usize, slots: Slot) -> Self {
        let links = vec![Link::default(); usize::from(slots) + 1].into();
        Self { ends: vec![[0; 3]; lists].into(), links }
    }

    #[inline]
    pub(super) fn len(&self, list: usize) -> u16 {
        self.ends.get(list).map_or(0, |[_, _, len]| *len)
    }

    #[inline]
    pub(super) fn iter(&self, list: usize) -> impl Iterator<Item = Slot> {
        let first = self.ends.get(list).map(|[first, ..]| *first);
        std::iter::successors(first, |slot| Some(self.links.get(usize::from(*slot))?.next))
            .take(self.len(list).into())
    }

    pub(super) fn push(&mut self, list: usize, slot: Slot) {
        let Some([_, last, len]) = self.ends.get_mut(list) else { return };
        *len += 1;
        let last = *last;
        self.join(list, last, slot);
        self.join(list, slot, NONE);
    }

    /// Removes a slot, which must be in `list`.
    pub(super) fn remove(&mut self, list: usize, slot: Slot) {
        if let Some([_, _, len]) = self.ends.get_mut(list)
            && let Some(&Link { previous, next }) = self.links.get(usize::from(slot))
        {
            *len -= 1;
            self.join(list, previous, next);
        }
    }

    /// Makes two slots neighbours. [`NONE`] stands for an end of the list.
    fn join(&mut self, list: usize, previous: Slot, next: Slot) {
        let Some([first, last, _]) = self.ends.get_mut(list) else { return };
        match self.links.get_mut(usize::from(previous)) {
            Some(link) if previous != NONE => link.next = next,
            _ => *first = next,
        }
        match self.links.get_mut(usize::from(next)) {
            Some(link) if next != NONE => link.previous = previous,
            _ => *last = previous,
        }
    }
}
