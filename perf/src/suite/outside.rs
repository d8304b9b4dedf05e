//! Rows that other programs of this tree measure: real daemons, alone or in network namespaces.
//!
//! Such a program appends its figures to the file that `SLUICE_FIGURES` names, one JSON object a line: that of
//! [`Figure`] and the `row` that it belongs to, where samples alone are enough.

use std::fs;
use std::process::{Command, Stdio};

use serde::Deserialize;

use super::figure::{Figure, Size, Unit};
use super::{Context, Figures, Stop};
use crate::stats::Summary;

/// A line of the file.
#[derive(Debug, Deserialize)]
struct Line {
    row: String,
    series: String,
    at: String,
    unit: Unit,
    samples: Vec<f64>,
    target: Option<f64>,
}

/// P9.
pub(super) fn stations(context: &Context<'_>) -> Figures {
    run(context, "P9", &["cluster", "stations"])
}

/// P10.
pub(super) fn failures(context: &Context<'_>) -> Figures {
    run(context, "P10", &["failover"])
}

/// P12.
pub(super) fn links(context: &Context<'_>) -> Figures {
    run(context, "P12", &["cluster", "links"])
}

/// Runs `scripts/bench` with these arguments and takes over the figures of a row.
fn run(context: &Context<'_>, row: &str, arguments: &[&str]) -> Figures {
    let Some(bench) = &context.plan.bench else {
        return Err(Stop::NotHere("--bench was not given".to_owned()));
    };
    let folder = tempfile::tempdir().map_err(|error| Stop::Program(error.to_string()))?;
    let (file, log) = (folder.path().join("figures"), folder.path().join("log"));
    let output = fs::File::create(&log)
        .and_then(|log| Ok((log.try_clone()?, log)))
        .map_err(|error| Stop::Program(error.to_string()))?;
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
        .map_err(|error| Stop::Program(format!("{}: {error}", bench.display())))?;
    let figures = parse(row, &fs::read_to_string(&file).unwrap_or_default())?;
    if status.success() && !figures.is_empty() {
        return Ok(figures);
    }
    let log = fs::read(&log).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let last: Vec<&str> =
        log.lines().rev().filter(|line| !line.trim().is_empty()).take(5).collect();
    let last = last.into_iter().rev().collect::<Vec<_>>().join("\n");
    Err(Stop::Program(format!("{} {}: {last}", bench.display(), arguments.join(" "))))
}

/// The figures of a row. What is said of the same thing more than once are samples of it.
fn parse(row: &str, text: &str) -> Figures {
    let mut figures: Vec<Figure> = Vec::new();
    for line in text.lines() {
        let line: Line = serde_json::from_str(line)
            .map_err(|error| Stop::Program(format!("{error} in the figure {line}")))?;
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
    fn figures_of_a_row_are_read_and_a_broken_line_is_named() {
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
