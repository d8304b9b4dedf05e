//! Link state: polled by a control thread, and read by workers as one byte per interface.

use bridge_model::types::InterfaceId;
use rte_rs::{Device, LinkState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// One link-up flag per interface. Links are down until a [`LinkMonitor`] sets them up.
#[derive(Clone, Debug)]
pub struct Links(Arc<[AtomicBool]>);

impl Links {
    /// Creates flags for interface numbers below `interfaces`.
    pub fn new(interfaces: usize) -> Self {
        Self((0..interfaces).map(|_| AtomicBool::new(false)).collect())
    }

    /// Returns the number of interfaces.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the interface can send.
    #[inline]
    pub fn is_up(&self, interface: InterfaceId) -> bool {
        self.0.get(interface.index()).is_some_and(|up| up.load(Ordering::Relaxed))
    }

    /// Sets whether the interface can send.
    pub fn set(&self, interface: InterfaceId, up: bool) {
        if let Some(flag) = self.0.get(interface.index()) {
            flag.store(up, Ordering::Relaxed);
        }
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
