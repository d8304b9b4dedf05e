//! Stage 3, and stage 4 for frames between known stations, which change nothing.
//!
//! Loops that do one thing each and call nothing, so that what they need stays in registers. Each stops at, or
//! leaves out, a frame of which anything is unusual: that one gets [a lookup of its own](super::lookup).
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use std::ops::Range;

use super::admit::Shape;
use super::lookup::{Destination, toward};
use super::scratch::{Fate, Scratch, are_alike, for_lanes, sum};
use crate::counters::CounterWriter;
use crate::frame::BURST;
use crate::image::{ClassEntry, Image};
use crate::mac::{Kernel, MacTable, Sighting};

/// Counts so many frames for their VIDs, and notes where and when their sources were seen. `class` is that of all.
#[inline(always)]
pub(super) fn note_sightings(
    image: &Image,
    scratch: &mut Scratch,
    (class, count): (Option<&ClassEntry>, usize),
    counters: &CounterWriter,
) {
    let Some(class) = class else { return note_each(image, scratch, count, counters) };
    if class.vid_counter != 0 {
        let octets = sum(&scratch.shapes, count, Shape::octets);
        counters.received_vid(class.vid_counter, count as u64, octets);
    }
    scratch.sightings.fill(sighting(image, class));
}

#[inline(never)]
fn note_each(image: &Image, scratch: &mut Scratch, count: usize, counters: &CounterWriter) {
    for index in 0..count.min(BURST) {
        let class = &scratch.classes[index];
        scratch.sightings[index] = sighting(image, class);
        if class.vid_counter != 0 && scratch.fates[index] == Fate::FLOOD {
            counters.received_vid(class.vid_counter, 1, scratch.shapes[index].octets());
        }
    }
}

#[inline(always)]
fn sighting(image: &Image, class: &ClassEntry) -> Sighting {
    let fid = class.word.fid();
    Sighting::new(fid, class.word.member(), image.ages.clock(fid))
}

/// Both keys of so many frames.
#[inline(always)]
pub(super) fn hash(table: &MacTable, scratch: &mut Scratch, count: usize) {
    let keys = table.keys();
    for_lanes(
        count,
        #[inline(always)]
        |index| {
            let sighting = scratch.sightings[index];
            let source = keys.hash(sighting, scratch.source_macs[index]);
            scratch.sources[index] = source;
            scratch.unchanged[index] = keys.unchanged(source, sighting);
            scratch.destinations[index] = keys.hash(sighting, scratch.destination_macs[index]);
        },
    );
}

/// Asks for both buckets of these frames. (One that is dropped costs a useless prefetch; that is cheaper than a
/// branch for those that are not.)
#[inline(always)]
pub(super) fn prefetch(table: &MacTable, scratch: &Scratch, frames: Range<usize>) {
    let homes = table.homes();
    for index in frames.start..frames.end.min(BURST) {
        homes.prefetch(scratch.sources[index]);
        homes.prefetch(scratch.destinations[index]);
    }
}

/// Notes the members that frames go to, as long as the entry of the source needs no change and that of the
/// destination is at home; the first frame of which that is not so. Buckets are asked for `ahead` frames early.
#[inline(always)]
pub(super) fn find<K: Kernel>(
    kernel: K,
    table: &MacTable,
    scratch: &mut Scratch,
    frames: Range<usize>,
    ahead: usize,
) -> usize {
    let (homes, end) = (table.homes(), frames.end.min(BURST));
    for index in frames.start..end {
        // Says the same as `end`, in a way that spares the checks of all the arrays.
        let index = index % BURST;
        if (1..BURST).contains(&ahead) && index + ahead < end {
            homes.prefetch(scratch.sources[index + ahead]);
            homes.prefetch(scratch.destinations[index + ahead]);
        }
        if scratch.fates[index] == Fate::FLOOD
            && homes.says(kernel, scratch.sources[index], scratch.unchanged[index])
            && let Some(member) = homes.member(kernel, scratch.destinations[index])
        {
            scratch.found[index] = member;
        } else {
            return index;
        }
    }
    end
}

/// Gives frames their fates whose members were [found](find). False if some may not go there: these have none yet.
#[inline(always)]
pub(super) fn direct(
    image: &Image,
    scratch: &mut Scratch,
    class: Option<&ClassEntry>,
    frames: Range<usize>,
) -> bool {
    if let Some(class) = class
        && frames.start == 0
        && are_alike(&scratch.found, frames.end, |member| member.0)
        && let Destination::Member(member) = toward(image, class, scratch.found[0])
    {
        scratch.fates[..frames.end.min(BURST)].fill(Fate::send(member));
        return true;
    }
    direct_each(image, scratch, frames)
}

#[inline(never)]
fn direct_each(image: &Image, scratch: &mut Scratch, frames: Range<usize>) -> bool {
    let mut is_done = true;
    for index in frames.start..frames.end.min(BURST) {
        match toward(image, &scratch.classes[index], scratch.found[index]) {
            Destination::Member(member) => scratch.fates[index] = Fate::send(member),
            Destination::Unknown | Destination::Drop(_) => is_done = false,
        }
    }
    is_done
}
