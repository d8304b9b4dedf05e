//! Mirror ports: an interface that gets a copy of the frames of trunks and access ports.

use std::collections::BTreeMap;

use super::check::{Errors, ref_to};
use super::{Binding, Kind, ObjectRef, Topology, TopologyError};
use crate::site::keys::{Key, site_keys};
use crate::site::values::{DIRECTION, NAME};
use crate::types::Name;

/// The direction of a port's frames, from the gateway's point of view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Direction {
    /// Received frames.
    Rx,
    /// Sent frames.
    Tx,
    /// Received and sent frames.
    #[default]
    Both,
}

impl Direction {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rx => "rx",
            Self::Tx => "tx",
            Self::Both => "both",
        }
    }

    /// Whether received frames are included.
    pub const fn has_rx(self) -> bool {
        matches!(self, Self::Rx | Self::Both)
    }

    /// Whether sent frames are included.
    pub const fn has_tx(self) -> bool {
        matches!(self, Self::Tx | Self::Both)
    }
}

site_keys! {
    /// The keys that mirror a trunk or an access port.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Mirror {
        /// An interface of the port's host that gets a copy of the port's frames (SPAN). It must carry no
        /// port, LAG or underlay link; several ports may share it.
        to: Option<Name> = None => Key::optional("mirrorTo", NAME)
            .note("See [Mirror ports](../operate/troubleshooting.md#mirror-ports).");
        /// Which frames `mirrorTo` gets: those that the port receives, those that it sends, or both.
        direction: Option<Direction> = None
            => Key::optional("mirrorDirection", DIRECTION).unset("both");
    }
}

impl Mirror {
    /// No mirroring.
    pub const NONE: Self = Self { to: None, direction: None };
}

impl Topology {
    /// The interfaces that ports are mirrored to, each with the port. A trunk on a LAG has one for each of its hosts.
    pub fn mirrors(&self) -> Vec<(ObjectRef, Binding)> {
        let mut mirrors = Vec::new();
        let mut add = |kind, port: &Name, mirror: &Mirror, links: &[Binding]| {
            let Some(to) = &mirror.to else { return };
            let on = |link: &Binding| Binding { host: link.host.clone(), interface: to.clone() };
            mirrors.extend(links.iter().map(|link| (ref_to(kind, port), on(link))));
        };
        for trunk in self.trunks.values() {
            add(Kind::Trunk, &trunk.name, &trunk.mirror, self.links_of_trunk(trunk));
        }
        for port in self.access_ports.values() {
            add(Kind::AccessPort, &port.name, &port.mirror, port.binding.as_slice());
        }
        mirrors.sort();
        mirrors.dedup();
        mirrors
    }

    /// Checks that a mirror's interface carries nothing else, so a copy is never bridged or mirrored again.
    pub(super) fn check_mirrors(&self, errors: &mut Errors) {
        let mirrors = self.mirrors();
        if mirrors.is_empty() {
            return;
        }
        let users = self.interface_users();
        for (object, binding) in mirrors {
            if let Some(other) = users.get(&binding).cloned() {
                errors.push(TopologyError::MirrorTaken { object, binding, other });
            }
        }
    }

    /// Maps each interface in use to one of the objects that use it.
    fn interface_users(&self) -> BTreeMap<Binding, ObjectRef> {
        let ports = self.ports_by_interface().into_iter();
        let mut users: BTreeMap<Binding, ObjectRef> =
            ports.filter_map(|(binding, ports)| Some((binding.clone(), ports.any()?))).collect();
        for host in self.hosts.values() {
            let links = host.underlay.iter();
            for interface in
                links.flat_map(|link| link.kernel.iter().chain(link.attachment.interface()))
            {
                let binding = Binding { host: host.name.clone(), interface: interface.clone() };
                users.insert(binding, ref_to(Kind::Host, &host.name));
            }
        }
        users
    }
}

#[cfg(test)]
mod tests {
    use crate::site::parse;

    const SITE: &str = "
hosts:
- {name: a, underlay: [{interface: up0, addresses: [192.0.2.1/24], kernel: tap0}]}
- {name: b}
bridges: [{name: web}]
gatewayBridges: [{name: gw, mode: mlag}]
lags: [{name: bond, members: [{host: a, interface: eth0}, {host: b, interface: eth1}]}]
trunks: [{name: t, gatewayBridge: gw, lag: bond, mirrorTo: TRUNK}]
accessPorts: [{name: p, bridge: web, host: a, interface: vm1, mirrorTo: PORT}]";

    fn codes(of_trunk: &str, of_port: &str) -> Vec<&'static str> {
        let site = parse("site.yaml", &SITE.replace("TRUNK", of_trunk).replace("PORT", of_port));
        site.err().map_or_else(Vec::new, |errors| errors.iter().map(|error| error.code).collect())
    }

    #[test]
    fn mirror_interface_may_be_shared_and_is_per_host() {
        assert_eq!(codes("mon0", "mon0"), [""; 0]);
        assert_eq!(codes("mon0", "eth1"), [""; 0]);
    }

    #[test]
    fn interface_in_use_cannot_be_a_mirror() {
        for taken in ["vm1", "eth0", "up0", "tap0"] {
            assert_eq!(codes("mon0", taken), ["mirror_taken"], "{taken}");
        }
        assert_eq!(codes("eth1", "mon0"), ["mirror_taken"], "on the second host of the LAG");
    }
}
