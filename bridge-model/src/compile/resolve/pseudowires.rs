//! Rule PW1: the trunk at the far end of a pseudowire is compiled as a local trunk on a virtual interface.

use wire::ethernet::TAG_LEN;

use super::{Local, LocalTrunk};
use crate::compile::input::{InterfaceView, Link};
use crate::compile::output::PseudowireTable;
use crate::topology::{Fragmentation, Pseudowire};
use crate::types::{InterfaceId, Name};

impl<'a> Local<'a> {
    /// Adds the remote trunks. Call it before the election.
    pub(super) fn add_pseudowires(&mut self) {
        for wire in self.topology.pseudowires(&self.view.host) {
            self.add_pseudowire(&wire);
        }
        self.trunks.sort_by_key(|local| &local.trunk.name);
    }

    fn add_pseudowire(&mut self, wire: &Pseudowire<'a>) -> Option<()> {
        let near = self.trunks.iter().find(|local| local.trunk.name == wire.local.name)?;
        let (peer, device) =
            (self.underlay.peer_id(wire.sibling)?, self.view.interface(near.interface)?);
        let tunnel = self.underlay.peers.list.get(peer.index())?;
        let limit = tunnel.inner_mtu().filter(|_| tunnel.table.fragmentation == Fragmentation::Off);
        let limit = limit.unwrap_or(u16::MAX).saturating_sub(u16::try_from(TAG_LEN).ok()?);
        let view = InterfaceView {
            name: Name::of_peer(wire.sibling),
            mtu: device.mtu.min(limit),
            mac: device.mac,
            link: Link::Up,
        };
        let interface = wire.interface();
        let far = LocalTrunk {
            trunk: wire.remote,
            interface,
            interfaces: vec![interface],
            lag: None,
            carried: self.topology.carried_vids(wire.remote),
            blocked: self.view.blocked.get(&wire.remote.name),
            ..near.clone()
        };
        self.trunks.push(far);
        self.pseudowires.push((PseudowireTable { interface, peer, label: wire.label }, view));
        Some(())
    }

    /// The device or virtual interface with this ID.
    pub(crate) fn interface(&self, id: InterfaceId) -> Option<&InterfaceView> {
        let mut wires = self.pseudowires.iter();
        self.view.interface(id).or_else(|| Some(&wires.find(|(wire, _)| wire.interface == id)?.1))
    }

    /// Number of interface slots, up to the last virtual interface.
    pub(crate) fn interface_count(&self) -> usize {
        let ends = self.pseudowires.iter().map(|(wire, _)| wire.interface.index() + 1);
        ends.fold(self.view.interfaces.len(), usize::max)
    }
}
