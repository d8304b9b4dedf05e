//! Section 4: forwards a frame through the gateway bridge and the bridge, each with its own table.
//!
//! ```text
//! trunk --> gateway bridge, table of its VID --link--> bridge, its table --> access ports, peers
//!                     |                                   |
//!                     +--> other trunks (transit)         +--> further links --> trunks
//! ```

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortKey, Domain};
use bridge_model::topology::{GatewayBridge, LinkKey, StormControl, TrunkPort};
use bridge_model::types::{
    IndividualMac, InterfaceId, MacAddr, Name, SegmentId, Tpid, VlanId, VlanTag,
};
use wire::ethernet::{ADDRESSES_LEN, Header, has_tag_at};
use wire::tunnel::Mark;

use super::Oracle;
use super::classify::Arrival;
use super::outcome::{Copy, EgressCopies, Exit, Notice, Outcome, Refused};
use super::rewrite::Transit;
use super::site::Site;
use super::storm::{Direction, Kind};

impl Oracle {
    /// Forwards a frame whose source has been learned.
    pub(super) fn forward(
        &mut self,
        arrival: &Arrival,
        transit: &Transit<'_>,
    ) -> Result<Outcome, DropReason> {
        let destination = transit.header.destination;
        // A frame addressed to its own source MAC is a hairpin, whether or not the MAC is learned.
        if destination == transit.header.source {
            return Err(DropReason::Hairpin);
        }
        match self.look_up(arrival, destination) {
            Some(bridge_port) if bridge_port == arrival.bridge_port => Err(DropReason::Hairpin),
            Some(bridge_port) if self.site.isolates(arrival, &bridge_port) => {
                Err(DropReason::PortIsolated)
            }
            Some(bridge_port) if self.site.redirects(arrival, &bridge_port) => {
                Ok(self.send_copies(arrival, transit, &[bridge_port], None))
            }
            Some(bridge_port) if self.site.violates_split_horizon(arrival, &bridge_port) => {
                Err(DropReason::SplitHorizon)
            }
            Some(bridge_port)
                if arrival.mark().is_flooded() && !self.site.takes_floods(&bridge_port) =>
            {
                Err(DropReason::TrunkStandby)
            }
            Some(bridge_port) => Ok(self.send_copies(arrival, transit, &[bridge_port], None)),
            None => self.flood(arrival, transit),
        }
    }

    /// Returns the kind of BUM that a frame is, or `None` if it will not be flooded.
    pub(super) fn flood_kind(&self, arrival: &Arrival, header: &Header) -> Option<Kind> {
        let is_unknown = header.destination != header.source
            && self.look_up(arrival, header.destination).is_none();
        is_unknown.then(|| Kind::of_group(header.destination).unwrap_or(Kind::UnknownUnicast))
    }

    /// Looks up a MAC. For a frame from a trunk, the gateway bridge's table is searched before the bridge's. A group
    /// address is never found.
    fn look_up(&self, arrival: &Arrival, destination: MacAddr) -> Option<BridgePortKey> {
        let mac = IndividualMac::try_from(destination).ok()?;
        self.site
            .link_key(&arrival.bridge_port)
            .and_then(|key| self.look_up_gateway(&key, mac))
            .or_else(|| self.look_up_bridge(arrival, mac))
    }

    fn flood(&mut self, arrival: &Arrival, transit: &Transit<'_>) -> Result<Outcome, DropReason> {
        let group = Kind::of_group(transit.header.destination);
        let kind = group.unwrap_or(Kind::UnknownUnicast);
        if self.is_refresh_reply(arrival, transit) {
            return Err(DropReason::Reserved);
        }
        if let Some(answer) = self.answer(arrival, transit) {
            return Ok(answer);
        }
        let mut others = self.site.bridge_ports(&arrival.domain);
        others.retain(|bridge_port| {
            *bridge_port != arrival.bridge_port && self.site.takes_floods(bridge_port)
        });
        let listeners = self.site.group_of(&arrival.domain).map(|group| group.listeners);
        others.retain(|bridge_port| {
            !listeners.iter().flatten().any(|listener| listener == bridge_port)
        });
        if others.is_empty() && listeners.is_none() {
            return Err(DropReason::NoDestination);
        }
        let is_isolating = others.iter().any(|to| self.site.isolates(arrival, to));
        others.retain(|to| !self.site.isolates(arrival, to));
        others.retain(|bridge_port| !self.site.violates_split_horizon(arrival, bridge_port));
        if others.is_empty() && (listeners.is_none() || arrival.is_tunnelled()) {
            return Err(if is_isolating {
                DropReason::PortIsolated
            } else {
                DropReason::SplitHorizon
            });
        }
        if group.is_none() {
            others.retain(|bridge_port| {
                self.site.takes_unknown_unicast(&arrival.domain, bridge_port)
            });
            if others.is_empty() && self.site.group_for(arrival, kind).is_none() {
                return Err(DropReason::UnknownUnicast);
            }
        }
        // Sort, so that the first copies win if storm control admits only some on a port.
        others.sort();
        self.has_flooded = true;
        let outcome = self.send_copies(arrival, transit, &others, Some(kind));
        // A flooded frame gets no MTU notice, since another copy may have reached its destination.
        self.notices.retain(|notice| !matches!(notice, Notice::TooBig { .. }));
        Ok(outcome)
    }

    /// Sends one copy to each bridge port. `flooded` frames are subject to egress storm control, and are marked as
    /// flooded for other hosts.
    fn send_copies(
        &mut self,
        arrival: &Arrival,
        transit: &Transit<'_>,
        bridge_ports: &[BridgePortKey],
        flooded: Option<Kind>,
    ) -> Outcome {
        let bridge = match &arrival.domain {
            Domain::Bridge(name) | Domain::Transparent(name) => self.site.bridge(name),
            Domain::Transit(..) => None,
        };
        let is_isolated = self.site.is_from_isolated(arrival);
        let mark =
            if is_isolated { Mark::ISOLATED } else { Mark::from(self.site.segment_of(arrival)) };
        let mark = match flooded {
            Some(_) => mark.flooded(),
            None if arrival.is_tunnelled() && is_isolated => Mark::ISOLATED_REDIRECTED,
            None if arrival.is_tunnelled() => Mark::REDIRECTED,
            None => mark,
        };
        let mut egress = EgressCopies::default();
        for bridge_port in bridge_ports {
            let tried = match self.site.peer_at(bridge_port).zip(bridge) {
                Some((peer, bridge)) => Some(self.site.encapsulate(bridge, &peer, mark, transit)),
                None => self.site.send_to_local_port(transit, bridge_port),
            };
            let Some(tried) = tried else { continue };
            let limits = flooded.zip(self.site.egress_storm_limits(bridge_port));
            let refused = limits.and_then(|(kind, (at, control))| {
                self.storms.admit(self.now, (&at.0, at.1), &control, (Direction::Out, kind)).err()
            });
            let refused = refused.or_else(|| {
                let is_local = self.site.peer_at(bridge_port).is_none();
                let limit =
                    self.site.rate_limit(&arrival.domain, bridge_port).filter(|_| is_local)?;
                self.rate_buckets.admit(self.now, limit, Direction::Out, transit).err()
            });
            let tried = match refused {
                Some(reason) => {
                    let exit = match tried {
                        Ok(copy) => Exit::Interface(copy.interface),
                        Err(refused) => refused.exit,
                    };
                    Err(Refused { exit, reason, reported_mtu: None })
                }
                None => tried,
            };
            match (tried, self.site.peer_at(bridge_port)) {
                (Ok(whole), Some(peer)) => {
                    for copy in self.fragments.fragment(&self.site, &peer, whole) {
                        egress.push(Ok(copy));
                    }
                }
                (tried, _) => egress.push(tried),
            }
        }
        if let Some(group) = flooded.and_then(|kind| self.site.group_for(arrival, kind)) {
            match self.site.to_group(&group, transit) {
                Ok(whole) => {
                    for copy in self.fragments.fragment(&self.site, &group.peer, whole) {
                        egress.push(Ok(copy));
                    }
                }
                refused => egress.push(refused),
            }
        }
        let (outcome, notices) = egress.finish();
        self.notices = notices;
        outcome
    }
}

impl Site {
    /// Returns the local port and VLAN of a bridge port, with the port's storm limits.
    fn egress_storm_limits(
        &self,
        bridge_port: &BridgePortKey,
    ) -> Option<((Name, Option<VlanId>), StormControl)> {
        let port = match bridge_port {
            BridgePortKey::Access(port) => port.clone(),
            BridgePortKey::Peer(_) | BridgePortKey::Standby(..) => return None,
            BridgePortKey::Trunk { .. } | BridgePortKey::Segment { .. } => {
                self.trunk_to(bridge_port)?.name.clone()
            }
        };
        let control = self.storm_control(&port)?;
        Some(((port, self.link_key(bridge_port).map(|key| key.vid)), control))
    }

    /// The VLAN link that leads to a bridge port behind a trunk.
    pub(super) fn link_key(&self, bridge_port: &BridgePortKey) -> Option<LinkKey> {
        match bridge_port {
            BridgePortKey::Access(_) | BridgePortKey::Peer(_) | BridgePortKey::Standby(..) => None,
            BridgePortKey::Trunk { trunk, vid, inner_vid } => {
                let gateway_bridge = self.topology.trunks.get(trunk)?.gateway_bridge.clone();
                Some(LinkKey { gateway_bridge, vid: *vid, inner_vid: *inner_vid })
            }
            BridgePortKey::Segment { gateway_bridge, vid, inner_vid } => {
                let gateway_bridge = gateway_bridge.clone();
                Some(LinkKey { gateway_bridge, vid: *vid, inner_vid: *inner_vid })
            }
        }
    }

    /// Returns the ID by which other hosts know a frame's source Ethernet segment.
    fn segment_of(&self, arrival: &Arrival) -> SegmentId {
        let key = self.link_key(&arrival.bridge_port);
        key.and_then(|key| self.topology.segments().get(&key).copied()).unwrap_or_default()
    }

    /// Whether a frame is redirected from one tunnel into another (redundancy rule 6). That happens if a peer sent it
    /// only to this host, this host has a trunk to the destination's segment, and a third host serves that
    /// segment. Outside mode `mlag`, an external VTEP's frames are not redirected, since it may have flooded them.
    fn redirects(&self, arrival: &Arrival, to: &BridgePortKey) -> bool {
        let Some((key, host)) = self.link_key(to).zip(self.peer_at(to)) else { return false };
        let is_here = |trunk: &TrunkPort| {
            trunk.gateway_bridge == key.gateway_bridge
                && self.carries(trunk, key.vid)
                && self.trunk_is_up(trunk)
                && self.link_here(trunk).is_some()
        };
        let is_host = self.peer_at(&arrival.bridge_port).is_some_and(|sender| sender.is_host());
        arrival.is_tunnelled()
            && (is_host || self.shares(&self.view.host, &key))
            && arrival.bridge_port != host.bridge_port()
            && (arrival.mark() == Mark::NONE || self.has_isolation_mark(arrival, Mark::ISOLATED))
            && self.topology.trunks.values().any(is_here)
    }

    /// Whether split horizon forbids sending the frame to `to`. A frame from a tunnel never leaves by another tunnel
    /// (F6), and a frame never passes between two trunks of one VLAN link unless the gateway bridge has transit (F7).
    pub(super) fn violates_split_horizon(&self, arrival: &Arrival, to: &BridgePortKey) -> bool {
        let from = &arrival.bridge_port;
        if arrival.is_tunnelled() && self.peer_at(to).is_some() {
            return from != to;
        }
        // F8 for trunks in transit, which are bridge ports of their own.
        if let Some(key) = self.link_key(to)
            && self
                .topology
                .gateway_bridges
                .get(&key.gateway_bridge)
                .is_some_and(GatewayBridge::transits)
            && self.topology.segments().get(&key) == Some(&arrival.mark().segment())
        {
            return true;
        }
        let Some(key) = self.link_key(from) else { return false };
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        let transits = gateway.is_some_and(GatewayBridge::transits);
        !transits && from != to && self.link_key(to) == Some(key)
    }

    /// Sends one copy to a local port; `None` if the port is not on this host or is down.
    pub(super) fn send_to_local_port(
        &self,
        transit: &Transit<'_>,
        bridge_port: &BridgePortKey,
    ) -> Option<Result<Copy, Refused>> {
        let (interface, push) = match bridge_port {
            BridgePortKey::Access(port) => {
                let port = self.topology.access_ports.get(port);
                (self.interface_if_up(port.and_then(|port| port.binding.as_ref())), Vec::new())
            }
            BridgePortKey::Peer(_) | BridgePortKey::Standby(..) => return None,
            BridgePortKey::Trunk { vid, inner_vid, .. }
            | BridgePortKey::Segment { vid, inner_vid, .. } => {
                let trunk = self.trunk_to(bridge_port)?;
                let priority = transit.priority();
                let mut push = vec![VlanTag::new(trunk.tpid, *vid, priority)];
                push.extend(inner_vid.map(|vid| VlanTag::new(Tpid::CTag, vid, priority)));
                // F11: a native VLAN leaves untagged, unless its payload is tagged.
                let is_native = trunk.untagged_vid() == Some(*vid) && inner_vid.is_none();
                if is_native && !has_tag_at(&transit.untagged(), ADDRESSES_LEN) {
                    push.clear();
                }
                (self.egress_interface(trunk), push)
            }
        };
        Some(self.send(transit, interface?, &push))
    }

    /// Sends one copy on one interface. If a unicast frame exceeds the MTU, its sender may be notified.
    pub(super) fn send(
        &self,
        transit: &Transit<'_>,
        interface: InterfaceId,
        push: &[VlanTag],
    ) -> Result<Copy, Refused> {
        let mtu = self.view.interface(interface).map_or(0, |view| view.mtu);
        let is_unicast = !transit.header.destination.is_group();
        let exit = Exit::Interface(interface);
        let copy = transit.for_egress(push, mtu).map(|bytes| Copy { interface, bytes });
        copy.map_err(|reason| Refused { exit, reason, reported_mtu: is_unicast.then_some(mtu) })
    }
}

impl Oracle {
    /// Looks up a MAC in the gateway bridge's table for a VID.
    fn look_up_gateway(&self, key: &LinkKey, mac: IndividualMac) -> Option<BridgePortKey> {
        let link = self.site.topology.vlan_links.get(key);
        let link = link.filter(|link| self.site.is_attached(&link.key));
        link.and_then(|link| self.static_port(&link.bridge, None, mac))
            .or_else(|| self.gateways.get(key)?.get(mac).cloned())
    }

    /// Looks up a MAC in the bridge's table.
    pub(super) fn look_up_bridge(
        &self,
        arrival: &Arrival,
        mac: IndividualMac,
    ) -> Option<BridgePortKey> {
        let (Domain::Bridge(bridge) | Domain::Transparent(bridge)) = &arrival.domain else {
            return None;
        };
        self.static_port(bridge, arrival.payload_vid, mac)
            .or_else(|| self.bridges.get(&(bridge.clone(), arrival.payload_vid))?.get(mac).cloned())
    }
}
