//! Tests of the MACs behind external VTEPs, which gateways share.

use bridge_model::types::Name;

use super::*;

const GUEST: u64 = 0x11;

/// The gateways 0 and 1, and the compute host 2.
struct Site {
    hosts: [Registry; 3],
    /// The port of each host's winning remote announcement of [`GUEST`].
    installed: [Option<String>; 3],
    now: Duration,
}

impl Site {
    fn new(nodes: [u64; 3]) -> Self {
        let mut hosts = nodes.map(|node| registry(node, &nodes, Limits::default()));
        hosts[0].share_vteps(NodeId(nodes[1]), true);
        hosts[1].share_vteps(NodeId(nodes[0]), true);
        let mut site = Self { hosts, installed: Default::default(), now: Duration::ZERO };
        site.settle();
        site
    }

    /// Runs a check with the hosts' versions in rising and in falling order.
    fn each(check: impl Fn(Self)) {
        check(Self::new([1, 2, 3]));
        check(Self::new([3, 2, 1]));
    }

    fn ids(&mut self, host: usize, port: &str) -> (DomainId, PortId) {
        let port = port.strip_prefix('@').map_or_else(|| name(port), |it| Name::of_peer(&name(it)));
        (domain(&mut self.hosts[host], "blue"), self.hosts[host].port(&port))
    }

    /// Lets a second pass, and a host learn the guest.
    fn learn(&mut self, host: usize, port: &str) {
        self.now += Duration::from_secs(1);
        let (domain, port) = self.ids(host, port);
        self.hosts[host].learned(self.now, domain, GUEST, port);
    }

    fn lose(&mut self, host: usize) {
        let domain = domain(&mut self.hosts[host], "blue");
        self.hosts[host].gone(self.now, domain, GUEST);
    }

    fn settle(&mut self) {
        for _ in 0..4 {
            for pair in [[0, 1], [1, 0], [0, 2], [2, 0], [1, 2], [2, 1]] {
                let [from, to] = self.hosts.get_disjoint_mut(pair).unwrap();
                let Some(macs) = from.next(self.now, to.node()) else { continue };
                let receipt = to.receive(self.now, from.node(), &macs);
                assert!(!receipt.resync, "the digests agree");
                from.acknowledged(to.node(), receipt);
            }
        }
        let [first, second, _] = &mut self.hosts;
        assert!(!deliver(self.now, first, second) && !deliver(self.now, second, first));
        for (host, installed) in self.hosts.iter_mut().zip(&mut self.installed) {
            while host.has_effects() {
                for effect in host.effects(8) {
                    *installed = match effect {
                        Effect::Install { port, .. } => host.port_of(port).map(Name::to_string),
                        Effect::Remove { .. } => None,
                    };
                }
            }
        }
    }

    /// Returns where each host has the guest once all messages have arrived.
    fn places(&mut self) -> [String; 3] {
        self.settle();
        std::array::from_fn(|at| {
            let host = &self.hosts[at];
            let own = host.own_macs().first().map(|own| host.port_of(own.2).unwrap().to_string());
            self.installed[at].clone().or(own).unwrap_or_default()
        })
    }
}

#[test]
fn mac_behind_a_vtep_reaches_only_the_other_gateway() {
    Site::each(|mut site| {
        site.learn(0, "vm");
        assert_eq!(site.places(), ["vm"; 3]);
        site.learn(0, "@hv-1");
        assert_eq!(site.places(), ["@hv-1", "@hv-1", ""]);
        site.lose(0);
        assert_eq!(site.places(), [""; 3]);
    });
}

#[test]
fn older_release_can_parse_the_port_of_a_withdrawal_but_not_of_a_vtep() {
    let mut site = Site::new([1, 2, 3]);
    site.learn(0, "vm");
    site.settle();
    site.learn(0, "@hv-1");
    let seen = [2, 3].map(|peer| {
        let group = site.hosts[0].next(site.now, NodeId(peer)).unwrap().groups.remove(0);
        (group.gone, group.port.parse::<Name>().is_ok())
    });
    assert_eq!(seen, [(false, false), (true, true)]);
}

#[test]
fn peer_gets_and_loses_the_macs_behind_vteps_with_the_sharing() {
    let mut site = Site::new([1, 2, 3]);
    site.learn(0, "@hv-1");
    for (shares, place) in [(false, ""), (true, "@hv-1"), (false, "")] {
        site.hosts[0].share_vteps(NodeId(3), shares);
        assert_eq!(site.places()[2], place);
    }
}

#[test]
fn mac_that_both_gateways_hear_lasts_until_both_have_lost_it() {
    Site::each(|mut site| {
        site.learn(0, "@hv-1");
        site.learn(1, "@hv-1");
        site.settle();
        assert_eq!(site.hosts.each_ref().map(|host| host.own_macs().len()), [1, 1, 0]);
        site.lose(0);
        assert_eq!(site.places(), ["@hv-1", "@hv-1", ""]);
        site.lose(1);
        assert_eq!(site.places(), [""; 3]);
    });
}

#[test]
fn newer_frame_wins_between_hosts_that_did_not_know_of_each_other() {
    let cases = [
        ((0, "@hv-1"), (1, "@hv-2")),
        ((0, "@hv-1"), (1, "trunk")),
        ((0, "trunk"), (1, "@hv-2")),
        ((0, "@hv-1"), (2, "vm")),
        ((2, "vm"), (0, "@hv-1")),
    ];
    for (first, second) in cases {
        Site::each(|mut site| {
            site.learn(first.0, first.1);
            site.learn(second.0, second.1);
            assert_eq!(site.places()[..2], [second.1; 2], "after {first:?}");
        });
    }
}

#[test]
fn held_mac_is_shared_but_overrules_nothing() {
    Site::each(|mut site| {
        let (domain, tunnel) = site.ids(1, "@hv-1");
        site.hosts[1].holds(site.now, domain, GUEST, tunnel);
        assert_eq!(site.places()[0], "@hv-1");
        site.lose(1);
        site.settle();
        site.learn(0, "@hv-2");
        site.hosts[1].holds(site.now + Duration::from_secs(1), domain, GUEST, tunnel);
        assert_eq!(site.places()[..2], ["@hv-2"; 2]);
    });
}

#[test]
fn stale_announcement_of_a_compute_host_does_not_return_when_the_forwarder_fails() {
    Site::each(|mut site| {
        site.learn(2, "vm");
        site.settle();
        site.learn(0, "@hv-1");
        site.settle();
        let forwarder = site.hosts[0].node();
        site.hosts[1].silence(forwarder);
        assert_eq!(site.places()[1], "");
    });
}
