//! SVG primitives. Colours are CSS variables of the page; a standalone file embeds them.

use std::fmt::{self, Write as _};

use super::text::escaped;

/// CSS for all plots, with light and dark colours.
pub(super) const STYLE: &str = "
:root { --ink: #1c2430; --soft: #5d6877; --line: #d9dee5; --ours: #2563c9; --other: #a5aeb9; --mark: #b3541e; }
@media (prefers-color-scheme: dark) {
  :root { --ink: #e6eaf0; --soft: #9aa5b4; --line: #38414d; --ours: #79a6f6; --other: #66707d; --mark: #f0a36c; }
}
svg text { font: 13px system-ui, -apple-system, 'Segoe UI', Roboto, sans-serif; fill: var(--ink); }
svg .soft { fill: var(--soft); }
svg .group, svg .title { font-weight: 600; }
svg .ours { fill: var(--ours); }
svg .other { fill: var(--other); }
svg .spread { stroke: var(--ink); stroke-width: 1; opacity: .55; }
svg .aim { stroke: var(--mark); stroke-width: 2; }
svg .aimed { fill: var(--mark); }
svg .grid { stroke: var(--line); stroke-width: 1; }
svg .curve { fill: none; stroke: var(--ours); stroke-width: 2; stroke-linejoin: round; }
";

/// The SVG elements of a plot under construction.
#[derive(Debug, Default)]
pub(super) struct Drawing(String);

impl Drawing {
    /// Adds a text element at `(x, y)`.
    pub(super) fn text(&mut self, class: &str, (x, y): (f64, f64), anchor: &str, text: &str) {
        let text = escaped(text);
        self.add(format_args!(
            "<text class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>"
        ));
    }

    pub(super) fn line(&mut self, class: &str, (x1, y1): (f64, f64), (x2, y2): (f64, f64)) {
        self.add(format_args!(
            "<line class=\"{class}\" x1=\"{x1:.1}\" y1=\"{y1:.1}\" x2=\"{x2:.1}\" y2=\"{y2:.1}\"/>"
        ));
    }

    pub(super) fn bar(&mut self, class: &str, (x, y): (f64, f64), (width, height): (f64, f64)) {
        self.add(format_args!(
            "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\" width=\"{:.1}\" height=\"{height:.1}\" rx=\"2\"/>",
            width.max(1.0)
        ));
    }

    pub(super) fn curve(&mut self, opacity: f64, points: impl Iterator<Item = (f64, f64)>) {
        let points: Vec<String> = points.map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
        let points = points.join(" ");
        self.add(format_args!(
            "<polyline class=\"curve\" opacity=\"{opacity:.2}\" points=\"{points}\"/>"
        ));
    }

    fn add(&mut self, element: fmt::Arguments<'_>) {
        // Writing to a `String` cannot fail.
        let _ = self.0.write_fmt(element);
        self.0.push('\n');
    }

    /// Returns the drawing as an `<svg>` element for an HTML page.
    pub(super) fn inline(self, (width, height): (f64, f64), title: &str) -> String {
        format!(
            "<svg viewBox=\"0 0 {width:.0} {height:.0}\" width=\"{width:.0}\" role=\"img\" aria-label=\"{}\">\n{}</svg>",
            escaped(title),
            self.0
        )
    }

    /// Returns the drawing as a standalone SVG file.
    pub(super) fn file(self, (width, height): (f64, f64), title: &str) -> String {
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width:.0} {height:.0}\" width=\"{width:.0}\" \
             height=\"{height:.0}\" role=\"img\">\n<title>{}</title>\n<style>{STYLE}</style>\n{}</svg>\n",
            escaped(title),
            self.0
        )
    }
}
