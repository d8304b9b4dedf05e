//! Reads from the workers' counters and drop samples what the trunks receive.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{Location, Scope};
use bridge_model::topology::{RedundancyMode, Topology, VlanSet};
use bridge_model::types::{IndividualMac, Name, VlanId};
use failover::announce::MacSide;
use failover::probing::{Counters, Origin, Prober, Sighting};
use failover::trunk_hosts;
use fwd::DropSample;
use fwd::counters::PortSnapshot;
use fwd::mac::EntryView;
use wire::ethernet::Header;

use crate::drivers::trunk_frames::{frames_in, links_here, slot_of, vlan_of};
use crate::state::interface::Interface;
use crate::state::{Learning, Shared, SiteView};

/// The longest wait for the MAC table, which the control thread locks while it installs new tables.
const LEARNER_WAIT: Duration = Duration::from_millis(5);
/// The `EtherType` of announcements.
const RARP: u16 = 0x8035;

/// Drop reasons that do not count as data: frames that a switch may originate, or that are in none of the trunk's
/// VLANs.
const NON_DATA_DROPS: [DropReason; 10] = [
    DropReason::Malformed,
    DropReason::BadSource,
    DropReason::Reserved,
    DropReason::BpduTagged,
    DropReason::BpduRateLimit,
    DropReason::PuntFull,
    DropReason::VlanReserved,
    DropReason::VlanUnknown,
    DropReason::UntaggedOnTrunk,
    DropReason::BadTpid,
];
/// Drop reasons that indicate overload, by which a trunk probe may have been lost.
const OVERRUNS: [DropReason; 2] = [DropReason::BpduRateLimit, DropReason::PuntFull];

/// The receive counts of some VLANs at their last reading, by trunk.
#[derive(Debug, Default)]
pub(super) struct Activity(BTreeMap<Name, BTreeMap<VlanId, u64>>);

impl Activity {
    /// Returns the `watched` VLANs in which frames have arrived since the last call.
    pub(super) fn read<'a>(
        &mut self,
        shared: &Shared,
        site: &SiteView,
        watched: impl Iterator<Item = (&'a Name, VlanSet)>,
    ) -> BTreeMap<Name, VlanSet> {
        let (before, mut active) = (std::mem::take(&mut self.0), BTreeMap::new());
        for (trunk, mut vids) in watched {
            let (earlier, counts) = (before.get(trunk), self.0.entry(trunk.clone()).or_default());
            vids.retain(|vid| {
                let frames = frames_in(shared, site, trunk, [vid].into_iter());
                counts.insert(vid, frames);
                earlier.and_then(|it| it.get(&vid)).is_some_and(|earlier| *earlier != frames)
            });
            active.insert(trunk.clone(), vids);
        }
        active
    }
}

/// For each trunk that the prober suspects of a fault, inspects the frames that it has dropped as `trunk_standby`, and
/// requests the next.
pub(super) fn sightings(
    shared: &Shared,
    site: &SiteView,
    prober: &Prober,
    samples: &[DropSample],
) -> Vec<(Name, Sighting)> {
    let mut seen = Vec::new();
    for trunk in prober.trunks().filter(|trunk| prober.is_in_doubt(trunk)) {
        let Some(slot) = slot_of(site, trunk) else { continue };
        let samples =
            samples.iter().filter(|it| (it.port, it.reason) == (slot, DropReason::TrunkStandby));
        for header in samples.filter_map(|sample| Header::parse(&sample.head).ok()) {
            let Some(learning) = shared.learning.try_lock_for(LEARNER_WAIT) else { break };
            seen.extend(sighting(&learning, site, trunk, &header).map(|it| (trunk.clone(), it)));
        }
        for worker in &shared.workers {
            worker.counters.arm(slot, DropReason::TrunkStandby);
        }
    }
    seen
}

/// Requests a sample in each of these VLANs, so that busy VLANs do not hide a quiet one.
pub(super) fn request_samples(shared: &Shared, vids: &VlanSet) {
    for vid in vids.iter() {
        for worker in &shared.workers {
            worker.counters.arm_vid(Some(vid));
            // It may be a native VLAN.
            worker.counters.arm_vid(None);
        }
    }
}

/// Classifies a sampled frame. The DF's own floods arrive too, and are recognised by a source MAC learned elsewhere
/// in the bridge.
fn sighting(
    learning: &Learning,
    site: &SiteView,
    trunk: &Name,
    header: &Header,
) -> Option<Sighting> {
    let trunk = site.topology.trunks.get(trunk)?;
    let vid = vlan_of(trunk, header)?;
    let source = IndividualMac::try_from(header.source).ok()?;
    let segment = Scope::GatewayBridge { name: trunk.gateway_bridge.clone(), vid: Some(vid) };
    let mode = site.topology.gateway_bridges.get(&trunk.gateway_bridge)?.mode;
    let (mut is_physical, links) = (true, site.topology.links_of(&trunk.gateway_bridge));
    for link in links.filter(|link| link.key.vid == vid) {
        let fid = site.numbering.fid_of_bridge(&link.bridge, None);
        match fid.and_then(|fid| learning.learner.get(fid, source)) {
            // A new forwarder also announces recent MACs, which no table has.
            None if header.type_or_length == RARP => {
                return Some(Sighting { vid, origin: Origin::Overlay });
            }
            None => is_physical &= learns_every_vm(&site.topology, &link.bridge),
            Some(EntryView { fid, bridge_port, .. }) => {
                let location = site.numbering.locate(fid, bridge_port);
                if location.is_some_and(|at| is_in_overlay(&site.topology, mode, &at)) {
                    return Some(Sighting { vid, origin: Origin::Overlay });
                }
                is_physical &= site.numbering.covers(&segment, &site.topology, fid, bridge_port);
            }
        }
    }
    let is_flood = is_physical && header.destination.is_group();
    Some(Sighting { vid, origin: if is_flood { Origin::PhysicalFlood } else { Origin::Unknown } })
}

/// Returns the origin of the frames that a trunk accepts. Only for transit does it accept a VLAN that another forwards.
pub(super) fn origin_of_accepted(topology: &Topology, trunk: &Name) -> Origin {
    let trunk = topology.trunks.get(trunk);
    match trunk.and_then(|trunk| topology.gateway_bridges.get(&trunk.gateway_bridge)) {
        Some(gateway) if !gateway.transits() => Origin::Physical,
        _ => Origin::Unknown,
    }
}

/// Returns the counters of the trunks that the prober checks.
pub(super) fn counters(
    shared: &Shared,
    site: &SiteView,
    prober: &Prober,
) -> BTreeMap<Name, Counters> {
    let (counts, interfaces) = (shared.raw_counts(), shared.interfaces.all());
    let of_trunk = |name: &Name| {
        let port = counts.port(slot_of(site, name)?);
        let trunk = site.topology.trunks.get(name)?;
        let gateway = site.topology.gateway_bridges.get(&trunk.gateway_bridge)?;
        let missed = |id| interfaces.get(id).map_or(0, Interface::missed);
        let missed: u64 = links_here(site, trunk).map(missed).sum();
        // An ARP or ND request that suppression answers counts as data, since the other trunks see it as a flood.
        let answered = port.consumed[PuntReason::NeighborSuppressed.index()];
        let no_data =
            port.consumed.iter().sum::<u64>() - answered + dropped(&port, &NON_DATA_DROPS);
        let data = if gateway.mode == RedundancyMode::StpTransparent {
            // Relayed BPDUs count as neither consumed nor dropped, and come from ports that do not forward too.
            frames_in(shared, site, name, site.topology.linked_vids(&gateway.name).iter())
                + dropped(&port, &[DropReason::TrunkStandby])
        } else {
            port.rx.frames.wrapping_sub(no_data)
        };
        Some((name.clone(), Counters { data, overruns: missed + dropped(&port, &OVERRUNS) }))
    };
    prober.trunks().filter_map(of_trunk).collect()
}

fn is_in_overlay(topology: &Topology, mode: RedundancyMode, location: &Location) -> bool {
    match MacSide::of(location, &trunk_hosts(topology)) {
        MacSide::Overlay | MacSide::SiblingVm => true,
        // Under spanning tree, a server can be learned behind another gateway as if it were a VM.
        MacSide::Uncertain => mode == RedundancyMode::Lease,
        MacSide::Vlan(_) | MacSide::LeftVlan => false,
    }
}

/// Whether the bridge learns every VM's MAC, so that an unknown source cannot be one of its VMs.
fn learns_every_vm(topology: &Topology, bridge: &Name) -> bool {
    let mut ports = topology.access_ports.values().filter(|port| port.bridge == *bridge);
    let bridge = topology.bridges.get(bridge);
    bridge.is_some_and(|bridge| bridge.mac_policy.learns() && bridge.mac_limit.is_none())
        && ports.all(|port| port.mac_policy.learns() && port.mac_limit.is_none())
}

fn dropped(port: &PortSnapshot, reasons: &[DropReason]) -> u64 {
    reasons.iter().map(|reason| port.drops[reason.index()]).sum()
}
