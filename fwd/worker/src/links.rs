//! Link state: polled by a control thread, and read by workers as one byte per interface.

use bridge_model::types::InterfaceId;
use rte_rs::{Device, LinkState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

const UP: u8 = 1;
const TRANSIT: u8 = 2;

/// The flags of each interface's link. Links are down until a [`LinkMonitor`] sets them up.
///
/// A transit trunk also counts as down from the *transit deadline* on, which passes only in a stall. The switches may
/// have opened a loop meanwhile, and a worker can resume before any thread that could stop it.
#[derive(Clone, Debug)]
pub struct Links {
    flags: Arc<[AtomicU8]>,
    /// In ticks.
    transit_deadline: Arc<AtomicU64>,
}

impl Links {
    /// Creates flags for interface numbers below `interfaces`.
    pub fn new(interfaces: usize) -> Self {
        let flags = (0..interfaces).map(|_| AtomicU8::new(0)).collect();
        Self { flags, transit_deadline: Arc::new(u64::MAX.into()) }
    }

    /// Returns the number of interfaces.
    pub fn len(&self) -> usize {
        self.flags.len()
    }

    pub fn is_empty(&self) -> bool {
        self.flags.is_empty()
    }

    /// Whether the interface can send.
    #[inline]
    pub fn is_up(&self, interface: InterfaceId) -> bool {
        self.flags.get(interface.index()).is_some_and(|flags| {
            let flags = flags.load(Ordering::Relaxed);
            flags == UP || flags == UP | TRANSIT && !self.has_transit_stalled()
        })
    }

    /// Sets whether the interface has carrier.
    pub fn set(&self, interface: InterfaceId, up: bool) {
        self.set_flag(interface, UP, up);
    }

    /// Sets whether the transit deadline applies to the interface.
    pub fn set_transit(&self, interface: InterfaceId, is_transit: bool) {
        self.set_flag(interface, TRANSIT, is_transit);
    }

    fn set_flag(&self, interface: InterfaceId, flag: u8, is_set: bool) {
        let Some(flags) = self.flags.get(interface.index()) else { return };
        if is_set {
            flags.fetch_or(flag, Ordering::Relaxed);
        } else {
            flags.fetch_and(!flag, Ordering::Relaxed);
        }
    }

    /// Whether the transit deadline has passed.
    #[cold]
    pub fn has_transit_stalled(&self) -> bool {
        rte_rs::ticks() >= self.transit_deadline.load(Ordering::Relaxed)
    }

    /// Moves the transit deadline to `until`, in ticks, unless it has passed.
    pub fn extend_transit(&self, until: u64) {
        if !self.has_transit_stalled() {
            self.transit_deadline.store(until, Ordering::Relaxed);
        }
    }

    /// Lifts a transit deadline that has passed.
    pub fn resume_transit(&self) {
        self.transit_deadline.store(u64::MAX, Ordering::Relaxed);
    }
}

/// A change of an interface's link state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkChange {
    pub interface: InterfaceId,
    pub from: LinkState,
    pub to: LinkState,
}

/// Polls the link state of devices and publishes it to the workers. A control thread calls [`poll`](Self::poll) about
/// every 10 ms, which bounds how long frames are sent into a dead link.
#[derive(Debug)]
pub struct LinkMonitor {
    links: Links,
    known: Vec<LinkState>,
}

impl LinkMonitor {
    /// Creates a monitor with every link down.
    pub fn new(links: Links) -> Self {
        let known = vec![LinkState::Down; links.len()];
        Self { links, known }
    }

    /// Polls each device, and returns the changes since the last call. Interfaces that are not listed keep their state.
    pub fn poll<'d>(
        &mut self,
        devices: impl IntoIterator<Item = (InterfaceId, &'d Device)>,
    ) -> Vec<LinkChange> {
        let states = devices.into_iter().map(|(interface, device)| (interface, device.link()));
        states.filter_map(|(interface, to)| self.record(interface, to)).collect()
    }

    /// Sets the state of one link directly, for example after its device was unplugged.
    pub fn record(&mut self, interface: InterfaceId, to: LinkState) -> Option<LinkChange> {
        let known = self.known.get_mut(interface.index())?;
        let from = std::mem::replace(known, to);
        self.links.set(interface, to == LinkState::Up);
        (from != to).then_some(LinkChange { interface, from, to })
    }

    /// Returns the last known state of a link.
    pub fn state(&self, interface: InterfaceId) -> LinkState {
        self.known.get(interface.index()).copied().unwrap_or(LinkState::Down)
    }
}
