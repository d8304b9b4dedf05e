//! Benchmarks (rows) that other programs of this repository measure, with real daemons, alone or in network namespaces.
//!
//! Such a program appends its figures to the file named by `SLUICE_FIGURES`, one JSON object per line. The object has
//! the fields of [`Figure`], with samples but no summary, and the `row` that it belongs to.

use std::fs;
use std::process::{Command, Stdio};

use serde::Deserialize;

use super::figure::{Figure, Size, Unit};
use super::{Context, Figures, RowError};
use crate::stats::Summary;

/// One line of the `SLUICE_FIGURES` file.
#[derive(Debug, Deserialize)]
struct Line {
    row: String,
    series: String,
    at: String,
    unit: Unit,
    samples: Vec<f64>,
    target: Option<f64>,
}

/// P9: delay of MAC sync between hosts.
pub(super) fn mac_sync(context: &Context<'_>) -> Figures {
    run(context, "P9", &["cluster", "stations"])
}

/// P10: traffic interruption in a fail-over.
pub(super) fn failures(context: &Context<'_>) -> Figures {
    run(context, "P10", &["failover"])
}

/// P12: time to program new VLAN links on all hosts.
pub(super) fn links(context: &Context<'_>) -> Figures {
    run(context, "P12", &["cluster", "links"])
}

/// Runs `scripts/bench` with `arguments`, and collects the figures of `row`.
fn run(context: &Context<'_>, row: &str, arguments: &[&str]) -> Figures {
    let Some(bench) = &context.plan.bench else {
        return Err(RowError::Unavailable("--bench was not given".to_owned()));
    };
    let folder = tempfile::tempdir().map_err(|error| RowError::Program(error.to_string()))?;
    let (file, log) = (folder.path().join("figures"), folder.path().join("log"));
    let output = fs::File::create(&log)
        .and_then(|log| Ok((log.try_clone()?, log)))
        .map_err(|error| RowError::Program(error.to_string()))?;
    let size = match context.plan.size {
        Size::Smoke => "smoke",
        Size::Quick => "quick",
        Size::Full => "full",
    };
    let status = Command::new(bench)
        .args(arguments)
        .env("SLUICE_FIGURES", &file)
        .env("SLUICE_BENCH_SIZE", size)
        .stdin(Stdio::null())
        .stdout(output.0)
        .stderr(output.1)
        .status()
        .map_err(|error| RowError::Program(format!("{}: {error}", bench.display())))?;
    let figures = parse(row, &fs::read_to_string(&file).unwrap_or_default())?;
    if status.success() && !figures.is_empty() {
        return Ok(figures);
    }
    let log = fs::read(&log).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let last: Vec<&str> =
        log.lines().rev().filter(|line| !line.trim().is_empty()).take(5).collect();
    let last = last.into_iter().rev().collect::<Vec<_>>().join("\n");
    Err(RowError::Program(format!("{} {}: {last}", bench.display(), arguments.join(" "))))
}

/// Parses the figures of `row`. Lines with the same series, conditions and unit are merged as samples of one figure.
fn parse(row: &str, text: &str) -> Figures {
    let mut figures: Vec<Figure> = Vec::new();
    for line in text.lines() {
        let line: Line = serde_json::from_str(line)
            .map_err(|error| RowError::Program(format!("{error} in the figure {line}")))?;
        if line.row != row || line.samples.is_empty() {
            continue;
        }
        let same = |figure: &&mut Figure| {
            (&figure.series, &figure.at, figure.unit) == (&line.series, &line.at, line.unit)
        };
        if let Some(figure) = figures.iter_mut().find(same) {
            let samples = figure.summary.samples.iter().copied().chain(line.samples);
            figure.summary = Summary::of(samples.collect());
        } else {
            let figure = Figure::new(line.series, line.at, line.unit, Summary::of(line.samples));
            figures.push(Figure { target: line.target, ..figure });
        }
    }
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_merges_samples_of_a_row_and_reports_invalid_line() {
        let line = |row: &str| {
            format!(
                "{{\"row\": \"{row}\", \"series\": \"one Apply\", \"at\": \"100 links\", \"unit\": \"milliseconds\", \
                 \"samples\": [3, 1, 2], \"target\": 1000}}\n"
            )
        };
        let Ok(figures) = parse("P12", &(line("P12") + &line("P9") + &line("P12"))) else {
            panic!()
        };
        let [figure] = figures.as_slice() else { panic!("{figures:?}") };
        assert_eq!(figure.summary.samples.len(), 6);
        assert_eq!((figure.summary.median, figure.is_reached()), (2.0, Some(true)));
        let error = parse("P12", "{").unwrap_err().to_string();
        assert!(error.contains("in the figure {"), "{error}");
    }
}
