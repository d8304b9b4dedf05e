//! Stage 5 in bulk: retags or encapsulates known unicast frames in place, so that a burst for one device can be queued
//! as a whole.
//!
//! Each common tag change has its own loop over the burst, with constant offsets. Most bursts need only one.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each change")]

use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, TAG_LEN};
use wire::tunnel::Mark;

use super::{TagChange, retag};
use crate::counters::{PortSlot, TxMeta};
use crate::frame::{BURST, Frame};
use crate::image::{BridgePortImage, Image, LagImage, Push};
use crate::isa::prefetch_to_write;
use crate::mac::Kernel;
use crate::pipeline::egress::{len_u16, retag_burst};
use crate::pipeline::encap::{encap_burst, hash_flows};
use crate::pipeline::lanes::{Lanes, fill, for_lanes};
use crate::pipeline::scratch::Scratch;

/// Rewrites the `waiting` frames for their bridge ports in `scratch`, stores their egress interfaces, and returns the
/// rewritten frames. The others need the slow path, and are unchanged apart from padding.
#[inline(always)]
pub(in crate::pipeline) fn rewrite_burst<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    mut waiting: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    let (count, mut ready) = (frames.len(), Lanes::NONE);
    for_lanes(count, |index| {
        scratch.egress_ifs[index] = scratch.bridge_port(index).image().interface();
    });
    while let Some(first) = waiting.first() {
        let change =
            |index| scratch.bridge_port(index).batch_key() | scratch.rx_metas[index].pop() as u64;
        let wanted = change(first);
        let mut lanes = waiting & Lanes::select(count, |index| change(index) == wanted);
        waiting = waiting - lanes;
        let (to, pop) = (scratch.bridge_port(first).image(), scratch.rx_metas[first].pop());
        if to.push.count() == Push::TUNNEL {
            ready = ready | encap_burst(kernel, image, frames, scratch, lanes, offloads);
            continue;
        }
        let mut lag_mtu = 0;
        if let Some(lag) = image.lag(&to) {
            // Leave frames that another host flooded to the slow path: on an MLAG, a different host may be responsible
            // for sending them.
            let flag = u64::from(Mark::NONE.flooded().0);
            lanes = lanes & Lanes::select(count, |index| scratch.class(index).mark() & flag == 0);
            lanes = select_lag_members(kernel, lag, frames, scratch, lanes);
            lag_mtu = usize::from(lag.mtu);
        }
        if to.push.count() == 1 {
            for_lanes(
                count,
                #[inline(always)]
                |index| {
                    scratch.tags[index] =
                        scratch.bridge_port(index).tag(scratch.rx_metas[index].tci());
                },
            );
        }
        ready = ready
            | match (pop, to.push.count()) {
                (0, 0) => retag_all::<F, 0, 0>(frames, scratch, lanes, lag_mtu),
                (0, 1) => retag_all::<F, 0, 1>(frames, scratch, lanes, lag_mtu),
                (4, 0) => retag_all::<F, 4, 0>(frames, scratch, lanes, lag_mtu),
                (4, 1) => retag_all::<F, 4, 1>(frames, scratch, lanes, lag_mtu),
                _ => Lanes::NONE,
            };
    }
    ready
}

/// Rewrites a burst with one class and tag count for the bridge port `to` on a LAG. Rewrites nothing unless every frame
/// has a LAG member and `longest` fits the MTU.
#[inline(always)]
pub(in crate::pipeline) fn rewrite_burst_for_lag<K: Kernel, F: Frame>(
    kernel: K,
    lag: &LagImage,
    to: &BridgePortImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    longest: usize,
) -> Lanes {
    let all = Lanes::all(frames.len());
    if longest > usize::from(lag.mtu) + HEADER_LEN || scratch.class(0).entry().mark.is_flooded() {
        return Lanes::NONE;
    }
    if select_lag_members(kernel, lag, frames, scratch, all) != all {
        return Lanes::NONE;
    }
    all - retag_burst(frames, &scratch.rx_metas, *to, &mut scratch.tx_metas)
}

/// Replaces `POP` bytes of tags with `PUSH` tags. On a LAG the MTU is `lag_mtu` and the bridge port's is 0; elsewhere
/// `lag_mtu` is 0.
#[inline(never)]
fn retag_all<F: Frame, const POP: usize, const PUSH: usize>(
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    lag_mtu: usize,
) -> Lanes {
    let beyond_mtu = lag_mtu + HEADER_LEN + POP;
    lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let (to, before) = (scratch.bridge_port(index).image(), frame.pkt_len());
            if before > to.mtu() + beyond_mtu {
                return false;
            }
            if PUSH == 0 {
                let is_done = retag(frame, TagChange { pop: POP, tags: 0 }, 0, Push::NONE);
                scratch.tx_metas[index] = TxMeta::new(to.counters(), len_u16(frame));
                return is_done;
            }
            if POP == 0 && !frame.prepend(TAG_LEN) {
                return false;
            }
            scratch.tx_metas[index] = TxMeta::new(to.counters(), len_u16(frame));
            if let Some(head) = frame.bytes_mut().first_chunk_mut::<{ ADDRESSES_LEN + TAG_LEN }>() {
                prefetch_to_write(head);
                head.copy_within(TAG_LEN - POP.., 0);
                head[ADDRESSES_LEN..]
                    .copy_from_slice(&scratch.tags[index].to_le_bytes()[..TAG_LEN]);
            } else {
                std::hint::cold_path();
            }
            true
        },
    )
}

/// Stores the egress LAG member of each frame, and returns the frames that have one. All must pop the same tags.
#[inline(always)]
fn select_lag_members<K: Kernel, F: Frame>(
    kernel: K,
    lag: &LagImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> Lanes {
    let (state, count) = (&*lag.state, frames.len().min(BURST));
    if !lag.has_several_members {
        // The usual MLAG has one member on each host.
        let Some(member) = state.select_member(0) else { return Lanes::NONE };
        if lanes == Lanes::all(count) {
            fill(&mut scratch.egress_ifs, count, member);
        } else {
            lanes.indices().for_each(|index| scratch.egress_ifs[index] = member);
        }
        return lanes;
    }
    let none = InterfaceId(u16::MAX);
    hash_flows(
        kernel,
        frames,
        scratch,
        lanes,
        #[inline(always)]
        move |scratch, index, _| {
            let member = state.select_member(scratch.flows[index].hash());
            scratch.egress_ifs[index] = member.unwrap_or(none);
        },
    );
    lanes - Lanes::select(count, |index| scratch.egress_ifs[index] == none)
}
