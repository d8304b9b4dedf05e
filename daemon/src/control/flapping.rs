//! Reports MACs that the learner has pinned to one port because they flap between two.

use bridge_model::compile::{Location, Numbering};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::MacAddr;
use fwd::PinnedMac;

use crate::state::conditions::{Condition, Reason};

/// The MACs, pinned to one port for flapping, that have already been logged.
#[derive(Debug, Default)]
pub(super) struct PinnedMacs(Vec<MacAddr>);

impl PinnedMacs {
    /// Returns one condition for each pinned MAC, and logs the new ones.
    pub(super) fn describe(
        &mut self,
        held: &[PinnedMac],
        topology: &Topology,
        numbering: &Numbering,
        runs_evpn: bool,
    ) -> Vec<Condition> {
        let mut conditions = Vec::new();
        let mut known: Vec<MacAddr> = Vec::new();
        for one in held {
            let [at, other] = [one.at, one.other].map(|at| numbering.locate(one.fid, at));
            // Skip entries whose port has been removed.
            let (Some(at), Some(other)) = (at, other) else { continue };
            // The hypervisors of an EVPN fabric share the MAC of their anycast gateway, and each of them routes for it.
            let is_vtep = |at: &Location| {
                at.port.peer().is_some_and(|peer| !topology.hosts.contains_key(peer))
            };
            if runs_evpn && is_vtep(&at) && is_vtep(&other) {
                continue;
            }
            let (place, elsewhere) =
                (format_bridge_port(topology, &at), format_bridge_port(topology, &other));
            let station = one.mac;
            if !self.0.contains(&station) {
                tracing::warn!(%station, bridge = %at.owner, place, elsewhere, "a MAC is flapping: it stays at its port while it is heard there");
            }
            known.push(station);
            let message = format!(
                "{station} is flapping between {place} and {elsewhere}: pinned to {place} while it is heard there"
            );
            let object = ObjectRef::new(Kind::Bridge, &at.owner).to_string();
            conditions.push(Condition::new(Reason::StationFlapping, object, message));
        }
        self.0 = known;
        conditions
    }
}

/// Formats a bridge port for messages.
fn format_bridge_port(topology: &Topology, at: &Location) -> String {
    let port = match at.port.peer() {
        Some(peer) => return format!("the tunnel to {peer}"),
        None if topology.trunks.contains_key(&at.port) => ObjectRef::new(Kind::Trunk, &at.port),
        None => ObjectRef::new(Kind::AccessPort, &at.port),
    };
    match at.vid {
        Some(vid) => format!("{port} VLAN {vid}"),
        None => port.to_string(),
    }
}
