//! Decides which slip in a VTEP's set-up explains a tunnel packet that no tunnel takes, and whether the packet may as
//! well be a stranger's.

use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Encapsulation, PeerTable, VniTable};
use bridge_model::text::abridge;
use bridge_model::topology::SendsTo;
use bridge_model::types::{BridgePortId, Fid, IndividualMac, Name, PeerId, Vni};
use wire::tunnel::Shape;

use crate::state::SiteView;
use crate::state::conditions::{Condition, Reason, Severity};
use crate::state::tunnel_packet::Stray;

/// What this host has received from its peers.
pub(super) trait Heard {
    /// Whether the peer has ever delivered a frame.
    fn has_delivered(&self, peer: &Name) -> bool;
    /// Whether any MAC is known behind the peer.
    fn has_macs(&self, peer: &Name) -> bool;
    fn place_of(&self, fid: Fid, mac: IndividualMac) -> Option<BridgePortId>;
}

/// An external VTEP among the peers.
#[derive(Clone, Copy)]
struct Vtep<'a> {
    id: PeerId,
    peer: &'a PeerTable,
}

impl Vtep<'_> {
    fn is_in(self, bridge: &VniTable) -> bool {
        bridge.bridge_ports.contains_key(&self.id)
    }

    /// Whether the end host that sent `packet` is known behind this VTEP in `bridge`.
    fn has_station(self, bridge: &VniTable, packet: &Stray, heard: &impl Heard) -> bool {
        let place = packet.station.and_then(|mac| heard.place_of(bridge.fid, mac));
        place.is_some() && place.as_ref() == bridge.bridge_ports.get(&self.id)
    }

    fn is_silent(self, heard: &impl Heard) -> bool {
        !heard.has_delivered(&self.peer.name) || !heard.has_macs(&self.peer.name)
    }

    const fn shape(self) -> Shape {
        match self.peer.encapsulation {
            Encapsulation::Vxlan { port, .. } => Shape::Vxlan(port),
            Encapsulation::Gre => Shape::Gre,
        }
    }
}

fn vteps(site: &SiteView) -> impl Iterator<Item = Vtep<'_>> {
    let peers = (0..).zip(site.tables.underlay.peers.iter());
    peers.filter(|(_, peer)| !peer.is_host).map(|(id, peer)| Vtep { id: PeerId(id), peer })
}

fn vni_of(packet: &Stray) -> Option<Vni> {
    Vni::new(packet.vni?).ok()
}

/// The difference between a packet and what its sender's tunnel expects.
struct Slip {
    /// Continues the sentence "192.0.2.9 sends".
    what: String,
    remedy: String,
    /// Whether a healthy site would not show this.
    is_certain: bool,
}

/// Returns the condition for a lasting run of `packet`, dropped for `reason`. Its VNI is not a bridge's former one.
pub(super) fn judge(
    site: &SiteView,
    heard: &impl Heard,
    reason: DropReason,
    packet: &Stray,
) -> Option<Condition> {
    let bridge = vni_of(packet).and_then(|vni| site.tables.underlay.vnis.get(&vni));
    let (object, slip) = match vteps(site).find(|it| it.peer.remote == packet.source) {
        Some(vtep) => {
            let slip = wrong_shape(vtep, bridge, packet, heard)
                .or_else(|| wrong_destination(site, vtep, bridge?, packet, heard))
                .or_else(|| wrong_vni(site, vtep, packet, heard))
                .or_else(|| {
                    tagged(vtep, packet, heard).filter(|_| reason == DropReason::TunnelTagged)
                });
            (format!("tunnels/{}", vtep.peer.name), slip?)
        }
        None => {
            (format!("underlay/{}", packet.source), wrong_source(site, bridge?, packet, heard)?)
        }
    };
    let message = format!("{} sends {}", packet.source, slip.what);
    let condition = Condition::new(Reason::VtepMismatch, object, message);
    Some(Condition {
        severity: if slip.is_certain { Severity::Warning } else { Severity::Info },
        effect: (!slip.is_certain).then_some("These packets are not forwarded."),
        remedy: Some(slip.remedy),
        ..condition
    })
}

/// A VTEP may run another overlay with this host's kernel, so the packet needs the VNI of one of its bridges, or the VTEP
/// must be silent otherwise.
fn wrong_shape(
    vtep: Vtep<'_>,
    bridge: Option<&VniTable>,
    packet: &Stray,
    heard: &impl Heard,
) -> Option<Slip> {
    let (sent, expected) = (packet.shape, vtep.shape());
    let is_certain = bridge.is_some_and(|bridge| vtep.is_in(bridge));
    let is_suspect = || !packet.destination.is_multicast() && vtep.is_silent(heard);
    if sent == expected || !(is_certain || is_suspect()) {
        return None;
    }
    let remedy = match (sent, expected) {
        (Shape::Vxlan(_), Shape::Vxlan(port)) => format!(
            "Give the VTEP's VXLAN device `dstport {port}`; without it Linux uses 8472. Or change `udpPort` of the zone."
        ),
        _ => format!("Have the VTEP send {expected}, or put its tunnel into a zone of its `kind`."),
    };
    Some(Slip { what: format!("{sent}, but its tunnel expects {expected}"), remedy, is_certain })
}

/// A VTEP that floods to the right address too is not cut off.
fn wrong_destination(
    site: &SiteView,
    vtep: Vtep<'_>,
    bridge: &VniTable,
    packet: &Stray,
    heard: &impl Heard,
) -> Option<Slip> {
    let (sent, expected) = (packet.destination, vtep.peer.local);
    let is_taken = match vtep.peer.sends_to {
        SendsTo::Anycast => sent == expected,
        SendsTo::One | SendsTo::All => site.tables.underlay.local.contains(&sent),
    };
    (!is_taken && !sent.is_multicast() && vtep.is_in(bridge)).then(|| Slip {
        what: format!("its tunnel packets to {sent}, but this host expects them at {expected}"),
        remedy: format!(
            "On the VTEP, replace {sent} by {expected}, as `remote` or in the flood list. Or correct this host's `vtep`, or the tunnel's `sendsTo`."
        ),
        is_certain: vtep.is_silent(heard),
    })
}

/// A VTEP may flood the VNIs of other networks to every host. So an unknown VNI is a slip only if its end host was in one
/// of the VTEP's bridges, if the VTEP is silent in all of them, or if it is nearly that of one of several.
fn wrong_vni(site: &SiteView, vtep: Vtep<'_>, packet: &Stray, heard: &impl Heard) -> Option<Slip> {
    let (vni, tables) = (vni_of(packet), &site.tables.underlay.vnis);
    // A blocked or idle bridge is not in the tables.
    let is_known = |vni| {
        tables.get(&vni).is_some() || site.topology.bridges.values().any(|it| it.vni == Some(vni))
    };
    let is_other_overlay = packet.shape != vtep.shape() || packet.destination.is_multicast();
    if is_other_overlay || vni.is_some_and(is_known) {
        return None;
    }
    let carried: Vec<_> = tables.iter().filter(|(_, bridge)| vtep.is_in(bridge)).collect();
    let sent = packet.vni.map_or_else(String::new, |vni| vni.to_string());
    let had_station = carried.iter().find(|(_, bridge)| vtep.has_station(bridge, packet, heard));
    let similar = carried.iter().find(|(vni, _)| is_one_slip(&vni.to_string(), &sent));
    // A controller names the VNIs of its peers, and of networks that this host has not joined yet.
    let is_listed = site.topology.tunnels.contains_key(&vtep.peer.name);
    if carried.is_empty() || !is_listed && had_station.is_none() {
        return None;
    }
    let likely = had_station.or(similar).map_or(&carried[..], std::slice::from_ref);
    let likely = likely.iter().filter_map(|(vni, bridge)| {
        Some(format!("VNI {vni} of bridges/{}", site.numbering.domain_of(bridge.fid)?.0.owner()))
    });
    let likely = abridge(likely, 2);
    let what = match packet.vni {
        Some(vni) => format!("VNI {vni}, which no bridge has; it may mean {likely}"),
        None => format!("{} without a key; it may mean {likely}", packet.shape),
    };
    Some(Slip {
        what,
        remedy: "Give the VTEP's device the bridge's VNI. If it belongs to another network, take this host out of its flood list.".to_owned(),
        is_certain: had_station.is_some()
            || vtep.is_silent(heard)
            || similar.is_some() && carried.len() > 1,
    })
}

/// Whether two numbers differ by one changed, added or missing digit, or by two swapped ones.
fn is_one_slip(a: &str, b: &str) -> bool {
    let same = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    match (&a.as_bytes()[same..], &b.as_bytes()[same..]) {
        ([a0, a1, a @ ..], [b0, b1, b @ ..]) if (a0, a1, a) == (b1, b0, b) => true,
        (a, b) => a.get(1..) == b.get(1..) || a.get(1..) == Some(b) || b.get(1..) == Some(a),
    }
}

/// Any guest can send tagged frames, so they count only if its VTEP sends no others.
fn tagged(vtep: Vtep<'_>, packet: &Stray, heard: &impl Heard) -> Option<Slip> {
    Some(Slip {
        what: format!("frames with a VLAN tag in VNI {}, whose bridge takes none", packet.vni?),
        remedy: DropReason::TunnelTagged.remedy().to_owned(),
        is_certain: vtep.is_silent(heard),
    })
}

/// An unknown sender is taken for a VTEP of the bridge if its end host is known behind that VTEP, or if that VTEP has
/// never delivered a frame and either is reached through the sender or has no fellow that has.
fn wrong_source(
    site: &SiteView,
    bridge: &VniTable,
    packet: &Stray,
    heard: &impl Heard,
) -> Option<Slip> {
    let (source, underlay) = (packet.source, &site.tables.underlay);
    let is_host = site.topology.hosts.values().any(|host| {
        let links = host.underlay.iter().flat_map(|link| &link.addresses).map(ipnet::IpNet::addr);
        host.vtep.addresses().chain(host.anycast_vtep).chain(links).any(|own| own == source)
    });
    if is_host || !underlay.local.contains(&packet.destination) {
        return None;
    }
    let all: Vec<_> = vteps(site).filter(|vtep| vtep.is_in(bridge)).collect();
    let unheard: Vec<_> = all.iter().filter(|it| !heard.has_delivered(&it.peer.name)).collect();
    let is_next_hop = |vtep: &&Vtep<'_>| vtep.peer.paths.iter().any(|path| path.next_hop == source);
    let owner = all.iter().find(|vtep| vtep.has_station(bridge, packet, heard));
    let owner = owner.or_else(|| unheard.iter().copied().find(is_next_hop));
    let is_certain = owner.is_some() || !all.is_empty() && unheard.len() == all.len();
    let suspects = owner.map_or(unheard, |owner| vec![owner]);
    let names = suspects.iter().map(|it| format!("tunnels/{} ({})", it.peer.name, it.peer.remote));
    let guess = match suspects.len() {
        0 => String::new(),
        _ => format!("; it may be another address of {}", abridge(names, 2)),
    };
    let name = site.numbering.domain_of(bridge.fid)?.0.owner();
    let has_controller = super::has_controller(&site.topology, &site.view.host);
    Some(Slip {
        what: format!("VNI {} of bridges/{name}, but is no peer{guess}", packet.vni?),
        remedy: unknown_sender_remedy(source, has_controller),
        is_certain,
    })
}

/// The advice for packets from an address that is no peer's.
pub(crate) fn unknown_sender_remedy(source: IpAddr, has_controller: bool) -> String {
    if has_controller {
        format!(
            "If {source} is another address of a peer, set `local` on its VXLAN device to the address that `sluice fabric peers` lists. Otherwise have that VTEP announce the VNI, or stop it."
        )
    } else {
        format!(
            "If {source} is another address of a listed VTEP, set `local` on its device to the tunnel's `remote`, or change `remote`: a second tunnel would double its broadcasts. Add a `tunnels` object only for a new VTEP, and stop a retired one."
        )
    }
}

#[cfg(test)]
mod tests;
