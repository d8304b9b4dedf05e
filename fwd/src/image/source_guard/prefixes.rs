//! Sets of IP prefixes: a complete one to search, and a hash table that finds most addresses in one probe.
#![expect(clippy::inline_always, reason = "in the loop over a burst")]

/// Disjoint ranges of addresses as (first, last), ascending.
#[derive(Debug)]
pub(super) struct Ranges<A>(Box<[(A, A)]>);

impl<A: Copy + Ord> Ranges<A> {
    pub(super) fn new(mut ranges: Vec<(A, A)>) -> Self {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.0 <= kept.1;
            if overlaps {
                kept.1 = kept.1.max(next.1);
            }
            overlaps
        });
        Self(ranges.into())
    }

    pub(super) fn contains(&self, address: A) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < address);
        self.0.get(at).is_some_and(|(first, _)| *first <= address)
    }
}

/// An address or mask as little-endian loads from a packet give it: one word for IPv4, two for IPv6.
pub(super) type Words<const N: usize> = [u64; N];

/// The prefixes of a set's most common length, except the few that collide. A lookup reads one slot.
#[derive(Debug)]
pub(super) struct PrefixTable<const N: usize> {
    pub(super) mask: Words<N>,
    factor: u64,
    /// The networks, in a power of two of slots of `N` words. A free slot repeats another network.
    slots: Box<[u64]>,
}

/// With these, 100 random addresses rarely have a collision.
const SLOTS_PER_PREFIX: usize = 16;
const FACTORS_TRIED: u32 = 64;

/// Multiplicative hashing. The upper half of the product depends on all bits, and needs no shift.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
fn hash<const N: usize>(network: Words<N>, factor: u64) -> usize {
    let sum = network.iter().fold(0, |sum: u64, word| sum.wrapping_add(*word));
    ((u128::from(sum) * u128::from(factor)) >> 64) as usize
}

impl<const N: usize> PrefixTable<N> {
    /// Builds the table from pairs of mask and network.
    pub(super) fn new(mut prefixes: Vec<(Words<N>, Words<N>)>) -> Self {
        prefixes.sort_unstable();
        let Some(common) = prefixes.chunk_by(|a, b| a.0 == b.0).max_by_key(|same| same.len())
        else {
            // No word is 1 under a mask of 0.
            return Self { mask: [0; N], factor: 1, slots: [1; N].into() };
        };
        let (mask, filler) = common[0];
        let count = (common.len() * SLOTS_PER_PREFIX).next_power_of_two();
        let attempt = |number| {
            let factor = 0x9e37_79b9_7f4a_7c15_u64.wrapping_pow(number);
            let mut slots = vec![filler; count];
            for (_, network) in common {
                slots[hash(*network, factor) / N % count] = *network;
            }
            let table = Self { mask, factor, slots: slots.into_flattened().into() };
            (common.iter().filter(|(_, network)| !table.contains(*network, mask)).count(), table)
        };
        let mut best = attempt(1);
        for number in 2..=FACTORS_TRIED {
            if best.0 == 0 {
                break;
            }
            best = std::cmp::min_by_key(best, attempt(number), |(collisions, _)| *collisions);
        }
        best.1
    }

    /// Looks up an address. `mask` is the table's, and is an argument so that a loop can make it a constant.
    #[inline(always)]
    pub(super) fn contains(&self, address: Words<N>, mask: Words<N>) -> bool {
        let network: Words<N> = std::array::from_fn(|word| address[word] & mask[word]);
        let Some(last) = self.slots.len().checked_sub(N) else { return false };
        let at = hash(network, self.factor) & last;
        // Sliced in this order, no bounds check depends on the address.
        let stored = |word: usize| self.slots.get(word..)?.get(..=last)?.get(at);
        (0..N).all(|word| stored(word) == Some(&network[word]))
    }

    /// Always true. A loop that tests this first needs no bounds check.
    #[inline(always)]
    pub(super) fn has_slots(&self) -> bool {
        self.slots.len() >= N
    }
}
