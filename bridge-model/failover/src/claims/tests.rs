//! Tests of directly connected claim state machines whose tables take effect at once. The simulation crate adds delays,
//! leases and faults.

mod bystanders;
mod gaps;

use bridge_model::compile::{HostView, InterfaceView, Leases, Link};
use bridge_model::key::ClusterKey;
use bridge_model::topology::Topology;
use bridge_model::types::MacAddr;

use super::*;
use crate::host::HostFault;

const STEP: Duration = Duration::from_millis(10);
const ALL: usize = 8;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// Returns a site with the gateways `gw-N` and VLANs 1 to 8. Each VLAN's VNI is `vni` plus its VID.
fn site(gateways: &[u8], vni: usize, keys: &str) -> Topology {
    site_with(gateways, vni, keys, &(1..=ALL).collect::<Vec<_>>())
}

fn site_with(gateways: &[u8], vni: usize, keys: &str, vids: &[usize]) -> Topology {
    let each = |line: &dyn Fn(u8) -> String| gateways.iter().map(|n| line(*n)).collect::<String>();
    let hosts = each(&|n| {
        format!(
            "- {{name: gw-{n}, vtep: 10.0.0.{n}, underlay: [{{interface: u, addresses: 10.0.0.{n}/24}}]}}\n"
        )
    });
    let trunks =
        each(&|n| format!("- {{name: t{n}, gatewayBridge: gw, host: gw-{n}, interface: p}}\n"));
    let names = each(&|n| format!("gw-{n},"));
    let each = |line: &dyn Fn(usize) -> String| vids.iter().copied().map(line).collect::<String>();
    let bridges = each(&|vid| format!("- {{name: b{vid}, vni: {}}}\n", vni + vid));
    let links = each(&|vid| format!("- {{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}\n"));
    let text = format!(
        "hosts:\n{hosts}trunks:\n{trunks}bridges:\n{bridges}vlanLinks:\n{links}
gatewayBridges: [{{name: gw, {keys}}}]
tunnelZones: [{{name: z, kind: vxlan, hosts: [{names}]}}]
tunnels: [{{name: hv, zone: z, remote: 10.0.0.99, bridges: [b1]}}]"
    );
    bridge_model::site::parse("site.yaml", &text).unwrap()
}

struct Node {
    claims: Claims,
    topology: Topology,
    view: HostView,
    facts: Facts,
    key: Option<ClusterKey>,
    inbox: Vec<(Source, Received)>,
}

impl Node {
    fn open(&self) -> VlanSet {
        let segment = &self.claims.segments[&name("gw")];
        segment.open_under(&segment.verdict, &self.view.host)
    }

    fn run_tables(&mut self, now: Duration) {
        self.view.verdicts = Some(self.claims.issue_verdicts());
        self.claims.publish(now, Host { topology: &self.topology, view: &self.view });
        self.claims.retire_tables();
    }
}

#[derive(Default)]
struct Net {
    now: Duration,
    nodes: BTreeMap<u8, Node>,
    runs: u64,
    is_underlay_down: bool,
    allows_overlap: bool,
    /// The claims that an end host could have captured on the trunk.
    recorded: Vec<(VlanId, Vec<u8>)>,
}

impl Net {
    fn pair(keys: &str) -> Self {
        let mut net = Self::default();
        for number in [1, 2] {
            net.start(number, site(&[1, 2], 100, keys), Some(7));
        }
        net.run(2);
        net
    }

    fn start(&mut self, number: u8, topology: Topology, key: Option<u8>) {
        let trunk =
            InterfaceView { name: name("p"), mtu: 1500, mac: MacAddr::ZERO, link: Link::Up };
        let view = HostView::new(name(&format!("gw-{number}")), vec![trunk]);
        let view = HostView { verdicts: Some(Verdicts::new()), ..view };
        self.runs += 1;
        let claims =
            Claims::new(self.now, Run(self.runs), Host { topology: &topology, view: &view });
        let (facts, key) = (Facts::default(), key.map(|byte| ClusterKey::new([byte; 32])));
        self.nodes.insert(number, Node { claims, topology, view, facts, key, inbox: Vec::new() });
    }

    fn change(&mut self, number: u8, change: impl FnOnce(&mut Node)) {
        let node = self.nodes.get_mut(&number).unwrap();
        change(node);
        node.run_tables(self.now);
    }

    fn set(&mut self, number: u8, setting: Setting) {
        self.nodes.get_mut(&number).unwrap().claims.set(self.now, setting);
    }

    /// Puts a host in lease mode with a lease for `vids`, or without a lease if `None`.
    fn lease(&mut self, number: u8, vids: Option<VlanSet>) {
        self.change(number, |node| {
            (node.view.leases, node.facts.has_lease) = (Some(Leases::none()), vids.is_some());
            node.facts.leased = Some([(name("gw"), vids.unwrap_or_default())].into());
        });
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 100 {
            self.step();
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        let mut sent = Vec::new();
        for node in self.nodes.values_mut() {
            for one in node.claims.poll(self.now, &node.facts, &std::mem::take(&mut node.inbox)) {
                let (from, payload) = (one.claim.vtep.unwrap(), one.claim.seal(node.key.as_ref()));
                sent.extend(one.to.into_iter().map(|to| (from, to, payload.clone())));
            }
            if node.claims.take_changed() {
                node.run_tables(self.now);
            }
        }
        for (from, to, payload) in sent {
            match to {
                Destination::Trunk(_, vid) => {
                    self.flood(vid, &payload);
                    self.recorded.push((vid, payload));
                }
                Destination::Underlay(IpAddr::V4(to)) if !self.is_underlay_down => {
                    let Some(node) = self.nodes.get_mut(&to.octets()[3]) else { continue };
                    let received = Claim::open(&payload, node.key.as_ref()).unwrap();
                    node.inbox.push((Source::Underlay(from), received));
                }
                Destination::Underlay(_) | Destination::Management(_) => {}
            }
        }
        let all = self.nodes.values().fold(VlanSet::default(), |all, node| all.union(&node.open()));
        assert!(self.allows_overlap || all.len() == self.counts().iter().sum(), "two forwarders");
    }

    fn flood(&mut self, vid: VlanId, payload: &[u8]) {
        for (number, node) in &mut self.nodes {
            if node.view.interfaces[0].link == Link::Up {
                let received = Claim::open(payload, node.key.as_ref()).unwrap();
                node.inbox.push((Source::Trunk(name(&format!("t{number}")), vid), received));
            }
        }
    }

    fn counts(&self) -> Vec<usize> {
        self.nodes.values().map(|node| node.open().len()).collect()
    }

    fn causes(&self) -> Vec<Cause> {
        let conflicts = self.nodes.values().flat_map(|node| node.claims.conflicts());
        conflicts.map(|conflict| conflict.cause).collect()
    }

    fn stop(&mut self, number: u8) {
        self.set(number, Setting::Leaving);
        while !self.nodes[&number].claims.has_left(self.now) {
            self.step();
        }
        self.nodes.remove(&number);
    }
}

#[test]
fn longest_claim_round_trips_and_is_authentic_only_with_its_key() {
    let (_, payload) = Net::pair("").recorded.pop().unwrap();
    let every = |rest| VlanId::all().filter(|vid| vid.get() % 4 == rest).collect();
    let claim = Claim {
        host: name(&"x".repeat(Name::MAX_LEN)),
        vtep: Some("2001:db8::1".parse().unwrap()),
        echoes: vec![(Run(u64::MAX), STEP); format::MAX_ECHOES],
        requested: every(1),
        entitled: every(2),
        adopted: every(3),
        ..Claim::open(&payload, None).unwrap().claim
    };
    let [key, other] = [1, 2].map(|byte| ClusterKey::new([byte; 32]));
    let sealed = claim.seal(Some(&key));

    assert!(sealed.len() <= crate::heartbeat::MAX_LEN);
    assert_eq!(Claim::open(&sealed, Some(&key)), Some(Received { claim, is_authentic: true }));
    assert!(!Claim::open(&sealed, Some(&other)).unwrap().is_authentic);
    assert!((0..sealed.len()).all(|len| Claim::open(&sealed[..len], Some(&key)).is_none()));
}

#[test]
fn cl2_host_without_a_lease_listens_in_full_although_a_leased_sibling_answers() {
    let mut net = Net::pair("");
    net.nodes.remove(&1);
    net.lease(2, Some(VlanSet::default()));
    net.start(1, site(&[1, 2], 100, ""), Some(7));
    for (steps, is_informed) in [(90, false), (40, true)] {
        (0..steps).for_each(|_| net.step());
        assert_eq!(net.nodes[&1].claims.segments[&name("gw")].is_informed, is_informed);
    }
}

#[test]
fn cl2_lone_gateway_forwards_at_once_but_one_with_silent_sibling_waits_hold_time() {
    let share = Net::pair("").counts()[0];
    for (gateways, before, after) in [(&[1][..], ALL, ALL), (&[1, 2], 0, share)] {
        let mut net = Net::default();
        net.start(1, site(gateways, 100, ""), None);
        net.step();
        assert_eq!(net.counts(), [before]);
        net.run(2);
        assert_eq!(net.counts(), [after]);
    }
}

#[test]
fn cl3_gateway_with_lost_state_defers_to_a_lease_holder() {
    for is_underlay_down in [false, true] {
        let mut net = Net { is_underlay_down, ..Net::pair("") };
        net.nodes.remove(&2);
        net.lease(1, Some(VlanSet::all()));
        net.run(2);
        net.start(2, site(&[1, 2], 100, ""), None);
        net.run(5);
        assert_eq!(net.counts(), [ALL, 0]);
        let causes =
            if is_underlay_down { &[Cause::Unverified][..] } else { &[Cause::SplitCluster; 2] };
        assert_eq!(net.causes(), causes);
    }
}

#[test]
fn cl4_vlans_move_on_trunk_failure_or_drain_and_do_not_move_back() {
    let mut net = Net::pair("");
    for (number, expected) in [(1, [0, ALL]), (2, [ALL, 0])] {
        for link in [Link::Down, Link::Up] {
            net.change(number, |node| node.view.interfaces[0].link = link);
            net.run(2);
            assert_eq!(net.counts(), expected);
        }
    }
    for setting in [true, false].map(Setting::Drained) {
        net.set(1, setting);
        net.run(2);
        assert_eq!((net.counts(), net.causes()), (vec![0, ALL], vec![]));
    }
}

#[test]
fn cl4_gateways_without_leases_share_the_vlans_until_one_has_a_lease() {
    let mut net = Net::pair("");
    net.lease(1, None);
    net.lease(2, None);
    net.run(2);
    assert_eq!(net.counts(), [0, 0]);
    net.run(2);
    assert_eq!(net.counts().iter().sum::<usize>(), ALL);
    net.lease(2, Some(VlanSet::all()));
    net.run(1);
    assert_eq!(net.counts(), [0, ALL]);
}

#[test]
fn cl4_restarted_gateway_does_not_begin_the_wait_for_a_lease_anew() {
    let mut net = Net::pair("");
    net.lease(1, None);
    net.lease(2, None);
    net.run(1);
    net.start(2, site(&[1, 2], 100, ""), Some(7));
    net.lease(2, None);
    net.run(2);
    (0..50).for_each(|_| net.step());
    assert_eq!(net.counts().iter().sum::<usize>(), ALL);
}

#[test]
fn cl5_silent_sibling_loses_vlans_only_with_failover_without_witness() {
    let share = Net::pair("").counts()[0];
    for (keys, expected) in [("", share), ("failoverWithoutWitness: true", ALL)] {
        let mut net = Net::pair(keys);
        net.nodes.remove(&2);
        net.run(5);
        assert_eq!(net.counts(), [expected]);
    }
}

#[test]
fn cl5_sibling_heard_only_on_the_trunk_keeps_its_vlans() {
    let mut net = Net::pair("failoverWithoutWitness: true");
    let before = net.counts();
    net.is_underlay_down = true;
    net.run(5);
    assert_eq!(net.counts(), before);
}

#[test]
fn cl5_last_gateway_needs_no_lease_after_sibling_stops_cleanly() {
    let mut net = Net::pair("");
    net.lease(1, Some(VlanSet::all()));
    net.lease(2, Some(VlanSet::default()));
    net.run(1);
    net.stop(2);
    net.lease(1, None);
    for _ in 0..500 {
        net.step();
        assert_eq!(net.counts(), [ALL]);
    }
}

#[test]
fn cl5_forward_alone_mode_can_be_undone_and_ends_when_the_cluster_recovers() {
    let mut net = Net::pair("");
    net.nodes.remove(&2);
    net.lease(1, None);
    for (is_alone, expected) in [(false, 0), (true, ALL), (false, 0), (true, ALL)] {
        net.set(1, Setting::Alone(is_alone));
        net.run(5);
        assert_eq!(net.counts(), [expected]);
    }
    net.start(2, site(&[1, 2], 100, ""), Some(7));
    net.lease(2, Some(VlanSet::all()));
    net.lease(1, Some(VlanSet::default()));
    net.run(2);
    assert_eq!(net.counts(), [0, ALL]);
    assert!(!net.nodes[&1].claims.is_alone());
}

#[test]
fn cl5_forward_alone_mode_overrides_drain_and_ends_when_last_sibling_is_removed() {
    let mut net = Net::pair("");
    net.set(1, Setting::Drained(true));
    net.run(1);
    net.nodes.remove(&2);
    net.run(2);
    net.set(1, Setting::Alone(true));
    net.run(2);
    assert_eq!(net.counts(), [ALL]);
    net.change(1, |node| node.topology = site(&[1], 100, ""));
    net.run(1);
    assert_eq!((net.counts(), net.nodes[&1].claims.is_alone()), (vec![ALL], false));
}

#[test]
fn cl6_vlans_stay_when_the_heartbeats_of_a_stalled_sibling_return_before_its_claims() {
    for (has_legacy_members, stays) in [(false, true), (true, false)] {
        let mut net = Net::pair("failoverWithoutWitness: true");
        net.set(1, Setting::LegacyMembers(has_legacy_members));
        net.nodes.remove(&2);
        net.run(5);
        net.change(1, |node| node.facts.heartbeating = [name("gw-2")].into());
        net.run(1);
        assert_eq!(net.counts() == [ALL], stays);
    }
}

#[test]
fn cl6_vlans_move_back_while_a_member_runs_an_older_release() {
    let mut net = Net::pair("");
    let before = net.counts();
    net.set(1, Setting::LegacyMembers(true));
    net.stop(2);
    assert_eq!(net.counts(), [ALL]);
    net.start(2, site(&[1, 2], 100, ""), Some(7));
    net.run(3);
    assert_eq!(net.counts(), before);
}

#[test]
fn cl7_later_started_site_yields_vlans_only_if_it_has_the_same_overlay() {
    for (vni, counts, causes) in [(100, [0, ALL], &[Cause::OtherSite; 2][..]), (200, [ALL; 2], &[])]
    {
        let mut net = Net { allows_overlap: true, ..Net::default() };
        net.start(2, site(&[2], 100, ""), Some(2));
        net.start(1, site(&[1], vni, ""), Some(1));
        net.run(1);
        for _ in 0..1000 {
            net.step();
            assert_eq!(net.counts(), counts);
        }
        assert_eq!(net.causes(), causes);
        net.nodes.remove(&2);
        net.run(4);
        assert_eq!((net.counts(), net.causes()), (vec![ALL], vec![]));
    }
}

#[test]
fn cl7_only_the_winner_of_a_vlan_conflict_reannounces_macs() {
    let mut net = Net { allows_overlap: true, ..Net::default() };
    net.start(2, site(&[2], 100, ""), Some(2));
    net.start(1, site(&[1], 100, ""), Some(1));
    net.run(2);
    let regained =
        |net: &mut Net, number| net.nodes.get_mut(&number).unwrap().claims.take_regained();

    assert_eq!(net.counts(), [0, ALL]);
    assert_eq!(regained(&mut net, 1), Vids::new());
    assert_eq!(regained(&mut net, 2).get(&name("gw")).map(VlanSet::len), Some(ALL));
    net.run(2);
    assert_eq!(regained(&mut net, 2), Vids::new());
}

#[test]
fn cl5_sibling_of_another_cluster_is_not_silent_while_it_is_heard_on_the_trunk() {
    let keys = "failoverWithoutWitness: true";
    let mut net = Net::pair(keys);
    let shares = net.counts();
    net.start(2, site(&[1, 2], 100, keys), Some(8));
    net.run(2);

    net.is_underlay_down = true;
    net.run(5);
    assert_eq!(net.counts(), shares);

    net.nodes.remove(&2);
    net.run(2);
    assert_eq!(net.counts(), [ALL]);
}

#[test]
fn cl8_vlan_returns_on_request_although_the_adopter_still_takes_it_for_withdrawn() {
    for (owner, adopter) in [(1, 2), (2, 1)] {
        let mut net = Net::pair("");
        net.lease(owner, Some(VlanSet::all()));
        net.lease(adopter, Some(VlanSet::default()));
        let fault =
            HostFault { withdrawn: VlanId::all().take(1).collect(), ..HostFault::default() };
        let faults = Faults::from([((name("gw"), name(&format!("gw-{owner}"))), fault)]);
        for number in [owner, adopter] {
            net.change(number, |node| node.facts.trunk_faults = faults.clone());
        }
        net.run(2);
        assert_eq!(net.nodes[&adopter].open().len(), 1);

        net.change(owner, |node| node.facts.trunk_faults.clear());
        net.run(1);
        assert_eq!(net.nodes[&owner].open().len(), ALL);
    }
}

#[test]
fn forged_and_replayed_claims_neither_stop_a_forwarder_nor_delay_a_takeover() {
    let mut net = Net::pair("failoverWithoutWitness: true");
    let (recorded, share) = (net.recorded.clone(), net.counts()[0]);
    net.nodes.remove(&2);
    for (round, (vid, payload)) in (0..300).zip(recorded.iter().cycle()) {
        let seen = Claim::open(payload, None).unwrap().claim;
        for run in [Run(0), seen.run, Run(100 + round)] {
            let (entitled, requested) = (VlanSet::all(), VlanSet::default());
            let (standing, stamp, echoes) =
                (Standing::Leased, net.now * 2, vec![(Run(1), net.now)]);
            let forged =
                Claim { run, stamp, standing, echoes, requested, entitled, ..seen.clone() };
            net.flood(*vid, &forged.seal(None));
        }
        net.flood(*vid, payload);
        net.step();
        assert!(net.counts()[0] >= share);
    }
    assert_eq!(net.counts(), [ALL]);
}

#[test]
fn other_hosts_hear_of_the_end_of_a_suspended_adoption() {
    let (mut net, mut site) = (Net::default(), site(&[1, 2, 3], 100, ""));
    site.trunks.remove(&name("t3"));
    net.start(1, site, Some(7));
    net.set(1, Setting::Alone(true));
    net.run(3);
    net.change(1, |node| node.view.interfaces[0].link = Link::Down);
    net.run(2);
    assert!(!net.nodes[&1].claims.adopted().is_empty());

    net.set(1, Setting::Alone(false));
    let node = net.nodes.get_mut(&1).unwrap();
    let sent = node.claims.poll(net.now + STEP, &node.facts, &[]);

    let host = Destination::Underlay("10.0.0.3".parse().unwrap());
    assert!(sent.iter().any(|one| one.to.contains(&host) && one.claim.adopted.is_empty()));
}

#[test]
fn cl1_lap_returns_to_the_lasting_vlans_while_higher_ones_come_and_go() {
    let mut net = Net::pair("");
    net.recorded.clear();
    for newest in (100..).step_by(2).take(20) {
        for number in [1, 2] {
            net.change(number, |node| {
                node.topology = site_with(&[1, 2], 100, "", &[1, 2, 3, newest, newest + 1]);
            });
        }
        (0..20).for_each(|_| net.step());
        // The laps that began before the changes are over.
        net.recorded.retain(|_| newest > 120);
    }
    let visited: VlanSet = net.recorded.iter().map(|(vid, _)| *vid).collect();
    assert!(visited.to_string().starts_with("1-3"), "{visited}");
}
