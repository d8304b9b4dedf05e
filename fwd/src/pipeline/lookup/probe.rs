//! Stage 3: hashes both MACs of every frame in a burst, and fetches their entries without changing any.
//!
//! The first pass reads the home buckets, with no branch that depends on them, so that their cache misses overlap. A
//! second pass takes only the keys that were not there: it proves them absent, or finds them in their alternate bucket.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use crate::frame::{BURST, Io, Stage};
use crate::mac::{Candidate, Hashed, HomeBucket, Kernel, KeyHasher, MacTable};
use crate::pipeline::lanes::{Lanes, for_lanes};
use crate::pipeline::scratch::{Action, DESTINATION, GROUP, SOURCE, Scratch};

/// The home buckets of [`Scratch::keys`].
type Homes<'t> = [[HomeBucket<'t>; BURST]; 2];

/// Looks up `count` frames, including those that are already dropped. Fills the columns of `scratch` from `keys` to
/// `found`, and its sets `unresolved` and `unknown`.
#[inline(always)]
pub(super) fn probe_burst<K: Kernel, I: Io>(
    kernel: K,
    io: &mut I,
    table: &MacTable,
    scratch: &mut Scratch,
    count: usize,
) {
    let count = count.min(BURST);
    let mut homes = [[table.homes().of(Hashed::default()); BURST]; 2];
    hash_keys(table, scratch, &mut homes, count);
    for index in 0..count.min(I::PREFETCH_AHEAD) {
        prefetch(&homes, index);
    }
    io.stage_done(Stage::Hash);
    probe_homes(kernel, io, scratch, &homes, count);
    let hasher = table.hasher();
    scratch.unresolved = Lanes::select(
        count,
        #[inline(always)]
        |index| store_found(&hasher, scratch, index) == 0,
    );
    scratch.unknown = Lanes::NONE;
    if scratch.unresolved != Lanes::NONE {
        kernel.outlined(
            #[inline(always)]
            || probe_missed(kernel, table, scratch, &homes, count),
        );
    }
}

#[inline(always)]
fn hash_keys<'t>(table: &'t MacTable, scratch: &mut Scratch, homes: &mut Homes<'t>, count: usize) {
    let (hasher, buckets) = (table.hasher(), table.homes());
    // The hash takes two loops, because the processor overlaps short chains of multiplications better.
    for_lanes(
        count,
        #[inline(always)]
        |index| {
            let fid = scratch.class(index).entry().word.fid();
            scratch.words[SOURCE][index] = hasher.begin(fid, scratch.source_macs[index]);
            scratch.words[DESTINATION][index] = hasher.begin(fid, scratch.destination_macs[index]);
        },
    );
    for_lanes(
        count,
        #[inline(always)]
        |index| {
            let word = scratch.class(index).entry().word;
            let source = hasher.finish(scratch.words[SOURCE][index]);
            let destination = hasher.finish(scratch.words[DESTINATION][index]);
            scratch.keys[SOURCE][index] = source;
            scratch.keys[DESTINATION][index] = destination;
            scratch.fresh_entries[index] =
                hasher.fresh_entry(source, word.bridge_port(), scratch.clocks[index]);
            homes[SOURCE][index] = buckets.of(source);
            homes[DESTINATION][index] = buckets.of(destination);
        },
    );
}

#[inline(always)]
fn prefetch(homes: &Homes<'_>, index: usize) {
    homes[SOURCE][index].prefetch();
    homes[DESTINATION][index].prefetch();
}

/// Stores the candidates from the home buckets, which are prefetched [`Io::PREFETCH_AHEAD`] frames early.
#[inline(always)]
fn probe_homes<K: Kernel, I: Io>(
    kernel: K,
    io: &I,
    scratch: &mut Scratch,
    homes: &Homes<'_>,
    count: usize,
) {
    let ahead = I::PREFETCH_AHEAD;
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
}

#[inline(always)]
fn probe_one<K: Kernel>(kernel: K, scratch: &mut Scratch, homes: &Homes<'_>, index: usize) {
    for side in [SOURCE, DESTINATION] {
        let key = scratch.keys[side][index];
        scratch.candidates[side][index] = homes[side][index].candidate(kernel, key);
    }
}

/// Stores and returns a frame's destination bridge port number, or 0 if its source entry needs an update.
#[inline(always)]
fn store_found(hasher: &KeyHasher, scratch: &mut Scratch, index: usize) -> u64 {
    let is_unchanged = scratch.candidates[SOURCE][index].is_unchanged(scratch.fresh_entries[index]);
    let (key, candidate) =
        (scratch.keys[DESTINATION][index], scratch.candidates[DESTINATION][index]);
    let number = hasher.bridge_port(key, candidate) & u64::from(is_unchanged).wrapping_neg();
    scratch.found[index] = number;
    number
}

/// The second pass, over the keys of undecided unicast frames that were not in their home bucket.
#[inline(always)]
#[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
fn probe_missed<K: Kernel>(
    kernel: K,
    table: &MacTable,
    scratch: &mut Scratch,
    homes: &Homes<'_>,
    count: usize,
) {
    let unicast = Lanes::select(
        count,
        #[inline(always)]
        |index| {
            (scratch.actions[index] == Action::FLOOD)
                & (scratch.destination_macs[index] & GROUP == 0)
        },
    );
    if unicast & scratch.unresolved == Lanes::NONE {
        return;
    }
    let (mut doubtful, mut unknown) = ([Lanes::NONE; 2], Lanes::NONE);
    for side in [DESTINATION, SOURCE] {
        let (keys, candidates) = (&scratch.keys[side], &scratch.candidates[side]);
        // A frame to an unknown MAC takes the slow path whatever its source.
        let missed = (unicast - unknown)
            & Lanes::select(
                count,
                #[inline(always)]
                |index| candidates[index].is_miss(keys[index]),
            );
        let absent = missed.filter(|index| homes[side][index].has_never_overflowed());
        doubtful[side] = missed - absent;
        if side == DESTINATION {
            unknown = absent;
        }
        for index in doubtful[side].indices() {
            table.prefetch_alternate(keys[index]);
        }
    }
    for side in [DESTINATION, SOURCE] {
        for index in doubtful[side].indices() {
            match table.find_in_both(kernel, scratch.keys[side][index]) {
                Some(hit) => scratch.candidates[side][index] = Candidate::of(&hit),
                None if side == DESTINATION => unknown.insert(index),
                None => {}
            }
        }
    }
    scratch.unknown = unknown;
    let (hasher, mut resolved) = (table.hasher(), Lanes::NONE);
    for index in (doubtful[SOURCE] | doubtful[DESTINATION]).indices() {
        if store_found(&hasher, scratch, index) != 0 {
            resolved.insert(index);
        }
    }
    scratch.unresolved = scratch.unresolved - resolved;
}
