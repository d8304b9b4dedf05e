//! Tracks the size of a site's export without serialising it.

use super::{DOCUMENT_BYTES, DOCUMENT_VALUES, FRAME_BYTES, OBJECT_BYTES, separator_count};
use crate::site;
use crate::topology::Topology;

/// Upper bound on the export's overhead outside any object. Used both as a byte count and as a value count.
const HEADINGS: usize = 256;
/// Bytes that a line adds to its object: `  - ` and the newline.
const LINE_BYTES: usize = 5;

/// Measures the export size of successive sites incrementally.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meter {
    site: Topology,
    bytes: usize,
    values: usize,
    /// Number of objects that may exceed `OBJECT_BYTES`.
    long_objects: usize,
}

impl Meter {
    /// Whether the export of `site` is certain to be within the document limits.
    pub fn has_room(&mut self, site: &Topology) -> bool {
        let before = std::mem::replace(&mut self.site, site.clone());
        self.count(site, &before, usize::saturating_add);
        self.count(&before, site, usize::saturating_sub);
        self.bytes + HEADINGS + FRAME_BYTES <= DOCUMENT_BYTES
            && self.values + HEADINGS <= DOCUMENT_VALUES
            && self.long_objects == 0
    }

    fn count(&mut self, site: &Topology, other: &Topology, sum: fn(usize, usize) -> usize) {
        for (_, fields) in site.described_differences(other) {
            let text = site::mapping(fields).to_string();
            self.bytes = sum(self.bytes, text.len() + LINE_BYTES);
            self.values = sum(self.values, separator_count(&text) + 1);
            self.long_objects =
                sum(self.long_objects, (text.len() + HEADINGS > OBJECT_BYTES).into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::value_count;
    use super::*;

    #[test]
    fn meter_matches_export_size_without_headings() {
        let mut meter = Meter::default();
        for keys in ["vni: 7", "vni: 7, labels: {a: b}", "labels: {a: 'b, c'}", "admin: down"] {
            let text = format!("bridges: [{{name: a}}, {{name: b, {keys}}}]");
            let site = site::parse("test", &text).unwrap();
            assert!(meter.has_room(&site));

            let (yaml, heading) = (site::to_yaml(&site), "bridges:\n");
            assert_eq!(meter.bytes + heading.len(), yaml.len(), "{keys}");
            assert_eq!(meter.values + value_count(heading), value_count(&yaml), "{keys}");
        }
    }
}
