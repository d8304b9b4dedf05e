//! Borderless tables in the style of kubectl, easy to read and to parse with `awk`.

mod fit;

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};

use bridge_model::text::Escaped;
use comfy_table::presets::NOTHING;
use comfy_table::{Cell, CellAlignment, ContentArrangement};

use self::fit::{Layout, Position};
use super::{Colour, Tone, width};

/// Placeholder for an empty cell, so that every row has the same number of fields.
const EMPTY: &str = "-";

/// Set by `--no-headers`, which applies to every table that the process prints.
static HIDES_HEADINGS: AtomicBool = AtomicBool::new(false);

pub(crate) fn hide_headings() {
    HIDES_HEADINGS.store(true, Ordering::Relaxed);
}

pub(crate) fn shows_headings() -> bool {
    !HIDES_HEADINGS.load(Ordering::Relaxed)
}

/// A table under construction.
#[derive(Debug)]
pub(crate) struct Table {
    headings: Vec<String>,
    right: Vec<usize>,
    marked: Vec<&'static str>,
    /// The number of leading columns that identify a row.
    key_count: usize,
    optional: Vec<&'static str>,
    legend: Option<&'static str>,
    rows: Vec<Vec<String>>,
    notes: Vec<String>,
}

impl Table {
    pub(crate) fn new(headings: &[&str]) -> Self {
        let headings = headings.iter().map(|heading| (*heading).to_owned()).collect();
        Self {
            headings,
            right: Vec::new(),
            marked: Vec::new(),
            key_count: 1,
            optional: Vec::new(),
            legend: None,
            rows: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Right-aligns the columns with these indices, for numbers.
    pub(crate) fn right(mut self, columns: &[usize]) -> Self {
        self.right.extend(columns);
        self
    }

    /// Makes [`Table::painted`] highlight the rows that contain one of these cells.
    pub(crate) fn marking(mut self, cells: &[&'static str]) -> Self {
        self.marked.extend(cells);
        self
    }

    /// Names the columns that a narrow terminal may leave to `-o wide`, the least important first.
    pub(crate) fn optional(mut self, headings: &[&'static str]) -> Self {
        self.optional.extend(headings);
        self
    }

    /// Adds an explanation that is printed below the rows on a terminal, but not into a pipe.
    pub(crate) fn legend(mut self, text: &'static str) -> Self {
        self.legend = Some(text);
        self
    }

    /// Adds lines to print below the table.
    pub(crate) fn noting(mut self, notes: Vec<String>) -> Self {
        self.notes.extend(notes);
        self
    }

    /// Adds a row; missing and empty cells show as `-`.
    pub(crate) fn row<I>(&mut self, cells: I)
    where
        I: IntoIterator<Item = String>,
    {
        let mut cells: Vec<String> = cells.into_iter().map(|cell| escape_cell(&cell)).collect();
        cells.resize(self.headings.len(), EMPTY.to_owned());
        self.rows.push(cells);
    }

    /// Returns an empty table with the same columns, preceded by a new column `first`.
    pub(crate) fn with_leading_column(&self, first: &str) -> Self {
        Self {
            headings: [&[first.to_owned()][..], &self.headings].concat(),
            right: self.right.iter().map(|column| column + 1).collect(),
            marked: self.marked.clone(),
            key_count: self.key_count + 1,
            optional: self.optional.clone(),
            legend: self.legend,
            rows: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Appends the rows of `other`, each prefixed with the cell `first`.
    pub(crate) fn append(&mut self, first: &str, other: &Self) {
        self.notes.extend(other.notes.iter().map(|note| format!("{first}: {note}")));
        let first = [escape_cell(first)];
        self.rows.extend(other.rows.iter().map(|row| [&first[..], row].concat()));
    }

    /// The table as text with a final newline and without blanks at the ends of lines.
    pub(crate) fn text(&self) -> String {
        self.painted(Colour::Off)
    }

    /// Renders the table with the marked rows in the error colour.
    pub(crate) fn painted(&self, colour: Colour) -> String {
        let paint = |row: usize, line: &str| {
            let is_marked = self.rows[row].iter().any(|cell| self.marked.contains(&&**cell));
            if is_marked { colour.paint(Tone::Bad, line) } else { line.to_owned() }
        };
        self.decorated(paint, |_| String::new())
    }

    /// Renders the table. `paint` colours each line of a row, and `details` returns whole lines to print after it. Both
    /// are given the row's index.
    pub(crate) fn decorated(
        &self,
        paint: impl Fn(usize, &str) -> String,
        details: impl Fn(usize) -> String,
    ) -> String {
        // Without headings, position is all that identifies a cell, so no column may move.
        self.render(width::limit().filter(|_| shows_headings()), paint, details)
    }

    fn render(
        &self,
        limit: Option<usize>,
        paint: impl Fn(usize, &str) -> String,
        details: impl Fn(usize) -> String,
    ) -> String {
        let layout = Layout::new(self, limit);
        let labelled = |row: &[String], position: Position| {
            let cells = layout.select(row, position);
            let pairs = layout.select(&self.headings, position).into_iter().zip(cells);
            let pairs = pairs.filter(|(_, cell)| *cell != EMPTY || position == Position::Shared);
            pairs
                .map(|(heading, cell)| format!("{heading}: {cell}"))
                .collect::<Vec<_>>()
                .join("   ")
        };
        let grid = self.grid(&layout);
        let mut lines = grid.lines();
        let headings = lines.next().filter(|_| shows_headings());
        let mut text = headings.map_or_else(String::new, |line| format!("{}\n", line.trim_end()));
        for (index, (line, row)) in lines.zip(&self.rows).enumerate() {
            _ = writeln!(text, "{}", paint(index, line.trim_end()));
            let below = labelled(row, Position::Below);
            if !below.is_empty() {
                _ = writeln!(text, "    {}", paint(index, &below));
            }
            text.push_str(&details(index));
        }
        if let Some(row) = self.rows.first() {
            let hidden = layout.select(&self.headings, Position::Hidden).join(", ");
            let legend = limit.and(self.legend).unwrap_or_default().to_owned();
            let shared = labelled(row, Position::Shared);
            for (label, words) in
                [("in every row:  ", shared), ("-o wide adds ", hidden), ("", legend)]
            {
                if !words.is_empty() {
                    _ = writeln!(text, "{label}{words}");
                }
            }
        }
        for (index, note) in self.notes.iter().enumerate() {
            let gap = if index == 0 { "\n" } else { "" };
            _ = writeln!(text, "{gap}{}", Escaped(note));
        }
        text
    }

    /// Aligns the columns that stay in the grid.
    fn grid(&self, layout: &Layout) -> comfy_table::Table {
        let mut table = comfy_table::Table::new();
        table
            .load_style(NOTHING)
            .set_content_arrangement(ContentArrangement::Disabled)
            .set_header(layout.select(&self.headings, Position::Grid).into_iter().map(Cell::new));
        for row in &self.rows {
            table.add_row(layout.select(row, Position::Grid).into_iter().map(Cell::new));
        }
        let indices = (0..self.headings.len()).filter(|at| layout.positions[*at] == Position::Grid);
        for (index, column) in indices.zip(table.column_iter_mut()) {
            column.set_padding((0, layout.gap.into()));
            if self.right.contains(&index) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        table
    }
}

/// Escapes a cell to a single line, so that remote input such as a neighbour's name cannot move the cursor.
fn escape_cell(cell: &str) -> String {
    if cell.is_empty() { EMPTY.to_owned() } else { Escaped(cell).to_string() }
}
