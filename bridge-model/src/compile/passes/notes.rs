//! Collects the notes of a compile. Notes on bridges are kept from one compile to the next.

use super::transit_gaps;
use super::transit_gaps::LinkGaps;
use crate::compile::output::{FidTable, Hosts, Note};
use crate::compile::resolve::{Local, LocalTrunk};
use crate::topology::{ControlPlane, GatewayBridge, Kind, ObjectRef, RedundancyMode};
use crate::types::{Name, SharedMap};

/// The minimum link MTU of IPv6 (RFC 8200 section 5), in bytes.
const IPV6_MIN_MTU: u16 = 1280;

#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// The notes of each bridge. Bridges without a note have no entry.
    bridges: SharedMap<Name, BridgeNotes>,
    pub(crate) transit: LinkGaps,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct BridgeNotes {
    static_macs: Vec<Note>,
    partitioned: Option<Note>,
    low_mtu: Option<Note>,
}

impl Notes {
    pub(crate) fn update_bridge(
        &mut self,
        local: &Local<'_>,
        bridge: &Name,
        table: Option<&FidTable>,
        static_macs: Vec<Note>,
    ) {
        let mtu = table.and_then(|table| table.tunnel_mtu).filter(|mtu| *mtu < IPV6_MIN_MTU);
        let low_mtu = mtu.map(|mtu| Note::TooNarrowForIpv6 { bridge: bridge.clone(), mtu });
        let notes =
            BridgeNotes { static_macs, partitioned: partition_note(local, bridge), low_mtu };
        if notes == BridgeNotes::default() {
            self.bridges.remove(bridge);
        } else {
            self.bridges.insert(bridge.clone(), notes);
        }
    }

    /// All notes, grouped by kind.
    pub(crate) fn list(&self, local: &Local<'_>, mirror_notes: Vec<Note>) -> Vec<Note> {
        let bridges = || self.bridges.values();
        let mut notes: Vec<Note> = bridges().flat_map(|one| &one.static_macs).cloned().collect();
        local.note_host(&mut notes);
        notes.extend(bridges().filter_map(|one| one.partitioned.clone()));
        local.note_gateways(&self.transit, &mut notes);
        notes.extend(mirror_notes);
        notes.extend(bridges().filter_map(|one| one.low_mtu.clone()));
        notes
    }
}

impl Local<'_> {
    fn note_gateways(&self, gaps: &LinkGaps, notes: &mut Vec<Note>) {
        for gateway in self.topology.gateway_bridges.values() {
            let trunks = self.trunks.iter().filter(|local| local.gateway.name == gateway.name);
            let (trunks, gateway_bridge) = (trunks.count(), gateway.name.clone());
            if gateway.transits() && trunks > 2 {
                let host = self.view.host.clone();
                notes.push(Note::SharedMedium { gateway_bridge, host, trunks });
            } else if gateway.mode == RedundancyMode::StpTransparent
                && !gateway.transit
                && trunks > 1
            {
                notes.push(Note::TreeWithoutTransit { gateway_bridge });
            }
            notes.extend(transit_gaps::note(self, gateway, gaps));
            notes.extend(self.note_single_stp_host(gateway));
        }
        for local in &self.trunks {
            if let Some(vid) = local.trunk.native
                && !self.topology.linked_vids(&local.gateway.name).contains(vid)
                && !local.gateway.transits()
            {
                let trunk = ObjectRef::new(Kind::Trunk, &local.trunk.name);
                notes.push(Note::NativeUnlinked { trunk, vid });
            }
        }
    }

    /// The note that only one host forwards for a gateway bridge that has trunks here and on other hosts.
    fn note_single_stp_host(&self, gateway: &GatewayBridge) -> Option<Note> {
        let tree =
            self.df_roles.stp_election(&gateway.name).filter(|tree| !tree.others.is_empty())?;
        if gateway.pseudowire && tree.unforwarded.is_empty() {
            return None;
        }
        let is_in_gateway =
            |local: &LocalTrunk<'_>| local.is_up && local.gateway.name == gateway.name;
        self.trunks.iter().any(is_in_gateway).then(|| Note::TreeOnOneHost {
            gateway_bridge: gateway.name.clone(),
            host: tree.host.clone(),
            others: Hosts(tree.others.clone()),
            left_out: tree.unforwarded.clone(),
        })
    }
}

/// The note for a bridge that is also on other hosts that no tunnel reaches. Hosts that may later forward a VLAN count
/// too, because leases are granted only after a change, and the operator should be warned before then.
fn partition_note(local: &Local<'_>, bridge: &Name) -> Option<Note> {
    let bridge = local.topology.bridges.get(bridge).filter(|bridge| bridge.admin.is_up())?;
    let mut hosts =
        local.hosts_of(bridge, |key| local.df_roles.candidates(&key.gateway_bridge, key.vid));
    hosts.take(&local.view.host)?;
    let has_vni = bridge.vni.is_some();
    hosts.retain(|host| !(has_vni && local.underlay.peer_id(host).is_some()));
    if hosts.is_empty() {
        return None;
    }
    // A bridge with further ports needs `vni` anyway, because a VNI from OVN is not used between hosts.
    if !has_vni && local.index.attachment_count(&bridge.name) == 1 && follows_ovn(local) {
        return Some(Note::NotBound { bridge: bridge.name.clone(), host: local.view.host.clone() });
    }
    let (bridge, others) = (bridge.name.clone(), Hosts(hosts.into_iter().cloned().collect()));
    Some(if has_vni {
        Note::NoCommonZone { bridge, others }
    } else {
        Note::NoVni { bridge, others }
    })
}

fn follows_ovn(local: &Local<'_>) -> bool {
    let zones = local.index.zones_of_host(&local.view.host);
    let mut zones = zones.filter_map(|zone| local.topology.tunnel_zones.get(zone));
    zones.any(|zone| zone.control_plane == ControlPlane::Ovsdb)
}
