//! Lowers an error to a warning if its frames take another way, or if it follows from another host's fault.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::topology::Kind;
use bridge_model::types::Name;
use failover::coverage::{Coverage, Leg, LegState, VlanState, VlanVerdict};

use super::overlay;
use crate::state::conditions::{Condition, Reason, Severity};
use crate::state::ports::{PortState, PortView};
use crate::state::{SiteView, peers};

/// The state that decides whether a fault costs frames.
#[derive(Clone, Copy, Debug)]
pub(super) struct Impact<'a> {
    pub(super) site: &'a SiteView,
    pub(super) coverage: &'a Coverage,
    /// The members that are silent, or have lost all their tunnels while this host has not.
    pub(super) isolated: &'a [Name],
}

/// What the faults of tunnels and next hops amount to, by the object of their conditions.
#[derive(Default)]
struct PathFaults<'a> {
    /// The objects that leave a peer unreachable, for all that is known by a fault here.
    costly: BTreeSet<String>,
    /// The objects that fail because of another host.
    blamed: BTreeMap<String, &'a Name>,
}

impl<'a> Impact<'a> {
    /// Sets the severity of each error, and the host that it follows from.
    pub(super) fn grade(self, conditions: &mut [Condition]) {
        if conditions.iter().all(|one| one.severity < Severity::Error) {
            return;
        }
        let (paths, is_idle) = (self.path_faults(conditions), self.is_idle());
        let mut links = self.site.underlay_links().iter();
        let has_other_link =
            paths.costly.is_empty() && links.any(|it| self.site.view.is_up(&it.attachment));
        let spares_links = is_idle || has_other_link;
        for one in conditions.iter_mut().filter(|one| one.severity == Severity::Error) {
            let (collection, name) = one.object.split_once('/').unwrap_or_default();
            let is_spared = match one.reason {
                Reason::LinkDown if one.object.starts_with('%') => spares_links,
                Reason::LinkDown | Reason::TrunkSilent
                    if collection == Kind::Trunk.collection() =>
                {
                    self.site
                        .ports
                        .iter()
                        .any(|it| it.name.as_str() == name && self.is_replaced(it))
                }
                Reason::InterfaceGone | Reason::InterfaceAbsent => {
                    self.spares_interface(name, spares_links)
                }
                Reason::TunnelDown | Reason::TunnelNoRoute | Reason::NeighborUnresolved => {
                    let is_costly = paths.costly.contains(&one.object);
                    if let Some(host) = paths.blamed.get(&one.object).filter(|_| !is_costly) {
                        one.remedy = Some(format!(
                            "The fault is at {host}: see `sluice status --host {host}`."
                        ));
                        one.cause_host = Some(Name::clone(host));
                    }
                    is_idle || !is_costly
                }
                Reason::UnderlaySilent | Reason::ControllerDown | Reason::WorkerStalled => is_idle,
                Reason::LeaseLost => self.coverage.worst().is_some_and(VlanState::passes),
                Reason::VlansDown | Reason::VlansWaiting | Reason::VlansDuplicated => {
                    self.is_bystander(name)
                }
                _ => false,
            };
            if is_spared {
                one.severity = Severity::Warning;
            }
        }
    }

    /// Whether some VLAN has a leg that satisfies `is_lost`, and each of them can do without those legs.
    fn can_lose(self, is_lost: impl Fn(&Leg) -> bool) -> bool {
        let has_other = |one: &VlanVerdict| {
            one.state != VlanState::Down
                && one.has_trunk_among(|leg| !is_lost(leg) && (leg.passes() || leg.is_available()))
        };
        let verdicts = self.coverage.verdicts.iter();
        let mut concerned = verdicts.filter(|one| one.legs.iter().any(&is_lost)).peekable();
        concerned.peek().is_some() && concerned.all(has_other)
    }

    fn is_replaced(self, port: &PortView) -> bool {
        port.kind == Kind::Trunk
            && self.can_lose(|leg| leg.host == self.site.view.host && leg.trunk == port.name)
    }

    /// Whether this is a gateway that no frame needs, because it has left all its VLANs to others.
    fn is_idle(self) -> bool {
        let here = &self.site.view.host;
        let serves =
            |port: &PortView| port.kind == Kind::AccessPort && port.state == PortState::Forwarding;
        !self.site.ports.iter().any(serves)
            && !self.carries_vlans(here)
            && self.can_lose(|leg| leg.host == *here)
    }

    fn carries_vlans(self, host: &Name) -> bool {
        // Every working host of a shared LAG gets unicast frames.
        let carries = |one: &VlanVerdict| {
            let is_shared =
                |own: &Leg| one.legs.iter().any(|it| it.trunk == own.trunk && it.host != *host);
            one.legs_on(host).any(|own| own.passes() || own.state.is_usable() && is_shared(own))
        };
        self.coverage.verdicts.iter().any(carries)
    }

    /// Whether `peer` is a gateway with which this host exchanges no frames of end hosts.
    fn is_unneeded(self, peer: &Name) -> bool {
        let (site, index) = (&self.site.topology, self.site.topology.index());
        let has_ports = |host: &Name| index.ports_of_host(host).next().is_some();
        let joins_vlans =
            || site.bridges.keys().any(|it| index.links_of_bridge(it).nth(1).is_some());
        let uses_its_vlans =
            || self.carries_vlans(peer) && (has_ports(&self.site.view.host) || joins_vlans());
        self.coverage.verdicts.iter().any(|one| one.legs_on(peer).next().is_some())
            && !has_ports(peer)
            && !uses_its_vlans()
    }

    /// Whether an interface is in use, and all that use it can do without it.
    fn spares_interface(self, interface: &str, spares_links: bool) -> bool {
        let (site, is_it) = (self.site, |name: &Name| name.as_str() == interface);
        let ports =
            site.ports.iter().filter(|it| it.members.iter().chain([&it.interface]).any(is_it));
        let ports =
            ports.map(|it| site.view.lags_up.contains(&it.interface) || self.is_replaced(it));
        let links = site.underlay_links().iter();
        let links = links.filter(|link| site.topology.interfaces_of_link(link).any(is_it));
        ports.chain(links.map(|_| spares_links)).reduce(|all, next| all && next).unwrap_or(false)
    }

    /// Whether the failed VLANs of a gateway bridge are all the business of other hosts, which are running.
    fn is_bystander(self, gateway: &str) -> bool {
        let verdicts = self.coverage.verdicts.iter();
        verdicts.filter(|one| one.gateway.as_str() == gateway && one.state.has_failed()).all(
            |one| {
                let running = one.hosts(|leg| leg.state != LegState::Absent);
                let forwarding = one.hosts(|leg| leg.forwards == Some(true));
                let at_fault = if forwarding.is_empty() { running } else { forwarding };
                !at_fault.is_empty() && !at_fault.contains(&self.site.view.host)
            },
        )
    }

    fn path_faults(self, conditions: &[Condition]) -> PathFaults<'a> {
        let reasons = [Reason::TunnelDown, Reason::TunnelNoRoute, Reason::NeighborUnresolved];
        let faulty = conditions.iter().filter(|one| reasons.contains(&one.reason));
        let faulty: BTreeSet<&String> = faulty.map(|one| &one.object).collect();
        let verdicts = self.coverage.verdicts.iter();
        let cut_off = verdicts.flat_map(|one| one.hosts(|leg| leg.state == LegState::NoUnderlay));
        let cut_off: BTreeSet<&Name> = cut_off.chain(self.isolated).collect();
        let mut faults = PathFaults::default();
        for peer in self.site.tables.underlay.peers.iter().filter(|_| !faulty.is_empty()) {
            let tunnel = peers::object(&self.site.topology, &peer.name).to_string();
            let hops =
                peer.paths.iter().filter_map(|path| overlay::next_hop_object(self.site, path));
            let hops: Vec<String> = hops.collect();
            if !faulty.contains(&tunnel) && hops.iter().any(|hop| !faulty.contains(hop)) {
                continue;
            }
            let objects = hops.into_iter().chain([tunnel]);
            if cut_off.contains(&peer.name) && !cut_off.contains(&self.site.view.host) {
                faults.blamed.extend(objects.map(|object| (object, &peer.name)));
            } else if !self.is_unneeded(&peer.name) {
                faults.costly.extend(objects);
            }
        }
        faults
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::topology::VlanSet;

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
        let verdicts = vec![VlanVerdict { gateway, vids, state, legs, risks: Vec::new() }];
        let coverage = &Coverage { verdicts, ..Coverage::default() };
        let site = &testing::shared(SITE, &["up0", "up1", "eth1"]).site();
        let mut list: Vec<_> =
            raised.iter().map(|(reason, object)| Condition::new(*reason, *object, "")).collect();

        Impact { site, coverage, isolated: &[] }.grade(&mut list);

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
