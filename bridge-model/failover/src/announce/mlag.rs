//! Decides when a host of an MLAG announces the physical network's MACs to external VTEPs (redundancy rule 6).
//!
//! A VTEP learns a MAC behind whichever host the switch has hashed it to, DF or not. So it must relearn whenever a host
//! leaves, even if no VID moves.

use std::collections::BTreeMap;

use bridge_model::topology::{Lag, Topology};
use bridge_model::types::Name;

use crate::gateway::Gateway;
use crate::probing::Cover;
use crate::vids::Vids;

/// The part that another host takes in an MLAG.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    /// The host is not heard.
    Gone,
    /// The host has left the LAG, or is about to. VTEPs may learn MACs behind it until it has.
    Leaving,
    /// The host sends frames into the LAG.
    Serving,
}

/// The service of each sibling, by host and gateway bridge.
type Services = BTreeMap<(Name, Name), Service>;

impl Service {
    /// Returns the services of the hosts that share a LAG with `here`, by host and gateway bridge.
    pub fn of_siblings(gateway: &Gateway, topology: &Topology, here: &Name) -> Services {
        let mut services = Services::new();
        for trunk in topology.trunks.values() {
            let hosts = topology.lag_of_trunk(trunk).map_or_default(Lag::hosts);
            for &host in hosts.iter().filter(|host| **host != here && hosts.contains(&here)) {
                let service = match gateway.cover(host, &trunk.gateway_bridge) {
                    Cover::None if gateway.is_present(host) => Self::Leaving,
                    Cover::None => Self::Gone,
                    Cover::Possible | Cover::Assigned => Self::Serving,
                };
                services.insert((host.clone(), trunk.gateway_bridge.clone()), service);
            }
        }
        services
    }
}

/// Follows the other hosts of this host's MLAGs.
#[derive(Debug, Default)]
pub struct MlagSiblings {
    services: Services,
}

impl MlagSiblings {
    /// Records the siblings' services, and returns the VIDs of the MLAGs that a host [has left](crate::gateway::Event::MlagLeft).
    pub fn follow(&mut self, topology: &Topology, services: Services) -> Vids {
        let before = std::mem::replace(&mut self.services, services);
        let left = before
            .into_iter()
            .filter(|(key, was)| self.services.get(key).is_none_or(|is| is < was));
        left.map(|((_, gateway), _)| (gateway.clone(), topology.linked_vids(&gateway))).collect()
    }

    /// Returns each sibling, and whether it serves all the MLAGs that it shares with this host.
    pub fn serving(&self) -> BTreeMap<&Name, bool> {
        let mut serving = BTreeMap::new();
        for ((host, _), service) in &self.services {
            *serving.entry(host).or_insert(true) &= *service == Service::Serving;
        }
        serving
    }
}

#[cfg(test)]
mod tests {
    use super::Service::{Gone, Leaving, Serving};
    use super::*;

    /// Returns whether each change of a sibling's service is announced. `None` removes it from the LAG.
    fn announced<const N: usize>(steps: [Option<Service>; N]) -> [bool; N] {
        let topology =
            bridge_model::site::parse("site.yaml", "gatewayBridges: [{name: gw}]").unwrap();
        let mut siblings = MlagSiblings::default();
        steps.map(|service| {
            let key = ("gw-b".parse().unwrap(), "gw".parse().unwrap());
            let services: Services = service.map(|service| (key, service)).into_iter().collect();
            !siblings.follow(&topology, services).is_empty()
        })
    }

    #[test]
    fn drain_and_stop_of_a_sibling_are_each_announced_and_its_return_is_not() {
        assert_eq!(
            announced([Gone, Serving, Leaving, Gone, Leaving].map(Some)),
            [false, false, true, true, false]
        );
    }

    #[test]
    fn crash_and_removal_of_a_sibling_are_announced() {
        assert_eq!(
            announced([Some(Serving), Some(Gone), Some(Serving), None]),
            [false, true, false, true]
        );
    }
}
