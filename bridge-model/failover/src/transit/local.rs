//! Transit between the trunks of one host.
//!
//! A switch port that has had carrier for a while is forwarding. If a gateway starts passing data between two such
//! ports, there is a loop until the switches exchange BPDUs. So a trunk is bounced when transit starts or resumes: a
//! switch port with a new link waits for BPDUs before it forwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::topology::{TrunkPort, VlanSet};
use bridge_model::types::{InterfaceId, Name};

use super::cable::{Cable, Duty, End};
use super::{Action, Readings};
use crate::host::{Host, interfaces_of};
use crate::timing::Timing;

#[derive(Debug)]
struct Trunk {
    interfaces: Vec<InterfaceId>,
    has_carrier: bool,
    has_underlay: bool,
}

/// A gateway bridge with several transit trunks on this host.
#[derive(Debug)]
struct Group {
    trunks: Vec<Trunk>,
    linked: VlanSet,
    cable: Cable,
}

#[derive(Debug, Default)]
pub(super) struct LocalTransit {
    members: BTreeSet<InterfaceId>,
    groups: BTreeMap<Name, Group>,
    /// The links are being bounced after a stall.
    pub(super) is_resuming: bool,
}

impl LocalTransit {
    pub(super) fn configure(&mut self, host: Host<'_>, actions: &mut Vec<Action>) {
        let members = members(host);
        let changed = members.symmetric_difference(&self.members);
        actions.extend(changed.map(|id| Action::Watch(*id, members.contains(id))));
        actions.extend(
            members.difference(&self.members).map(|id| Action::Bounce(*id, "transit starts")),
        );
        self.members = members;
        let mut before = std::mem::take(&mut self.groups);
        for (gateway, trunks) in trunks(host) {
            let cable = before.remove(gateway).map_or_default(|group| group.cable);
            let linked = host.topology.linked_vids(gateway);
            self.groups.insert(gateway.clone(), Group { trunks, linked, cable });
        }
    }

    pub(super) fn forget(&mut self, id: InterfaceId, actions: &mut Vec<Action>) {
        self.members.remove(&id);
        actions.push(Action::Watch(id, false));
    }

    pub(super) fn record_bpdu(&mut self, now: Duration, interface: InterfaceId) {
        self.groups.values_mut().for_each(|group| group.cable.record_bpdu(now, interface));
    }

    pub(super) fn tick(
        &mut self,
        now: Duration,
        timing: Timing,
        readings: &Readings,
        actions: &mut Vec<Action>,
    ) {
        if readings.has_stalled && !std::mem::replace(&mut self.is_resuming, true) {
            let why = "no BPDU has passed during a stall";
            actions.extend(self.members.iter().map(|id| Action::Bounce(*id, why)));
        }
        for (gateway, Group { trunks, linked, cable }) in &mut self.groups {
            let [one, other] = &trunks[..] else { continue };
            let ends = [one, other].map(|trunk| End {
                interfaces: &trunk.interfaces,
                is_up: trunk.has_carrier && !readings.has_stalled,
            });
            let left = if one.has_carrier { one } else { other };
            let bounced = cable
                .follow(now, timing, ends, |_| duty(left, linked, readings.elsewhere.get(gateway)));
            actions.extend(
                bounced
                    .iter()
                    .map(|id| Action::BounceIfQuick(*id, "the other transit trunk is down")),
            );
        }
    }

    /// Whether a trunk is down, so that its loss may have to be passed on.
    pub(super) fn has_lost_link(&self) -> bool {
        self.groups.values().flat_map(|group| &group.trunks).any(|trunk| !trunk.has_carrier)
    }
}

fn duty(trunk: &Trunk, linked: &VlanSet, elsewhere: Option<&VlanSet>) -> Duty {
    match elsewhere {
        _ if trunk.has_underlay => Duty::Needed,
        _ if linked.is_empty() => Duty::None,
        Some(vids) if linked.difference(vids).is_empty() => Duty::Standby,
        _ => Duty::Needed,
    }
}

/// Returns the interfaces that pass data to another trunk of this host, according to the site alone.
pub fn members(host: Host<'_>) -> BTreeSet<InterfaceId> {
    trunks(host).flat_map(|(_, trunks)| trunks).flat_map(|trunk| trunk.interfaces).collect()
}

fn trunks(host: Host<'_>) -> impl Iterator<Item = (&Name, Vec<Trunk>)> {
    let Host { topology, view } = host;
    let here = move |trunk: &TrunkPort| {
        let interfaces = interfaces_of(host, trunk);
        let has_carrier =
            interfaces.iter().filter_map(|id| view.interface(*id)).any(|one| one.link == Link::Up);
        let has_underlay = topology.has_underlay(trunk, &view.host);
        (!interfaces.is_empty()).then_some(Trunk { interfaces, has_carrier, has_underlay })
    };
    let gateways = topology.gateway_bridges.values();
    gateways.filter(|gateway| gateway.transits() && gateway.admin.is_up()).filter_map(
        move |gateway| {
            let is_up =
                |trunk: &&TrunkPort| trunk.gateway_bridge == gateway.name && trunk.admin.is_up();
            let trunks: Vec<Trunk> =
                topology.trunks.values().filter(is_up).filter_map(here).collect();
            (trunks.len() > 1).then_some((&gateway.name, trunks))
        },
    )
}
