//! Corrects the MAC table by what the standby trunks have heard, before a takeover's first announcements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{BridgePortKey, Domain};
use bridge_model::topology::{LinkKey, TrunkPort, VlanLink};
use bridge_model::types::{BridgePortId, Fid, IndividualMac, MacAddr, Name, VlanId};
use failover::announce::{MacSide, RecentMac, RecentMacs};
use failover::gateway::{Action, Gap};
use failover::standby_trunk::{Correction, StandbySighting};
use failover::trunk_hosts;
use fwd::{StandbyListener, TrunkSource};

use super::takeover::Common;
use crate::drivers::trunk_frames::slot_of;
use crate::state::{Shared, SiteView};

/// A MAC that a standby trunk has heard in a gap.
struct Heard<'a> {
    trunk: &'a TrunkPort,
    link: &'a VlanLink,
    fid: Fid,
    mac: IndividualMac,
    sighting: StandbySighting,
    gap: &'a Gap,
}

/// A MAC that has moved into a VLAN which only a standby entry leads to.
pub(super) struct Unplaced {
    trunk: Name,
    link: VlanLink,
    mac: IndividualMac,
}

impl Common {
    /// Corrects the MAC table if these actions announce MACs or record a takeover. Call it before they are executed.
    pub(super) fn correct_macs(&self, actions: &[Action]) {
        if actions.iter().any(|action| matches!(action, Action::Announce(_) | Action::TookOver(_)))
        {
            let (now, gaps) = self.keeper.enter(|gateway, now| (now, gateway.take_gaps(now)));
            let live = Arc::clone(self.shared.learning.lock().learner.live());
            let unplaced = correct(&self.shared, live.standby_listener(), now, &gaps);
            self.unplaced.lock().extend(unplaced);
        }
    }

    /// Learns the corrected MACs whose segment had no bridge port, so that MAC sync tells of them. Call it once the
    /// workers run the next tables.
    pub(super) fn place_macs(&self) {
        let unplaced = std::mem::take(&mut *self.unplaced.lock());
        if unplaced.is_empty() {
            return;
        }
        let site = self.shared.site();
        let mut learning = self.shared.learning.lock();
        for Unplaced { trunk, link, mac } in unplaced {
            let fid = site.numbering.fid_of(&Domain::Bridge(link.bridge.clone()));
            if let Some((fid, segment)) = fid.zip(segment_port(&site, &trunk, &link)) {
                learning.learner.learn_from_standby(fid, mac, segment, self.shared.now());
            }
        }
    }
}

/// Applies and removes what the trunks have heard in these VIDs. `now` is the time of the workers' clock.
fn correct(
    shared: &Shared,
    listener: &StandbyListener,
    now: Duration,
    gaps: &[Gap],
) -> Vec<Unplaced> {
    let site = shared.site();
    let heard = take(&site, listener, now, gaps);
    if heard.is_empty() {
        return Vec::new();
    }
    let (recent, gateways) = (Arc::clone(&shared.recent_macs.lock()), trunk_hosts(&site.topology));
    let mut learning = shared.learning.lock();
    let learner = &mut learning.learner;
    let (mut sides, mut absent) = (Vec::new(), BTreeMap::new());
    for one in &heard {
        match learner.get(one.fid, one.mac) {
            Some(entry) if entry.is_static => {}
            Some(entry) => {
                let location = site.numbering.locate(one.fid, entry.bridge_port);
                sides.extend(location.map(|at| (one, MacSide::of(&at, &gateways))));
            }
            None => drop(absent.insert((one.mac, &one.link.bridge), one)),
        }
    }
    if !absent.is_empty() {
        let known = |old: &RecentMac| Some((*absent.get(&(old.mac, &old.bridge))?, old.side));
        sides.extend(recent.entries().iter().filter_map(known));
    }
    let (mut unplaced, mut forgotten) = (Vec::new(), Vec::new());
    let expires = shared.now() + RecentMacs::LIFETIME;
    for (&Heard { trunk, link, fid, mac, sighting, gap }, side) in sides {
        let Some(correction) = sighting.correction(now, gap, side) else { continue };
        let segment =
            segment_port(&site, &trunk.name, link).filter(|_| correction == Correction::ToSegment);
        if segment
            .is_some_and(|segment| learner.learn_from_standby(fid, mac, segment, shared.now()))
        {
            continue;
        }
        learner.forget_moved(fid, mac);
        let side = correction.side(link.key.vid);
        forgotten.push(RecentMac { bridge: link.bridge.clone(), mac, side, expires });
        if correction == Correction::ToSegment {
            unplaced.push(Unplaced { trunk: trunk.name.clone(), link: link.clone(), mac });
        }
    }
    drop(learning);
    // The list would still have these in the overlay.
    if !forgotten.is_empty() {
        *shared.recent_macs.lock() =
            Arc::new(recent.merged(shared.now(), &site.topology, forgotten));
    }
    unplaced
}

fn take<'a>(
    site: &'a SiteView,
    listener: &StandbyListener,
    now: Duration,
    gaps: &'a [Gap],
) -> Vec<Heard<'a>> {
    let trunks = site.topology.trunks.values();
    let trunks: Vec<_> =
        trunks.filter_map(|trunk| Some((slot_of(site, &trunk.name)?, trunk))).collect();
    let taken = listener.take(now, |source| {
        let (_, trunk) = trunks.iter().find(|(slot, _)| *slot == source.port)?;
        let vid = VlanId::new(source.vids[0]).ok().or(trunk.native)?;
        let gap = gaps
            .iter()
            .find(|gap| gap.gateway == trunk.gateway_bridge && gap.vids.contains(vid))?;
        Some((source, *trunk, vid, gap))
    });
    let heard = taken.into_iter().filter_map(
        |((TrunkSource { vids, mac, .. }, trunk, vid, gap), on_trunk)| {
            // Most sources are servers that spoke before the gap, so rule those out first.
            StandbySighting { on_trunk, in_bridge: None }.is_unreported(now, gap).then_some(())?;
            let link = |inner_vid| {
                site.topology.vlan_links.get(&LinkKey {
                    gateway_bridge: trunk.gateway_bridge.clone(),
                    vid,
                    inner_vid,
                })
            };
            let link = link(None).or_else(|| link(VlanId::new(vids[1]).ok()))?;
            // A controller that chooses the VNI floods to the forwarder alone, so no copy would arrive.
            let bridge = site.topology.bridges.get(&link.bridge);
            bridge
                .filter(|bridge| bridge.vni.is_some() && !site.view.fabric.assigns_vni(bridge))?;
            let fid = site.numbering.fid_of(&Domain::Bridge(link.bridge.clone()))?;
            let sighting =
                StandbySighting { on_trunk, in_bridge: listener.in_bridge(now, fid, mac) };
            let mac = MacAddr::from_u64(mac).try_into().ok()?;
            sighting.is_unreported(now, gap).then_some(Heard {
                trunk,
                link,
                fid,
                mac,
                sighting,
                gap,
            })
        },
    );
    heard.collect()
}

fn segment_port(site: &SiteView, trunk: &Name, link: &VlanLink) -> Option<BridgePortId> {
    let (domain, LinkKey { vid, inner_vid, .. }) = (Domain::Bridge(link.bridge.clone()), &link.key);
    let own = BridgePortKey::Trunk { trunk: trunk.clone(), vid: *vid, inner_vid: *inner_vid };
    [own, BridgePortKey::segment(&link.key)]
        .iter()
        .find_map(|key| site.numbering.bridge_port_id(&domain, key))
}
