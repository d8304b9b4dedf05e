//! Mirror ports.

use bridge_model::compile::Tables;
use bridge_model::topology::Direction;

use super::{BridgePortImage, Image, InterfaceImage, Push};
use crate::capture::Event;
use crate::counters::PortSlot;

/// The mirror destination of a port.
#[derive(Clone, Copy, Debug)]
pub(super) struct MirrorImage {
    direction: Direction,
    /// The mirror interface. Copies are counted for the interface, which is not a port, so they cannot be mirrored
    /// again.
    to: BridgePortImage,
}

/// Builds the mirror destinations, indexed by [`PortSlot`] up to the last mirrored port. `slot_of` maps a port's index
/// in `tables` to its counter slot.
pub(super) fn build(
    tables: &Tables,
    interfaces: &[InterfaceImage],
    slot_of: impl Fn(usize) -> Option<PortSlot>,
) -> Box<[Option<MirrorImage>]> {
    let mut mirrors = Vec::new();
    for mirror in &tables.mirrors {
        // Ports without their own counter slot cannot be distinguished.
        let slot = slot_of(mirror.port.index()).filter(|slot| *slot != PortSlot::UNATTRIBUTED);
        let to = tables.interfaces.get(mirror.to.index()).zip(interfaces.get(mirror.to.index()));
        let to = to.filter(|(table, _)| table.untagged_port.or(table.tagged_port).is_none());
        let (Some(slot), Some((table, image))) = (slot, to) else { continue };
        let to = BridgePortImage::new(mirror.to, table.mtu, image.untagged_port, 0, Push::NONE, 0);
        mirrors.resize(mirrors.len().max(slot.index() + 1), None);
        mirrors[slot.index()] = Some(MirrorImage { direction: mirror.direction, to });
    }
    mirrors.into()
}

impl Image {
    pub(crate) fn has_mirrors(&self) -> bool {
        !self.mirrors.is_empty()
    }

    /// Returns the mirror destination for a frame that `port` receives or sends.
    pub(crate) fn mirror(&self, port: PortSlot, event: Event) -> Option<BridgePortImage> {
        let mirror = self.mirrors.get(port.index())?.as_ref()?;
        let is_mirrored = match event {
            Event::Received => mirror.direction.has_rx(),
            Event::Sent => mirror.direction.has_tx(),
            Event::Dropped(_) => false,
        };
        is_mirrored.then_some(mirror.to)
    }
}
