//! Selects and paces the IGMP and MLD queries that follow a change of trunk (redundancy rule 6).
//!
//! A snooping switch sends a group only to the ports on which it has seen a report. The new forwarder therefore asks
//! the receivers in the overlay to report again, as RFC 4541 section 2.1.1 suggests after a topology change. The
//! queries never go to a trunk, where a switch could take them for those of a multicast router.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bridge_model::compile::{BridgePortKey, BridgePortRoute, Domain};
use bridge_model::election;
use bridge_model::topology::LinkKey;
use bridge_model::types::{BridgePortId, Fid, MacAddr, Name};
use wire::membership::proxy_queries;

use super::{Round, Site, hosts};

/// The number of bridge ports that completes a batch.
const BATCH: usize = 50;
/// Each bridge port gets an IGMP query and an MLD query.
const FRAMES_PER_PORT: u32 = 2;

/// The learning domains whose multicast receivers are still to be queried.
#[derive(Debug)]
pub struct Queries {
    /// The time that one frame takes to send.
    pace: Duration,
    /// Oldest first, each domain at most once.
    queue: VecDeque<Fid>,
    queued: BTreeSet<Fid>,
    /// When the last batch will have been sent.
    busy_until: Duration,
}

impl Queries {
    pub const fn new(pace: Duration) -> Self {
        Self { pace, queue: VecDeque::new(), queued: BTreeSet::new(), busy_until: Duration::ZERO }
    }

    /// Builds the queries of `host`. Each host has its own source MAC, so that a VTEP which learns it never sees it
    /// move.
    pub fn frames(host: &Name) -> Vec<Vec<u8>> {
        let [a, b, c, ..] = election::weight([], host).to_be_bytes();
        proxy_queries(MacAddr::new([0x02, 0x53, 0x4c, a, b, c]))
    }

    /// Queues the domains of the VIDs that this host forwards, if the round follows a move. A domain that is queued
    /// already keeps its position.
    pub fn add(&mut self, site: Site<'_>, round: &Round) {
        for (gateway, vids) in round.forwarded.iter().filter(|_| round.is_watched()) {
            for (_, fid) in site.links(gateway, vids) {
                if self.queued.insert(fid) {
                    self.queue.push_back(fid);
                }
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns the bridge ports to query now, at the pace of announcements. They are selected from the present `site`,
    /// because a VLAN may have moved again since it was queued.
    pub fn take_due(&mut self, now: Duration, site: Site<'_>) -> Vec<(Fid, BridgePortId)> {
        let mut batch = Vec::new();
        if now < self.busy_until {
            return batch;
        }
        while batch.len() < BATCH {
            let Some(fid) = self.queue.pop_front() else { break };
            self.queued.remove(&fid);
            batch.extend(receivers(site, fid).into_iter().flatten().map(|port| (fid, port)));
        }
        let ports = u32::try_from(batch.len()).unwrap_or(u32::MAX);
        self.busy_until = now + self.pace * FRAMES_PER_PORT * ports;
        batch
    }
}

/// Returns the access ports and tunnels of a bridge's domain that lead to multicast receivers and to no trunk.
fn receivers(site: Site<'_>, fid: Fid) -> Option<Vec<BridgePortId>> {
    let Site { topology, numbering, tables } = site;
    let (domain @ Domain::Bridge(bridge), _) = numbering.domain_of(fid)? else { return None };
    let (table, index) = (tables.fids.get(fid.index())?, topology.index());
    let is_flooded_here = |key: &LinkKey| {
        BridgePortKey::trunks_of(topology, key)
            .chain([BridgePortKey::segment(key)])
            .filter_map(|port_key| numbering.bridge_port_id(domain, &port_key))
            .any(|id| table.takes_floods(id))
    };
    // Another gateway floods the query to every VLAN of the bridge that it forwards, so query it only if this host
    // forwards all that it could, and only if it has VMs in the bridge.
    let mut skipped = BTreeSet::new();
    for key in index.links_of_bridge(bridge) {
        let is_here = is_flooded_here(key);
        for host in hosts(topology, &key.gateway_bridge) {
            if !is_here || index.ports_at(bridge, host).next().is_none() {
                skipped.insert(Name::of_peer(host));
            }
        }
    }
    let is_receiver = |id: &BridgePortId| {
        let location = numbering.locate(fid, *id);
        location.is_some_and(|at| at.vid.is_none() && !skipped.contains(&at.port))
    };
    // The flood list is not enough: it lacks the VTEPs that a flood group reaches.
    let ports = table.bridge_ports.iter().zip((0..=u16::MAX).map(BridgePortId));
    let in_use = ports.filter(|(port, _)| port.route != BridgePortRoute::Retired);
    Some(in_use.map(|(_, id)| id).filter(is_receiver).collect())
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use bridge_model::compile::{HostView, InterfaceView, Link, Numbering, Tables, compile};
    use bridge_model::site;
    use bridge_model::topology::Topology;

    use super::*;

    const PACE: Duration = Duration::from_micros(100);

    /// Only gw-a has a trunk for VLAN 10, and only gw-b for VLAN 20.
    const SITE: &str = "
hosts:
- {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up, addresses: [192.0.2.1/24]}]}
- {name: gw-b, vtep: 192.0.2.2}
- {name: cn, vtep: 192.0.2.3}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b, cn]}]
tunnels: [{name: hv, zone: dc, remote: 192.0.2.9, bridges: [blue]}]
bridges: [{name: blue, vni: 5001}]
accessPorts:
- {name: vm, bridge: blue, host: gw-a, interface: vm}
- {name: vm-b, bridge: blue, host: gw-b, interface: vm}
- {name: vm-cn, bridge: blue, host: cn, interface: vm}
gatewayBridges: [{name: gw}, {name: far}]
trunks:
- {name: ta, gatewayBridge: gw, host: gw-a, interface: eth1}
- {name: tb, gatewayBridge: far, host: gw-b, interface: eth1}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: blue}
";

    /// Test fixture: a site as gw-a has compiled it.
    struct Compiled {
        topology: Topology,
        numbering: Numbering,
        tables: Tables,
    }

    impl Compiled {
        fn new(text: &str) -> Self {
            let topology = site::parse("site.yaml", text).unwrap();
            let interface = |name: &str| {
                let name = name.parse().unwrap();
                InterfaceView { name, mtu: 1500, mac: MacAddr::ZERO, link: Link::Up }
            };
            let interfaces = ["vm", "eth1", "up"].map(interface).into();
            let view = HostView::new("gw-a".parse().unwrap(), interfaces);
            let mut numbering = Numbering::default();
            let tables = compile(&topology, &view, &mut numbering).unwrap().tables;
            Self { topology, numbering, tables }
        }

        fn site(&self) -> Site<'_> {
            Site { topology: &self.topology, numbering: &self.numbering, tables: &self.tables }
        }

        /// Returns a round in which gw-a forwards all VIDs of `gw`.
        fn round(&self) -> Round {
            let gateway: Name = "gw".parse().unwrap();
            let vids = self.topology.linked_vids(&gateway);
            Round { forwarded: [(gateway, vids)].into(), ..Round::default() }
        }

        /// Returns the sorted names of the ports that `round` queries.
        fn queried(&self, round: &Round) -> Vec<String> {
            let mut queries = Queries::new(PACE);
            queries.add(self.site(), round);
            let batch = queries.take_due(Duration::ZERO, self.site());
            let name = |(fid, id)| self.numbering.locate(fid, id).unwrap().port.to_string();
            let mut names: Vec<String> = batch.into_iter().map(name).collect();
            names.sort();
            names
        }
    }

    #[test]
    fn queries_go_to_access_ports_and_tunnels_but_not_to_trunks() {
        let compiled = Compiled::new(SITE);
        assert_eq!(compiled.queried(&compiled.round()), ["@cn", "@gw-b", "@hv", "vm"]);
    }

    #[test]
    fn gateway_that_forwards_another_vlan_of_the_bridge_is_not_queried() {
        let link = "- {gatewayBridge: far, vid: 20, bridge: blue}";
        let compiled = Compiled::new(&[SITE, link].concat());
        assert_eq!(compiled.queried(&compiled.round()), ["@cn", "@hv", "vm"]);
    }

    #[test]
    fn lost_vids_are_not_queried() {
        let compiled = Compiled::new(SITE);
        let round = Round { elsewhere: compiled.round().forwarded, ..Round::default() };
        assert!(compiled.queried(&round).is_empty());
    }

    #[test]
    fn many_vlans_are_queried_in_paced_batches_and_queued_only_once() {
        let (mut names, mut bridges, mut links) = (String::new(), String::new(), String::new());
        for vid in 100..100 + BATCH {
            write!(names, ", b{vid}").unwrap();
            write!(bridges, ", {{name: b{vid}, vni: {vid}}}").unwrap();
            writeln!(links, "- {{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}").unwrap();
        }
        let text = SITE
            .replace("[blue]", &format!("[blue{names}]"))
            .replace("5001}", &format!("5001}}{bridges}"));
        let compiled = Compiled::new(&[text, links].concat());
        let (site, mut queries) = (compiled.site(), Queries::new(PACE));
        queries.add(site, &compiled.round());
        queries.add(site, &compiled.round());

        // Bridge `blue` has four receivers, and each other bridge has one.
        let sent = Duration::from_millis(10);
        let times = [Duration::ZERO, sent.saturating_sub(Duration::from_nanos(1)), sent, sent * 2];
        assert_eq!(times.map(|now| queries.take_due(now, site).len()), [BATCH, 0, 4, 0]);
    }

    #[test]
    fn each_host_queries_from_its_own_mac() {
        let source = |host: &str| Queries::frames(&host.parse().unwrap())[0][6..12].to_vec();
        assert_ne!(source("gw-a"), source("gw-b"));
    }
}
