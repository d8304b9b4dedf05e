//! Compares the health of each host with what happens to its frames. The errors are those that the daemon would raise,
//! and the shipped rule grades them.

use bridge_model::assignment::DfPair;
use bridge_model::catalog::condition::{Reason, Severity};
use bridge_model::types::Name;
use failover::Host;
use failover::coverage::{Impact, Reachability, Subject};

use crate::cluster::ORIGINAL;
use crate::faults::Kind;
use crate::site::{self, Bfd, HOSTS};
use crate::world::World;

impl World {
    fn has_lost_tunnels(&self, host: usize) -> bool {
        let layout = self.plan.layout;
        let watched = if self.plan.bfd == Bfd::All {
            layout.forwarding_hosts().count()
        } else {
            layout.gateways().len()
        };
        self.data_plane(host).is_some_and(|plane| plane.view.peers_down.len() >= watched.max(2) - 1)
    }

    /// Returns an error for which `host` is FAILED, with its VMs running or off.
    pub(crate) fn failure(&self, host: usize, has_open_port: bool) -> Option<Reason> {
        let (process, plane) = (self.hosts[host].process.as_ref()?, self.data_plane(host)?);
        let is_isolated = |peer: &usize| {
            !self.connects(host, *peer)
                || self.has_lost_tunnels(*peer) && !self.has_lost_tunnels(host)
        };
        let isolated: Vec<Name> =
            (0..HOSTS).filter(|peer| *peer != host).filter(is_isolated).map(site::name).collect();
        let peers = &process.status.peers;
        let lost = peers.signs.iter().filter(|(_, sign)| sign.is_lost()).map(|(peer, _)| peer);
        let is_dead = |peer: &Name| {
            plane.view.peers_down.contains(peer) && !self.connects(host, site::index_of(peer))
        };
        let unreachable: Vec<&Name> = lost.filter(|peer| !is_dead(peer)).collect();
        let mut pairs = plane
            .view
            .leases
            .iter()
            .flat_map(|it| it.assignments.leased_pairs())
            .flat_map(DfPair::holders);
        let has_lost_lease = process.overview.lease.is_none()
            && pairs.any(|holder| site::index(holder) == host)
            && !(0..2).any(|vlan| self.forwards(host, vlan));

        let trunk =
            self.plan.layout.gateways().contains(&host).then(|| self.plan.layout.trunk(host));
        let of_trunk = trunk.as_ref().map_or(Subject::Other, |it| Subject::Trunk(it.as_str()));
        let local = [
            (trunk.is_some() && !self.has_trunk(host), Reason::LinkDown, of_trunk),
            (self.has(host, &[Kind::Dark]), Reason::LinkDown, Subject::UnderlayLink),
            (!unreachable.is_empty(), Reason::TunnelDown, Subject::Path(&unreachable)),
            (plane.gateway.is_underlay_silent(), Reason::UnderlaySilent, Subject::Other),
            (self.has(host, &[Kind::Controller]), Reason::ControllerDown, Subject::Other),
            (has_lost_lease, Reason::LeaseLost, Subject::Other),
        ];
        let mut raised: Vec<_> = local
            .into_iter()
            .filter_map(|(holds, reason, subject)| holds.then_some((reason, subject)))
            .collect();
        let coverage = &process.status.coverage;
        raised.extend(
            plane.watch.machine.prober().problems().iter().map(|(_, it)| (it.reason(), of_trunk)),
        );
        raised.extend(
            coverage.conditions().iter().map(|it| (it.reason, Subject::GatewayBridge("gw"))),
        );

        let findings = &peers.outcome.findings;
        let known = Reachability {
            isolated: &isolated,
            unreachable: &unreachable,
            has_open_port,
            findings,
        };
        let impact =
            Impact::new(Host { topology: &plane.topology, view: &plane.view }, coverage, known);
        raised.retain(|(reason, subject)| {
            reason.severity() == Severity::Error && !impact.spares(*reason, *subject)
        });
        raised.first().map(|(reason, _)| *reason)
    }

    /// Describes the first host that is FAILED although its frames pass, or an outage for which no host is.
    pub(crate) fn wrong_health(&self) -> Option<String> {
        let layout = self.plan.layout;
        let members = || {
            layout
                .forwarding_hosts()
                .filter(|host| self.is_running(*host) && self.cluster_of(*host) == Some(ORIGINAL))
        };
        let is_connected = |host| self.has_underlay(host) && !self.has(host, &[Kind::Controller]);
        let carries = |host, vlan| {
            self.forwards(host, vlan) && self.port_passes(host, vlan) && is_connected(host)
        };
        let all_pass = (0..2).all(|vlan| layout.gateways().any(|host| carries(host, vlan)));
        // Between the last two hosts of an underlay, nothing shows which one has failed.
        let has_streams = members().filter(|host| is_connected(*host)).count() > 1;
        for host in members().filter(|_| all_pass && has_streams) {
            // A gateway without its underlay loses only the frames of its own VMs, and needs reports to know that.
            let is_informed_gateway = layout.gateways().contains(&host) && self.has_quorum(host);
            if (is_connected(host) || is_informed_gateway)
                && let Some(reason) = self.failure(host, is_connected(host))
            {
                return Some(format!("needless failure: h{host} has the error {}", reason.word()));
            }
        }
        let is_failed = |host| self.failure(host, true).is_some();
        if let Some(host) =
            members().find(|host| self.has(*host, &[Kind::Dark]) && !is_failed(*host))
        {
            return Some(format!("unnoticed failure: the VMs of h{host} are cut off"));
        }
        let is_seen = members().any(|host| layout.gateways().all(|one| self.connects(host, one)));
        ((0..2).any(|vlan| self.is_down(vlan)) && is_seen && !members().any(is_failed))
            .then(|| "unnoticed failure: a VLAN is down, and no host is FAILED".to_owned())
    }
}
