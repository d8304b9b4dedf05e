//! A slow, readable reference implementation of the forwarding rules, against which the data plane is tested.
//!
//! The oracle walks a frame through the topology's objects as the rules describe, with one MAC table per bridge and one
//! per gateway bridge and VID. It shares types but no logic with the compiled tables, so any disagreement shows a bug
//! in one of them.
//!
//! The oracle covers one host and runs no protocols. A spanning tree frame is consumed or relayed, and any resulting
//! flush is up to the caller of [`Oracle::flush`]. The caller also supplies the resolved next hops, the peers that are
//! down, and the IP-to-MAC bindings.
//!
//! ```text
//! frame -- mod: sections 2 to 5 in order
//!   |-- underlay: an IP packet of the fabric, for us, for a protocol, for the kernel (U0 to U9)
//!   |     |-- fragment: a tunnel packet in several parts (U14, F10)
//!   |     `-- tunnel: out of a tunnel (U10, U11), and into one (F3)
//!   |-- reserved: addressed to a bridge (section 5)
//!   `-- classify, learn, walk: which bridge, who sent it, where to (sections 3 and 4)
//!         `-- suppress: an ARP/ND request that is answered here
//! site, overlay: topology queries, for this host and for its peers
//! generate: random sites and frames to compare on
//! ```
#![forbid(unsafe_code)]

mod capture;
mod classify;
mod fdb;
mod forward;
mod fragment;
pub mod generate;
mod groups;
mod isolation;
mod learn;
mod leases;
mod outcome;
mod overlay;
mod policy;
mod rate_limit;
mod reserved;
mod rewrite;
mod site;
mod source_guard;
mod storm;
mod suppress;
mod tunnel;
mod underlay;

pub use capture::captured_frames;
pub use outcome::{Copy, Exit, Learned, Notice, Outcome};

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{BridgePortKey, Domain, HostView, Scope};
use bridge_model::topology::{Ageing, LinkKey, StormControl, Topology};
use bridge_model::types::{IndividualMac, InterfaceId, MacAddr, Name, VlanId};
use wire::ethernet::Header;
use wire::reserved as reserved_addresses;
use wire::tunnel::Mark;

use classify::{Arrival, Ingress};
use fdb::Fdb;
use fragment::{Fragments, Reassembled};
use rate_limit::RateBuckets;
use rewrite::Transit;
use site::Site;
use storm::{Direction, Storms};
use suppress::KnownNeighbor;
use tunnel::Decapsulated;
use underlay::{Received, Side};

/// One host with its bridges and their MAC tables.
#[derive(Clone, Debug)]
pub struct Oracle {
    site: Site,
    now: Duration,
    /// MAC tables by bridge and, for a transparent bridge, the payload's outer VID.
    bridges: BTreeMap<(Name, Option<VlanId>), Fdb>,
    /// MAC tables by gateway bridge and VID (or QinQ pair), linked or not.
    gateways: BTreeMap<LinkKey, Fdb>,
    storms: Storms,
    rate_buckets: RateBuckets,
    fragments: Fragments,
    /// IP-to-MAC bindings of the bridges with ARP/ND suppression.
    known: BTreeMap<(Name, IpAddr), KnownNeighbor>,
    /// The notices caused by the last frame.
    notices: Vec<Notice>,
    /// Whether the last frame was flooded.
    has_flooded: bool,
}

impl Oracle {
    /// A host that has learned nothing yet.
    pub fn new(topology: Topology, view: HostView) -> Self {
        Self {
            site: Site { topology, view, neighbors: BTreeMap::new() },
            now: Duration::ZERO,
            bridges: BTreeMap::new(),
            gateways: BTreeMap::new(),
            storms: Storms::default(),
            rate_buckets: RateBuckets::default(),
            fragments: Fragments::default(),
            known: BTreeMap::new(),
            notices: Vec::new(),
            has_flooded: false,
        }
    }

    /// Sets or clears the MAC of an underlay next hop. Its address is unique in the site, so it implies the link.
    pub fn set_neighbor(&mut self, next_hop: IpAddr, mac: Option<MacAddr>) {
        match mac {
            Some(mac) => self.site.neighbors.insert(next_hop, mac),
            None => self.site.neighbors.remove(&next_hop),
        };
    }

    /// Binds an address to a MAC in a bridge with `neighborSuppression` (rules S5 to S8). `is_router` applies to IPv6.
    /// Resets repeat detection for the address.
    pub fn set_known_neighbor(
        &mut self,
        bridge: &Name,
        address: IpAddr,
        mac: MacAddr,
        is_router: bool,
    ) {
        let known = KnownNeighbor { mac, is_router, answered: BTreeMap::new() };
        self.known.insert((bridge.clone(), address), known);
    }

    /// Removes a binding set by [`Self::set_known_neighbor`].
    pub fn forget_neighbor(&mut self, bridge: &Name, address: IpAddr) {
        self.known.remove(&(bridge.clone(), address));
    }

    /// Processes `frame`, received on `interface` at `now`, and returns its outcome. Time never goes backwards.
    pub fn frame(&mut self, now: Duration, interface: InterfaceId, frame: &[u8]) -> Outcome {
        self.tick(now);
        self.notices.clear();
        self.has_flooded = false;
        self.decide(interface, frame).unwrap_or_else(Outcome::Dropped)
    }

    /// Returns the protocol notices caused by the last frame, sorted.
    pub fn notices(&self) -> &[Notice] {
        &self.notices
    }

    /// Whether the last frame was flooded.
    pub const fn has_flooded(&self) -> bool {
        self.has_flooded
    }

    /// Decides a frame's outcome by applying sections 2 to 5 of the forwarding rules in order.
    fn decide(&mut self, interface: InterfaceId, frame: &[u8]) -> Result<Outcome, DropReason> {
        // 2.1: the header must be complete.
        let header = Header::parse(frame).map_err(|_| DropReason::Malformed)?;
        // 2.2: the source must be a unicast MAC.
        let source = IndividualMac::try_from(header.source).map_err(|_| DropReason::BadSource)?;
        // 2.3: the port must exist and be up.
        let control = reserved_addresses::classify(frame, &header);
        let ports = self.site.ports(interface)?;
        if control.is_none()
            && let Some((side, popped)) = self.site.side(interface, ports, &header)?
        {
            let transit = Transit::new(frame, header, popped);
            let received = match side {
                Side::Wire(link) => self.site.receive(&link, &transit, popped)?,
                Side::Kernel(link) => return Ok(link.send_from_kernel(&transit)),
            };
            return match received {
                Received::Decapsulated(inner) => self.forward_inner(*inner),
                Received::Fragment(to_kernel) => self.fragment(interface, frame, to_kernel),
                Received::Done(outcome, notices) => {
                    self.notices = notices;
                    Ok(outcome)
                }
            };
        }
        // The underlay needs LACP whatever the state of a trunk on the same LAG.
        if ports.underlay_lag && control == Some(reserved_addresses::ReservedClass::LinkLocal(0x2))
        {
            return Ok(Outcome::Consumed(PuntReason::SlowProtocol));
        }
        self.site.check_admin(ports, &header, control.is_some())?;
        // 2.4: reserved destinations.
        if let Some(class) = control {
            return Ok(self.site.reserved(ports, class, header, frame));
        }
        // 2.5 and 3: classification.
        let arrival = self.site.classify(ports, &header)?;
        let transit = Transit::new(frame, header, arrival.popped);
        // 2.8: a frame that the source guard refuses counts against no limit.
        self.site.check_source_guard(&arrival, frame)?;
        // 2.7: the rate limit comes before the limits of rule 2.6.
        if let Some(limit) = self.site.rate_limit(&arrival.domain, &arrival.bridge_port) {
            self.rate_buckets.admit(self.now, limit, Direction::In, &transit)?;
        }
        // 2.6: storm control runs after classification, so that an unclassified frame spends no token.
        if let Some(kind) = self.flood_kind(&arrival, &header) {
            let at = arrival.port_and_vid();
            self.storms.admit(self.now, at, &arrival.storm, (Direction::In, kind))?;
        }
        // 4: learning and forwarding.
        if header.destination == MacAddr::BROADCAST && wire::rarp::is_announcement(frame, &header) {
            self.check_announcement(&arrival, source)?;
        }
        self.learn(&arrival, source)?;
        self.forward(&arrival, &transit)
    }

    /// U6 and U14: handles a fragment. A reassembled packet is processed as if it had arrived whole.
    fn fragment(
        &mut self,
        interface: InterfaceId,
        frame: &[u8],
        to_kernel: Option<Outcome>,
    ) -> Result<Outcome, DropReason> {
        match self.fragments.add(&self.site, self.now, frame, to_kernel.is_some()) {
            Reassembled::NotOurs => to_kernel.ok_or(DropReason::TunnelFragment),
            Reassembled::Done(outcome) => Ok(outcome),
            Reassembled::Frame(whole) => self.decide(interface, &whole),
        }
    }

    /// Returns the number of incomplete packets dropped since the last call (rule U14).
    pub fn take_given_up(&mut self) -> usize {
        std::mem::take(&mut self.fragments.given_up)
    }

    /// Learns from and forwards a decapsulated frame (rule U12, section 4).
    fn forward_inner(&mut self, inner: Decapsulated) -> Result<Outcome, DropReason> {
        let arrival = Arrival {
            domain: self.site.domain_of(&inner.bridge),
            payload_vid: inner.payload_vid,
            bridge_port: inner.bridge_port,
            ingress: Ingress::Tunnel(inner.port, inner.mark),
            popped: 0,
            storm: StormControl::OFF,
        };
        if !inner.mark.is_redirected()
            && !self.site.has_isolation_mark(&arrival, Mark::ISOLATED_REDIRECTED)
        {
            self.learn(&arrival, inner.source)?;
        } else if inner.mark == Mark::TENTATIVE && inner.header.destination.is_group() {
            self.learn_tentatively(&arrival, inner.source)?;
        }
        let transit = Transit::unchanged(&inner.frame, inner.header).with_priority(inner.priority);
        self.forward(&arrival, &transit)
    }

    /// Every learned entry, ascending; static ones are not among them.
    pub fn learned(&self) -> Vec<Learned> {
        let mut learned = Vec::new();
        for ((owner, domain_vid), table) in self.domain_tables() {
            for (mac, entry) in table.iter() {
                let Some(port) = self.site.port_of(&entry.bridge_port) else { continue };
                let key = self.site.link_key(&entry.bridge_port);
                let key = key.filter(|_| self.site.topology.trunks.contains_key(&port));
                let vid = key.map(|key| (key.vid, key.inner_vid));
                learned.push(Learned { owner: owner.clone(), domain_vid, mac, port, vid });
            }
        }
        learned.sort();
        learned
    }

    /// Returns each learning domain's MAC table once: the bridges' tables, and the gateway bridges' tables for unlinked
    /// VIDs. Tables of linked VIDs are skipped, because they duplicate the bridge's table.
    fn domain_tables(&self) -> impl Iterator<Item = ((&Name, Option<VlanId>), &Fdb)> {
        let bridges = self.bridges.iter().map(|((bridge, vid), table)| ((bridge, *vid), table));
        let transit = self
            .gateways
            .iter()
            .filter(|(key, _)| matches!(self.site.domain_behind(key), Domain::Transit(..)))
            .map(|(key, table)| ((&key.gateway_bridge, Some(key.vid)), table));
        bridges.chain(transit)
    }

    /// Advances the time to `now`, and expires old entries and fragments.
    pub fn tick(&mut self, now: Duration) {
        self.now = self.now.max(now);
        let now = self.now;
        self.fragments.expire(now);
        let ageing = |bridge: Option<&Name>| {
            let bridge = bridge.and_then(|bridge| self.site.bridge(bridge));
            bridge.map_or(Ageing::default(), |bridge| bridge.ageing).get()
        };
        for ((bridge, _), table) in &mut self.bridges {
            table.expire(now, ageing(Some(bridge)));
        }
        for (key, table) in &mut self.gateways {
            let link = self.site.topology.vlan_links.get(key);
            let link = link.filter(|link| self.site.is_attached(&link.key));
            table.expire(now, ageing(link.map(|link| &link.bridge)));
        }
    }

    /// Removes the learned entries in `scope`.
    pub fn flush(&mut self, scope: &Scope) {
        let topology = self.site.topology.clone();
        self.retain(|domain, bridge_port| !scope.covers(&topology, domain, bridge_port));
    }

    /// Forgets one learned MAC of a bridge.
    pub fn forget(&mut self, bridge: &Name, payload_vid: Option<VlanId>, mac: IndividualMac) {
        if let Some(table) = self.bridges.get_mut(&(bridge.clone(), payload_vid)) {
            table.forget(mac);
        }
        let links = self.site.topology.vlan_links.values().filter(|l| l.bridge == *bridge);
        for link in links.filter(|link| self.site.is_attached(&link.key)) {
            if let Some(table) = self.gateways.get_mut(&link.key) {
                table.forget(mac);
            }
        }
    }

    /// Applies a new topology or link state. A learned entry stays if its bridge port is unchanged: usable, in the same
    /// domain, bound to the same interface, and learning.
    pub fn reconfigure(&mut self, topology: Topology, view: HostView) {
        let neighbors = self.site.neighbors.clone();
        let old = std::mem::replace(&mut self.site, Site { topology, view, neighbors });
        let site = self.site.clone();
        self.bridges.retain(|(name, _), _| site.domain_of(name) == old.domain_of(name));
        self.gateways.retain(|key, _| site.domain_behind(key) == old.domain_behind(key));
        self.retain(|domain, bridge_port| {
            site.bridge_ports(domain).contains(bridge_port)
                && site.binding(bridge_port) == old.binding(bridge_port)
                && site.learns(domain, bridge_port)
        });
        // Static entries replace learned ones.
        for key in site.topology.static_macs.keys() {
            if self.static_port(&key.bridge, key.payload_vid, key.mac).is_some() {
                self.forget(&key.bridge, key.payload_vid, key.mac);
            }
        }
        // The table of a new VLAN link starts as a copy of its bridge's.
        let links = site.topology.vlan_links.values();
        for link in links.filter(|link| site.is_attached(&link.key)) {
            let known = self.bridges.get(&(link.bridge.clone(), None)).cloned().unwrap_or_default();
            self.gateways.insert(link.key.clone(), known);
        }
        self.storms.retain(|port| site.storm_control(port));
    }

    /// Keeps only the learned entries for which `keeps` is true, in all tables.
    fn retain(&mut self, keeps: impl Fn(&Domain, &BridgePortKey) -> bool) {
        for ((bridge, _), table) in &mut self.bridges {
            let domain = self.site.domain_of(bridge);
            table.retain(|bridge_port| keeps(&domain, bridge_port));
        }
        for (key, table) in &mut self.gateways {
            let domain = self.site.domain_behind(key);
            table.retain(|bridge_port| keeps(&domain, bridge_port));
        }
    }
}
