//! Stage 5 in bulk: encapsulation of known unicast frames, for any mix of peers, paths and tunnel settings.
//!
//! Each step is a loop of its own, since one loop for everything would run out of registers: hash the flows, find the
//! routes, write the headers, clamp the MSS, and compute UDP checksums. The header loop is compiled for each format, so
//! that offsets are constants, and runs once for each format that the burst needs.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use bridge_model::types::InterfaceId;
use wire::ethernet::MIN_FRAME_LEN;

use super::flow::hash_flows;
use super::headers::{Route, clamp_inner_mss, pad};
use super::udp_checksum;
use crate::checksum::sum_and_prefetch;
use crate::counters::{PortSlot, TxMeta};
use crate::frame::{BURST, Frame, TaggedBytes};
use crate::image::{BridgePortImage, Format, Image, PathImage, PeerImage};
use crate::isa::{CacheLines, prefetch_header_room};
use crate::mac::Kernel;
use crate::pipeline::lanes::{Lanes, all_equal, fill, for_lanes};
use crate::pipeline::payloads;
use crate::pipeline::scratch::Scratch;

/// The path and [next hop](Route::next_hop) of each frame.
type Paths<'p> = [(&'p PathImage, u64); BURST];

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
    hash_flows(
        kernel,
        frames,
        scratch,
        lanes,
        #[inline(always)]
        |scratch, index, TaggedBytes { bytes, pop }| {
            scratch.lens[index] = bytes.len().wrapping_sub(pop) as u64;
            prefetch_header_room(bytes);
        },
    );
    let short = Lanes::select(frames.len(), |index| scratch.lens[index] < MIN_FRAME_LEN as u64);
    if lanes & short != Lanes::NONE {
        pad_each(frames, scratch, lanes & short);
    }
    let (peers, count) = (&*image.peers, frames.len());
    let first = lanes.indices().find_map(|index| find_route(peers, scratch, index));
    let Some((peer, route)) = first else { return Lanes::NONE };
    let mut paths = [(route.path, route.next_hop); BURST];
    let is_one_peer =
        lanes == Lanes::all(count) && all_equal(&scratch.egress_ifs, count, |id| id.0);
    let mut waiting = if is_one_peer && peer.has_one_route() {
        fill(&mut scratch.egress_ifs, count, route.interface);
        fill(&mut scratch.needs_checksum, count, route.path.udp_checksum);
        lanes
    } else {
        find_routes(peers, scratch, &mut paths, lanes, count)
    };
    let mut ready = Lanes::NONE;
    while let Some(first) = waiting.first() {
        let format = paths[first].0.format;
        let done = kernel.outlined(
            #[inline(always)]
            || {
                format.specialise(
                    #[inline(always)]
                    |format| encap_as(format, &paths, frames, scratch, waiting),
                )
            },
        );
        store_tx_metas(scratch, format, done, count);
        if scratch.bridge_port(first).image().push.clamps() {
            clamp_each(image, format, frames, scratch, done);
        }
        if scratch.needs_checksum.iter().fold(false, |any, needs| any | needs) {
            let unsummed = done & Lanes::select(count, |index| scratch.needs_checksum[index]);
            checksum_each(kernel, format, frames, scratch, unsummed, offloads);
        }
        ready = ready | done;
        waiting = (waiting - done).retain(|index| paths[index].0.format != format);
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

/// Returns the peer and route of the frame at `index`, whatever its length.
#[inline(always)]
fn find_route<'p>(
    peers: &'p [PeerImage],
    scratch: &Scratch,
    index: usize,
) -> Option<(&'p PeerImage, Route<'p>)> {
    let peer = peers.get(BridgePortImage::peer_index(scratch.egress_ifs[index]))?;
    Some((peer, Route::find(peer, scratch.flows[index], 0).ok()?))
}

/// Stores the route of each frame, and returns the frames that have one. The loop is short, so that the cache misses of
/// many peers overlap.
#[inline(never)]
fn find_routes<'p>(
    peers: &'p [PeerImage],
    scratch: &mut Scratch,
    paths: &mut Paths<'p>,
    lanes: Lanes,
    count: usize,
) -> Lanes {
    lanes.retain_with(
        &mut paths[..count.min(BURST)],
        #[inline(always)]
        |index, path| {
            let Some((_, route)) = find_route(peers, scratch, index) else { return false };
            *path = (route.path, route.next_hop);
            scratch.egress_ifs[index] = route.interface;
            scratch.needs_checksum[index] = route.path.udp_checksum;
            true
        },
    )
}

/// Encapsulates the frames that fit a path with this format, and returns them.
#[inline(always)]
fn encap_as<F: Frame>(
    format: Format,
    paths: &Paths<'_>,
    frames: &mut [F],
    scratch: &Scratch,
    lanes: Lanes,
) -> Lanes {
    let Some(first) = lanes.first() else { return Lanes::NONE };
    let pop = scratch.rx_metas[first].pop();
    lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let ((path, next_hop), len) = (paths[index], inner_len(scratch, index));
            if path.format != format || len > usize::from(path.max_frame) {
                return false;
            }
            let (interface, flow) = (scratch.egress_ifs[index], scratch.flows[index]);
            Route { path, interface, next_hop, flow }.push_headers(
                format,
                frame,
                pop,
                len,
                #[inline(always)]
                || {
                    let (_, vni) = scratch.bridge_port(index).image().as_tunnel();
                    (vni, scratch.class(index).entry().mark)
                },
            )
        },
    )
}

/// Stores the TX metadata of encapsulated frames, in vector code if they are the whole burst.
#[inline(always)]
fn store_tx_metas(scratch: &mut Scratch, format: Format, lanes: Lanes, count: usize) {
    let header_len = format.header_len() as u64;
    let mut store = |index: usize| {
        let len = (scratch.lens[index].wrapping_add(header_len) & 0xffff) as u16;
        scratch.tx_metas[index] = TxMeta::new(scratch.bridge_port(index).tunnel_counters(), len);
    };
    if lanes == Lanes::all(count) {
        for_lanes(count, &mut store);
    } else {
        lanes.indices().for_each(store);
    }
}

/// Computes or offloads the UDP checksums of encapsulated frames.
#[inline(always)]
fn checksum_each<K: Kernel, F: Frame>(
    kernel: K,
    format: Format,
    frames: &mut [F],
    scratch: &Scratch,
    lanes: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool,
) {
    if lanes == Lanes::NONE {
        return;
    }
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
    payloads::retain(
        kernel,
        frames,
        &scratch.lens,
        lanes,
        |_| true,
        #[inline(always)]
        move |frame, later| {
            compute_checksum(kernel, frame, format, later);
            true
        },
    );
}

/// Computes one UDP checksum. Written inside the caller's closure, it would recompute the offsets for every frame.
#[inline(always)]
fn compute_checksum<K: Kernel, F: Frame>(
    kernel: K,
    frame: &mut F,
    format: Format,
    later: Option<CacheLines>,
) {
    udp_checksum::compute(
        frame,
        format,
        #[inline(always)]
        |bytes| sum_and_prefetch(kernel, bytes, later),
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
