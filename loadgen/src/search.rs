//! Searches for the highest rate that a device sustains, and measures latency at fractions of it.
//!
//! The search bisects between a passing and a failing rate, as RFC 2544, 26.1 allows, until the range is 1 % of its
//! upper end. A rate passes if one of three trials passes, because other programs on the cores can only add loss. A
//! trial that misses a tenth of its frames is not repeated. *Zero-loss rate* (NDR) means that no frame is lost,
//! *partial-loss rate* (PDR) that at most one in 200 is.

use std::fmt;

use serde::Serialize;

use crate::latency::Curve;

/// Maximum number of trials per rate.
const TRIALS: usize = 3;
/// The search ends when the range is this fraction of its upper end.
const WIDTH: f64 = 0.01;
/// The search gives up below this fraction of the first rate tried.
const LEAST: f64 = 0.001;
/// The fraction of frames that may be lost at the partial-loss rate.
pub const PARTIAL: f64 = 0.005;

/// The latency measurements that follow a search.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The loads, as fractions of the zero-loss rate.
    pub loads: Vec<f64>,
    /// Number of runs that share the time of a load. Each percentile is their median, so that a stall of the machine
    /// spoils only the run in which it falls.
    pub windows: u32,
}

/// The result of one trial at a fixed rate.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Trial {
    /// The target rate in frames per second, over all streams.
    pub rate: f64,
    /// Frames that were sent.
    pub sent: u64,
    /// Frames that were not received correctly.
    pub lost: u64,
    /// Frames that were due but not sent, because the device or the generator was too slow.
    pub unsent: u64,
}

impl Trial {
    /// Tolerance for unsent frames at the end of a trial, in seconds of traffic.
    const SLACK: f64 = 0.001;

    /// Whether so many frames are missing that interference from other programs cannot be the cause.
    const fn is_hopeless(&self) -> bool {
        (self.lost + self.unsent) * 10 > self.sent + self.unsent
    }

    /// Whether the rate was actually sent, and at most the fraction `share` was lost.
    #[expect(clippy::cast_precision_loss, reason = "a share")]
    pub fn passes(&self, share: f64) -> bool {
        let kept_up = self.unsent as f64 <= (self.rate * Self::SLACK).max(1.0);
        kept_up && self.sent > 0 && self.lost as f64 <= self.sent as f64 * share
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rate, sent, lost, unsent } = self;
        write!(
            f,
            "{:.3} million frames/s: {lost} of {sent} lost, {unsent} not sent in time",
            rate / 1e6
        )
    }
}

/// The results of a rate search.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct SearchResult {
    /// The highest rate at which nothing was lost, in frames per second; 0 if there was none.
    pub zero_loss: f64,
    /// The highest rate at which at most [`PARTIAL`] was lost.
    pub partial_loss: f64,
    /// Every trial, in order.
    pub trials: Vec<Trial>,
    /// Latencies at fractions of the zero-loss rate.
    pub loads: Vec<Load>,
}

/// Latencies at a load.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Load {
    /// The load as a fraction of the zero-loss rate.
    pub of_zero_loss: f64,
    /// The counts of the trial.
    #[serde(flatten)]
    pub trial: Trial,
    /// Microseconds from a frame's due time to its arrival.
    pub latency_us: Option<Curve>,
}

impl SearchResult {
    /// Searches for both rates up to `most`, calling `trial` for each rate to test.
    ///
    /// # Errors
    /// Returns the first error of `trial`.
    pub fn search<E>(most: f64, mut trial: impl FnMut(f64) -> Result<Trial, E>) -> Result<Self, E> {
        let mut found = Self::default();
        let mut passes = |rate: f64, share: f64| -> Result<bool, E> {
            for _ in 0..TRIALS {
                let trial = trial(rate)?;
                found.trials.push(trial);
                if trial.passes(share) {
                    return Ok(true);
                }
                if trial.is_hopeless() {
                    break;
                }
            }
            Ok(false)
        };
        let zero_loss = highest((0.0, most), |rate| passes(rate, 0.0))?;
        let partial_loss = highest((zero_loss, most), |rate| passes(rate, PARTIAL))?;
        (found.zero_loss, found.partial_loss) = (zero_loss, partial_loss);
        Ok(found)
    }
}

impl fmt::Display for SearchResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (zero, partial) = (self.zero_loss / 1e6, self.partial_loss / 1e6);
        write!(
            f,
            "found: {zero:.3} million frames/s without loss, {partial:.3} with at most 0.5 % loss"
        )?;
        for Load { of_zero_loss, trial, latency_us } in &self.loads {
            write!(f, "\nlong run at {:.0} %, {trial}", of_zero_loss * 100.0)?;
            let mut points = latency_us.iter().flat_map(|curve| &curve.0);
            if let Some((percentile, latency)) = points.find(|(percentile, _)| *percentile >= 99.0)
            {
                write!(f, ", latency p{percentile} {latency:.0} us")?;
            }
        }
        Ok(())
    }
}

/// Bisects for the highest passing rate in a range; returns the lower end if no other passes.
fn highest<E>(
    (mut good, most): (f64, f64),
    mut passes: impl FnMut(f64) -> Result<bool, E>,
) -> Result<f64, E> {
    if good >= most || passes(most)? {
        return Ok(most);
    }
    let mut bad = most;
    while bad - good > bad * WIDTH && bad > most * LEAST {
        let middle = f64::midpoint(good, bad);
        if passes(middle)? {
            good = middle;
        } else {
            bad = middle;
        }
    }
    Ok(good)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Models a device that forwards `capacity` frames a second and drops the rest. In every third trial it is briefly
    /// preempted.
    fn device(capacity: f64) -> impl FnMut(f64) -> Result<Trial, !> {
        let mut trials = 0;
        move |rate| {
            trials += 1;
            let hiccup = if trials % 3 == 1 { 1000.0 } else { 0.0 };
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a test")]
            let lost = ((rate - capacity).max(0.0) + hiccup) as u64;
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a test")]
            let sent = rate as u64;
            Ok(Trial { rate, sent, lost, unsent: 0 })
        }
    }

    #[test]
    fn search_is_accurate_to_one_percent_despite_flaky_trials() {
        let Ok(found) = SearchResult::search(10e6, device(4e6));
        assert!((3.9e6..=4e6).contains(&found.zero_loss), "{found:?}");
        // The partial-loss rate may be up to 0.5 % above the device's capacity.
        assert!((3.92e6..=4.03e6).contains(&found.partial_loss), "{found:?}");
        assert!(found.partial_loss >= found.zero_loss);
    }

    #[test]
    fn search_is_accurate_far_below_initial_rate() {
        let Ok(found) = SearchResult::search(10e6, device(1e5));
        assert!((0.99e5..=1e5).contains(&found.zero_loss), "{found:?}");
    }

    #[test]
    fn rate_search_returns_its_upper_bound_if_device_is_faster() {
        let Ok(found) = SearchResult::search(10e6, device(20e6));
        assert_eq!((found.zero_loss, found.partial_loss), (10e6, 10e6));
    }

    #[test]
    fn trial_with_too_many_unsent_frames_fails() {
        let trial = Trial { rate: 1e6, sent: 900_000, lost: 0, unsent: 1000 };
        assert!(trial.passes(0.0));
        assert!(!Trial { unsent: 1001, ..trial }.passes(0.0));
        assert!(!Trial { sent: 0, ..trial }.passes(0.0));
    }
}
