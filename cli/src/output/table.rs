//! Borderless tables in the style of kubectl, easy to read and to parse with `awk`.

use std::fmt::Write as _;

use bridge_model::text::Escaped;
use comfy_table::presets::NOTHING;
use comfy_table::{Cell, CellAlignment, ContentArrangement};

use super::{Colour, Tone};

/// Placeholder for an empty cell, so that every row has the same number of fields.
const EMPTY: &str = "-";

/// A table under construction.
#[derive(Debug)]
pub(crate) struct Table {
    headings: Vec<String>,
    right: Vec<usize>,
    marked: Vec<&'static str>,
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
        let mut table = comfy_table::Table::new();
        table
            .load_style(NOTHING)
            .set_content_arrangement(ContentArrangement::Disabled)
            .set_header(self.headings.iter().map(Cell::new));
        for row in &self.rows {
            table.add_row(row.iter().map(Cell::new));
        }
        for (index, column) in table.column_iter_mut().enumerate() {
            column.set_padding((0, 3));
            if self.right.contains(&index) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        let is_marked = |row: &Vec<String>| row.iter().any(|cell| self.marked.contains(&&**cell));
        let marks = [false].into_iter().chain(self.rows.iter().map(is_marked));
        let mut text = table.lines().zip(marks).fold(String::new(), |text, (line, is_marked)| {
            let line = line.trim_end();
            text + &if is_marked { colour.paint(Tone::Bad, line) } else { line.to_owned() } + "\n"
        });
        for (index, note) in self.notes.iter().enumerate() {
            let gap = if index == 0 { "\n" } else { "" };
            _ = writeln!(text, "{gap}{}", Escaped(note));
        }
        text
    }
}

/// Escapes a cell to a single line, so that remote input such as a neighbour's name cannot move the cursor.
fn escape_cell(cell: &str) -> String {
    if cell.is_empty() { EMPTY.to_owned() } else { Escaped(cell).to_string() }
}
