//! The work on trunks that must not wait for a compile: claims and BPDUs that arrive, pseudowire hellos, loss of carrier.
//!
//! The control thread does this work in each iteration. While it is busy, the thread `sluice-trunks` stands in.

mod stand_in;
mod transit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::PuntReason;
use bridge_model::compile::{HostView, LagTable, Link};
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, Name, VlanId};
use failover::claims::{Claim, Source};
use failover::transit::Event;
use failover::{Host, gateway};
use fwd::PuntFrame;
use rte_rs::LinkState;
use rtrb::Consumer;

pub use self::stand_in::StandIn;
pub use self::transit::TransitDriver;
use super::failover::LeaseKeeper;
use super::trunk_frames;
use crate::state::{Shared, SiteView};

/// Maximum frames taken from one worker at a time, so that a flood of them does not delay requests.
const BATCH: usize = 256;
/// Maximum number of frames that wait for the control thread.
const MAX_WAITING: usize = 4096;

/// What a worker has punted, as far as the control thread needs it.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all are frames")]
pub enum Punted {
    Frame(PuntFrame),
    /// A current claim, with the trunk and VLAN of its arrival.
    Claim(Name, VlanId, Claim),
}

#[derive(Debug)]
pub struct TrunkWatch {
    shared: Arc<Shared>,
    keeper: Arc<LeaseKeeper>,
    rings: Vec<Consumer<PuntFrame>>,
    pub transit: TransitDriver,
    /// The site and the links of the newest tables.
    host: (Arc<Topology>, HostView),
    /// When the control thread last did this work.
    served_at: Duration,
    waiting: Vec<Punted>,
    /// The number of frames for which `waiting` had no room, by interface.
    pub overruns: BTreeMap<InterfaceId, u64>,
    /// The interfaces that have lost carrier while the control thread was busy.
    pub lost_links: BTreeSet<InterfaceId>,
}

impl TrunkWatch {
    pub fn new(
        shared: Arc<Shared>,
        keeper: Arc<LeaseKeeper>,
        rings: Vec<Consumer<PuntFrame>>,
        transit: TransitDriver,
    ) -> Self {
        let (site, served_at) = (shared.site(), shared.now());
        let host = (Arc::clone(&site.topology), site.view.clone());
        let (waiting, overruns, lost_links) = Default::default();
        Self { shared, keeper, rings, transit, host, served_at, waiting, overruns, lost_links }
    }

    /// Follows tables that are about to be published.
    pub fn configure(&mut self, topology: &Arc<Topology>, view: &HostView) {
        self.host = (Arc::clone(topology), view.clone());
        let (now, interfaces) = (self.shared.now(), self.shared.interfaces.all());
        self.transit.handle(now, &interfaces, Event::Configured(Host { topology, view }));
    }

    /// Does the work on the control thread. Returns what has arrived since the last call.
    pub fn serve(&mut self) -> Vec<Punted> {
        self.served_at = self.shared.now();
        self.follow_trunks();
        std::mem::take(&mut self.waiting)
    }

    fn follow_trunks(&mut self) {
        // The time is read before the poll, or a stall here would look like the absence of BPDUs.
        let (now, site) = (self.shared.now(), self.shared.site());
        for worker in 0..self.rings.len() {
            for _ in 0..BATCH {
                let Ok(frame) = self.rings[worker].pop() else { break };
                let interface = frame.interface;
                let Some(punted) = self.receive(now, &site, frame) else { continue };
                if self.waiting.len() < MAX_WAITING {
                    self.waiting.push(punted);
                } else {
                    *self.overruns.entry(interface).or_default() += 1;
                }
            }
        }
        self.transit.tick(now, &self.shared, &self.keeper);
    }

    fn receive(&mut self, now: Duration, site: &SiteView, frame: PuntFrame) -> Option<Punted> {
        match frame.reason {
            PuntReason::Bpdu | PuntReason::Pvst => {
                let event = Event::Bpdu(frame.interface, &frame.bytes);
                self.transit.handle(now, &self.shared.interfaces.all(), event);
            }
            PuntReason::LoopProbe => {
                let opened = trunk_frames::open(site, &frame);
                if let Some(opened) = opened.filter(|opened| Claim::has_magic(opened.body)) {
                    return self.receive_claim(now, site, opened.arrival?, opened.body);
                }
            }
            _ => {}
        }
        Some(Punted::Frame(frame))
    }

    fn receive_claim(
        &mut self,
        now: Duration,
        site: &SiteView,
        (trunk, vid): (&Name, VlanId),
        payload: &[u8],
    ) -> Option<Punted> {
        let received = self.keeper.claims.open(payload)?;
        let is_current = self.keeper.with_gateway(|gateway| gateway.claims().is_current(&received));
        let claim = is_current.then(|| received.claim.clone());
        self.keeper.claims.put(Source::Trunk(trunk.clone(), vid), received);
        let (claim, segment) = (claim?, &site.topology.trunks.get(trunk)?.gateway_bridge);
        if claim.host != site.view.host && claim.was_sent_in(segment, vid) {
            self.transit.handle(now, &self.shared.interfaces.all(), Event::Claim(trunk));
        }
        Some(Punted::Claim(trunk.clone(), vid, claim))
    }

    /// Acts on the loss of carrier of trunks and underlay links. Their return needs a compile anyway. Returns whether
    /// any is new.
    fn find_lost_links(&mut self) -> bool {
        let (site, interfaces) = (self.shared.site(), self.shared.interfaces.all());
        let trunks = site.topology.trunks.values();
        let trunks = trunks.flat_map(|trunk| trunk_frames::links_here(&site, trunk));
        let underlay = site.tables.underlay.links.iter().map(|link| link.interface);
        let members = site.tables.lags.iter().flat_map(LagTable::interfaces);
        let ((topology, view), mut is_any_new) = (&mut self.host, false);
        for id in trunks.chain(underlay).chain(members) {
            let interface = interfaces.get(id).filter(|interface| interface.is_present());
            if let Some(known) = view.interfaces.get_mut(id.index())
                && known.link == Link::Up
                && interface.is_some_and(|interface| interface.poll_link() != LinkState::Up)
            {
                (known.link, is_any_new) = (Link::Down, true);
                self.transit.links.set(id, false);
                self.lost_links.insert(id);
            }
        }
        if is_any_new {
            let host = Host { topology, view };
            self.keeper.handle(gateway::Event::Links(host));
            self.transit.handle(self.shared.now(), &interfaces, Event::Configured(host));
        }
        is_any_new
    }
}
