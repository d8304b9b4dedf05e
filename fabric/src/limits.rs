//! How much a host takes from its controller.

/// External VTEPs. Each takes one of the host's 4,095 sets of counters.
pub const VTEPS: usize = 2048;
/// Pairs of VNI and VTEP.
pub const PEERS: usize = 262_144;
/// Remote MACs.
pub const MACS: usize = 1_000_000;
/// VTEPs of one MAC, and next hops of one route.
pub const PATHS: usize = 8;
/// IP addresses of one MAC.
pub const ADDRESSES: usize = 16;
/// Routes.
pub const ROUTES: usize = 65_536;
/// VNIs that the controller chooses.
pub const VNIS: usize = 65_536;
/// Problems that the controller reports.
pub const PROBLEMS: usize = 64;
/// Characters that are kept of a controller's text.
pub const TEXT: usize = 500;
