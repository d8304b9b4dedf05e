//! Collects the notes of a compile. Those on bridges are kept from one compile to the next.

use super::local::Local;
use super::transit::LinkGaps;
use super::{FidTable, Hosts, Note};
use crate::types::{Name, SharedMap};

/// What IPv6 needs of every link (RFC 8200 section 5), in octets.
const IPV6_MIN_MTU: u16 = 1280;

#[derive(Clone, Debug, Default)]
pub(super) struct Notes {
    /// Only bridges that have a note.
    bridges: SharedMap<Name, BridgeNotes>,
    pub(super) transit: LinkGaps,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct BridgeNotes {
    static_macs: Vec<Note>,
    separated: Option<Note>,
    narrow: Option<Note>,
}

impl Notes {
    pub(super) fn update_bridge(
        &mut self,
        local: &Local<'_>,
        bridge: &Name,
        table: Option<&FidTable>,
        static_macs: Vec<Note>,
    ) {
        let mtu = table.and_then(|table| table.tunnel_mtu).filter(|mtu| *mtu < IPV6_MIN_MTU);
        let narrow = mtu.map(|mtu| Note::TooNarrowForIpv6 { bridge: bridge.clone(), mtu });
        let notes = BridgeNotes { static_macs, separated: separated(local, bridge), narrow };
        if notes == BridgeNotes::default() {
            self.bridges.remove(bridge);
        } else {
            self.bridges.insert(bridge.clone(), notes);
        }
    }

    /// All notes, those of one kind together.
    pub(super) fn list(&self, local: &Local<'_>, of_mirrors: Vec<Note>) -> Vec<Note> {
        let bridges = || self.bridges.values();
        let mut notes: Vec<Note> = bridges().flat_map(|one| &one.static_macs).cloned().collect();
        local.note_host(&mut notes);
        notes.extend(bridges().filter_map(|one| one.separated.clone()));
        local.note_gateways(&self.transit, &mut notes);
        notes.extend(of_mirrors);
        notes.extend(bridges().filter_map(|one| one.narrow.clone()));
        notes
    }
}

/// A bridge is here and on other hosts, which no tunnel joins. Hosts that may come to forward a VLAN
/// count: leases are given after a change, and its author should hear of this before.
fn separated(local: &Local<'_>, bridge: &Name) -> Option<Note> {
    let bridge = local.topology.bridges.get(bridge).filter(|bridge| bridge.admin.is_up())?;
    let mut hosts =
        local.hosts_of(bridge, |key| local.rights.candidates(&key.gateway_bridge, key.vid));
    hosts.take(&local.view.host)?;
    let has_vni = bridge.vni.is_some();
    hosts.retain(|host| !(has_vni && local.underlay.peer_id(host).is_some()));
    if hosts.is_empty() {
        return None;
    }
    let (bridge, others) = (bridge.name.clone(), Hosts(hosts.into_iter().cloned().collect()));
    Some(if has_vni {
        Note::NoCommonZone { bridge, others }
    } else {
        Note::NoVni { bridge, others }
    })
}
