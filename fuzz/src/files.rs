//! The files that people write: site file, node file, and the load generator's profile.

use std::fmt::Display;
use std::path::Path;

use bridge_model::reuse::Marker;
use bridge_model::site;
use bridge_model::text::{self, needs_escape};
use bridge_model::topology::{Filter, Kind, Selector, Topology};
use loadgen::profile::Profile;
use pmd_config::amount::Octets;
use pmd_config::cpu_set::CpuSet;
use pmd_config::node::{Definition, Mac, NodeText, PciAddress};
use pmd_config::roster::{Existing, Roster};

use crate::Outcome;

/// Twenty errors, each with two windows of its line in which every character is an escape.
const ERRORS_BYTES_MAX: usize = 256 << 10;

/// A site file is refused with bounded, harmless errors, or read; what was read is written and read again
/// to the same. Each line is also tried as a label selector and as a filter.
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

/// A node file is refused with bounded, harmless errors, or read. Each line is also tried as a single value,
/// which reads back from how it is printed, and the whole as a profile.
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

/// Interfaces that can be added read back from what is stored.
fn assert_storable(wanted: &[Definition]) {
    let Ok(roster) = Roster::default().add(wanted, Existing::Keep) else { return };
    let text = roster.stored_text();
    let stored = Roster::default().with_stored("stored.toml", &text);
    assert_eq!(stored.map(|stored| stored.interfaces()), Ok(roster.interfaces()), "{text}");
}

fn values(text: &str) {
    if let Ok(bytes) = text::parse_hex(text) {
        let printed: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(text::parse_hex(&printed.join(" ")), Ok(bytes));
    }
    if let Ok(cpus) = text.parse::<CpuSet>() {
        assert_eq!(cpus.to_string().parse(), Ok(cpus));
    }
    if let Ok(mac) = text.parse::<Mac>() {
        assert_eq!(mac.to_string().parse(), Ok(mac));
    }
    if let Ok(address) = text.parse::<PciAddress>() {
        assert_eq!(address.to_string().parse(), Ok(address));
    }
    // An amount is printed rounded up, which the very largest do not survive.
    if let Ok(amount) = text.parse::<Octets>()
        && let Ok(printed) = amount.to_string().parse::<Octets>()
    {
        assert!(printed >= amount && printed.0 - amount.0 < Octets::mib(1).0, "{text}");
    }
}

/// A valid site reads back from its export.
pub(crate) fn assert_exportable(topology: &Topology) {
    let written = site::to_yaml(topology);
    assert_eq!(site::parse("written.yaml", &written).as_ref(), Ok(topology), "{written}");
}

fn assert_printable(errors: &impl Display) {
    let shown = errors.to_string();
    assert!(shown.len() <= ERRORS_BYTES_MAX, "{} bytes of errors", shown.len());
    assert!(!shown.contains(|c| needs_escape(c) && !matches!(c, '\n' | '\t')), "{shown:?}");
}
