//! Stage 3, and stage 4 for frames between known stations, which change nothing.
//!
//! Loops that do one thing each and call nothing, so that what they need stays in registers. They leave
//! out a frame of which anything is unusual: that one gets [a lookup of its own](super::unusual).
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use std::hint::select_unpredictable;

use bridge_model::types::MemberId;

use super::admit::{Parsed, Shape};
use super::lanes::{Lanes, are_alike, fill, for_lanes, sum};
use super::lookup::{Destination, Source, destination, judge, toward};
use super::scratch::{Fate, Scratch};
use crate::counters::{CounterWriter, VidCounters};
use crate::frame::{BURST, Io, Stage};
use crate::image::{ClassEntry, Image, InterfaceImage, MemberImage};
use crate::mac::{AgeTable, Hashed, Home, Kernel, MacTable, Suggestion};

/// Notes the age clocks of so many frames, and with `counters` counts them for their VIDs. `class` is that of all.
#[inline(always)]
pub(super) fn note_clocks(
    image: &Image,
    scratch: &mut Scratch,
    (class, count): (Option<&ClassEntry>, usize),
    counters: Option<&CounterWriter>,
) {
    let Some(class) = class else {
        let vids = counters.map(CounterWriter::vids).unwrap_or_default();
        return note_each(&image.ages, scratch, count, vids);
    };
    if let Some(counters) = counters.filter(|_| class.vid_counter != 0) {
        let octets = sum(&scratch.shapes, count, Shape::octets);
        counters.received_vid(class.vid_counter, count as u64, octets);
    }
    fill(&mut scratch.clocks, count, image.ages.clock(class.word.fid()));
}

#[inline(never)]
fn note_each(ages: &AgeTable, scratch: &mut Scratch, count: usize, vids: VidCounters<'_>) {
    for index in 0..count.min(BURST) {
        let class = scratch.class(index).entry();
        scratch.clocks[index] = ages.clock(class.word.fid());
        vids.received(class.vid_counter, 1, scratch.shapes[index].octets());
    }
}

/// Looks up so many frames. If they have one `class` and may all go to one member: its index and image. Otherwise
/// `scratch` has their keys, and the numbers that were found.
#[inline(always)]
pub(super) fn find<'i, K: Kernel, I: Io>(
    kernel: K,
    io: &mut I,
    (image, interface): (&'i Image, &InterfaceImage),
    scratch: &mut Scratch,
    (class, count): (Option<&ClassEntry>, usize),
) -> Option<(usize, &'i MemberImage)> {
    let place = |to| match to {
        Destination::Member(index) => Some((index, image.members.get(index)?)),
        Destination::Unknown | Destination::Drop(_) => None,
    };
    if class.is_some()
        && scratch.is_train(count)
        && let Some(found) = find_one(kernel, image, interface, &scratch.get(0)).and_then(place)
    {
        return Some(found);
    }
    let mut homes = [[image.mac.homes().of(Hashed::default()); BURST]; 2];
    hash(&image.mac, scratch, &mut homes, count);
    for index in 0..count.min(I::PREFETCH_AHEAD).min(BURST) {
        prefetch(&homes, index);
    }
    io.passed(Stage::Hash);
    look(kernel, scratch, &homes, count, I::PREFETCH_AHEAD);
    let class = class?;
    let number = u16::try_from(scratch.found[0]).ok().filter(|number| *number != 0)?;
    if !are_alike(&scratch.found, count, |number| number) {
        return None;
    }
    place(toward(image, class, MemberId(number)))
}

/// Where one frame goes, if its source is no news.
#[inline(always)]
fn find_one<K: Kernel>(
    kernel: K,
    image: &Image,
    interface: &InterfaceImage,
    parsed: &Parsed,
) -> Option<Destination> {
    let (fid, member) = (parsed.class.word.fid(), parsed.class.word.member());
    let keys = (image.mac.hash(fid, parsed.src), image.mac.hash(fid, parsed.dst));
    image.mac.homes().of(keys.1).prefetch();
    let is_news = match image.mac.find(kernel, keys.0) {
        Some(hit) if hit.member() == member => hit.is_stale(image.ages.epoch(fid, keys.0)),
        hit => !matches!(
            judge(image, interface, parsed, hit.as_ref()),
            Source::Same | Source::Limited | Source::Unlearned
        ),
    };
    if is_news { None } else { Some(destination(kernel, image, &parsed.class, keys)) }
}

/// The home buckets of the sources, and those of the destinations.
type Homes<'t> = [[Home<'t>; BURST]; 2];

/// Both keys of so many frames, and their buckets.
#[inline(always)]
fn hash<'t>(table: &'t MacTable, scratch: &mut Scratch, homes: &mut Homes<'t>, count: usize) {
    let (keys, buckets) = (table.keys(), table.homes());
    for_lanes(
        count,
        #[inline(always)]
        |index| {
            let word = scratch.class(index).entry().word;
            let source = keys.hash(word.fid(), scratch.source_macs[index]);
            let destination = keys.hash(word.fid(), scratch.destination_macs[index]);
            scratch.sources[index] = source;
            scratch.unchanged[index] = keys.unchanged(source, word.member(), scratch.clocks[index]);
            scratch.destinations[index] = destination;
            scratch.identities[index] = keys.identity(destination);
            homes[0][index] = buckets.of(source);
            homes[1][index] = buckets.of(destination);
        },
    );
}

#[inline(always)]
fn prefetch(homes: &Homes<'_>, index: usize) {
    homes[0][index].prefetch();
    homes[1][index].prefetch();
}

/// Notes the numbers of the members that so many frames go to: 0 unless the entry of the source needs no change and
/// that of the destination is at home. Buckets are asked for `ahead` frames early. No branch waits for a bucket, and
/// none spares a frame that is dropped already.
#[inline(always)]
fn look<K: Kernel>(
    kernel: K,
    scratch: &mut Scratch,
    homes: &Homes<'_>,
    count: usize,
    ahead: usize,
) {
    let count = count.min(BURST);
    let early = if ahead == 0 { 0 } else { count.saturating_sub(ahead) };
    for (index, later) in (0..early).zip(ahead..BURST) {
        prefetch(homes, later);
        suggest(kernel, scratch, homes, index);
    }
    for index in early..count {
        suggest(kernel, scratch, homes, index);
    }
    for_lanes(count, |index| {
        scratch.found[index] = scratch.suggestions[index].member(scratch.identities[index]);
    });
}

#[inline(always)]
fn suggest<K: Kernel>(kernel: K, scratch: &mut Scratch, homes: &Homes<'_>, index: usize) {
    let suggestion = homes[1][index].suggest(kernel, scratch.identities[index]);
    let is_unchanged = homes[0][index].says(kernel, scratch.unchanged[index]);
    scratch.suggestions[index] =
        select_unpredictable(is_unchanged, suggestion, Suggestion::default());
}

/// Returns those `open` frames, of so many, that may go to the members that were [found](find), and notes their fates
/// and members. The fates of the other open frames mean nothing afterwards.
#[inline(always)]
pub(super) fn direct(image: &Image, scratch: &mut Scratch, count: usize, open: Lanes) -> Lanes {
    let nowhere = Lanes::select(
        count,
        #[inline(always)]
        |index| {
            let (class, number) = (scratch.class(index), scratch.found[index]);
            scratch.found[index] = class.index(number);
            (number == 0) | (number == class.member())
        },
    );
    if open - nowhere == Lanes::NONE {
        return Lanes::NONE;
    }
    let usable = fetch_members(image, scratch, count, open - nowhere);
    usable
        - Lanes::select(
            count,
            #[inline(always)]
            |index| scratch.member(index).may_be_beyond_horizon(scratch.class(index)),
        )
}

/// Returns the frames whose members can be sent to.
#[inline(never)]
fn fetch_members(image: &Image, scratch: &mut Scratch, count: usize, lanes: Lanes) -> Lanes {
    lanes.retain_with(&mut scratch.fates[..count.min(BURST)], |index, fate| {
        let member = usize::try_from(scratch.found[index]).unwrap_or(usize::MAX);
        let Some(to) = image.members.get(member) else { return false };
        *fate = Fate::send(member);
        scratch.members.set(index, to.wide().0);
        image.member_is_usable(&to.wide().image())
    })
}
