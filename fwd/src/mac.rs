//! The MAC table (FDB): maps a learning domain and a MAC to a bridge port.
//!
//! An entry is one 64-bit word and a bucket is one cache line of seven entries, so a lookup touches one line and an
//! entry changes with one atomic store. Workers look up, refresh and move entries. One [`MacWriter`] on a control
//! thread inserts, removes and ages entries, and grows the table.
//!
//! ```text
//!  key = fid 16 bits, MAC 48 bits --keyed bijection--> low b bits: home bucket | remainder
//!
//!  bucket (64 bytes): [ meta | entry | entry | entry | entry | entry | entry | entry ]
//!  entry  (8 bytes):  [ remainder 64-b | 0.. | alternate 1 | static 1 | age 3 | bridge port 12 ]
//!  meta   (8 bytes):  [ version 32 | 16 counters of 2 bits: keys that live in their alternate ]
//! ```
//!
//! Bucket, alternate bit and remainder together *are* the key, so there are no false positives and nothing else to
//! compare. A key is stored in its home bucket or, if that is full, in one alternate (cuckoo hashing). A miss in the
//! home bucket is final if the key's overflow counter is zero. Hits and misses therefore take one cache line, except
//! for entries in alternate buckets (about one in fifteen at 75 % load). Learning stops at 90 % of the slots, or 10.2
//! bytes per entry. Displacement still finds room for static entries beyond 95 %.
//!
//! A flush needs no scan: the next image gives the bridge port a new number, so the old one reads as "unknown" at once.
//! The writer's sweep removes the entries later.
//!
//! Per burst, a worker calls:
//!
//! 1. [`MacTable::hash`] for all sources and destinations, and a prefetch of their buckets;
//! 2. a probe of each home bucket with the burst's [`Kernel`], and the steps of [`MacTable::find`] for keys that are
//!    not there;
//! 3. for a source: unknown -> a [`LearnEvent`] to the writer; known here -> [`Hit::refresh`] if [`Hit::is_stale`];
//!    known elsewhere -> [`Hit::move_to`] and a `LearnEvent` with `moved_from` (reserve the slot in the event ring
//!    *before* the move, or the writer's counts drift).
//!
//! Per iteration, the control thread calls: [`AgeClock::advance`]; [`MacWriter::learn`] for all events;
//! [`MacWriter::sweep`] for some buckets, then [`AgeClock::sweep_completed`] if the sweep is complete;
//! [`MacWriter::grow`] if [`MacWriter::is_crowded`].
//!
//! Tests explore the races under loom (`RUSTFLAGS="--cfg loom" cargo test -p fwd --release
//! mac::loom`). Under `cfg(miri)` and `cfg(loom)` only the scalar kernel and plain memory exist.

mod age;
mod batch;
mod bucket;
mod counts;
mod kernel;
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
mod kernel_x86;
mod memory;
mod permute;
mod store;
mod table;
mod word;
mod writer;

pub use age::{AgeClock, AgeEpoch, AgeTable, Clock};
pub(crate) use batch::{Candidate, FreshEntry, HomeBucket, KeyHasher};
pub(crate) use kernel::prefetch;
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
pub use kernel::{Avx2, Avx512};
pub use kernel::{Burst, Isa, Kernel, Scalar};
pub use permute::Seed;
pub use table::{Hashed, Hit, MacTable, TableError};
pub use writer::{
    EntryView, GrowthStage, LearnEvent, Learned, MacWriter, Refusal, Statistics, SweepProgress,
    Verdict,
};

#[cfg(test)]
#[cfg(loom)]
mod loom_tests;
#[cfg(test)]
#[cfg(not(loom))]
mod tests;
