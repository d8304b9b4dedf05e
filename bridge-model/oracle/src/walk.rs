//! Section 4: the walk of a frame through the gateway bridge and the bridge, each with a table of its
//! own.
//!
//! ```text
//! trunk --> gateway bridge, table of its VID --link--> bridge, its table --> access ports, peers
//!                     |                                   |
//!                     +--> other trunks (transit)         +--> further links --> trunks
//! ```

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Domain, Place};
use bridge_model::topology::{GatewayBridge, LinkKey, StormControl, TrunkPort};
use bridge_model::types::{
    IndividualMac, InterfaceId, MacAddr, Name, SegmentId, Tpid, VlanId, VlanTag,
};
use wire::ethernet::{ADDRESSES_LEN, has_tag_at};
use wire::tunnel::Mark;

use super::Oracle;
use super::classify::Arrival;
use super::outcome::{Copy, Exit, Leaving, Notice, Outcome, Refused};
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
        // A sender that addresses itself is behind the ingress port, learned or not.
        if destination == transit.header.source {
            return Err(DropReason::Hairpin);
        }
        match self.look_up(arrival, destination) {
            Some(place) if place == arrival.place => Err(DropReason::Hairpin),
            Some(place) if self.site.redirects(arrival, &place) => {
                Ok(self.out(arrival, transit, &[place], None))
            }
            Some(place) if self.site.returns(arrival, &place) => Err(DropReason::SplitHorizon),
            Some(place) if arrival.mark().is_flooded() && !self.site.takes_floods(&place) => {
                Err(DropReason::TrunkStandby)
            }
            Some(place) => Ok(self.out(arrival, transit, &[place], None)),
            None => self.flood(arrival, transit),
        }
    }

    /// Where a MAC is, as the tables on the way know it: from a trunk, the gateway bridge's comes
    /// first, then the bridge's. A group address is nowhere in particular.
    fn look_up(&self, arrival: &Arrival, destination: MacAddr) -> Option<Place> {
        let mac = IndividualMac::try_from(destination).ok()?;
        self.site
            .link_key(&arrival.place)
            .and_then(|key| self.look_up_gateway(&key, mac))
            .or_else(|| self.look_up_bridge(arrival, mac))
    }

    fn flood(&mut self, arrival: &Arrival, transit: &Transit<'_>) -> Result<Outcome, DropReason> {
        let group = Kind::of_group(transit.header.destination);
        let kind = group.unwrap_or(Kind::UnknownUnicast);
        if group.is_none() {
            let at = arrival.port_and_vid();
            self.storms.admit(self.now, at, &arrival.storm, (Direction::In, kind))?;
        }
        if let Some(answer) = self.answer(arrival, transit) {
            return Ok(answer);
        }
        let mut others = self.site.places(&arrival.domain);
        others.retain(|place| *place != arrival.place && self.site.takes_floods(place));
        let listeners = self.site.group_of(&arrival.domain).map(|group| group.listeners);
        others.retain(|place| !listeners.iter().flatten().any(|listener| listener == place));
        if others.is_empty() && listeners.is_none() {
            return Err(DropReason::NoDestination);
        }
        others.retain(|place| !self.site.returns(arrival, place));
        if others.is_empty() && (listeners.is_none() || arrival.is_tunnelled()) {
            return Err(DropReason::SplitHorizon);
        }
        if group.is_none() {
            others.retain(|place| self.site.takes_unknown_unicast(&arrival.domain, place));
            if others.is_empty() && self.site.group_for(arrival, kind).is_none() {
                return Err(DropReason::UnknownUnicast);
            }
        }
        // Where not all may leave by a port, the first do.
        others.sort();
        let outcome = self.out(arrival, transit, &others, Some(kind));
        // Where the MAC is nobody knows, so neither does anybody whether the packet reached it.
        self.notices.retain(|notice| !matches!(notice, Notice::TooBig { .. }));
        Ok(outcome)
    }

    /// Sends one copy to each bridge port. What is `flooded` is limited there, and other hosts are told that it was.
    fn out(
        &mut self,
        arrival: &Arrival,
        transit: &Transit<'_>,
        places: &[Place],
        flooded: Option<Kind>,
    ) -> Outcome {
        let bridge = match &arrival.domain {
            Domain::Bridge(name) | Domain::Transparent(name) => self.site.bridge(name),
            Domain::Transit(..) => None,
        };
        let mark = Mark::from(self.site.segment_of(arrival));
        let mark = match flooded {
            Some(_) => mark.flooded(),
            None if arrival.is_tunnelled() => Mark::REDIRECTED,
            None => mark,
        };
        let mut leaving = Leaving::default();
        for place in places {
            let tried = match self.site.peer_at(place).zip(bridge) {
                Some((peer, bridge)) => Some(self.site.encapsulate(bridge, &peer, mark, transit)),
                None => self.site.to_place(transit, place),
            };
            let Some(tried) = tried else { continue };
            let limits = flooded.zip(self.site.limits_out(place));
            let refused = limits.and_then(|(kind, (at, control))| {
                self.storms.admit(self.now, (&at.0, at.1), &control, (Direction::Out, kind)).err()
            });
            let tried = match refused {
                Some(reason) => {
                    let exit = match tried {
                        Ok(copy) => Exit::Interface(copy.interface),
                        Err(refused) => refused.exit,
                    };
                    Err(Refused { exit, reason, told: None })
                }
                None => tried,
            };
            match (tried, self.site.peer_at(place)) {
                (Ok(whole), Some(peer)) => {
                    for copy in self.fragments.cut(&self.site, &peer, whole) {
                        leaving.push(Ok(copy));
                    }
                }
                (tried, _) => leaving.push(tried),
            }
        }
        if let Some(group) = flooded.and_then(|kind| self.site.group_for(arrival, kind)) {
            match self.site.to_group(&group, transit) {
                Ok(whole) => {
                    for copy in self.fragments.cut(&self.site, &group.peer, whole) {
                        leaving.push(Ok(copy));
                    }
                }
                refused => leaving.push(refused),
            }
        }
        let (outcome, notices) = leaving.finish();
        self.notices = notices;
        outcome
    }
}

impl Site {
    /// The port of this host, and the VLAN there, that a bridge port is behind, with the limits on what is flooded.
    fn limits_out(&self, place: &Place) -> Option<((Name, Option<VlanId>), StormControl)> {
        let port = match place {
            Place::Access(port) => port.clone(),
            Place::Peer(_) | Place::Standby(..) => return None,
            Place::Trunk { .. } | Place::Segment { .. } => self.trunk_to(place)?.name.clone(),
        };
        let control = self.storm_control(&port)?;
        Some(((port, self.link_key(place).map(|key| key.vid)), control))
    }

    /// The VLAN link that leads to a bridge port behind a trunk.
    pub(super) fn link_key(&self, place: &Place) -> Option<LinkKey> {
        match place {
            Place::Access(_) | Place::Peer(_) | Place::Standby(..) => None,
            Place::Trunk { trunk, vid, inner_vid } => {
                let gateway_bridge = self.topology.trunks.get(trunk)?.gateway_bridge.clone();
                Some(LinkKey { gateway_bridge, vid: *vid, inner_vid: *inner_vid })
            }
            Place::Segment { gateway_bridge, vid, inner_vid } => {
                let gateway_bridge = gateway_bridge.clone();
                Some(LinkKey { gateway_bridge, vid: *vid, inner_vid: *inner_vid })
            }
        }
    }

    /// The segment that a frame came from, by the number that other hosts know. Without leases there is none
    /// where a spanning tree may have cut it.
    fn segment_of(&self, arrival: &Arrival) -> SegmentId {
        let is_place = matches!(arrival.place, Place::Segment { .. }) || self.view.leases.is_some();
        let key = self.link_key(&arrival.place).filter(|_| is_place);
        key.and_then(|key| self.topology.segments().get(&key).copied()).unwrap_or_default()
    }

    /// Redundancy rule 6, the one way from a tunnel into another: a peer has sent a frame of its own to this host alone,
    /// whose trunk to the MAC's segment has failed. A third host has that segment. Outside of mode `mlag` an external
    /// VTEP's frames do not count: nobody knows whether it has flooded them.
    fn redirects(&self, arrival: &Arrival, to: &Place) -> bool {
        let Some((key, host)) = self.link_key(to).zip(self.peer_at(to)) else { return false };
        let has_failed = |trunk: &TrunkPort| {
            trunk.gateway_bridge == key.gateway_bridge
                && self.carries(trunk, key.vid)
                && self.trunk_is_up(trunk)
                && self.link_here(trunk).is_some()
                && self.egress_interface(trunk).is_none()
        };
        let is_host = self.peer_at(&arrival.place).is_some_and(|sender| sender.is_host());
        arrival.is_tunnelled()
            && (is_host || self.shares(&self.view.host, &key))
            && arrival.place != host.place()
            && arrival.mark() == Mark::NONE
            && self.topology.trunks.values().any(has_failed)
    }

    /// Split horizon: a frame from a tunnel never leaves by another (F6), and two trunks of one VLAN
    /// link are on one segment, unless data transits between them (F7).
    pub(super) fn returns(&self, arrival: &Arrival, to: &Place) -> bool {
        let from = &arrival.place;
        if arrival.is_tunnelled() && self.peer_at(to).is_some() {
            return from != to;
        }
        let Some(key) = self.link_key(from) else { return false };
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        let transits = gateway.is_some_and(GatewayBridge::transits);
        !transits && from != to && self.link_key(to) == Some(key)
    }

    /// One copy to a port of this host; `None` if it is not there.
    pub(super) fn to_place(
        &self,
        transit: &Transit<'_>,
        place: &Place,
    ) -> Option<Result<Copy, Refused>> {
        let (interface, push) = match place {
            Place::Access(port) => {
                let port = self.topology.access_ports.get(port);
                (self.live(port.and_then(|port| port.binding.as_ref())), Vec::new())
            }
            Place::Peer(_) | Place::Standby(..) => return None,
            Place::Trunk { vid, inner_vid, .. } | Place::Segment { vid, inner_vid, .. } => {
                let trunk = self.trunk_to(place)?;
                let priority = transit.priority();
                let mut push = vec![VlanTag::new(trunk.tpid, *vid, priority)];
                push.extend(inner_vid.map(|vid| VlanTag::new(Tpid::CTag, vid, priority)));
                // F11
                let is_native = trunk.untagged_vid() == Some(*vid) && inner_vid.is_none();
                if is_native && !has_tag_at(&transit.inside(), ADDRESSES_LEN) {
                    push.clear();
                }
                (self.egress_interface(trunk), push)
            }
        };
        Some(self.send(transit, interface?, &push))
    }

    /// One copy out of one interface. If it is too long for it and for one MAC, its sender may be
    /// told.
    pub(super) fn send(
        &self,
        transit: &Transit<'_>,
        interface: InterfaceId,
        push: &[VlanTag],
    ) -> Result<Copy, Refused> {
        let mtu = self.view.interface(interface).map_or(0, |view| view.mtu);
        let is_unicast = !transit.header.destination.is_group();
        let exit = Exit::Interface(interface);
        let copy = transit.leave(push, mtu).map(|bytes| Copy { interface, bytes });
        copy.map_err(|reason| Refused { exit, reason, told: is_unicast.then_some(mtu) })
    }
}

impl Oracle {
    /// What the gateway bridge's table for a VID says.
    fn look_up_gateway(&self, key: &LinkKey, mac: IndividualMac) -> Option<Place> {
        let link = self.site.topology.vlan_links.get(key);
        let link = link.filter(|link| self.site.is_attached(&link.key));
        link.and_then(|link| self.static_place(&link.bridge, None, mac))
            .or_else(|| self.gateways.get(key)?.get(mac).cloned())
    }

    /// What the bridge's table says.
    pub(super) fn look_up_bridge(&self, arrival: &Arrival, mac: IndividualMac) -> Option<Place> {
        let (Domain::Bridge(bridge) | Domain::Transparent(bridge)) = &arrival.domain else {
            return None;
        };
        self.static_place(bridge, arrival.payload_vid, mac)
            .or_else(|| self.bridges.get(&(bridge.clone(), arrival.payload_vid))?.get(mac).cloned())
    }
}
