//! Models the frames that a faulty switch port passes.

use failover::probing::Problem;

use crate::faults::Kind;
use crate::site::{self, VOTERS};
use crate::support::MS;
use crate::traffic::{self, BROADCAST, Frame};
use crate::world::{SimEvent, World};

/// The index of the VLAN that [`Kind::Pruned`] removes from a switch port.
pub(crate) const PRUNED: usize = 1;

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

    /// Whether storm control lets no broadcast of `port` through.
    pub(crate) fn is_flood_blocked(&self, port: usize, frame: Frame) -> bool {
        frame.destination == BROADCAST && self.storm() == Some(100) && self.forwards(port, 0)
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

    /// The conditions that the trunk watch raises on a host.
    pub(crate) fn probe_reasons(&self, host: usize) -> Vec<&'static str> {
        self.probe_problems(host).map(|problem| problem.reason().word()).collect()
    }

    pub(crate) fn probe_problems(&self, host: usize) -> impl Iterator<Item = Problem> {
        let (plane, now) = (self.data_plane(host), self.hosts[host].clock.read(self.now));
        let problems = plane.into_iter().flat_map(move |plane| plane.watch.machine.problems(now));
        problems.map(|(_, problem)| problem)
    }
}
