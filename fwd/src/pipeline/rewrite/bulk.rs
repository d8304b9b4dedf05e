//! Stage 5 in bulk: retags or encapsulates known unicast frames in place, so that a burst for one device can be queued
//! as a whole.
//!
//! Each common tag change has its own loop over the burst, with constant offsets. Most bursts need only one.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each change")]

use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, TAG_LEN};
use wire::tunnel::Mark;

use super::retag;
use crate::counters::{PortSlot, TxMeta};
use crate::frame::Frame;
use crate::image::{BridgePortImage, Image, LagImage, Push};
use crate::pipeline::egress::{len_u16, retag_burst};
use crate::pipeline::encap::{Flow, encap_burst};
use crate::pipeline::lanes::{Lanes, for_lanes};
use crate::pipeline::scratch::Scratch;

/// Rewrites the `waiting` frames for their bridge ports in `scratch`, stores their egress interfaces, and returns the
/// rewritten frames. The others need the slow path, and are unchanged apart from padding.
#[inline(always)]
pub(in crate::pipeline) fn rewrite_burst<F: Frame>(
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
            ready = ready | encap_burst(image, frames, scratch, lanes, first, offloads);
            continue;
        }
        let mut lag_mtu = 0;
        if let Some(lag) = image.lag(&to) {
            // Leave frames that another host flooded to the slow path: on an MLAG, a different host may be responsible
            // for sending them.
            let flag = u64::from(Mark::NONE.flooded().0);
            lanes = lanes & Lanes::select(count, |index| scratch.class(index).mark() & flag == 0);
            lanes = match pop {
                0 => select_lag_members::<F, 0>(lag, frames, scratch, lanes),
                4 => select_lag_members::<F, 4>(lag, frames, scratch, lanes),
                _ => continue,
            };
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
pub(in crate::pipeline) fn rewrite_burst_for_lag<F: Frame>(
    (lag, to): (&LagImage, &BridgePortImage),
    frames: &mut [F],
    scratch: &mut Scratch,
    longest: usize,
) -> Lanes {
    let all = Lanes::all(frames.len());
    if longest > usize::from(lag.mtu) + HEADER_LEN || scratch.class(0).entry().mark.is_flooded() {
        return Lanes::NONE;
    }
    let placed = match scratch.rx_metas[0].pop() {
        0 => select_lag_members::<F, 0>(lag, frames, scratch, all),
        4 => select_lag_members::<F, 4>(lag, frames, scratch, all),
        _ => return Lanes::NONE,
    };
    if placed != all {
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
                let is_done = retag(frame, (POP, 0), 0, Push::NONE);
                scratch.tx_metas[index] = TxMeta::new(to.counters(), len_u16(frame));
                return is_done;
            }
            if POP == 0 && !frame.prepend(TAG_LEN) {
                return false;
            }
            scratch.tx_metas[index] = TxMeta::new(to.counters(), len_u16(frame));
            if let Some(head) = frame.bytes_mut().first_chunk_mut::<{ ADDRESSES_LEN + TAG_LEN }>() {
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

/// Stores the egress LAG member of each frame, and returns the frames that have one.
#[inline(never)]
fn select_lag_members<F: Frame, const POP: usize>(
    lag: &LagImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> Lanes {
    let state = &*lag.state;
    let mut choose = |index: usize, hash| {
        state.select_member(hash).map(|egress_if| scratch.egress_ifs[index] = egress_if).is_some()
    };
    if lag.has_several_members {
        with_flows::<F, POP>(frames, lanes, |index, _, hash| choose(index, hash))
    } else {
        lanes.retain(|index| choose(index, 0))
    }
}

/// Calls `step` with each frame's flow hash, and returns the frames for which it succeeds. IPv4 has its own loop, which
/// makes no calls and so keeps its constants in registers.
#[inline(always)]
pub(in crate::pipeline) fn with_flows<F: Frame, const POP: usize>(
    frames: &mut [F],
    lanes: Lanes,
    mut step: impl FnMut(usize, &F, u16) -> bool,
) -> Lanes {
    let done = lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            Flow::of_ipv4(frame.bytes(), POP).is_some_and(|flow| step(index, frame, flow.hash))
        },
    );
    done | (lanes - done).retain(|index| {
        frames.get(index).is_some_and(|frame| step(index, frame, Flow::of(frame.bytes(), POP).hash))
    })
}
