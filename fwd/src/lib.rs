//! The data plane: pipeline, MAC table, counters.
//!
//! **Architecture invariant:** the packet path has no allocation, lock, system call, logging, panic or `dyn`. The crate
//! depends on neither DPDK nor an async runtime, so it runs under Miri, loom, fuzzers and benches. Time is passed in as
//! an argument.
//!
//! ```text
//!  control side                                        a worker
//!  Tables -> Image -> Publisher ==== mailboxes ====> Worker::burst
//!  Learner <======================= learn events ====   |
//!     |  inserts, ages, removes                         |  looks up, refreshes, moves
//!     +------------------> MacTable <-------------------+
//! ```

pub mod capture;
mod checksum;
pub mod counters;
mod duplicates;
mod events;
pub mod frame;
pub mod heap;
mod image;
mod isa;
pub mod lag;
mod learner;
mod live;
pub mod mac;
pub mod neighbors;
mod pause;
mod pending;
mod pins;
mod pipeline;
mod policer;
mod publication;
mod standby_trunk;
mod storm;
pub mod strays;
mod sync;
mod takeover_monitor;
pub mod trace;
pub mod underlay;

pub use events::{
    Copies, DropSample, FrameOutcome, FrameReport, PROTOCOL_LEN, PUNT_LEN, ProtocolEvent,
    ProtocolFrame, PuntFrame, SAMPLE_LEN,
};
pub use frame::{BURST, Frame, FrameBurst, Io};
pub use image::{Image, ImageError, ImageParts};
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
pub use isa::time_stamp;
pub use learner::{
    AnnounceResult, Backlog, Change, Changes, FlushedBridgePort, History, LEARN_RING, LearnCause,
    Learner, LearnerOptions, LimitScope, MAX_MOVES, PinnedMac, PollOutcome, QUIET,
    RESTORED_LIFETIME, Record, Released, Step,
};
pub use live::LiveState;
pub use pause::Pause;
pub use pipeline::{ReplayTarget, Worker, WorkerParts};
pub use policer::PolicerRegistry;
pub use publication::{ImageReceiver, Publisher, publication};
pub use standby_trunk::{StandbyListener, TrunkSource};
pub use takeover_monitor::TakeoverMonitor;
