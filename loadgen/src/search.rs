//! The highest rate that a device carries, and how long frames take at a part of it.
//!
//! The search halves the range between a rate that holds and one that does not, as RFC 2544, 26.1 allows, until it is
//! a hundredth of the upper end. A rate holds if one of three trials of it holds: another program on the cores
//! can only add loss. After a trial in which a tenth is missing there is no other. *Zero-loss rate* (NDR) means that no frame is lost, *partial-loss rate* (PDR) that
//! at most one in 200 is.

use std::fmt;

use serde::Serialize;

use crate::latency::Curve;

/// Trials of a rate before it is given up.
const TRIALS: usize = 3;
/// The search ends when the range is this part of its upper end.
const WIDTH: f64 = 0.01;
/// Below this part of the first rate that was tried, a device counts as carrying nothing.
const LEAST: f64 = 0.001;
/// The share of frames that may be lost at the partial-loss rate.
pub const PARTIAL: f64 = 0.005;
/// Latencies are taken at these parts of the zero-loss rate.
pub const LOADS: [f64; 4] = [0.1, 0.5, 0.9, 1.0];

/// What a trial of a rate came to.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Trial {
    /// Frames per second that were due, of all streams together.
    pub rate: f64,
    /// Frames that were sent.
    pub sent: u64,
    /// Frames that did not arrive as they should.
    pub lost: u64,
    /// Frames that were due and that the device or the generator was too slow for.
    pub unsent: u64,
}

impl Trial {
    /// Frames of this part of a second may still be unsent in the end.
    const SLACK: f64 = 0.001;

    /// So much is missing that no other program can be the cause.
    const fn is_hopeless(&self) -> bool {
        (self.lost + self.unsent) * 10 > self.sent + self.unsent
    }

    /// Whether at most this share was lost, of frames that really were sent at this rate.
    #[expect(clippy::cast_precision_loss, reason = "a share")]
    pub fn holds(&self, share: f64) -> bool {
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

/// What a search found.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Found {
    /// The highest rate at which nothing was lost, in frames per second; 0 if there was none.
    pub zero_loss: f64,
    /// The highest rate at which at most [`PARTIAL`] was lost.
    pub partial_loss: f64,
    /// Every trial, in order.
    pub trials: Vec<Trial>,
    /// Latencies at parts of the zero-loss rate.
    pub loads: Vec<Load>,
}

/// Latencies at a load.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Load {
    /// The part of the zero-loss rate.
    pub of_zero_loss: f64,
    /// What the trial came to.
    #[serde(flatten)]
    pub trial: Trial,
    /// Microseconds from when a frame was due until it arrived.
    pub latency_us: Option<Curve>,
}

impl Found {
    /// Searches both rates below `most`, by trials at the rates that are asked for.
    ///
    /// # Errors
    /// Those of a trial.
    pub fn search<E>(most: f64, mut trial: impl FnMut(f64) -> Result<Trial, E>) -> Result<Self, E> {
        let mut found = Self::default();
        let mut holds = |rate: f64, share: f64| -> Result<bool, E> {
            for _ in 0..TRIALS {
                let trial = trial(rate)?;
                found.trials.push(trial);
                if trial.holds(share) {
                    return Ok(true);
                }
                if trial.is_hopeless() {
                    break;
                }
            }
            Ok(false)
        };
        let zero_loss = highest((0.0, most), |rate| holds(rate, 0.0))?;
        let partial_loss = highest((zero_loss, most), |rate| holds(rate, PARTIAL))?;
        (found.zero_loss, found.partial_loss) = (zero_loss, partial_loss);
        Ok(found)
    }
}

impl fmt::Display for Found {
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

/// The highest rate of a range that holds; its lower end if no other does.
fn highest<E>(
    (mut good, most): (f64, f64),
    mut holds: impl FnMut(f64) -> Result<bool, E>,
) -> Result<f64, E> {
    if good >= most || holds(most)? {
        return Ok(most);
    }
    let mut bad = most;
    while bad - good > bad * WIDTH && bad > most * LEAST {
        let middle = f64::midpoint(good, bad);
        if holds(middle)? {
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
    use std::convert::Infallible;

    /// A device that carries so many frames a second and drops the rest. Every third trial something else has
    /// its core for a moment.
    fn device(capacity: f64) -> impl FnMut(f64) -> Result<Trial, Infallible> {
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
    fn the_rates_are_found_to_a_hundredth_though_single_trials_fail() {
        let Ok(found) = Found::search(10e6, device(4e6));
        assert!((3.9e6..=4e6).contains(&found.zero_loss), "{found:?}");
        // One in 200 more.
        assert!((3.92e6..=4.03e6).contains(&found.partial_loss), "{found:?}");
        assert!(found.partial_loss >= found.zero_loss);
    }

    #[test]
    fn a_rate_far_below_the_first_trial_is_found_as_exactly() {
        let Ok(found) = Found::search(10e6, device(1e5));
        assert!((0.99e5..=1e5).contains(&found.zero_loss), "{found:?}");
    }

    #[test]
    fn a_device_that_is_faster_than_asked_has_the_highest_rate_that_was_tried() {
        let Ok(found) = Found::search(10e6, device(20e6));
        assert_eq!((found.zero_loss, found.partial_loss), (10e6, 10e6));
    }

    #[test]
    fn a_rate_that_was_not_sent_does_not_hold() {
        let trial = Trial { rate: 1e6, sent: 900_000, lost: 0, unsent: 1000 };
        assert!(trial.holds(0.0));
        assert!(!Trial { unsent: 1001, ..trial }.holds(0.0));
        assert!(!Trial { sent: 0, ..trial }.holds(0.0));
    }
}
