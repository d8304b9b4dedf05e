//! The flows of a stream: its MACs and VLANs, and the order in which they are used.

use bridge_model::types::{MacAddr, VlanId, Vni};

use crate::tunnel::Tunnel;

/// A range of consecutive MAC addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MacRange {
    /// The first address.
    pub first: MacAddr,
    /// Number of addresses; at least one.
    pub count: u32,
}

/// The tagging of a stream's frames, when sent or when received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tagging {
    /// Without a tag.
    Untagged,
    /// Tagged with a range of VIDs.
    Tagged {
        /// The first VID.
        first: VlanId,
        /// Number of VIDs; at least one.
        count: u16,
    },
    /// Untagged, in a tunnel with a range of VNIs.
    Tunnelled {
        by: Tunnel,
        /// The first VNI.
        first: Vni,
        /// Number of VNIs; at least one.
        count: u16,
    },
}

impl Tagging {
    /// The number of VLANs. Untagged frames count as one.
    pub const fn count(self) -> u16 {
        match self {
            Self::Untagged => 1,
            Self::Tagged { count, .. } | Self::Tunnelled { count, .. } => count,
        }
    }

    /// The VID or VNI of the stream's VLAN with the 0-based index `lane`.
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

    /// The same tagging as seen from the other end of the tunnel.
    #[must_use]
    pub const fn reversed(self) -> Self {
        match self {
            Self::Tunnelled { by, first, count } => {
                Self::Tunnelled { by: by.reversed(), first, count }
            }
            other => other,
        }
    }

    /// Returns the tagging with the remote MAC set to `peer`, if its tunnel leads to `theirs`.
    #[must_use]
    pub fn resolved(self, theirs: std::net::IpAddr, peer: MacAddr) -> Self {
        match self {
            Self::Tunnelled { by, first, count } if by.theirs == theirs => {
                Self::Tunnelled { by: Tunnel { peer, ..by }, first, count }
            }
            other => other,
        }
    }
}

/// The order in which the flows of a stream are used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// Round robin.
    #[default]
    Incremental,
    /// Pseudo-random, and the same in every run.
    Random,
    /// As `Random`, and each flow sends a train of frames in a row.
    Trains,
}

/// The frames of a train: the segments of one TCP super-frame of 64 KiB at an MTU of 1500.
const TRAIN: u64 = 45;

/// The flows of a stream: `count` combinations of source, destination and VLAN. The n-th source sends to the n-th
/// destination in one VLAN, so the load on a MAC table or flow cache grows linearly with the number of MACs.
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
    /// The 0-based index of the flow's VLAN within the stream.
    pub lane: u16,
}

#[derive(Clone, Copy, Debug)]
struct Side {
    first: u64,
    index: Ratio,
}

/// A fixed-point ratio that maps a flow index to one of `count` items without a division: the item index is the upper
/// 32 bits of the product.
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
    /// Creates the flows between two MAC ranges over `vlans` VLANs.
    pub fn new(source: MacRange, destination: MacRange, vlans: u16, order: Order) -> Self {
        let count = source.count.max(destination.count).max(u32::from(vlans));
        let side = |macs: MacRange| Side {
            first: macs.first.to_u64(),
            index: Ratio::new(macs.count, count),
        };
        let lane = Ratio::new(u32::from(vlans), count);
        Self { order, count, next: 0, source: side(source), destination: side(destination), lane }
    }

    /// The number of flows.
    pub const fn count(&self) -> u32 {
        self.count
    }

    /// Returns the flow of the frame with this sequence number, and advances.
    #[inline]
    pub const fn take(&mut self, sequence: u64) -> Flow {
        let index = self.next_index(sequence);
        self.get(index)
    }

    /// Returns the flow index of the frame with this sequence number, and advances.
    #[inline]
    pub const fn next_index(&mut self, sequence: u64) -> u32 {
        match self.order {
            Order::Incremental => {
                let flow = self.next;
                self.next = if flow + 1 == self.count { 0 } else { flow + 1 };
                flow
            }
            Order::Random => scatter(sequence, self.count),
            Order::Trains => scatter(sequence / TRAIN, self.count),
        }
    }

    /// Returns the flow with index `flow`, which must be below the count.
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

/// Maps `sequence` to a pseudo-random number below `count` (the finaliser of `SplitMix64`).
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

    fn macs(first: u64, count: u32) -> MacRange {
        MacRange { first: MacAddr::from_u64(first), count }
    }

    #[test]
    fn each_source_mac_has_one_destination_and_one_vlan() {
        for order in [Order::Incremental, Order::Random] {
            let mut flows = Flows::new(macs(1000, 100), macs(9000, 100), 10, order);
            let mut lanes = BTreeMap::new();
            for sequence in 0..1000 {
                let flow = flows.take(sequence);
                assert_eq!(flow.destination - 9000, flow.source - 1000);
                assert_eq!(*lanes.entry(flow.source).or_insert(flow.lane), flow.lane);
            }
        }
    }

    #[test]
    fn trains_change_flow_after_45_frames() {
        let mut flows = Flows::new(macs(0, 5000), macs(9000, 5000), 10, Order::Trains);
        let sent: Vec<Flow> = (0..450).map(|sequence| flows.take(sequence)).collect();
        let lens: Vec<usize> = sent.chunk_by(Flow::eq).map(<[Flow]>::len).collect();
        assert_eq!(lens, [45; 10]);
    }

    proptest! {
        #[test]
        fn one_round_covers_exactly_the_configured_macs_and_vlans(
            sources in 1_u32..3000, destinations in 1_u32..3000, vlans in 1_u16..4094
        ) {
            let (from, to) = (macs(0, sources), macs(0, destinations));
            let mut flows = Flows::new(from, to, vlans, Order::Incremental);
            let all: Vec<Flow> = (0..u64::from(flows.count())).map(|n| flows.take(n)).collect();
            let met = |of: fn(&Flow) -> u64| all.iter().map(of).collect::<BTreeSet<u64>>();
            prop_assert_eq!(met(|flow| flow.source), (0..u64::from(sources)).collect());
            prop_assert_eq!(met(|flow| flow.destination), (0..u64::from(destinations)).collect());
            prop_assert_eq!(met(|flow| u64::from(flow.lane)), (0..u64::from(vlans)).collect());
        }

        #[test]
        fn random_flow_index_is_below_flow_count(sequence: u64, count in 1_u32..10_000_000) {
            prop_assert!(scatter(sequence, count) < count);
        }
    }
}
