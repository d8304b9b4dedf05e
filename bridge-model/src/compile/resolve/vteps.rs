//! Finds the external VTEPs that each bridge sends to. Bridges with the same tunnels share one list, and a compile
//! that changes no VTEP keeps the lists of the one before.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::local_ports::Local;
use super::recompile_extent::Inputs;
use crate::compile::numbering::{BridgePortKey, VtepKeys};
use crate::types::{Name, PeerId, SharedMap, Vni};

/// The external VTEPs of a bridge that are not down, in the order of their names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Vteps {
    pub(crate) keys: VtepKeys,
    pub(crate) peers: Vec<PeerId>,
    /// The largest layer 3 packet that all with a path carry, in bytes.
    pub(crate) mtu: Option<u16>,
}

/// The list of each bridge that has one, with the VNI for which it was found.
pub(crate) type VtepLists = SharedMap<Name, (Vni, Arc<Vteps>)>;

/// Finds the lists for one compile.
#[derive(Debug, Default)]
pub(crate) struct VtepFinder<'a> {
    /// The lists of the previous compile, if they still hold.
    known: Option<&'a VtepLists>,
    by_tunnels: BTreeMap<Vec<&'a Name>, Arc<Vteps>>,
}

impl<'a> VtepFinder<'a> {
    /// Keeps the `lists` that were found for the `old` inputs, unless a VTEP differs in the `new` ones.
    pub(crate) fn after(lists: &'a VtepLists, old: Inputs<'_>, new: Inputs<'_>) -> Self {
        let up_or_down = old.view.peers_down.symmetric_difference(&new.view.peers_down);
        let mut changed = up_or_down.chain(new.peers.changed(old.peers));
        let is_same = old.site.tunnels == new.site.tunnels
            && !changed.any(|peer| new.site.tunnels.contains_key(peer));
        Self { known: is_same.then_some(lists), by_tunnels: BTreeMap::new() }
    }

    pub(crate) fn find(&mut self, local: &'a Local<'_>, bridge: &Name, vni: Vni) -> Arc<Vteps> {
        let known = self.known.and_then(|lists| lists.get(bridge));
        if let Some((_, vteps)) = known.filter(|(of, _)| *of == vni) {
            return Arc::clone(vteps);
        }
        let entry = self.by_tunnels.entry(local.index.tunnels_of_bridge(bridge).collect());
        Arc::clone(entry.or_insert_with_key(|tunnels| Arc::new(Vteps::new(local, tunnels))))
    }
}

impl Vteps {
    fn new(local: &Local<'_>, tunnels: &[&Name]) -> Self {
        let is_up = |name: &&&Name| {
            !local.view.peers_down.contains(**name) && local.topology.tunnels[**name].admin.is_up()
        };
        let peers: Vec<PeerId> =
            tunnels.iter().filter(is_up).filter_map(|name| local.underlay.peer_id(name)).collect();
        let found = || peers.iter().map(|id| &local.underlay.peers.list[id.index()]);
        let keys = Arc::new(found().map(|peer| BridgePortKey::Peer(peer.port.clone())).collect());
        let mtu = found().filter_map(super::LocalPeer::inner_mtu).min();
        Self { keys, peers, mtu }
    }
}
