//! Turns the controller's rows into updates: each bridge's VNI, peers and MACs.
//!
//! OVN reuses a freed VNI for the next new network. So a bridge loses its peers and MACs before its VNI, and gets them
//! only once the host confirms that the VNI is this bridge's.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::types::{IndividualMac, Name, Vni};
use fabric::{RemoteMac, Site, Update};

use crate::message::{LogicalSwitch, Uuid};
use crate::replica::{Changes, Remotes, Replica};

/// `Logical_Switch.tunnel_key`, as `ovn-controller-vtep` writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Key {
    /// The controller has not seen the row, or has exited.
    Empty,
    /// The key is 0: no OVN network has a port for the logical switch.
    Unbound,
    Invalid(i64),
    Vni(Vni),
}

impl Key {
    fn of(switch: &LogicalSwitch) -> Self {
        match *switch.tunnel_key.as_slice() {
            [] => Self::Empty,
            [0, ..] => Self::Unbound,
            [key, ..] => (u32::try_from(key).ok().and_then(|key| Vni::new(key).ok()))
                .map_or(Self::Invalid(key), Self::Vni),
        }
    }
}

/// The networks as last reported to the host. This state persists across connections.
#[derive(Debug, Default)]
pub(crate) struct Networks {
    reported: BTreeMap<Name, Network>,
    /// The logical switches whose database changes are reported to the host, each with its bridge name. Other bridges
    /// keep their last reported state.
    followed: BTreeMap<Uuid, Name>,
    /// One message for each bridge that is missing from `followed`, saying why.
    faults: Vec<String>,
}

#[derive(Debug)]
struct Network {
    vni: Vni,
    /// Whether the host was told that the bridge is bound.
    is_bound: bool,
    peers: BTreeSet<IpAddr>,
    macs: BTreeMap<IndividualMac, RemoteMac>,
}

impl Networks {
    pub(crate) fn faults(&self) -> &[String] {
        &self.faults
    }

    pub(crate) fn follows_any(&self) -> bool {
        !self.followed.is_empty()
    }

    /// Stops following the database when the replica is dropped, keeping the reported state.
    pub(crate) fn hold(&mut self) {
        self.followed.clear();
    }

    /// Reassigns VNIs to bridges after a change of the site or of a switch.
    pub(crate) fn assign(&mut self, site: &Site, replica: &Replica, updates: &mut Vec<Update>) {
        self.release(site, replica, updates);
        let switches = replica.logical_switches_by_name();
        let mut taken: BTreeSet<Vni> = self.reported.values().map(|network| network.vni).collect();
        let followed = std::mem::take(&mut self.followed);
        self.faults.clear();
        for (name, bridge) in site.bridges.iter().filter(|(_, bridge)| !bridge.vlans.is_empty()) {
            let key = switches.get(name.as_str()).map(|(uuid, row)| (*uuid, Key::of(row)));
            if let Some((_, Key::Vni(vni))) = key
                && taken.insert(vni)
            {
                updates.push(Update::Vni { bridge: name.clone(), vni: Some(vni) });
                let (peers, macs) = (BTreeSet::new(), BTreeMap::new());
                self.reported.insert(name.clone(), Network { vni, is_bound: false, peers, macs });
            }
            match (key, self.reported.get_mut(name)) {
                (Some((uuid, Key::Vni(vni))), Some(network)) if bridge.vni == Some(vni) => {
                    if followed.get(&uuid) != Some(name) || network.peers.is_empty() {
                        network.replace(replica.remotes.get(&uuid), updates);
                    }
                    if !std::mem::replace(&mut network.is_bound, true) {
                        updates.push(Update::Bound(name.clone(), Some(vni)));
                    }
                    self.followed.insert(uuid, name.clone());
                }
                _ => {
                    let key = key.map_or(Key::Empty, |(_, key)| key);
                    self.faults.push(fault(&site.host, name, bridge.vni, key));
                }
            }
        }
    }

    /// Withdraws the VNIs, peers and MACs that the site or the database contradicts.
    fn release(&mut self, site: &Site, replica: &Replica, updates: &mut Vec<Update>) {
        let switches = replica.logical_switches_by_name();
        let keys: BTreeSet<i64> =
            switches.values().flat_map(|(_, row)| row.tunnel_key.as_slice()).copied().collect();
        self.reported.retain(|name, network| {
            let bridge = site.bridges.get(name).filter(|bridge| !bridge.vlans.is_empty());
            let stays = bridge.is_some()
                && match switches.get(name.as_str()).map_or(Key::Empty, |(_, row)| Key::of(row)) {
                    Key::Empty => !keys.contains(&network.vni.get().into()),
                    key => key == Key::Vni(network.vni),
                };
            if !stays || bridge.and_then(|bridge| bridge.vni) != Some(network.vni) {
                if std::mem::take(&mut network.is_bound) {
                    updates.push(Update::Bound(name.clone(), None));
                }
                network.replace(None, updates);
            }
            if !stays {
                updates.push(Update::Vni { bridge: name.clone(), vni: None });
            }
            stays
        });
    }

    /// Reports changes of remote MACs and flood lists.
    pub(crate) fn follow(
        &mut self,
        changes: Changes,
        replica: &Replica,
        updates: &mut Vec<Update>,
    ) {
        for (switch, macs) in changes.remotes {
            if let Some(name) = self.followed.get(&switch)
                && let Some(network) = self.reported.get_mut(name)
            {
                network.update(replica.remotes.get(&switch), macs, updates);
            }
        }
    }
}

impl Network {
    fn replace(&mut self, remotes: Option<&Remotes>, updates: &mut Vec<Update>) {
        let macs = self.macs.keys().copied().chain(remotes.into_iter().flat_map(Remotes::macs));
        self.update(remotes, macs.collect(), updates);
    }

    fn update(
        &mut self,
        remotes: Option<&Remotes>,
        macs: BTreeSet<IndividualMac>,
        updates: &mut Vec<Update>,
    ) {
        let vni = self.vni;
        let peers: BTreeSet<IpAddr> = remotes.into_iter().flat_map(Remotes::vteps).collect();
        updates.extend(peers.difference(&self.peers).map(|peer| Update::Peer(vni, *peer)));
        for mac in macs {
            match remotes.and_then(|remotes| remotes.locate(mac)) {
                Some(remote) if self.macs.get(&mac) == Some(&remote) => {}
                Some(remote) => {
                    self.macs.insert(mac, remote.clone());
                    updates.push(Update::Mac(vni, mac, remote));
                }
                None => updates.extend(self.macs.remove(&mac).map(|_| Update::MacGone(vni, mac))),
            }
        }
        updates.extend(self.peers.difference(&peers).map(|peer| Update::PeerGone(vni, *peer)));
        self.peers = peers;
    }
}

fn fault(host: &Name, bridge: &Name, in_force: Option<Vni>, key: Key) -> String {
    match (key, in_force) {
        (Key::Empty, _) => format!(
            "no controller serves bridge {bridge}; start ovn-controller-vtep, and check that it \
             reaches OVN's southbound database"
        ),
        (Key::Unbound, _) => format!(
            "bridge {bridge} is in no network of OVN; add a port of type vtep with \
             vtep-physical-switch={host} vtep-logical-switch={bridge}"
        ),
        (Key::Invalid(key), _) => {
            format!("the tunnel_key {key} of bridge {bridge} is no VNI; use 1 to {}", Vni::MAX)
        }
        (Key::Vni(vni), Some(own)) if own != vni => format!(
            "bridge {bridge} has VNI {own} and its network in OVN has {vni}; remove `vni` from \
             the bridge, or set other_config:requested-tnl-key={own} on the network"
        ),
        (Key::Vni(vni), _) => format!(
            "OVN gives bridge {bridge} VNI {vni}, which is not in force; check that no other \
             bridge has that VNI or the same network"
        ),
    }
}
