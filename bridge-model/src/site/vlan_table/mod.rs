//! Tables of VLANs: CSV as spreadsheets and NetBox save it, and the JSON of NetBox's API.

mod columns;
mod csv;
mod header;
mod netbox;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

pub use self::columns::{Column, NamedColumn};
pub use self::csv::line as csv_line;
pub use self::netbox::is_json;
use super::vlans::fill_vid;
use crate::text::{Quoted, parse_number};
use crate::topology::Metadata;
use crate::types::{Name, VlanId, Vni};

/// Maximum number of VLANs in a table. Each is two of the 10,000 steps that one change may have.
pub const VLANS_MAX: usize = 5000;
/// Reading stops at this many mistakes.
const MISTAKES_MAX: usize = 20;

/// The VLANs of a file. There is at least one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    pub rows: Vec<Row>,
    /// The headings of a CSV file that mean nothing here.
    pub ignored: Vec<String>,
    pub open_end: Option<OpenEnd>,
}

/// The last row of a CSV file has no line end. Some programs save files so, and so does a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenEnd {
    /// The number of that row.
    pub row: usize,
    /// The meaning of its last cell.
    pub column: Option<Column>,
}

impl OpenEnd {
    /// The refusal of the file, for a further `sign` that it was cut off.
    pub fn cut(self, sign: &str) -> InvalidTable {
        let why = format!(
            "the file looks cut off: this row has no line end, and {sign}\n\
             fetch or save the file again; if it is whole, add the line end"
        );
        InvalidTable::at(self.row, why)
    }
}

/// One VLAN. A field is `None` if the file does not speak of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The row as a spreadsheet numbers it, or the position in a JSON list, from 1.
    pub number: usize,
    pub vid: VlanId,
    pub inner_vid: Option<VlanId>,
    pub gateway_bridge: Option<Name>,
    pub bridge: Option<Name>,
    /// Any text.
    pub name: Option<String>,
    pub vni: Option<Vni>,
    /// Whether the row has a cell for the VNI, which may be empty.
    pub has_vni_cell: bool,
    pub description: Option<String>,
}

/// The mistakes in a table, one on each line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidTable(String);

impl InvalidTable {
    /// A mistake in one row.
    pub fn at(row: usize, why: impl fmt::Display) -> Self {
        Self(format!("row {row}: {why}"))
    }
}

/// The text of a row in each known column.
type Cells = BTreeMap<Column, String>;

/// Reads a table in either format. `named` has the columns whose headings the user has given.
pub fn read(text: &str, named: &[NamedColumn]) -> Result<Table, InvalidTable> {
    read_table(text, named)
        .map_err(|why| other_format(text).map_or(why, |it| InvalidTable(it.to_owned())))
}

/// Describes a text that people take for a table of VLANs, and that is none.
fn other_format(text: &str) -> Option<&'static str> {
    let lines: Vec<_> =
        text.lines().take(50).map(|line| line.trim().to_ascii_lowercase()).collect();
    let is_rule = |line: &str| line.contains("----") && line.chars().all(|c| "-+=| ".contains(c));
    let is_listing = |pair: &[String]| {
        pair[0].contains("vlan") && is_rule(&pair[1]) && !pair[0].starts_with('|')
    };
    let is_command =
        |line: &String| ["show vlan", "sh vlan", "display vlan"].iter().any(|it| line.contains(it));
    if text.trim_start().starts_with('<') {
        Some(
            "it is a web page or an XML workbook, not a table: check the address, or save it as \"CSV UTF-8\"",
        )
    } else if lines.iter().take(3).any(is_command) || lines.windows(2).any(is_listing) {
        Some(
            "it is the output of a switch's `show vlan`, which also lists the switch's own VLANs\n\
             copy those that you want into a file with the header vid,name and commas between the cells",
        )
    } else {
        None
    }
}

fn read_table(text: &str, named: &[NamedColumn]) -> Result<Table, InvalidTable> {
    let mut builder = Builder::default();
    if is_json(text) {
        netbox::read(text, named, &mut builder)?;
    } else {
        header::read(text, named, &mut builder)?;
    }
    let Builder { table, mistakes } = builder;
    if !mistakes.is_empty() {
        return Err(InvalidTable(mistakes.join("\n")));
    }
    if table.rows.is_empty() {
        return Err(InvalidTable("it lists no VLAN: check how it was exported".to_owned()));
    }
    Ok(table)
}

#[derive(Default)]
struct Builder {
    table: Table,
    mistakes: Vec<String>,
}

impl Builder {
    /// Adds a row, or its mistake. Fails when reading should stop.
    fn add(&mut self, number: usize, cells: Result<Cells, String>) -> Result<(), InvalidTable> {
        match cells.and_then(|cells| rows(number, &cells)) {
            Ok(rows) => self.table.rows.extend(rows),
            Err(why) => self.mistakes.push(InvalidTable::at(number, why).0),
        }
        if self.table.rows.len() > VLANS_MAX {
            let why = format!("more than {VLANS_MAX} VLANs: make a file for each gateway bridge");
            return Err(InvalidTable::at(number, why));
        }
        if self.mistakes.len() == MISTAKES_MAX {
            return Err(InvalidTable(self.mistakes.join("\n") + "\n(reading stopped here)"));
        }
        Ok(())
    }
}

/// Converts the cells of a row to one VLAN, or to those of its range.
fn rows(number: usize, cells: &Cells) -> Result<Vec<Row>, String> {
    let given = |column: Column| cells.get(&column).map(String::as_str).filter(|it| !it.is_empty());
    let name = |column: Column| {
        let name = given(column).map(str::parse::<Name>).transpose();
        name.map_err(|why| format!("{} {why}", column.heading()))
    };
    let vids = given(Column::Vid).ok_or(
        "the VID is missing: fill it in, remove the row, or name its column with --column vid=",
    )?;
    let (first, last) = vids.split_once(['-', '–']).unwrap_or((vids, vids));
    let range = vid(first).zip(vid(last)).filter(|(first, last)| first <= last);
    let (first, last) = range.ok_or_else(|| not_a(vids, "VID from 1 to 4094"))?;
    let inner = |text| vid(text).ok_or_else(|| not_a(text, "VID from 1 to 4094"));
    let description = given(Column::Description).unwrap_or_default();
    Metadata::check_description(description).map_err(|why| why.to_string())?;
    if given(Column::Name).is_some_and(|name| name.len() > Metadata::VALUE_BYTES_MAX) {
        return Err(format!("the name is longer than {} bytes", Metadata::VALUE_BYTES_MAX));
    }
    let row = |vid: VlanId| -> Result<Row, String> {
        let text = |column: Column| match cells.get(&column) {
            Some(text) if first != last => {
                fill_vid(text, vid).map(Some).map_err(|why| why.to_string())
            }
            text => Ok(text.cloned()),
        };
        Ok(Row {
            number,
            vid,
            inner_vid: given(Column::InnerVid).map(inner).transpose()?,
            gateway_bridge: name(Column::GatewayBridge)?,
            bridge: name(Column::Bridge)?,
            name: text(Column::Name)?.map(|name| name.replace('\u{a0}', " ")),
            vni: given(Column::Vni).map(|text| vni(text, vid)).transpose()?,
            has_vni_cell: cells.contains_key(&Column::Vni),
            description: text(Column::Description)?,
        })
    };
    (first.get()..=last.get()).filter_map(|raw| VlanId::new(raw).ok()).map(row).collect()
}

fn vid(text: &str) -> Option<VlanId> {
    VlanId::new(parse_number(text)?.try_into().ok()?).ok()
}

fn vni(text: &str, vid: VlanId) -> Result<Vni, String> {
    let short = Some(text).filter(|text| text.len() <= Name::MAX_LEN);
    let number = short.and_then(|text| parse_number(&fill_vid(text, vid).ok()?));
    let vni = number.and_then(|number| Vni::new(number.try_into().ok()?).ok());
    vni.ok_or_else(|| not_a(text, "VNI from 1 to 16777215"))
}

fn not_a(text: &str, expected: &str) -> String {
    let is_separator = |c: char| c.is_whitespace() || ",.'’".contains(c);
    let help = if text.starts_with(char::is_numeric) && text.contains(is_separator) {
        "write one number, without thousands separators"
    } else {
        "write such a number, with the digits 0 to 9"
    };
    format!("{} is not a {expected}: {help}", Quoted(text))
}

/// Removes the spaces around a cell, and the NULs with which some exports pad it.
fn trim(cell: &str) -> &str {
    cell.trim_matches(|c: char| c.is_whitespace() || c == '\0')
}
