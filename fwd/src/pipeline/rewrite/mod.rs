//! Stage 5 towards a local port: VLAN tag pop and push, and the egress MTU check.

mod bulk;

use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MAX_TAGS, MIN_FRAME_LEN, TAG_LEN};

use crate::frame::Frame;
use crate::image::{BridgePortImage, Push};
use crate::isa::prefetch_to_write;

pub(super) use bulk::{rewrite_burst, rewrite_burst_for_lag};

/// How the tags of a frame change on its way to a port.
#[derive(Clone, Copy, Debug)]
pub(super) struct TagChange {
    /// Bytes of tags to pop.
    pub(super) pop: usize,
    /// Number of tags to push.
    pub(super) tags: usize,
}

/// Whether the frame fits the egress MTU after popping `pop` bytes of tags and pushing those of `to`.
#[inline]
pub(crate) fn fits<F: Frame>(frame: &F, pop: usize, to: &BridgePortImage) -> bool {
    let change = TagChange { pop, tags: to.push.count() };
    fits_with_tags(frame, change, to)
        || fits_without_tags(frame.bytes(), pop, len_after(frame, change), to)
}

/// Like [`fits`], for a TCP segment that has no buffer of its own.
pub(super) fn bytes_fit(frame: &[u8], pop: usize, to: &BridgePortImage) -> bool {
    fits_without_tags(frame, pop, frame.len() + to.push.count() * TAG_LEN - pop, to)
}

/// Fast check: whether the frame fits even with its tags counted against the MTU. Never true for a tunnel, whose MTU
/// is 0.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(super) fn fits_with_tags<F: Frame>(frame: &F, change: TagChange, to: &BridgePortImage) -> bool {
    len_after(frame, change) <= to.mtu() + HEADER_LEN
}

/// Returns the frame's length after popping `pop` bytes and pushing `tags` tags.
#[inline(always)]
#[expect(clippy::inline_always, reason = "a few instructions")]
fn len_after<F: Frame>(frame: &F, TagChange { pop, tags }: TagChange) -> usize {
    frame.pkt_len() + tags * TAG_LEN - pop
}

#[inline(never)]
fn fits_without_tags(frame: &[u8], pop: usize, after: usize, to: &BridgePortImage) -> bool {
    // At most two ingress tags are exempt from the MTU, including the popped ones.
    let kept = (ADDRESSES_LEN + pop..ADDRESSES_LEN + MAX_TAGS * TAG_LEN)
        .step_by(TAG_LEN)
        .take_while(|at| matches!(frame.get(*at..at + 2), Some([0x81, 0x00] | [0x88, 0xa8])))
        .count();
    let longest = |pushed: usize| to.mtu() + HEADER_LEN + (pushed + kept).min(MAX_TAGS) * TAG_LEN;
    if after <= longest(to.push.count()) {
        return true;
    }
    // A native VLAN was counted as two tags above, so recheck with its real tag count.
    std::hint::cold_path();
    let pushed = to.push.resolve_native(frame, pop).count();
    frame.len() + pushed * TAG_LEN - pop <= longest(pushed)
}

/// Replaces `pop` bytes of tags with those of `to`, taking PCP and DEI from `tci`, and pads a frame that became too
/// short. Returns false and changes nothing if there is no headroom.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(crate) fn rewrite<F: Frame>(frame: &mut F, pop: usize, tci: u16, to: &BridgePortImage) -> bool {
    retag(frame, TagChange { pop, tags: to.push.count() }, tci, to.push)
}

/// Like [`rewrite`], with a `change` that may be a compile-time constant.
#[inline(always)]
pub(super) fn retag<F: Frame>(frame: &mut F, change: TagChange, tci: u16, push: Push) -> bool {
    const TAGGED: usize = ADDRESSES_LEN + TAG_LEN;
    // In each arm, adjust the buffer's bounds before writing the frame's bytes, or the compiler would reload the
    // buffer's metadata.
    match change {
        TagChange { pop: 0, tags: 0 } => true,
        TagChange { pop: 4, tags: 0 } => {
            let head = frame.bytes().get(..TAGGED).and_then(<[u8]>::first_chunk::<ADDRESSES_LEN>);
            let Some(&addresses) = head else { return true };
            frame.trim_front(TAG_LEN);
            if let Some(head) = frame.bytes_mut().first_chunk_mut() {
                *head = addresses;
            }
            pad(frame)
        }
        TagChange { pop: 0, tags: 1 } => {
            if !frame.prepend(TAG_LEN) {
                return false;
            }
            if let Some(head) = frame.bytes_mut().first_chunk_mut::<TAGGED>() {
                prefetch_to_write(head);
                head.copy_within(TAG_LEN.., 0);
                head[ADDRESSES_LEN..].copy_from_slice(&push.outer(tci));
            }
            true
        }
        TagChange { pop: 4, tags: 1 } => {
            if let Some(head) = frame.bytes_mut().first_chunk_mut::<TAGGED>() {
                head[ADDRESSES_LEN..].copy_from_slice(&push.outer(tci));
            }
            true
        }
        TagChange { pop, .. } => rewrite_any(frame, pop, tci, push),
    }
}

/// The slow path for any combination of popped and pushed tags.
#[inline(never)]
fn rewrite_any<F: Frame>(frame: &mut F, pop: usize, tci: u16, new: Push) -> bool {
    let new = new.resolve_native(frame.bytes(), pop);
    let push = new.count() * TAG_LEN;
    if push > pop && !frame.prepend(push - pop) {
        return false;
    }
    // The current offset of the MAC addresses.
    let from = push.saturating_sub(pop);
    // The new offset of the MAC addresses.
    let start = pop.saturating_sub(push);
    let bytes = frame.bytes_mut();
    if bytes.len() >= start + ADDRESSES_LEN + push {
        bytes.copy_within(from..from + ADDRESSES_LEN, start);
        let tags = &mut bytes[start + ADDRESSES_LEN..][..push];
        let pair = [new.outer(tci), new.inner(tci)];
        for (slot, tag) in tags.as_chunks_mut::<TAG_LEN>().0.iter_mut().zip(pair) {
            *slot = tag;
        }
    }
    if start > 0 {
        frame.trim_front(start);
    }
    pop <= push || pad(frame)
}

#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
fn pad<F: Frame>(frame: &mut F) -> bool {
    frame.pkt_len() >= MIN_FRAME_LEN || pad_short(frame)
}

/// Pads a frame to 60 bytes. Every driver leaves enough tailroom; if padding fails anyway, the frame is sent short
/// rather than dropped.
#[cold]
fn pad_short<F: Frame>(frame: &mut F) -> bool {
    frame.pad_to(MIN_FRAME_LEN);
    true
}
