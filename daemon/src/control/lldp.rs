//! Sends the LLDP frames of the trunks.

use std::collections::BTreeMap;
use std::time::Duration;

use fwd::counters::Owner;
use protocols::lldp::{self, Advertiser, Host};

use super::housekeeping::Periodic;
use crate::drivers::protocols::{Outgoing, ProtocolHandle};
use crate::state::{Shared, SiteView};

#[derive(Debug, Default)]
pub(super) struct Lldp {
    advertiser: Advertiser,
    ticks: Periodic,
}

impl Lldp {
    pub(super) fn tick(&mut self, now: Duration, shared: &Shared, protocol: &ProtocolHandle) {
        if !self.ticks.is_due(now, lldp::TICK) {
            return;
        }
        let mut neighbors = BTreeMap::new();
        for neighbor in shared.observed.lock().neighbors.iter() {
            *neighbors.entry(neighbor.interface).or_default() += 1;
        }
        let site = shared.site();
        let (topology, view, lags) = (&*site.topology, &site.view, site.tables.lags.as_slice());
        let frames =
            self.advertiser.tick(now, Host { topology, view, lags, neighbors: &neighbors });
        send(frames, &site, protocol);
    }

    /// Sends LLDP shutdown frames, so that neighbours remove this host.
    pub(super) fn stop(&mut self, shared: &Shared, protocol: &ProtocolHandle) {
        let site = shared.site();
        send(self.advertiser.withdraw(&site.view), &site, protocol);
    }
}

fn send(frames: Vec<lldp::Outgoing>, site: &SiteView, protocol: &ProtocolHandle) {
    let frames = frames.into_iter().map(|lldp::Outgoing { trunk, interface, frame }| {
        let slot = site.slots.find(&Owner::Port(trunk)).unwrap_or_default();
        Outgoing { interface, slot, frame }
    });
    protocol.send(frames.collect());
}
