//! Counts the entries of a document's lists without building them, to refuse a huge one early.

use granit_parser::{Event, Parser};

use super::{COUNT_LIMITS, DOCUMENT_VALUES, Excess};
use crate::topology::{Kind, Topology};

/// Documents shorter than this are not scanned. They cannot exceed a count limit, because an entry takes at least ten
/// bytes.
const SHORT_DOCUMENT_BYTES: usize = 40_000;

/// Checks that no list in the document exceeds its count limit (or its length in `before`, if that is greater), and
/// that the document does not have too many values. Stops at the first excess, and leaves syntax errors to the parser.
pub fn check_entries(before: &Topology, text: &str) -> Result<(), Excess> {
    if text.len() < SHORT_DOCUMENT_BYTES {
        return Ok(());
    }
    scan(before, text, DOCUMENT_VALUES)
}

pub(super) fn scan(before: &Topology, text: &str, values_max: usize) -> Result<(), Excess> {
    let mut counts = [0; COUNT_LIMITS.len()];
    let (mut depth, mut list, mut values) = (0_usize, None::<usize>, 0);
    let options = granit_parser::options! { emit_comments: false };
    for (event, _) in Parser::new_from_str_with_options(text, options).map_while(Result::ok) {
        let is_value = event.is_node();
        values += usize::from(is_value);
        if values > values_max {
            return Err(Excess::DocumentValues);
        }
        if let Some(list) = list.filter(|_| is_value && depth == 2) {
            counts[list] += 1;
            COUNT_LIMITS[list].check(before, counts[list])?;
        }
        match event {
            Event::Scalar { value: key, .. } if depth == 1 => {
                // Each entry of `vlans` is at least one VLAN link.
                let key = if key == "vlans" { Kind::VlanLink.collection() } else { &*key };
                list = COUNT_LIMITS.iter().position(|of| of.kind.collection() == key);
            }
            Event::MappingStart { .. } | Event::SequenceStart { .. } => depth += 1,
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}
