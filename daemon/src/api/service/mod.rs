//! The gRPC services. They convert requests and responses, and hold no policy.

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
mod ping;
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
pub use ping::PingService;
pub use recovery::RecoveryService;
pub use state::StateService;
pub(crate) use status::condition;
pub use suppression::SuppressionService;
pub use trace::TraceService;

use crate::state::clock::duration;

/// Converts a system time to a protobuf timestamp.
fn timestamp(time: SystemTime) -> pbjson_types::Timestamp {
    let since = duration(time.duration_since(UNIX_EPOCH).unwrap_or_default());
    pbjson_types::Timestamp { seconds: since.seconds, nanos: since.nanos }
}
