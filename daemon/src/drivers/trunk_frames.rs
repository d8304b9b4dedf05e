//! The frames that gateways send each other through a VLAN of their trunks: claims and trunk probes.

use bridge_model::compile::{Class, TaggedClasses, probe_source};
use bridge_model::topology::{Binding, TrunkPort};
use bridge_model::types::{InterfaceId, Name, VlanId, VlanTag};
use fwd::PuntFrame;
use fwd::counters::{Owner, PortSlot};
use wire::ethernet::Header;
use wire::probe::Envelope;

use crate::drivers::protocols::Outgoing;
use crate::state::{Shared, SiteView};

/// A received frame without its envelope.
#[derive(Debug)]
pub struct Opened<'a> {
    /// The payload of the envelope.
    pub body: &'a [u8],
    /// The ingress trunk and VLAN, or `None` if the frame arrived on another kind of port.
    pub arrival: Option<(&'a Name, VlanId)>,
}

/// Removes the envelope of a frame sent to the probe address.
pub fn open<'a>(site: &'a SiteView, frame: &'a PuntFrame) -> Option<Opened<'a>> {
    let header = Header::parse(&frame.bytes).ok()?;
    let trunk = site.view.interface(frame.interface).and_then(|interface| {
        let (host, interface) = (site.view.host.clone(), interface.name.clone());
        site.topology.trunk_on(&Binding { host, interface })
    });
    let arrival = trunk.and_then(|trunk| Some((&trunk.name, vlan_of(trunk, &header)?)));
    Some(Opened { body: wire::probe::body(&frame.bytes, &header)?, arrival })
}

/// Returns the binding of a device or, for the virtual interface of a pseudowire, that of the other host's trunk.
pub fn binding(site: &SiteView, id: InterfaceId) -> Option<Binding> {
    if let Some(device) = site.view.interface(id) {
        return Some(Binding { host: site.view.host.clone(), interface: device.name.clone() });
    }
    let wire =
        site.topology.pseudowires(&site.view.host).into_iter().find(|one| one.interface() == id)?;
    site.topology.links_of_trunk(wire.remote).first().cloned()
}

/// Passes a loop probe between a trunk and its pseudowire, if its VLAN only transits this host. The forwarder thus
/// probes both trunks.
pub fn pass_on(site: &SiteView, probe: &PuntFrame) -> Option<Outgoing> {
    let trunk = site.topology.trunk_on(&binding(site, probe.interface)?)?;
    site.topology.gateway_bridges.get(&trunk.gateway_bridge).filter(|one| one.pseudowire)?;
    let vid = vlan_of(trunk, &Header::parse(&probe.bytes).ok()?)?;
    let table = site.tables.interfaces.get(probe.interface.index())?;
    let TaggedClasses::Trunk { classes, .. } = &table.tagged else { return None };
    let Class::Forward { fid, .. } = classes.get(vid) else { return None };
    site.tables.fids.get(fid.index()).filter(|domain| domain.is_transit)?;
    let to = table.reserved.relay.iter().find(|to| to.vids.contains(vid))?;
    let slot = slot_of(site, &site.tables.ports.get(to.port.index())?.name)?;
    Some(Outgoing { interface: to.interface, slot, frame: probe.bytes.to_vec() })
}

/// Builds the frame that carries `body` in a VLAN of a trunk.
pub fn build(
    site: &SiteView,
    name: &Name,
    vid: VlanId,
    envelope: Envelope,
    body: &[u8],
) -> Option<Outgoing> {
    let trunk = site.topology.trunks.get(name)?;
    let interface = links_here(site, trunk).next()?;
    let source = probe_source(site.view.interface(interface)?.mac);
    let tag = VlanTag { tpid: trunk.tpid, tci: vid.get() };
    let tag = (trunk.untagged_vid() != Some(vid)).then_some(tag);
    unchanged(site, name, envelope.frame(source, tag.as_slice(), body))
}

/// Addresses a finished frame to a trunk.
pub fn unchanged(site: &SiteView, name: &Name, frame: Vec<u8>) -> Option<Outgoing> {
    let interface = links_here(site, site.topology.trunks.get(name)?).next()?;
    Some(Outgoing { interface, slot: slot_of(site, name).unwrap_or_default(), frame })
}

/// Returns the VLAN to which `trunk` assigns a frame with this header.
pub fn vlan_of(trunk: &TrunkPort, header: &Header) -> Option<VlanId> {
    match header.outer.filter(|tag| tag.vid_raw() != 0) {
        Some(tag) => VlanId::new(tag.vid_raw()).ok().filter(|_| tag.tpid == trunk.tpid),
        None => trunk.native,
    }
}

/// Returns the counter slot of a trunk.
pub fn slot_of(site: &SiteView, trunk: &Name) -> Option<PortSlot> {
    site.slots.find(&Owner::Port(trunk.clone()))
}

/// The number of frames that a trunk has accepted in these VLANs.
pub fn frames_in(
    shared: &Shared,
    site: &SiteView,
    trunk: &Name,
    vids: impl Iterator<Item = VlanId>,
) -> u64 {
    let Some(block) = site.slots.find_trunk(trunk) else { return 0 };
    vids.map(|vid| shared.vid_counts(block, vid).rx.frames).sum()
}

/// The interfaces of a trunk on this host.
pub fn links_here<'a>(
    site: &'a SiteView,
    trunk: &'a TrunkPort,
) -> impl Iterator<Item = InterfaceId> {
    let links = site.topology.links_of_trunk(trunk).iter();
    let here = links.filter(|link| link.host == site.view.host);
    here.filter_map(|link| site.view.interface_id(&link.interface))
}
