//! Status views of the underlay's neighbours, BFD sessions and paths.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::reach::Echo;
use bridge_model::types::{MacAddr, Name, UnderlayId};
use wire::bfd::{Diagnostic, State};

/// The reachability state of a neighbour (RFC 4861 section 7.3.2; ARP is treated alike). A next hop is always in use,
/// so the RFC's `DELAY` is part of [`Self::Stale`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NeighborState {
    /// The MAC is being resolved.
    Incomplete,
    /// The neighbour has replied recently.
    Reachable,
    /// The MAC is known from an unsolicited message. It is used, but not confirmed yet.
    Stale,
    /// The neighbour is being probed. Its MAC is used meanwhile.
    Probe,
    /// The neighbour does not reply. It is solicited indefinitely, less often when many have failed.
    Failed,
}

impl NeighborState {
    /// Returns the state's name as shown to users.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Incomplete => "incomplete",
            Self::Reachable => "reachable",
            Self::Stale => "stale",
            Self::Probe => "probe",
            Self::Failed => "failed",
        }
    }
}

/// The status of a next hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeighborView {
    /// The next hop's link.
    pub link: UnderlayId,
    /// The next hop's IP address.
    pub ip: IpAddr,
    /// The reachability state.
    pub state: NeighborState,
    /// The next hop's MAC, while it is in use.
    pub mac: Option<MacAddr>,
    /// When the next hop entered this state, on the caller's clock.
    pub since: Duration,
    /// Whether the next hop has stopped answering: it has failed, or it is watched and has missed three checks. In the
    /// second case its MAC is still in use.
    pub is_silent: bool,
}

/// Whether a BFD session is single-hop or multihop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hops {
    /// Both addresses are on one link (RFC 5881): UDP port 3784, and only packets with TTL 255 are accepted.
    Single,
    /// The peer is behind routers, or one of the addresses is not on the link (RFC 5883): UDP port 4784.
    Multi,
}

/// A BFD session. The names are those of RFC 5880 section 6.8.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BfdView {
    /// The local session state.
    pub state: State,
    /// Why the session last left the state Up.
    pub diagnostic: Diagnostic,
    /// The state that the peer announced last.
    pub remote_state: State,
    /// The reason that the peer announced last.
    pub remote_diagnostic: Diagnostic,
    /// Single hop or multihop.
    pub hops: Hops,
    /// The local discriminator.
    pub local_discriminator: u32,
    /// The peer's discriminator; 0 if it is not known.
    pub remote_discriminator: u32,
    /// The interval between our packets, before jitter.
    pub transmit_interval: Duration,
    /// After this silence the session goes down; `None` if the peer has not been heard yet.
    pub detection_time: Option<Duration>,
    /// The number of times that the session came up.
    pub ups: u64,
    /// When our state changed last.
    pub last_change: Duration,
    /// Whether frames are sent to the peer, according to the last [`super::Action::PeerUp`] or
    /// [`super::Action::PeerDown`]; true if there was none.
    pub peer_is_up: bool,
}

/// The state of path MTU discovery for a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PathMtuState {
    /// The peer has not replied to a ping, which it is not required to do.
    Unknown,
    /// A ping of the current MTU was answered.
    Confirmed,
    /// Pings of the current MTU are lost while short ones are answered; the search is running.
    Searching,
}

impl PathMtuState {
    /// Returns the state's name as shown to users.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Confirmed => "confirmed",
            Self::Searching => "searching",
        }
    }
}

/// The path MTU to a peer, over all its paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathMtuView {
    /// The largest IP packet that reaches the peer, in bytes; 0 without a path.
    pub mtu: u16,
    /// The smallest link MTU of the paths, in bytes; 0 without a path.
    pub link_mtu: u16,
    /// The combined discovery state: `Searching` if any path is searching, `Confirmed` if all are confirmed, otherwise
    /// `Unknown`.
    pub state: PathMtuState,
}

/// The liveness of one path to a peer, best first. Flows use the paths in the best state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PathState {
    /// No fault is known.
    Up,
    /// The path is new or has recovered, and must work for some seconds before flows move to it.
    HoldDown,
    /// The next hop does not answer ARP or ND.
    NextHopSilent,
    /// Probes do not reach the peer by this path, while they do by another.
    Lost,
}

impl PathState {
    /// Whether the path has a fault now.
    pub const fn is_failed(self) -> bool {
        matches!(self, Self::NextHopSilent | Self::Lost)
    }
}

/// The status of one path to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathView {
    /// The egress link.
    pub link: UnderlayId,
    /// The neighbour on that link.
    pub next_hop: IpAddr,
    /// The liveness.
    pub state: PathState,
    /// When the path entered this state, on the caller's clock.
    pub since: Duration,
    /// Whether flows take the path, provided that its next hop is resolved.
    pub is_used: bool,
    /// The number of times that the path has failed.
    pub failures: u64,
    /// The largest IP packet that reaches the peer by this path, in bytes.
    pub mtu: u16,
    /// When the last check or search of `mtu` ended; `None` before the first has.
    pub mtu_checked: Option<Duration>,
}

/// The status of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// The name of the host or tunnel.
    pub name: Name,
    /// The peer's BFD session, if it has one.
    pub bfd: Option<BfdView>,
    /// The path MTU to the peer.
    pub path_mtu: PathMtuView,
    /// The paths to the peer, in the order of the table.
    pub paths: Vec<PathView>,
    /// The best result of the last pings on any path.
    pub echo: Echo,
    /// The longest time that it takes to notice that the peer has gone or returned.
    pub lag: Duration,
}
