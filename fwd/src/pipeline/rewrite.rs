//! Taking tags off and putting tags on.

use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MAX_TAGS, MIN_FRAME_LEN, TAG_LEN};

use crate::frame::Frame;
use crate::image::{MemberImage, Push};

/// Whether the frame, with `pop` octets of tags taken off and the member's put on, is within the
/// egress MTU.
#[inline]
pub(crate) fn fits<F: Frame>(frame: &F, pop: usize, to: &MemberImage) -> bool {
    let change = (pop, to.push.count());
    fits_plainly(frame, change, to)
        || fits_without_tags(frame.bytes(), pop, after(frame, change), to)
}

/// The same for a segment that has no buffer of its own.
pub(super) fn bytes_fit(frame: &[u8], pop: usize, to: &MemberImage) -> bool {
    fits_without_tags(frame, pop, frame.len() + to.push.count() * TAG_LEN - pop, to)
}

/// The same for a frame that fits even if its tags count. Never of a tunnel, whose MTU is 0.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(super) fn fits_plainly<F: Frame>(frame: &F, change: (usize, usize), to: &MemberImage) -> bool {
    after(frame, change) <= to.mtu() + HEADER_LEN
}

/// Octets of the frame with `pop` octets of tags taken off and `tags` put on.
#[inline(always)]
#[expect(clippy::inline_always, reason = "a few instructions")]
fn after<F: Frame>(frame: &F, (pop, tags): (usize, usize)) -> usize {
    frame.octets() + tags * TAG_LEN - pop
}

#[inline(never)]
fn fits_without_tags(frame: &[u8], pop: usize, after: usize, to: &MemberImage) -> bool {
    // Of the tags that came in two count, those taken off among them.
    let kept = (ADDRESSES_LEN + pop..ADDRESSES_LEN + MAX_TAGS * TAG_LEN)
        .step_by(TAG_LEN)
        .take_while(|at| matches!(frame.get(*at..at + 2), Some([0x81, 0x00] | [0x88, 0xa8])))
        .count();
    let longest = |pushed: usize| to.mtu() + HEADER_LEN + (pushed + kept).min(MAX_TAGS) * TAG_LEN;
    if after <= longest(to.push.count()) {
        return true;
    }
    // A native VLAN was counted with more tags than it gets.
    std::hint::cold_path();
    let pushed = to.push.settled(frame, pop).count();
    frame.len() + pushed * TAG_LEN - pop <= longest(pushed)
}

/// Replaces `pop` octets of tags by those of `to`, with PCP and DEI from `tci`, and pads a frame
/// that became shorter. False if there is no headroom; the frame is then as it was.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(crate) fn rewrite<F: Frame>(frame: &mut F, pop: usize, tci: u16, to: &MemberImage) -> bool {
    retag(frame, (pop, to.push.count()), tci, to.push)
}

/// The same where the `change`, octets that go and tags that come, may be known to the compiler.
#[inline(always)]
pub(super) fn retag<F: Frame>(frame: &mut F, change: (usize, usize), tci: u16, push: Push) -> bool {
    const TAGGED: usize = ADDRESSES_LEN + TAG_LEN;
    // The buffer's header changes before the frame does, or it would be read again.
    match change {
        (0, 0) => true,
        (4, 0) => {
            let head = frame.bytes().get(..TAGGED).and_then(<[u8]>::first_chunk::<ADDRESSES_LEN>);
            let Some(&addresses) = head else { return true };
            frame.trim_front(TAG_LEN);
            if let Some(head) = frame.bytes_mut().first_chunk_mut() {
                *head = addresses;
            }
            pad(frame)
        }
        (0, 1) => {
            if !frame.prepend(TAG_LEN) {
                return false;
            }
            if let Some(head) = frame.bytes_mut().first_chunk_mut::<TAGGED>() {
                head.copy_within(TAG_LEN.., 0);
                head[ADDRESSES_LEN..].copy_from_slice(&push.outer(tci));
            }
            true
        }
        (4, 1) => {
            if let Some(head) = frame.bytes_mut().first_chunk_mut::<TAGGED>() {
                head[ADDRESSES_LEN..].copy_from_slice(&push.outer(tci));
            }
            true
        }
        (pop, _) => rewrite_any(frame, pop, tci, push),
    }
}

/// Any combination, one step after the other.
#[inline(never)]
fn rewrite_any<F: Frame>(frame: &mut F, pop: usize, tci: u16, new: Push) -> bool {
    let new = new.settled(frame.bytes(), pop);
    let push = new.count() * TAG_LEN;
    if push > pop && !frame.prepend(push - pop) {
        return false;
    }
    // Where the addresses are now.
    let from = push.saturating_sub(pop);
    // Where they have to be.
    let start = pop.saturating_sub(push);
    let bytes = frame.bytes_mut();
    if bytes.len() >= start + ADDRESSES_LEN + push {
        bytes.copy_within(from..from + ADDRESSES_LEN, start);
        let tags = &mut bytes[start + ADDRESSES_LEN..][..push];
        let pair = [new.outer(tci), new.inner(tci)];
        for (place, tag) in tags.chunks_exact_mut(TAG_LEN).zip(pair) {
            place.copy_from_slice(&tag);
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
    frame.octets() >= MIN_FRAME_LEN || pad_short(frame)
}

/// A driver that gives no tailroom in a buffer that holds less than 60 octets does not exist; the
/// frame goes out short rather than not at all, as it came.
#[cold]
fn pad_short<F: Frame>(frame: &mut F) -> bool {
    frame.pad_to(MIN_FRAME_LEN);
    true
}
