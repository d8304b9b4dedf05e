//! Newly linked VLANs. Before such a VLAN passes data, it is probed for an existing path to its bridge.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::{GatewayBridge, Topology, VlanLink};
use bridge_model::types::{Name, Revision, VlanId};

use super::{GAP, Origin};

/// How long a newly linked VLAN stays blocked while waiting for a loop probe to return: a round trip through two
/// control threads.
const WAIT: Duration = Duration::from_millis(100);
/// Maximum number of VLANs in one change that are probed before they pass data. More would delay the change too long,
/// so they are probed in rotation while data passes.
const VLANS_MAX: usize = 256;

/// Returns the VLANs on `host`'s trunks that the change from `before` to `after` newly links to a bridge that has at
/// least one other port or a tunnel.
pub fn entering(before: &Topology, after: &Topology, host: &Name) -> Vec<(Name, VlanId)> {
    let is_new = |link: &&VlanLink| {
        let old = before.vlan_links.get(&link.key);
        let gateway = after.gateway_bridges.get(&link.key.gateway_bridge);
        link.key.inner_vid.is_none()
            && old.is_none_or(|old| old.bridge != link.bridge)
            // Skip transit gateway bridges: there the VLAN already passes from trunk to trunk, and must not be blocked.
            && !gateway.is_some_and(GatewayBridge::transits)
    };
    let changed = before.vlan_links.diff(&after.vlan_links).into_iter();
    let new: Vec<&VlanLink> =
        changed.filter_map(|(_, _, link)| link).filter(is_new).take(VLANS_MAX + 1).collect();
    if new.is_empty() || new.len() > VLANS_MAX {
        return Vec::new();
    }
    let index = after.index();
    let joins = |link: &&&VlanLink| {
        index.links_of_bridge(&link.bridge).nth(1).is_some()
            || index.bound_ports(&link.bridge).next().is_some()
            || index.tunnels_of_bridge(&link.bridge).next().is_some()
    };
    let trunks = |link: &VlanLink| {
        let key = link.key.clone();
        let is_here = move |trunk: &&bridge_model::topology::TrunkPort| {
            trunk.gateway_bridge == key.gateway_bridge
                && trunk.allows(key.vid)
                && after.links_of_trunk(trunk).iter().any(|link| link.host == *host)
        };
        let vid = link.key.vid;
        after.trunks.values().filter(is_here).map(move |trunk| (trunk.name.clone(), vid))
    };
    new.iter().filter(joins).flat_map(|link| trunks(link)).collect()
}

#[derive(Debug)]
struct Pending {
    port: Name,
    vid: VlanId,
    /// The last site revision that did not have this VLAN link.
    before: Revision,
    until: Duration,
    probe_at: Duration,
}

/// This host's newly linked VLANs that are still being probed.
#[derive(Debug, Default)]
pub(super) struct Entering(BTreeMap<Origin, Pending>);

impl Entering {
    pub(super) fn add(
        &mut self,
        now: Duration,
        origin: Origin,
        (port, vid): (Name, VlanId),
        before: Revision,
    ) {
        self.0.insert(origin, Pending { port, vid, before, until: now + WAIT, probe_at: now });
    }

    pub(super) fn contains(&self, origin: &Origin) -> bool {
        self.0.contains_key(origin)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Name, VlanId)> {
        self.0.values().map(|pending| (&pending.port, pending.vid))
    }

    pub(super) fn oldest(&self) -> Option<Revision> {
        self.0.values().map(|pending| pending.before).min()
    }

    /// Extends a VLAN's wait after a probe has arrived, so that a second probe can confirm the loop.
    pub(super) fn extend(&mut self, now: Duration, origin: &Origin) {
        if let Some(pending) = self.0.get_mut(origin) {
            pending.until = now + WAIT;
        }
    }

    pub(super) fn remove(&mut self, origin: &Origin) {
        self.0.remove(origin);
    }

    /// The bridge ports that are due to probe.
    pub(super) fn due(&mut self, now: Duration) -> impl Iterator<Item = Origin> {
        let due = self.0.iter_mut().filter(move |(_, pending)| pending.probe_at <= now);
        due.map(move |(origin, pending)| {
            pending.probe_at = now + GAP;
            *origin
        })
    }

    /// Opens the VLANs on which no probe arrived.
    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|_, pending| now < pending.until);
    }
}

#[cfg(test)]
mod tests {
    use super::super::LoopDetector;
    use super::*;

    #[test]
    fn each_site_revision_waits_only_for_loop_probes_of_its_own_new_vlan_links() {
        let trunk: Name = "t".parse().unwrap();
        let mut detector = LoopDetector::new(&"gw-a".parse().unwrap(), 1);
        for step in 1..10_u16 {
            let (now, before) = (WAIT / 2 * u32::from(step), u64::from(step));
            detector.enter(
                now,
                vec![(trunk.clone(), VlanId::new(step).unwrap())],
                Revision(before),
            );
            detector.tick(now);
            assert_eq!(detector.held_at(), Some(Revision(before.max(2) - 1)));
        }
        detector.tick(WAIT * 10);
        assert_eq!(detector.held_at(), None);
    }
}
