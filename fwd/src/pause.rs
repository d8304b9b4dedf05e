//! Back-pressure on an access port that sends nothing but a storm.
//!
//! Only a lookup shows that a frame is unknown unicast, so a frame that storm control refuses has cost two cache misses
//! by then. A busy worker therefore takes fewer of them, and the rest stay with their sender or its device. A worker
//! with nothing else to do is back within a few empty turns.

use crate::frame::BURST;
use crate::image::{InterfaceImage, NO_TPID};

/// For how many turns a receive queue should not be polled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pause(u8);

impl Pause {
    /// The next turn polls it.
    pub const NONE: Self = Self(0);
    const STORM: Self = Self(3);
    /// A burst of so many frames shows that more are waiting. Some drivers give no more at once.
    const LONG_BURST: usize = BURST / 2;

    /// After a burst of so many frames, all of which storm control has refused. Trunks and underlay links never pause:
    /// their queues also hold the frames of others, and LACP and BFD.
    #[inline]
    pub(crate) const fn after_storm(interface: &InterfaceImage, frames: usize) -> Self {
        let is_shared =
            interface.tpid != NO_TPID || interface.has_underlay || interface.lag_member != 0;
        if is_shared || frames < Self::LONG_BURST { Self::NONE } else { Self::STORM }
    }

    /// Lets a turn pass. True if that turn leaves the queue out.
    #[inline]
    pub const fn skips_turn(&mut self) -> bool {
        let skips = self.0 > 0;
        self.0 = self.0.saturating_sub(1);
        skips
    }
}
