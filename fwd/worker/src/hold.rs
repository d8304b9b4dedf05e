//! Leaves the frames of an access port in its receive queue while the tables have its link down (rule 2.3).
//!
//! A VM sends as soon as its link is up, but the tables follow only after a link poll and a compile. A frame that waits
//! for them is learned on the port's new bridge port, which no earlier flush covers, and its reply has a way back.

/// The hold state of one receive queue.
#[derive(Debug)]
pub(crate) struct Hold {
    /// Whether the queue is free of frames from before the link went down. Such frames are read, and so dropped, because
    /// they would be outdated when the link returns.
    is_drained: bool,
}

impl Hold {
    /// The state of a device that has just been opened.
    pub(crate) const NEW: Self = Self { is_drained: true };

    /// Calls `receive`, unless the queue's frames have to wait. Both return whether frames were received.
    #[inline]
    pub(crate) fn poll(&mut self, is_held: bool, receive: impl FnOnce() -> bool) -> bool {
        if is_held && self.is_drained {
            return false;
        }
        let has_frames = receive();
        self.is_drained = is_held && !has_frames;
        has_frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UP: bool = false;
    const DOWN: bool = true;

    /// Each step is the link in the tables, the bursts that arrive, and the bursts left in the queue after one poll.
    #[track_caller]
    fn check(steps: &[(bool, u8, u8)]) {
        let (mut hold, mut queued) = (Hold::NEW, 0_u8);
        for (step, &(is_held, arriving, left)) in steps.iter().enumerate() {
            queued += arriving;
            let before = queued;
            let has_frames = hold.poll(is_held, || {
                queued = queued.saturating_sub(1);
                before > 0
            });
            assert_eq!((queued, has_frames), (left, left < before), "step {step}");
        }
    }

    #[test]
    fn first_frames_of_a_new_device_wait_for_link_up() {
        check(&[(DOWN, 2, 2), (DOWN, 0, 2), (UP, 0, 1), (UP, 0, 0)]);
    }

    #[test]
    fn each_link_down_drains_the_queue_before_frames_wait() {
        let flap = [(UP, 3, 2), (DOWN, 0, 1), (DOWN, 0, 0), (DOWN, 0, 0), (DOWN, 1, 1), (UP, 0, 0)];
        check(&flap.repeat(2));
    }

    #[test]
    fn empty_poll_before_link_down_does_not_count_as_drained() {
        check(&[(UP, 0, 0), (DOWN, 1, 0)]);
    }
}
