use super::*;
use crate::stats::Summary;
use crate::suite::figure::{Ending, Row, Size};

fn run(figures: Vec<Figure>) -> RunResult {
    let row = Row {
        id: "P2".to_owned(),
        question: String::new(),
        method: String::new(),
        status: Status::Measured,
        seconds: 1.0,
        figures,
    };
    RunResult {
        format: RunResult::FORMAT,
        ending: Ending::Complete,
        size: Size::Full,
        begun: String::new(),
        manifest: crate::manifest::Manifest::default(),
        ticks_per_second: 1e9,
        rows: vec![row],
    }
}

/// Eleven samples around a value, including one outlier as on a busy machine.
fn samples(around: f64) -> Summary {
    let offsets = [0.0, 0.2, -0.3, 0.1, 0.4, -0.1, 0.3, -0.2, 0.0, 0.1, 70.0];
    Summary::of(offsets.map(|offset| around + offset).to_vec())
}

#[track_caller]
fn check(unit: Unit, old: Summary, new: Summary, expected: Verdict) -> Comparison {
    let figure = |summary| run(vec![Figure::new("push", "1000 stations", unit, summary)]);
    let comparison = Comparison::new(&figure(old), &figure(new), 0.05);
    let verdicts: Vec<_> = comparison.differences.iter().map(|each| each.verdict).collect();
    assert_eq!(verdicts, [expected], "{comparison:?}");
    assert_eq!(comparison.is_regression(), expected == Verdict::Worse);
    assert_eq!(comparison.is_conclusive(), expected != Verdict::TooFew);
    comparison
}

#[test]
fn newly_failing_benchmark_is_a_regression_and_skipped_one_is_inconclusive() {
    let old = run(vec![Figure::new("push", "1 station", Unit::CyclesPerFrame, samples(100.0))]);
    for (status, is_worse) in
        [(Status::Failed(String::new()), true), (Status::NotRun(String::new()), false)]
    {
        let mut new = run(Vec::new());
        new.rows[0].status = status;
        let comparison = Comparison::new(&old, &new, 0.05);
        assert_eq!((comparison.is_regression(), comparison.is_conclusive()), (is_worse, false));
    }
}

#[test]
fn five_percent_slowdown_is_tolerated_and_six_is_a_regression() {
    let cycles = Unit::CyclesPerFrame;
    check(cycles, samples(100.0), samples(105.0), Verdict::Same);
    check(cycles, samples(100.0), samples(106.0), Verdict::Worse);
    check(cycles, samples(100.0), samples(94.0), Verdict::Better);
}

#[test]
fn lower_throughput_is_a_regression() {
    let rate = Unit::MillionFramesPerSecond;
    check(rate, samples(100.0), samples(106.0), Verdict::Better);
    check(rate, samples(100.0), samples(94.0), Verdict::Worse);
}

#[test]
fn small_shift_in_widely_scattered_samples_is_not_significant() {
    let wide = |around: f64| Summary::of((0..11).map(|n| around + 10.0 * f64::from(n)).collect());
    check(Unit::CyclesPerFrame, wide(100.0), wide(110.0), Verdict::Same);
}

#[test]
fn comparison_needs_at_least_five_samples() {
    let some = |count: usize, value: f64| Summary::of(vec![value; count]);
    let cycles = Unit::CyclesPerFrame;
    check(cycles, some(4, 1.0), some(4, 2.0), Verdict::TooFew);
    check(cycles, some(5, 1.0), some(5, 2.0), Verdict::Worse);
}

#[test]
fn loss_rising_from_zero_to_one_frame_is_a_regression() {
    let lost = |frames: f64| Summary::of(vec![frames; 6]);
    check(Unit::BadFrames, lost(0.0), lost(0.0), Verdict::Same);
    check(Unit::BadFrames, lost(0.0), lost(1.0), Verdict::Worse);
}

#[test]
fn comparison_reports_unmatched_figures_and_different_machines() {
    let figure = |at: &str| Figure::new("push", at, Unit::CyclesPerFrame, samples(1.0));
    let (old, mut new) = (run(vec![figure("a"), figure("b")]), run(vec![figure("a")]));
    new.manifest.cpus = 64;
    let comparison = Comparison::new(&old, &new, 0.05);
    assert_eq!((comparison.differences.len(), comparison.unmatched), (1, 1));
    let text = comparison.markdown();
    assert!(text.contains("the machines differ") && text.contains("only in one run"), "{text}");
}

#[test]
fn mann_whitney_u_distribution_matches_published_tables() {
    let probabilities = distribution(4, 4);
    let expected = [1.0, 1.0, 2.0, 3.0, 5.0, 5.0, 7.0, 7.0, 8.0].map(|count| count / 70.0);
    for (found, expected) in probabilities.iter().zip(expected) {
        assert!((found - expected).abs() < 1e-12, "{probabilities:?}");
    }
    assert!((distribution(41, 41).iter().sum::<f64>() - 1.0).abs() < 1e-6);
    // Two-sided 1 % critical values: the largest significant U for 5, 8, 10 and 20 samples per run.
    let critical = [5, 8, 10, 20].map(|count| cut(count, count));
    assert_eq!(critical, [0, 7, 16, 105].map(Some));
    assert_eq!(cut(4, 4), None);
}
