//! The bulk MAC lookup: stage 3, and stage 4 for known unicast that needs no table update.
//!
//! Each loop does one thing and makes no calls, so that its state stays in registers. Any other frame is left for the
//! [per-frame lookup](super::slow_path).
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use std::hint::select_unpredictable;

use bridge_model::types::BridgePortId;

use super::{Destination, Source, check_destination, check_source, destination};
use crate::counters::{CounterWriter, VidCounters};
use crate::frame::{BURST, Io, Stage};
use crate::image::{BridgePortImage, ClassEntry, Image, InterfaceImage};
use crate::mac::{AgeTable, Candidate, Hashed, HomeBucket, Kernel, MacTable};
use crate::pipeline::lanes::{Lanes, all_equal, fill, for_lanes, sum};
use crate::pipeline::parse::{Parsed, RxMeta};
use crate::pipeline::scratch::{Action, Scratch};

/// Loads the age clock for each of `count` frames and, given `counters`, counts the frames for their VIDs. `class` is
/// the class that all frames share, if any.
#[inline(always)]
pub(in crate::pipeline) fn load_age_clocks(
    image: &Image,
    scratch: &mut Scratch,
    (class, count): (Option<&ClassEntry>, usize),
    counters: Option<&CounterWriter>,
) {
    let Some(class) = class else {
        let vids = counters.map(CounterWriter::vids).unwrap_or_default();
        return load_each_clock(&image.ages, scratch, count, vids);
    };
    if let Some(counters) = counters.filter(|_| class.vid_counter != 0) {
        let len = sum(&scratch.rx_metas, count, RxMeta::wire_len);
        counters.count_vid_rx(class.vid_counter, count as u64, len);
    }
    fill(&mut scratch.clocks, count, image.ages.clock(class.word.fid()));
}

#[inline(never)]
fn load_each_clock(ages: &AgeTable, scratch: &mut Scratch, count: usize, vids: VidCounters<'_>) {
    for index in 0..count.min(BURST) {
        let class = scratch.class(index).entry();
        scratch.clocks[index] = ages.clock(class.word.fid());
        vids.count_rx(class.vid_counter, 1, scratch.rx_metas[index].wire_len());
    }
}

/// Looks up `count` frames. If they share one `class` and all go to one bridge port, returns its index and image.
/// Otherwise leaves their keys and the found bridge port numbers in `scratch`.
#[inline(always)]
pub(in crate::pipeline) fn lookup_burst<'i, K: Kernel, I: Io>(
    kernel: K,
    io: &mut I,
    (image, interface): (&'i Image, &InterfaceImage),
    scratch: &mut Scratch,
    (class, count): (Option<&ClassEntry>, usize),
) -> Option<(usize, &'i BridgePortImage)> {
    let resolve = |to| match to {
        Destination::BridgePort(index) => Some((index, image.bridge_ports.get(index)?)),
        Destination::Unknown | Destination::Drop(_) => None,
    };
    if class.is_some()
        && scratch.is_single_mac_pair(count)
        && let Some(found) = lookup_one(kernel, image, interface, &scratch.get(0)).and_then(resolve)
    {
        return Some(found);
    }
    let mut homes = [[image.mac.homes().of(Hashed::default()); BURST]; 2];
    hash_burst(&image.mac, scratch, &mut homes, count);
    for index in 0..count.min(I::PREFETCH_AHEAD).min(BURST) {
        prefetch(&homes, index);
    }
    io.stage_done(Stage::Hash);
    probe_burst(kernel, io, scratch, &homes, count);
    let class = class?;
    let number = u16::try_from(scratch.found[0]).ok().filter(|number| *number != 0)?;
    if !all_equal(&scratch.found, count, |number| number) {
        return None;
    }
    resolve(check_destination(image, class, BridgePortId(number)))
}

/// Returns the destination of one frame, unless its source entry needs an update.
#[inline(always)]
fn lookup_one<K: Kernel>(
    kernel: K,
    image: &Image,
    interface: &InterfaceImage,
    parsed: &Parsed,
) -> Option<Destination> {
    let (fid, bridge_port) = (parsed.class.word.fid(), parsed.class.word.bridge_port());
    let keys = (image.mac.hash(fid, parsed.src), image.mac.hash(fid, parsed.dst));
    image.mac.homes().of(keys.1).prefetch();
    let needs_update = match image.mac.find(kernel, keys.0) {
        Some(hit) if hit.bridge_port() == bridge_port => {
            hit.is_stale(image.ages.epoch(fid, keys.0))
        }
        hit => !matches!(
            check_source(image, interface, parsed, hit.as_ref()),
            Source::Same | Source::Limited | Source::LearningOff
        ),
    };
    if needs_update { None } else { Some(destination(kernel, image, &parsed.class, keys)) }
}

/// The home bucket of each frame's source MAC (first array) and destination MAC (second array).
type Homes<'t> = [[HomeBucket<'t>; BURST]; 2];

/// Hashes the source and destination keys of `count` frames, and computes their home buckets.
#[inline(always)]
fn hash_burst<'t>(table: &'t MacTable, scratch: &mut Scratch, homes: &mut Homes<'t>, count: usize) {
    let (keys, buckets) = (table.hasher(), table.homes());
    for_lanes(
        count,
        #[inline(always)]
        |index| {
            let word = scratch.class(index).entry().word;
            let source = keys.hash(word.fid(), scratch.source_macs[index]);
            let destination = keys.hash(word.fid(), scratch.destination_macs[index]);
            scratch.sources[index] = source;
            scratch.fresh_entries[index] =
                keys.fresh_entry(source, word.bridge_port(), scratch.clocks[index]);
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

/// Stores the destination bridge port number of `count` frames. The number is 0 unless the source entry needs no update
/// and the destination entry is in its home bucket. Buckets are prefetched [`Io::PREFETCH_AHEAD`] frames early. No
/// branch depends on a bucket, and frames that are already dropped are probed too.
#[inline(always)]
fn probe_burst<K: Kernel, I: Io>(
    kernel: K,
    io: &I,
    scratch: &mut Scratch,
    homes: &Homes<'_>,
    count: usize,
) {
    let (count, ahead) = (count.min(BURST), I::PREFETCH_AHEAD);
    let early = if ahead == 0 { 0 } else { count.saturating_sub(ahead) };
    for (index, later) in (0..early).zip(ahead..BURST) {
        prefetch(homes, later);
        io.prefetch_next_burst(index);
        probe_one(kernel, scratch, homes, index);
    }
    for index in early..count {
        io.prefetch_next_burst(index);
        probe_one(kernel, scratch, homes, index);
    }
    for_lanes(count, |index| {
        scratch.found[index] = scratch.candidates[index].bridge_port(scratch.identities[index]);
    });
}

#[inline(always)]
fn probe_one<K: Kernel>(kernel: K, scratch: &mut Scratch, homes: &Homes<'_>, index: usize) {
    let candidate = homes[1][index].candidate(kernel, scratch.identities[index]);
    let is_unchanged = homes[0][index].contains(kernel, scratch.fresh_entries[index]);
    scratch.candidates[index] = select_unpredictable(is_unchanged, candidate, Candidate::default());
}

/// Returns the `undecided` frames that may be sent to the bridge port that the bulk lookup found, and stores their
/// actions and bridge ports. The actions of the other undecided frames are unspecified afterwards.
#[inline(always)]
pub(in crate::pipeline) fn resolve_known(
    image: &Image,
    scratch: &mut Scratch,
    count: usize,
    undecided: Lanes,
) -> Lanes {
    let no_target = Lanes::select(
        count,
        #[inline(always)]
        |index| {
            let (class, number) = (scratch.class(index), scratch.found[index]);
            scratch.found[index] = class.index(number);
            (number == 0) | (number == class.bridge_port())
        },
    );
    if undecided - no_target == Lanes::NONE {
        return Lanes::NONE;
    }
    let usable = load_bridge_ports(image, scratch, count, undecided - no_target);
    usable
        - Lanes::select(
            count,
            #[inline(always)]
            |index| scratch.bridge_port(index).may_violate_split_horizon(scratch.class(index)),
        )
}

/// Loads the bridge port of each frame, and returns the frames whose bridge port is usable.
#[inline(never)]
fn load_bridge_ports(image: &Image, scratch: &mut Scratch, count: usize, lanes: Lanes) -> Lanes {
    lanes.retain_with(&mut scratch.actions[..count.min(BURST)], |index, action| {
        let bridge_port = usize::try_from(scratch.found[index]).unwrap_or(usize::MAX);
        let Some(to) = image.bridge_ports.get(bridge_port) else { return false };
        *action = Action::send(bridge_port);
        scratch.bridge_ports.set(index, to.wide().0);
        image.is_usable(&to.wide().image())
    })
}
