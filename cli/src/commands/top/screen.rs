//! Renders the state of `top` on a terminal of any size.

mod table;

use bridge_model::text::Escaped;
use proto::v1::condition::Severity;
use proto::v1::status::Health;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, RenderDirection, Sparkline};

use super::panel::{Panel, scaled, totals};
use super::sample::Traffic;
use super::state::{Mode, State};
use crate::args::Sort;
use crate::output::{Colour, Tone, duration, grouped, span};

/// Minimum screen size for the graphs. A smaller screen shows the totals in one line.
const GRAPHS_AREA_MIN: Rect = Rect::new(0, 0, 80, 28);
const GRAPH_HEIGHT: u16 = 5;
/// Minimum screen height at which all panels share the lines. On a shorter screen, the selected panel has priority.
const ALL_PANELS_HEIGHT_MIN: u16 = 16;

const ACCENT: Style = Style::new().fg(Color::Cyan);
const BOLD: Style = Style::new().bold();
const DIM: Style = Style::new().dim();

const HELP: [(&str, &str); 9] = [
    ("s", "sort by bit/s, pps, drops or name"),
    ("r", "reverse the order"),
    ("/", "filter by name, VID or state; Esc clears"),
    ("Tab 1-4", "select a table"),
    ("Enter z", "zoom into it, and out"),
    ("↑ ↓ j k", "scroll; also PgUp, PgDn, Home, End"),
    ("Space", "pause"),
    ("?", "this help; any key closes it"),
    ("q Ctrl-C", "quit"),
];

pub(super) fn draw(frame: &mut Frame<'_>, state: &mut State, colour: Colour) {
    let area = frame.area();
    let has_graphs = area.width >= GRAPHS_AREA_MIN.width
        && area.height >= GRAPHS_AREA_MIN.height
        && !state.is_zoomed;
    let alert = alert(state);
    let [top, second, traffic, body, bottom] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(u16::from(alert.is_some() || has_graphs)),
        Constraint::Length(if has_graphs { GRAPH_HEIGHT } else { 1 }),
        Constraint::Fill(1),
        Constraint::Length(1),
    ])
    .areas(area);
    frame.render_widget(headline(state, area.width), top);
    frame.render_widget(alert.unwrap_or_default(), second);
    if has_graphs {
        graphs(frame, state, traffic);
    } else {
        let totals = totals(&state.sample.total).map(|text| vec![Span::styled(text, BOLD)]);
        frame.render_widget(fitting(totals, area.width), traffic);
    }
    if state.mode == Mode::Help {
        let line = |(keys, what): (&str, &'static str)| {
            Line::from(vec![Span::styled(format!("{keys:<10}"), ACCENT), Span::raw(what)])
        };
        frame.render_widget(Paragraph::new(Vec::from(HELP.map(line))), body);
    } else {
        panels(frame, state, body);
    }
    frame.render_widget(footer(state, area.width), bottom);
    if state.is_stale() {
        frame.buffer_mut().set_style(traffic.union(body), DIM);
    }
    if colour == Colour::Off {
        frame.buffer_mut().set_style(area, Style::new().fg(Color::Reset));
    }
}

const fn tinted(tone: Tone) -> Style {
    Style::new().fg(match tone {
        Tone::Good => Color::Green,
        Tone::Warning => Color::Yellow,
        Tone::Bad => Color::Red,
    })
}

/// Joins as many leading `parts` as fit in `width`, and always the first.
fn fitting<'a>(parts: impl IntoIterator<Item = Vec<Span<'a>>>, width: u16) -> Line<'a> {
    const GAP: &str = "   ";
    let mut line = Line::default();
    for part in parts {
        if !line.spans.is_empty() {
            let more: usize = part.iter().map(Span::width).sum();
            if line.width() + GAP.len() + more > usize::from(width) {
                break;
            }
            line.spans.push(Span::raw(GAP));
        }
        line.spans.extend(part);
    }
    line
}

fn headline(state: &State, width: u16) -> Line<'static> {
    let status = &state.sample.status;
    let (health, tone) = match status.health() {
        _ if state.is_stale() => ("NO ANSWER", Tone::Bad),
        Health::Ok => ("OK", Tone::Good),
        Health::Degraded => ("DEGRADED", Tone::Warning),
        Health::Failed => ("FAILED", Tone::Bad),
        Health::Unspecified => ("UNKNOWN", Tone::Bad),
    };
    let badge = |text: &str, tone| Span::styled(format!(" {text} "), tinted(tone).reversed());
    let fact =
        |name: &str, value: String| vec![Span::styled(format!("{name} "), DIM), value.into()];
    let host = Span::styled(format!(" {}", Escaped(&status.host)), BOLD);
    let mut parts = vec![vec![badge(health, tone), host]];
    if state.is_paused {
        parts.push(vec![badge("PAUSED", Tone::Warning)]);
    }
    if state.is_stale() {
        parts.push(vec![format!("for {}, retrying", duration(state.silence)).into()]);
        return fitting(parts, width);
    }
    parts.extend(status.ports.map(|ports| fact("ports", format!("{}/{}", ports.up, ports.total))));
    parts.extend(status.peers.map(|peers| fact("peers", format!("{}/{}", peers.up, peers.total))));
    parts.extend(status.mac_table.map(|macs| fact("MACs", grouped(macs.entries))));
    parts.push(fact("revision", status.revision.to_string()));
    parts.push(fact("up", span(status.uptime.as_ref())));
    parts.push(fact("every", duration(state.interval)));
    fitting(parts, width)
}

/// Returns the alert line: the last read error, or else the worst condition.
fn alert(state: &State) -> Option<Line<'static>> {
    if let Some(error) = &state.error {
        return Some(Line::styled(Escaped(error).to_string(), tinted(Tone::Bad)));
    }
    let conditions = state.sample.status.conditions.iter().filter(|found| found.cause.is_none());
    let mut findings =
        conditions.filter(|found| matches!(found.severity(), Severity::Error | Severity::Warning));
    let worst = findings.next()?;
    let more = match findings.count() {
        0 => String::new(),
        count => format!(" (+{count})"),
    };
    let tone = if worst.severity() == Severity::Error { Tone::Bad } else { Tone::Warning };
    let text = format!("{}{more} {}: {}", worst.reason, worst.object, worst.message);
    Some(Line::styled(Escaped(&text).to_string(), tinted(tone)))
}

/// Draws three graphs: bits received, bits sent and frames dropped. The newest value is on the right, and each graph is
/// scaled to its own peak.
fn graphs(frame: &mut Frame<'_>, state: &State, area: Rect) {
    let values: [fn(&Traffic) -> f64; 3] =
        [|total| total.rx_bps, |total| total.tx_bps, |total| total.drop_pps];
    let styles = [tinted(Tone::Good), ACCENT, tinted(Tone::Warning)];
    let areas: [Rect; 3] = Layout::horizontal([Constraint::Fill(1); 3]).spacing(2).areas(area);
    for (at, title) in totals(&state.sample.total).into_iter().enumerate() {
        let rows = [Constraint::Length(1), Constraint::Fill(1), Constraint::Length(1)];
        let [top, graph, _] = Layout::vertical(rows).areas(areas[at]);
        let shown = state.history.iter().take(graph.width.into()).map(values[at]);
        let peak = Span::styled(format!("peak {}", scaled(shown.clone().fold(0.0, f64::max))), DIM);
        frame.render_widget(fitting([vec![Span::styled(title, BOLD)], vec![peak]], top.width), top);
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a rate")]
        let bars = shown.map(|value| value.ceil() as u64);
        let bars = Sparkline::default().data(bars).direction(RenderDirection::RightToLeft);
        frame.render_widget(bars.style(styles[at]), graph);
    }
}

fn panels(frame: &mut Frame<'_>, state: &mut State, area: Rect) {
    if state.is_zoomed {
        table::draw(frame, state, state.focus, area);
        return;
    }
    let wanted =
        Panel::ALL.map(|panel| table::height(panel.rows(&state.sample, &state.filter).len()));
    let heights = if area.height < ALL_PANELS_HEIGHT_MIN {
        heights_by_priority(wanted, state.focus as usize, area.height)
    } else {
        heights_round_robin(wanted, area.height)
    };
    let mut rest = area;
    for (panel, height) in Panel::ALL.into_iter().zip(heights).filter(|(_, height)| *height > 0) {
        table::draw(frame, state, panel, Rect { height, ..rest });
        rest.y += height;
    }
}

/// Computes panel heights. The panel at index `first` gets its wanted height, and the following panels get the
/// remaining lines as long as one row fits.
fn heights_by_priority<const N: usize>(wanted: [usize; N], first: usize, lines: u16) -> [u16; N] {
    let mut heights = [0; N];
    let mut left = lines;
    for (height, wanted) in heights.iter_mut().zip(wanted).skip(first) {
        *height = u16::try_from(wanted).unwrap_or(u16::MAX).min(left);
        left -= *height;
        if usize::from(left) < table::height(1) {
            break;
        }
    }
    heights
}

/// Distributes `lines` round-robin until each panel has its wanted height. If there is room, each also gets a blank
/// line.
fn heights_round_robin<const N: usize>(wanted: [usize; N], lines: u16) -> [u16; N] {
    let has_room = wanted.iter().sum::<usize>() + N <= usize::from(lines);
    let mut shares = [0; N];
    let mut left = lines;
    for round in 0..usize::from(lines) {
        for (share, wanted) in shares.iter_mut().zip(wanted) {
            if left > 0 && round < wanted + usize::from(has_room) {
                *share += 1;
                left -= 1;
            }
        }
    }
    shares
}

fn footer(state: &State, width: u16) -> Line<'static> {
    let key = |key: &'static str, what: &str| {
        vec![Span::styled(key, ACCENT.bold()), Span::raw(format!(" {what}"))]
    };
    let filter = Escaped(&state.filter);
    if state.mode == Mode::Filter {
        let typed = vec![format!("/{filter}").into(), Span::styled(" ", Style::new().reversed())];
        return fitting([typed, key("Enter", "keep"), key("Esc", "clear")], width);
    }
    let sort = match state.order.key {
        Sort::Bps => "sort: bit/s",
        Sort::Pps => "sort: pps",
        Sort::Drops => "sort: drops",
        Sort::Name => "sort: name",
    };
    let filter =
        if state.filter.is_empty() { "filter".to_owned() } else { format!("filter: {filter}") };
    let keys = [
        key("q", "quit"),
        key("?", "help"),
        key("Tab", "table"),
        key("/", &filter),
        key("s", sort),
        key("Enter", "zoom"),
        key("Space", "pause"),
    ];
    fitting(keys, width)
}
