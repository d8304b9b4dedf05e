//! The adapter's cache of the kernel's mirror devices and their FDB and neighbour entries.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use bridge_model::types::{IndividualMac, Vni};
use fabric::{Owner, RemoteMac};

use crate::kernel::{Device, Entry, FdbNextHop, IfIndex, Link, Object, Role, Target};

/// Whether a MAC in a mirror bridge's FDB is local or remote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Local,
    Remote,
    /// A remote MAC that is advertised as sticky: it never moves (RFC 7432, 15.2).
    Sticky,
}

/// The entries that have changed and need processing.
#[derive(Debug, Default)]
pub(super) struct Changed {
    pub devices: BTreeSet<Vni>,
    pub peers: BTreeSet<(Vni, IpAddr)>,
    pub macs: BTreeSet<(Vni, IndividualMac)>,
    /// Local MACs that were removed from the kernel FDB. These removals are not reported to the host.
    pub unadvertised: Vec<(Vni, IndividualMac)>,
    pub neighbors: BTreeSet<(Vni, IpAddr)>,
    pub next_hops: bool,
    pub routes: bool,
}

/// The cached flood list, FDB and neighbour entries of one VNI.
#[derive(Debug, Default)]
struct Tables {
    peers: BTreeSet<IpAddr>,
    sides: BTreeMap<IndividualMac, Side>,
    targets: BTreeMap<IndividualMac, Target>,
    owners: BTreeMap<IpAddr, IndividualMac>,
    /// Reverse index of `owners`, by MAC.
    addresses: BTreeSet<(IndividualMac, IpAddr)>,
    local_neighbors: BTreeMap<IpAddr, Owner>,
}

#[derive(Debug, Default)]
pub(super) struct Mirror {
    devices: BTreeMap<Device, Link>,
    by_index: BTreeMap<IfIndex, Device>,
    /// The names of kernel devices that are not in the mirror device group, keyed by interface index.
    others: BTreeMap<IfIndex, String>,
    tables: BTreeMap<Vni, Tables>,
    next_hops: BTreeMap<u32, FdbNextHop>,
    /// The MACs whose target is a next-hop group.
    pub multihomed: BTreeSet<(Vni, IndividualMac)>,
    pub anycast: BTreeSet<(IfIndex, IpAddr)>,
}

impl Mirror {
    pub(super) fn link(&self, device: Device) -> Option<&Link> {
        self.devices.get(&device)
    }

    pub(super) fn vnis(&self) -> impl Iterator<Item = Vni> {
        self.devices.keys().map(|device| device.0)
    }

    pub(super) fn index_of(&self, name: &str) -> Option<IfIndex> {
        self.others.iter().find(|(_, other)| *other == name).map(|(index, _)| *index)
    }

    pub(super) fn has_peer(&self, vni: Vni, vtep: IpAddr) -> bool {
        self.tables.get(&vni).is_some_and(|tables| tables.peers.contains(&vtep))
    }

    pub(super) fn side(&self, vni: Vni, mac: IndividualMac) -> Option<Side> {
        self.tables.get(&vni)?.sides.get(&mac).copied()
    }

    /// This host's entry for an address in the neighbour table.
    pub(super) fn local_neighbor(&self, vni: Vni, ip: IpAddr) -> Option<Owner> {
        self.tables.get(&vni)?.local_neighbors.get(&ip).copied()
    }

    /// Whether the neighbour table has the address from a MAC/IP route.
    pub(super) fn has_remote_neighbor(&self, vni: Vni, ip: IpAddr) -> bool {
        self.tables.get(&vni).is_some_and(|tables| tables.owners.contains_key(&ip))
    }

    pub(super) fn local_neighbors(&self) -> impl Iterator<Item = (Vni, IpAddr)> {
        let tables = self.tables.iter();
        tables.flat_map(|(vni, tables)| tables.local_neighbors.keys().map(|ip| (*vni, *ip)))
    }

    pub(super) fn local_macs(&self) -> impl Iterator<Item = (Vni, IndividualMac)> {
        self.tables.iter().flat_map(|(vni, tables)| {
            tables
                .sides
                .iter()
                .filter(|(_, side)| **side == Side::Local)
                .map(|(mac, _)| (*vni, *mac))
        })
    }

    pub(super) fn remote(&self, vni: Vni, mac: IndividualMac) -> Option<RemoteMac> {
        let tables = self.tables.get(&vni)?;
        tables.sides.get(&mac).filter(|side| **side != Side::Local)?;
        let vteps = match *tables.targets.get(&mac)? {
            Target::Vtep(vtep) => vec![vtep],
            Target::Group(id) => self.group(id)?,
        };
        let from = tables.addresses.range((mac, Ipv4Addr::UNSPECIFIED.into())..);
        let ips = from.take_while(|(owner, _)| *owner == mac).map(|(_, ip)| *ip).collect();
        Some(RemoteMac { vteps, ips })
    }

    fn group(&self, id: u32) -> Option<Vec<IpAddr>> {
        let FdbNextHop::Group(members) = self.next_hops.get(&id)? else { return None };
        let vtep = |member| match self.next_hops.get(member)? {
            FdbNextHop::Vtep(vtep) => Some(*vtep),
            FdbNextHop::Group(_) => None,
        };
        let vteps: BTreeSet<_> = members.iter().filter_map(vtep).collect();
        (!vteps.is_empty()).then(|| vteps.into_iter().collect())
    }

    /// Marks everything as changed.
    pub(super) fn touch(&self, changed: &mut Changed) {
        changed.routes = true;
        changed.devices.extend(self.vnis());
        for (vni, tables) in &self.tables {
            tables.touch(*vni, changed);
        }
    }

    pub(super) fn insert(&mut self, object: Object, changed: &mut Changed) {
        match object {
            Object::Link(link) => self.insert_link(link, changed),
            Object::Entry(index, entry) => self.set_entry(index, entry, Presence::Present, changed),
            Object::NextHop(id, next_hop) => {
                self.next_hops.insert(id, next_hop);
                changed.next_hops = true;
            }
            Object::Anycast(tap, address) => _ = self.anycast.insert((tap, address)),
        }
    }

    pub(super) fn remove(&mut self, object: &Object, changed: &mut Changed) {
        match *object {
            Object::Link(ref link) => self.remove_link(link.index, changed),
            Object::Entry(index, entry) => self.set_entry(index, entry, Presence::Absent, changed),
            Object::NextHop(id, _) => changed.next_hops |= self.next_hops.remove(&id).is_some(),
            Object::Anycast(tap, address) => _ = self.anycast.remove(&(tap, address)),
        }
    }

    fn insert_link(&mut self, link: Link, changed: &mut Changed) {
        let device = link.device();
        if self.by_index.get(&link.index) != device.as_ref() {
            self.remove_link(link.index, changed);
        }
        if let Some(device) = device {
            self.by_index.insert(link.index, device);
            self.devices.insert(device, link);
            changed.devices.insert(device.0);
        } else if link.group != crate::kernel::GROUP {
            self.others.insert(link.index, link.name);
            changed.routes = true;
        }
    }

    fn remove_link(&mut self, index: IfIndex, changed: &mut Changed) {
        changed.routes |= self.others.remove(&index).is_some();
        self.anycast.retain(|(tap, _)| *tap != index);
        let Some(device @ Device(vni, role)) = self.by_index.remove(&index) else { return };
        self.devices.remove(&device);
        changed.devices.insert(vni);
        // The kernel does not send a notification for every entry that is deleted with a device.
        let Some(tables) = self.tables.get_mut(&vni) else { return };
        tables.touch(vni, changed);
        match role {
            Role::Bridge => {
                tables.sides.clear();
                tables.owners.clear();
                tables.addresses.clear();
                tables.local_neighbors.clear();
            }
            Role::Port => tables.sides.retain(|_, side| *side != Side::Local),
            Role::Vxlan => {
                tables.sides.retain(|_, side| *side == Side::Local);
                tables.peers.clear();
                for mac in std::mem::take(&mut tables.targets).into_keys() {
                    self.multihomed.remove(&(vni, mac));
                }
            }
        }
        if Role::ALL.iter().all(|role| self.link(Device(vni, *role)).is_none()) {
            self.tables.remove(&vni);
        }
    }

    fn set_entry(
        &mut self,
        index: IfIndex,
        entry: Entry,
        presence: Presence,
        changed: &mut Changed,
    ) {
        let Some(&Device(vni, role)) = self.by_index.get(&index) else { return };
        let tables = self.tables.entry(vni).or_default();
        let is_present = presence == Presence::Present;
        match (role, entry) {
            (Role::Vxlan, Entry::Flood(vtep)) => {
                if is_present {
                    tables.peers.insert(vtep)
                } else {
                    tables.peers.remove(&vtep)
                };
                changed.peers.insert((vni, vtep));
            }
            (Role::Vxlan | Role::Port, Entry::Bridged { mac, is_sticky }) => {
                let side = match role {
                    Role::Port => Side::Local,
                    _ if is_sticky => Side::Sticky,
                    _ => Side::Remote,
                };
                set(&mut tables.sides, mac, is_present.then_some(side));
                if is_present || side != Side::Local {
                    changed.macs.insert((vni, mac));
                } else {
                    changed.unadvertised.push((vni, mac));
                }
            }
            (Role::Vxlan, Entry::Tunnelled(mac, target)) => {
                set(&mut tables.targets, mac, is_present.then_some(target));
                if is_present && matches!(target, Target::Group(_)) {
                    self.multihomed.insert((vni, mac));
                } else {
                    self.multihomed.remove(&(vni, mac));
                }
                changed.macs.insert((vni, mac));
            }
            (Role::Bridge, Entry::Neighbor(ip, mac)) => {
                tables.set_neighbor((vni, ip), None, mac.filter(|_| is_present), changed);
            }
            (Role::Bridge, Entry::LocalNeighbor(ip, owner)) => {
                tables.set_neighbor((vni, ip), is_present.then_some(owner), None, changed);
            }
            _ => {}
        }
    }
}

impl Tables {
    fn set_neighbor(
        &mut self,
        (vni, ip): (Vni, IpAddr),
        local: Option<Owner>,
        remote: Option<IndividualMac>,
        changed: &mut Changed,
    ) {
        changed.neighbors.insert((vni, ip));
        set(&mut self.local_neighbors, ip, local);
        if let Some(former) = set(&mut self.owners, ip, remote) {
            self.addresses.remove(&(former, ip));
            changed.macs.insert((vni, former));
        }
        if let Some(mac) = remote {
            self.addresses.insert((mac, ip));
            changed.macs.insert((vni, mac));
        }
    }

    fn touch(&self, vni: Vni, changed: &mut Changed) {
        changed.peers.extend(self.peers.iter().map(|vtep| (vni, *vtep)));
        changed.macs.extend(self.sides.keys().map(|mac| (vni, *mac)));
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Present,
    Absent,
}

/// Inserts or removes a key, and returns its previous value.
fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}
