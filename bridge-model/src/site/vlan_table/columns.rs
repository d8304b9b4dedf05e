//! Decides which column of a table, or which field of a JSON object, holds what.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::Cells;
use crate::text::{Quoted, is_keyword, parse_number};

/// Further headings of the VNI, which count only where their cell has a digit: `VXLAN` may as well say yes or no.
const OTHER_VNI_HEADINGS: [&str; 8] = [
    "vnid",
    "l2 vnid",
    "vxlan",
    "vxlan vnid",
    "vxlan l2 vni",
    "vxlan l2 vnid",
    "vn segment",
    "vxlan network identifier",
];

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
}

/// The heading that the user has given for a column, as `vid=ID`. An empty one means that the table lacks the column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedColumn {
    pub(super) column: Column,
    pub(super) heading: String,
}

impl FromStr for NamedColumn {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = text.split_once('=').and_then(|(key, heading)| {
            let column = Column::ALL.into_iter().find(|it| is_keyword(key, it.heading()))?;
            Some(Self { column, heading: heading.trim().to_owned() })
        });
        named.filter(|it| it.column != Column::Vid || !it.heading.is_empty()).ok_or_else(|| {
            let keys = Column::ALL.map(Column::heading).join(", ");
            format!("expected KEY=HEADING, such as vid=ID; the keys are {keys}")
        })
    }
}

impl fmt::Display for NamedColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--column {}={}", self.column.heading(), self.heading)
    }
}

impl NamedColumn {
    /// The position of the named heading. A custom field of NetBox may be named without its prefix.
    pub(super) fn find(&self, headings: &[String]) -> Option<usize> {
        let wanted = Some(self.heading.as_str()).filter(|it| !it.is_empty())?;
        let exact = headings.iter().position(|it| it == wanted || is_keyword(it, wanted));
        exact.or_else(|| headings.iter().position(|it| is_keyword(field_name(it), wanted)))
    }

    pub(super) fn is_lacking(&self, headings: &[String]) -> bool {
        !self.heading.is_empty() && self.find(headings).is_none()
    }

    pub(super) fn not_found(&self) -> String {
        let (key, heading) = (self.column.heading(), Quoted(&self.heading));
        format!(
            "no column or field is named {heading}: give --column {key} a heading that the table has"
        )
    }
}

/// The meanings of a list of headings.
pub(super) struct Layout {
    pub(super) headings: Vec<String>,
    pub(super) positions: BTreeMap<Column, usize>,
    /// Further columns that are read as the VNI.
    other_vnis: Vec<usize>,
    /// Columns that may hold a VNI, or something else.
    doubtful: Vec<usize>,
}

impl Layout {
    pub(super) fn new(headings: Vec<String>, named: &[NamedColumn]) -> Self {
        let choice = |column| named.iter().rfind(|it| it.column == column);
        let chosen = |column| Some((column, choice(column)?.find(&headings)?));
        let mut positions: BTreeMap<_, _> = Column::ALL.into_iter().filter_map(chosen).collect();
        for column in Column::ALL.into_iter().filter(|it| choice(*it).is_none()) {
            let position = |name: &&str| {
                let is_free = |at: &usize| positions.values().all(|taken| taken != at);
                (0..headings.len()).find(|at| is_keyword(&headings[*at], name) && is_free(at))
            };
            let found = column.headings().iter().find_map(position);
            positions.extend(found.map(|at| (column, at)));
        }
        let (mut other_vnis, mut doubtful) = (Vec::new(), Vec::new());
        for (at, heading) in headings.iter().enumerate() {
            if choice(Column::Vni).is_some() || positions.values().any(|taken| *taken == at) {
                continue;
            }
            let mut known = Column::Vni.headings().iter().chain(&OTHER_VNI_HEADINGS);
            if known.any(|name| is_keyword(field_name(heading), name)) {
                other_vnis.push(at);
            } else if suggests_vni(heading) {
                doubtful.push(at);
            }
        }
        Self { headings, positions, other_vnis, doubtful }
    }

    /// The column that is read from a position.
    pub(super) fn column_at(&self, at: usize) -> Option<Column> {
        let known = self.positions.iter().find(|(_, position)| **position == at);
        known.map(|(column, _)| *column).or(self.other_vnis.contains(&at).then_some(Column::Vni))
    }

    /// Picks the cells of a row. `spare_vni` is taken if no column has a VNI.
    pub(super) fn cells(&self, row: &[String], spare_vni: Option<&str>) -> Result<Cells, String> {
        let cell = |(column, at): (&Column, &usize)| Some((*column, row.get(*at)?.clone()));
        let mut cells: Cells = self.positions.iter().filter_map(cell).collect();
        let filled = |at: &usize| {
            Some((self.headings[*at].as_str(), row.get(*at).filter(|it| !it.is_empty())?.as_str()))
        };
        let others = self.other_vnis.iter().filter_map(filled).filter(|(_, it)| has_digit(it));
        let mut vnis = self.positions.get(&Column::Vni).and_then(filled).into_iter().chain(others);
        if let Some((heading, text)) = vnis.next() {
            let differs = |other: &str| other != text && parse_number(other) != parse_number(text);
            if let Some((other, _)) = vnis.find(|(_, it)| differs(it)) {
                let (heading, other) = (Quoted(heading), Quoted(other));
                return Err(format!(
                    "{heading} and {other} have different VNIs: choose one with --column vni={heading}"
                ));
            }
            cells.insert(Column::Vni, identifier(text).to_owned());
        } else if let Some(vni) = spare_vni {
            cells.insert(Column::Vni, vni.to_owned());
        } else if let Some((heading, text)) = (self.doubtful.iter().filter_map(filled))
            .find(|(heading, text)| has_digit(text) || is_l2vpn(heading))
        {
            let (heading, text) = (Quoted(field_name(heading)), Quoted(text));
            return Err(format!(
                "{heading} has {text}, which may stand for a VNI: read it with --column vni={heading}, \
                 or pass it over with --column vni="
            ));
        }
        Ok(cells)
    }
}

/// A heading without the prefix that NetBox gives to custom fields.
fn field_name(heading: &str) -> &str {
    let prefixes = ["cf_", "CF_", "custom_fields."];
    prefixes.iter().find_map(|prefix| heading.strip_prefix(prefix)).unwrap_or(heading)
}

/// Whether a heading speaks of an overlay's identifier. That of a routed overlay is no VLAN's.
fn suggests_vni(heading: &str) -> bool {
    let heading = heading.to_ascii_lowercase().replace("vnic", "");
    let has = |words: &[&str]| words.iter().any(|word| heading.contains(word));
    has(&["vni", "vxlan", "evpn", "l2vpn", "segment", "overlay"]) && !has(&["l3", "vrf"])
}

/// Without its identifier, an L2VPN is shown by its name alone.
fn is_l2vpn(heading: &str) -> bool {
    is_keyword(heading, "l2vpn")
}

fn has_digit(text: &str) -> bool {
    text.contains(char::is_numeric)
}

/// The identifier of an L2VPN that NetBox shows as `web (70100)`; any other text as it is.
fn identifier(text: &str) -> &str {
    text.strip_suffix(')').and_then(|it| it.rsplit_once(" (")).map_or(text, |(_, number)| number)
}
