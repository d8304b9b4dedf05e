//! Reads the state of the two switch ports of a pseudowire from the BPDUs that they send.

use std::time::Duration;

use wire::bpdu::{Bpdu, Version};

const SECOND: Duration = Duration::from_secs(1);

/// The switch port behind this host's trunk, or behind the sibling's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Near,
    Far,
}

#[derive(Debug)]
pub(super) struct Tree {
    pub(super) hello_time: Duration,
    /// The forward delay of 802.1D. A rapid tree has none that matters: its ports agree by a handshake.
    pub(super) forward_delay: Option<Duration>,
    /// The side that last sent a BPDU as a designated port.
    pub(super) speaker: Side,
    /// When the hello time was last confirmed.
    hello_time_at: Duration,
    /// By side: the last BPDU.
    heard: [Option<Duration>; 2],
    /// By side: the last BPDU that claimed the designated role in the common tree.
    designated: [Option<Duration>; 2],
    /// Since when both sides claim that role.
    contested_since: Option<Duration>,
}

impl Tree {
    pub(super) const NEW: Self = Self {
        hello_time: SECOND,
        forward_delay: None,
        speaker: Side::Near,
        hello_time_at: Duration::ZERO,
        heard: [None; 2],
        designated: [None; 2],
        contested_since: None,
    };

    pub(super) fn record(&mut self, now: Duration, side: Side, bpdu: &Bpdu) {
        self.heard[side as usize] = Some(now);
        let Some(vector) = bpdu.tree else { return };
        // The bounds are those of 802.1D. Among several trees, the slowest counts.
        let hello_time = vector.hello_time.clamp(SECOND, 10 * SECOND);
        if hello_time >= self.hello_time || now >= self.hello_time_at + self.patience() {
            (self.hello_time, self.hello_time_at) = (hello_time, now);
        }
        self.forward_delay =
            (bpdu.version == Version::Stp).then(|| vector.forward_delay.clamp(SECOND, 30 * SECOND));
        if vector.is_designated {
            self.speaker = side;
        }
        if vector.is_designated && bpdu.per_vlan.is_none() {
            self.designated[side as usize] = Some(now);
            let is_contested =
                self.both_designated_at().is_some_and(|at| now < at + self.hello_time * 3 / 2);
            self.contested_since = is_contested.then(|| self.contested_since.unwrap_or(now));
        }
    }

    pub(super) const fn has_heard(&self, side: Side) -> bool {
        self.heard[side as usize].is_some()
    }

    pub(super) const fn forget(&mut self, side: Side) {
        (self.heard[side as usize], self.designated[side as usize]) = (None, None);
        self.contested_since = None;
    }

    /// Whether the near port only receives BPDUs, as a root port or a blocked one does.
    pub(super) fn is_near_passive(&self, now: Duration) -> bool {
        self.speaker == Side::Far && self.heard[0].is_some_and(|at| now >= at + self.hello_time)
    }

    /// Whether the BPDUs have ceased. One port of a working cable always sends them.
    pub(super) fn is_silent(&self, now: Duration) -> bool {
        self.heard[0].max(self.heard[1]).is_some_and(|at| now >= at + self.patience())
    }

    /// Whether both ports keep claiming the designated role, so that one cannot be hearing the other.
    pub(super) fn is_disputed(&self) -> bool {
        self.contested_since
            .is_some_and(|since| self.both_designated_at() > Some(since + self.hello_time * 2))
    }

    fn both_designated_at(&self) -> Option<Duration> {
        self.designated[0].min(self.designated[1])
    }

    /// The longest tolerated gap between BPDUs. A switch waits three hello times or, in 802.1D, at least 6 s.
    fn patience(&self) -> Duration {
        let floor = self.forward_delay.map_or(Duration::ZERO, |_| 4 * SECOND);
        (self.hello_time * 5 / 2).max(floor)
    }
}
