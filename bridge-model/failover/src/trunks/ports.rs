//! The trunks of a host that have carrier, each with the switch port behind it.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::{InterfaceId, Name};

use crate::host::{Host, interfaces_of, is_connected};
use crate::probing::Continuity;
use crate::switch_port::{Message, SwitchPort};
use crate::transit::ReceivedBpdu;

#[derive(Debug)]
struct Trunk {
    interfaces: Vec<InterfaceId>,
    linked: VlanSet,
    /// `None` with a pseudowire, which knows more of its port.
    port: Option<SwitchPort>,
}

#[derive(Debug, Default)]
pub(super) struct Ports(BTreeMap<Name, Trunk>);

impl Ports {
    pub(super) fn configure(&mut self, host: Host<'_>) {
        let (mut before, site) = (std::mem::take(&mut self.0), host.topology);
        let wires = site.pseudowires(&host.view.host);
        for trunk in site.trunks.values().filter(|trunk| is_connected(host, trunk)) {
            let interfaces = interfaces_of(host, trunk);
            let known = before.remove(&trunk.name).filter(|it| it.interfaces == interfaces);
            let port = wires
                .iter()
                .all(|wire| wire.local.name != trunk.name)
                .then(|| known.and_then(|it| it.port).unwrap_or_default());
            let linked = site.linked_vids(&trunk.gateway_bridge);
            let linked = linked.intersection(trunk.allowed.as_ref().unwrap_or(&linked));
            self.0.insert(trunk.name.clone(), Trunk { interfaces, linked, port });
        }
    }

    /// Returns the trunk on which the BPDU has arrived.
    pub(super) fn record_bpdu(&mut self, now: Duration, bpdu: ReceivedBpdu<'_>) -> Option<&Name> {
        let (name, trunk) =
            self.0.iter_mut().find(|(_, it)| it.interfaces.contains(&bpdu.interface))?;
        if let Some(port) = &mut trunk.port
            && let Some(message) = Message::parse(bpdu.frame)
        {
            port.record(now, &message);
        }
        Some(name)
    }

    pub(super) fn get_mut(&mut self, trunk: &Name) -> Option<&mut SwitchPort> {
        self.0.get_mut(trunk)?.port.as_mut()
    }

    /// The trunks without a pseudowire, each with its linked VLANs and its switch port.
    pub(super) fn trunks(&self) -> impl Iterator<Item = (&Name, &VlanSet, &SwitchPort)> {
        self.0.iter().filter_map(|(name, it)| Some((name, &it.linked, it.port.as_ref()?)))
    }

    pub(super) fn add_continuity(&self, now: Duration, trunks: &mut BTreeMap<Name, Continuity>) {
        for (name, linked, port) in self.trunks() {
            let converging = port.converging(now).intersection(linked);
            if !converging.is_empty() {
                let found = trunks.entry(name.clone()).or_default();
                found.converging = converging.difference(&found.passing);
                found.block(&port.closed(now).intersection(&found.converging));
            }
        }
    }
}
