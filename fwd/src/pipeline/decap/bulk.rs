//! The fast path of decapsulation, for every tunnel format and any mix of peers.
//!
//! Each step is a loop over the burst that keeps the frames which pass it. No frame changes before the last step, so
//! the [slow path](super::slow_path) finds the others as they arrived, and decides why to drop them.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use wire::ethernet::MIN_FRAME_LEN;

use super::outer::Outer;
use super::pad_and_clamp;
use crate::checksum;
use crate::frame::Frame;
use crate::image::{ClassEntry, Image, LinkImage, NO_TPID, UnderlayImage};
use crate::mac::Kernel;
use crate::pipeline::lanes::Lanes;
use crate::pipeline::parse::{Head, RxMeta, Selector};
use crate::pipeline::scratch::Scratch;

/// The start of a frame that the driver or the header checks have already brought into the cache.
const CACHED_LEN: usize = 128;

/// Decapsulates and classifies the `waiting` frames that are ordinary tunnel packets of `link`, and returns the others.
#[inline(always)]
pub(super) fn decap_burst<K: Kernel, F: Frame>(
    kernel: K,
    (image, link): (&Image, &LinkImage),
    frames: &mut [F],
    scratch: &mut Scratch,
    waiting: Lanes,
) -> Lanes {
    let mut burst = Decap { kernel, image, frames, scratch, waiting };
    burst.run(Outer::<false, false>::on(link));
    burst.run(Outer::<true, false>::on(link));
    burst.run(Outer::<false, true>::on(link));
    burst.run(Outer::<true, true>::on(link));
    burst.waiting
}

struct Decap<'b, K, F> {
    kernel: K,
    image: &'b Image,
    frames: &'b mut [F],
    scratch: &'b mut Scratch,
    waiting: Lanes,
}

impl<K: Kernel, F: Frame> Decap<'_, K, F> {
    /// Decapsulates the waiting frames of one format.
    #[inline(always)]
    fn run<const IS_V6: bool, const IS_GRE: bool>(&mut self, outer: Outer<IS_V6, IS_GRE>) {
        let Self { kernel, image, waiting, .. } = *self;
        if waiting == Lanes::NONE || !image.underlay.has_format(IS_V6, IS_GRE) {
            return;
        }
        let (frames, scratch) = (&mut *self.frames, &mut *self.scratch);
        let (mut lanes, unverified) = kernel.outlined(
            #[inline(always)]
            || classify_outer(outer, &image.underlay, frames, scratch, waiting),
        );
        if !IS_GRE && unverified != Lanes::NONE {
            let verified = kernel.outlined(
                #[inline(always)]
                || verify_checksums(kernel, outer, frames, unverified),
            );
            lanes = lanes - (unverified - verified);
        }
        if lanes != Lanes::NONE {
            lanes = kernel.outlined(
                #[inline(always)]
                || strip_headers(image, frames, scratch, lanes, outer.len()),
            );
        }
        self.waiting = waiting - lanes;
    }
}

/// Stores the class and the first inner words of each frame whose peer belongs to its bridge. Returns those frames, and
/// the ones among them whose checksum the device has not verified.
#[inline(always)]
fn classify_outer<F: Frame, const IS_V6: bool, const IS_GRE: bool>(
    outer: Outer<IS_V6, IS_GRE>,
    underlay: &UnderlayImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> (Lanes, Lanes) {
    let mut unverified = Lanes::NONE;
    let lanes = lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let bytes = frame.bytes();
            if frame.is_contiguous()
                && let Some(packet) = outer.parse(underlay, bytes)
                && let Some(vni) = underlay.vni_if_up(packet.vni)
                && let Some(bridge_port) =
                    underlay.bridge_port(vni, underlay.column(packet.from.0, packet.mark))
            {
                let class = ClassEntry { mark: packet.mark, ..vni.class(bridge_port) };
                scratch.classes.set(index, class.wide().0);
                scratch.rx_metas[index] = RxMeta::with_port(bytes.len(), 0, 0, packet.from.1.slot);
                [scratch.words[0][index], scratch.words[1][index]] = packet.inner;
                if packet.has_checksum && !frame.is_checksum_verified() {
                    unverified.insert(index);
                }
                return true;
            }
            false
        },
    );
    (lanes, unverified)
}

/// Returns the frames whose UDP checksum is correct. The next frame's payload is fetched while one is summed.
#[inline(always)]
fn verify_checksums<K: Kernel, F: Frame, const IS_V6: bool, const IS_GRE: bool>(
    kernel: K,
    outer: Outer<IS_V6, IS_GRE>,
    frames: &[F],
    mut lanes: Lanes,
) -> Lanes {
    let (mut waiting, mut bytes, mut current) = (lanes, &[][..], None);
    loop {
        let next = waiting.pop();
        let ahead = next.and_then(|index| frames.get(index)).map_or(&[][..], F::bytes);
        if ahead.len() > CACHED_LEN {
            checksum::prefetch(&ahead[CACHED_LEN..]);
        }
        if let Some(index) = current
            && !outer.is_checksum_correct(kernel, bytes)
        {
            std::hint::cold_path();
            lanes.remove(index);
        }
        if next.is_none() {
            return lanes;
        }
        (current, bytes) = (next, ahead);
    }
}

/// Removes `len` bytes of outer headers from the frames with an ordinary, untagged inner frame, and returns those.
#[inline(always)]
fn strip_headers<F: Frame>(
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    len: usize,
) -> Lanes {
    let count = frames.len();
    let ordinary = Lanes::select(
        count,
        #[inline(always)]
        |index| {
            let inner = Head::read([scratch.words[0][index], scratch.words[1][index]], 0, NO_TPID);
            scratch.source_macs[index] = inner.src;
            scratch.destination_macs[index] = inner.dst;
            inner.selector == Selector::UNTAGGED
        },
    );
    let lanes = lanes & ordinary;
    let long_enough = lanes.retain_with(
        frames,
        #[inline(always)]
        |_, frame| {
            frame.trim_front(len);
            frame.pkt_len() >= MIN_FRAME_LEN
        },
    );
    let unfinished = if image.underlay.has_mss_clamp { lanes } else { lanes - long_enough };
    for index in unfinished.indices() {
        if let Some(frame) = frames.get_mut(index) {
            pad_and_clamp(frame, image.fid(scratch.class(index).entry().word.fid()).clamp_mtu);
        }
    }
    lanes
}
