//! Limits on the state that a host accepts from its controller.

/// Maximum number of external VTEPs. Each takes one of the host's 4,095 counter slots.
pub const VTEPS: usize = 2048;
/// Maximum number of pairs of VNI and VTEP.
pub const PEERS: usize = 262_144;
/// Maximum number of remote MACs.
pub const MACS: usize = 1_000_000;
/// Maximum number of VTEPs per MAC, and of next hops per route.
pub const PATHS: usize = 8;
/// Maximum number of IP addresses per MAC.
pub const ADDRESSES: usize = 16;
/// Maximum number of routes.
pub const ROUTES: usize = 65_536;
/// Maximum number of VNIs assigned by the controller.
pub const VNIS: usize = 65_536;
/// Maximum number of problems reported by the controller.
pub const PROBLEMS: usize = 64;
/// Maximum length of a controller's text, in characters.
pub const TEXT: usize = 500;
