//! Draws one panel: as many rows and columns as fit.

use bridge_model::text::Escaped;
use ratatui::Frame;
use ratatui::layout::{Constraint, Rect};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Borders, Row, Table};

use super::{ACCENT, BOLD, DIM, tinted};
use crate::args::Sort;
use crate::commands::top::panel::{Column, Order, Panel};
use crate::commands::top::state::{Scroll, State};

/// Number of lines that a panel's title and column headings take.
const OVERHEAD: usize = 2;
const SPACING: u16 = 2;
/// Minimum width of a numeric column, so that columns do not shift as rates change.
const NUMBER_WIDTH: usize = 9;
/// Maximum width of a name column: enough for a UUID.
const NAME_WIDTH_MAX: usize = 36;
const NAME_WIDTH_MIN: usize = 6;

/// Returns the number of lines that a panel with `rows` rows needs.
pub(super) fn height(rows: usize) -> usize {
    if rows == 0 { 1 } else { OVERHEAD + rows }
}

pub(super) fn draw(frame: &mut Frame<'_>, state: &mut State, panel: Panel, area: Rect) {
    let rows = panel.rows(&state.sample, &state.filter);
    let page = usize::from(area.height).saturating_sub(OVERHEAD);
    let scroll = &mut state.scrolls[panel as usize];
    *scroll = Scroll { first: scroll.first.min(rows.len().saturating_sub(page)), page };
    let style = if panel == state.focus { ACCENT.bold().reversed() } else { BOLD };
    let title = Line::from(vec![
        Span::styled(format!(" {} {} ", panel as usize + 1, panel.title()), style.not_dim()),
        Span::raw(format!(" {} ", extent(*scroll, rows.len()))),
    ]);
    let block = Block::new().borders(Borders::TOP).border_style(DIM).title(title);
    if rows.is_empty() {
        frame.render_widget(block, area);
        return;
    }
    let shown: Vec<_> = rows.into_iter().skip(scroll.first).take(page).collect();
    let texts: Vec<Vec<String>> =
        shown.iter().map(|row| row.cells().iter().map(|cell| text(cell)).collect()).collect();
    let headings: Vec<_> = panel.columns().iter().map(|one| heading(one, state.order)).collect();
    let lines = || std::iter::once(&headings).chain(&texts);
    let slots = slots(panel.columns(), state.order.key, area.width, |at| {
        lines().map(|cells| cells[at].chars().count()).max().unwrap_or(0)
    });
    let row = |cells: &[String]| Row::new(slots.iter().map(|slot| slot.line(&cells[slot.at])));
    let body = shown
        .iter()
        .zip(&texts)
        .map(|(shown, cells)| row(cells).style(shown.tone().map_or_else(Style::new, tinted)));
    let widths = slots.iter().map(|slot| Constraint::Length(slot.width.try_into().unwrap_or(0)));
    let table = Table::new(body, widths).header(row(&headings).style(BOLD));
    frame.render_widget(table.column_spacing(SPACING).block(block), area);
}

/// Formats the row count, with the visible range if the panel scrolls.
fn extent(Scroll { first, page }: Scroll, rows: usize) -> String {
    match rows {
        0 => "none".to_owned(),
        _ if page >= rows || page == 0 => rows.to_string(),
        _ => format!("{}-{} of {rows}", first + 1, first + page),
    }
}

fn text(cell: &str) -> String {
    if cell.is_empty() { "-".to_owned() } else { Escaped(cell).to_string() }
}

fn heading(column: &Column, order: Order) -> String {
    let is_ascending = (order.key == Sort::Name) != order.reversed;
    let arrow = if is_ascending { '▲' } else { '▼' };
    match (column.sorts.contains(&order.key), column.is_number) {
        (false, _) => column.heading.to_owned(),
        (true, true) => format!("{arrow}{}", column.heading),
        (true, false) => format!("{}{arrow}", column.heading),
    }
}

/// A column that is on the screen.
#[derive(Debug)]
struct Slot {
    /// Index among the panel's columns.
    at: usize,
    width: usize,
    is_number: bool,
    rank: u8,
}

impl Slot {
    fn line(&self, text: &str) -> Line<'static> {
        let mut text = text.to_owned();
        if text.chars().count() > self.width {
            text = text.chars().take(self.width.saturating_sub(1)).chain(['…']).collect();
        }
        if self.is_number { Line::from(text).right_aligned() } else { Line::from(text) }
    }
}

/// Fits the columns into `width` by hiding the least important ones, then shortening names. The sort column is never
/// hidden. Spare width goes between names and numbers, so that the numbers of all panels line up.
fn slots(columns: &[Column], sort: Sort, width: u16, widest: impl Fn(usize) -> usize) -> Vec<Slot> {
    let width = usize::from(width);
    let name_max = (width / 3).clamp(NAME_WIDTH_MIN, NAME_WIDTH_MAX);
    let slot = |(at, column): (usize, &Column)| {
        let Column { is_number, rank, .. } = *column;
        let rank = if column.sorts.contains(&sort) { 0 } else { rank };
        let width = if is_number { widest(at).max(NUMBER_WIDTH) } else { widest(at).min(name_max) };
        Slot { at, width, is_number, rank }
    };
    let mut slots: Vec<Slot> = columns.iter().enumerate().map(slot).collect();
    let needed = |slots: &[Slot]| {
        let all: usize = slots.iter().map(|slot| slot.width + usize::from(SPACING)).sum();
        all.saturating_sub(SPACING.into())
    };
    while needed(&slots) > width
        && let Some(last) = slots.iter().map(|slot| slot.rank).max().filter(|rank| *rank > 0)
    {
        slots.retain(|slot| slot.rank < last);
    }
    let needed = needed(&slots);
    let mut names = slots.iter_mut().filter(|slot| !slot.is_number);
    if needed <= width {
        if let Some(last) = names.next_back() {
            last.width += width - needed;
        }
    } else if let Some(longest) = names.max_by_key(|slot| slot.width) {
        longest.width = longest.width.saturating_sub(needed - width).max(1);
    }
    slots
}
