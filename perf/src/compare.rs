//! Statistical comparison of two benchmark runs.
//!
//! Each metric has samples in both runs. The confidence interval for the ratio of the medians comes from the
//! Mann-Whitney test with the Hodges-Lehmann estimator: all ratios of a new sample to an old one are sorted, and the
//! critical number is trimmed from both ends. Unlike a bootstrap, which is overconfident with few samples, this is
//! exact for small samples. It also assumes no particular distribution, and is robust to the outliers of a busy
//! machine.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::stats::as_float;
use crate::suite::figure::{Figure, RunResult, Status, Unit};

/// Two-sided significance level of the confidence interval.
const SIGNIFICANCE: f64 = 0.01;

/// Result of comparing one figure between two runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Significantly worse, by more than the tolerance.
    Worse,
    /// Significantly better, by more than the tolerance.
    Better,
    /// No significant difference, or one within the tolerance.
    Same,
    /// Too few samples for any difference to be significant.
    TooFew,
}

impl Verdict {
    const fn name(self) -> &'static str {
        match self {
            Self::Worse => "WORSE",
            Self::Better => "better",
            Self::Same => "same",
            Self::TooFew => "too few samples",
        }
    }
}

/// The comparison of one figure that both runs contain.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference {
    /// The metric's label: its benchmark (row), series and conditions.
    pub what: String,
    pub unit: Unit,
    /// The medians of the old run and of the new one.
    pub medians: (f64, f64),
    /// The estimated ratio of new to old, and its 99 % confidence interval.
    pub ratio: (f64, Option<(f64, f64)>),
    pub verdict: Verdict,
}

/// A comparison of two runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Comparison {
    /// The figures present in both runs, worst first.
    pub differences: Vec<Difference>,
    /// Number of figures present in only one run.
    pub unmatched: usize,
    /// IDs of the benchmarks (rows) that succeeded in the old run and failed in the new one.
    pub broken: Vec<String>,
    /// Warnings that the runs may not be comparable.
    pub warnings: Vec<String>,
}

type Key<'r> = (&'r str, &'r str, &'r str, Unit);

fn by_key(run: &RunResult) -> BTreeMap<Key<'_>, &Figure> {
    let key = |(row, figure)| {
        let (row, figure): (&crate::suite::figure::Row, &Figure) = (row, figure);
        ((row.id.as_str(), figure.series.as_str(), figure.at.as_str(), figure.unit), figure)
    };
    run.figures().map(key).collect()
}

impl Comparison {
    /// Compares two runs. `tolerance` is the largest ignored difference, as a fraction of the old value.
    pub fn new(old: &RunResult, new: &RunResult, tolerance: f64) -> Self {
        let (before, after) = (by_key(old), by_key(new));
        let mut cuts = BTreeMap::new();
        let mut differences = Vec::new();
        for (key, figure) in &after {
            let Some(earlier) = before.get(key) else { continue };
            let (old, new) = (&earlier.summary.samples, &figure.summary.samples);
            let cut =
                *cuts.entry((old.len(), new.len())).or_insert_with(|| cut(old.len(), new.len()));
            let (ratio, interval) = ratio(old, new, cut);
            differences.push(Difference {
                what: format!("{} {}, {}", key.0, key.1, key.2),
                unit: figure.unit,
                medians: (earlier.summary.median, figure.summary.median),
                ratio: (ratio, interval),
                verdict: judge(interval, figure.unit, tolerance),
            });
        }
        differences.sort_by(|a, b| (a.verdict, &a.what).cmp(&(b.verdict, &b.what)));
        let unmatched = before.len() + after.len() - 2 * differences.len();
        Self { differences, unmatched, broken: broken(old, new), warnings: warnings(old, new) }
    }

    /// Whether anything became worse.
    pub fn is_regression(&self) -> bool {
        !self.broken.is_empty()
            || self.differences.iter().any(|difference| difference.verdict == Verdict::Worse)
    }

    /// Whether at least one figure has enough samples to detect a regression.
    pub fn is_conclusive(&self) -> bool {
        self.differences.iter().any(|difference| difference.verdict != Verdict::TooFew)
    }

    /// Formats the comparison as a Markdown table.
    pub fn markdown(&self) -> String {
        let mut text = String::new();
        for warning in &self.warnings {
            let _ = writeln!(text, "Take care: {warning}.");
        }
        text.push_str("| | what | old | new | new to old (99 % sure between) | unit |\n|---|---|---:|---:|---:|---|\n");
        for difference in &self.differences {
            let (ratio, interval) = difference.ratio;
            let between =
                interval.map_or(String::new(), |(low, high)| format!(" ({low:.3} to {high:.3})"));
            let _ = writeln!(
                text,
                "| {} | {} | {:.2} | {:.2} | {ratio:.3}{between} | {} |",
                difference.verdict.name(),
                difference.what,
                difference.medians.0,
                difference.medians.1,
                difference.unit.name(),
            );
        }
        let count = |verdict| {
            self.differences.iter().filter(|difference| difference.verdict == verdict).count()
        };
        let [worse, better, same, few] =
            [Verdict::Worse, Verdict::Better, Verdict::Same, Verdict::TooFew].map(count);
        let _ = writeln!(
            text,
            "\n{worse} worse, {better} better, {same} the same, {few} with too few samples; {} only in one run",
            self.unmatched
        );
        for row in &self.broken {
            let _ = writeln!(
                text,
                "WORSE: {row} was measured in the old run, and failed in the new one"
            );
        }
        text
    }
}

fn broken(old: &RunResult, new: &RunResult) -> Vec<String> {
    let worked =
        |id: &String| old.rows.iter().any(|row| row.id == *id && row.status == Status::Measured);
    let failed = new.rows.iter().filter(|row| matches!(row.status, Status::Failed(_)));
    failed.map(|row| row.id.clone()).filter(worked).collect()
}

fn warnings(old: &RunResult, new: &RunResult) -> Vec<String> {
    let (before, after) = (&old.manifest, &new.manifest);
    let mut warnings = Vec::new();
    if (&before.cpu_model, before.cpus) != (&after.cpu_model, after.cpus) {
        warnings.push(format!(
            "the machines differ ({}, {} CPUs; {}, {} CPUs)",
            before.cpu_model, before.cpus, after.cpu_model, after.cpus
        ));
    }
    if before.profile != after.profile {
        warnings.push(format!("a {} build and a {} build", before.profile, after.profile));
    }
    if old.size != new.size {
        warnings.push("the runs are of different sizes".to_owned());
    }
    warnings
}

/// Classifies a confidence interval. A change counts only if the whole interval lies outside the tolerance.
fn judge(interval: Option<(f64, f64)>, unit: Unit, tolerance: f64) -> Verdict {
    let Some((low, high)) = interval else { return Verdict::TooFew };
    let (less, more) = (high < 1.0 - tolerance, low > 1.0 + tolerance);
    match (less, more, unit.more_is_better()) {
        (true, _, true) | (_, true, false) => Verdict::Worse,
        (true, _, false) | (_, true, true) => Verdict::Better,
        _ => Verdict::Same,
    }
}

/// Returns the median of all ratios of a new sample to an old one, and their range after trimming `cut` from each end.
fn ratio(old: &[f64], new: &[f64], cut: Option<usize>) -> (f64, Option<(f64, f64)>) {
    let mut ratios: Vec<f64> =
        new.iter().flat_map(|new| old.iter().map(|old| sample_ratio(*new, *old))).collect();
    ratios.sort_by(f64::total_cmp);
    let at = |index: usize| ratios.get(index).copied().unwrap_or(1.0);
    let last = ratios.len().saturating_sub(1);
    let middle = f64::midpoint(at(last / 2), at(last.div_ceil(2)));
    (middle, cut.map(|cut| (at(cut), at(last.saturating_sub(cut)))))
}

/// Returns `new / old`, with 0/0 taken as 1, as when neither run loses frames.
fn sample_ratio(new: f64, old: f64) -> f64 {
    if new == 0.0 && old == 0.0 { 1.0 } else { new / old }
}

/// Returns the number of ratios to trim from each end; `None` if there are too few samples for the test.
///
/// Under the null hypothesis, the number of pairs in which the new sample is greater follows the Mann-Whitney U
/// distribution. The result is the largest value whose cumulative probability is at most half of [`SIGNIFICANCE`].
fn cut(old: usize, new: usize) -> Option<usize> {
    let mut sum = 0.0;
    let probabilities = distribution(old, new);
    let allowed = probabilities.iter().take_while(|probability| {
        sum += **probability;
        sum <= SIGNIFICANCE / 2.0
    });
    allowed.count().checked_sub(1)
}

/// Computes the Mann-Whitney U distribution for `old` and `new` samples: the probability of each value of U.
fn distribution(old: usize, new: usize) -> Vec<f64> {
    // The counts of arrangements are the coefficients of a Gaussian binomial: the product of (1 - x^(new + i)) /
    // (1 - x^i), here with each factor divided by the number of arrangements that it stands for.
    let mut probabilities = vec![0.0; old * new + 1];
    if let Some(first) = probabilities.first_mut() {
        *first = 1.0;
    }
    for factor in 1..=old {
        let (up, down) = (new + factor, factor);
        for at in (up..probabilities.len()).rev() {
            let lower = probabilities.get(at - up).copied().unwrap_or_default();
            if let Some(value) = probabilities.get_mut(at) {
                *value -= lower;
            }
        }
        for at in down..probabilities.len() {
            let lower = probabilities.get(at - down).copied().unwrap_or_default();
            if let Some(value) = probabilities.get_mut(at) {
                *value += lower;
            }
        }
        let arrangements = as_float(up as u64) / as_float(down as u64);
        for value in &mut probabilities {
            *value /= arrangements;
        }
    }
    probabilities
}

#[cfg(test)]
mod tests;
