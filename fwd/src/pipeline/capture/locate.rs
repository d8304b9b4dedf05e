//! The port, VLAN and bridge of a frame as it is on the wire, for captures and mirrors.
//!
//! A port sends frames with the same tags that it accepts, so admission can classify egress frames too. The pipeline
//! therefore carries no extra state for captures.

use bridge_model::types::{Fid, InterfaceId, VlanId};
use wire::bytes::u16_at;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, has_tag_at};
use wire::ip::{Datagram, PROTOCOL_GRE, PROTOCOL_UDP, Packet};
use wire::tunnel::{Inner, gre, vxlan};

use crate::counters::PortSlot;
use crate::image::{Image, UnderlayImage};
use crate::pipeline::parse::{Admission, admit};

/// The port, VLAN and learning domain of a frame.
pub(in crate::pipeline) struct Location<'f> {
    /// The port that would count the frame as received.
    pub(in crate::pipeline) port: PortSlot,
    /// The VID of its outer tag, or the native VLAN.
    pub(in crate::pipeline) vid: Option<VlanId>,
    /// The frame's learning domain, if it has one.
    pub(in crate::pipeline) fid: Option<Fid>,
    /// The inner frame of a tunnel packet, or else the whole frame.
    pub(in crate::pipeline) inner: &'f [u8],
}

pub(in crate::pipeline) fn locate<'f>(
    image: &Image,
    id: InterfaceId,
    frame: &'f [u8],
) -> Location<'f> {
    let interface = image.interface(id);
    let tci = u16_at(frame, HEADER_LEN).filter(|_| has_tag_at(frame, ADDRESSES_LEN));
    let tag = tci.map_or(0, |tci| tci & 0xfff);
    let (port, _) = interface.port(tag != 0);
    let vid = VlanId::new(if tag == 0 { interface.untagged.vid() } else { tag }).ok();
    let mut location = Location { port, vid, fid: None, inner: frame };
    match admit(image, interface, frame, true) {
        Admission::Forward(parsed) => location.fid = Some(parsed.class.word.fid()),
        Admission::Underlay { link, rx_meta } => {
            let underlay = &image.underlay;
            location.port = underlay.link(link).map_or(port, |link| link.slot);
            if let Some(packet) = packet(frame, rx_meta.pop())
                && let Some(inner) = inner_frame(underlay, &packet)
            {
                let peer = underlay.sources.get(packet.source);
                location.port = peer.map_or(location.port, |peer| peer.sender.slot());
                location.fid = underlay.vni(inner.vni).map(|vni| vni.fid);
                location.inner = inner.frame;
            }
        }
        Admission::Control(_) | Admission::FromKernel { .. } | Admission::Drop { .. } => {}
    }
    location
}

/// The IP packet behind `tags_len` bytes of tags.
fn packet(frame: &[u8], tags_len: usize) -> Option<Packet<'_>> {
    let ether_type = u16_at(frame, ADDRESSES_LEN + tags_len)?;
    Packet::parse(ether_type, frame.get(HEADER_LEN + tags_len..)?)?.ok()
}

fn inner_frame<'p>(underlay: &UnderlayImage, packet: &Packet<'p>) -> Option<Inner<'p>> {
    match packet.protocol {
        PROTOCOL_UDP => {
            let datagram = Datagram::parse(packet.payload)?;
            vxlan(datagram.payload).ok().filter(|_| underlay.is_vxlan(datagram.destination))
        }
        PROTOCOL_GRE => gre(packet.payload).ok(),
        _ => None,
    }
}
