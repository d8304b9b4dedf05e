//! Which frames a capture wants.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, Ordering};

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::{Direction, VlanSet};
use bridge_model::types::{Fid, InterfaceId};
use wire::filter::Filter;

use super::Event;
use crate::counters::PortSlot;

/// The frames of a capture: those for which everything here holds.
#[derive(Debug)]
pub struct Selection {
    /// Received frames, sent frames, or both; `None`: only dropped ones.
    pub direction: Option<Direction>,
    /// Frames that are dropped for these reasons, ascending.
    pub drops: Vec<DropReason>,
    /// A frame has to be on one of these ports or of `interfaces`, unless both lists are empty.
    pub ports: Vec<PortSlot>,
    /// See `ports`. A dropped frame is on the interface that it came by, unless a device refused it.
    pub interfaces: Vec<InterfaceId>,
    /// Only these VLANs.
    pub vids: Option<VlanSet>,
    /// Only frames of one bridge. The filter then sees the frame inside a tunnel packet.
    pub bridge: Option<Domains>,
    /// Only frames that it matches.
    pub filter: Option<Filter>,
    /// The most bytes that are kept of a frame.
    pub snap_len: usize,
    /// The most frames that one worker captures.
    pub count: u64,
}

impl Default for Selection {
    /// All that is received and sent.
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

    pub(crate) fn has_place(&self, port: PortSlot, interface: InterfaceId) -> bool {
        self.ports.is_empty() && self.interfaces.is_empty()
            || self.ports.contains(&port)
            || self.interfaces.contains(&interface)
    }
}

/// The learning domains of a bridge. A bridge can come to this host while it is captured, by a takeover for
/// example, so they can be set at any time.
#[derive(Debug, Default)]
pub struct Domains(
    /// `last:16 | first:16`; 0, which is no domain's number, stands for none.
    AtomicU32,
);

impl Domains {
    /// Replaces them.
    pub fn set(&self, fids: Option<RangeInclusive<Fid>>) {
        let word = fids.map_or(0, |fids| u32::from(fids.end().0) << 16 | u32::from(fids.start().0));
        self.0.store(word, Ordering::Relaxed);
    }

    pub(crate) fn contains(&self, fid: Fid) -> bool {
        let word = self.0.load(Ordering::Relaxed);
        (word & 0xffff..=word >> 16).contains(&u32::from(fid.0))
    }
}
