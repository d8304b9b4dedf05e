//! The number by which a tunnel packet names the Ethernet segment that its frame came from.

use std::fmt;

/// Identifies the Ethernet segment behind one of a bridge's VLAN links, numbered from 1 within that bridge. It is
/// carried in a [`Mark`](crate::tunnel::Mark).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(transparent)]
pub struct SegmentId(pub u8);

impl SegmentId {
    /// No segment: an access port, or a tunnel.
    pub const NONE: Self = Self(0);
    /// The largest segment ID that fits in a tunnel mark. The next value, 0x7f, denotes a redirected frame.
    pub const MAX: Self = Self(0x7e);
    /// The largest segment ID in a bridge with isolated ports, whose frames take the two above it.
    pub const MAX_WITH_ISOLATION: Self = Self(0x7c);
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
