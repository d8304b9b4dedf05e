//! The set of a VM's enabled rings.

/// Maximum number of queue pairs per VM (the library's `VHOST_MAX_QUEUE_PAIRS`).
const PAIRS: u16 = 128;

/// A bitmap of queue pair numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pairs(pub(super) u128);

impl Pairs {
    #[inline]
    pub(super) const fn count(self) -> u32 {
        self.0.count_ones()
    }

    /// Iterates over each pair once, starting at `first` and wrapping around.
    #[inline]
    pub(super) fn starting_at(self, first: u16) -> impl Iterator<Item = u16> {
        let mut left = self.0.rotate_right(u32::from(first));
        std::iter::from_fn(move || {
            let distance = u16::try_from(left.trailing_zeros()).ok().filter(|at| *at < PAIRS)?;
            left &= left - 1;
            Some((first % PAIRS + distance) % PAIRS)
        })
    }

    /// Returns the pair for the flow with this hash. Each pair gets an equal share of the hashes.
    #[inline]
    pub(super) fn for_flow(self, hash: u16) -> Option<u16> {
        self.starting_at(0).nth(((u32::from(hash) * self.count()) >> 16) as usize)
    }
}

/// The library's index of the ring on which a VM receives.
pub(super) const fn to_vm(pair: u16) -> u16 {
    2 * pair
}

/// The library's index of the ring on which a VM sends.
pub(super) const fn from_vm(pair: u16) -> u16 {
    2 * pair + 1
}

/// The enabled rings of one VM.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Rings {
    pub(super) to_vm: Pairs,
    pub(super) from_vm: Pairs,
}

impl Rings {
    pub(super) fn enable(&mut self, ring: u16) {
        *self.direction(ring) |= bit(ring);
    }

    pub(super) fn disable(&mut self, ring: u16) {
        *self.direction(ring) &= !bit(ring);
    }

    fn direction(&mut self, ring: u16) -> &mut u128 {
        if ring.is_multiple_of(2) { &mut self.to_vm.0 } else { &mut self.from_vm.0 }
    }

    /// Iterates over the library's indexes of all enabled rings.
    pub(super) fn numbers(self) -> impl Iterator<Item = u16> {
        self.from_vm.starting_at(0).map(from_vm).chain(self.to_vm.starting_at(0).map(to_vm))
    }
}

fn bit(ring: u16) -> u128 {
    1_u128.checked_shl(u32::from(ring / 2)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rings(enabled: &[u16]) -> Rings {
        let mut rings = Rings::default();
        for ring in enabled {
            rings.enable(*ring);
        }
        rings
    }

    #[test]
    fn only_enabled_rings_are_listed() {
        let mut rings = rings(&[0, 1, 3, 128, 255, 256]);
        assert_eq!(rings.numbers().collect::<Vec<_>>(), [1, 3, 255, 0, 128]);
        rings.disable(3);
        rings.disable(128);
        assert_eq!(rings.numbers().collect::<Vec<_>>(), [1, 255, 0]);
    }

    #[test]
    fn iteration_visits_each_queue_pair_once_from_any_start() {
        let pairs = rings(&[0, 10, 128, 254]).to_vm;
        let round = |first| pairs.starting_at(first).collect::<Vec<_>>();
        assert_eq!(round(0), [0, 5, 64, 127]);
        assert_eq!(round(6), [64, 127, 0, 5]);
        assert_eq!(round(127), [127, 0, 5, 64]);
        assert_eq!(round(128), round(0));
    }

    #[test]
    fn flows_spread_evenly_over_enabled_rings() {
        let pairs = rings(&[0, 4, 6, 200]).to_vm;
        for pair in [0, 2, 3, 100] {
            let hashes = (0..=u16::MAX).filter(|hash| pairs.for_flow(*hash) == Some(pair));
            assert_eq!(hashes.count(), 16_384, "{pair}");
        }
        assert_eq!(Pairs::default().for_flow(7), None);
    }
}
