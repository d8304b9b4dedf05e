//! Checks that each underlay address is a valid host address with a single owner.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::check::{Errors, ref_to};
use super::{
    FieldPath, Host, IpFamily, Kind, ObjectRef, OverlayError, Topology, TopologyError,
    unfit_for_host, unfit_for_link,
};

impl Topology {
    /// Checks VTEP, link and tunnel remote addresses.
    pub(super) fn check_addresses(&self, errors: &mut Errors) {
        self.check_host_addresses(errors);
        let vteps = self.check_vteps(errors);
        let on_links = self.check_link_addresses(&vteps, errors);
        self.check_remotes(&vteps, &on_links, errors);
        self.check_anycast([&vteps, &on_links], errors);
    }

    /// Hosts may share an anycast address, but it must not be any host's VTEP or link address.
    fn check_anycast(&self, owners: [&BTreeMap<IpAddr, ObjectRef>; 2], errors: &mut Errors) {
        for host in self.hosts.values() {
            let Some(address) = host.anycast_vtep else { continue };
            let (object, spot) = (ref_to(Kind::Host, &host.name), FieldPath::of("anycastVtep"));
            if let Some(why) = unfit_for_host(&address) {
                errors.push(OverlayError::NotAHostAddress { object, spot, address, why }.into());
            } else if let Some(other) = owners.iter().find_map(|all| all.get(&address)).cloned() {
                errors.push(OverlayError::AddressTaken { object, spot, address, other }.into());
            } else if host.vtep.get(IpFamily::of(&address)).is_none() {
                let value = address.to_string();
                let expected = "an address of an IP version in which the host has a `vtep`";
                errors.push(OverlayError::OutOfRange { object, spot, value, expected }.into());
            }
        }
    }

    fn check_host_addresses(&self, errors: &mut Errors) {
        let mut refuse = |object: &ObjectRef, spot, address: IpAddr, why: Option<&'static str>| {
            let object = object.clone();
            if let Some(why) = why {
                errors.push(OverlayError::NotAHostAddress { object, spot, address, why }.into());
            }
        };
        for host in self.hosts.values() {
            let object = ref_to(Kind::Host, &host.name);
            for address in host.vtep.addresses() {
                refuse(&object, FieldPath::of("vtep"), address, unfit_for_host(&address));
            }
            for (index, link) in host.underlay.iter().enumerate() {
                for address in &link.addresses {
                    let spot = FieldPath::link(index, "addresses");
                    refuse(&object, spot, address.addr(), unfit_for_link(address));
                }
            }
            for (index, route) in host.routes.iter().enumerate() {
                for via in &route.via {
                    refuse(&object, FieldPath::route(index, "via"), *via, unfit_for_host(via));
                }
            }
        }
        for tunnel in self.tunnels.values() {
            let object = ref_to(Kind::Tunnel, &tunnel.name);
            refuse(&object, FieldPath::of("remote"), tunnel.remote, unfit_for_host(&tunnel.remote));
        }
    }

    /// Checks that VTEP addresses are unique, and returns the owner of each.
    fn check_vteps(&self, errors: &mut Errors) -> BTreeMap<IpAddr, ObjectRef> {
        let mut owners: BTreeMap<IpAddr, ObjectRef> = BTreeMap::new();
        for host in self.hosts.values() {
            for address in host.vtep.addresses() {
                let object = ref_to(Kind::Host, &host.name);
                if let Some(other) = owners.get(&address).cloned() {
                    let field = "vtep";
                    errors.push(TopologyError::VtepTaken { object, field, address, other });
                } else {
                    owners.insert(address, object);
                }
            }
        }
        owners
    }

    /// Checks that link addresses are unique, and returns the owner of each. A host's VTEP may be one of its link
    /// addresses.
    fn check_link_addresses(
        &self,
        vteps: &BTreeMap<IpAddr, ObjectRef>,
        errors: &mut Errors,
    ) -> BTreeMap<IpAddr, ObjectRef> {
        let mut owners: BTreeMap<IpAddr, ObjectRef> = BTreeMap::new();
        let addresses = |host: &Host| {
            let links = host.underlay.iter().enumerate();
            let pairs: Vec<(usize, IpAddr)> = links
                .flat_map(|(index, link)| link.addresses.iter().map(move |a| (index, a.addr())))
                .collect();
            pairs
        };
        for host in self.hosts.values() {
            let object = ref_to(Kind::Host, &host.name);
            for (index, address) in addresses(host) {
                let endpoint_of = vteps.get(&address).filter(|other| **other != object);
                if let Some(other) = endpoint_of.or(owners.get(&address)).cloned() {
                    let (object, spot) = (object.clone(), FieldPath::link(index, "addresses"));
                    let taken = OverlayError::AddressTaken { object, spot, address, other };
                    errors.push(taken.into());
                } else {
                    owners.insert(address, object.clone());
                }
            }
        }
        owners
    }

    /// Checks that an external VTEP's address belongs to no host and to only one tunnel.
    fn check_remotes(
        &self,
        vteps: &BTreeMap<IpAddr, ObjectRef>,
        on_links: &BTreeMap<IpAddr, ObjectRef>,
        errors: &mut Errors,
    ) {
        let mut owners: BTreeMap<IpAddr, ObjectRef> = BTreeMap::new();
        for tunnel in self.tunnels.values() {
            let (object, address) = (ref_to(Kind::Tunnel, &tunnel.name), tunnel.remote);
            let field = "remote";
            if let Some(other) = vteps.get(&address).cloned() {
                errors.push(TopologyError::VtepTaken { object, field, address, other });
            } else if let Some(other) = on_links.get(&address).cloned() {
                let spot = FieldPath::of(field);
                let taken = OverlayError::AddressTaken { object, spot, address, other };
                errors.push(taken.into());
            } else if let Some(other) = owners.get(&address).cloned() {
                let remote = address;
                errors.push(OverlayError::RemoteTaken { object, remote, other }.into());
            } else {
                owners.insert(address, object);
            }
        }
    }
}
