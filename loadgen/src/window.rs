//! A sliding window of the sequence numbers that have arrived on a stream.

/// Size of the window in 64-bit words. That covers 64 Ki frames, more than all rings and buffers on a path can hold.
const WORDS: usize = 1024;
const SPAN: u64 = 64 * WORDS as u64;

/// A frame's order relative to earlier frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The sequence number is higher than all earlier ones.
    InOrder,
    /// A frame with a higher sequence number arrived first.
    Reordered,
    /// The sequence number has arrived before.
    Duplicate,
    /// The sequence number is older than the window, so it may or may not be a duplicate.
    Late,
}

/// A bitmap of the most recent sequence numbers.
#[derive(Clone, Debug)]
pub struct Window {
    bits: Box<[u64; WORDS]>,
    /// The highest sequence number received so far, plus one.
    next: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { bits: Box::new([0; WORDS]), next: 0 }
    }
}

impl Window {
    /// Maximum distance behind the highest sequence number at which duplicates are still detected. It is one 64-bit
    /// word less than the window, because a word is cleared when its first sequence number is reached.
    pub const REACH: u64 = SPAN - 64;

    /// Records a frame's sequence number and classifies its arrival.
    #[inline]
    pub fn record(&mut self, sequence: u64) -> Arrival {
        if sequence != self.next {
            return self.record_unexpected(sequence);
        }
        self.extend(1);
        Arrival::InOrder
    }

    /// Returns the next expected sequence number: the highest received so far, plus one.
    #[inline]
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// Records `count` consecutive frames, starting at the next expected number.
    #[inline]
    pub fn extend(&mut self, mut count: u64) {
        while count > 0 {
            let first = self.next % 64;
            let here = count.min(64 - first);
            let word = self.word(self.next);
            *word = if first == 0 { 0 } else { *word } | (u64::MAX >> (64 - here)) << first;
            self.next += here;
            count -= here;
        }
    }

    fn record_unexpected(&mut self, sequence: u64) -> Arrival {
        if sequence > self.next {
            self.advance(sequence);
            *self.word(sequence) |= bit(sequence);
            return Arrival::InOrder;
        }
        if self.next - sequence > Self::REACH {
            return Arrival::Late;
        }
        let word = self.word(sequence);
        if *word & bit(sequence) != 0 {
            return Arrival::Duplicate;
        }
        *word |= bit(sequence);
        Arrival::Reordered
    }

    /// Advances the window to `sequence`, and clears each bitmap word that it newly enters.
    #[inline]
    fn advance(&mut self, sequence: u64) {
        let words = (sequence / 64 + 1).saturating_sub(self.next.div_ceil(64));
        for step in 0..words.min(WORDS as u64) {
            *self.word(sequence.saturating_sub(64 * step)) = 0;
        }
        self.next = sequence + 1;
    }

    #[inline]
    fn word(&mut self, sequence: u64) -> &mut u64 {
        &mut self.bits[(sequence / 64) as usize % WORDS]
    }
}

#[inline]
const fn bit(sequence: u64) -> u64 {
    1 << (sequence % 64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn increasing_sequence_numbers_are_in_order_despite_gaps() {
        let mut window = Window::default();
        for sequence in [0, 1, 5, 64, 1000, 200_000, 200_001] {
            assert_eq!(window.record(sequence), Arrival::InOrder, "{sequence}");
        }
        assert_eq!(window.record(200_000), Arrival::Duplicate);
        assert_eq!(window.record(199_999), Arrival::Reordered);
        assert_eq!(window.record(199_999), Arrival::Duplicate);
    }

    #[test]
    fn frame_counts_as_late_only_if_older_than_sequence_window() {
        let mut window = Window::default();
        window.record(1_000_000);
        let next = 1_000_001;
        assert_eq!(window.record(next - Window::REACH), Arrival::Reordered);
        assert_eq!(window.record(next - Window::REACH - 1), Arrival::Late);
    }

    proptest! {
        #[test]
        fn extending_window_marks_exactly_the_given_sequence_range(first in 1_u64..200, count in 0_u64..200) {
            let mut window = Window::default();
            window.extend(SPAN);
            window.record(SPAN + first);
            window.extend(count);
            window.record(SPAN + 500);
            for number in 0..500 {
                let was_here = window.record(SPAN + number) == Arrival::Duplicate;
                prop_assert_eq!(was_here, (first..=first + count).contains(&number));
            }
        }

        #[test]
        fn sequence_window_matches_set_based_reference_implementation(
            steps in proptest::collection::vec((0_u64..3000, any::<bool>()), 1..600)
        ) {
            let (mut window, mut seen, mut next) = (Window::default(), BTreeSet::new(), 0_u64);
            for (distance, ahead) in steps {
                let sequence = if ahead { next + distance } else { next.saturating_sub(distance) };
                let expected = if sequence >= next {
                    Arrival::InOrder
                } else if next - sequence > Window::REACH {
                    Arrival::Late
                } else if seen.contains(&sequence) {
                    Arrival::Duplicate
                } else {
                    Arrival::Reordered
                };
                prop_assert_eq!(window.record(sequence), expected);
                seen.insert(sequence);
                next = next.max(sequence + 1);
            }
        }
    }
}
