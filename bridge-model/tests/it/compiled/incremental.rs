//! Tests that an incremental compile equals a full one, and that its work is proportional to the change.

use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Compilation, HostView, Leases, Link, Numbering, Scope, compile};
use bridge_model::replicated::NodeId;
use bridge_model::topology::{
    AccessPort, AdminState, Binding, Bridge, LinkKey, Topology, VlanLink,
};
use bridge_model::types::{Name, SharedMap, VlanId, Vni};
use oracle::generate::overlay::{HOSTS, PEERS};
use oracle::generate::{self, VIDS};
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRng};

use super::df_roles::{gateways, leased, vlan};
use crate::support::{name, site};

const GATEWAYS: [&str; 2] = ["g0", "g1"];
const PORTS: [&str; 5] = ["t0", "t1", "t2", "a3", "a4"];
const BRIDGES: [&str; 3] = ["b0", "b1", "b2"];

#[derive(Clone, Debug)]
struct Dice(TestRng);

impl Dice {
    fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count.max(1)
    }

    fn name(&mut self, names: &[&str]) -> Name {
        name(names[self.below(names.len())])
    }

    fn vid(&mut self) -> VlanId {
        vlan(VIDS[self.below(VIDS.len())])
    }

    fn key<K: Ord + Clone, V>(&mut self, map: &SharedMap<K, V>) -> Option<K> {
        map.keys().nth(self.below(map.len())).cloned()
    }

    /// Removes a random object from `map`, or copies a random one from `donor`.
    fn edit<K: Ord + Clone, V: Clone>(
        &mut self,
        map: &mut SharedMap<K, V>,
        donor: &SharedMap<K, V>,
    ) {
        if self.below(3) == 0 {
            self.key(map).and_then(|key| map.remove(&key));
        } else {
            map.extend(self.key(donor).map(|key| (key.clone(), donor[&key].clone())));
        }
    }

    fn change_site(&mut self, site: &mut Topology, donor: &Topology) {
        match self.below(16) {
            0 => self.edit(&mut site.bridges, &donor.bridges),
            1..4 => self.edit(&mut site.vlan_links, &donor.vlan_links),
            4..7 => self.edit(&mut site.access_ports, &donor.access_ports),
            7..9 => self.edit(&mut site.static_macs, &donor.static_macs),
            9..11 => self.edit(&mut site.tunnels, &donor.tunnels),
            11 => self.edit(&mut site.trunks, &donor.trunks),
            12 => {
                if let Some(tunnel) =
                    self.key(&site.tunnels).and_then(|key| site.tunnels.get_mut(&key))
                {
                    tunnel.bridges =
                        BRIDGES.into_iter().filter(|_| self.below(2) == 0).map(name).collect();
                }
            }
            13 => {
                if let Some(bridge) = site.bridges.get_mut(&self.name(&BRIDGES)) {
                    bridge.admin =
                        if self.below(3) == 0 { AdminState::Down } else { AdminState::Up };
                }
            }
            _ => {
                let key = LinkKey {
                    gateway_bridge: name("g0"),
                    vid: self.vid(),
                    inner_vid: Some(self.vid()),
                };
                site.vlan_links.insert(
                    key.clone(),
                    VlanLink { join: true, ..VlanLink::new(key, self.name(&BRIDGES)) },
                );
            }
        }
    }

    fn change_host(&mut self, site: &Topology, view: &mut HostView, numbering: &mut Numbering) {
        match self.below(12) {
            0 => view.peers_down = [self.name(&PEERS)].into(),
            1 => view.path_mtus = [(self.name(&PEERS), 1300)].into(),
            2..5 => {
                let vid = (self.below(3) > 0).then(|| self.vid());
                view.blocked.entry(self.name(&PORTS)).or_default().add(vid, DropReason::LoopCut);
            }
            5 | 6 => view.blocked.clear(),
            7 => {
                let scopes = [
                    Scope::Port(self.name(&PORTS)),
                    Scope::Port(Name::of_peer(&self.name(&PEERS))),
                    Scope::Bridge(self.name(&BRIDGES)),
                ];
                numbering.retire(site, &scopes[self.below(3)]);
            }
            8 => view.interfaces[self.below(3)].link = [Link::Up, Link::Down][self.below(2)],
            9 => {
                let vni = Vni::new([5000, 5001, 9][self.below(3)]).unwrap();
                Arc::make_mut(&mut view.fabric).vnis = [(self.name(&BRIDGES), vni)].into();
            }
            _ => numbering.release(&numbering.retired(), &numbering.retired_fids()),
        }
    }

    fn change_leases(&mut self, leases: &mut Leases) {
        let gateway = self.name(&GATEWAYS);
        match self.below(6) {
            3 => leases.fenced = (0..self.below(3)).map(|_| self.name(&HOSTS)).collect(),
            4 => leases.trunk_down = [(gateway, self.name(&HOSTS))].into(),
            5 => {
                let absent = self.name(&HOSTS);
                leases.hosts = (0..).map(NodeId).zip(HOSTS.map(name)).collect();
                leases.hosts.retain(|_, host| *host != absent || self.below(2) == 0);
            }
            0 => drop(leases.open.insert(gateway, [self.vid(), self.vid()].into_iter().collect())),
            1 => {
                leases.switchover =
                    [(gateway, [self.vid(), self.vid()].into_iter().collect())].into();
            }
            _ => {
                let old = leases.assignments.current().clone();
                let mut new = Assignment { generation: old.generation.next(), ..old.clone() };
                let pairs = VIDS.map(vlan).map(|vid| {
                    let [designated, backup] =
                        [(); 2].map(|()| NodeId([0, 0, 1, 2][self.below(4)]));
                    let kept = old.segments.get(&gateway).and_then(|table| table.pair(vid));
                    (
                        vid,
                        kept.filter(|_| self.below(2) == 0)
                            .unwrap_or(DfPair { designated, backup: Some(backup) }),
                    )
                });
                new.segments.insert(gateway, DfTable::new(pairs).unwrap());
                leases.assignments = Arc::new(Assignments::new(new, Some(old)));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), max_shrink_iters: 0, ..ProptestConfig::with_cases(32) })]

    #[test]
    fn incremental_compile_equals_full_compile(
        donors in prop::collection::vec(site(), 3),
        is_leased in any::<bool>(),
        mut dice in Just(()).prop_perturb(|(), rng| Dice(rng)),
    ) {
        let hosts = (0..).map(NodeId).zip(HOSTS.map(name)).collect();
        let leases = is_leased.then(|| Leases { hosts, ..Leases::none() });
        let (mut site, mut view) = (donors[0].clone(), HostView { leases, ..generate::view() });
        let mut numbering = Numbering::default();
        let mut last = Compilation::new(&site, &view, &mut numbering).unwrap();
        for step in 0..80 {
            let mut changed = site.clone();
            match (dice.below(5), &mut view.leases) {
                (0, _) => dice.change_host(&site, &mut view, &mut numbering),
                (1, Some(leases)) => dice.change_leases(leases),
                _ => dice.change_site(&mut changed, &donors[step % donors.len()]),
            }
            if changed.check().is_err() {
                continue;
            }
            site = changed;
            // Skip some compiles, so that several changes are compiled together.
            if dice.below(4) == 0 {
                continue;
            }
            let mut expected = numbering.clone();
            let full = compile(&site, &view, &mut expected);
            let next = last.next(&site, &view, &mut numbering);
            prop_assert!(next.as_ref().map(Compilation::compiled) == full.as_ref(), "tables at step {step}");
            prop_assert!(numbering == expected, "numbers at step {step}");
            last = next.unwrap_or(last);
        }
    }
}

/// Compiles a change incrementally for host `h`, in a site with 40 VLAN links.
fn compile_change(change: impl FnOnce(&mut Topology, &mut HostView)) -> Compilation {
    let (mut site, mut numbering) = (gateways("lease"), Numbering::default());
    let mut view = leased("h", &[("h", Some("a")); 40], &[1, 2]);
    let first = Compilation::new(&site, &view, &mut numbering).unwrap();
    assert!(first.bridge_count() >= 40);
    change(&mut site, &mut view);
    first.next(&site, &view, &mut numbering).unwrap()
}

fn add_port(site: &mut Topology, host: &str) {
    site.bridges.insert(name("new"), Bridge::new(name("new")));
    let binding = Binding { host: name(host), interface: name("vm") };
    site.access_ports.insert(name("vm"), AccessPort::new(name("vm"), name("new"), Some(binding)));
}

#[test]
fn incremental_compile_rebuilds_only_the_affected_bridge() {
    let mut pairs = [("h", Some("a")); 40];
    pairs[6] = ("a", Some("h"));
    let changes = [
        compile_change(|site, _| site.vlan_links.retain(|key, _| key.vid != vlan(7))),
        compile_change(|site, _| add_port(site, "h")),
        compile_change(|_, view| *view = leased("h", &pairs, &[1, 2])),
        compile_change(|_, view| {
            view.blocked
                .entry(name("t1"))
                .or_default()
                .add(Some(vlan(2)), DropReason::VlanEntering);
        }),
    ];
    assert_eq!(changes.map(|one| (one.bridge_count(), one.is_unaffected())), [(1, false); 4]);
}

#[test]
fn failure_of_a_member_rebuilds_only_the_bridges_of_its_vlans() {
    let mut pairs = [("h", None); 40];
    pairs[6] = ("a", Some("h"));
    let count = |change: fn(&mut Leases)| {
        let (site, mut numbering) = (gateways("lease"), Numbering::default());
        let mut view = leased("h", &pairs, &[1, 2]);
        let first = Compilation::new(&site, &view, &mut numbering).unwrap();
        change(view.leases.as_mut().unwrap());
        first.next(&site, &view, &mut numbering).unwrap().bridge_count()
    };
    assert_eq!(count(|leases| leases.fenced = [name("a")].into()), 1);
    assert_eq!(count(|leases| leases.trunk_down = [(name("gw"), name("a"))].into()), 1);
    assert_eq!(count(|leases| leases.fenced = [name("witness")].into()), 0);
    assert_eq!(count(|leases| drop(leases.hosts.insert(NodeId(9), name("new")))), 0);
}

#[test]
fn change_to_remote_bridge_recompiles_nothing() {
    assert!(compile_change(|site, _| add_port(site, "a")).is_unaffected());
}
