//! Renders a run as a self-contained HTML report, and its main figures as an SVG file for a README.
//!
//! The report starts with the headline result, followed by the details. The method is in a collapsed section below each
//! plot.

mod markdown;
mod plot;
mod svg;
#[cfg(test)]
mod tests;
mod text;

use std::fmt::Write as _;

pub use self::markdown::tables;
use self::text::{escaped, number, pretty};
use crate::suite::figure::{Figure, Row, RunResult, Size, Status, Unit};

/// The report's CSS, with light and dark themes.
const STYLE: &str = include_str!("style.css");

/// The legend of the plots.
const LEGEND: &str = "<p>No network card took part. A bar is the median of its samples, and the thin line goes from the least to \
    the most, with an arrow if that is off the scale. An orange mark is a target. “Or more” and “or less”: the load \
    generator was the limit.</p>\n";

/// Renders the HTML report.
pub fn report(result: &RunResult) -> String {
    let mut body = head(result);
    targets(&mut body, result);
    for row in result.rows.iter().filter(|row| !row.figures.is_empty()) {
        section(&mut body, row);
    }
    missing(&mut body, result);
    machine(&mut body, result);
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>Sluice benchmarks, {}</title>\n<style>\n{STYLE}{}</style>\n</head>\n<body>\n<main>\n{body}</main>\n\
         </body>\n</html>\n",
        escaped(&result.begun),
        svg::STYLE
    )
}

/// Renders the main results as SVG: the gateway's rate compared with other switches or, if that was not measured, the
/// pipeline's cycles per frame.
pub fn summary(result: &RunResult) -> String {
    // The picture stays short: the main job, and each kind of traffic without testpmd, whose bar would dwarf the others.
    let [mut main, kinds] =
        ["P15", "P17"].map(|row| figures(result, row, Unit::MillionFramesPerSecond));
    if !main.is_empty() {
        main.extend(kinds);
        main.retain(|figure| !figure.series.starts_with("testpmd"));
        return plot::picture(
            "Million frames a second on one core, over memif, no network card",
            &main,
        );
    }
    let on_ethdev = figures(result, "P19", Unit::MillionFramesPerSecond);
    if !on_ethdev.is_empty() {
        let title =
            "Million frames a second on one core, through DPDK's memif driver, no network card";
        return plot::picture(title, &on_ethdev);
    }
    let mut beside = figures(result, "P1", Unit::MillionFramesPerSecond);
    beside.retain(|figure| figure.at.starts_with("1 VLAN"));
    if !beside.is_empty() {
        let title = "Million frames a second on one core, VLAN to access port and back, 64 octets, no network card";
        return plot::picture(title, &beside);
    }
    let alone = figures(result, "P2", Unit::CyclesPerFrame);
    plot::picture("Cycles per frame of the pipeline, one core, no device", &alone)
}

fn figures<'r>(result: &'r RunResult, row: &str, unit: Unit) -> Vec<&'r Figure> {
    let row = result.rows.iter().filter(|each| each.id == row);
    row.flat_map(|row| &row.figures).filter(|figure| figure.unit == unit).collect()
}

/// Returns the report's one-sentence headline result.
fn headline(result: &RunResult) -> String {
    let find = |row: &str, series: &str, unit: Unit| {
        let mut figures = figures(result, row, unit).into_iter();
        figures.find(|figure| figure.series.starts_with(series))
    };
    let (row, job) = if find("P15", "Sluice", Unit::MillionFramesPerSecond).is_some() {
        ("P15", "between VLANs and VXLAN, as one of a redundant pair")
    } else {
        ("P1", "between a VLAN and an access port")
    };
    let rate = find(row, "Sluice", Unit::MillionFramesPerSecond);
    let to_peer = find(row, "Sluice to the best peer", Unit::Times);
    let to_drivers = find(row, "Sluice to testpmd", Unit::Times);
    if let Some(rate) = rate {
        let mut text = format!(
            "One core bridges <b>{} million frames a second</b> {job}",
            number(rate.summary.median)
        );
        let to_peer = to_peer.map(|figure| {
            let name = figure.peer.as_ref().map(|name| format!(" ({})", escaped(name)));
            let (ratio, name) = (number(figure.summary.median), name.unwrap_or_default());
            format!("{ratio} times as many as the best peer measured beside it{name}")
        });
        let to_drivers = to_drivers.map(|figure| {
            format!("{:.0} % of what the drivers alone carry", figure.summary.median * 100.0)
        });
        let ratios: Vec<String> = to_peer.into_iter().chain(to_drivers).collect();
        if !ratios.is_empty() {
            let _ = write!(text, ": {}", ratios.join(" and "));
        }
        return text + ".";
    }
    let cycles = figures(result, "P2", Unit::CyclesPerFrame);
    let cycles = cycles.iter().find(|figure| figure.target.is_some()).or(cycles.first());
    match cycles {
        Some(figure) => format!(
            "A frame between a VLAN and an access port takes <b>{} cycles</b> with {}.",
            number(figure.summary.median),
            escaped(&figure.at)
        ),
        None => match result.rows.iter().find(|row| !row.figures.is_empty()) {
            Some(row) => escaped(&row.question),
            None => "Nothing has been measured yet.".to_owned(),
        },
    }
}

/// The IDs of the benchmarks (rows) that were measured.
fn measured(result: &RunResult) -> Vec<&str> {
    let rows = result.rows.iter().filter(|row| row.status == Status::Measured);
    rows.map(|row| row.id.as_str()).collect()
}

fn head(result: &RunResult) -> String {
    let mut text = format!(
        "<header>\n<h1>Sluice benchmarks</h1>\n<p class=\"answer\">{}</p>\n",
        headline(result)
    );
    let verdicts = || result.figures().filter_map(|(_, figure)| figure.is_reached());
    let (all, reached) = (verdicts().count(), verdicts().filter(|reached| *reached).count());
    if all > 0 {
        let _ = writeln!(text, "<p>{reached} of {all} targets are reached.</p>");
    }
    let (rows, measured) = (result.rows.len(), measured(result).len());
    if measured < rows {
        let _ = writeln!(
            text,
            "<p>{measured} of {rows} questions were measured; the others are listed at the end.</p>"
        );
    }
    let warning = match result.size {
        Size::Full => None,
        Size::Quick => Some("A quick run: an impression, not a result to quote."),
        Size::Smoke => {
            Some("A smoke run: it shows that everything works; the figures mean nothing.")
        }
    };
    let load: f64 = result.manifest.load.parse().unwrap_or_default();
    let busy = (load > 1.0).then(|| {
        format!("The load was {load} in the minute before this began. Unless that was the build, other work has lowered the rates.")
    });
    for warning in warning.map(str::to_owned).into_iter().chain(busy) {
        let _ = writeln!(text, "<p class=\"warning\">{warning}</p>");
    }
    text + LEGEND + "</header>\n"
}

/// Appends a table of the figures that have a target, showing whether each meets it.
fn targets(text: &mut String, result: &RunResult) {
    let aimed: Vec<_> = result.figures().filter(|(_, figure)| figure.target.is_some()).collect();
    if aimed.is_empty() {
        return;
    }
    text.push_str(
        "<section>\n<h2>Targets</h2>\n<div class=\"wide\"><table>\n<tr><th></th><th>what</th><th class=\"n\">measured</th>\
         <th class=\"n\">target</th><th></th></tr>\n",
    );
    for (row, figure) in aimed {
        let is_reached = figure.is_reached() == Some(true);
        let _ = writeln!(
            text,
            "<tr><td><a href=\"#{id}\">{id}</a></td><td>{}, {}</td><td class=\"n\"><b>{}</b> {unit}{bound}</td>\
             <td class=\"n\">{} {}</td><td class=\"{}\">{}</td></tr>",
            pretty(&figure.series),
            pretty(&figure.conditions()),
            number(figure.summary.median),
            if figure.unit.more_is_better() { "≥" } else { "≤" },
            number(figure.target.unwrap_or_default()),
            if is_reached { "yes" } else { "no" },
            if is_reached { "✓ reached" } else { "✗ not reached" },
            id = row.id,
            bound = plot::bound(figure),
            unit = figure.unit.name(),
        );
    }
    text.push_str("</table></div>\n</section>\n");
}

/// Returns the key that groups figures into one plot. Percentiles are drawn as curves, and ratios to different
/// baselines share no scale.
fn kind(figure: &Figure) -> (Unit, bool, Option<&str>) {
    let ratio = (figure.unit == Unit::Times).then_some(figure.series.as_str());
    (figure.unit, plot::percentile(&figure.at).is_some(), ratio)
}

/// Appends the HTML section of one benchmark (row): its heading, one plot per unit, and collapsed details.
fn section(text: &mut String, row: &Row) {
    let id = escaped(&row.id);
    let _ = writeln!(
        text,
        "<section id=\"{id}\">\n<h2><span class=\"id\">{id}</span> {}</h2>",
        escaped(&row.question)
    );
    let mut kinds = Vec::new();
    for kind in row.figures.iter().map(kind) {
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    for one @ (unit, _, ratio) in kinds {
        let figures: Vec<&Figure> =
            row.figures.iter().filter(|figure| kind(figure) == one).collect();
        let better = if unit.more_is_better() { "more is better" } else { "less is better" };
        let title = pretty(ratio.unwrap_or(unit.name()));
        let _ = writeln!(text, "<h3>{title} <small>{better}</small></h3>");
        let _ = writeln!(text, "<div class=\"wide\">{}</div>", plot::figures(&figures));
    }
    let _ = writeln!(
        text,
        "<details><summary>How this was measured, and every figure</summary>\n<p>{}</p>",
        escaped(&row.method)
    );
    table(text, &row.figures);
    text.push_str("</details>\n</section>\n");
}

fn table(text: &mut String, figures: &[Figure]) {
    text.push_str(
        "<div class=\"wide\"><table>\n<tr><th>what</th><th>with</th><th class=\"n\">median</th><th class=\"n\">least</th>\
         <th class=\"n\">most</th><th class=\"n\">samples</th><th></th><th>beside it</th></tr>\n",
    );
    for figure in figures {
        let summary = &figure.summary;
        let beside = figure.beside.as_ref().map_or(String::new(), |beside| {
            format!("{}: {}", escaped(&beside.name), number(beside.summary.median))
        });
        let note =
            figure.note.as_deref().map_or(String::new(), |note| format!(" ({})", escaped(note)));
        let _ = writeln!(
            text,
            "<tr><td>{}{note}</td><td>{}</td><td class=\"n\">{}</td><td class=\"n\">{}</td><td class=\"n\">{}</td>\
             <td class=\"n\">{}</td><td>{}</td><td>{beside}</td></tr>",
            pretty(&figure.series),
            pretty(&figure.conditions()),
            number(summary.median),
            number(summary.min),
            number(summary.max),
            summary.samples.len(),
            figure.unit.name(),
        );
    }
    text.push_str("</table></div>\n");
}

/// Appends the list of benchmarks (rows) that were not measured, with the reasons.
fn missing(text: &mut String, result: &RunResult) {
    let rows: Vec<&Row> = result.rows.iter().filter(|row| row.status != Status::Measured).collect();
    if rows.is_empty() {
        return;
    }
    text.push_str("<section>\n<h2>Not measured</h2>\n<ul>\n");
    for row in rows {
        let status = escaped(&row.status.to_string());
        let _ =
            writeln!(text, "<li><b>{}</b> {} <i>{status}</i></li>", row.id, escaped(&row.question));
    }
    text.push_str("</ul>\n</section>\n");
}

fn machine(text: &mut String, result: &RunResult) {
    let machine = &result.manifest;
    let kind = if machine.virtual_machine { "virtual" } else { "physical" };
    let facts = [
        ("processor", format!("{}, {} {kind} CPUs", machine.cpu_model, machine.cpus)),
        ("instruction sets", machine.cpu_flags.join(", ")),
        ("time stamp counter", format!("{:.2} GHz", result.ticks_per_second / 1e9)),
        (
            "pages",
            format!(
                "{} octets, transparent huge pages: {}, free hugepages: {}",
                machine.page_octets, machine.transparent_hugepages, machine.free_hugepages
            ),
        ),
        ("load when it began", machine.load.clone()),
        ("revision", format!("{}, {} build", machine.revision, machine.profile)),
        ("begun", result.begun.clone()),
        ("again", format!("./scripts/bench all --rows {}", measured(result).join(","))),
    ];
    text.push_str("<section>\n<h2>The machine</h2>\n<table class=\"facts\">\n");
    for (name, value) in facts {
        let _ = writeln!(text, "<tr><th>{name}</th><td>{}</td></tr>", escaped(&value));
    }
    text.push_str(
        "</table>\n<p>Compare figures of one machine and one session only; \
         <code>sluice-perf compare OLD NEW</code> says which differences are more than chance.</p>\n</section>\n",
    );
}
