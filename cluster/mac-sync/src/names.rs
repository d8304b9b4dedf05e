//! Assigns IDs to domains and ports, and gives each a fingerprint that is the same on every host.

use std::collections::BTreeMap;

use bridge_model::types::Name;

use super::{DomainId, MacDomain, PortId};

/// Multiplies to 128 bits and XORs the two halves, so that every bit of the result depends on every bit of both
/// operands.
pub(super) fn fold(left: u64, right: u64) -> u64 {
    let product = u128::from(left) * u128::from(right);
    #[expect(clippy::cast_possible_truncation, reason = "both halves are used")]
    let folded = product as u64 ^ (product >> 64) as u64;
    folded
}

const FIRST: u64 = 0x9e37_79b9_7f4a_7c15;
const SECOND: u64 = 0xd6e8_feb8_6659_fd93;

/// Hashes `parts` to a MAC's fingerprint, with the same result on every host.
pub(super) fn fingerprint(parts: [u64; 4]) -> u64 {
    parts.iter().fold(FIRST, |state, part| fold(state ^ part, SECOND) ^ state.rotate_left(23))
}

fn fingerprint_of(text: &str, number: u64) -> u64 {
    let hash = text
        .bytes()
        .fold(number, |state, byte| fold(state ^ u64::from(byte), FIRST) ^ state.rotate_left(23));
    fold(hash ^ SECOND, FIRST)
}

/// The IDs of domains, bridges and ports. IDs are never released.
#[derive(Debug, Default)]
pub(super) struct Names {
    domains: Vec<(MacDomain, u64)>,
    domain_ids: BTreeMap<MacDomain, u32>,
    /// The bridge ID of each domain, indexed by domain ID.
    bridges: Vec<u32>,
    bridge_ids: BTreeMap<Name, u32>,
    ports: Vec<(Name, u64)>,
    port_ids: BTreeMap<Name, u32>,
}

fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl Names {
    pub(super) fn domain(&mut self, domain: &MacDomain) -> DomainId {
        if let Some(id) = self.domain_ids.get(domain) {
            return DomainId(*id);
        }
        let id = number(self.domains.len());
        let vid = domain.payload_vid.map_or(0, |vid| u64::from(vid.get()));
        self.domains.push((domain.clone(), fingerprint_of(domain.bridge.as_str(), vid)));
        self.domain_ids.insert(domain.clone(), id);
        let bridge = self.bridge(&domain.bridge);
        self.bridges.push(bridge);
        DomainId(id)
    }

    pub(super) fn bridge(&mut self, bridge: &Name) -> u32 {
        let next = number(self.bridge_ids.len());
        *self.bridge_ids.entry(bridge.clone()).or_insert(next)
    }

    pub(super) fn bridge_of(&self, domain: u32) -> u32 {
        self.bridges.get(domain as usize).copied().unwrap_or_default()
    }

    /// Returns the ID of a domain without assigning a new one.
    pub(super) fn known_domain(&self, domain: &MacDomain) -> Option<DomainId> {
        self.domain_ids.get(domain).copied().map(DomainId)
    }

    pub(super) fn domain_of(&self, id: DomainId) -> Option<&MacDomain> {
        self.domains.get(id.0 as usize).map(|(domain, _)| domain)
    }

    pub(super) fn domain_fingerprint(&self, domain: u32) -> u64 {
        self.domains.get(domain as usize).map_or(0, |(_, fingerprint)| *fingerprint)
    }

    pub(super) fn port(&mut self, port: &Name) -> PortId {
        if let Some(id) = self.port_ids.get(port) {
            return PortId(*id);
        }
        let id = number(self.ports.len());
        self.ports.push((port.clone(), fingerprint_of(port.as_str(), 0)));
        self.port_ids.insert(port.clone(), id);
        PortId(id)
    }

    /// Returns the ID of a port without assigning a new one.
    pub(super) fn known_port(&self, port: &Name) -> Option<PortId> {
        self.port_ids.get(port).copied().map(PortId)
    }

    pub(super) fn port_of(&self, id: u32) -> Option<&Name> {
        self.ports.get(id as usize).map(|(name, _)| name)
    }

    pub(super) fn port_fingerprint(&self, port: u32) -> u64 {
        self.ports.get(port as usize).map_or(0, |(_, fingerprint)| *fingerprint)
    }
}
