//! Exponential back-off for blocked ports: a fault that returns is blocked for longer each time.

use std::collections::BTreeMap;
use std::time::Duration;

/// The length of the first block.
const FIRST: Duration = Duration::from_secs(30);
/// Maximum number of doublings, which gives a block of about an hour.
const DOUBLINGS: u32 = 7;
/// After a port has stayed unblocked for this long, its next block lasts [`FIRST`] again.
const RESET_AFTER: Duration = Duration::from_secs(3600);

/// For each key, the number of recent blocks and when the last one began or ended.
#[derive(Debug)]
pub(crate) struct Backoff<K>(BTreeMap<K, (u32, Duration)>);

impl<K> Default for Backoff<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord> Backoff<K> {
    /// Records a block that begins at `now`, and returns its earliest end.
    pub(crate) fn block(&mut self, now: Duration, key: K) -> Duration {
        let (times, last) = self.0.entry(key).or_insert((0, now));
        if now.saturating_sub(*last) >= RESET_AFTER {
            *times = 0;
        }
        let until = now + FIRST * 2_u32.pow(*times);
        (*times, *last) = ((*times + 1).min(DOUBLINGS), now);
        until
    }

    /// Records the end of a block.
    pub(crate) fn open(&mut self, now: Duration, key: &K) {
        if let Some((_, last)) = self.0.get_mut(key) {
            *last = now;
        }
    }

    /// Removes the entries whose key no longer exists.
    pub(crate) fn retain(&mut self, is_there: impl Fn(&K) -> bool) {
        self.0.retain(|key, _| is_there(key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_time_doubles_up_to_an_hour_and_resets_after_an_hour_unblocked() {
        let mut backoff = Backoff::default();
        let mut now = Duration::ZERO;
        let mut times = Vec::new();
        for _ in 0..9 {
            let until = backoff.block(now, ());
            times.push(until.saturating_sub(now).as_secs());
            now = until;
            backoff.open(now, &());
            now += RESET_AFTER.saturating_sub(Duration::from_secs(1));
        }
        assert_eq!(times, [30, 60, 120, 240, 480, 960, 1920, 3840, 3840]);

        now += Duration::from_secs(1);
        assert_eq!(backoff.block(now, ()), now + FIRST);
    }
}
