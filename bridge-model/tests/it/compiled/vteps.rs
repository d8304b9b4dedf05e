//! Tests of bridges with many external VTEPs: their IDs, and what they add to a new assignment.

use std::net::Ipv4Addr;

use bridge_model::compile::{
    BridgePortKey, BridgePortRoute, Compilation, Domain, HostView, Numbering, Scope,
};
use bridge_model::topology::{Topology, Tunnel};
use bridge_model::types::{BridgePortId, Name};

use super::df_roles::{gateways, leased};
use crate::support::name;

fn vtep(number: u8) -> Name {
    name(&format!("hv-{number}"))
}

/// A site of 40 VLANs, each on `count` VTEPs.
fn with_vteps(count: u8) -> Topology {
    let mut site = gateways("lease");
    let bridges = site.vlan_links.values().map(|link| link.bridge.clone()).collect();
    let model = Tunnel { bridges, ..site.tunnels[&name("far")].clone() };
    for number in 0..count {
        let remote = Ipv4Addr::new(10, 0, 1, number).into();
        site.tunnels.insert(vtep(number), Tunnel { name: vtep(number), remote, ..model.clone() });
    }
    site
}

/// The host forwards all VLANs, or is their backup.
fn views() -> [HostView; 2] {
    let all: Vec<u16> = (1..=40).collect();
    [leased("h", &[("h", Some("a")); 40], &all), leased("h", &[("a", Some("h")); 40], &[])]
}

struct Host {
    site: Topology,
    view: HostView,
    numbering: Numbering,
    last: Compilation,
}

impl Host {
    fn new(vteps: u8) -> Self {
        let (site, [view, _], mut numbering) = (with_vteps(vteps), views(), Numbering::default());
        let last = Compilation::new(&site, &view, &mut numbering).unwrap();
        Self { site, view, numbering, last }
    }

    fn compile(&mut self) {
        self.last = self.last.next(&self.site, &self.view, &mut self.numbering).unwrap();
    }

    /// The ID of a VTEP in the first bridge. The tables and the look-up by ID must agree with it.
    fn id(&self, number: u8) -> Option<BridgePortId> {
        let (domain, port) = (Domain::Bridge(name("v1")), Name::of_peer(&vtep(number)));
        let id = self.numbering.bridge_port_id(&domain, &BridgePortKey::Peer(port.clone()))?;
        let (fid, tables) = (self.numbering.fid_of(&domain)?, &self.last.compiled().tables);
        let table = &tables.fids[fid.index()];
        let BridgePortRoute::Tunnel { peer, vni } = table.bridge_ports[id.index()].route else {
            panic!("{port} is no tunnel");
        };
        assert_eq!(tables.underlay.peers[peer.index()].name, vtep(number));
        assert_eq!(tables.underlay.vnis[&vni].bridge_ports.get(&peer), Some(&id));
        assert_eq!(self.numbering.locate(fid, id).unwrap().port, port);
        assert!(table.takes_floods(id));
        Some(id)
    }
}

/// Checks which of three VTEPs lose their ID, and so their MACs, by a change.
#[track_caller]
fn check(change: impl FnOnce(&mut Host), lose: [bool; 3]) {
    let mut host = Host::new(3);
    let before = [0, 1, 2].map(|number| host.id(number).unwrap());
    change(&mut host);
    host.compile();
    let fid = host.numbering.fid_of_bridge(&name("v1"), None).unwrap();
    for ((number, id), loses) in (0..).zip(before).zip(lose) {
        assert_eq!(host.id(number) != Some(id), loses, "VTEP {number}");
        assert_eq!(host.numbering.retired().contains(&(fid, id)), loses, "VTEP {number}");
        assert_eq!(host.numbering.locate(fid, id).is_none(), loses, "VTEP {number}");
    }
}

#[test]
fn vtep_loses_its_id_only_by_a_change_that_concerns_it() {
    let flush = |scope| move |host: &mut Host| drop(host.numbering.retire(&host.site, &scope));
    let (none, second, all) = ([false; 3], [false, true, false], [true; 3]);
    check(|host| [_, host.view] = views(), none);
    check(|host| host.view.peers_down = [name("a")].into(), none);
    check(|host| drop(host.site.tunnels.remove(&name("far"))), none);
    check(flush(Scope::GatewayBridge { name: name("gw"), vid: None }), none);
    check(flush(Scope::Port(Name::of_peer(&vtep(1)))), second);
    check(|host| host.view.peers_down = [vtep(1)].into(), second);
    check(|host| drop(host.site.tunnels.remove(&vtep(1))), second);
    let moved = Ipv4Addr::new(10, 0, 2, 1).into();
    check(|host| host.site.tunnels.get_mut(&vtep(1)).unwrap().remote = moved, second);
    check(flush(Scope::Bridge(name("v1"))), all);
    check(|host| host.site.bridges.get_mut(&name("v1")).unwrap().mac_policy.learning = false, all);
}

/// The time for which this thread has had a CPU, in nanoseconds.
fn cpu_time() -> u64 {
    // The kernel brings the figure up to date when the thread yields.
    std::thread::yield_now();
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    stat.split(' ').next().unwrap().parse().unwrap()
}

#[test]
fn new_assignment_costs_at_most_twice_as_much_with_ten_times_the_vteps() {
    let (mut hosts, mut least) = ([20, 200].map(Host::new), [u64::MAX; 2]);
    for view in views().iter().cycle().skip(1).take(20) {
        for (host, least) in hosts.iter_mut().zip(&mut least) {
            host.view = view.clone();
            let began = cpu_time();
            host.compile();
            *least = (cpu_time() - began).min(*least);
            assert_eq!(host.last.bridge_count(), 40);
        }
    }
    let [few, many] = least;
    assert!(few > 0 && many <= 2 * few, "{many} ns against {few} ns");
}
