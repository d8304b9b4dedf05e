//! Minimum, median and maximum of a set of samples. On a shared machine, outliers make the mean meaningless.

use serde::{Deserialize, Serialize};

/// Summary statistics of a set of samples.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    pub min: f64,
    pub median: f64,
    pub max: f64,
    /// All samples in the order in which they were taken.
    pub samples: Vec<f64>,
}

impl Summary {
    /// Summarises `samples`; all zeros if there are none.
    pub fn of(samples: Vec<f64>) -> Self {
        let mut sorted = samples.clone();
        sorted.sort_by(f64::total_cmp);
        let at = |index: usize| sorted.get(index).copied().unwrap_or_default();
        let last = sorted.len().saturating_sub(1);
        let median = at(last / 2).midpoint(at(sorted.len() / 2));
        Self { min: at(0), median, max: at(last), samples }
    }
}

/// Converts a count to `f64`, accepting the loss of precision.
#[expect(clippy::cast_precision_loss, reason = "a figure to show")]
pub const fn as_float(count: u64) -> f64 {
    count as f64
}

/// Multiple of the median duration above which a sample counts as preempted. A scheduler time slice is hundreds of
/// times longer than a sample.
const PREEMPTED_FACTOR: u64 = 4;

/// Returns the mean duration of equal pieces of work, excluding those that were preempted.
pub fn undisturbed(mut pieces: Vec<u64>) -> f64 {
    pieces.sort_unstable();
    let most =
        pieces.get(pieces.len() / 2).map_or(0, |middle| middle.saturating_mul(PREEMPTED_FACTOR));
    let whole = pieces.partition_point(|piece| *piece <= most);
    let sum: u64 = pieces.iter().take(whole).sum();
    as_float(sum) / as_float(whole.max(1) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mean_excludes_preempted_samples_but_keeps_slow_ones() {
        let pieces = vec![10, 40, 10, 41, 10, 9000, 10];
        assert!((undisturbed(pieces) - 16.0).abs() < f64::EPSILON);
        assert!(undisturbed(Vec::new()).abs() < f64::EPSILON);
    }

    #[test]
    fn median_of_an_even_number_of_samples_is_the_mean_of_the_middle_two() {
        assert!((Summary::of(vec![3.0, 1.0]).median - 2.0).abs() < f64::EPSILON);
        assert!((Summary::of(vec![9.0, 1.0, 2.0, 4.0]).median - 3.0).abs() < f64::EPSILON);
    }

    #[test]
    fn summary_does_not_depend_on_sample_order() {
        let summary = Summary::of(vec![9.0, 1.0, 5.0]);
        assert!((summary.min - 1.0).abs() < f64::EPSILON);
        assert!((summary.median - 5.0).abs() < f64::EPSILON);
        assert!((summary.max - 9.0).abs() < f64::EPSILON);
        assert_eq!(Summary::of(Vec::new()), Summary::default());
    }
}
