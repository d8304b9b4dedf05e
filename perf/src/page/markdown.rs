//! Renders the figures of a run as Markdown tables, for the terminal and the documentation.

use std::fmt::Write as _;

use super::text::number;
use crate::suite::figure::{Figure, RunResult};

/// Renders one Markdown table for each benchmark (row) that produced results.
pub fn tables(result: &RunResult) -> String {
    let mut text =
        format!("# Sluice benchmarks\n\n{}\n", result.manifest.line(result.ticks_per_second));
    for row in result.rows.iter().filter(|row| !row.figures.is_empty()) {
        let _ = write!(
            text,
            "\n## {}: {}\n\n{}\n\n| with | what | median (least, most) | unit | |\n|---|---|---:|---|---|\n",
            row.id, row.question, row.method
        );
        for figure @ Figure { summary, unit, .. } in &row.figures {
            let mut value = number(summary.median);
            if summary.samples.len() > 1 {
                let _ = write!(value, " ({}, {})", number(summary.min), number(summary.max));
            }
            let _ = writeln!(
                text,
                "| {} | {} | {value} | {} | {} |",
                figure.conditions(),
                figure.label(),
                unit.name(),
                remarks(figure)
            );
        }
    }
    text
}

fn remarks(figure: &Figure) -> String {
    let verdict = if figure.is_reached() == Some(true) { "reached" } else { "**not reached**" };
    let target = figure.target.map(|target| format!("target {} {verdict}", number(target)));
    let beside = figure
        .beside
        .as_ref()
        .map(|beside| format!("{} {}", beside.name, number(beside.summary.median)));
    let remarks: Vec<String> =
        [target, beside, figure.note.clone()].into_iter().flatten().collect();
    remarks.join("; ")
}
