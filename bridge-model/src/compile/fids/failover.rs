//! Plans the [`Standby`] entries of a learning domain.

use std::collections::BTreeMap;

use super::{Planned, Way, trunk_place};
use crate::compile::local::{Local, LocalTrunk};
use crate::compile::policies::Policies;
use crate::compile::{Domain, Member, Numbering, Place, Standby, TUNNEL_GROUP};
use crate::election;
use crate::topology::{LinkKey, MacPolicy, RedundancyMode};
use crate::types::{MemberId, Name};

/// What a place becomes in a fail-over.
#[derive(Debug)]
pub(super) struct PlannedStandby {
    link: LinkKey,
    becomes: Planned,
    is_native: bool,
}

impl PlannedStandby {
    fn new(link: &LinkKey, becomes: Planned) -> Self {
        Self { link: link.clone(), becomes, is_native: false }
    }
}

impl Planned {
    /// Its entry, if it has one and this number.
    pub(super) fn standby(&self, number: MemberId, numbering: &Numbering) -> Option<Standby> {
        let PlannedStandby { link, becomes, is_native } = self.standby.as_deref()?;
        let becomes = Member { policy: self.policy, ..becomes.member(numbering)? };
        Some(Standby { link: link.clone(), number, becomes, is_native: *is_native })
    }
}

/// Adds the entries to the finished members of a domain.
pub(super) fn plan(
    local: &Local<'_>,
    policies: &Policies<'_>,
    domain: &Domain,
    members: &mut BTreeMap<Place, Planned>,
) {
    let (Domain::Bridge(bridge), Some(leases)) = (domain, &local.view.leases) else { return };
    if !local.topology.bridges.get(bridge).is_some_and(|bridge| bridge.admin.is_up()) {
        return;
    }
    let (index, mut group) = (local.topology.index(), 0);
    for key in index.links_of_bridge(bridge) {
        group = (group + 1).min(TUNNEL_GROUP - 1);
        let backup = leases.backup(&local.view.host, key);
        let Some(backup) =
            backup.filter(|_| !local.rights.is_overruled(&key.gateway_bridge, key.vid))
        else {
            continue;
        };
        let segment = Place::segment(key);
        if *backup != local.view.host {
            if let Some(planned) = members.get_mut(&segment) {
                planned.standby = rerouted(local, planned, backup, bridge)
                    .map(|to| PlannedStandby::new(key, to).into());
            }
            continue;
        }
        for trunk in successors(local, key) {
            let name = &trunk.trunk.name;
            let mut place = trunk_place(trunk.gateway, name, key);
            let policy = MacPolicy { learning: false, ..policies.at(domain, &place) };
            if !members.contains_key(&place) {
                // Each trunk is a place of its own, or the segment is out of reach.
                place = Place::Standby(name.clone(), key.vid, key.inner_vid);
                if let Some(distant) = members.get_mut(&segment) {
                    distant.standby =
                        Some(PlannedStandby::new(key, Planned::new(Way::None, name)).into());
                }
            }
            let set_aside =
                || Planned { is_flooded_to: false, policy, ..Planned::new(Way::None, name) };
            let becomes = Planned::by_trunk(local, trunk, key, group);
            let is_native = trunk.trunk.native == Some(key.vid) && key.inner_vid.is_none();
            members.entry(place).or_insert_with(set_aside).standby =
                Some(PlannedStandby { is_native, ..PlannedStandby::new(key, becomes) }.into());
        }
    }
}

/// A segment behind the tunnel to `backup`, if it is behind another tunnel now.
fn rerouted(local: &Local<'_>, planned: &Planned, backup: &Name, bridge: &Name) -> Option<Planned> {
    let Way::Tunnel { peer: before, vni } = planned.way else { return None };
    let peer = local.usable_peer(backup, bridge).filter(|peer| *peer != before)?;
    let (way, port) = (Way::Tunnel { peer, vni }, Name::of_peer(backup));
    Some(Planned { way, port, standby: None, ..*planned })
}

/// The trunks that would flood to a VLAN if this host had the right to, as [`Local`] elects them.
fn successors<'l, 'a>(local: &'l Local<'a>, key: &LinkKey) -> Vec<&'l LocalTrunk<'a>> {
    let may = |trunk: &&LocalTrunk<'_>| {
        trunk.is_usable && trunk.gateway.name == key.gateway_bridge && trunk.trunk.allows(key.vid)
    };
    let mut trunks: Vec<_> = local.trunks.iter().filter(may).collect();
    let winner = election::forwarder(key.vid, trunks.iter().map(|trunk| &trunk.trunk.name));
    trunks.retain(|trunk| {
        let is_elected = match trunk.gateway.mode {
            RedundancyMode::Lease => winner == Some(&trunk.trunk.name),
            RedundancyMode::Mlag => trunk.forwards.contains(key.vid),
            RedundancyMode::StpTransparent => true,
        };
        // A VID that is shut is not carried.
        is_elected && trunk.carried.contains(key.vid)
    });
    trunks
}
