//! Checks that underlay links do not collide with ports, and that every next hop is reachable.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use super::check::{Errors, ref_to};
use super::{
    Attachment, Binding, FieldPath, Host, IpFamily, Kind, Lag, ObjectRef, OverlayError,
    RedundancyMode, Route, Topology, TrunkPort, UnderlayLink, unfit_for_host,
};
use crate::types::{Name, Tpid};

/// The ports on one interface or LAG.
#[derive(Default)]
pub(super) struct Ports<'a> {
    lag: Option<&'a Name>,
    trunk: Option<&'a TrunkPort>,
    access: Option<&'a super::AccessPort>,
}

impl Ports<'_> {
    /// Any one of the ports, if there is one.
    pub(super) fn any(&self) -> Option<ObjectRef> {
        let lag = self.lag.map(|lag| ref_to(Kind::Lag, lag));
        lag.or_else(|| self.trunk.map(|trunk| ref_to(Kind::Trunk, &trunk.name)))
            .or_else(|| self.access.map(|port| ref_to(Kind::AccessPort, &port.name)))
    }
}

impl Topology {
    /// Checks the links and routes of every host.
    pub(super) fn check_underlay(&self, errors: &mut Errors) {
        let ports = self.ports_by_interface();
        for host in self.hosts.values() {
            self.check_links_of(host, &ports, errors);
            check_kernel(host, &ports, errors);
            check_routes(host, errors);
        }
    }

    pub(super) fn ports_by_interface(&self) -> BTreeMap<&Binding, Ports<'_>> {
        let mut ports: BTreeMap<&Binding, Ports<'_>> = BTreeMap::new();
        for lag in self.lags.values() {
            for member in &lag.members {
                ports.entry(member).or_default().lag = Some(&lag.name);
            }
        }
        for trunk in self.trunks.values() {
            if let Some(Attachment::Interface(binding)) = &trunk.attachment {
                ports.entry(binding).or_default().trunk = Some(trunk);
            }
        }
        for port in self.access_ports.values() {
            if let Some(binding) = &port.binding {
                ports.entry(binding).or_default().access = Some(port);
            }
        }
        ports
    }

    fn check_links_of(
        &self,
        host: &Host,
        ports: &BTreeMap<&Binding, Ports<'_>>,
        errors: &mut Errors,
    ) {
        let mut seen = BTreeSet::new();
        for (index, link) in host.underlay.iter().enumerate() {
            let object = ref_to(Kind::Host, &host.name);
            // An interface and a LAG of the same name would give their links the same name too.
            if !seen.insert((link.attachment.name(), link.vlan)) {
                let (spot, label) = (FieldPath::link(index, link.attachment.key()), link.label());
                errors.push(OverlayError::UnderlayTwice { object, spot, label }.into());
                continue;
            }
            if link.addresses.is_empty() {
                let (spot, label) = (FieldPath::link(index, "addresses"), link.label());
                let object = object.clone();
                errors.push(OverlayError::UnderlayWithoutAddress { object, spot, label }.into());
            }
            let binding =
                Binding { host: host.name.clone(), interface: link.attachment.name().clone() };
            let error = if link.attachment.lag().is_some() {
                // A missing LAG is reported with the other references.
                self.lag_of_link(link).and_then(|lag| self.lag_error(index, link, binding, lag))
            } else {
                ports.get(&binding).and_then(|ports| self.collision(index, link, binding, ports))
            };
            errors.extend(error.map(Into::into));
        }
    }

    /// The reason, if any, that `lag` cannot carry an underlay link.
    fn lag_error(
        &self,
        index: usize,
        link: &UnderlayLink,
        binding: Binding,
        lag: &Lag,
    ) -> Option<OverlayError> {
        let (object, spot) = (ref_to(Kind::Host, &binding.host), FieldPath::link(index, "lag"));
        let other = ref_to(Kind::Lag, &lag.name);
        if lag.members.is_empty() {
            return Some(OverlayError::UnderlayLagEmpty { object, spot, other });
        }
        if let Some(member) = lag.members.iter().find(|member| member.host != binding.host) {
            let member = member.clone();
            return Some(OverlayError::UnderlayLagShared { object, spot, member, other });
        }
        let trunk = self.trunk_on_lag(&lag.name)?;
        let gateway = self.gateway_bridges.get(&trunk.gateway_bridge);
        if gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag) {
            let (lag, other) = (other, ref_to(Kind::Trunk, &trunk.name));
            return Some(OverlayError::UnderlayBesideMlag { object, spot, lag, other });
        }
        self.collision(index, link, binding, &Ports { trunk: Some(trunk), ..Ports::default() })
    }

    /// The conflict, if any, between an underlay link and the ports on its interface or LAG.
    fn collision(
        &self,
        index: usize,
        link: &UnderlayLink,
        binding: Binding,
        ports: &Ports<'_>,
    ) -> Option<OverlayError> {
        let object = ref_to(Kind::Host, &binding.host);
        let lag = ports.lag.map(|lag| ref_to(Kind::Lag, lag));
        let fits_lag = ports
            .lag
            .and_then(|lag| self.lags.get(lag))
            .is_some_and(|lag| self.lag_error(index, link, binding.clone(), lag).is_none());
        let Some(vlan) = link.vlan else {
            let native = ports.trunk.filter(|trunk| trunk.native.is_some());
            let other = lag
                .or_else(|| native.map(|trunk| ref_to(Kind::Trunk, &trunk.name)))
                .or_else(|| ports.access.map(|port| ref_to(Kind::AccessPort, &port.name)))?;
            let spot = FieldPath::link(index, link.attachment.key());
            return Some(OverlayError::UntaggedTaken { object, spot, binding, other, fits_lag });
        };
        let spot = FieldPath::link(index, "vlan");
        if let Some(trunk) = ports.trunk
            && lag.is_none()
        {
            let other = ref_to(Kind::Trunk, &trunk.name);
            if trunk.native == Some(vlan) || self.carried_vids(trunk).contains(vlan) {
                return Some(OverlayError::VlanTaken {
                    object,
                    spot,
                    binding,
                    vlan,
                    other,
                    fits_lag,
                });
            }
            // All VLANs of one interface must use the same TPID.
            if trunk.tpid != Tpid::CTag {
                return Some(OverlayError::UnderlayTpid { object, spot, binding, vlan, other });
            }
        }
        // An access port whose tags are payload can send frames with any VID.
        let with_tags = ports.access.filter(|port| {
            let bridge = self.bridges.get(&port.bridge);
            bridge.is_some_and(|bridge| bridge.transparent || bridge.dot1q_tunnel)
        });
        let other = lag.or_else(|| with_tags.map(|port| ref_to(Kind::AccessPort, &port.name)))?;
        Some(OverlayError::VlanTaken { object, spot, binding, vlan, other, fits_lag })
    }
}

/// Checks that a tap to the kernel serves one link and carries nothing else.
fn check_kernel(host: &Host, ports: &BTreeMap<&Binding, Ports<'_>>, errors: &mut Errors) {
    let links: BTreeSet<&Name> =
        host.underlay.iter().filter_map(|link| link.attachment.interface()).collect();
    let mut seen = BTreeSet::new();
    for (index, link) in host.underlay.iter().enumerate() {
        let Some(kernel) = &link.kernel else { continue };
        let object = ref_to(Kind::Host, &host.name);
        let binding = Binding { host: host.name.clone(), interface: kernel.clone() };
        let is_own = !seen.insert(kernel) || links.contains(kernel);
        let other =
            if is_own { Some(object.clone()) } else { ports.get(&binding).and_then(Ports::any) };
        if let Some(other) = other {
            let spot = FieldPath::link(index, "kernel");
            errors.push(OverlayError::KernelTaken { object, spot, binding, other }.into());
        }
    }
}

fn check_routes(host: &Host, errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for (index, route) in host.routes.iter().enumerate() {
        let object = || ref_to(Kind::Host, &host.name);
        if route.to != route.to.trunc() {
            errors.push(
                OverlayError::OutOfRange {
                    object: object(),
                    spot: FieldPath::route(index, "to"),
                    value: route.to.to_string(),
                    expected: "a prefix without host bits, such as 198.51.100.0/24",
                }
                .into(),
            );
        }
        if !seen.insert(route.to.trunc()) {
            let (spot, to) = (FieldPath::route(index, "to"), route.to);
            errors.push(OverlayError::RouteTwice { object: object(), spot, to }.into());
        }
        check_next_hops(host, index, route, errors);
    }
}

fn check_next_hops(host: &Host, index: usize, route: &Route, errors: &mut Errors) {
    let object = || ref_to(Kind::Host, &host.name);
    let (spot, to) = (FieldPath::route(index, "via"), route.to);
    let count = route.via.len();
    if !(1..=Route::MAX_NEXT_HOPS).contains(&count) {
        errors.push(OverlayError::NextHopCount { object: object(), spot, to, count }.into());
    }
    let links = || host.underlay.iter().flat_map(|link| &link.addresses);
    let mut seen = BTreeSet::new();
    for &via in &route.via {
        let is_own = host.vtep.addresses().chain(links().map(IpNet::addr)).any(|own| own == via);
        let object = object();
        let error = if !seen.insert(via) {
            OverlayError::ListedTwice { object, spot, value: format!("next hop {via}") }
        } else if unfit_for_host(&via).is_some() {
            // Already reported by the address checks.
            continue;
        } else if IpFamily::of(&via) != IpFamily::of(&to.addr()) {
            OverlayError::NextHopFamily { object, spot, to, via }
        } else if is_own {
            OverlayError::NextHopOwn { object, spot, to, via }
        } else if !links().any(|link| link.contains(&via)) {
            OverlayError::NextHopOffLink { object, spot, to, via }
        } else {
            continue;
        };
        errors.push(error.into());
    }
}
