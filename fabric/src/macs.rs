//! Keeps the MAC table and the controller in agreement, one MAC at a time.
//!
//! The most recent information wins: a new update from the controller moves a MAC, and so does a frame. A repeated
//! update never moves it back.
//!
//! OVN is trusted less. It lists the MAC of an `external` port behind a network node, although that server is on the
//! VLAN, and its rows do not show the port's type. So its MAC is installed only once a frame from an external VTEP has
//! confirmed it. Until then, frames to the MAC are flooded and a takeover does not announce it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::ops::{RangeBounds, RangeInclusive};
use std::time::Duration;

use bridge_model::topology::ControlPlane;
use bridge_model::types::{MacAddr, Vni};

use crate::facts::Facts;
use crate::{Fabric, Health, RemoteMac, limits};

/// A MAC in a VNI.
pub type MacKey = (Vni, MacAddr);

/// The IP-to-MAC bindings of one VNI.
pub type Bindings = BTreeMap<IpAddr, MacAddr>;

/// The location of a MAC in the MAC table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MacLocation {
    /// The table has no entry for the MAC.
    Unknown,
    /// External VTEPs should send the MAC's frames to this host.
    Local,
    /// External VTEPs should send the MAC's frames to another Sluice host.
    OtherHost,
    /// The MAC is behind an external VTEP.
    External,
}

/// The host's MAC table.
pub trait MacTable {
    /// Returns the location of a MAC.
    fn locate(&self, key: MacKey) -> MacLocation;
    /// Whether frames of a VNI can be sent to a VTEP.
    fn reaches(&self, vni: Vni, vtep: IpAddr) -> bool;
    /// Installs a non-ageing entry for a MAC behind a VTEP. Returns false if the table refuses it.
    fn place(&mut self, key: MacKey, vtep: IpAddr) -> bool;
    /// Removes an entry installed by `place`, unless the MAC has since moved.
    fn withdraw(&mut self, key: MacKey);
}

#[derive(Debug, Default)]
pub(crate) struct Macs {
    pub(crate) remote: Facts<MacKey, RemoteMac, { limits::MACS }>,
    /// The VTEP behind which each remote MAC was last installed.
    pub(crate) active: BTreeMap<MacKey, IpAddr>,
    /// OVN's MACs that were last seen behind an external VTEP.
    confirmed: BTreeSet<MacKey>,
    pub(crate) local: BTreeSet<MacKey>,
    /// Whether `local` has been compared with the whole table.
    pub(crate) is_complete: bool,
    is_scanned: bool,
    /// MACs to reconcile. The value is true if the MAC must be reinstalled.
    due: BTreeMap<MacKey, bool>,
    /// MACs that the controller has moved and that are not installed yet.
    moved: BTreeSet<MacKey>,
    pub(crate) refused: BTreeSet<MacKey>,
    /// MACs that are both local and remote, each with the time at which the conflict began.
    pub(crate) contested: BTreeMap<MacKey, Duration>,
    /// VNIs whose MACs have changed since the last `take_changed`.
    changed: BTreeSet<Vni>,
}

fn all_of(vni: Vni) -> RangeInclusive<MacKey> {
    (vni, MacAddr::ZERO)..=(vni, MacAddr::BROADCAST)
}

/// The rendezvous hashing weight of a VTEP for a MAC. Losing a VTEP thus moves only the MACs that used it.
fn weight(mac: MacAddr, vtep: IpAddr) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((mac, vtep))
}

impl Macs {
    pub(crate) fn set(&mut self, key: MacKey, remote: Option<RemoteMac>) {
        let is_move =
            remote.as_ref().map(|new| &new.vteps) != self.remote.get(&key).map(|old| &old.vteps);
        if self.remote.set(key, remote) {
            self.changed.insert(key.0);
            if is_move {
                self.moved.insert(key);
                self.due.insert(key, true);
            }
        }
    }

    pub(crate) fn sweep(&mut self) {
        for key in self.remote.sweep() {
            self.changed.insert(key.0);
            self.due.insert(key, true);
        }
    }

    /// Records where a MAC of OVN's is now, and returns whether it is confirmed. A flush or ageing changes nothing.
    fn confirm(&mut self, key: MacKey, location: MacLocation) -> bool {
        match self.remote.get(&key).map(|_| location) {
            Some(MacLocation::Unknown) => {}
            Some(MacLocation::External) => _ = self.confirmed.insert(key),
            Some(MacLocation::Local | MacLocation::OtherHost) | None => {
                self.confirmed.remove(&key);
            }
        }
        self.confirmed.contains(&key)
    }

    fn place(&mut self, key: MacKey, is_again: bool, is_trusted: bool, table: &mut impl MacTable) {
        let vteps = self.remote.get(&key).map_or(&[][..], |remote| &remote.vteps);
        let usable = vteps.iter().copied().filter(|vtep| is_trusted && table.reaches(key.0, *vtep));
        self.refused.remove(&key);
        let Some(vtep) = usable.max_by_key(|vtep| weight(key.1, *vtep)) else {
            if vteps.is_empty() {
                self.moved.remove(&key);
            }
            if self.active.remove(&key).is_some() {
                table.withdraw(key);
            }
            return;
        };
        let is_due = self.moved.remove(&key)
            || match table.locate(key) {
                MacLocation::Unknown => true,
                MacLocation::External => is_again || self.active.get(&key) != Some(&vtep),
                MacLocation::Local | MacLocation::OtherHost => false,
            };
        if is_due && table.place(key, vtep) {
            self.active.insert(key, vtep);
        } else if is_due {
            self.active.remove(&key);
            self.refused.insert(key);
        }
    }
}

impl Fabric {
    /// Queues a MAC for reconciliation, because its table entry may have changed.
    pub fn touch(&mut self, key: MacKey) {
        self.macs.due.entry(key).or_insert(false);
    }

    /// Queues all known MACs of a VNI, because its bridge ports have changed.
    pub fn touch_vni(&mut self, vni: Vni) {
        let Macs { remote, local, due, changed, .. } = &mut self.macs;
        let keys = remote.range(all_of(vni)).map(|(key, _)| key).chain(local.range(all_of(vni)));
        due.extend(keys.map(|key| (*key, true)));
        changed.insert(vni);
    }

    /// Records that every local MAC of the table has been [touched](Self::touch).
    pub fn mark_scanned(&mut self) {
        self.macs.is_scanned = true;
    }

    /// Queues the MACs that the table refused for another attempt.
    pub fn retry(&mut self) {
        self.macs.due.extend(self.macs.refused.iter().map(|key| (*key, true)));
    }

    /// Reconciles up to `limit` queued MACs. Returns true if more may be queued.
    pub fn reconcile(&mut self, now: Duration, table: &mut impl MacTable, limit: usize) -> bool {
        let (macs, is_ovn) = (&mut self.macs, self.zone.source == ControlPlane::Ovsdb);
        for _ in 0..limit {
            let Some((key, is_again)) = macs.due.pop_first() else {
                macs.is_complete = macs.is_scanned;
                return false;
            };
            let was_trusted = !is_ovn || macs.confirmed.contains(&key);
            let is_trusted = !is_ovn || macs.confirm(key, table.locate(key));
            macs.place(key, is_again, is_trusted, table);
            let is_local = table.locate(key) == MacLocation::Local;
            let has_changed =
                if is_local { macs.local.insert(key) } else { macs.local.remove(&key) };
            if let Some(outbox) = self.outbox.as_mut().filter(|_| has_changed) {
                outbox.record(key, is_local);
            }
            if !is_local || macs.remote.get(&key).is_none() {
                macs.contested.remove(&key);
            } else if was_trusted {
                macs.contested.entry(key).or_insert(now);
            }
        }
        true
    }

    /// Takes the VNIs whose [bindings](Self::bindings) or [multihomed VTEPs](Self::multihomed) may have changed since
    /// the last call. Changes of health are not included.
    pub fn take_changed(&mut self) -> BTreeSet<Vni> {
        std::mem::take(&mut self.macs.changed)
    }

    /// Returns the bindings that are safe for ARP and ND suppression: addresses with exactly one MAC, and only while
    /// the controller is up.
    pub fn bindings(&self, vni: Vni) -> Bindings {
        if self.health() != Health::Up || !self.derived.bridges.contains_key(&vni) {
            return Bindings::new();
        }
        let mut owners = BTreeMap::new();
        for ((_, mac), remote) in self.macs.remote.range(all_of(vni)) {
            for ip in &remote.ips {
                owners.entry(*ip).and_modify(|owner| *owner = None).or_insert(Some(*mac));
            }
        }
        owners.into_iter().filter_map(|(ip, owner)| Some((ip, owner?))).collect()
    }

    /// The VTEPs of this VNI's multihomed MACs, that is, of MACs with more than one VTEP.
    pub fn multihomed(&self, vni: Vni) -> BTreeSet<IpAddr> {
        let groups = self.macs.remote.range(all_of(vni)).map(|(_, remote)| &remote.vteps);
        groups.filter(|vteps| vteps.len() > 1).flatten().copied().collect()
    }

    /// Iterates over the controller's MACs in ascending order, each with the VTEP in use.
    pub fn remote_macs(
        &self,
        range: impl RangeBounds<MacKey>,
    ) -> impl Iterator<Item = (MacKey, &RemoteMac, Option<IpAddr>)> {
        self.macs
            .remote
            .range(range)
            .map(|(key, remote)| (*key, remote, self.macs.active.get(key).copied()))
    }

    /// Iterates over the local MACs that are advertised to the controller, in ascending order.
    pub fn local_macs(&self, range: impl RangeBounds<MacKey>) -> impl Iterator<Item = MacKey> {
        self.macs.local.range(range).copied()
    }
}
