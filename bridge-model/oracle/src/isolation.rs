//! Port isolation (rule F13).

use bridge_model::compile::BridgePortKey;
use wire::tunnel::Mark;

use super::classify::Arrival;
use super::site::Site;

impl Site {
    fn is_isolated(&self, bridge_port: &BridgePortKey) -> bool {
        matches!(bridge_port, BridgePortKey::Access(port) if self.topology.access_ports[port].isolated)
    }

    /// Whether a frame has `mark`, in a bridge with isolated ports.
    pub(super) fn has_isolation_mark(&self, arrival: &Arrival, mark: Mark) -> bool {
        let mut ports = self.topology.access_ports.values();
        arrival.mark() == mark
            && ports.any(|port| port.isolated && port.bridge == *arrival.domain.owner())
    }

    /// Whether a frame comes from an isolated port of any host.
    pub(super) fn is_from_isolated(&self, arrival: &Arrival) -> bool {
        let marks = [Mark::ISOLATED, Mark::ISOLATED.flooded(), Mark::ISOLATED_REDIRECTED];
        self.is_isolated(&arrival.bridge_port)
            || marks.into_iter().any(|mark| self.has_isolation_mark(arrival, mark))
    }

    /// Whether isolation keeps a frame from `to`.
    pub(super) fn isolates(&self, arrival: &Arrival, to: &BridgePortKey) -> bool {
        self.is_isolated(to) && self.is_from_isolated(arrival)
    }
}
