//! Who talks to whom: the stations and VLANs of a stream, and the order in which they take turns.

use bridge_model::types::{MacAddr, VlanId, Vni};

use crate::tunnel::Tunnel;

/// Stations with consecutive addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stations {
    /// The first address.
    pub first: MacAddr,
    /// How many; at least one.
    pub count: u32,
}

/// How frames of a stream are tagged, on their way out or when they arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tagging {
    /// Without a tag.
    Untagged,
    /// With the VIDs of a range, from the first one on.
    Tagged {
        /// The first VID.
        first: VlanId,
        /// How many; at least one.
        count: u16,
    },
    /// Without a tag, in a tunnel with the VNIs of a range, from the first one on.
    Tunnelled {
        /// The tunnel.
        by: Tunnel,
        /// The first VNI.
        first: Vni,
        /// How many; at least one.
        count: u16,
    },
}

impl Tagging {
    /// How many VLANs there are: frames without a tag are in one.
    pub const fn count(self) -> u16 {
        match self {
            Self::Untagged => 1,
            Self::Tagged { count, .. } | Self::Tunnelled { count, .. } => count,
        }
    }

    /// The VID or VNI of VLAN number `lane`, from 0.
    #[inline]
    pub const fn number(self, lane: u16) -> Option<u32> {
        match self {
            Self::Untagged => None,
            Self::Tagged { first, .. } => Some(first.get().wrapping_add(lane) as u32),
            Self::Tunnelled { first, .. } => Some(first.get() + lane as u32),
        }
    }

    /// The tunnel, if there is one.
    pub const fn tunnel(self) -> Option<Tunnel> {
        match self {
            Self::Tunnelled { by, .. } => Some(by),
            _ => None,
        }
    }

    /// As the other end of a tunnel sees it.
    #[must_use]
    pub const fn reversed(self) -> Self {
        match self {
            Self::Tunnelled { by, first, count } => {
                Self::Tunnelled { by: by.reversed(), first, count }
            }
            other => other,
        }
    }

    /// With the other end's MAC, if this is its tunnel.
    #[must_use]
    pub fn resolved(self, theirs: std::net::Ipv4Addr, peer: MacAddr) -> Self {
        match self {
            Self::Tunnelled { by, first, count } if by.theirs == theirs => {
                Self::Tunnelled { by: Tunnel { peer, ..by }, first, count }
            }
            other => other,
        }
    }
}

/// In which order the flows of a stream take turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// One after another.
    #[default]
    Incremental,
    /// At random, but the same in every run.
    Random,
}

/// The flows of a stream: `count` combinations of source, destination and VLAN. The n-th station of
/// one side talks to the n-th of the other, in one VLAN: what a MAC table or a flow cache meets
/// grows with the number of stations, not with its square.
#[derive(Clone, Debug)]
pub struct Flows {
    order: Order,
    count: u32,
    next: u32,
    source: Side,
    destination: Side,
    lane: Ratio,
}

/// One flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// The source address in the low 48 bits.
    pub source: u64,
    /// The destination address in the low 48 bits.
    pub destination: u64,
    /// Which VLAN of the stream, from 0.
    pub lane: u16,
}

#[derive(Clone, Copy, Debug)]
struct Side {
    first: u64,
    index: Ratio,
}

/// Spreads `count` things over the flows without a division: the thing of a flow is the product's
/// upper half.
#[derive(Clone, Copy, Debug)]
struct Ratio(u64);

impl Ratio {
    fn new(count: u32, flows: u32) -> Self {
        Self((u64::from(count) << 32) / u64::from(flows.max(1)))
    }

    #[inline]
    const fn of(self, flow: u32) -> u64 {
        (flow as u64 * self.0) >> 32
    }
}

impl Flows {
    /// All flows between these stations.
    pub fn new(source: Stations, destination: Stations, vlans: u16, order: Order) -> Self {
        let count = source.count.max(destination.count).max(u32::from(vlans));
        let side = |stations: Stations| Side {
            first: stations.first.to_u64(),
            index: Ratio::new(stations.count, count),
        };
        let lane = Ratio::new(u32::from(vlans), count);
        Self { order, count, next: 0, source: side(source), destination: side(destination), lane }
    }

    /// How many there are.
    pub const fn count(&self) -> u32 {
        self.count
    }

    /// The flow of the frame with this number.
    #[inline]
    pub const fn take(&mut self, sequence: u64) -> Flow {
        let index = self.next_index(sequence);
        self.get(index)
    }

    /// The index of that flow.
    #[inline]
    pub const fn next_index(&mut self, sequence: u64) -> u32 {
        match self.order {
            Order::Incremental => {
                let flow = self.next;
                self.next = if flow + 1 == self.count { 0 } else { flow + 1 };
                flow
            }
            Order::Random => scatter(sequence, self.count),
        }
    }

    /// The flow with an index below their count.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "a lane is below the number of VLANs")]
    pub const fn get(&self, flow: u32) -> Flow {
        Flow {
            source: self.source.first + self.source.index.of(flow),
            destination: self.destination.first + self.destination.index.of(flow),
            lane: self.lane.of(flow) as u16,
        }
    }
}

/// A number below `count` that looks random (the finaliser of `SplitMix64`).
#[inline]
const fn scatter(sequence: u64, count: u32) -> u32 {
    let word = sequence.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)) >> 32;
    ((word * count as u64) >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};

    fn stations(first: u64, count: u32) -> Stations {
        Stations { first: MacAddr::from_u64(first), count }
    }

    #[test]
    fn a_station_talks_to_one_other_in_one_vlan() {
        for order in [Order::Incremental, Order::Random] {
            let mut flows = Flows::new(stations(1000, 100), stations(9000, 100), 10, order);
            let mut lanes = BTreeMap::new();
            for sequence in 0..1000 {
                let flow = flows.take(sequence);
                assert_eq!(flow.destination - 9000, flow.source - 1000);
                assert_eq!(*lanes.entry(flow.source).or_insert(flow.lane), flow.lane);
            }
        }
    }

    proptest! {
        #[test]
        fn one_round_meets_every_station_and_vlan_and_no_other(
            sources in 1_u32..3000, destinations in 1_u32..3000, vlans in 1_u16..4094
        ) {
            let (from, to) = (stations(0, sources), stations(0, destinations));
            let mut flows = Flows::new(from, to, vlans, Order::Incremental);
            let all: Vec<Flow> = (0..u64::from(flows.count())).map(|n| flows.take(n)).collect();
            let met = |of: fn(&Flow) -> u64| all.iter().map(of).collect::<BTreeSet<u64>>();
            prop_assert_eq!(met(|flow| flow.source), (0..u64::from(sources)).collect());
            prop_assert_eq!(met(|flow| flow.destination), (0..u64::from(destinations)).collect());
            prop_assert_eq!(met(|flow| u64::from(flow.lane)), (0..u64::from(vlans)).collect());
        }

        #[test]
        fn a_random_order_stays_within_ten_million(sequence: u64, count in 1_u32..10_000_000) {
            prop_assert!(scatter(sequence, count) < count);
        }
    }
}
