//! Finds the separator and the header of a CSV file, and with them the cells of each row.

use std::collections::BTreeMap;

use super::csv::Records;
use super::{Builder, Cells, InvalidTable, trim, vid};
use crate::text::{Quoted, is_keyword};

/// Of equally good separators, the last is taken.
const SEPARATORS: [char; 4] = ['|', '\t', ';', ','];
/// The header must be among this many rows.
const SEARCHED_ROWS: usize = 50;

/// A column that has a meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    Vid,
    Name,
    Vni,
    Description,
    GatewayBridge,
    InnerVid,
    Bridge,
}

impl Column {
    /// Every column, in the order in which they are written.
    pub const ALL: [Self; 7] = [
        Self::Vid,
        Self::Name,
        Self::Vni,
        Self::Description,
        Self::GatewayBridge,
        Self::InnerVid,
        Self::Bridge,
    ];

    /// The heading that is written.
    pub const fn heading(self) -> &'static str {
        self.headings()[0]
    }

    /// The headings that are read, the preferred one first. `ID` is none of them: in NetBox it is a database key.
    const fn headings(self) -> &'static [&'static str] {
        match self {
            Self::Vid => &["vid", "vlan id", "vlan number", "vlan tag", "vlan"],
            Self::Name => &["name", "vlan name"],
            Self::Vni => &["vni", "l2 vni", "vxlan id", "vxlan vni", "cf vni"],
            Self::Description => &["description", "desc"],
            Self::GatewayBridge => &["gatewayBridge"],
            Self::InnerVid => &["innerVid"],
            Self::Bridge => &["bridge"],
        }
    }

    /// The position of this column among `headings`.
    pub(super) fn find(self, headings: &[impl AsRef<str>]) -> Option<usize> {
        let position = |name: &&str| headings.iter().position(|it| is_keyword(it.as_ref(), name));
        self.headings().iter().find_map(position)
    }
}

struct Header {
    number: usize,
    separator: char,
    headings: Vec<String>,
    positions: BTreeMap<Column, usize>,
}

impl Header {
    /// Finds the row above the first VLAN that has the most known headings, since a title may say "VLAN" too.
    fn find(text: &str, separator: char) -> Option<Self> {
        let mut best: Option<Self> = None;
        for (number, record) in (1..=SEARCHED_ROWS).zip(Records { rest: text, separator }) {
            let Ok(cells) = record else { continue };
            if best.as_ref().is_some_and(|header| header.has_vid(&cells)) {
                break;
            }
            let headings: Vec<_> =
                cells.iter().map(|it| it.replace(['\u{a0}', '\n'], " ")).collect();
            let positions: BTreeMap<_, _> =
                Column::ALL.iter().filter_map(|it| Some((*it, it.find(&headings)?))).collect();
            if positions.contains_key(&Column::Vid)
                && best.as_ref().is_none_or(|best| positions.len() >= best.positions.len())
            {
                best = Some(Self { number, separator, headings, positions });
            }
        }
        best
    }

    fn has_vid(&self, cells: &[String]) -> bool {
        let cell = self.positions.get(&Column::Vid).and_then(|at| cells.get(*at));
        cell.is_some_and(|cell| cell.splitn(2, ['-', '–']).all(|part| vid(part).is_some()))
    }

    /// The headings without a meaning. Fails if one of them repeats a known heading.
    fn ignored(&self) -> Result<Vec<String>, InvalidTable> {
        let mut ignored = Vec::new();
        for (at, heading) in self.headings.iter().enumerate().filter(|(_, it)| !it.is_empty()) {
            match self.positions.values().find(|it| is_keyword(heading, &self.headings[**it])) {
                None => ignored.push(heading.clone()),
                Some(known) if *known == at => {}
                Some(_) => {
                    let why = format!("two columns are named {}: rename one", Quoted(heading));
                    return Err(InvalidTable::at(self.number, why));
                }
            }
        }
        Ok(ignored)
    }

    fn cells(&self, record: &[String]) -> Result<Cells, String> {
        if let Some(extra) = record.iter().skip(self.headings.len()).find(|it| !it.is_empty()) {
            return Err(format!(
                "{} stands beyond the last column: put quotes around a text that has the separator",
                Quoted(extra)
            ));
        }
        let cell = |(column, at): (&Column, &usize)| Some((*column, record.get(*at)?.clone()));
        Ok(self.positions.iter().filter_map(cell).collect())
    }
}

/// Passes the rows of a CSV file to `builder`.
pub(super) fn read(text: &str, builder: &mut Builder) -> Result<(), InvalidTable> {
    let headers = SEPARATORS.iter().filter_map(|separator| Header::find(text, *separator));
    let Some(header) = headers.max_by_key(|it| (it.positions.len(), it.headings.len())) else {
        let why = if trim(text).is_empty() {
            "it is empty: check how it was exported"
        } else {
            "no column is named `vid` or `VLAN ID`: begin with a header such as vid,name,vni,description"
        };
        return Err(InvalidTable(why.to_owned()));
    };
    builder.table.ignored = header.ignored()?;
    for (number, record) in (1..).zip(Records { rest: text, separator: header.separator }) {
        let cells = match record {
            // Sorting a sheet can move its header down.
            Ok(cells) if number < header.number && header.has_vid(&cells) => {
                Err(format!("this looks like a VLAN, but the header is row {}", header.number))
            }
            _ if number <= header.number => continue,
            // The last is the end of a Markdown code fence, whose beginning passes for a title.
            Ok(cells) if cells.iter().all(String::is_empty) || cells == ["```"] => continue,
            Ok(cells) => header.cells(&cells),
            Err(why) => Err(why.to_owned()),
        };
        builder.add(number, cells)?;
    }
    Ok(())
}
