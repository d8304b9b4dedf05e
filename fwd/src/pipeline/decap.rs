//! Stage 1 of a burst on an interface of the underlay: frames in tunnels are taken out, and are from
//! then on frames of the burst like any others, at the place in it that they came at.

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::TUNNEL_GROUP;
use bridge_model::types::UnderlayId;
use wire::ethernet::{ADDRESSES_LEN, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::inherit_ecn;

use super::admit::{Admission, Shape, admit};
use super::clamp::clamp_mss;
use super::egress::{Egress, Ingress, Origin};
use super::lanes::{Lanes, for_lanes};
use super::parse::{HEAD, Head, Selector, classify_one, count_received, special, word};
use super::quick::{Found, quick};
use super::scratch::{Fate, Leaving, Scratch};
use super::underlay::{Received, Tunnelled, admit_inner, receive};
use super::vxlan;
use crate::events::ProtocolEvent;
use crate::frame::{BURST, Frame, Io};
use crate::image::{ClassEntry, Image, InterfaceImage, LinkImage, NO_TPID, UnderlayImage};

/// Notes what each frame is and counts it for its port. The class of all, if they have one.
///
/// Whom the frames are from, what is in them, which bridges they are for: a loop each, so that it fits the registers.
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
    let mut found = [Found::NONE; BURST];
    let link = underlay.links.iter().find(|link| link.interface == ingress.interface);
    if let Some(link) = link.filter(|link| is_class_of(interface, link))
        && !vxlan::senders(underlay, link, frames, scratch, &mut found)
    {
        other_senders(underlay, link, frames, scratch, &mut found);
    }
    for_lanes(
        frames.len(),
        #[inline(always)]
        |index| {
            let found = &mut found[index];
            let inner = Head::read([scratch.words[0][index], scratch.words[1][index]], 0, NO_TPID);
            scratch.source_macs[index] = inner.src;
            scratch.destination_macs[index] = inner.dst;
            scratch.shapes[index] =
                Shape::common(scratch.octets[index], None).for_port(found.slot());
            let class = ClassEntry { group: TUNNEL_GROUP, mark: found.mark(), ..ClassEntry::NONE };
            scratch.classes.0[1][index] = class.wide().0[1];
            *found = if inner.selector == Selector::UNTAGGED { *found } else { Found::NONE };
        },
    );
    let mut left = enter(underlay, frames, &found, &mut scratch.classes.0[0]);
    while let Some(index) = left.pop()
        && let Some(frame) = frames.get_mut(index)
    {
        other(image, interface, frame, scratch, index, (egress, ingress));
    }
    count_received(interface, &scratch.shapes, frames.len(), &mut egress.counters);
    scratch.one_class(frames.len())
}

/// Whether frames with the link's tag, of TPID 0x8100, are the link's.
fn is_class_of(interface: &InterfaceImage, link: &LinkImage) -> bool {
    let class = match link.vlan {
        0 => &interface.untagged,
        vlan if interface.tpid == 0x8100 => &interface.classes[usize::from(vlan & 0xfff)],
        _ => return false,
    };
    class.word.as_underlay() == Some(link.id)
}

/// Whom frames in other tunnels than the commonest came from, and the first words of what is in them.
#[inline(never)]
fn other_senders<F: Frame>(
    underlay: &UnderlayImage,
    link: &LinkImage,
    frames: &[F],
    scratch: &mut Scratch,
    found: &mut [Found; BURST],
) {
    for (index, (frame, found)) in frames.iter().zip(found).enumerate() {
        if *found == Found::NONE
            && frame.is_contiguous()
            && let Some(from) = quick(underlay, link, frame)
            && let Some(inner) = frame.bytes().get(from.start()..from.start() + HEAD)
        {
            *found = from;
            (scratch.words[0][index], scratch.words[1][index]) = (word(inner, 0), word(inner, 8));
        }
    }
}

/// Takes frames out of their tunnels whose senders have a part in their bridges, and notes the first words of their
/// classes. Returns the others.
#[inline(never)]
fn enter<F: Frame>(
    underlay: &UnderlayImage,
    frames: &mut [F],
    found: &[Found; BURST],
    classes: &mut [u64; BURST],
) -> Lanes {
    let (mut left, mut unfinished) = (Lanes::NONE, Lanes::NONE);
    for (index, ((frame, found), class)) in frames.iter_mut().zip(found).zip(classes).enumerate() {
        if let Some(vni) = underlay.vni_if_up(found.vni())
            && let Some(member) = underlay.member(vni, found.column())
        {
            *class = vni.class(member).wide().0[0];
            if vni.clamp_mtu != 0 {
                std::hint::cold_path();
                unfinished.insert(index);
            }
            frame.trim_front(found.start());
            if frame.octets() < MIN_FRAME_LEN {
                std::hint::cold_path();
                unfinished.insert(index);
            }
        } else {
            std::hint::cold_path();
            left.insert(index);
        }
    }
    // A call would take registers from the loop above.
    while let Some(index) = unfinished.pop()
        && let Some(frame) = frames.get_mut(index)
    {
        finish(frame, underlay.vni(found[index].vni()).map_or(0, |vni| vni.clamp_mtu));
    }
    left
}

/// A frame that is not the common one in a tunnel: mostly one of a trunk on the same interface.
#[inline(never)]
fn other<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
    to: (&mut Egress<F>, &Ingress),
) {
    let bytes = frame.bytes();
    if !frame.is_contiguous() {
        special(image, interface, frame, scratch, index);
    } else if !classify_one(interface, bytes, scratch, index) {
        closely(image, interface, frame, scratch, index, to);
    }
}

/// A frame that neither short cut covers.
#[inline(never)]
fn closely<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
    (egress, ingress): (&mut Egress<F>, &Ingress),
) {
    match admit(image, interface, frame.bytes(), true) {
        Admission::Underlay { link, shape } => {
            let Some(link) = image.underlay.link(link) else {
                return scratch.put_fate(index, shape, Fate::drop(DropReason::VlanUnknown));
            };
            let mut shape = shape.for_port(link.slot);
            let mut received = receive(image, link, frame.bytes(), shape.pop());
            if received == Received::Fragment {
                let origin = ingress.origin(shape);
                received = egress.reassemble((image, link), frame, shape.pop(), origin);
                shape = shape.with_octets(frame.octets());
            }
            match received {
                Received::Fragment => {
                    let dropped = Fate::drop(DropReason::TunnelFragment);
                    scratch.put_fate(index, shape, link.kernel.map_or(dropped, Fate::send));
                }
                Received::Tunnelled(tunnelled) => {
                    unwrap(image, frame, &tunnelled, scratch, index);
                }
                Received::Kernel(kernel, copied) => {
                    if let Some(reason) = copied {
                        let event = ProtocolEvent::Copied(reason);
                        let from = (ingress.interface, ingress.now);
                        let copy = (frame.bytes(), shape.pop());
                        if !egress.protocol.packet(event, link.id, copy, from) {
                            egress.counters.lost().snoops += 1;
                        }
                    }
                    scratch.put_fate(index, shape, Fate::send(kernel));
                }
                Received::Consumed(reason) => {
                    scratch.put_leaving(index, shape, Leaving::Packet(reason, link.id));
                }
                Received::Dropped(reason) => scratch.put_fate(index, shape, Fate::drop(reason)),
            }
        }
        Admission::FromKernel { link, shape } => {
            let Some(link) = image.underlay.link(link) else {
                return scratch.put_fate(index, shape, Fate::drop(DropReason::VlanUnknown));
            };
            // The tag of the link has no priority.
            scratch.put_fate(index, shape.without_priority(), Fate::send(link.way_out));
        }
        _ => special(image, interface, frame, scratch, index),
    }
}

/// Gives a packet to the protocol that it is for.
pub(super) fn consume<I: Io>(
    egress: &mut Egress<I::Frame>,
    io: &mut I,
    frame: I::Frame,
    (reason, link, shape): (PuntReason, UnderlayId, Shape),
    origin: Origin,
) {
    let event = ProtocolEvent::Consumed(reason);
    let from = (origin.interface, origin.now);
    // Reassembly has its copy already.
    if reason == PuntReason::Fragment
        || egress.protocol.packet(event, link, (frame.bytes(), shape.pop()), from)
    {
        egress.counters.consumed(origin.port, reason);
        egress.discard(io, frame);
    } else {
        egress.drop(io, frame, DropReason::PuntFull, origin);
    }
}

/// Takes a frame out of its tunnel.
fn unwrap<F: Frame>(
    image: &Image,
    frame: &mut F,
    tunnelled: &Tunnelled,
    scratch: &mut Scratch,
    index: usize,
) {
    let octets = frame.octets();
    let inner = frame.bytes().get(tunnelled.start..tunnelled.end).unwrap_or_default();
    match admit_inner(image, tunnelled, inner, octets) {
        Ok(mut parsed) => {
            open(frame, tunnelled, parsed.shape.pop());
            parsed.shape = parsed.shape.popped();
            scratch.put(index, parsed);
        }
        Err(reason) => {
            let port =
                image.underlay.sources.get(usize::from(tunnelled.peer)).map(|peer| peer.slot);
            let shape = Shape::of_port(octets, 0, 0, port.unwrap_or_default());
            scratch.put_fate(index, shape, Fate::drop(reason));
        }
    }
}

/// Leaves of a frame what is in its tunnel, without `pop` octets of a priority tag.
pub(crate) fn open<F: Frame>(frame: &mut F, tunnelled: &Tunnelled, pop: usize) {
    frame.truncate(tunnelled.end);
    frame.trim_front(tunnelled.start);
    if tunnelled.ecn != 0 {
        inherit_ecn(frame.bytes_mut(), tunnelled.ecn);
    }
    if pop == TAG_LEN {
        frame.bytes_mut().copy_within(..ADDRESSES_LEN, TAG_LEN);
        frame.trim_front(TAG_LEN);
    }
    finish(frame, tunnelled.vni.clamp_mtu);
}

/// What is done to every frame that came in a tunnel.
#[inline(never)]
fn finish<F: Frame>(frame: &mut F, clamp_mtu: u16) {
    if frame.octets() < MIN_FRAME_LEN {
        // A buffer that held the outer headers, too, has room.
        frame.pad_to(MIN_FRAME_LEN);
    }
    if clamp_mtu != 0 {
        clamp_mss(frame.bytes_mut(), clamp_mtu);
    }
}
