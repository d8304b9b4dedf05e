//! Bounces a trunk's link before transit starts, so that spanning tree sees the new path first (redundancy rule 4,
//! "start").
//!
//! A switch port that has had carrier for a while is forwarding. If a gateway starts passing data between two such
//! ports, there is a loop for the seconds until the switches exchange BPDUs, in which one broadcast becomes a hundred
//! thousand. So a trunk that joins transit loses its carrier until the workers relay BPDUs: a switch port with a new
//! link waits for those before it forwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::{HostView, Link};
use bridge_model::topology::{Topology, TrunkPort};
use bridge_model::types::InterfaceId;
use failover::Timing;
use rte_rs::DeviceError;

use crate::state::interfaces::Interfaces;

/// Tracks the trunk interfaces that forward trunk to trunk (transit), and briefly holds down the links of those that
/// join.
#[derive(Debug, Default)]
pub struct Transit {
    members: BTreeSet<InterfaceId>,
    /// The interfaces that are joining transit, and when their links were taken down.
    joining: BTreeMap<InterfaceId, Duration>,
}

impl Transit {
    /// Takes down the links that join transit in a site that is about to run.
    pub fn follow(
        &mut self,
        topology: &Topology,
        view: &HostView,
        interfaces: &Interfaces,
        now: Duration,
    ) {
        let members = members(topology, view);
        for id in members.difference(&self.members) {
            if set(interfaces, *id, Link::Down) {
                self.joining.insert(*id, now);
            }
        }
        self.members = members;
    }

    /// Drops the transit state of an interface whose device has changed, so that its link is bounced again when it
    /// rejoins.
    pub fn forget(&mut self, id: InterfaceId) {
        self.members.remove(&id);
        self.joining.remove(&id);
    }

    /// Brings up the links that have been down long enough. Call only when every worker runs the new site.
    pub fn open(&mut self, interfaces: &Interfaces, now: Duration) {
        self.joining.retain(|id, since| {
            let waits = now.saturating_sub(*since) < Timing::TRANSIT_START;
            if !waits {
                set(interfaces, *id, Link::Up);
            }
            waits
        });
    }
}

/// Returns whether the driver has carried out the change, with or without an effect on the link.
fn set(interfaces: &Interfaces, id: InterfaceId, link: Link) -> bool {
    let Some(interface) = interfaces.get(id) else { return false };
    let done = interface.set_link(link);
    if let Err(error) = &done {
        tracing::warn!(
            interface = %interface.name, %error,
            "cannot toggle the link of this trunk, so the switch may forward on it before spanning tree converges: set the switch port down and up once"
        );
    }
    matches!(done, Ok(()) | Err(DeviceError::LinkStaysUp { .. }))
}

/// Returns the local interfaces that take part in transit, according to the site alone.
pub fn members(topology: &Topology, view: &HostView) -> BTreeSet<InterfaceId> {
    let mut members = BTreeSet::new();
    let gateways = topology.gateway_bridges.values();
    for gateway in gateways.filter(|gateway| gateway.transits() && gateway.admin.is_up()) {
        let is_up =
            |trunk: &&TrunkPort| trunk.gateway_bridge == gateway.name && trunk.admin.is_up();
        let here = |trunk: &TrunkPort| -> Vec<InterfaceId> {
            let links = topology.links_of_trunk(trunk).iter();
            let here = links.filter(|link| link.host == view.host);
            here.filter_map(|link| view.interface_id(&link.interface)).collect()
        };
        let trunks = topology.trunks.values().filter(is_up).map(here);
        let trunks: Vec<_> = trunks.filter(|links| !links.is_empty()).collect();
        if trunks.len() > 1 {
            members.extend(trunks.into_iter().flatten());
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing;

    fn members_of(trunks: &str) -> Vec<u16> {
        let site = format!(
            "hosts: [{{name: gw-a}}, {{name: gw-b}}]\n\
             gatewayBridges: [{{name: gw, mode: stp-transparent, transit: true}}]\ntrunks:\n{trunks}"
        );
        let shared = testing::shared(&site, &["p0", "p1", "p2"]);
        let site = shared.site();
        members(&site.topology, &site.view).into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn transit_needs_two_enabled_trunks_on_this_host() {
        let first = "- {name: t0, gatewayBridge: gw, host: gw-a, interface: p0}\n";
        let second = "- {name: t1, gatewayBridge: gw, host: gw-a, interface: p1}\n";
        let there = "- {name: t2, gatewayBridge: gw, host: gw-b, interface: p2}\n";
        assert_eq!(members_of(first), [0; 0]);
        assert_eq!(members_of(&format!("{first}{there}")), [0; 0]);
        assert_eq!(members_of(&format!("{first}{second}{there}")), [0, 1]);
        let down = second.replace("p1}", "p1, admin: down}");
        assert_eq!(members_of(&format!("{first}{down}")), [0; 0]);
    }
}
