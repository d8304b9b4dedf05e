//! The limits of a port on flooded traffic and on learned MACs.

/// Limits on flooded traffic, each a token bucket; `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StormLimits {
    /// The limit for broadcast frames (destination ff:ff:ff:ff:ff:ff).
    pub broadcast: Option<StormRate>,
    /// The limit for multicast frames other than broadcast.
    pub multicast: Option<StormRate>,
    /// The limit for unicast frames whose destination is not in the MAC table.
    pub unknown_unicast: Option<StormRate>,
}

impl StormLimits {
    /// No limit.
    pub const NONE: Self = Self { broadcast: None, multicast: None, unknown_unicast: None };

    /// The default limits of a port. The broadcast limit is far above the rate of a segment with thousands of end
    /// hosts, and far below the rate of a loop. Multicast is higher to allow streams. Unknown unicast allows a large
    /// burst, because every MAC is unknown after a fail-over or flush until it transmits.
    pub const STANDARD: Self = Self {
        broadcast: Some(StormRate::per_second(10_000)),
        multicast: Some(StormRate::per_second(100_000)),
        unknown_unicast: Some(StormRate { frames_per_second: 1_000_000, burst: 1_000_000 }),
    };
}

/// A token bucket in frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StormRate {
    /// Frames per second, at least 1.
    pub frames_per_second: u32,
    /// Bucket depth in frames, at least 1.
    pub burst: u32,
}

impl StormRate {
    /// A rate that allows bursts of a tenth of a second.
    pub const fn per_second(frames_per_second: u32) -> Self {
        let tenth = frames_per_second / 10;
        Self { frames_per_second, burst: if tenth == 0 { 1 } else { tenth } }
    }
}

/// A limit on the number of learned MACs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MacLimit {
    /// Maximum number of learned entries; static ones do not count.
    pub entries: u32,
    /// The action for a frame whose source can no longer be learned.
    pub over: OverLimit,
}

/// The action for a frame from a new MAC beyond the MAC limit. The MAC is never learned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OverLimit {
    /// The frame is forwarded anyway.
    #[default]
    Forward,
    /// Dropped as [`DropReason::MacLimit`].
    ///
    /// [`DropReason::MacLimit`]: crate::catalog::reason::DropReason::MacLimit
    Drop,
}
