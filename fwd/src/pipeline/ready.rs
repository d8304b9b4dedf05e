//! Stage 5 for frames that have one known place to go to and fit: they are rewritten or wrapped where they lie,
//! so that a burst which leaves by one device can go there as a whole.
//!
//! Each common change has a loop of its own over the burst, in which offsets are constants. Mostly one is needed.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each change")]

use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, TAG_LEN};
use wire::tunnel::Mark;

use super::egress::{octets, retag_alike};
use super::encap::Flow;
use super::lanes::{Lanes, for_lanes};
use super::rewrite::retag;
use super::scratch::Scratch;
use super::wrap::wrap_all;
use crate::counters::{Note, PortSlot};
use crate::frame::Frame;
use crate::image::{Image, LagImage, MemberImage, Push};

/// Makes frames ready, of those that are `waiting` with their members in `scratch`, notes by which device each leaves,
/// and returns them. The others need a closer look, and are as they were, or padded.
#[inline(always)]
pub(super) fn make_ready<F: Frame>(
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    mut waiting: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    let (count, mut ready) = (frames.len(), Lanes::NONE);
    for_lanes(count, |index| scratch.exits[index] = scratch.member(index).image().interface());
    while let Some(first) = waiting.first() {
        let change = |index| scratch.member(index).kind() | scratch.shapes[index].pop() as u64;
        let wanted = change(first);
        let mut lanes = waiting & Lanes::select(count, |index| change(index) == wanted);
        waiting = waiting - lanes;
        let (to, pop) = (scratch.member(first).image(), scratch.shapes[first].pop());
        if to.push.count() == Push::TUNNEL {
            ready = ready | wrap_all(image, frames, scratch, lanes, first, offloads);
            continue;
        }
        let mut lag_mtu = 0;
        if let Some(lag) = image.lag(&to) {
            // What another host has flooded may be for a third one to send.
            let flag = u64::from(Mark::NONE.flooded().0);
            lanes = lanes & Lanes::select(count, |index| scratch.class(index).mark() & flag == 0);
            lanes = match pop {
                0 => distribute::<F, 0>(lag, frames, scratch, lanes),
                4 => distribute::<F, 4>(lag, frames, scratch, lanes),
                _ => continue,
            };
            lag_mtu = usize::from(lag.mtu);
        }
        if to.push.count() == 1 {
            for_lanes(
                count,
                #[inline(always)]
                |index| {
                    scratch.tags[index] = scratch.member(index).tag(scratch.shapes[index].tci());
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

/// The same for frames that came in by one place, have as many tags to take off, and all go `to` one member behind an
/// aggregation. None is made ready unless all have a link to leave by and the `longest` fits it.
#[inline(always)]
pub(super) fn distribute_all<F: Frame>(
    (lag, to): (&LagImage, &MemberImage),
    frames: &mut [F],
    scratch: &mut Scratch,
    longest: usize,
) -> Lanes {
    let all = Lanes::all(frames.len());
    if longest > usize::from(lag.mtu) + HEADER_LEN || scratch.class(0).entry().mark.is_flooded() {
        return Lanes::NONE;
    }
    let placed = match scratch.shapes[0].pop() {
        0 => distribute::<F, 0>(lag, frames, scratch, all),
        4 => distribute::<F, 4>(lag, frames, scratch, all),
        _ => return Lanes::NONE,
    };
    if placed != all {
        return Lanes::NONE;
    }
    all - retag_alike(frames, &scratch.shapes, *to, &mut scratch.notes)
}

/// Replaces `POP` octets of tags by `PUSH` tags. Behind an aggregation the MTU is `lag_mtu`, and that of members 0;
/// elsewhere `lag_mtu` is 0.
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
            let (to, before) = (scratch.member(index).image(), frame.octets());
            if before > to.mtu() + beyond_mtu {
                return false;
            }
            if PUSH == 0 {
                let is_done = retag(frame, (POP, 0), 0, Push::NONE);
                scratch.notes[index] = Note::new(to.counters(), octets(frame));
                return is_done;
            }
            if POP == 0 && !frame.prepend(TAG_LEN) {
                return false;
            }
            scratch.notes[index] = Note::new(to.counters(), octets(frame));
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

/// Notes the members of an aggregation that frames leave by, and returns the frames that have one.
#[inline(never)]
fn distribute<F: Frame, const POP: usize>(
    lag: &LagImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> Lanes {
    let cell = &*lag.cell;
    let mut choose =
        |index: usize, hash| cell.member(hash).map(|exit| scratch.exits[index] = exit).is_some();
    if lag.has_choice {
        with_flows::<F, POP>(frames, lanes, |index, _, hash| choose(index, hash))
    } else {
        lanes.retain(|index| choose(index, 0))
    }
}

/// Returns the frames for which `step` succeeds with the hash of their flow. IPv4 has a loop to itself, which calls
/// nothing and so keeps its constants in registers.
#[inline(always)]
pub(super) fn with_flows<F: Frame, const POP: usize>(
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
