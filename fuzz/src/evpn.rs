//! What the EVPN adapter reads.

use crate::Outcome;

/// A netlink datagram, or FRR's summary of its sessions.
pub fn evpn(input: &[u8]) -> Outcome {
    (fabric_evpn::parse_all(input) > 0).into()
}
