//! The MACs that a new forwarder announces although its MAC table lacks them.
//!
//! Switches and VTEPs keep a learned MAC for minutes, but a gateway loses it on a restart, or when the host that
//! learned it fails. Unless its MAC is announced, such an end host gets no unicast until it sends. The list never
//! affects forwarding.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::Location;
use bridge_model::topology::Topology;
use bridge_model::types::{IndividualMac, Name, VlanId};

use crate::host::Host;

/// The location of an end host relative to the gateway: in the overlay or in the physical network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MacSide {
    /// Behind an access port or an external VTEP.
    Overlay,
    /// Behind an access port of another gateway, as MAC sync has said.
    SiblingVm,
    /// In this VLAN of the physical network.
    Vlan(VlanId),
    /// Behind another gateway, so the MAC may be in the overlay or in the physical network. Announcing it into the
    /// network where it resides would divert its traffic.
    Uncertain,
    /// It moved from the physical network to the overlay before a restart, and may have moved back. The entry is not
    /// announced, but outdates the file of a gateway that missed the move.
    LeftVlan,
}

impl MacSide {
    /// Returns the side of a MAC table entry. `gateways` are the hosts that have a trunk.
    pub fn of(location: &Location, gateways: &BTreeSet<&Name>) -> Self {
        let is_gateway = |peer: &str| gateways.iter().any(|host| host.as_str() == peer);
        match location.vid {
            Some(vid) => Self::Vlan(vid),
            None if location.port.peer().is_some_and(is_gateway) => Self::Uncertain,
            None => Self::Overlay,
        }
    }

    /// Returns the side of an entry in `bridge` that MAC sync has made. In a bridge with one VLAN, MAC sync puts only
    /// VMs behind a sibling. With several VLANs it may put servers there too, because it does not name their VLAN.
    #[must_use]
    pub fn as_shared(self, host: Host<'_>, bridge: &Name) -> Self {
        let index = host.topology.index();
        let mut links = index.links_of_bridge(bridge);
        match (self, links.next(), links.next()) {
            (Self::Uncertain, Some(link), None) if host.needs_segment(&link.gateway_bridge) => {
                Self::SiblingVm
            }
            _ => self,
        }
    }

    /// Whether the MAC is known to be outside the physical network.
    pub const fn is_overlay(self) -> bool {
        matches!(self, Self::Overlay | Self::SiblingVm)
    }

    /// Whether a MAC on this side cannot be at a place that was stored: in the VLAN `stored`, or else in the overlay.
    pub fn contradicts(self, stored: Option<VlanId>) -> bool {
        match self {
            Self::Overlay | Self::SiblingVm | Self::LeftVlan => stored.is_some(),
            Self::Vlan(vid) => stored != Some(vid),
            Self::Uncertain => false,
        }
    }
}

/// An end host that a gateway had in its MAC table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentMac {
    /// The bridge on which the MAC was learned.
    pub bridge: Name,
    pub mac: IndividualMac,
    /// Whether the MAC was learned from the overlay or from the physical network.
    pub side: MacSide,
    /// Time after which the MAC is no longer announced.
    pub expires: Duration,
}

/// A bounded list of MACs, the most recently seen first.
#[derive(Clone, Debug, Default)]
pub struct RecentMacs(Vec<RecentMac>);

impl RecentMacs {
    /// Maximum length of the list.
    pub const CAPACITY: usize = 1 << 18;
    /// Maximum number of entries that outlast a restart.
    const KEPT: usize = 1 << 16;
    /// Time for which a MAC stays after it has left the MAC table: twice the usual ageing time of a switch.
    pub const LIFETIME: Duration = Duration::from_secs(600);

    /// Whether recent MACs are recorded for a bridge: it needs a VLAN link and a VNI. Without a VNI, a backup forwarder
    /// would not learn that a MAC has moved between the overlay and the physical network.
    pub fn covers(site: &Topology, bridge: &Name) -> bool {
        site.bridges.get(bridge).is_some_and(|bridge| bridge.vni.is_some())
            && site.index().links_of_bridge(bridge).next().is_some()
    }

    /// Returns this list merged with the MACs in `seen`. The newer of two entries for one MAC is kept.
    #[must_use]
    pub fn merged(&self, now: Duration, site: &Topology, mut seen: Vec<RecentMac>) -> Self {
        seen.extend_from_slice(&self.0);
        seen.sort_by_key(|one| Reverse(one.expires));
        seen.retain(|one| one.expires > now && Self::covers(site, &one.bridge));
        Self::complete_departures(&mut seen);
        let mut known = BTreeSet::new();
        seen.retain(|one| known.insert((one.mac, one.bridge.clone())));
        seen.truncate(Self::CAPACITY);
        Self(seen)
    }

    /// Gives each [`MacSide::LeftVlan`] entry the side of the next older one, if that is in the overlay. A sibling that
    /// has kept running saw the same move, and its last scan may just have come earlier.
    fn complete_departures(newest_first: &mut [RecentMac]) {
        let mut departures = BTreeMap::new();
        for one in newest_first {
            if one.side == MacSide::LeftVlan {
                departures.entry((one.mac, &one.bridge)).or_insert(&mut one.side);
            } else if let Some(side) = departures.remove(&(one.mac, &one.bridge))
                && one.side.is_overlay()
            {
                *side = one.side;
            }
        }
    }

    /// Returns the entries that may outlast a restart: those of the physical network, which are announced only to
    /// VTEPs. A VM may have moved there while no gateway ran, and its announcement would cut it off from its own switch.
    /// The MACs of `saved` that are now in the overlay stay as [`MacSide::LeftVlan`].
    #[must_use]
    pub fn for_next_run(macs: &[RecentMac], saved: &Self) -> Self {
        let saved: BTreeSet<_> = saved.0.iter().map(|one| (one.mac, &one.bridge)).collect();
        let kept = macs.iter().filter_map(|one| match one.side {
            MacSide::Vlan(_) | MacSide::LeftVlan => Some(one.clone()),
            side => (side.is_overlay() && saved.contains(&(one.mac, &one.bridge)))
                .then(|| RecentMac { side: MacSide::LeftVlan, ..one.clone() }),
        });
        Self(kept.take(Self::KEPT).collect())
    }

    /// Whether two lists differ at most in when their entries expire.
    pub fn has_same_macs(&self, other: &Self) -> bool {
        let [ours, theirs] = [self, other].map(|list| {
            list.0.iter().map(|one| ((one.mac, &one.bridge), one.side)).collect::<BTreeMap<_, _>>()
        });
        ours == theirs
    }

    pub fn entries(&self) -> &[RecentMac] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::types::MacAddr;

    use super::*;

    const SITE: &str = "
bridges: [{name: blue, vni: 5001}]
gatewayBridges: [{name: gw}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: blue}]";

    fn mac(number: u64, side: MacSide, expires: u64) -> RecentMac {
        let mac = MacAddr::from_u64(number).try_into().unwrap();
        RecentMac {
            bridge: "blue".parse().unwrap(),
            mac,
            side,
            expires: Duration::from_secs(expires),
        }
    }

    fn merged(known: &[RecentMac], now: u64, seen: &[RecentMac]) -> Vec<RecentMac> {
        let site = bridge_model::site::parse("site.yaml", SITE).unwrap();
        RecentMacs(known.to_vec()).merged(Duration::from_secs(now), &site, seen.to_vec()).0
    }

    #[test]
    fn recent_mac_is_kept_until_it_expires_or_its_bridge_is_deleted() {
        let known = [mac(1, MacSide::Overlay, 600)];
        assert_eq!(merged(&known, 599, &[]), known);
        assert_eq!(merged(&known, 600, &[]), []);
        assert_eq!(
            merged(&[RecentMac { bridge: "gone".parse().unwrap(), ..known[0].clone() }], 0, &[]),
            []
        );
    }

    #[test]
    fn merge_keeps_newer_entry_in_either_order() {
        let (old, new) = ([mac(1, MacSide::Overlay, 5)], [mac(1, MacSide::Uncertain, 6)]);
        assert_eq!(merged(&old, 0, &new), new);
        assert_eq!(merged(&new, 0, &old), new);
    }

    #[test]
    fn only_macs_of_the_physical_network_outlast_a_restart() {
        let sides = [MacSide::Overlay, MacSide::Vlan(VlanId::MIN), MacSide::Uncertain];
        let macs: Vec<_> = (1..).zip(sides).map(|(number, side)| mac(number, side, 600)).collect();
        assert_eq!(RecentMacs::for_next_run(&macs, &RecentMacs::default()).entries(), &macs[1..2]);
    }

    #[test]
    fn move_out_of_the_vlan_outdates_an_older_file_after_a_restart() {
        let older = RecentMacs(vec![mac(1, MacSide::Vlan(VlanId::MIN), 600)]);
        let newer = RecentMacs::for_next_run(&[mac(1, MacSide::Overlay, 630)], &older);
        let loaded = RecentMacs::for_next_run(newer.entries(), &RecentMacs::default());

        assert_eq!(merged(older.entries(), 60, loaded.entries()), [mac(1, MacSide::LeftVlan, 630)]);
    }

    #[test]
    fn running_sibling_says_where_a_mac_went_that_left_the_vlan_before_a_restart() {
        let (file, sibling) = ([mac(1, MacSide::LeftVlan, 601)], [mac(1, MacSide::Overlay, 600)]);
        assert_eq!(merged(&file, 5, &sibling), [mac(1, MacSide::Overlay, 601)]);
    }

    #[test]
    fn side_contradicts_a_stored_place_only_if_it_is_certain_and_differs() {
        let places = [None, Some(VlanId::MIN), VlanId::new(20).ok()];
        let contradicted = |side: MacSide| places.map(|stored| side.contradicts(stored));

        assert_eq!(contradicted(MacSide::Overlay), [false, true, true]);
        assert_eq!(contradicted(MacSide::SiblingVm), [false, true, true]);
        assert_eq!(contradicted(MacSide::Vlan(VlanId::MIN)), [true, false, true]);
        assert_eq!(contradicted(MacSide::Uncertain), [false; 3]);
    }

    #[test]
    fn list_has_room_for_a_large_site() {
        let side = MacSide::Vlan(VlanId::MIN);
        let seen: Vec<_> = (1..=50_000).map(|number| mac(number, side, 600)).collect();
        let saved = RecentMacs::for_next_run(&merged(&[], 0, &seen), &RecentMacs::default());
        assert_eq!(saved.entries(), seen);
    }

    #[test]
    fn full_list_drops_oldest_mac() {
        let seen: Vec<_> =
            (1..).take(RecentMacs::CAPACITY + 1).map(|n| mac(n, MacSide::Overlay, n)).collect();
        assert_eq!(merged(&[], 0, &seen).last(), seen.get(1));
    }

    #[test]
    fn mac_behind_another_gateway_has_uncertain_side() {
        let [gateway, host]: [Name; 2] = ["gw-b", "cn-1"].map(|name| name.parse().unwrap());
        let of = |peer, vid| {
            let location = Location {
                owner: "blue".parse().unwrap(),
                port: Name::of_peer(peer),
                vid,
                inner_vid: None,
            };
            MacSide::of(&location, &[&gateway].into())
        };
        assert_eq!(of(&host, None), MacSide::Overlay);
        assert_eq!(of(&gateway, None), MacSide::Uncertain);
        assert_eq!(of(&gateway, Some(VlanId::MIN)), MacSide::Vlan(VlanId::MIN));
    }
}
