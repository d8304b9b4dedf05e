//! Per-worker frame counters, written without atomic read-modify-writes and read without tearing.
//!
//! One thread writes a block and any thread reads it. During an iteration the writer counts in private memory. At the
//! end, when its TX buffers are empty, it publishes the changed ports under a sequence lock. A reader therefore sees
//! only states in which every frame is accounted for: [`Accounting::difference`] is 0 at any instant, not only at rest.
//!
//! A reader of many ports would rarely fit between two iterations of a busy worker. So while
//! [`WorkerCounters::snapshot`] runs, the writer postpones publication. The writer does not wait: it keeps counting in
//! private memory.

mod journal;
mod released;
mod shared;
mod slots;
mod snapshot;
mod tx_meta;
mod writer;

pub use released::ReleasedCounts;
pub use shared::WorkerCounters;
pub use slots::{CounterLayout, CounterSlots, Owner, PortSlot, TrunkBlock};
pub use snapshot::{Accounting, Lost, PortSnapshot, Snapshot, Traffic, VidSnapshot};
pub use tx_meta::TxMeta;
pub(crate) use tx_meta::WITHOUT_LEASE;
pub(crate) use writer::VidCounters;
pub use writer::{CounterWriter, counters};
