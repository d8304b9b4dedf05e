//! Draws labelled bar charts and percentile curves.

use super::svg::Drawing;
use super::text::number;
use crate::suite::figure::Figure;

const WIDTH: f64 = 800.0;
/// X coordinate at which the labels end and the bars begin.
const LEFT: f64 = 290.0;
/// X coordinate at which the longest bar ends; values are printed to its right.
const RIGHT: f64 = 570.0;
/// Maximum extent of a min-max line, as a multiple of the longest bar, so that one outlier does not shrink all bars.
const REACH: f64 = 1.1;
const BAR: f64 = 14.0;
const STEP: f64 = 22.0;
const GROUP: f64 = 28.0;

/// Plots figures of one unit as inline SVG.
pub(super) fn figures(figures: &[&Figure]) -> String {
    let (drawing, height) = if figures.iter().all(|figure| percentile(&figure.at).is_some()) {
        curves(figures)
    } else {
        bars(figures, 0.0)
    };
    let unit = figures.first().map_or("", |figure| figure.unit.name());
    drawing.inline((WIDTH, height), unit)
}

/// Renders a titled bar chart as a standalone SVG file.
pub(super) fn picture(title: &str, figures: &[&Figure]) -> String {
    let (mut drawing, height) = bars(figures, 24.0);
    drawing.text("title", (0.0, 16.0), "start", title);
    drawing.file((WIDTH, height), title)
}

/// Draws one bar per figure, grouped under its conditions. Returns the drawing and its height.
fn bars(figures: &[&Figure], top: f64) -> (Drawing, f64) {
    let mut drawing = Drawing::default();
    let greatest = figures
        .iter()
        .map(|figure| figure.summary.median.max(figure.target.unwrap_or_default()))
        .fold(f64::MIN_POSITIVE, f64::max);
    let x_of = |value: f64| LEFT + (value / greatest).clamp(0.0, REACH) * (RIGHT - LEFT);
    let mut groups: Vec<&str> = Vec::new();
    for figure in figures {
        if !groups.contains(&figure.at.as_str()) {
            groups.push(&figure.at);
        }
    }
    let mut y = top;
    for group in groups {
        y += GROUP;
        drawing.text("group", (0.0, y - 8.0), "start", &group.replace("->", "→"));
        for figure in figures.iter().filter(|figure| figure.at == group) {
            let (summary, middle) = (&figure.summary, y + STEP / 2.0);
            let name = figure.label().replace("->", "→");
            drawing.text("soft", (LEFT - 10.0, middle + 4.0), "end", &name);
            let class = if figure.is_foreign { "other" } else { "ours" };
            let width = x_of(summary.median) - LEFT;
            drawing.bar(class, (LEFT, middle - BAR / 2.0), (width, BAR));
            if summary.samples.len() > 1 {
                let ends = ((x_of(summary.min), middle), (x_of(summary.max), middle));
                drawing.line("spread", ends.0, ends.1);
                if summary.max > greatest * REACH {
                    for side in [-3.0, 3.0] {
                        drawing.line("spread", (x_of(summary.max) - 5.0, middle + side), ends.1);
                    }
                }
            }
            let mut end = x_of(summary.median.max(summary.max));
            let mut value = number(summary.median);
            if let Some(target) = figure.target {
                let x = x_of(target);
                drawing.line("aim", (x, middle - BAR / 2.0 - 2.0), (x, middle + BAR / 2.0 + 2.0));
                end = end.max(x);
                value = format!("{value}  (target {})", number(target));
            }
            value += bound(figure);
            drawing.text("", (end + 8.0, middle + 4.0), "start", &value);
            y += STEP;
        }
    }
    (drawing, y + 6.0)
}

/// Returns the suffix for a value that the load generator limited: "or more" for a rate that is understated, "or less"
/// for a ratio whose baseline was understated.
pub(super) fn bound(figure: &Figure) -> &'static str {
    match figure.note.as_deref() {
        Some(Figure::GENERATOR_LIMITED) => " or more",
        Some(Figure::BASELINE_LIMITED) => " or less",
        _ => "",
    }
}

/// The percentile that a name such as `p99.9` or `max` stands for.
pub(super) fn percentile(name: &str) -> Option<f64> {
    if name == "max" { Some(100.0) } else { name.strip_prefix('p')?.parse().ok() }
}

/// Maps a percentile to its number of nines (p99 is 2, p99.9 is 3), so that the axis shows the tail as well as the
/// median.
fn nines(percentile: f64) -> f64 {
    const MOST: f64 = 6.0;
    if percentile >= 100.0 { MOST } else { -(1.0 - percentile / 100.0).log10() }
}

const TOP: f64 = 16.0;
const BOTTOM: f64 = 300.0;
const AXIS: f64 = 90.0;

/// Draws one latency percentile curve per series.
fn curves(figures: &[&Figure]) -> (Drawing, f64) {
    let mut drawing = Drawing::default();
    // Omit percentiles below the median, which would take most of the height.
    let is_shown = |figure: &&&Figure| percentile(&figure.at).is_some_and(|at| at >= 50.0);
    let figures: Vec<&Figure> = figures.iter().filter(is_shown).copied().collect();
    let values = || figures.iter().map(|figure| figure.summary.median.max(0.1));
    let low = values().fold(f64::INFINITY, f64::min).log10().floor();
    let high = values().fold(0.2, f64::max).log10().ceil().max(low + 1.0);
    let first = nines(50.0);
    let x = |at: f64| AXIS + (nines(at) - first) / (nines(100.0) - first) * (RIGHT - AXIS);
    let y = |value: f64| BOTTOM - (value.max(0.1).log10() - low) / (high - low) * (BOTTOM - TOP);

    let mut decade = low;
    while decade <= high {
        let value = 10_f64.powf(decade);
        drawing.line("grid", (AXIS, y(value)), (RIGHT, y(value)));
        drawing.text("soft", (AXIS - 8.0, y(value) + 4.0), "end", &number(value));
        decade += 1.0;
    }
    for name in ["p50", "p90", "p99", "p99.9", "p99.99", "max"] {
        let at = percentile(name).unwrap_or_default();
        drawing.line("grid", (x(at), TOP), (x(at), BOTTOM));
        drawing.text("soft", (x(at), BOTTOM + 18.0), "middle", name);
    }
    let mut series: Vec<&str> = Vec::new();
    for figure in &figures {
        if !series.contains(&figure.series.as_str()) {
            series.push(&figure.series);
        }
    }
    // Label the ends of the curves, highest first, without overlap.
    let mut names: Vec<(f64, &str)> = Vec::new();
    let mut opacity = 1.0 - 0.2 * f64::from(u8::try_from(series.len()).unwrap_or(4).min(4));
    for name in series {
        opacity += 0.2;
        let of = figures.iter().filter(|figure| figure.series == name);
        let points: Vec<(f64, f64)> = of
            .map(|figure| (x(percentile(&figure.at).unwrap_or_default()), y(figure.summary.median)))
            .collect();
        names.extend(points.last().map(|(_, end)| (*end, name)));
        drawing.curve(opacity, points.into_iter());
    }
    names.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut free = TOP;
    for (end, name) in names {
        let at = end.max(free);
        drawing.text("", (RIGHT + 8.0, at + 4.0), "start", name);
        free = at + 16.0;
    }
    (drawing, BOTTOM + 30.0)
}
