//! Back-pressure on an access port that sends nothing but a storm, or far more than a rate limit allows.
//!
//! Only a lookup shows that a frame is unknown unicast, so a frame that storm control drops has already cost two cache
//! misses. A busy worker therefore polls such a port less often, and the excess stays with the sender or its device. An
//! otherwise idle worker polls again after a few empty iterations.

use crate::frame::LONG_BURST;
use crate::image::{InterfaceImage, NO_TPID};

/// The number of iterations for which an RX queue is not polled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pause(u8);

impl Pause {
    /// Poll the queue in the next iteration.
    pub const NONE: Self = Self(0);
    const STORM: Self = Self(3);

    /// Returns the pause after storm control or rate limits dropped a whole burst of `frames`. Trunks and underlay
    /// links never pause: their queues also hold other senders' frames, LACP and BFD.
    #[inline]
    pub(crate) const fn after_excess(interface: &InterfaceImage, frames: usize) -> Self {
        let is_shared =
            interface.tpid != NO_TPID || interface.has_underlay || interface.lag_member != 0;
        if is_shared || frames < LONG_BURST { Self::NONE } else { Self::STORM }
    }

    /// Counts down one iteration. Returns true if the queue is skipped in it.
    #[inline]
    pub const fn skip_poll(&mut self) -> bool {
        let skips = self.0 > 0;
        self.0 = self.0.saturating_sub(1);
        skips
    }
}
