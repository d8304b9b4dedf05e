//! Applies the [rule of host health](Impact) to the conditions.

use std::collections::BTreeMap;

use bridge_model::reach::Sign;
use bridge_model::topology::Kind;
use bridge_model::types::Name;
use failover::Host;
use failover::comparison::Findings;
use failover::coverage::{Coverage, Impact, Reachability, Subject};

use super::overlay;
use crate::state::conditions::{Condition, Reason, Severity};
use crate::state::ports::{PortState, PortView};
use crate::state::protocols::ProtocolView;
use crate::state::{SiteView, peers};

const OF_A_PATH: [Reason; 3] =
    [Reason::TunnelDown, Reason::TunnelNoRoute, Reason::NeighborUnresolved];

/// What the host knows of VLANs, members and peers.
#[derive(Clone, Copy)]
pub(super) struct Known<'a> {
    pub(super) coverage: &'a Coverage,
    /// See [`Reachability::isolated`].
    pub(super) isolated: &'a [Name],
    pub(super) findings: &'a Findings,
    pub(super) seen: &'a ProtocolView,
}

/// Sets the severity of each error, and the host that it follows from.
pub(super) fn grade(site: &SiteView, known: Known<'_>, conditions: &mut [Condition]) {
    let Known { coverage, isolated, findings, seen } = known;
    if conditions.iter().all(|one| one.severity < Severity::Error) {
        return;
    }
    let by_object = unreachable_peers(site, seen);
    let unreachable: Vec<&Name> = by_object.values().flatten().copied().collect();
    let serves =
        |port: &PortView| port.kind == Kind::AccessPort && port.state == PortState::Forwarding;
    let has_open_port = site.ports.iter().any(serves);
    let known = Reachability { isolated, unreachable: &unreachable, has_open_port, findings };
    let impact = Impact::new(Host { topology: &site.topology, view: &site.view }, coverage, known);
    for one in conditions.iter_mut().filter(|one| one.severity == Severity::Error) {
        let (collection, name) = one.object.split_once('/').unwrap_or_default();
        let subject = if OF_A_PATH.contains(&one.reason) {
            Subject::Path(by_object.get(&one.object).map_or(&[], Vec::as_slice))
        } else if one.object.starts_with('%') {
            Subject::UnderlayLink
        } else if collection == Kind::Trunk.collection() {
            Subject::Trunk(name)
        } else if collection == Kind::GatewayBridge.collection() {
            Subject::GatewayBridge(name)
        } else {
            Subject::Other
        };
        if let Some(host) = impact.culprit(subject) {
            one.remedy =
                Some(format!("The fault is at {host}: see `sluice status --host {host}`."));
            one.cause_host = Some(host.clone());
        }
        let is_spared = match one.reason {
            Reason::InterfaceGone | Reason::InterfaceAbsent => {
                spares_interface(site, &impact, name)
            }
            reason => impact.spares(reason, subject),
        };
        if is_spared {
            one.severity = Severity::Warning;
        }
    }
}

/// Whether an interface is in use, and all that use it can do without it.
fn spares_interface(site: &SiteView, impact: &Impact<'_>, interface: &str) -> bool {
    let is_it = |name: &Name| name.as_str() == interface;
    let spares = |subject| impact.spares(Reason::LinkDown, subject);
    let ports = site.ports.iter().filter(|it| it.members.iter().chain([&it.interface]).any(is_it));
    let ports = ports.map(|it| {
        site.view.lags_up.contains(&it.interface)
            || it.kind == Kind::Trunk && spares(Subject::Trunk(it.name.as_str()))
    });
    let links = site.underlay_links().iter();
    let links = links.filter(|link| site.topology.interfaces_of_link(link).any(is_it));
    ports
        .chain(links.map(|_| spares(Subject::UnderlayLink)))
        .reduce(|all, next| all && next)
        .unwrap_or(false)
}

/// Returns the peers that are not reached, by the objects of their tunnels and next hops.
fn unreachable_peers<'a>(
    site: &'a SiteView,
    seen: &ProtocolView,
) -> BTreeMap<String, Vec<&'a Name>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for peer in &site.tables.underlay.peers {
        let sign = peers::underlay_sign(site, seen, peer);
        if sign.is_lost() && sign != Sign::AdminDown {
            let tunnel = peers::object(&site.topology, &peer.name).to_string();
            let hops = peer.paths.iter().filter_map(|path| overlay::next_hop_object(site, path));
            for object in hops.chain([tunnel]) {
                found.entry(object).or_default().push(&peer.name);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bridge_model::topology::VlanSet;
    use bridge_model::types::MacAddr;
    use failover::coverage::{Leg, LegState, VlanState, VlanVerdict};
    use protocols::underlay::{NeighborState, NeighborView};

    use super::*;
    use crate::state::testing;

    const SITE: &str = "
hosts:
- name: gw-a
  vtep: 192.0.2.1
  underlay: [{interface: up0, addresses: [192.0.2.1/24]}, {interface: up1, addresses: [203.0.113.1/24]}]
  routes: [{to: 198.51.100.0/24, via: [192.0.2.9, 203.0.113.9]}]
- {name: gw-b, vtep: 192.0.2.2}
bridges: [{name: web, vni: 5001}]
gatewayBridges: [{name: gw}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}]
tunnels: [{name: far, zone: dc, remote: 198.51.100.9, bridges: [web]}]
trunks: [{name: t-gw-a, gatewayBridge: gw, host: gw-a, interface: eth1}]
";
    const FORWARDS: (LegState, bool) = (LegState::Assumed, true);
    const STANDS_BY: (LegState, bool) = (LegState::Assumed, false);

    /// Returns the severity that gw-a gives all of `raised`, with these legs on itself and on gw-b.
    #[track_caller]
    fn graded(legs: [(LegState, bool); 2], raised: &[(Reason, &str)]) -> Severity {
        graded_with(legs, raised, &Findings::default())
    }

    /// Grades `list` on gw-a, whose tunnels are down and whose next hops are silent as the conditions say.
    fn grade_on_gw_a(coverage: &Coverage, findings: &Findings, list: &mut [Condition]) {
        let mut site = SiteView::clone(&testing::shared(SITE, &["up0", "up1", "eth1"]).site());
        let is_raised = |object: String| list.iter().any(|one| one.object == object);
        let mut seen = ProtocolView::default();
        for peer in &site.tables.underlay.peers {
            if is_raised(peers::object(&site.topology, &peer.name).to_string()) {
                site.view.peers_down.insert(peer.name.clone());
            }
            seen.neighbors.extend(peer.paths.iter().map(|path| NeighborView {
                link: path.link,
                ip: path.next_hop,
                state: NeighborState::Reachable,
                mac: Some(MacAddr::ZERO),
                since: Duration::ZERO,
                is_silent: overlay::next_hop_object(&site, path).is_some_and(is_raised),
            }));
        }
        seen.neighbors.sort_by_key(|one| (one.link, one.ip));
        grade(&site, Known { coverage, isolated: &[], findings, seen: &seen }, list);
    }

    #[track_caller]
    fn graded_with(
        legs: [(LegState, bool); 2],
        raised: &[(Reason, &str)],
        findings: &Findings,
    ) -> Severity {
        let leg = |((state, forwards), host): (_, &str)| Leg {
            host: host.parse().unwrap(),
            trunk: format!("t-{host}").parse().unwrap(),
            state,
            forwards: Some(forwards),
            is_drained: false,
            is_candidate: true,
            link_count: 1,
            min_links: 1,
        };
        let legs: Vec<Leg> = legs.into_iter().zip(["gw-a", "gw-b"]).map(leg).collect();
        let state =
            if legs.iter().any(Leg::passes) { VlanState::NoBackup } else { VlanState::Down };
        let (gateway, vids) = ("gw".parse().unwrap(), VlanSet::all());
        let verdicts = vec![VlanVerdict {
            gateway,
            vids,
            state,
            far_side: failover::coverage::FarSide::Inside,
            legs,
            risk: None,
        }];
        let coverage = &Coverage { verdicts, ..Coverage::default() };
        let mut list: Vec<_> =
            raised.iter().map(|(reason, object)| Condition::new(*reason, *object, "")).collect();

        grade_on_gw_a(coverage, findings, &mut list);

        assert!(list.iter().all(|one| one.severity == list[0].severity), "{list:?}");
        list[0].severity
    }

    #[test]
    fn lost_trunk_is_an_error_only_if_no_other_carries_its_vlans() {
        let down = (LegState::Down, false);
        let raised =
            [(Reason::LinkDown, "trunks/t-gw-a"), (Reason::InterfaceGone, "interfaces/eth1")];
        assert_eq!(graded([down, FORWARDS], &raised), Severity::Warning);
        assert_eq!(graded([down, STANDS_BY], &raised), Severity::Error);
    }

    #[test]
    fn lost_uplink_is_an_error_only_if_a_peer_has_no_other_path() {
        let raised = [
            (Reason::LinkDown, "%up1"),
            (Reason::NeighborUnresolved, "underlay/%up1/203.0.113.9"),
            (Reason::NeighborUnresolved, "underlay/%up0/192.0.2.9"),
        ];
        assert_eq!(graded([FORWARDS, STANDS_BY], &raised[..2]), Severity::Warning);
        assert_eq!(graded([FORWARDS, STANDS_BY], &raised), Severity::Error);
        assert_eq!(graded([(LegState::NoUnderlay, false), FORWARDS], &raised), Severity::Warning);
    }

    #[test]
    fn dead_host_without_port_or_trunk_fails_no_other() {
        let mut list = [Condition::new(Reason::TunnelDown, "hosts/gw-b", "")];
        grade_on_gw_a(&Coverage::default(), &Findings::default(), &mut list);
        assert_eq!(list[0].severity, Severity::Warning);
    }

    #[test]
    fn lost_vtep_is_an_error_only_if_another_gateway_reaches_it_or_no_peer_is_left() {
        let vtep = [(Reason::TunnelDown, "tunnels/far")];
        let mut findings = Findings { has_far_peer: true, ..Findings::default() };
        assert_eq!(graded_with([FORWARDS, STANDS_BY], &vtep, &findings), Severity::Warning);
        findings.missed.insert("far".parse().unwrap(), "gw-b".parse().unwrap());
        assert_eq!(graded_with([FORWARDS, STANDS_BY], &vtep, &findings), Severity::Error);
        assert_eq!(graded_with([STANDS_BY, FORWARDS], &vtep, &findings), Severity::Warning);
    }

    #[test]
    fn fault_of_another_host_is_no_error_here() {
        let tunnel = [(Reason::TunnelDown, "hosts/gw-b")];
        assert_eq!(graded([FORWARDS, (LegState::NoUnderlay, false)], &tunnel), Severity::Warning);
        assert_eq!(graded([FORWARDS, STANDS_BY], &tunnel), Severity::Warning);
        let vtep = [(Reason::TunnelDown, "tunnels/far")];
        assert_eq!(graded([FORWARDS, STANDS_BY], &vtep), Severity::Error);
        let (vlans, missing) =
            ([(Reason::VlansDown, "gatewayBridges/gw")], (LegState::Missing, true));
        assert_eq!(graded([STANDS_BY, missing], &vlans), Severity::Warning);
        assert_eq!(graded([missing, STANDS_BY], &vlans), Severity::Error);
    }
}
