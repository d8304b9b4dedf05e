//! Stage 1, and the short cut through admission for the common frame.
//!
//! Frames lie anywhere, so one loop does nothing but copy their first words side by side. What the words mean is
//! then worked out for the whole burst without a branch, which the compiler turns into vector code.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::catalog::reason::DropReason;

use super::admit::{Admission, Shape, admit};
use super::lanes::{Lanes, are_alike, for_lanes, sum};
use super::scratch::{ADDRESS, Fate, Leaving, Scratch};
use crate::counters::CounterWriter;
use crate::frame::{BURST, Frame};
use crate::image::{ClassEntry, Image, InterfaceImage};

/// Octets that hold both addresses, two tags and the type behind them: a frame this long has no
/// truncated tag stack.
pub(super) const HEAD: usize = 22;

/// Prefixes (first three octets) of all reserved destinations.
const RESERVED_PREFIXES: [u64; 4] = [0x01_80c2, 0x01_000c, 0x00_e02b, 0x03_534c];

/// It may be a reserved destination.
#[inline(always)]
#[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
pub(crate) fn is_reserved(destination: u64) -> bool {
    RESERVED_PREFIXES.iter().fold(false, |any, prefix| any | (destination >> 24 == *prefix))
}

/// Eight octets as they lie in memory, as a little-endian word; 0 beyond the end.
#[inline(always)]
pub(super) fn word(octets: &[u8], at: usize) -> u64 {
    octets.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |octets| u64::from_le_bytes(*octets))
}

/// Copies the words at `offsets` of each frame into `words`, and its length into `octets`. Of a frame that is
/// shorter than `least` or in pieces the words are 0, which no short cut takes: there is no such source.
#[inline(always)]
pub(super) fn gather<F: Frame, const N: usize>(
    frames: &[F],
    (offsets, least): ([usize; N], usize),
    words: &mut [[u64; BURST]],
    octets: &mut [u64; BURST],
) {
    for (index, frame) in (0..BURST).zip(frames) {
        let bytes = frame.bytes();
        octets[index] = bytes.len() as u64;
        if bytes.len() >= least && frame.is_contiguous() {
            for (row, at) in words.iter_mut().zip(offsets) {
                row[index] = word(bytes, at);
            }
        } else {
            std::hint::cold_path();
            for row in words.iter_mut().take(N) {
                row[index] = 0;
            }
        }
    }
}

/// What selects the class of a frame: its VID, or one of the two below.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Selector(u64);

impl Selector {
    pub(super) const UNTAGGED: Self = Self(4096);
    /// [`admit`] has to look at the frame.
    pub(super) const SPECIAL: Self = Self(4097);

    /// The class, if frames of it are forwarded.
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

/// What the first 16 octets of a frame say.
pub(super) struct Head {
    pub(super) dst: u64,
    pub(super) src: u64,
    pub(super) selector: Selector,
    shape: Shape,
}

impl Head {
    /// Of a frame of `octets` that begins with these [words](word), where tags of `tpid` select a class.
    #[inline(always)]
    #[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
    pub(super) fn read([first, second]: [u64; 2], octets: u64, tpid: u32) -> Self {
        let (first, second) = (first.swap_bytes(), second.swap_bytes());
        let (dst, src) = (first >> 16, (first << 32 | second >> 32) & ADDRESS);
        let (ether_type, tci) = (second >> 16 & 0xffff, second & 0xffff);
        let is_tagged = ether_type == u64::from(tpid);
        let has_other_tag = !is_tagged & ((ether_type == 0x8100) | (ether_type == 0x88a8));
        // A group, or none: only one less than 0 has the highest bit, where that of groups is moved.
        let is_bad_source = (src << 23 | src.wrapping_sub(1)) >> 63 != 0;
        let is_special = is_reserved(dst) | is_bad_source | has_other_tag;
        let selector = if is_tagged { Selector(tci & 0xfff) } else { Selector::UNTAGGED };
        let selector = if is_special { Selector::SPECIAL } else { selector };
        Self { dst, src, selector, shape: Shape::common(octets, is_tagged.then_some(tci)) }
    }
}

/// Notes what each frame is and counts it for its port. The class of all, if they have one.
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
            let head = Head::read(words, scratch.octets[index], tpid);
            scratch.source_macs[index] = head.src;
            scratch.destination_macs[index] = head.dst;
            scratch.selectors[index] = head.selector;
            scratch.shapes[index] = head.shape;
        },
    );
    let count = frames.len();
    let is_one = are_alike(&scratch.selectors, count, |selector| selector.0);
    let class = scratch.selectors[0].class(interface).filter(|_| is_one).copied();
    match class {
        Some(class) => scratch.classes.fill(count, class.wide().0),
        None => classify_each(image, interface, frames, scratch),
    }
    count_received(interface, &scratch.shapes, count, counters);
    class
}

#[inline(never)]
fn gather_heads<F: Frame>(frames: &[F], scratch: &mut Scratch) {
    gather(frames, ([0, 8], HEAD), &mut scratch.words, &mut scratch.octets);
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
        special(image, interface, frame, scratch, index);
    }
}

/// Counts so many frames for their ports.
#[inline(always)]
pub(super) fn count_received(
    interface: &InterfaceImage,
    shapes: &[Shape; BURST],
    count: usize,
    counters: &mut CounterWriter,
) {
    let port = |shape: Shape| shape.port().unwrap_or(interface.port(shape.tagged()).0);
    if are_alike(shapes, count, Shape::origin) {
        return counters.received(port(shapes[0]), count as u64, sum(shapes, count, Shape::octets));
    }
    for shape in shapes.iter().take(count) {
        counters.received(port(*shape), 1, shape.octets());
    }
}

/// The same short cut for one frame. False, and nothing is noted, if [`admit`] has to look at it.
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
    let Head { dst, src, selector, shape } =
        Head::read([word(frame, 0), word(frame, 8)], frame.len() as u64, interface.tpid);
    let Some(&class) = selector.class(interface) else { return false };
    scratch.put(index, super::Parsed { dst, src, class, shape });
    true
}

/// A frame that the short cut does not cover.
#[cold]
#[inline(never)]
pub(super) fn special<F: Frame>(
    image: &Image,
    interface: &InterfaceImage,
    frame: &F,
    scratch: &mut Scratch,
    index: usize,
) {
    let octets = frame.octets();
    match admit(image, interface, frame.bytes(), frame.is_contiguous()) {
        Admission::Forward(parsed) => scratch.put(index, parsed),
        Admission::Control(control) => {
            let shape = Shape::new(octets, 0, 0, control.tagged);
            scratch.put_leaving(index, shape, Leaving::Control(control));
        }
        Admission::Drop { reason, tagged } => {
            let is_too_long = reason == DropReason::BufferChained && frame.exceeds_buffer();
            let reason = if is_too_long { DropReason::RxTooLong } else { reason };
            let shape = Shape::new(octets, 0, 0, tagged);
            scratch.put_fate(index, shape, Fate::drop(reason));
        }
        // Interfaces with such frames have a first stage of their own.
        Admission::Underlay { shape, .. } | Admission::FromKernel { shape, .. } => {
            scratch.put_fate(index, shape, Fate::drop(DropReason::VlanUnknown));
        }
    }
}
