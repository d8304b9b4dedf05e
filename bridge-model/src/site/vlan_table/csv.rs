//! The syntax of CSV (RFC 4180), and the protection of cells from being run as formulas.
//!
//! The `csv` crate does not fit: it accepts a quote that is never closed, and so loses the rows after it, and it takes
//! a quote after a space for text.

use super::trim;

/// The most columns that a spreadsheet has.
const CELLS_MAX: usize = 16_384;
/// The characters after which a spreadsheet that expects another separator begins a new cell.
const CELL_BREAKS: [char; 4] = [';', '\t', '\n', '\r'];

/// The rows of a text, including empty ones. After a malformed row, reading goes on with the next line.
#[derive(Clone)]
pub(super) struct Records<'t> {
    pub(super) rest: &'t str,
    pub(super) separator: char,
}

impl Iterator for Records<'_> {
    type Item = Result<Vec<String>, &'static str>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let record = self.record();
        let end = self.rest.trim_start_matches(|c| !matches!(c, '\r' | '\n'));
        self.rest = end.strip_prefix("\r\n").or_else(|| end.get(1..)).unwrap_or_default();
        Some(record)
    }
}

impl Records<'_> {
    fn record(&mut self) -> Result<Vec<String>, &'static str> {
        let mut cells = Vec::new();
        while cells.len() < CELLS_MAX {
            cells.push(trim(&unguarded(&self.cell()?)).to_owned());
            let Some(rest) = self.rest.strip_prefix(self.separator) else { return Ok(cells) };
            self.rest = rest;
        }
        Err("it has too many cells: check that this is a CSV file")
    }

    fn cell(&mut self) -> Result<String, &'static str> {
        const UNPAIRED: &str = "a cell begins with a quote (\") and does not end with one: add it, or remove the first";
        let ends = [self.separator, '\r', '\n'];
        let Some(mut rest) = self.rest.trim_start_matches(' ').strip_prefix('"') else {
            let (cell, rest) = self.rest.split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
            self.rest = rest;
            return Ok(cell.to_owned());
        };
        let mut cell = String::new();
        let after = loop {
            let (text, after) = rest.split_once('"').ok_or(UNPAIRED)?;
            cell.push_str(text);
            let Some(more) = after.strip_prefix('"') else { break after.trim_start_matches(' ') };
            cell.push('"');
            rest = more;
        };
        if !after.is_empty() && !after.starts_with(ends) {
            return Err(UNPAIRED);
        }
        self.rest = after;
        Ok(cell)
    }
}

/// Formats a row. An apostrophe precedes whatever a spreadsheet would run as a formula; reading removes it.
pub fn line<'a>(cells: impl IntoIterator<Item = &'a str>) -> String {
    let cell = |text: &str| {
        let parts = text.split_inclusive(CELL_BREAKS);
        let text: String =
            parts.flat_map(|it| [if is_formula(it) { "'" } else { "" }, it]).collect();
        if text.contains([',', '"']) || text.contains(CELL_BREAKS) {
            format!("\"{}\"", text.replace('"', "\"\""))
        } else {
            text
        }
    };
    cells.into_iter().map(cell).collect::<Vec<_>>().join(",") + "\n"
}

fn unguarded(cell: &str) -> String {
    let parts = cell.split_inclusive(CELL_BREAKS);
    parts.map(|part| part.strip_prefix('\'').filter(|it| is_formula(it)).unwrap_or(part)).collect()
}

/// Skips apostrophes too, so that a text's own apostrophe survives writing and reading.
fn is_formula(text: &str) -> bool {
    let text = text.trim_start_matches(|c: char| c.is_whitespace() || "'\"\0".contains(c));
    text.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}
