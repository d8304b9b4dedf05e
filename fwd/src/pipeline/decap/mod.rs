//! Stage 1 on an underlay interface: decapsulates tunnel packets in place. The inner frames keep their positions in the
//! burst, and later stages treat them like any other frame.

mod bulk;
mod outer;
mod reassembly;
mod slow_path;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ReservedAction;
use bridge_model::types::UnderlayId;
use wire::ethernet::{ADDRESSES_LEN, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::inherit_ecn;

use super::egress::{Egress, Ingress, Origin};
use super::encap::clamp_mss;
use super::lanes::Lanes;
use super::parse::{Admission, Control, RxMeta, admit, admit_slow, classify_one, count_received};
use super::pseudowire::check_gate;
use super::scratch::{Action, Punted, Scratch};
use crate::events::ProtocolEvent;
use crate::frame::{Frame, Io, TaggedBytes};
use crate::image::{ClassEntry, Image, InterfaceImage};
use crate::mac::Kernel;

pub(super) use reassembly::Reassembly;
pub(crate) use reassembly::{begins_packet, reassembled, tunnel_fragment};
pub(crate) use slow_path::{Received, Tunnelled, admit_inner, receive};

/// Classifies each frame and counts it for its port. Returns the class if all frames share one.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(super) fn classify<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    interface: &InterfaceImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    egress: &mut Egress<F>,
    ingress: &Ingress,
) -> Option<ClassEntry> {
    let done = bulk::decap_burst(kernel, image, ingress.interface, interface, frames, scratch);
    let mut waiting = Lanes::all(frames.len()) - done;
    while let Some(index) = waiting.pop()
        && let Some(frame) = frames.get_mut(index)
    {
        classify_other(image, interface, frame, scratch, index, egress, ingress);
    }
    count_received(interface, &scratch.rx_metas, frames.len(), &mut egress.counters);
    scratch.common_class(frames.len())
}

/// Classifies a frame that the tunnel fast path skipped, usually one from a trunk on the same interface.
#[inline(never)]
fn classify_other<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
    egress: &mut Egress<F>,
    ingress: &Ingress,
) {
    let bytes = frame.bytes();
    if !frame.is_contiguous() {
        admit_slow(image, interface, frame, scratch, index);
    } else if !classify_one(interface, bytes, scratch, index) {
        classify_slow(image, interface, frame, scratch, index, egress, ingress);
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
    egress: &mut Egress<F>,
    ingress: &Ingress,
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
                received = egress.reassemble(image, link, frame, rx_meta.pop(), origin);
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
                        let Ingress { interface: from, now, .. } = *ingress;
                        let copy = TaggedBytes::of(frame, rx_meta.pop());
                        if !egress.protocol.send_packet(event, link.id, copy, from, now) {
                            egress.counters.lost().snoops += 1;
                        }
                    } else if slow_path::resembles_tunnel(frame.bytes())
                        && let Some(tap) = image.bridge_ports.get(kernel)
                    {
                        let origin = Origin { port: tap.port(), ..ingress.origin(rx_meta) };
                        egress.sample_undropped(frame, DropReason::TunnelUnexpected, origin);
                    }
                    scratch.put_action(index, rx_meta, Action::send(kernel));
                }
                Received::Pseudowire(carried) => {
                    let inner = frame.bytes().get(carried.range()).unwrap_or_default();
                    match check_gate(image, carried.interface, inner, ingress.now) {
                        Ok(()) => scratch.put_punted(index, rx_meta, Punted::Pseudowire(carried)),
                        Err(reason) => scratch.put_action(index, rx_meta, Action::drop(reason)),
                    }
                }
                Received::Consumed(PuntReason::LoopProbe) => {
                    let action = ReservedAction::Consume(PuntReason::LoopProbe);
                    let control = Control { action, vid: 0, tagged: false };
                    scratch.put_punted(index, rx_meta, Punted::Control(control));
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
    reason: PuntReason,
    link: UnderlayId,
    rx_meta: RxMeta,
    origin: Origin,
) {
    let event = ProtocolEvent::Consumed(reason);
    let packet = TaggedBytes::of(&frame, rx_meta.pop());
    // A fragment is not sent to the protocol thread: reassembly has already copied its payload.
    if reason == PuntReason::Fragment
        || egress.protocol.send_packet(event, link, packet, origin.interface, origin.now)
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
            let rx_meta = RxMeta::with_port(len, 0, 0, tunnel_info.slot);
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
