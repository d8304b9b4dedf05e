//! The bulk MAC lookup: stage 3, and stage 4 for known unicast that needs no table update.
//!
//! Each loop does one thing and makes no calls, so that its state stays in registers. Any other frame is left for the
//! [per-frame lookup](super::slow_path).
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::types::BridgePortId;

use super::probe::probe_burst;
use super::{Destination, Source, check_destination, check_source, destination};
use crate::counters::{CounterWriter, VidCounters};
use crate::frame::{BURST, Io};
use crate::image::{BridgePortImage, ClassEntry, Image, InterfaceImage};
use crate::mac::{AgeTable, Kernel};
use crate::pipeline::lanes::{Lanes, all_equal, fill, for_lanes, sum};
use crate::pipeline::parse::{Parsed, RxMeta};
use crate::pipeline::scratch::{Action, Scratch};

/// Loads the age clock for each of `count` frames and, given `counters`, counts the frames for their VIDs. `class` is
/// the class that all frames share, if any.
#[inline(always)]
pub(in crate::pipeline) fn load_age_clocks(
    image: &Image,
    scratch: &mut Scratch,
    class: Option<&ClassEntry>,
    count: usize,
    counters: Option<&CounterWriter>,
) {
    let Some(class) = class else {
        let vids = counters.map_or_default(CounterWriter::vids);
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
    for_each_frame(count, |index| {
        let class = scratch.class(index).entry();
        scratch.clocks[index] = ages.clock(class.word.fid());
        vids.count_rx(class.vid_counter, 1, scratch.rx_metas[index].wire_len());
    });
}

/// Runs a short scalar `step` for each of `count` frames, unrolled four times.
#[inline(always)]
fn for_each_frame(count: usize, mut step: impl FnMut(usize)) {
    let count = count.min(BURST);
    for group in 0..count / 4 {
        (0..4).for_each(|lane| step(4 * group + lane));
    }
    (count & !3..count).for_each(step);
}

/// Looks up `count` frames. If they share one `class` and all go to one bridge port, returns its index and image.
/// Otherwise leaves their keys and the found bridge port numbers in `scratch`.
#[inline(always)]
pub(in crate::pipeline) fn lookup_burst<'i, K: Kernel, I: Io>(
    kernel: K,
    io: &mut I,
    image: &'i Image,
    interface: &InterfaceImage,
    scratch: &mut Scratch,
    class: Option<&ClassEntry>,
    count: usize,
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
    probe_burst(kernel, io, &image.mac, scratch, count);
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
    let (src_key, dst_key) = (image.mac.hash(fid, parsed.src), image.mac.hash(fid, parsed.dst));
    image.mac.homes().of(dst_key).prefetch();
    let needs_update = match image.mac.find(kernel, src_key) {
        Some(hit) if hit.bridge_port() == bridge_port => {
            hit.is_stale(image.ages.epoch(fid, src_key))
        }
        hit => !matches!(
            check_source::<true>(image, interface, parsed, hit.as_ref()),
            Source::Same | Source::Limited | Source::LearningOff
        ),
    };
    if needs_update {
        None
    } else {
        Some(destination(kernel, image, &parsed.class, src_key, dst_key))
    }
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
    let found = undecided - scratch.unresolved;
    if found == Lanes::NONE {
        return Lanes::NONE;
    }
    for_lanes(
        count,
        #[inline(always)]
        |index| {
            let (action, number) = (scratch.actions[index], scratch.found[index]);
            let to = usize::try_from(scratch.class(index).index(number)).unwrap_or(0);
            scratch.actions[index] =
                if action == Action::FLOOD { Action::send(to) } else { action };
        },
    );
    load_bridge_ports(&image.bridge_ports, scratch, count);
    let refused = Lanes::select(
        count,
        #[inline(always)]
        |index| {
            let (class, to) = (scratch.class(index), scratch.bridge_port(index));
            let is_hairpin = scratch.found[index] == class.bridge_port();
            is_hairpin | !to.is_used() | to.may_violate_split_horizon(class)
        },
    );
    if image.live.underlay.are_all_peers_up() {
        return found - refused;
    }
    retain_usable(image, scratch, found - refused)
}

/// Loads the bridge port that each frame's action names, or an unused one.
#[inline(never)]
fn load_bridge_ports(bridge_ports: &[BridgePortImage], scratch: &mut Scratch, count: usize) {
    for_each_frame(count, |index| {
        if let Some(to) = bridge_ports.get(scratch.actions[index].bridge_port()) {
            scratch.bridge_ports.set(index, to.wide().0);
        } else {
            std::hint::cold_path();
            scratch.bridge_ports.set(index, BridgePortImage::UNUSED.wide().0);
        }
    });
}

/// Returns the `lanes` whose bridge port is not a peer that is down.
#[inline(never)]
fn retain_usable(image: &Image, scratch: &Scratch, lanes: Lanes) -> Lanes {
    lanes.retain(|index| image.is_usable(&scratch.bridge_port(index).image()))
}
