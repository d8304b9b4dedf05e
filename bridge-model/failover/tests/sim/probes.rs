//! Models the control thread's part in trunk probing, and the frames that a faulty switch port passes.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::{InterfaceId, Name, VlanId};
use failover::Host;
use failover::gateway::Gateway;
use failover::probing::{Action, Counters, Event, Origin, Probe, Prober, Report, Sighting};

use crate::faults::Kind;
use crate::site::{self, VOTERS};
use crate::support::MS;
use crate::traffic::{self, BROADCAST, FABRIC, Frame, SERVER};
use crate::world::{SimEvent, World};

/// The index of the VLAN that [`Kind::Pruned`] removes from a switch port.
pub(crate) const PRUNED: usize = 1;

#[derive(Debug)]
pub(crate) struct Probes {
    pub(crate) prober: Prober,
    trunks: BTreeMap<InterfaceId, (Name, Counters)>,
    vids: [VlanId; 2],
}

impl Probes {
    pub(crate) fn new(host: usize, run: u64) -> Self {
        Self {
            prober: Prober::new(site::name(host), run),
            trunks: site::TRUNKS
                .map(|id| (id, (site::trunk_on(host, id), Counters::default())))
                .into(),
            vids: site::vids(),
        }
    }

    pub(crate) fn configure(&mut self, now: Duration, host: Host<'_>) {
        self.prober.handle(now, Event::Configured(host));
    }

    pub(crate) fn record_probe(&mut self, now: Duration, id: InterfaceId, probe: Probe) {
        self.prober.handle(now, Event::Probe(&self.trunks[&id].0, probe));
    }

    pub(crate) fn record_report(&mut self, now: Duration, report: Report) {
        self.prober.handle(now, Event::Report(report));
    }

    /// Counts a data frame. Only frames of a VLAN that the trunk does not forward are sampled with their addresses.
    pub(crate) fn record_frame(
        &mut self,
        now: Duration,
        id: InterfaceId,
        frame: Frame,
        forwards_until: Duration,
    ) {
        let Some((trunk, counters)) = self.trunks.get_mut(&id) else { return };
        counters.data += 1;
        if self.prober.is_in_doubt(trunk) {
            let origin = match (frame.source, frame.destination) {
                _ if now < forwards_until => Origin::Unknown,
                (SERVER, BROADCAST) => Origin::PhysicalFlood,
                (source, _) if traffic::location(source) != FABRIC => Origin::Overlay,
                _ => Origin::Unknown,
            };
            let sighting = Sighting { vid: self.vids[frame.vlan], origin };
            self.prober.handle(now, Event::Frame(trunk, sighting));
        }
    }

    pub(crate) fn tick(&mut self, now: Duration, gateway: &Gateway) -> Vec<Action> {
        if !self.prober.is_due(now) {
            return Vec::new();
        }
        let readings = gateway.readings(&self.prober, self.trunks.values().cloned().collect());
        self.prober.handle(now, Event::Round(&readings))
    }
}

impl World {
    /// Whether the switch accepts frames from the host on `port`.
    pub(crate) fn port_takes(&self, port: usize, vlan: usize) -> bool {
        !self.has(port, &[Kind::PortDead, Kind::PortMute])
            && self.port_carries(port, vlan, Kind::PrunedMute)
    }

    /// Whether the switch delivers to `port` the frames from `from`, which is a host's port or the server's.
    pub(crate) fn port_delivers(&self, from: usize, port: usize, vlan: usize) -> bool {
        let is_apart =
            from < site::HOSTS && [from, port].iter().any(|one| self.has(*one, &[Kind::Apart]));
        !self.has(port, &[Kind::PortDead, Kind::PortDeaf])
            && !is_apart
            && self.port_carries(port, vlan, Kind::PrunedDeaf)
    }

    /// Whether storm control drops a probe or claim from `port`, as it does while that port floods for [`Kind::Storm`].
    pub(crate) fn is_throttled(&mut self, port: usize) -> bool {
        let Some(percent) = self.storm().filter(|_| self.forwards(port, 0)) else { return false };
        self.random.below(100) < percent
    }

    fn storm(&self) -> Option<u64> {
        self.hosts[VOTERS].faults.iter().find_map(|kind| match kind {
            Kind::Storm(percent) => Some(*percent),
            _ => None,
        })
    }

    /// Sends those floods of [`Kind::Storm`] that the switch lets through.
    pub(crate) fn send_storm(&mut self) {
        if self.storm().is_some_and(|percent| percent < 100) {
            self.send(0, traffic::vms(VOTERS).start, BROADCAST);
            self.soon(10 * MS, 30 * MS, SimEvent::Storm);
        }
    }

    fn port_carries(&self, port: usize, vlan: usize, one_way: Kind) -> bool {
        vlan != PRUNED || !self.has(port, &[Kind::Pruned, one_way])
    }

    /// The conditions that trunk probes raise on a host.
    pub(crate) fn probe_reasons(&self, host: usize) -> Vec<&'static str> {
        let plane = self.data_plane(host);
        let problems = plane.into_iter().flat_map(|plane| plane.probes.prober.problems());
        problems.map(|(_, problem)| problem.reason().word()).collect()
    }
}
