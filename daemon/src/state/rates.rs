//! Computes rates from recent counter readings.

use std::collections::VecDeque;
use std::time::Duration;

/// Time span over which a rate is computed.
const SPAN: Duration = Duration::from_secs(2);

/// Readings of counters over the last two seconds.
#[derive(Debug)]
pub struct Window<T> {
    readings: VecDeque<(Duration, T)>,
}

impl<T> Default for Window<T> {
    fn default() -> Self {
        Self { readings: VecDeque::new() }
    }
}

impl<T> Window<T> {
    /// Adds a reading. Times must be ascending.
    pub fn push(&mut self, now: Duration, reading: T) {
        self.readings.push_back((now, reading));
        // Keep the newest reading that is at least `SPAN` old, and drop older ones.
        while self.readings.get(1).is_some_and(|(time, _)| *time + SPAN <= now) {
            self.readings.pop_front();
        }
    }

    pub fn newest(&self) -> Option<&T> {
        self.readings.back().map(|(_, reading)| reading)
    }

    /// Returns the per-second rate of the counter that `value` reads, or 0 with fewer than two readings.
    pub fn per_second(&self, value: impl Fn(&T) -> u64) -> f64 {
        let (Some((from, first)), Some((to, last))) = (self.readings.front(), self.readings.back())
        else {
            return 0.0;
        };
        let seconds = to.saturating_sub(*from).as_secs_f64();
        if seconds <= 0.0 {
            return 0.0;
        }
        #[expect(clippy::cast_precision_loss, reason = "a rate is shown with three digits")]
        let grown = value(last).saturating_sub(value(first)) as f64;
        grown / seconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats the rate as text, which is exact for whole numbers over whole seconds.
    fn rate(window: &Window<u64>) -> String {
        window.per_second(|x| *x).to_string()
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn rate_covers_the_last_two_seconds() {
        let mut window = Window::default();
        assert_eq!(rate(&window), "0");
        window.push(at(1), 1000);
        assert_eq!(rate(&window), "0");

        for (second, value) in [(2, 1000), (3, 1000), (4, 1010), (5, 1020)] {
            window.push(at(second), value);
        }

        assert_eq!(rate(&window), "10");
        assert_eq!(window.readings.len(), 3);
    }

    #[test]
    fn decreasing_counter_has_rate_zero() {
        let mut window = Window::default();
        window.push(at(1), 9);
        window.push(at(2), 3);

        assert_eq!(rate(&window), "0");
    }
}
