//! Section 4: MAC learning, in both the bridge's and the gateway bridge's table.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortKey, Domain, MacLimit, OverLimit};
use bridge_model::topology::{LinkKey, StaticKey};
use bridge_model::types::{IndividualMac, Name, VlanId};

use super::Oracle;
use super::classify::Arrival;

impl Oracle {
    /// Learns the source of a frame, or returns the reason to drop it.
    pub(super) fn learn(
        &mut self,
        arrival: &Arrival,
        source: IndividualMac,
    ) -> Result<(), DropReason> {
        if let Domain::Bridge(bridge) | Domain::Transparent(bridge) = &arrival.domain
            && let Some(bridge_port) = self.static_port(bridge, arrival.payload_vid, source)
        {
            let at_home = bridge_port == arrival.bridge_port;
            return if at_home { Ok(()) } else { Err(DropReason::StaticMacViolation) };
        }
        if self.site.takes_only_static_macs(&arrival.domain, &arrival.bridge_port) {
            return Err(DropReason::SourceNotStatic);
        }
        if !self.site.learns(&arrival.domain, &arrival.bridge_port) {
            return Ok(());
        }
        let known = self.learned_port(arrival, source);
        if known.as_ref() != Some(&arrival.bridge_port)
            && let Some(policy) = self.over_limit(arrival, known.is_none())
        {
            // The policy decides whether to forward. The MAC is never learned, and an existing entry is unchanged.
            return match policy {
                OverLimit::Forward => Ok(()),
                OverLimit::Drop => Err(DropReason::MacLimit),
            };
        }
        self.record(arrival, source);
        Ok(())
    }

    /// Learns the source of a tentative announcement, unless it is known elsewhere (redundancy rule 6).
    pub(super) fn learn_tentatively(
        &mut self,
        arrival: &Arrival,
        source: IndividualMac,
    ) -> Result<(), DropReason> {
        match self.known_port(arrival, source) {
            Some(known) if known != arrival.bridge_port => Err(DropReason::AnnouncementStale),
            _ => self.learn(arrival, source),
        }
    }

    /// Refuses a gateway's announcement on a trunk if its MAC is known, and on no trunk (redundancy rule 6).
    pub(super) fn check_announcement(
        &self,
        arrival: &Arrival,
        source: IndividualMac,
    ) -> Result<(), DropReason> {
        let is_trunk = |key: &BridgePortKey| {
            self.site.port_of(key).is_some_and(|port| self.site.topology.trunks.contains_key(&port))
        };
        let has_returned = is_trunk(&arrival.bridge_port)
            && self.known_port(arrival, source).is_some_and(|known| !is_trunk(&known));
        if has_returned { Err(DropReason::AnnouncementStale) } else { Ok(()) }
    }

    fn known_port(&self, arrival: &Arrival, mac: IndividualMac) -> Option<BridgePortKey> {
        let fixed = self.static_port(arrival.domain.owner(), arrival.payload_vid, mac);
        fixed.or_else(|| self.learned_port(arrival, mac))
    }

    /// Returns the bridge port on which a MAC is learned in the arrival's domain.
    fn learned_port(&self, arrival: &Arrival, mac: IndividualMac) -> Option<BridgePortKey> {
        let table = match &arrival.domain {
            Domain::Bridge(bridge) | Domain::Transparent(bridge) => {
                self.bridges.get(&(bridge.clone(), arrival.payload_vid))
            }
            Domain::Transit(..) => self.gateways.get(&self.site.link_key(&arrival.bridge_port)?),
        };
        table?.get(mac).cloned()
    }

    /// Writes a MAC into the bridge's table and into the table of every VLAN that is linked to
    /// the bridge, as the flood of its frame would.
    fn record(&mut self, arrival: &Arrival, mac: IndividualMac) {
        let (now, bridge_port) = (self.now, &arrival.bridge_port);
        match &arrival.domain {
            Domain::Bridge(bridge) | Domain::Transparent(bridge) => {
                let table = self.bridges.entry((bridge.clone(), arrival.payload_vid)).or_default();
                table.learn(now, mac, bridge_port);
                let links = self.site.links_to(bridge).map(|link| link.key.clone());
                let links: Vec<LinkKey> = links.filter(|key| self.site.is_attached(key)).collect();
                for key in links {
                    self.gateways.entry(key).or_default().learn(now, mac, bridge_port);
                }
            }
            Domain::Transit(..) => {
                if let Some(key) = self.site.link_key(bridge_port) {
                    self.gateways.entry(key).or_default().learn(now, mac, bridge_port);
                }
            }
        }
    }

    /// Returns the policy of a MAC limit that one more entry would exceed: the port's or, for a MAC new to the bridge,
    /// the bridge's. If both apply, the stricter one wins.
    fn over_limit(&self, arrival: &Arrival, is_new: bool) -> Option<OverLimit> {
        let topology = &self.site.topology;
        let port = self.site.port_of(&arrival.bridge_port);
        let port_limit = port.as_ref().and_then(|port| {
            let access = topology.access_ports.get(port).and_then(|port| port.mac_limit);
            access.or_else(|| topology.trunks.get(port)?.mac_limit)
        });
        // A port's drop policy applies only to frames received on that port.
        let port_limit = port_limit.map(|limit| {
            let over = if arrival.is_tunnelled() { OverLimit::Forward } else { limit.over };
            MacLimit { over, ..limit }
        });
        let bridge = match &arrival.domain {
            Domain::Bridge(bridge) | Domain::Transparent(bridge) => Some(bridge),
            Domain::Transit(..) => None,
        };
        let bridge_limit = bridge
            .filter(|_| is_new)
            .and_then(|bridge| self.site.bridge(bridge))
            .and_then(|bridge| bridge.mac_limit);
        let in_bridge = bridge
            .and_then(|bridge| self.bridges.get(&(bridge.clone(), arrival.payload_vid)))
            .map_or(0, super::fdb::Fdb::len);
        let on_port =
            port.filter(|_| port_limit.is_some()).map_or(0, |port| self.learned_on(&port));
        let checks = [(port_limit, on_port), (bridge_limit, in_bridge)];
        checks
            .into_iter()
            .filter_map(|(limit, count)| limit.map(|limit| (limit, count)))
            .filter(|(limit, count)| {
                usize::try_from(limit.entries).is_ok_and(|most| *count >= most)
            })
            .map(|(limit, _)| limit.over)
            .max_by_key(|over| *over == OverLimit::Drop)
    }

    /// Returns the number of MACs learned on a port.
    fn learned_on(&self, port: &Name) -> usize {
        let is_there =
            |bridge_port: &BridgePortKey| self.site.port_of(bridge_port).as_ref() == Some(port);
        self.domain_tables().map(|(_, table)| table.count(is_there)).sum()
    }

    /// Returns the bridge port of a MAC's static entry, if that entry is in effect.
    pub(super) fn static_port(
        &self,
        bridge: &Name,
        payload_vid: Option<VlanId>,
        mac: IndividualMac,
    ) -> Option<BridgePortKey> {
        let key = StaticKey { bridge: bridge.clone(), mac, payload_vid };
        let entry = self.site.topology.static_macs.get(&key)?;
        let bridge_port = self.site.static_port(entry)?;
        self.site
            .bridge_ports(&self.site.domain_of(bridge))
            .contains(&bridge_port)
            .then_some(bridge_port)
    }
}
