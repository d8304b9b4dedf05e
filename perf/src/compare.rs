//! Whether one run is slower than another, or only looks so.
//!
//! Each figure has samples in both runs. The interval is that of the ratio of the two medians, as Mann and
//! Whitney's test gives it together with Hodges and Lehmann's estimate: all ratios of a new sample to an old
//! one are put in order, and as many are cut off at both ends as the test allows. It was chosen over a bootstrap
//! since it assumes nothing about the shape of the samples, a few outliers of a busy machine do not move it, and it is
//! exact for few samples, where a bootstrap is too sure of itself.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::stats::as_float;
use crate::suite::figure::{Figure, RunResult, Status, Unit};

/// How often the interval may miss the truth, both sides together.
const CHANCE: f64 = 0.01;

/// What became of a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Worse by more than the tolerance, and more than chance.
    Worse,
    /// Better by more than the tolerance, and more than chance.
    Better,
    /// No difference that can be told from chance, or one within the tolerance.
    Same,
    /// Too few samples for any difference to be more than chance.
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

/// A figure that is in both runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference {
    /// Its row, its series and its conditions.
    pub what: String,
    /// What it counts.
    pub unit: Unit,
    /// The medians of the old run and of the new one.
    pub medians: (f64, f64),
    /// New to old: the estimate, and between which the truth is 99 times in 100.
    pub ratio: (f64, Option<(f64, f64)>),
    /// What to make of it.
    pub verdict: Verdict,
}

/// A comparison of two runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Comparison {
    /// Every figure that both have, the worst first.
    pub differences: Vec<Difference>,
    /// Figures that only one of them has.
    pub unmatched: usize,
    /// Rows that the old run measured, and that failed in the new one.
    pub broken: Vec<String>,
    /// Why the comparison may say nothing.
    pub doubts: Vec<String>,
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
    /// Of two runs. A difference counts from `tolerance` on, a part of the old figure.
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
        Self { differences, unmatched, broken: broken(old, new), doubts: doubts(old, new) }
    }

    /// Whether anything became worse.
    pub fn is_regression(&self) -> bool {
        !self.broken.is_empty()
            || self.differences.iter().any(|difference| difference.verdict == Verdict::Worse)
    }

    /// Whether any figure could have been found worse.
    pub fn is_conclusive(&self) -> bool {
        self.differences.iter().any(|difference| difference.verdict != Verdict::TooFew)
    }

    /// A table for people.
    pub fn markdown(&self) -> String {
        let mut text = String::new();
        for doubt in &self.doubts {
            let _ = writeln!(text, "Take care: {doubt}.");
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

fn doubts(old: &RunResult, new: &RunResult) -> Vec<String> {
    let (before, after) = (&old.manifest, &new.manifest);
    let mut doubts = Vec::new();
    if (&before.cpu_model, before.cpus) != (&after.cpu_model, after.cpus) {
        doubts.push(format!(
            "the machines differ ({}, {} CPUs; {}, {} CPUs)",
            before.cpu_model, before.cpus, after.cpu_model, after.cpus
        ));
    }
    if before.profile != after.profile {
        doubts.push(format!("a {} build and a {} build", before.profile, after.profile));
    }
    if old.size != new.size {
        doubts.push("the runs are of different sizes".to_owned());
    }
    doubts
}

/// The whole interval has to be on one side of the tolerance.
fn judge(interval: Option<(f64, f64)>, unit: Unit, tolerance: f64) -> Verdict {
    let Some((low, high)) = interval else { return Verdict::TooFew };
    let (less, more) = (high < 1.0 - tolerance, low > 1.0 + tolerance);
    match (less, more, unit.more_is_better()) {
        (true, _, true) | (_, true, false) => Verdict::Worse,
        (true, _, false) | (_, true, true) => Verdict::Better,
        _ => Verdict::Same,
    }
}

/// The middle one of all ratios of a new sample to an old one, and the outermost ones that are left when `cut`
/// are taken from either end.
fn ratio(old: &[f64], new: &[f64], cut: Option<usize>) -> (f64, Option<(f64, f64)>) {
    let mut ratios: Vec<f64> =
        new.iter().flat_map(|new| old.iter().map(|old| part(*new, *old))).collect();
    ratios.sort_by(f64::total_cmp);
    let at = |index: usize| ratios.get(index).copied().unwrap_or(1.0);
    let last = ratios.len().saturating_sub(1);
    let middle = f64::midpoint(at(last / 2), at(last.div_ceil(2)));
    (middle, cut.map(|cut| (at(cut), at(last.saturating_sub(cut)))))
}

/// Nothing is as much as nothing: frames that are lost in neither run.
fn part(new: f64, old: f64) -> f64 {
    if new == 0.0 && old == 0.0 { 1.0 } else { new / old }
}

/// How many ratios can be cut off at either end; `None` if the test can tell nothing with so few samples.
///
/// Under the hypothesis that both runs are alike, the number of pairs with the greater sample in the new run is
/// distributed as Mann and Whitney's U. So many are cut off that U is no greater than their number less one with a
/// probability of at most half of [`CHANCE`].
fn cut(old: usize, new: usize) -> Option<usize> {
    let mut sum = 0.0;
    let probabilities = distribution(old, new);
    let allowed = probabilities.iter().take_while(|probability| {
        sum += **probability;
        sum <= CHANCE / 2.0
    });
    allowed.count().checked_sub(1)
}

/// The probability of each value of U with so many samples, computed by adding one sample after another.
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
