//! The criteria by which a capture selects frames.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, Ordering};

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::{Direction, VlanSet};
use bridge_model::types::{Fid, InterfaceId};
use wire::filter::Filter;

use super::Event;
use crate::counters::PortSlot;

/// A capture's criteria. A frame must match all of them.
#[derive(Debug)]
pub struct Selection {
    /// Whether to capture received frames, sent frames or both. `None` captures only dropped frames.
    pub direction: Option<Direction>,
    /// The drop reasons whose frames are captured, sorted in ascending order.
    pub drops: Vec<DropReason>,
    /// The ports to capture on. A frame must be on one of these ports or on one of `interfaces`, unless both lists are
    /// empty.
    pub ports: Vec<PortSlot>,
    /// The interfaces to capture on, in addition to `ports`. A dropped frame is matched by its ingress interface, or by
    /// its egress interface if the device refused to send it.
    pub interfaces: Vec<InterfaceId>,
    /// Only these VLANs.
    pub vids: Option<VlanSet>,
    /// Only frames of one bridge. The filter then sees the frame inside a tunnel packet.
    pub bridge: Option<FidRange>,
    /// Only frames that match this filter expression.
    pub filter: Option<Filter>,
    /// Maximum bytes kept per frame.
    pub snap_len: usize,
    /// Maximum frames captured per worker.
    pub count: u64,
}

impl Default for Selection {
    /// Selects all received and sent frames.
    fn default() -> Self {
        Self {
            direction: Some(Direction::Both),
            drops: Vec::new(),
            ports: Vec::new(),
            interfaces: Vec::new(),
            vids: None,
            bridge: None,
            filter: None,
            snap_len: usize::MAX,
            count: u64::MAX,
        }
    }
}

impl Selection {
    pub(crate) fn has_event(&self, event: Event) -> bool {
        match event {
            Event::Received => self.direction.is_some_and(Direction::has_rx),
            Event::Sent => self.direction.is_some_and(Direction::has_tx),
            Event::Dropped(reason) => self.drops.binary_search(&reason).is_ok(),
        }
    }

    pub(crate) fn has_port_or_interface(&self, port: PortSlot, interface: InterfaceId) -> bool {
        self.ports.is_empty() && self.interfaces.is_empty()
            || self.ports.contains(&port)
            || self.interfaces.contains(&interface)
    }
}

/// The learning domains of a bridge. They can be set at any time, because a bridge can move to this host during a
/// capture, for example in a takeover.
#[derive(Debug, Default)]
pub struct FidRange(
    /// The first and last fid, packed as `last:16 | first:16`. 0 is the empty range, since no domain has fid 0.
    AtomicU32,
);

impl FidRange {
    /// Replaces the range.
    pub fn set(&self, fids: Option<RangeInclusive<Fid>>) {
        let word = fids.map_or(0, |fids| u32::from(fids.end().0) << 16 | u32::from(fids.start().0));
        self.0.store(word, Ordering::Relaxed);
    }

    pub(crate) fn contains(&self, fid: Fid) -> bool {
        let word = self.0.load(Ordering::Relaxed);
        (word & 0xffff..=word >> 16).contains(&u32::from(fid.0))
    }
}
