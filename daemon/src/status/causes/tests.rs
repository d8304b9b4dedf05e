use std::sync::{Arc, LazyLock};

use bridge_model::topology::VlanSet;
use failover::coverage::VlanVerdict;

use super::*;
use crate::state::testing;

/// gw-b and gw-c are neighbours on up0; `far` is behind two routers on up1, which also carries `shared`.
const SITE: &str = "\
hosts:
  - name: gw-a
    vtep: 192.0.2.1
    underlay:
      - {interface: up0, addresses: [192.0.2.1/24]}
      - {interface: up1, vlan: 40, addresses: [203.0.113.1/28]}
      - {interface: up1, vlan: 41, addresses: [203.0.113.17/28]}
    routes: [{to: 198.51.100.0/24, via: [203.0.113.2, 203.0.113.18]}]
  - {name: gw-b, vtep: 192.0.2.2, underlay: [{interface: up0, addresses: [192.0.2.2/24]}]}
  - {name: gw-c, vtep: 192.0.2.3, underlay: [{interface: up0, addresses: [192.0.2.3/24]}]}
bridges: [{name: web, vni: 5001}]
gatewayBridges: [{name: gw}, {name: second}, {name: third}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b, gw-c]}]
tunnels: [{name: far, zone: dc, remote: 198.51.100.9, bridges: [web]}]
lags: [{name: bond, members: [{host: gw-a, interface: eth2}, {host: gw-a, interface: eth3}]}]
trunks:
  - {name: t1, gatewayBridge: gw, host: gw-a, interface: eth1}
  - {name: t2, gatewayBridge: second, lag: bond}
  - {name: shared, gatewayBridge: third, host: gw-a, interface: up1}
accessPorts: [{name: p9, bridge: web, host: gw-a, interface: vm9}]
";

fn compiled(text: &str) -> Arc<SiteView> {
    testing::shared(text, &["up0", "up1", "eth1", "eth2", "eth3"]).site()
}

fn n(name: &str) -> Name {
    name.parse().unwrap()
}

/// The site and cluster state against which conditions are explained.
struct Case {
    site: Arc<SiteView>,
    coverage: Coverage,
    cluster: ClusterView,
    left_out: Vec<LeftOut>,
}

impl Case {
    fn new() -> Self {
        static COMPILED: LazyLock<Arc<SiteView>> = LazyLock::new(|| compiled(SITE));
        Self {
            site: Arc::clone(&COMPILED),
            coverage: Coverage::default(),
            cluster: ClusterView::default(),
            left_out: Vec::new(),
        }
    }

    fn silent(mut self, members: &[&str]) -> Self {
        self.cluster.silent = members.iter().copied().map(n).collect();
        self
    }

    /// Makes the VLANs of `gw` wait for one of `hosts`, or for a trunk on one of `trunks_down`.
    fn waiting(mut self, hosts: &[&str], trunks_down: &[&str]) -> Self {
        let leg = |host: &&str| Leg {
            host: n(host),
            trunk: n("t1"),
            state: if hosts.contains(host) { LegState::Absent } else { LegState::Down },
            forwards: Some(false),
            is_drained: false,
            is_candidate: true,
            link_count: 1,
            min_links: 1,
        };
        self.coverage.verdicts.push(VlanVerdict {
            gateway: n("gw"),
            vids: VlanSet::default(),
            state: VlanState::Down,
            far_side: failover::coverage::FarSide::Inside,
            legs: hosts.iter().chain(trunks_down).map(leg).collect(),
            risk: None,
        });
        self
    }

    fn out(mut self, interface: &str, why: WhyNot) -> Self {
        self.left_out.push(LeftOut { lag: n("bond"), interface: n(interface), why });
        self
    }

    /// Checks the grouping into findings. Each lists its cause and then its consequences, as `REASON object`.
    #[track_caller]
    fn check(&self, findings: &[&[&str]]) {
        let parse = |text: &str| {
            let (word, object) = text.split_once(' ').unwrap();
            let reason = *Reason::ALL.iter().find(|reason| reason.word() == word).unwrap();
            Cause { reason, object: object.to_owned() }
        };
        let mut expected = Vec::new();
        for finding in findings {
            for (at, text) in finding.iter().enumerate() {
                let Cause { reason, object } = parse(text);
                let cause = (at > 0).then(|| parse(finding[0]));
                expected.push(Condition { cause, ..Condition::new(reason, object, "") });
            }
        }
        let mut found: Vec<_> =
            expected.iter().map(|one| Condition { cause: None, ..one.clone() }).collect();

        fold(
            &mut found,
            Facts {
                site: &self.site,
                coverage: &self.coverage,
                cluster: &self.cluster,
                left_out: &self.left_out,
            },
        );

        assert_eq!(found, expected);
    }
}

#[test]
fn failed_underlay_interface_explains_only_the_tunnels_that_use_it() {
    for cause in [
        "LINK_DOWN %up0",
        "INTERFACE_GONE interfaces/up0",
        "INTERFACE_ABSENT interfaces/up0",
        "UNDERLAY_MISSING hosts/gw-a/up0",
    ] {
        Case::new().check(&[
            &[
                cause,
                "TUNNEL_NO_ROUTE hosts/gw-b",
                "TUNNEL_DOWN hosts/gw-b",
                "TUNNEL_NO_ROUTE hosts/gw-c",
                "TUNNEL_DOWN hosts/gw-c",
                "DROPS_CAPACITY @gw-c",
            ],
            &["TUNNEL_NO_ROUTE tunnels/far", "TUNNEL_DOWN tunnels/far"],
            &["LINK_DOWN trunks/t1"],
        ]);
    }
}

#[test]
fn silent_underlay_explains_all_next_hops_and_tunnels() {
    Case::new().check(&[
        &[
            "UNDERLAY_SILENT host",
            "NEIGHBOR_UNRESOLVED underlay/%up0/192.0.2.2",
            "TUNNEL_DOWN hosts/gw-b",
            "TUNNEL_DOWN tunnels/far",
            "DROPS_CAPACITY @gw-b",
        ],
        &["LINK_DOWN trunks/t1"],
    ]);
}

#[test]
fn interface_shared_by_a_trunk_and_underlay_links_fails_as_one_finding() {
    Case::new().check(&[&[
        "LINK_DOWN %up1:40",
        "LINK_DOWN %up1:41",
        "LINK_DOWN trunks/shared",
        "TUNNEL_NO_ROUTE tunnels/far",
        "TUNNEL_DOWN tunnels/far",
    ]]);
}

#[test]
fn next_hops_explain_a_down_tunnel_only_if_all_are_unresolved() {
    let first = "NEIGHBOR_UNRESOLVED underlay/%up1:40/203.0.113.2";
    let second = "NEIGHBOR_UNRESOLVED underlay/%up1:41/203.0.113.18";
    Case::new().check(&[&[first], &["TUNNEL_DOWN tunnels/far"]]);
    Case::new().check(&[&[first, "TUNNEL_DOWN tunnels/far"], &[second]]);
}

#[test]
fn conditions_of_a_dead_peer_fold_into_one_finding() {
    let hop = "NEIGHBOR_UNRESOLVED underlay/%up0/192.0.2.2";
    Case::new().check(&[&[hop, "TUNNEL_DOWN hosts/gw-b"], &["TUNNEL_DOWN hosts/gw-c"]]);
    Case::new().silent(&["gw-b"]).waiting(&["gw-b"], &[]).check(&[
        &[
            "MEMBER_SILENT members/gw-b",
            hop,
            "DROPS_CAPACITY @gw-b",
            "VLANS_WAITING gatewayBridges/gw",
        ],
        &["NEIGHBOR_UNRESOLVED underlay/%up0/192.0.2.3"],
    ]);
}

#[test]
fn conditions_of_a_lost_majority_fold_into_one_finding() {
    let case = Case::new().silent(&["gw-b", "w1"]);
    let rest = ["MEMBER_SILENT members/gw-b", "MEMBER_SILENT members/w1"];
    for first in [
        &["NO_LEADER host", "LEASE_LOST host"][..],
        &["STORE_UNAVAILABLE host", "LEASE_LOST host"],
        &["LEASE_LOST host"],
    ] {
        case.check(&[&[first, &rest].concat(), &["LINK_DOWN trunks/t1"]]);
    }
    case.check(&[&["STORE_UNAVAILABLE host"], &["MEMBER_SILENT members/gw-b"]]);
}

#[test]
fn lost_cluster_network_is_the_cause_of_silent_members_and_no_leader() {
    let (lost, leaderless) = ("HEARTBEAT_PATH_LOST members/gw-b", "NO_LEADER host");
    let (gateway, witness) = ("MEMBER_SILENT members/gw-b", "MEMBER_SILENT members/w-1");
    let mut case = Case::new().silent(&["gw-b", "w-1"]);
    for address in ["192.0.2.2:7400", "[2001:db8::2]:7400"] {
        case.cluster.lost_paths = vec![(n("gw-b"), vec![Path::Cluster(address.parse().unwrap())])];

        case.check(&[&[lost, leaderless, gateway, witness]]);
        case.check(&[&[lost, gateway], &[witness]]);
        // gw-b reports on its second cluster address, so the lost one explains nothing.
        case.check(&[&[lost], &[leaderless, witness]]);
    }
}

#[test]
fn underlay_is_cause_of_no_leader_only_if_kernel_uses_it_and_all_links_fail() {
    let (up0, up1) = ("LINK_DOWN %up0", "LINK_DOWN %up1:40");
    let (leaderless, silent) = ("NO_LEADER host", "MEMBER_SILENT members/gw-b");
    let mut case = Case::new().silent(&["gw-b"]);
    case.check(&[&[up0], &[up1], &[leaderless, silent]]);

    case.site = compiled(&SITE.replace("[192.0.2.1/24]", "[192.0.2.1/24], kernel: tap0"));

    case.check(&[&[up0, leaderless, silent], &[up1]]);
    case.check(&[&[up0], &[leaderless, silent]]);
}

#[test]
fn trunk_fault_explains_only_the_vlans_waiting_for_that_trunk() {
    let waiting = "VLANS_WAITING gatewayBridges/gw";
    let own = || Case::new().waiting(&[], &["gw-a"]);
    for cause in ["LINK_DOWN trunks/t1", "TRUNK_SILENT trunks/t1", "INTERFACE_GONE interfaces/eth1"]
    {
        own().check(&[&[cause, waiting]]);
        own().waiting(&[], &["gw-b"]).check(&[&[cause], &[waiting]]);
    }
    own().check(&[&["LINK_DOWN trunks/t2"], &[waiting]]);
    own().check(&[&["LINK_DOWN %up0"], &[waiting]]);
    own().check(&[&["LINK_DOWN %up0", waiting], &["LINK_DOWN %up1:40"]]);
}

#[test]
fn lag_member_fault_is_the_root_cause_of_lag_and_trunk_conditions() {
    let (lag, trunk) = ("LAG_MEMBER_OUT lags/bond", "LINK_DOWN trunks/t2");
    let gone = "INTERFACE_GONE interfaces/eth3";
    let down = || Case::new().out("eth3", WhyNot::LinkDown);
    down().out("eth2", WhyNot::LinkDown).check(&[&[lag, trunk]]);
    down().check(&[&[gone, lag]]);
    down().out("eth2", WhyNot::NoPartner).check(&[&[gone], &[lag, trunk]]);

    let held = Case::new().out("eth2", WhyNot::Held(Hold::UplinkLost));
    held.check(&[&["LINK_DOWN %up0", "TUNNEL_NO_ROUTE hosts/gw-b", lag, trunk]]);
}

#[test]
fn waiting_port_is_explained_by_its_interface_definition_error() {
    let waits = "PORT_WAITING accessPorts/p9";
    Case::new().check(&[&["ADDED_INTERFACES_DAMAGED host", waits]]);
    Case::new().check(&[&["INTERFACE_OVERRIDDEN interfaces/vm9", waits]]);
    Case::new().check(&[&["INTERFACE_OVERRIDDEN interfaces/vm1"], &[waits]]);
}

#[test]
fn inactive_static_mac_is_explained_by_its_ports_fault() {
    let text = format!("{SITE}staticMacs: [{{bridge: web, mac: '52:54:00:00:00:01', port: p9}}]");
    let mut site = SiteView::clone(&compiled(&text));
    let entry = ObjectRef::new(Kind::StaticMac, site.topology.static_macs.keys().next().unwrap());
    let inactive = format!("NOT_ACTIVE {entry}");
    site.notes.push(Note::StaticNotInForce { entry, port: n("p9") });
    let case = Case { site: Arc::new(site), ..Case::new() };

    case.check(&[&["PORT_WAITING accessPorts/p9", &inactive]]);
    case.check(&[&["LINK_DOWN trunks/t1"], &[&inactive]]);
}

#[test]
fn lag_explains_its_underlay_link_only_when_it_is_down() {
    let on_lag = SITE.replacen("{interface: up0,", "{lag: bond, vlan: 39,", 1);
    let case = Case { site: compiled(&on_lag), ..Case::new() }.out("eth2", WhyNot::NoPartner);
    case.check(&[&["LAG_MEMBER_OUT lags/bond"], &["TUNNEL_NO_ROUTE hosts/gw-b"]]);
    case.check(&[&[
        "LAG_MEMBER_OUT lags/bond",
        "LINK_DOWN %bond:39",
        "LINK_DOWN trunks/t2",
        "TUNNEL_NO_ROUTE hosts/gw-b",
    ]]);
}
