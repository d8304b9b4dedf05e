//! Requests to the protocol thread for a round of pings, and their results.

use std::net::IpAddr;

use bridge_model::compile::NextHop;
use bridge_model::types::Name;
use protocols::underlay::{PingOutcome, PingRefusal, PingRequest};
use tokio::sync::oneshot;

/// A round of pings, with its reply channel.
#[derive(Debug)]
pub struct Request {
    pub ping: PingRequest,
    /// The controller's routes that contain the destination, each with its prefix length.
    pub routes: Vec<(u8, Vec<NextHop>)>,
    pub reply: oneshot::Sender<Result<Round, PingRefusal>>,
}

/// The result of a round of pings.
#[derive(Debug)]
pub struct Round {
    pub source: IpAddr,
    /// Each path with its outcome. Empty if there is no route.
    pub results: Vec<(Path, PingOutcome)>,
    /// The port names of the underlay links without carrier.
    pub links_down: Vec<Name>,
}

/// A path that was pinged.
#[derive(Debug)]
pub struct Path {
    /// The port name of the underlay link.
    pub link: String,
    pub next_hop: IpAddr,
    /// Whether a tunnel's flows take the path.
    pub is_used: bool,
}
