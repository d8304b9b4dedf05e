//! The rule of host health: an error counts only if no other way carries its frames, and no other host is at fault.

use std::collections::BTreeSet;

use bridge_model::catalog::condition::Reason;
use bridge_model::types::Name;

use super::{Coverage, Leg, LegState, VlanState, VlanVerdict};
use crate::comparison::Findings;
use crate::host::Host;
use crate::host::trunk_hosts;

/// The object of an error.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    Trunk(&'a str),
    GatewayBridge(&'a str),
    UnderlayLink,
    /// A tunnel or next hop, with the peers that it leaves unreachable.
    Path(&'a [&'a Name]),
    Other,
}

/// The facts that decide whether a host's errors cost frames.
#[derive(Debug)]
pub struct Impact<'a> {
    host: Host<'a>,
    coverage: &'a Coverage,
    /// The hosts that are known to be gone, or to have no underlay.
    cut_off: BTreeSet<&'a Name>,
    /// The host is a gateway that no frame needs, because it has left all its VLANs to others.
    is_idle: bool,
    /// Some underlay link reaches every peer that is needed and works.
    has_other_link: bool,
    findings: &'a Findings,
}

/// A host's knowledge of its peers and ports, beyond the verdicts.
#[derive(Clone, Copy, Debug)]
pub struct Reachability<'a> {
    /// The members that are silent, or have lost all their tunnels while this host has not.
    pub isolated: &'a [Name],
    /// The peers to which no path works.
    pub unreachable: &'a [&'a Name],
    /// Some access port of the host is forwarding.
    pub has_open_port: bool,
    pub findings: &'a Findings,
}

impl<'a> Impact<'a> {
    pub fn new(host: Host<'a>, coverage: &'a Coverage, known: Reachability<'a>) -> Self {
        let (here, verdicts) = (&host.view.host, coverage.verdicts.iter());
        // A gateway behind a switch without an uplink still reaches its neighbours, so only the comparison finds it.
        let is_cut_off = |leg: &Leg| {
            leg.state == LegState::NoUnderlay || leg.state == LegState::CutOff && leg.host != *here
        };
        let cut_off = verdicts.flat_map(|one| one.hosts(is_cut_off));
        let cut_off = cut_off.chain(known.isolated).chain(&coverage.evidence.fenced).collect();
        let findings = known.findings;
        let mut impact =
            Self { host, coverage, cut_off, is_idle: false, has_other_link: false, findings };
        impact.is_idle = !known.has_open_port
            && !impact.carries_vlans(here)
            && impact.can_lose(|leg| leg.host == *here);
        let mut links = host.topology.hosts.get(here).into_iter().flat_map(|it| &it.underlay);
        impact.has_other_link = !impact.misses_any(known.unreachable)
            && links.any(|it| host.view.is_up(&it.attachment));
        impact
    }

    /// Whether an error is only a warning on this host.
    pub fn spares(&self, reason: Reason, subject: Subject<'_>) -> bool {
        match (reason, subject) {
            (Reason::LinkDown, Subject::UnderlayLink) => self.is_idle || self.has_other_link,
            (Reason::LinkDown | Reason::TrunkSilent, Subject::Trunk(name)) => {
                self.can_lose(|leg| leg.host == self.host.view.host && leg.trunk.as_str() == name)
            }
            (_, Subject::Path(peers)) => self.is_idle || !self.misses_any(peers),
            (Reason::UnderlaySilent | Reason::ControllerDown | Reason::WorkerStalled, _) => {
                self.is_idle
            }
            (Reason::LeaseLost, _) => self.coverage.worst().is_some_and(VlanState::passes),
            (
                Reason::VlansDown | Reason::VlansWaiting | Reason::VlansDuplicated,
                Subject::GatewayBridge(name),
            ) => self.is_bystander(name),
            _ => false,
        }
    }

    /// Returns the other host whose fault explains an error of `subject`.
    pub fn culprit<'s>(&self, subject: Subject<'s>) -> Option<&'s Name> {
        let Subject::Path(peers) = subject else { return None };
        peers
            .iter()
            .copied()
            .find(|peer| self.is_at_fault(peer))
            .filter(|_| !self.misses_any(peers))
    }

    fn is_at_fault(&self, peer: &Name) -> bool {
        self.cut_off.contains(peer) && !self.cut_off.contains(&self.host.view.host)
    }

    /// Whether the loss of these peers costs frames, for all that is known by a fault here.
    fn misses_any(&self, peers: &[&Name]) -> bool {
        peers
            .iter()
            .any(|peer| !self.is_at_fault(peer) && !self.is_off(peer) && !self.is_unneeded(peer))
    }

    /// Whether no gateway reaches `peer`, while this host's frames can go elsewhere. Only a gateway can say that of a
    /// host, and not of another gateway.
    fn is_off(&self, peer: &Name) -> bool {
        let Host { topology, view } = self.host;
        let is_below = || {
            let gateways = trunk_hosts(topology);
            gateways.contains(&view.host) && !gateways.contains(peer)
        };
        (!topology.hosts.contains_key(peer) || is_below())
            && !self.findings.missed.contains_key(peer)
            && self.findings.has_far_peer
    }

    /// Whether some VLAN has a leg that satisfies `is_lost`, and each of them can do without those legs.
    fn can_lose(&self, is_lost: impl Fn(&Leg) -> bool) -> bool {
        let has_other = |one: &VlanVerdict| {
            one.state != VlanState::Down
                && one.has_trunk_among(|leg| !is_lost(leg) && (leg.passes() || leg.is_available()))
        };
        let verdicts = self.coverage.verdicts.iter();
        let mut concerned = verdicts.filter(|one| one.legs.iter().any(&is_lost)).peekable();
        concerned.peek().is_some() && concerned.all(has_other)
    }

    fn carries_vlans(&self, host: &Name) -> bool {
        // Every working host of a shared LAG gets unicast frames.
        let carries = |one: &VlanVerdict| {
            let is_shared =
                |own: &Leg| one.legs.iter().any(|it| it.trunk == own.trunk && it.host != *host);
            one.legs_on(host).any(|own| own.passes() || own.state.is_usable() && is_shared(own))
        };
        self.coverage.verdicts.iter().any(carries)
    }

    /// Whether `peer` is a host with which this host exchanges no frames of end hosts.
    fn is_unneeded(&self, peer: &Name) -> bool {
        let (site, index) = (self.host.topology, self.host.topology.index());
        let has_ports = |host: &Name| index.ports_of_host(host).next().is_some();
        let joins_vlans =
            || site.bridges.keys().any(|it| index.links_of_bridge(it).nth(1).is_some());
        let uses_its_vlans =
            || self.carries_vlans(peer) && (has_ports(&self.host.view.host) || joins_vlans());
        let has_legs = self.coverage.verdicts.iter().any(|one| one.legs_on(peer).next().is_some());
        (has_legs || site.hosts.contains_key(peer) && !trunk_hosts(site).contains(peer))
            && !has_ports(peer)
            && !uses_its_vlans()
    }

    /// Whether the failed VLANs of a gateway bridge are all the business of other hosts, which are running.
    fn is_bystander(&self, gateway: &str) -> bool {
        let verdicts = self.coverage.verdicts.iter();
        verdicts.filter(|one| one.gateway.as_str() == gateway && one.state.has_failed()).all(
            |one| {
                let running = one.hosts(|leg| leg.state != LegState::Absent);
                let forwarding = one.hosts(|leg| leg.forwards == Some(true));
                let at_fault = if forwarding.is_empty() { running } else { forwarding };
                !at_fault.is_empty() && !at_fault.contains(&self.host.view.host)
            },
        )
    }
}
