//! Compiles this host's mirror ports.

use super::local::Local;
use super::{Note, Numbering};
use crate::topology::{Direction, Kind, ObjectRef};
use crate::types::{InterfaceId, PortId};

/// A port whose frames are copied to an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorTable {
    pub port: PortId,
    /// The direction of the frames to copy.
    pub direction: Direction,
    /// The interface that sends the copies. No port is bound to it.
    pub to: InterfaceId,
}

/// Builds the mirrors whose interface exists on this host, and adds a note for each other one.
pub(super) fn build(
    local: &Local<'_>,
    numbering: &Numbering,
    notes: &mut Vec<Note>,
) -> Vec<MirrorTable> {
    let trunks = local.trunks.iter().map(|it| (Kind::Trunk, &it.trunk.name, &it.trunk.mirror));
    let accesses =
        local.accesses.iter().map(|it| (Kind::AccessPort, &it.port.name, &it.port.mirror));
    let mut mirrors = Vec::new();
    for (kind, name, mirror) in trunks.chain(accesses) {
        let Some(interface) = &mirror.to else { continue };
        if let Some(to) = local.view.interface_id(interface) {
            let direction = mirror.direction.unwrap_or_default();
            mirrors.extend(numbering.port_id(name).map(|port| MirrorTable { port, direction, to }));
        } else {
            let (port, interface) = (ObjectRef::new(kind, name), interface.clone());
            notes.push(Note::MirrorWaiting { port, interface });
        }
    }
    mirrors
}
