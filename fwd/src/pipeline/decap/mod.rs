//! Stage 1 on an underlay interface: decapsulates tunnel packets in place. The inner frames keep their positions in the
//! burst, and later stages treat them like any other frame.

mod fast_path;
mod reassembly;
mod slow_path;
mod vxlan_burst;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::TUNNEL_GROUP;
use bridge_model::types::UnderlayId;
use wire::ethernet::{ADDRESSES_LEN, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::inherit_ecn;

use super::egress::{Egress, Ingress, Origin};
use super::encap::clamp_mss;
use super::lanes::{Lanes, for_lanes};
use super::parse::{
    Admission, HEAD, Head, RxMeta, Selector, admit, admit_slow, classify_one, count_received,
    load_le64,
};
use super::scratch::{Action, Punted, Scratch};
use crate::events::ProtocolEvent;
use crate::frame::{BURST, Frame, Io};
use crate::image::{ClassEntry, Image, InterfaceImage, LinkImage, NO_TPID, UnderlayImage};

use fast_path::{DecapInfo, parse_outer};
pub(super) use fast_path::{VXLAN_V4, be16};
pub(super) use reassembly::Reassembly;
pub(crate) use reassembly::{begins_packet, reassembled, tunnel_fragment};
pub(crate) use slow_path::{Received, Tunnelled, admit_inner, receive};

/// Classifies each frame and counts it for its port. Returns the class if all frames share one.
///
/// The peer lookup, inner header parsing and VNI lookup are separate loops, so that each fits in registers.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(super) fn classify<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    egress: &mut Egress<F>,
    ingress: &Ingress,
) -> Option<ClassEntry> {
    let underlay = &image.underlay;
    let mut decap_info = [DecapInfo::NONE; BURST];
    let link = underlay.first_link_on(ingress.interface);
    if let Some(link) = link.filter(|link| is_classified_to(interface, link))
        && !vxlan_burst::parse_burst(underlay, link, frames, scratch, &mut decap_info)
    {
        parse_other_tunnels(underlay, link, frames, scratch, &mut decap_info);
    }
    for_lanes(
        frames.len(),
        #[inline(always)]
        |index| {
            let decap_info = &mut decap_info[index];
            let inner = Head::read([scratch.words[0][index], scratch.words[1][index]], 0, NO_TPID);
            scratch.source_macs[index] = inner.src;
            scratch.destination_macs[index] = inner.dst;
            scratch.rx_metas[index] =
                RxMeta::from_tag(scratch.lens[index], None).for_port(decap_info.slot());
            let class =
                ClassEntry { group: TUNNEL_GROUP, mark: decap_info.mark(), ..ClassEntry::NONE };
            scratch.classes.0[1][index] = class.wide().0[1];
            *decap_info =
                if inner.selector == Selector::UNTAGGED { *decap_info } else { DecapInfo::NONE };
        },
    );
    let mut missed = decap_burst(underlay, frames, &decap_info, &mut scratch.classes.0[0]);
    while let Some(index) = missed.pop()
        && let Some(frame) = frames.get_mut(index)
    {
        classify_other(image, interface, frame, scratch, index, (egress, ingress));
    }
    count_received(interface, &scratch.rx_metas, frames.len(), &mut egress.counters);
    scratch.common_class(frames.len())
}

/// Whether the interface classifies the link's VLAN (TPID 0x8100) to the link.
fn is_classified_to(interface: &InterfaceImage, link: &LinkImage) -> bool {
    let class = match link.vlan {
        0 => &interface.untagged,
        vlan if interface.tpid == 0x8100 => &interface.classes[usize::from(vlan & 0xfff)],
        _ => return false,
    };
    class.word.as_underlay() == Some(link.id)
}

/// Parses the outer headers of packets that the VXLAN/IPv4 burst path skipped, and gathers the first words of their
/// inner frames.
#[inline(never)]
fn parse_other_tunnels<F: Frame>(
    underlay: &UnderlayImage,
    link: &LinkImage,
    frames: &[F],
    scratch: &mut Scratch,
    decap_info: &mut [DecapInfo; BURST],
) {
    for (index, (frame, decap_info)) in frames.iter().zip(decap_info).enumerate() {
        if *decap_info == DecapInfo::NONE
            && frame.is_contiguous()
            && let Some(from) = parse_outer(underlay, link, frame)
            && let Some(inner) = frame.bytes().get(from.start()..from.start() + HEAD)
        {
            *decap_info = from;
            (scratch.words[0][index], scratch.words[1][index]) =
                (load_le64(inner, 0), load_le64(inner, 8));
        }
    }
}

/// Decapsulates the frames whose peer belongs to their bridge, and stores the first word of their classes. Returns the
/// other frames.
#[inline(never)]
fn decap_burst<F: Frame>(
    underlay: &UnderlayImage,
    frames: &mut [F],
    decap_info: &[DecapInfo; BURST],
    classes: &mut [u64; BURST],
) -> Lanes {
    let (mut missed, mut unfinished) = (Lanes::NONE, Lanes::NONE);
    for (index, ((frame, decap_info), class)) in
        frames.iter_mut().zip(decap_info).zip(classes).enumerate()
    {
        if let Some(vni) = underlay.vni_if_up(decap_info.vni())
            && let Some(bridge_port) = underlay.bridge_port(vni, decap_info.column())
        {
            *class = vni.class(bridge_port).wide().0[0];
            if vni.clamp_mtu != 0 {
                std::hint::cold_path();
                unfinished.insert(index);
            }
            frame.trim_front(decap_info.start());
            if frame.pkt_len() < MIN_FRAME_LEN {
                std::hint::cold_path();
                unfinished.insert(index);
            }
        } else {
            std::hint::cold_path();
            missed.insert(index);
        }
    }
    // Pad and clamp in a separate loop, because a call in the loop above would cause register spills.
    while let Some(index) = unfinished.pop()
        && let Some(frame) = frames.get_mut(index)
    {
        pad_and_clamp(frame, underlay.vni(decap_info[index].vni()).map_or(0, |vni| vni.clamp_mtu));
    }
    missed
}

/// Classifies a frame that the tunnel fast path skipped, usually one from a trunk on the same interface.
#[inline(never)]
fn classify_other<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
    to: (&mut Egress<F>, &Ingress),
) {
    let bytes = frame.bytes();
    if !frame.is_contiguous() {
        admit_slow(image, interface, frame, scratch, index);
    } else if !classify_one(interface, bytes, scratch, index) {
        classify_slow(image, interface, frame, scratch, index, to);
    }
}

/// Classifies a frame that neither fast path handles.
#[inline(never)]
fn classify_slow<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
    (egress, ingress): (&mut Egress<F>, &Ingress),
) {
    match admit(image, interface, frame.bytes(), true) {
        Admission::Underlay { link, rx_meta } => {
            let Some(link) = image.underlay.link(link) else {
                return scratch.put_action(index, rx_meta, Action::drop(DropReason::VlanUnknown));
            };
            let mut rx_meta = rx_meta.for_port(link.slot);
            let mut received = receive(image, link, frame.bytes(), rx_meta.pop());
            if received == Received::Fragment {
                let origin = ingress.origin(rx_meta);
                received = egress.reassemble((image, link), frame, rx_meta.pop(), origin);
                rx_meta = rx_meta.with_wire_len(frame.pkt_len());
            }
            match received {
                Received::Fragment => {
                    let dropped = Action::drop(DropReason::TunnelFragment);
                    scratch.put_action(index, rx_meta, link.kernel.map_or(dropped, Action::send));
                }
                Received::Tunnelled(tunnel_info) => {
                    decap_one(image, frame, &tunnel_info, scratch, index);
                }
                Received::Kernel(kernel, copied) => {
                    if let Some(reason) = copied {
                        let event = ProtocolEvent::Copied(reason);
                        let from = (ingress.interface, ingress.now);
                        let copy = (frame.bytes(), rx_meta.pop());
                        if !egress.protocol.send_packet(event, link.id, copy, from) {
                            egress.counters.lost().snoops += 1;
                        }
                    }
                    scratch.put_action(index, rx_meta, Action::send(kernel));
                }
                Received::Consumed(reason) => {
                    scratch.put_punted(index, rx_meta, Punted::Packet(reason, link.id));
                }
                Received::Dropped(reason) => {
                    scratch.put_action(index, rx_meta, Action::drop(reason));
                }
            }
        }
        Admission::FromKernel { link, rx_meta } => {
            let Some(link) = image.underlay.link(link) else {
                return scratch.put_action(index, rx_meta, Action::drop(DropReason::VlanUnknown));
            };
            // The link's VLAN tag carries no priority.
            scratch.put_action(index, rx_meta.without_priority(), Action::send(link.egress));
        }
        _ => admit_slow(image, interface, frame, scratch, index),
    }
}

/// Punts an underlay protocol packet to the protocol thread.
pub(super) fn punt_packet<I: Io>(
    egress: &mut Egress<I::Frame>,
    io: &mut I,
    frame: I::Frame,
    (reason, link, rx_meta): (PuntReason, UnderlayId, RxMeta),
    origin: Origin,
) {
    let event = ProtocolEvent::Consumed(reason);
    let from = (origin.interface, origin.now);
    // A fragment is not sent to the protocol thread: reassembly has already copied its payload.
    if reason == PuntReason::Fragment
        || egress.protocol.send_packet(event, link, (frame.bytes(), rx_meta.pop()), from)
    {
        egress.counters.count_consumed(origin.port, reason);
        egress.discard(io, frame);
    } else {
        egress.drop(io, frame, DropReason::PuntFull, origin);
    }
}

/// Admits the inner frame of one tunnel packet and decapsulates it.
fn decap_one<F: Frame>(
    image: &Image,
    frame: &mut F,
    tunnel_info: &Tunnelled,
    scratch: &mut Scratch,
    index: usize,
) {
    let len = frame.pkt_len();
    let inner = frame.bytes().get(tunnel_info.start..tunnel_info.end).unwrap_or_default();
    match admit_inner(image, tunnel_info, inner, len) {
        Ok(mut parsed) => {
            strip_outer_headers(frame, tunnel_info, parsed.rx_meta.pop());
            parsed.rx_meta = parsed.rx_meta.popped();
            scratch.put(index, parsed);
        }
        Err(reason) => {
            let port =
                image.underlay.sources.get(usize::from(tunnel_info.peer)).map(|peer| peer.slot);
            let rx_meta = RxMeta::with_port(len, 0, 0, port.unwrap_or_default());
            scratch.put_action(index, rx_meta, Action::drop(reason));
        }
    }
}

/// Strips the outer headers, and `pop` bytes of an inner priority tag.
pub(crate) fn strip_outer_headers<F: Frame>(frame: &mut F, tunnel_info: &Tunnelled, pop: usize) {
    frame.truncate(tunnel_info.end);
    frame.trim_front(tunnel_info.start);
    if tunnel_info.ecn != 0 {
        inherit_ecn(frame.bytes_mut(), tunnel_info.ecn);
    }
    if pop == TAG_LEN {
        frame.bytes_mut().copy_within(..ADDRESSES_LEN, TAG_LEN);
        frame.trim_front(TAG_LEN);
    }
    pad_and_clamp(frame, tunnel_info.vni.clamp_mtu);
}

/// Pads a decapsulated frame to the minimum length and clamps its TCP MSS.
#[inline(never)]
fn pad_and_clamp<F: Frame>(frame: &mut F, clamp_mtu: u16) {
    if frame.pkt_len() < MIN_FRAME_LEN {
        // Padding cannot fail: the buffer also held the outer headers.
        frame.pad_to(MIN_FRAME_LEN);
    }
    if clamp_mtu != 0 {
        clamp_mss(frame.bytes_mut(), clamp_mtu);
    }
}
