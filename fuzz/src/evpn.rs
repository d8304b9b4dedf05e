//! Fuzzes the parsers of the EVPN adapter.

use crate::Outcome;

/// Parses the input as a netlink datagram and as FRR's session summary.
pub fn evpn(input: &[u8]) -> Outcome {
    (fabric_evpn::parse_all(input) > 0).into()
}
