//! Compiles this host's mirror ports.

use crate::compile::numbering::Numbering;
use crate::compile::output::{MirrorTable, Note};
use crate::compile::resolve::Local;
use crate::topology::{Kind, ObjectRef};

/// Builds the mirrors whose interface exists on this host, and adds a note for each other one.
pub(crate) fn build(
    local: &Local<'_>,
    numbering: &Numbering,
    notes: &mut Vec<Note>,
) -> Vec<MirrorTable> {
    // The trunk behind a pseudowire is mirrored by its own host.
    let trunks = local.trunks.iter().filter(|it| local.view.interface(it.interface).is_some());
    let trunks = trunks.map(|it| (Kind::Trunk, &it.trunk.name, &it.trunk.mirror));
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
