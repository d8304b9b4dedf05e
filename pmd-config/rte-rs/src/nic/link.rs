//! Cached link state of a NIC, and the schedule for polling it.

/// Link state as reported by the driver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Carrier {
    #[default]
    Down,
    Up {
        speed_mbps: Option<u32>,
    },
}

/// The last known carrier state and the time of the next poll, in TSC ticks.
#[derive(Debug, Default)]
pub(crate) struct LinkWatch {
    carrier: Carrier,
    next_poll: u64,
    /// Whether we set the link down. It is then not polled: a poll may bring it up again, or return a cached "up".
    is_held_down: bool,
}

impl LinkWatch {
    pub(crate) const fn carrier(&self) -> Carrier {
        self.carrier
    }

    pub(crate) const fn is_due(&self, now: u64) -> bool {
        !self.is_held_down && now >= self.next_poll
    }

    /// Records a poll result. A link that is down is not polled again for `down_interval` ticks.
    pub(crate) fn record(&mut self, carrier: Carrier, now: u64, down_interval: u64) {
        if !self.is_held_down {
            self.carrier = carrier;
            self.next_poll =
                if carrier == Carrier::Down { now.saturating_add(down_interval) } else { 0 };
        }
    }

    pub(crate) const fn hold_down(&mut self) {
        *self = Self { carrier: Carrier::Down, next_poll: 0, is_held_down: true };
    }

    pub(crate) const fn is_held_down(&self) -> bool {
        self.is_held_down
    }

    pub(crate) const fn release(&mut self) {
        self.is_held_down = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UP: Carrier = Carrier::Up { speed_mbps: Some(10_000) };

    #[test]
    fn link_polls_are_delayed_only_while_down() {
        let mut watch = LinkWatch::default();
        watch.record(Carrier::Down, 100, 50);
        assert_eq!([149, 150].map(|now| watch.is_due(now)), [false, true]);
        watch.record(UP, 150, 50);
        assert!(watch.is_due(150));
        assert_eq!(watch.carrier(), UP);
    }

    #[test]
    fn held_down_link_stays_down_until_released_and_polled() {
        let mut watch = LinkWatch::default();
        watch.record(UP, 0, 0);
        watch.hold_down();
        watch.record(UP, 1, 0);
        assert_eq!((watch.carrier(), watch.is_due(u64::MAX)), (Carrier::Down, false));
        watch.release();
        assert_eq!((watch.carrier(), watch.is_due(2)), (Carrier::Down, true));
    }
}
