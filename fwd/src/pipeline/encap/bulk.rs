//! Stage 5 in bulk: encapsulation of known unicast frames, for any mix of peers, paths and tunnel settings.
//!
//! One loop hashes the flows. A second finds each frame's route and writes its headers. It is compiled for each header
//! format, so that offsets are constants, and runs once for each format that the burst needs. MSS clamping and UDP
//! checksums follow in loops of their own, since one loop for everything would run out of registers.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use bridge_model::types::InterfaceId;
use wire::ethernet::MIN_FRAME_LEN;

use super::flow::hash_flows;
use super::headers::{Route, clamp_inner_mss, pad};
use super::udp_checksum;
use crate::checksum::{prefetch, sum};
use crate::counters::{PortSlot, TxMeta};
use crate::frame::Frame;
use crate::image::{BridgePortImage, Format, Image, PeerImage};
use crate::isa::prefetch_header_room;
use crate::mac::Kernel;
use crate::pipeline::lanes::Lanes;
use crate::pipeline::scratch::Scratch;

/// Frames up to this length, in bytes, are not prefetched for their checksum: the first cache line is present.
const SHORT_FRAME: u64 = 128;

/// Encapsulates the frames of `lanes`, which must agree in popped tags and MSS clamping. Returns those that are ready
/// to send. `offloads` is [`Egress::offloads`](super::Egress::offloads).
///
/// Until a frame is encapsulated, its egress interface in `scratch` must be that of its bridge port.
#[inline(always)]
pub(in crate::pipeline) fn encap_burst<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    hash_flows(kernel, frames, scratch, lanes, prefetch_header_room);
    let short = Lanes::select(frames.len(), |index| scratch.lens[index] < MIN_FRAME_LEN as u64);
    if lanes & short != Lanes::NONE {
        pad_each(frames, scratch, lanes & short);
    }
    let (mut ready, mut untried, mut tried_formats) = (Lanes::NONE, lanes, 0_u8);
    while let Some(index) = untried.pop() {
        let Some(route) = find_route(&image.peers, scratch, index) else { continue };
        let format = route.path.format;
        if tried_formats & 1 << format as u8 != 0 {
            continue;
        }
        tried_formats |= 1 << format as u8;
        let (peers, waiting) = (&*image.peers, lanes - ready);
        let (done, unsummed) = kernel.outlined(
            #[inline(always)]
            || {
                format.specialise(
                    #[inline(always)]
                    |format| encap_as(format, peers, frames, scratch, waiting),
                )
            },
        );
        if scratch.bridge_port(index).image().push.clamps() {
            clamp_each(image, format, frames, scratch, done);
        }
        if unsummed != Lanes::NONE {
            checksum_each(kernel, format, frames, scratch, unsummed, offloads);
        }
        (ready, untried) = (ready | done, untried - done);
    }
    ready
}

/// Pads frames that are too short without their tags.
#[inline(never)]
fn pad_each<F: Frame>(frames: &mut [F], scratch: &mut Scratch, lanes: Lanes) {
    for index in lanes.indices() {
        if let Some(frame) = frames.get_mut(index) {
            let pop = scratch.rx_metas[index].pop();
            pad(frame, pop);
            scratch.lens[index] = frame.pkt_len().wrapping_sub(pop) as u64;
        }
    }
}

/// Returns the length of the frame at `index` after popping tags.
#[inline(always)]
fn inner_len(scratch: &Scratch, index: usize) -> usize {
    usize::try_from(scratch.lens[index]).unwrap_or(usize::MAX)
}

#[inline(always)]
fn find_route<'p>(peers: &'p [PeerImage], scratch: &Scratch, index: usize) -> Option<Route<'p>> {
    let peer = peers.get(BridgePortImage::peer_index(scratch.egress_ifs[index]))?;
    Route::find(peer, scratch.flows[index], inner_len(scratch, index)).ok()
}

/// Encapsulates the frames that have a route with this format. Returns them, and those that still need a UDP checksum.
#[inline(always)]
fn encap_as<F: Frame>(
    format: Format,
    peers: &[PeerImage],
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> (Lanes, Lanes) {
    let Some(first) = lanes.first() else { return (Lanes::NONE, Lanes::NONE) };
    let pop = scratch.rx_metas[first].pop();
    let done = lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let route = find_route(peers, scratch, index);
            let Some(route) = route.filter(|route| route.path.format == format) else {
                return false;
            };
            let len = inner_len(scratch, index);
            #[expect(clippy::cast_possible_truncation, reason = "within the peer's MTU")]
            let packet_len = (len + format.header_len()) as u16;
            scratch.tx_metas[index] =
                TxMeta::new(scratch.bridge_port(index).tunnel_counters(), packet_len);
            scratch.egress_ifs[index] = route.interface;
            scratch.needs_checksum[index] = route.peer.udp_checksum;
            route.push_headers(
                format,
                frame,
                (pop, len),
                #[inline(always)]
                || {
                    let (_, vni) = scratch.bridge_port(index).image().as_tunnel();
                    (vni, scratch.class(index).entry().mark)
                },
            )
        },
    );
    if !scratch.needs_checksum.iter().fold(false, |any, needs| any | needs) {
        return (done, Lanes::NONE);
    }
    (done, done & Lanes::select(frames.len(), |index| scratch.needs_checksum[index]))
}

/// Computes or offloads the UDP checksums of encapsulated frames. A long frame is prefetched while the one before it is
/// summed.
#[inline(always)]
fn checksum_each<K: Kernel, F: Frame>(
    kernel: K,
    format: Format,
    frames: &mut [F],
    scratch: &Scratch,
    lanes: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool,
) {
    let lanes = kernel.outlined(
        #[inline(always)]
        || {
            lanes.retain_with(
                frames,
                #[inline(always)]
                |index, frame| {
                    let is_offloaded =
                        offloads(scratch.tx_metas[index].port(), scratch.egress_ifs[index]);
                    if is_offloaded {
                        udp_checksum::offload(frame, format);
                    }
                    !is_offloaded
                },
            )
        },
    );
    let mut long = lanes & Lanes::select(frames.len(), |index| scratch.lens[index] > SHORT_FRAME);
    let short = lanes - long;
    kernel.outlined(
        #[inline(always)]
        move || {
            short.retain_with(
                frames,
                #[inline(always)]
                |_, frame| {
                    compute_checksum(kernel, frame, format);
                    true
                },
            );
            while let Some(index) = long.pop() {
                if let Some(next) = long.first().and_then(|next| frames.get(next)) {
                    prefetch(next.bytes().get(format.header_len()..).unwrap_or_default());
                }
                if let Some(frame) = frames.get_mut(index) {
                    compute_checksum(kernel, frame, format);
                }
            }
        },
    );
}

#[inline(always)]
fn compute_checksum<K: Kernel, F: Frame>(kernel: K, frame: &mut F, format: Format) {
    udp_checksum::compute(
        frame,
        format,
        #[inline(always)]
        |bytes| sum(kernel, bytes),
    );
}

/// Clamps the TCP MSS of encapsulated frames.
#[inline(never)]
fn clamp_each<F: Frame>(
    image: &Image,
    format: Format,
    frames: &mut [F],
    scratch: &Scratch,
    lanes: Lanes,
) {
    for index in lanes.indices() {
        if let Some(frame) = frames.get_mut(index) {
            let fid = scratch.class(index).entry().word.fid();
            clamp_inner_mss(frame, format, image.fid(fid).clamp_mtu);
        }
    }
}
