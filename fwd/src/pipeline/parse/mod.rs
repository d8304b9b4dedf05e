//! Stage 1: the fast path of parsing and classification.
//!
//! Frames are scattered in memory, so one loop only gathers their first words into columns. The whole burst is then
//! parsed without branches, which the compiler vectorises.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

mod slow_path;

use bridge_model::catalog::reason::DropReason;
use wire::reserved::has_reserved_prefix;

use super::lanes::{Lanes, all_equal, for_lanes, sum};
use super::scratch::{ADDRESS, Action, Punted, Scratch};
use crate::counters::CounterWriter;
use crate::frame::{BURST, Frame};
use crate::image::{ClassEntry, Image, InterfaceImage};

pub(super) use slow_path::inner_reserved_reason;
pub(crate) use slow_path::{Admission, Control, Parsed, RxMeta, admit};

/// The length of both MACs, two tags and the `EtherType`. A frame at least this long cannot have a truncated tag stack.
pub(super) const HEAD: usize = 22;

/// Loads eight bytes at `at` as a little-endian word; 0 if they extend past the end.
#[inline(always)]
pub(super) fn load_le64(bytes: &[u8], at: usize) -> u64 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// Selects the class of a frame: its VID, `UNTAGGED` or `SLOW_PATH`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Selector(u64);

impl Selector {
    pub(super) const UNTAGGED: Self = Self(4096);
    /// The frame must go through [`admit`].
    pub(super) const SLOW_PATH: Self = Self(4097);

    /// Returns the selected class, if it is a forwarding class.
    #[inline(always)]
    fn class(self, interface: &InterfaceImage) -> Option<&ClassEntry> {
        let class = match interface.classes.get(usize::try_from(self.0).ok()?) {
            Some(class) => class,
            None if self == Self::UNTAGGED => &interface.untagged,
            None => return None,
        };
        class.word.is_forward().then_some(class)
    }
}

/// The parsed first 16 bytes of a frame.
pub(super) struct Head {
    pub(super) dst: u64,
    pub(super) src: u64,
    pub(super) selector: Selector,
    rx_meta: RxMeta,
}

impl Head {
    /// Parses the first 16 bytes of a frame of the given length, passed as two little-endian words. Tags with `tpid`
    /// select a class.
    #[inline(always)]
    #[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
    pub(super) fn read([first, second]: [u64; 2], bytes: u64, tpid: u32) -> Self {
        let (first, second) = (first.swap_bytes(), second.swap_bytes());
        let (dst, src) = (first >> 16, (first << 32 | second >> 32) & ADDRESS);
        let (ether_type, tci) = (second >> 16 & 0xffff, second & 0xffff);
        let is_tagged = ether_type == u64::from(tpid);
        let has_other_tag = !is_tagged & ((ether_type == 0x8100) | (ether_type == 0x88a8));
        // Tests for a group or zero source without a branch: bit 63 is set by shifting the group bit there, or by
        // subtracting 1 from 0.
        let is_bad_source = (src << 23 | src.wrapping_sub(1)) >> 63 != 0;
        let needs_slow_path = has_reserved_prefix(dst) | is_bad_source | has_other_tag;
        let selector = if is_tagged { Selector(tci & 0xfff) } else { Selector::UNTAGGED };
        let selector = if needs_slow_path { Selector::SLOW_PATH } else { selector };
        Self { dst, src, selector, rx_meta: RxMeta::from_tag(bytes, is_tagged.then_some(tci)) }
    }
}

/// Classifies each frame and counts it for its port. Returns the class if all frames share one.
#[inline(always)]
pub(super) fn classify<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frames: &[F],
    scratch: &mut Scratch,
    counters: &mut CounterWriter,
) -> Option<ClassEntry> {
    gather_heads(frames, scratch);
    let tpid = interface.tpid;
    for_lanes(
        frames.len(),
        #[inline(always)]
        |index| {
            let words = [scratch.words[0][index], scratch.words[1][index]];
            let head = Head::read(words, scratch.lens[index], tpid);
            scratch.source_macs[index] = head.src;
            scratch.destination_macs[index] = head.dst;
            scratch.selectors[index] = head.selector;
            scratch.rx_metas[index] = head.rx_meta;
        },
    );
    let count = frames.len();
    let is_one = all_equal(&scratch.selectors, count, |selector| selector.0);
    let class = scratch.selectors[0].class(interface).filter(|_| is_one).copied();
    match class {
        Some(class) => scratch.classes.fill(count, class.wide().0),
        None => classify_each(image, interface, frames, scratch),
    }
    count_received(interface, &scratch.rx_metas, count, counters);
    class
}

/// Copies the first two words and the length of each frame into columns. A chained or short frame gets zero words, and
/// so takes the slow path for its invalid source MAC.
#[inline(never)]
fn gather_heads<F: Frame>(frames: &[F], scratch: &mut Scratch) {
    for (index, frame) in (0..BURST).zip(frames) {
        let bytes = frame.bytes();
        scratch.lens[index] = bytes.len() as u64;
        [scratch.words[0][index], scratch.words[1][index]] =
            if bytes.len() >= HEAD && frame.is_contiguous() {
                [load_le64(bytes, 0), load_le64(bytes, 8)]
            } else {
                std::hint::cold_path();
                [0, 0]
            };
    }
}

#[inline(never)]
fn classify_each<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frames: &[F],
    scratch: &mut Scratch,
) {
    let mut others = Lanes::NONE;
    for index in 0..frames.len().min(BURST) {
        if let Some(class) = scratch.selectors[index].class(interface) {
            scratch.classes.set(index, class.wide().0);
        } else {
            std::hint::cold_path();
            others.insert(index);
        }
    }
    while let Some(index) = others.pop()
        && let Some(frame) = frames.get(index)
    {
        admit_slow(image, interface, frame, scratch, index);
    }
}

/// Counts `count` received frames for their ports.
#[inline(always)]
pub(super) fn count_received(
    interface: &InterfaceImage,
    rx_metas: &[RxMeta; BURST],
    count: usize,
    counters: &mut CounterWriter,
) {
    // Loaded here, so that the choice between them vectorises.
    let (tagged, untagged) = (interface.port(true).0, interface.port(false).0);
    let port = move |rx_meta: RxMeta| {
        rx_meta.port().unwrap_or(if rx_meta.tagged() { tagged } else { untagged })
    };
    if all_equal(rx_metas, count, RxMeta::port_key) {
        return counters.count_rx(
            port(rx_metas[0]),
            count as u64,
            sum(rx_metas, count, RxMeta::wire_len),
        );
    }
    let rx_metas = &rx_metas[..count.min(BURST)];
    counters.count_rx_each(rx_metas, |rx_meta| (port(rx_meta), rx_meta.wire_len()));
}

/// Runs the fast path for one frame. Returns false and stores nothing if the frame needs [`admit`].
#[inline]
pub(super) fn classify_one(
    interface: &InterfaceImage,
    frame: &[u8],
    scratch: &mut Scratch,
    index: usize,
) -> bool {
    if frame.len() < HEAD {
        return false;
    }
    let Head { dst, src, selector, rx_meta } =
        Head::read([load_le64(frame, 0), load_le64(frame, 8)], frame.len() as u64, interface.tpid);
    let Some(&class) = selector.class(interface) else { return false };
    scratch.put(index, Parsed { dst, src, class, rx_meta });
    true
}

/// Classifies a frame that the fast path does not handle.
#[cold]
#[inline(never)]
pub(super) fn admit_slow<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frame: &F,
    scratch: &mut Scratch,
    index: usize,
) {
    let bytes = frame.pkt_len();
    match admit(image, interface, frame.bytes(), frame.is_contiguous()) {
        Admission::Forward(parsed) => scratch.put(index, parsed),
        Admission::Control(control) => {
            let rx_meta = RxMeta::new(bytes, 0, 0, control.tagged);
            scratch.put_punted(index, rx_meta, Punted::Control(control));
        }
        Admission::Drop { reason, tagged } => {
            let is_too_long = reason == DropReason::BufferChained && frame.exceeds_buffer();
            let reason = if is_too_long { DropReason::RxTooLong } else { reason };
            let rx_meta = RxMeta::new(bytes, 0, 0, tagged);
            scratch.put_action(index, rx_meta, Action::drop(reason));
        }
        // Unreachable in practice: underlay interfaces use the decapsulation stage instead.
        Admission::Underlay { rx_meta, .. } | Admission::FromKernel { rx_meta, .. } => {
            scratch.put_action(index, rx_meta, Action::drop(DropReason::VlanUnknown));
        }
    }
}
