//! Assigns IDs to domains and ports, and gives each a fingerprint that is the same on every host.

use std::collections::BTreeMap;

use bridge_model::replicated::NodeId;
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

#[derive(Debug)]
struct Slot<K> {
    name: K,
    fingerprint: u64,
    /// The member whose announcement introduced the name, and against whose limit it counts.
    from: Option<NodeId>,
}

/// The IDs of one kind of name. A released ID is reused.
#[derive(Debug)]
pub(super) struct Ids<K> {
    slots: Vec<Option<Slot<K>>>,
    ids: BTreeMap<K, u32>,
    free: Vec<u32>,
    /// Number of names that each member has introduced.
    introduced: BTreeMap<NodeId, u32>,
}

impl<K> Default for Ids<K> {
    fn default() -> Self {
        Self {
            slots: Vec::new(),
            ids: BTreeMap::new(),
            free: Vec::new(),
            introduced: BTreeMap::new(),
        }
    }
}

impl<K: Clone + Ord> Ids<K> {
    fn add(&mut self, name: &K, fingerprint: u64, from: Option<NodeId>) -> u32 {
        let id = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX)
        });
        self.slots[id as usize] = Some(Slot { name: name.clone(), fingerprint, from });
        self.ids.insert(name.clone(), id);
        if let Some(from) = from {
            *self.introduced.entry(from).or_default() += 1;
        }
        id
    }

    fn get(&self, id: u32) -> Option<&Slot<K>> {
        self.slots.get(id as usize)?.as_ref()
    }

    /// One more than the highest ID that was ever assigned.
    pub(super) fn range(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn introduced_by(&self, member: NodeId) -> u32 {
        self.introduced.get(&member).copied().unwrap_or(0)
    }

    /// Releases each ID that is not marked in `used`.
    pub(super) fn retain(&mut self, used: &[bool]) {
        for ((id, slot), is_used) in (0..).zip(&mut self.slots).zip(used) {
            let Some(slot) = slot.take_if(|_| !is_used) else { continue };
            self.ids.remove(&slot.name);
            self.free.push(id);
            if let Some(from) = slot.from {
                self.introduced.entry(from).and_modify(|count| *count -= 1);
            }
        }
        self.introduced.retain(|_, count| *count > 0);
    }
}

/// The IDs of domains, bridges and ports.
#[derive(Debug, Default)]
pub(super) struct Names {
    pub(super) domains: Ids<MacDomain>,
    /// The bridge ID of each domain, indexed by domain ID.
    domain_bridges: Vec<u32>,
    pub(super) bridges: Ids<Name>,
    pub(super) ports: Ids<Name>,
}

impl Names {
    /// Number of names of all kinds that have an ID.
    pub(super) fn count(&self) -> usize {
        self.domains.ids.len() + self.bridges.ids.len() + self.ports.ids.len()
    }

    /// Returns the ID of a domain. A new one counts against the member `from`.
    pub(super) fn domain(&mut self, domain: &MacDomain, from: Option<NodeId>) -> DomainId {
        if let Some(id) = self.known_domain(domain) {
            return id;
        }
        let vid = domain.payload_vid.map_or(0, |vid| u64::from(vid.get()));
        let id = self.domains.add(domain, fingerprint_of(domain.bridge.as_str(), vid), from);
        let bridge = self.bridge(&domain.bridge);
        self.domain_bridges.resize(self.domains.range(), 0);
        self.domain_bridges[id as usize] = bridge;
        DomainId(id)
    }

    pub(super) fn bridge(&mut self, bridge: &Name) -> u32 {
        let known = self.bridges.ids.get(bridge).copied();
        known.unwrap_or_else(|| self.bridges.add(bridge, 0, None))
    }

    pub(super) fn bridge_of(&self, domain: u32) -> u32 {
        self.domain_bridges.get(domain as usize).copied().unwrap_or_default()
    }

    /// Returns the ID of a domain without assigning a new one.
    pub(super) fn known_domain(&self, domain: &MacDomain) -> Option<DomainId> {
        self.domains.ids.get(domain).copied().map(DomainId)
    }

    pub(super) fn domain_of(&self, id: DomainId) -> Option<&MacDomain> {
        self.domains.get(id.0).map(|slot| &slot.name)
    }

    pub(super) fn domain_fingerprint(&self, domain: u32) -> u64 {
        self.domains.get(domain).map_or(0, |slot| slot.fingerprint)
    }

    /// Returns the ID of a port. A new one counts against the member `from`.
    pub(super) fn port(&mut self, port: &Name, from: Option<NodeId>) -> PortId {
        let known = self.known_port(port);
        known
            .unwrap_or_else(|| PortId(self.ports.add(port, fingerprint_of(port.as_str(), 0), from)))
    }

    /// Returns the ID of a port without assigning a new one.
    pub(super) fn known_port(&self, port: &Name) -> Option<PortId> {
        self.ports.ids.get(port).copied().map(PortId)
    }

    pub(super) fn port_of(&self, id: u32) -> Option<&Name> {
        self.ports.get(id).map(|slot| &slot.name)
    }

    /// Whether a port is the tunnel to an external VTEP.
    pub(super) fn is_vtep(&self, port: u32) -> bool {
        self.port_of(port).is_some_and(|name| name.peer().is_some())
    }

    pub(super) fn port_fingerprint(&self, port: u32) -> u64 {
        self.ports.get(port).map_or(0, |slot| slot.fingerprint)
    }
}
