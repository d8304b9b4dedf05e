//! Finds the frames that transit does not carry although a cable would (rule F12).
//!
//! BPDUs pass whatever the trunks carry, so the switches assume a path for all traffic.

use std::collections::BTreeMap;

use crate::compile::input::links_at;
use crate::compile::output::{Note, TransitGap, TransitGaps};
use crate::compile::resolve::{Local, LocalTrunk};
use crate::topology::{GatewayBridge, VlanSet};
use crate::types::{Name, VlanId};

/// The VIDs whose VLAN links keep frames from passing between trunks, keyed by gateway bridge with transit on this
/// host.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkGaps(BTreeMap<Name, GapVids>);

#[derive(Clone, Debug, Default)]
struct GapVids {
    paired: VlanSet,
    bridge_down: VlanSet,
}

impl LinkGaps {
    pub(crate) fn update(&mut self, local: &Local<'_>) {
        for trunk in local.trunks.iter().filter(|trunk| trunk.gateway.transits()) {
            let gateway = &trunk.gateway.name;
            let keys = local.links_of_gateway(gateway).map(|link| &link.key);
            let vids: VlanSet =
                keys.chain(local.extent.removed_from(gateway)).map(|key| key.vid).collect();
            let GapVids { paired, bridge_down } = self.0.entry(gateway.clone()).or_default();
            (*paired, *bridge_down) = (paired.difference(&vids), bridge_down.difference(&vids));
            for link in vids.iter().flat_map(|vid| links_at(local.topology, gateway, vid)) {
                if link.key.inner_vid.is_some() {
                    paired.insert(link.key.vid);
                }
                if local.topology.bridges.get(&link.bridge).is_some_and(|one| !one.admin.is_up()) {
                    bridge_down.insert(link.key.vid);
                }
            }
        }
    }
}

/// The note for a gateway bridge whose transit on this host differs from a cable.
pub(super) fn note(local: &Local<'_>, gateway: &GatewayBridge, links: &LinkGaps) -> Option<Note> {
    let is_in_gateway = |trunk: &&LocalTrunk<'_>| trunk.is_up && trunk.gateway.name == gateway.name;
    let trunks: Vec<&LocalTrunk<'_>> = local.trunks.iter().filter(is_in_gateway).collect();
    if !gateway.transits() || trunks.len() < 2 {
        return None;
    }
    let all = VlanSet::all();
    let carried = trunks.iter().map(|trunk| local.topology.carried_vids(trunk.trunk));
    let common = carried.fold(all.clone(), |common, vids| common.intersection(&vids));
    let GapVids { paired, bridge_down } = links.0.get(&gateway.name)?;
    let any = |vids: VlanSet| (!vids.is_empty()).then_some(vids);
    let gaps = [
        any(all.difference(&common)).map(TransitGap::NotAllowed),
        untagged(&trunks, &common),
        differ(trunks.iter().map(|local| local.trunk.tpid)).then_some(TransitGap::TpidsDiffer),
        any(paired.intersection(&common)).map(TransitGap::Pairs),
        any(bridge_down.intersection(&common)).map(TransitGap::BridgeDown),
        mtu(local, &trunks),
    ];
    let gaps = TransitGaps(gaps.into_iter().flatten().collect());
    let gateway_bridge = gateway.name.clone();
    (!gaps.0.is_empty()).then_some(Note::TransitPartial { gateway_bridge, gaps })
}

fn untagged(trunks: &[&LocalTrunk<'_>], common: &VlanSet) -> Option<TransitGap> {
    let natives = trunks.iter().map(|local| local.trunk.native.filter(|vid| common.contains(*vid)));
    let Some(natives) = natives.collect::<Option<Vec<VlanId>>>() else {
        return Some(TransitGap::Untagged);
    };
    if differ(natives.iter()) {
        return Some(TransitGap::NativesDiffer);
    }
    let tagging = trunks.iter().find(|local| local.trunk.untagged_vid().is_none())?;
    tagging.trunk.native.map(TransitGap::NativeTagged)
}

fn mtu(local: &Local<'_>, trunks: &[&LocalTrunk<'_>]) -> Option<TransitGap> {
    let interfaces = trunks.iter().flat_map(|trunk| &trunk.interfaces);
    let mtus = interfaces.filter_map(|id| local.interface(*id)).map(|view| view.mtu);
    mtus.clone().min().filter(|_| differ(mtus)).map(TransitGap::Mtu)
}

fn differ<T: PartialEq>(mut values: impl Iterator<Item = T>) -> bool {
    values.next().is_some_and(|first| values.any(|other| other != first))
}
