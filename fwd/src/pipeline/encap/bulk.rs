//! Stage 5 in bulk: encapsulation of known unicast frames, for any mix of peers, paths and tunnel settings.
//!
//! One loop hashes the flows. A second finds each frame's route and writes its headers. It is compiled for each header
//! format, so that offsets are constants, and runs once for each format that the burst needs. Checksums of short
//! frames are computed there too; the payloads of longer ones are prefetched and summed in a last loop.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, MIN_FRAME_LEN};

use super::flow::hash_flows;
use super::headers::{Route, add_payload_sum, clamp_inner_mss, pad};
use crate::checksum::{prefetch, sum};
use crate::counters::{PortSlot, TxMeta};
use crate::frame::Frame;
use crate::image::{Format, Image, PeerImage};
use crate::isa::prefetch_header_room;
use crate::mac::Kernel;
use crate::pipeline::lanes::Lanes;
use crate::pipeline::scratch::Scratch;

/// The longest payload, in bytes, that is summed along with its headers. The flow hash has brought most of it into the
/// cache.
const SHORT_PAYLOAD: usize = 64;

/// Encapsulates the frames of `lanes`, which must agree in popped tags and MSS clamping. Returns those that are ready
/// to send. `offloads` is [`Egress::offloads`](super::Egress::offloads).
#[inline(always)]
pub(in crate::pipeline) fn encap_burst<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    kernel.outlined(
        #[inline(always)]
        || prepare(frames, scratch, lanes),
    );
    let (mut ready, mut untried, mut tried_formats) = (Lanes::NONE, lanes, 0_u8);
    while let Some(index) = untried.pop() {
        let Some(route) = find_route(&image.peers, scratch, index, 0) else { continue };
        let format = route.path.format;
        if tried_formats & 1 << format as u8 != 0 {
            continue;
        }
        tried_formats |= 1 << format as u8;
        let (peers, waiting) = (&*image.peers, lanes - ready);
        let done = kernel.outlined(
            #[inline(always)]
            || {
                format.specialise(
                    #[inline(always)]
                    |format| encap_as(kernel, (peers, format), frames, scratch, waiting, offloads),
                )
            },
        );
        if scratch.bridge_port(index).image().push.clamps() {
            clamp_each(image, format, frames, scratch, done);
        }
        (ready, untried) = (ready | done, untried - done);
    }
    ready
}

/// Hashes the flows, and pads the frames that are too short without their tags.
#[inline(always)]
fn prepare<F: Frame>(frames: &mut [F], scratch: &mut Scratch, lanes: Lanes) {
    let Some(first) = lanes.first() else { return };
    let (pop, lens) = (scratch.rx_metas[first].pop(), &mut scratch.lens);
    hash_flows(
        frames,
        (lanes, pop),
        &mut scratch.flows,
        #[inline(always)]
        |index, frame| {
            lens[index] = frame.pkt_len() as u64;
            prefetch_header_room(frame.bytes());
        },
    );
    if pop > 0 {
        let short = Lanes::select(frames.len(), |index| lens[index] < (pop + MIN_FRAME_LEN) as u64);
        for index in (lanes & short).indices() {
            if let Some(frame) = frames.get_mut(index) {
                pad(frame, pop);
            }
        }
    }
}

/// Returns the route of the frame at `index`, whose length after popping tags is `len`.
#[inline(always)]
fn find_route<'p>(
    peers: &'p [PeerImage],
    scratch: &Scratch,
    index: usize,
    len: usize,
) -> Option<Route<'p>> {
    let peer = peers.get(scratch.bridge_port(index).image().as_tunnel().0)?;
    Route::find(peer, scratch.flows[index], len).ok()
}

/// Encapsulates the frames that have a route with this format, and returns them.
#[inline(always)]
fn encap_as<K: Kernel, F: Frame>(
    kernel: K,
    (peers, format): (&[PeerImage], Format),
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool,
) -> Lanes {
    let Some(first) = lanes.first() else { return Lanes::NONE };
    let (pop, mut unsummed) = (scratch.rx_metas[first].pop(), Lanes::NONE);
    let done = lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let len = frame.pkt_len() - pop;
            let route = find_route(peers, scratch, index, len);
            let Some(route) = route.filter(|route| route.path.format == format) else {
                return false;
            };
            let to = scratch.bridge_port(index).image();
            #[expect(clippy::cast_possible_truncation, reason = "within the peer's MTU")]
            let packet_len = (len + format.header_len()) as u16;
            scratch.tx_metas[index] = TxMeta::new(to.counters(), packet_len);
            scratch.egress_ifs[index] = route.interface;
            route.push_headers(
                format,
                frame,
                pop,
                (to.as_tunnel().1, scratch.class(index).entry().mark),
                #[inline(always)]
                |payload| {
                    if offloads(route.peer.slot, route.interface) {
                        return None;
                    }
                    if payload.len() > SHORT_PAYLOAD {
                        unsummed.insert(index);
                        return Some(0);
                    }
                    Some(sum(kernel, payload))
                },
            )
        },
    );
    if unsummed != Lanes::NONE {
        sum_payloads(kernel, format, frames, unsummed);
    }
    done
}

/// Adds the payloads of encapsulated frames to their UDP checksums. Each is prefetched while the one before is summed.
#[inline(always)]
fn sum_payloads<K: Kernel, F: Frame>(
    kernel: K,
    format: Format,
    frames: &mut [F],
    mut lanes: Lanes,
) {
    let start = format.header_len() + ADDRESSES_LEN;
    kernel.outlined(
        #[inline(always)]
        move || {
            while let Some(index) = lanes.pop() {
                if let Some(next) = lanes.first().and_then(|next| frames.get(next)) {
                    prefetch(next.bytes().get(start + SHORT_PAYLOAD / 2..).unwrap_or_default());
                }
                let frame = frames.get_mut(index);
                let parts = frame.and_then(|frame| frame.bytes_mut().split_at_mut_checked(start));
                if let Some((head, payload)) = parts {
                    add_payload_sum(head, format, sum(kernel, payload));
                }
            }
        },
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
