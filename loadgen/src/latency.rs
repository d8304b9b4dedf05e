//! Frame latencies, measured from the time at which each frame was due.

use hdrhistogram::{CreationError, Histogram};
use serde::Serialize;

/// Significant digits of the histogram: a resolution of 0.1 %.
const DIGITS: u8 = 3;
/// Upper bound of the histogram in seconds, longer than any wait for a frame. Larger values are clamped.
const SECONDS_MAX: u64 = 60;

/// The latencies of a run in ticks.
#[derive(Clone, Debug)]
pub struct Latency {
    histogram: Histogram<u64>,
    ticks_per_second: u64,
}

/// Quantiles in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Quantiles {
    /// The minimum.
    pub min: f64,
    /// The median.
    pub p50: f64,
    /// The 90th percentile.
    pub p90: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    #[serde(rename = "p99.9")]
    pub p999: f64,
    /// The maximum.
    pub max: f64,
}

/// Latency in microseconds at each of [`Curve::PERCENTILES`], and the maximum at 100.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Curve(pub Vec<(f64, f64)>);

impl Curve {
    /// The reported percentiles, which get denser towards the tail.
    pub const PERCENTILES: [f64; 10] =
        [0.0, 25.0, 50.0, 75.0, 90.0, 95.0, 99.0, 99.9, 99.99, 99.999];

    /// Builds the curve of all `latencies` combined; `None` if nothing arrived.
    pub fn of<'l>(latencies: impl Iterator<Item = &'l Latency>) -> Option<Self> {
        let all = latencies.cloned().reduce(|mut sum, other| {
            sum.merge(&other);
            sum
        })?;
        if all.histogram.is_empty() {
            return None;
        }
        let at = |percentile: f64| {
            (percentile, all.microseconds(all.histogram.value_at_percentile(percentile)))
        };
        let points = Self::PERCENTILES.into_iter().map(at);
        let worst = (100.0, all.microseconds(all.histogram.max()));
        Some(Self(points.chain([worst]).collect()))
    }

    /// Builds the curve that has the median of `curves` at each percentile; `None` if there are none.
    pub fn median(curves: &[Self]) -> Option<Self> {
        let point = |index: usize| {
            let mut all: Vec<(f64, f64)> =
                curves.iter().filter_map(|curve| curve.0.get(index).copied()).collect();
            all.sort_by(|one, other| one.1.total_cmp(&other.1));
            all.get(all.len() / 2).copied()
        };
        (0..curves.first()?.0.len()).map(point).collect::<Option<_>>().map(Self)
    }
}

impl Latency {
    /// An empty histogram. All its memory is allocated here.
    pub fn new(ticks_per_second: u64) -> Result<Self, CreationError> {
        let most = ticks_per_second.saturating_mul(SECONDS_MAX);
        let histogram = Histogram::new_with_bounds(1, most, DIGITS)?;
        Ok(Self { histogram, ticks_per_second })
    }

    /// Records a frame that was due at `due` and arrived at `now`.
    #[inline]
    pub fn record(&mut self, due: u64, now: u64) {
        self.histogram.saturating_record(now.saturating_sub(due).max(1));
    }

    pub fn merge(&mut self, other: &Self) {
        // Adding cannot fail, because all histograms have the same bounds.
        let _ = self.histogram.add(&other.histogram);
    }

    /// The quantiles; `None` if nothing arrived.
    pub fn quantiles(&self) -> Option<Quantiles> {
        if self.histogram.is_empty() {
            return None;
        }
        let at = |quantile| self.microseconds(self.histogram.value_at_quantile(quantile));
        Some(Quantiles {
            min: self.microseconds(self.histogram.min()),
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: self.microseconds(self.histogram.max()),
        })
    }

    #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
    fn microseconds(&self, ticks: u64) -> f64 {
        let exact = ticks as f64 * 1e6 / self.ticks_per_second as f64;
        (exact * 1000.0).round() / 1000.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pace::Pacer;

    const TICKS: u64 = 1_000_000;

    #[test]
    fn single_frame_latency_is_recorded_exactly() {
        let mut latency = Latency::new(TICKS).unwrap();
        assert_eq!(latency.quantiles(), None);
        latency.record(100, 150);
        let quantiles = latency.quantiles().unwrap();
        assert!((quantiles.p50 - 50.0).abs() < f64::EPSILON, "{quantiles:?}");
        assert!((quantiles.max - 50.0).abs() < f64::EPSILON, "{quantiles:?}");
    }

    #[test]
    fn latency_curve_combines_all_streams_and_is_monotonic() {
        let mut latencies = [Latency::new(TICKS).unwrap(), Latency::new(TICKS).unwrap()];
        assert_eq!(Curve::of(latencies.iter()), None);
        for took in 0..100 {
            latencies[0].record(0, took);
            latencies[1].record(0, 1000);
        }
        let Curve(points) = Curve::of(latencies.iter()).unwrap();
        assert!(points.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1), "{points:?}");
        assert_eq!(points.last(), Some(&(100.0, 1000.0)));
        assert!(points[1].1 < 100.0, "{points:?}");
    }

    #[test]
    fn median_curve_ignores_a_stalled_window() {
        let curve = |p50, p99| Curve(vec![(50.0, p50), (99.0, p99)]);
        let windows = [curve(5.0, 9000.0), curve(7.0, 20.0), curve(6.0, 10.0)];
        assert_eq!(Curve::median(&windows), Some(curve(6.0, 20.0)));
        assert_eq!(Curve::median(&[]), None);
    }

    /// Models a device with 10 us latency that stalls for half a second. Frames that were due during the stall are sent
    /// late, and their wait counts as latency.
    #[test]
    fn stall_adds_latency_to_all_frames_due_during_it() {
        let mut latency = Latency::new(TICKS).unwrap();
        let mut pacer = Pacer::new(Some(1000.0), TICKS);
        for frame in 0..1000_u64 {
            let due = frame * 1000;
            let sent = if (250_000..750_000).contains(&due) { 750_000 } else { due };
            latency.record(pacer.take(sent), sent + 10);
        }
        let quantiles = latency.quantiles().unwrap();
        assert!(quantiles.min < 11.0, "{quantiles:?}");
        assert!((quantiles.p90 - 400_000.0).abs() < 2000.0, "{quantiles:?}");
        assert!((quantiles.max - 500_010.0).abs() < 1000.0, "{quantiles:?}");
    }
}
