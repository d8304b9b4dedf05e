//! Assigns port and peer IDs. The MAC table does not hold them, so they can be reused at once.

use std::collections::BTreeSet;

use super::Numbering;
use crate::compile::output::CompileError;
use crate::types::{Name, PortId, SharedMap, SharedVec};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ports {
    /// Port names, indexed by [`PortId`].
    names: SharedVec<Name>,
    /// The IDs of existing ports.
    ids: SharedMap<Name, PortId>,
    /// The IDs of removed ports that are still in `names`.
    vacated: SharedMap<Name, PortId>,
    /// Each port's binding at the last compile: the name of an interface, or the address of a peer.
    bindings: SharedMap<Name, String>,
}

impl Ports {
    /// Gives each name the lowest free ID.
    fn add(&mut self, new: Vec<Name>) {
        let vacated: BTreeSet<PortId> = self.vacated.values().copied().collect();
        let unused = (u16::try_from(self.names.len()).unwrap_or(u16::MAX)..u16::MAX).map(PortId);
        for (name, id) in new.into_iter().zip(vacated.into_iter().chain(unused)) {
            if let Some(gone) = self.names.get(id.index()) {
                self.vacated.remove(gone);
            }
            self.names.fill(id.index()..id.index() + 1, name.clone());
            self.ids.insert(name, id);
        }
    }
}

impl Numbering {
    /// The ID of a port of this host.
    pub fn port_id(&self, port: &Name) -> Option<PortId> {
        self.ports.ids.get(port).copied()
    }

    /// Port names by ID. A removed port's name stays until another port takes its ID.
    pub const fn port_names(&self) -> &SharedVec<Name> {
        &self.ports.names
    }

    /// Assigns IDs to exactly the ports of `bindings` (port to interface or address). Known ports keep their IDs, and
    /// new ones reuse those of removed ports. Returns the ports that have moved to another interface or address.
    pub(in crate::compile) fn assign_ports(
        &mut self,
        bindings: SharedMap<Name, String>,
    ) -> Result<BTreeSet<Name>, CompileError> {
        if bindings.len() > usize::from(u16::MAX) {
            return Err(CompileError::TooManyPorts { count: bindings.len() });
        }
        let ports = &mut self.ports;
        let (mut moved, mut new) = (BTreeSet::new(), Vec::new());
        for (name, was, is) in ports.bindings.diff(&bindings) {
            if is.is_none() {
                ports.vacated.extend(ports.ids.remove(name).map(|id| (name.clone(), id)));
            } else if was.is_some() {
                moved.insert(name.clone());
            } else if let Some(id) = ports.vacated.remove(name) {
                ports.ids.insert(name.clone(), id);
            } else {
                new.push(name.clone());
            }
        }
        if !new.is_empty() {
            ports.add(new);
        }
        while ports.names.last().is_some_and(|name| ports.vacated.remove(name).is_some()) {
            ports.names.remove_last();
        }
        ports.bindings = bindings;
        Ok(moved)
    }

    /// Assigns peer IDs to exactly these peers, and returns the names in ID order. New peers are appended, and the last
    /// peer fills a removed peer's slot, so the others keep their IDs and their bridges need no recompile.
    pub(in crate::compile) fn assign_peers(&mut self, mut names: BTreeSet<&Name>) -> &[Name] {
        let mut order = self.peers.to_vec();
        let gone: Vec<usize> = (0..order.len()).filter(|at| !names.remove(&order[*at])).collect();
        order.extend(names.into_iter().cloned());
        for at in gone.into_iter().rev() {
            order.swap_remove(at);
        }
        self.peers = order.into();
        &self.peers
    }
}
