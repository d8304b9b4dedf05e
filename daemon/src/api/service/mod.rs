//! The gRPC services: requests in, replies out. No decision is made here.

mod accounting;
mod capture;
mod counters;
mod drops;
mod events;
mod fabric;
mod lags;
mod macs;
mod neighbors;
mod paging;
mod ports;
mod recovery;
mod state;
mod status;
mod suppression;
mod trace;
mod tunnels;

use std::time::{SystemTime, UNIX_EPOCH};

pub use capture::CaptureService;
pub use counters::CounterService;
pub use events::EventService;
pub use fabric::FabricService;
pub use lags::LagService;
pub use recovery::RecoveryService;
pub use state::StateService;
pub(crate) use status::condition;
pub use suppression::SuppressionService;
pub use trace::TraceService;

use crate::state::clock::duration;

/// A moment on the wire.
fn timestamp(moment: SystemTime) -> pbjson_types::Timestamp {
    let since = duration(moment.duration_since(UNIX_EPOCH).unwrap_or_default());
    pbjson_types::Timestamp { seconds: since.seconds, nanos: since.nanos }
}
