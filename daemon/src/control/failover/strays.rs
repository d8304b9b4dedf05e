//! Names the stray frames that the workers have recorded, and tells the other gateways of them.

use std::collections::BTreeSet;

use bridge_model::types::{MacAddr, Name, VlanId};
use failover::announce::{Sender, Stray, hosts};
use fwd::LiveState;
use fwd::strays::StraySender;

use crate::drivers::failover::LeaseKeeper;
use crate::drivers::trunk_frames;
use crate::state::SiteView;

/// Takes this host's stray frames and reports them. Returns them with those that other gateways have reported.
pub(super) fn exchange(site: &SiteView, live: &LiveState, keeper: &LeaseKeeper) -> Vec<Stray> {
    let named = |(mac, sender)| {
        Some(Stray { mac: MacAddr::from_u64(mac).try_into().ok()?, sender: name(site, sender)? })
    };
    let mut strays: Vec<_> = live.strays().take().into_iter().filter_map(named).collect();
    if !strays.is_empty() {
        keeper.report_strays(&concerned(site, &strays), strays.clone());
    }
    strays.extend(keeper.strays.take().into_iter().flatten());
    strays
}

fn name(site: &SiteView, sender: StraySender) -> Option<Sender> {
    match sender {
        StraySender::Trunk { interface, vid } => {
            let trunk = site.topology.trunk_on(&trunk_frames::binding(site, interface)?)?;
            let vid = VlanId::new(vid).ok().or(trunk.untagged_vid())?;
            Some(Sender::Switch { gateway: trunk.gateway_bridge.clone(), vid })
        }
        StraySender::Vtep(port) => {
            let location = site.numbering.locate(port.fid, port.id)?;
            // A controller's VTEPs are not in the site, and do not learn from frames.
            let tunnel = site.topology.tunnels.get(location.port.peer()?)?.name.clone();
            Some(Sender::Vtep { bridge: location.owner, tunnel })
        }
    }
}

/// Returns the other hosts that may forward a VLAN of the strays.
fn concerned<'a>(site: &'a SiteView, strays: &[Stray]) -> BTreeSet<&'a Name> {
    let (topology, index) = (&*site.topology, site.topology.index());
    let mut gateways = BTreeSet::new();
    for stray in strays {
        match &stray.sender {
            Sender::Switch { gateway, .. } => gateways.extend([gateway]),
            Sender::Vtep { bridge, .. } => {
                gateways.extend(index.links_of_bridge(bridge).map(|key| &key.gateway_bridge));
            }
        }
    }
    let gateways = topology.gateway_bridges.keys().filter(|name| gateways.contains(name));
    gateways
        .flat_map(|name| hosts(topology, name))
        .filter(|host| **host != site.view.host)
        .collect()
}
