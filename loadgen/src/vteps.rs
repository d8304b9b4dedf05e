//! The VTEP addresses at one end of a tunnel, and the assignment of MACs to them.

use std::net::IpAddr;

/// Consecutive VTEP addresses, which differ only in their last 32 bits.
///
/// Each VNI has `per_vni` of them: the first VNI the first ones, the next VNI the following ones, wrapping around.
/// Consecutive MACs are spread evenly over the VTEPs of their VNI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vteps {
    /// The first address.
    pub first: IpAddr,
    /// Number of addresses; at least one.
    pub count: u16,
    /// Number of addresses in each VNI, from 1 to `count`.
    pub per_vni: u16,
}

impl Vteps {
    /// A single VTEP.
    pub const fn one(address: IpAddr) -> Self {
        Self { first: address, count: 1, per_vni: 1 }
    }

    /// Returns the index of the VTEP of a MAC, given by its last 32 bits, in the stream's VNI number `lane`.
    #[inline(always)]
    pub fn select(&self, lane: u16, mac: u32) -> u32 {
        if self.count == 1 {
            return 0;
        }
        // Fibonacci hashing, which needs no division.
        let hash = u64::from(mac.wrapping_mul(0x9e37_79b1));
        let within = ((hash * u64::from(self.per_vni)) >> 32) as u32;
        if self.per_vni == self.count {
            return within;
        }
        let (index, count) = (self.start(lane) + within, u32::from(self.count));
        if index < count { index } else { index % count }
    }

    /// Whether the VTEP with this index is in the stream's VNI number `lane`.
    #[inline]
    pub fn carries(&self, lane: u16, index: u32) -> bool {
        let count = u32::from(self.count);
        self.per_vni == self.count
            || (index + count - self.start(lane) % count) % count < u32::from(self.per_vni)
    }

    #[inline(always)]
    fn start(&self, lane: u16) -> u32 {
        u32::from(lane) * u32::from(self.per_vni)
    }

    /// The last 32 bits of the first address.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "the last 32 bits")]
    pub const fn low_bits(&self) -> u32 {
        match self.first {
            IpAddr::V4(first) => first.to_bits(),
            IpAddr::V6(first) => first.to_bits() as u32,
        }
    }

    /// Returns the index of an address in network byte order; `None` if it is not one of these.
    #[inline(always)]
    pub fn index(&self, address: &[u8]) -> Option<u32> {
        let (prefix, low) = address.split_last_chunk()?;
        let has_prefix = match self.first {
            IpAddr::V4(_) => prefix.is_empty(),
            IpAddr::V6(first) => *prefix == first.octets()[..12],
        };
        let index = u32::from_be_bytes(*low).wrapping_sub(self.low_bits());
        (has_prefix && index < u32::from(self.count)).then_some(index)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_vni_uses_exactly_the_vteps_that_carry_it() {
        let vteps = Vteps { first: [198, 18, 0, 1].into(), count: 5, per_vni: 3 };
        for (lane, expected) in [(0, [0, 1, 2]), (1, [3, 4, 0]), (2, [1, 2, 3])] {
            let used: BTreeSet<u32> = (10..20).map(|mac| vteps.select(lane, mac)).collect();
            let carrying: BTreeSet<u32> = (0..5).filter(|at| vteps.carries(lane, *at)).collect();
            assert_eq!([used, carrying], [expected; 2].map(BTreeSet::from));
        }
        let indices = [0, 1, 5, 6].map(|host| vteps.index(&[198, 18, 0, host]));
        assert_eq!(indices, [None, Some(0), Some(4), None]);
    }
}
