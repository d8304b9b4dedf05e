//! Root-cause analysis: links each condition to the one that explains it, so that one fault is one finding.
//!
//! No condition is added or removed, so API clients see every code. A condition is explained only by something that it
//! depends on in this site: a tunnel by the links that lead to its peer, not by any link that happens to be down.
//! Informational conditions are ignored.

use std::collections::{HashMap, HashSet};
use std::iter::successors;
use std::net::IpAddr;

use bridge_model::compile::{Note, PeerTable};
use bridge_model::topology::{Host, Kind, LinkAttachment, ObjectRef, UnderlayLink};
use bridge_model::types::Name;
use failover::coverage::{Coverage, Leg, LegState, VlanState};
use failover::paths::Path;
use protocols::lacp::{Hold, WhyNot};

use super::lags::LeftOut;
use super::{HOST, overlay};
use crate::state::conditions::{Cause, Condition, Reason, Severity};
use crate::state::ports::PortView;
use crate::state::{ClusterView, SiteView, peers};

/// The state from which dependencies between conditions are derived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    pub(super) site: &'a SiteView,
    pub(super) coverage: &'a Coverage,
    pub(super) cluster: &'a ClusterView,
    /// The LAG members that carry no traffic, grouped by LAG.
    pub(super) left_out: &'a [LeftOut],
}

/// Sets the `cause` of each consequence to the condition at the root of its chain.
pub(super) fn fold(conditions: &mut [Condition], facts: Facts<'_>) {
    let serious = conditions.iter().filter(|one| one.reason.severity() > Severity::Info);
    let present: HashSet<_> = serious.map(|one| (one.reason, one.object.as_str())).collect();
    if present.len() < 2 {
        return;
    }
    let host = facts.site.topology.hosts.get(&facts.site.view.host);
    let mut finder = CauseFinder { facts, host, present, direct: HashMap::new() };
    finder.underlay_links();
    finder.silent_underlay();
    finder.heartbeat_paths();
    finder.majority();
    finder.tunnels();
    finder.lags();
    finder.ports();
    finder.vlans();
    finder.static_macs();
    let CauseFinder { direct, .. } = finder;
    for condition in conditions {
        let own = Cause { reason: condition.reason, object: condition.object.clone() };
        let chain = successors(direct.get(&own), |cause| direct.get(*cause));
        // The rules form no cycle, but bound the walk so that a bug in them cannot hang the control thread.
        condition.cause = chain.take(direct.len()).last().cloned();
    }
}

/// The root-cause rules. Methods that take `&mut self` assign causes; the others look up a fault.
struct CauseFinder<'a> {
    facts: Facts<'a>,
    host: Option<&'a Host>,
    present: HashSet<(Reason, &'a str)>,
    /// The direct cause of each consequence.
    direct: HashMap<Cause, Cause>,
}

impl<'a> CauseFinder<'a> {
    fn find(&self, reason: Reason, object: &str) -> Option<Cause> {
        let is_present = self.present.contains(&(reason, object));
        is_present.then(|| Cause { reason, object: object.to_owned() })
    }

    fn find_any(&self, reasons: &[Reason], object: &str) -> Option<Cause> {
        reasons.iter().find_map(|reason| self.find(*reason, object))
    }

    /// Records `cause` as the direct cause of the condition `reason` of `object`, if both exist.
    fn explain(&mut self, reason: Reason, object: &str, cause: Option<Cause>) {
        if let Some((consequence, cause)) = self.find(reason, object).zip(cause)
            && consequence != cause
        {
            self.direct.entry(consequence).or_insert(cause);
        }
    }

    fn links(&self) -> &'a [UnderlayLink] {
        self.facts.site.underlay_links()
    }

    /// Returns the condition that explains why an interface is not configured on this host, if any.
    fn undefined(&self, interface: &Name) -> Option<Cause> {
        let overridden = self.find(Reason::InterfaceOverridden, &format!("interfaces/{interface}"));
        overridden.or_else(|| self.find(Reason::AddedInterfacesDamaged, HOST))
    }

    /// Returns the condition that shows an interface to be faulty. If ports and underlay links share the interface, the
    /// first underlay link's `LINK_DOWN` is used.
    fn interface(&self, interface: &Name) -> Option<Cause> {
        let device = [Reason::InterfaceGone, Reason::InterfaceAbsent];
        let mut links =
            self.links().iter().filter(|link| link.attachment.interface() == Some(interface));
        self.find_any(&device, &format!("interfaces/{interface}"))
            .or_else(|| self.find(Reason::UnderlayMissing, &self.waiting_link(interface)))
            .or_else(|| links.find_map(|link| self.link_down(link)))
    }

    fn link_down(&self, link: &UnderlayLink) -> Option<Cause> {
        self.find(Reason::LinkDown, link.port_name().as_str())
    }

    /// Returns the condition that shows an underlay link to be down. A LAG that has lost only some members is not.
    fn link(&self, link: &UnderlayLink) -> Option<Cause> {
        match &link.attachment {
            LinkAttachment::Interface(interface) => self.interface(interface),
            LinkAttachment::Lag(lag) => {
                let members = self.facts.site.topology.interfaces_of_link(link);
                let object = ObjectRef::new(Kind::Lag, lag).to_string();
                let down = self.link_down(link);
                down.map(|down| self.find(Reason::LagMemberOut, &object).unwrap_or(down))
                    .or_else(|| first_if_all(members.map(|member| self.interface(member))))
            }
        }
    }

    /// Returns the condition object name for an underlay link whose interface is not configured.
    fn waiting_link(&self, interface: &Name) -> String {
        format!("hosts/{}/{interface}", self.facts.site.view.host)
    }

    /// Returns the condition that shows a port or one of its interfaces to be faulty, if any.
    fn port(&self, port: &PortView) -> Option<Cause> {
        let own = [Reason::LinkDown, Reason::TrunkSilent, Reason::PortWaiting];
        let mut interfaces = port.members.iter().chain([&port.interface]);
        self.find_any(&own, &port.object().to_string())
            .or_else(|| interfaces.find_map(|interface| self.interface(interface)))
    }

    fn silent(&self, member: &Name) -> Option<Cause> {
        self.find(Reason::MemberSilent, &format!("members/{member}"))
    }

    /// Returns the fault that leaves a peer without a path: no route, or no next hop that answers.
    fn path_fault(&self, peer: &PeerTable) -> Option<Cause> {
        let site = self.facts.site;
        let hops = peer.paths.iter().map(|path| {
            self.find(Reason::NeighborUnresolved, &overlay::next_hop_object(site, path)?)
        });
        self.find(Reason::TunnelNoRoute, &self.peer_object(peer)).or_else(|| first_if_all(hops))
    }

    /// Returns the condition that shows the tunnel to `peer` to be faulty, if any.
    fn tunnel(&self, peer: &PeerTable) -> Option<Cause> {
        let is_down = self.facts.site.view.peers_down.contains(&peer.name);
        self.find(Reason::TunnelDown, &self.peer_object(peer))
            .or_else(|| self.path_fault(peer))
            .or_else(|| self.silent(&peer.name).filter(|_| is_down))
    }

    fn peer_object(&self, peer: &PeerTable) -> String {
        peers::object(&self.facts.site.topology, &peer.name).to_string()
    }

    /// Returns the fault of an underlay link that would lead to `remote` if it worked.
    fn link_to(&self, remote: IpAddr) -> Option<Cause> {
        let routes = self.host?.routes.iter().filter(|route| route.to.contains(&remote));
        let hops: Vec<&IpAddr> = routes.flat_map(|route| &route.via).chain([&remote]).collect();
        let leads = |link: &&UnderlayLink| {
            link.addresses.iter().any(|network| hops.iter().any(|hop| network.contains(*hop)))
        };
        self.links().iter().filter(leads).find_map(|link| self.link(link))
    }

    /// Returns the fault that leaves this host without an underlay: silence, or that of the first link if all have
    /// failed.
    fn underlay(&self) -> Option<Cause> {
        let links = self.links().iter().map(|link| self.link(link));
        first_if_all(links).or_else(|| self.find(Reason::UnderlaySilent, HOST))
    }

    /// Returns the condition that shows this host to be outside the cluster's majority.
    fn minority(&self) -> Option<Cause> {
        self.find_any(&[Reason::NoLeader, Reason::LeaseLost], HOST)
    }

    fn underlay_links(&mut self) {
        for link in self.links() {
            let (fault, name) = (self.link(link), link.port_name());
            self.explain(Reason::LinkDown, name.as_str(), fault.clone());
            self.explain(Reason::DropsCapacity, name.as_str(), fault);
            let site = self.facts.site;
            for interface in site.topology.interfaces_of_link(link) {
                let waiting = self.waiting_link(interface);
                self.explain(Reason::UnderlayMissing, &waiting, self.undefined(interface));
            }
        }
    }

    fn silent_underlay(&mut self) {
        let Some(cause) = self.find(Reason::UnderlaySilent, HOST) else { return };
        let effects = [Reason::NeighborUnresolved, Reason::TunnelDown, Reason::VtepsMissing];
        let present = self.present.iter().copied();
        let explained: Vec<_> = present.filter(|(reason, _)| effects.contains(reason)).collect();
        for (reason, object) in explained {
            self.explain(reason, object, Some(cause.clone()));
        }
        // Workers carry the solicitations and their replies.
        let stalled = self.present.iter().filter(|(reason, _)| *reason == Reason::WorkerStalled);
        let stalled = stalled.min().and_then(|(reason, object)| self.find(*reason, object));
        self.explain(Reason::UnderlaySilent, HOST, stalled);
    }

    /// Assigns causes for the loss of the cluster majority. A host cannot distinguish failed peers from its own
    /// isolation, so the lost majority is the cause of silent members, not the reverse.
    fn majority(&mut self) {
        // A failed underlay explains a lost majority only if the kernel shares it: cluster traffic uses the kernel,
        // whose only route may be through the underlay.
        let carries_kernel = self.links().iter().any(|link| link.kernel.is_some());
        let cut_off = self.underlay().filter(|_| carries_kernel);
        let minority = self.minority();
        self.explain(Reason::NoLeader, HOST, cut_off.clone());
        self.explain(Reason::LeaseLost, HOST, self.find(Reason::StoreUnavailable, HOST));
        self.explain(Reason::LeaseLost, HOST, minority.clone());
        self.explain(Reason::LeaseLost, HOST, cut_off);
        for member in &self.facts.cluster.silent {
            self.explain(Reason::MemberSilent, &format!("members/{member}"), minority.clone());
        }
    }

    /// A member whose heartbeats still arrive over the underlay is running. If it is silent, the cause of that and of a
    /// lost majority is the network between the cluster addresses.
    fn heartbeat_paths(&mut self) {
        for (member, paths) in &self.facts.cluster.lost_paths {
            let object = format!("members/{member}");
            if paths.contains(&Path::Underlay) {
                let mut peers = self.facts.site.tables.underlay.peers.iter();
                let peer = peers.find(|peer| peer.name == *member);
                let cause = peer.and_then(|peer| self.tunnel(peer));
                self.explain(Reason::HeartbeatPathLost, &object, cause);
            } else if self.silent(member).is_some() {
                let lost = self.find(Reason::HeartbeatPathLost, &object);
                self.explain(Reason::MemberSilent, &object, lost.clone());
                self.explain(Reason::NoLeader, HOST, lost);
            }
        }
    }

    fn tunnels(&mut self) {
        let peer_reasons = [
            Reason::TunnelNoRoute,
            Reason::TunnelDown,
            Reason::DropsCapacity,
            Reason::NeighborUnresolved,
        ];
        if !self.present.iter().any(|(reason, _)| peer_reasons.contains(reason)) {
            return;
        }
        let site = self.facts.site;
        for peer in &site.tables.underlay.peers {
            let object = self.peer_object(peer);
            self.explain(Reason::TunnelNoRoute, &object, self.link_to(peer.remote));
            self.explain(Reason::TunnelDown, &object, self.path_fault(peer));
            self.explain(
                Reason::DropsCapacity,
                Name::of_peer(&peer.name).as_str(),
                self.tunnel(peer),
            );
            let routers = peer.paths.iter().filter(|_| peer.paths.len() > 1);
            for hop in routers.filter_map(|path| overlay::next_hop_object(site, path)) {
                self.explain(Reason::PathLost, &hop, self.find(Reason::NeighborUnresolved, &hop));
            }
            let direct =
                peer.paths.iter().filter(|path| peer.is_host && path.next_hop == peer.remote);
            for hop in direct.filter_map(|path| overlay::next_hop_object(site, path)) {
                self.explain(Reason::NeighborUnresolved, &hop, self.silent(&peer.name));
            }
        }
    }

    fn lags(&mut self) {
        let peers = &self.facts.site.tables.underlay.peers;
        for members in self.facts.left_out.chunk_by(|a, b| a.lag == b.lag) {
            let [first, ..] = members else { continue };
            let cause = first_if_all(members.iter().map(|member| match member.why {
                WhyNot::LinkDown => self.interface(&member.interface),
                WhyNot::Held(Hold::UplinkLost) => {
                    self.underlay().or_else(|| peers.iter().find_map(|peer| self.tunnel(peer)))
                }
                _ => None,
            }));
            let object = ObjectRef::new(Kind::Lag, &first.lag).to_string();
            self.explain(Reason::LagMemberOut, &object, cause);
        }
    }

    fn ports(&mut self) {
        for port in &self.facts.site.ports {
            let cause = if port.members.is_empty() {
                self.interface(&port.interface)
            } else {
                let lag = ObjectRef::new(Kind::Lag, &port.interface);
                self.find(Reason::LagMemberOut, &lag.to_string())
            };
            self.explain(Reason::LinkDown, &port.object().to_string(), cause);
        }
        for note in &self.facts.site.notes {
            let Note::Waiting { port, interface } = note else { continue };
            let cause = self.interface(interface).or_else(|| self.undefined(interface));
            self.explain(Reason::PortWaiting, &port.to_string(), cause);
        }
    }

    /// Returns the condition that shows a trunk of this host to pass no frames of a VLAN.
    fn leg(&self, leg: &Leg) -> Option<Cause> {
        let trunk = self.facts.site.ports.iter().find(|port| port.name == leg.trunk)?;
        let object = trunk.object().to_string();
        match leg.state {
            LegState::Missing => self.find(Reason::VlanMissing, &object),
            LegState::CutOff => self.port(trunk).or_else(|| self.underlay()).or_else(|| {
                self.find(Reason::VtepsMissing, &format!("gatewayBridges/{}", trunk.bridge))
            }),
            LegState::Blocked => self.find_any(&[Reason::LoopCut, Reason::GuardShut], &object),
            // A gateway without an underlay stops forwarding on its trunks.
            _ => self.port(trunk).or_else(|| self.underlay()),
        }
    }

    fn vlans(&mut self) {
        let Facts { site, coverage, .. } = self.facts;
        for verdicts in coverage.verdicts.chunk_by(|a, b| a.gateway == b.gateway) {
            let [first, ..] = verdicts else { continue };
            let down = verdicts.iter().filter(|one| one.state == VlanState::Down);
            let cause = first_if_all(down.map(|one| {
                let own = one.legs_on(&site.view.host).find_map(|leg| self.leg(leg));
                own.or_else(|| one.legs.iter().find_map(|leg| self.silent(&leg.host)))
            }));
            let object = format!("gatewayBridges/{}", first.gateway);
            self.explain(Reason::VtepsMissing, &object, self.underlay());
            self.explain(Reason::VlansWaiting, &object, cause.clone());
            let cause = self.find(Reason::VlansWaiting, &object).or(cause);
            self.explain(
                Reason::VlansDown,
                &object,
                cause.or_else(|| self.find(Reason::LeaseLost, HOST)),
            );
        }
    }

    fn static_macs(&mut self) {
        let site = self.facts.site;
        let ports = &site.ports;
        let mut peers: Vec<_> = site.tables.underlay.peers.iter().collect();
        peers.sort_by(|a, b| a.name.cmp(&b.name));
        for note in &site.notes {
            let Note::StaticNotInForce { entry, port } = note else { continue };
            let local = ports.binary_search_by(|one| one.name.cmp(port)).ok();
            let remote = peers.binary_search_by(|one| one.name.cmp(port)).ok();
            let cause = local.and_then(|at| self.port(ports.get(at)?));
            let cause = cause.or_else(|| self.tunnel(peers.get(remote?)?));
            self.explain(Reason::NotActive, &entry.to_string(), cause);
        }
    }
}

/// Returns the first of `faults` if none of them is `None`. A condition that is only partly explained remains a
/// separate finding.
fn first_if_all(mut faults: impl Iterator<Item = Option<Cause>>) -> Option<Cause> {
    let first = faults.next()??;
    faults.all(|fault| fault.is_some()).then_some(first)
}

#[cfg(test)]
mod tests;
