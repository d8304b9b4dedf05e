//! Fuzzes the parsers of the site file, the node file and the load generator's profile.

use std::fmt::Display;
use std::path::Path;

use bridge_model::reuse::{Lineage, Marker};
use bridge_model::site;
use bridge_model::text::{self, needs_escape};
use bridge_model::topology::{Filter, Kind, Selector, Topology};
use bridge_model::types::MacAddr;
use loadgen::profile::Profile;
use pmd_config::amount::ByteSize;
use pmd_config::cpu_set::CpuSet;
use pmd_config::interface_list::{Existing, InterfaceList};
use pmd_config::node::{Definition, NodeText, PciAddress};

use crate::Outcome;

/// Upper bound on error output: twenty errors, each quoting two excerpts of its line with every character escaped.
const ERRORS_BYTES_MAX: usize = 256 << 10;

/// Fuzzes the site file parser. Errors must be bounded and free of control characters, and a parsed site must
/// round-trip. Each line is also parsed as a label selector and as a filter, and the whole as a table of VLANs.
pub fn site(input: &[u8]) -> Outcome {
    let Ok(text) = text::decode(input) else { return Outcome::Refused };
    for line in text.lines() {
        for kind in [Kind::Bridge, Kind::AccessPort] {
            match Filter::parse(kind, line) {
                Ok(filter) => assert_eq!(Filter::parse(kind, &filter.to_string()), Ok(filter)),
                Err(error) => assert_printable(&error),
            }
        }
        match line.parse::<Selector>() {
            Ok(selector) => assert_eq!(selector.to_string().parse(), Ok(selector)),
            Err(error) => assert_printable(&error),
        }
    }
    if let Err(error) = site::vlan_table::read(&text, &[]) {
        assert_printable(&error);
    }
    if let Some(lineage) = Lineage::parse(&text) {
        assert_eq!(Lineage::parse(&lineage.to_string()), Some(lineage));
    }
    if let Some(marker) = Marker::parse(&text) {
        assert_eq!(Marker::parse(&marker.to_string()), Some(marker));
    }
    match site::parse("fuzz.yaml", &text) {
        Ok(topology) => {
            assert_exportable(&topology);
            Outcome::Read
        }
        Err(errors) => {
            assert!(errors.iter().all(|error| text.get(error.span.clone()).is_some()));
            assert_printable(&errors);
            Outcome::Refused
        }
    }
}

/// Fuzzes the node file parser. Errors must be bounded and free of control characters. Each line is also parsed as a
/// single value, which must round-trip, and the whole input as a generator profile.
pub fn node(input: &[u8]) -> Outcome {
    let Ok(text) = text::decode(input) else { return Outcome::Refused };
    text.lines().for_each(values);
    let is_profile = Profile::parse(&text, Path::new("/run/fuzz"), "auto").is_ok();
    let node = NodeText::parse("fuzz.toml", text).inspect_err(assert_printable);
    if let Ok(node) = &node {
        assert_eq!(node.definitions.len(), node.file.interfaces.len());
        assert_storable(&node.definitions);
    }
    Outcome::from(node.is_ok() || is_profile)
}

/// Asserts that interfaces that can be added round-trip through their stored form.
fn assert_storable(wanted: &[Definition]) {
    let Ok(list) = InterfaceList::default().add(wanted, Existing::Keep) else { return };
    let text = list.stored_text();
    let stored = InterfaceList::default().with_stored("stored.toml", &text);
    assert_eq!(stored.map(|stored| stored.interfaces()), Ok(list.interfaces()), "{text}");
}

fn values(text: &str) {
    if let Ok(bytes) = text::parse_hex(text) {
        let printed: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(text::parse_hex(&printed.join(" ")), Ok(bytes));
    }
    if let Ok(cpus) = text.parse::<CpuSet>() {
        assert_eq!(cpus.to_string().parse(), Ok(cpus));
    }
    if let Ok(mac) = text.parse::<MacAddr>() {
        assert_eq!(mac.to_string().parse(), Ok(mac));
    }
    if let Ok(address) = text.parse::<PciAddress>() {
        assert_eq!(address.to_string().parse(), Ok(address));
    }
    // A size is rounded up when printed, so the very largest sizes overflow when parsed again and are skipped.
    if let Ok(amount) = text.parse::<ByteSize>()
        && let Ok(printed) = amount.to_string().parse::<ByteSize>()
    {
        assert!(printed >= amount && printed.0 - amount.0 < ByteSize::mib(1).0, "{text}");
    }
}

/// Asserts that a valid site round-trips through its export.
pub(crate) fn assert_exportable(topology: &Topology) {
    let written = site::to_yaml(topology);
    assert_eq!(site::parse("written.yaml", &written).as_ref(), Ok(topology), "{written}");
}

fn assert_printable(errors: &impl Display) {
    let shown = errors.to_string();
    assert!(shown.len() <= ERRORS_BYTES_MAX, "{} bytes of errors", shown.len());
    assert!(!shown.contains(|c| needs_escape(c) && !matches!(c, '\n' | '\t')), "{shown:?}");
}
