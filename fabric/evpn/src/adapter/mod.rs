//! Synchronises the kernel's mirror devices with the host, without I/O or a clock. Inputs mark entries as changed;
//! `export` turns the changes into kernel requests, and `import` into updates for the host.

mod addresses;
mod anycast;
mod bgp;
mod export;
mod import;
mod mirror;
mod placement;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::types::Vni;
use fabric::{Event, Site, Update};

pub(crate) use self::bgp::{Neighbor, Probe};
use self::mirror::{Changed, Mirror};
use crate::kernel::{IfIndex, Notice};

#[derive(Debug, Default)]
pub(crate) struct Adapter {
    site: Option<Site>,
    /// The VNIs that should have mirror devices in the kernel.
    vnis: BTreeSet<Vni>,
    mirror: Mirror,
    changed: Changed,
    bgp: bgp::Bgp,
    /// Whether FRR is known to be too old for IPv6 VTEPs. It would advertise its router ID in their place.
    lacks_ipv6: bool,
    /// The number of probes in a row in which FRR has not advertised the anycast address.
    anycast_misses: u32,
    export: export::State,
    addresses: addresses::State,
    import: import::State,
    placement: placement::State,
    problems: BTreeMap<&'static str, String>,
    outbox: Vec<Update>,
}

impl Adapter {
    pub(crate) fn event(&mut self, event: Event) {
        match event {
            Event::Site(site) => self.set_site(site),
            Event::Mac(vni, mac) => {
                self.export.add(vni, mac);
                self.claim_addresses(vni, mac);
            }
            Event::Address(vni, ip, owner) => self.set_address(vni, ip, owner),
            Event::MacGone(vni, mac) => self.export.remove(vni, mac),
            Event::Synced => self.export.complete(self.mirror.local_macs()),
        }
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        match notice {
            Notice::New(object) => self.mirror.insert(object, &mut self.changed),
            Notice::Deleted(object) => self.mirror.remove(&object, &mut self.changed),
            Notice::Routing => self.changed.routes = true,
        }
    }

    /// Clears the cached kernel state before a dump. Anything missing from the dump counts as deleted.
    pub(crate) fn forget_kernel(&mut self) {
        std::mem::take(&mut self.mirror).touch(&mut self.changed);
        self.changed.devices.extend(&self.vnis);
    }

    /// Records whether the running FRR supports IPv6 VTEPs.
    pub(crate) fn set_ipv6_support(&mut self, has_ipv6: bool) {
        if std::mem::replace(&mut self.lacks_ipv6, !has_ipv6) == has_ipv6
            && let Some(site) = self.site.clone()
        {
            self.set_site(site);
        }
    }

    fn set_site(&mut self, site: Site) {
        let vnis = site.bridges.values().filter_map(|bridge| bridge.vni);
        let vnis: BTreeSet<_> = vnis.filter(|_| site.vtep.is_ipv4() || !self.lacks_ipv6).collect();
        self.changed.devices.extend(vnis.symmetric_difference(&self.vnis));
        self.changed.routes |= self.site.as_ref().is_none_or(|old| old.links != site.links);
        let has_same_endpoint = |old: &Site| (old.vtep, old.udp_port) == (site.vtep, site.udp_port);
        if !self.site.as_ref().is_some_and(has_same_endpoint) {
            self.mirror.touch(&mut self.changed);
        }
        let lacks_tap =
            site.vtep != site.own_vtep && site.links.iter().all(|link| link.tap.is_none());
        let message = || {
            format!(
                "FRR cannot advertise {} without a tap; set `kernel` on an underlay link of hosts/{}",
                site.vtep, site.host
            )
        };
        self.set_problem("anycast VTEP", lacks_tap.then(message));
        (self.site, self.vnis) = (Some(site), vnis);
    }

    /// The taps that exist, with the labels of their links.
    fn taps(&self) -> impl Iterator<Item = (IfIndex, &str)> {
        let links = self.site.iter().flat_map(|site| &site.links);
        links.filter_map(|link| {
            Some((self.mirror.index_of(link.tap.as_ref()?)?, link.label.as_str()))
        })
    }

    fn set_problem(&mut self, subject: &'static str, message: Option<String>) {
        if self.problems.get(subject) != message.as_ref() {
            self.problems.remove(subject);
            self.problems.extend(message.clone().map(|message| (subject, message)));
            self.outbox.push(Update::Problem { subject: subject.into(), message });
        }
    }
}
