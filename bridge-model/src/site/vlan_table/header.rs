//! Finds the separator and the header of a CSV file, and with them the cells of each row.

use super::columns::{Layout, NamedColumn};
use super::csv::Records;
use super::{Builder, Cells, Column, InvalidTable, OpenEnd, trim, vid};
use crate::text::{Quoted, is_keyword};

/// Of equally good separators, the last is taken.
const SEPARATORS: [char; 4] = ['|', '\t', ';', ','];
/// The header must be among this many rows.
const SEARCHED_ROWS: usize = 50;
/// Headings that are often those of the VID, and as often those of something else.
const POSSIBLE_VID_HEADINGS: [&str; 4] = ["id", "tag", "number", "nr"];

struct Header {
    number: usize,
    separator: char,
    layout: Layout,
}

impl Header {
    fn find(text: &str, named: &[NamedColumn]) -> Option<Self> {
        let headers = SEPARATORS.iter().filter_map(|it| Self::find_with(text, *it, named));
        headers.max_by_key(|it| (it.layout.positions.len(), it.layout.headings.len()))
    }

    /// Finds the row above the first VLAN that has the most known headings, since a title may say "VLAN" too.
    fn find_with(text: &str, separator: char, named: &[NamedColumn]) -> Option<Self> {
        let mut best: Option<Self> = None;
        for (number, record) in (1..=SEARCHED_ROWS).zip(Records { rest: text, separator }) {
            let Ok(cells) = record else { continue };
            if best.as_ref().is_some_and(|header| header.has_vid(&cells)) {
                break;
            }
            let headings = cells.iter().map(|it| it.replace(['\u{a0}', '\n'], " ")).collect();
            let layout = Layout::new(headings, named);
            if layout.positions.contains_key(&Column::Vid)
                && best
                    .as_ref()
                    .is_none_or(|it| layout.positions.len() >= it.layout.positions.len())
            {
                best = Some(Self { number, separator, layout });
            }
        }
        best
    }

    fn has_vid(&self, cells: &[String]) -> bool {
        let cell = self.layout.positions.get(&Column::Vid).and_then(|at| cells.get(*at));
        cell.is_some_and(|cell| cell.splitn(2, ['-', '–']).all(|part| vid(part).is_some()))
    }

    /// The headings without a meaning. Fails if one of them repeats a known heading.
    fn ignored(&self) -> Result<Vec<String>, InvalidTable> {
        let Layout { headings, positions, .. } = &self.layout;
        let mut ignored = Vec::new();
        for (at, heading) in headings.iter().enumerate().filter(|(_, it)| !it.is_empty()) {
            if positions.values().any(|it| *it != at && is_keyword(heading, &headings[*it])) {
                let why = format!("two columns are named {}: rename one", Quoted(heading));
                return Err(InvalidTable::at(self.number, why));
            }
            if self.layout.column_at(at).is_none() {
                ignored.push(heading.clone());
            }
        }
        Ok(ignored)
    }

    fn cells(&self, record: &[String]) -> Result<Cells, String> {
        let mut beyond = record.iter().skip(self.layout.headings.len());
        if let Some(extra) = beyond.find(|it| !it.is_empty()) {
            return Err(format!(
                "{} stands beyond the last column: put quotes around a text that has the separator",
                Quoted(extra)
            ));
        }
        self.layout.cells(record, None)
    }

    /// Judges a last row without a line end by the rows above it. `above` is the shortest of them.
    fn open_end(
        &self,
        row: usize,
        cells: &[String],
        above: Option<Extent>,
    ) -> Result<OpenEnd, InvalidTable> {
        let last = Extent::of(cells);
        let column = self.layout.column_at(last.cell_count - 1);
        let is_number = matches!(column, Some(Column::Vid | Column::Vni));
        let least = above.unwrap_or(Extent { cell_count: self.layout.headings.len(), last_len: 0 });
        let end = OpenEnd { row, column };
        if last.cell_count < least.cell_count || is_number && last < least {
            return Err(end.cut("it is shorter than the rows above"));
        }
        Ok(end)
    }
}

/// The point at which a row ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Extent {
    cell_count: usize,
    last_len: usize,
}

impl Extent {
    fn of(cells: &[String]) -> Self {
        Self { cell_count: cells.len(), last_len: cells.last().map_or(0, String::len) }
    }
}

/// Passes the rows of a CSV file to `builder`.
pub(super) fn read(
    text: &str,
    named: &[NamedColumn],
    builder: &mut Builder,
) -> Result<(), InvalidTable> {
    let header = Header::find(text, named).ok_or_else(|| InvalidTable(no_header(text, named)))?;
    if let Some(lacking) = named.iter().find(|it| it.is_lacking(&header.layout.headings)) {
        return Err(InvalidTable::at(header.number, lacking.not_found()));
    }
    builder.table.ignored = header.ignored()?;
    let has_line_end = text.trim_end_matches([' ', '\0']).ends_with(['\r', '\n']);
    let mut records = (1..).zip(Records { rest: text, separator: header.separator }).peekable();
    let mut shortest: Option<Extent> = None;
    while let Some((number, record)) = records.next() {
        let cells = match record {
            // Sorting a sheet can move its header down.
            Ok(cells) if number < header.number && header.has_vid(&cells) => {
                Err(format!("this looks like a VLAN, but the header is row {}", header.number))
            }
            _ if number <= header.number => continue,
            // The last is the end of a Markdown code fence, whose beginning passes for a title.
            Ok(cells) if cells.iter().all(String::is_empty) || cells == ["```"] => continue,
            Ok(cells) => {
                if !has_line_end && records.peek().is_none() {
                    builder.table.open_end = Some(header.open_end(number, &cells, shortest)?);
                }
                shortest = shortest.into_iter().chain([Extent::of(&cells)]).min();
                header.cells(&cells)
            }
            Err(why) => Err(why.to_owned()),
        };
        builder.add(number, cells)?;
    }
    Ok(())
}

fn no_header(text: &str, named: &[NamedColumn]) -> String {
    if trim(text).is_empty() {
        return "it is empty: check how it was exported".to_owned();
    }
    if let Some(given) = named.iter().rfind(|it| it.column == Column::Vid) {
        return given.not_found();
    }
    let has = |heading: &&str| {
        let vid = NamedColumn { column: Column::Vid, heading: (*heading).to_owned() };
        Header::find(text, &[vid]).is_some()
    };
    let help = POSSIBLE_VID_HEADINGS.into_iter().find(has).map_or_else(
        || {
            "begin with a header such as vid,name,vni,description, or add --column vid=HEADING"
                .to_owned()
        },
        |heading| format!("if `{heading}` holds the VID, add --column vid={heading}"),
    );
    format!("no column is named `vid` or `VLAN ID`: {help}")
}
