//! Builds the table of bridges by VNI, and their rows.

use std::collections::BTreeSet;

use bridge_model::compile::{UnderlayTable, VniTable};
use bridge_model::types::Vni;

use super::{
    Columns, DOT1Q_TUNNEL, TRANSPARENT, UP, UnderlayImage, VNI, VniImage, first_slot, slot_count,
};
use crate::image::rows::{self, Rows};
use crate::image::{Image, ImageError};

/// New row storage has 50 % spare capacity plus this many rows.
const SPARE_ROWS: usize = 16;

/// The VNI table and rows of an [`UnderlayImage`]. The caller fills in each entry's bridge port range and clamp MTU
/// from its learning domain.
pub(super) struct Bridges {
    pub(super) vnis: Box<[VniImage]>,
    pub(super) rows: Rows,
    pub(super) segments: u8,
}

impl Bridges {
    pub(super) fn new(table: &UnderlayTable) -> Result<Self, ImageError> {
        let (peers, segments) = (table.peers.len(), segments(table, table.vnis.values()));
        let all = table.vnis.iter().map(|(vni, bridge)| rows::row(*vni, bridge, peers, segments));
        let all = all.collect::<Result<Vec<_>, _>>()?;
        let different = all.iter().map(|row| rows::hash(row)).collect::<BTreeSet<_>>().len();
        let count = (different + different / 2 + SPARE_ROWS) * peers * (usize::from(segments) + 1);
        let vnis = vec![VniImage::EMPTY; slot_count(all.len())].into();
        let mut bridges = Self { vnis, rows: Rows::with_capacity(count), segments };
        for ((vni, bridge), row) in table.vnis.iter().zip(&all) {
            let (what, limit) = ("pairs of bridge and peer", u32::MAX as usize);
            let row = bridges.rows.add(row).ok_or(ImageError::TooMany { what, count, limit })?;
            bridges.put(entry(*vni, bridge, row));
        }
        Ok(bridges)
    }

    /// Applies the changes since `previous`. Returns `None` if the rows need a different width or more room.
    pub(super) fn updated(
        previous: &Image,
        table: &UnderlayTable,
    ) -> Result<Option<Self>, ImageError> {
        let (before, peers) = (&previous.source.tables.underlay, table.peers.len());
        let UnderlayImage { vnis, rows, columns: Columns { segments: width, .. }, .. } =
            &previous.underlay;
        let changes = before.vnis.diff(&table.vnis);
        let present = || changes.iter().filter_map(|(vni, _, bridge)| Some((**vni, (*bridge)?)));
        if before.peers.len() != peers
            || segments(table, present().map(|(_, bridge)| bridge)) > *width
        {
            return Ok(None);
        }
        let mut bridges = Self { vnis: vnis.clone(), rows: rows.clone(), segments: *width };
        let gone = changes.iter().filter(|(_, _, bridge)| bridge.is_none());
        let gone: BTreeSet<u32> = gone.map(|(vni, ..)| vni.get()).collect();
        if !gone.is_empty() || vnis.len() != slot_count(table.vnis.len()) {
            bridges.vnis = vec![VniImage::EMPTY; slot_count(table.vnis.len())].into();
            for kept in vnis.iter().filter(|one| one.key != 0 && !gone.contains(&(one.key & VNI))) {
                bridges.put(*kept);
            }
        }
        for (vni, bridge) in present() {
            let Some(row) = rows.add(&rows::row(vni, bridge, peers, *width)?) else {
                return Ok(None);
            };
            bridges.put(entry(vni, bridge, row));
        }
        Ok(Some(bridges))
    }

    fn put(&mut self, entry: VniImage) {
        let mut at = first_slot(u64::from(entry.key & VNI), self.vnis.len());
        while self.vnis[at].key != 0 && (self.vnis[at].key ^ entry.key) & VNI != 0 {
            at = (at + 1) & (self.vnis.len() - 1);
        }
        self.vnis[at] = entry;
    }
}

/// Returns the number of segments that the rows of these bridges need.
pub(super) fn segments<'a>(
    table: &UnderlayTable,
    bridges: impl Iterator<Item = &'a VniTable>,
) -> u8 {
    let last = bridges.filter_map(|bridge| bridge.segments.keys().last()).max();
    // A column index has 16 bits, which caps the number of segments. MACs from segments above the cap are learned on
    // the sending host's bridge port.
    let rows = usize::from(u16::MAX) / table.peers.len().max(1);
    last.map_or(0, |last| last.0).min(u8::try_from(rows.saturating_sub(1)).unwrap_or(u8::MAX))
}

fn entry(vni: Vni, bridge: &VniTable, row: u32) -> VniImage {
    let key = vni.get()
        | if bridge.transparent { TRANSPARENT } else { 0 }
        | if bridge.dot1q_tunnel { DOT1Q_TUNNEL } else { 0 }
        | if bridge.is_up { UP } else { 0 };
    VniImage { key, row, fid: bridge.fid, ..VniImage::EMPTY }
}
