//! Keeps the MAC table and the controller in agreement, one MAC at a time.
//!
//! The newer word wins: news from the controller moves a MAC, and so does a frame. Old news never takes a MAC back.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::ops::{RangeBounds, RangeInclusive};
use std::time::Duration;

use bridge_model::types::{MacAddr, Vni};

use crate::facts::Facts;
use crate::{Fabric, Health, RemoteMac, limits};

/// A MAC in a VNI.
pub type MacKey = (Vni, MacAddr);

/// Which MAC has which IP address, in one VNI.
pub type Bindings = BTreeMap<IpAddr, MacAddr>;

/// Where the MAC table has a MAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whereabouts {
    /// It has no entry.
    Unknown,
    /// External VTEPs should send to this host for it.
    Local,
    /// They should send to another host.
    OtherHost,
    /// It is behind one of them.
    External,
}

/// The host's MAC table.
pub trait MacTable {
    /// Where a MAC is.
    fn locate(&self, key: MacKey) -> Whereabouts;
    /// Whether frames of a VNI can be sent to a VTEP.
    fn reaches(&self, vni: Vni, vtep: IpAddr) -> bool;
    /// Puts a MAC behind a VTEP, where it does not age. False if the table refuses.
    fn place(&mut self, key: MacKey, vtep: IpAddr) -> bool;
    /// Undoes that, unless the MAC has moved.
    fn withdraw(&mut self, key: MacKey);
}

#[derive(Debug, Default)]
pub(crate) struct Macs {
    pub(crate) remote: Facts<MacKey, RemoteMac, { limits::MACS }>,
    /// The VTEP that each was last placed behind.
    pub(crate) active: BTreeMap<MacKey, IpAddr>,
    pub(crate) local: BTreeSet<MacKey>,
    /// `local` has been compared with the whole table.
    pub(crate) is_complete: bool,
    is_scanned: bool,
    /// To be looked at; true if it is to be placed again.
    due: BTreeMap<MacKey, bool>,
    /// Moved by the controller, and not yet placed.
    news: BTreeSet<MacKey>,
    pub(crate) refused: BTreeSet<MacKey>,
    /// Since when each has been both local and remote.
    pub(crate) contested: BTreeMap<MacKey, Duration>,
    /// VNIs whose MACs have changed since that was last asked.
    changed: BTreeSet<Vni>,
}

fn all_of(vni: Vni) -> RangeInclusive<MacKey> {
    (vni, MacAddr::ZERO)..=(vni, MacAddr::BROADCAST)
}

/// Rendezvous hashing: the loss of a VTEP moves only its own MACs.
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
                self.news.insert(key);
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

    fn place(&mut self, key: MacKey, is_again: bool, table: &mut impl MacTable) {
        let vteps = self.remote.get(&key).map_or(&[][..], |remote| &remote.vteps);
        let usable = vteps.iter().copied().filter(|vtep| table.reaches(key.0, *vtep));
        self.refused.remove(&key);
        let Some(vtep) = usable.max_by_key(|vtep| weight(key.1, *vtep)) else {
            if vteps.is_empty() {
                self.news.remove(&key);
            }
            if self.active.remove(&key).is_some() {
                table.withdraw(key);
            }
            return;
        };
        let is_due = self.news.remove(&key)
            || match table.locate(key) {
                Whereabouts::Unknown => true,
                Whereabouts::External => is_again || self.active.get(&key) != Some(&vtep),
                Whereabouts::Local | Whereabouts::OtherHost => false,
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
    /// The table's entry of a MAC may have changed.
    pub fn touch(&mut self, key: MacKey) {
        self.macs.due.entry(key).or_insert(false);
    }

    /// The bridge ports of a VNI have changed, so all its known MACs are looked at again.
    pub fn touch_vni(&mut self, vni: Vni) {
        let Macs { remote, local, due, changed, .. } = &mut self.macs;
        let keys = remote.range(all_of(vni)).map(|(key, _)| key).chain(local.range(all_of(vni)));
        due.extend(keys.map(|key| (*key, true)));
        changed.insert(vni);
    }

    /// Every local MAC of the table has been [touched](Self::touch).
    pub fn note_scanned(&mut self) {
        self.macs.is_scanned = true;
    }

    /// Tries again what the table has refused.
    pub fn retry(&mut self) {
        self.macs.due.extend(self.macs.refused.iter().map(|key| (*key, true)));
    }

    /// Looks at up to `most` MACs. True if more are waiting.
    pub fn reconcile(&mut self, now: Duration, table: &mut impl MacTable, most: usize) -> bool {
        let macs = &mut self.macs;
        for _ in 0..most {
            let Some((key, is_again)) = macs.due.pop_first() else {
                macs.is_complete = macs.is_scanned;
                return false;
            };
            macs.place(key, is_again, table);
            let is_local = table.locate(key) == Whereabouts::Local;
            let has_changed =
                if is_local { macs.local.insert(key) } else { macs.local.remove(&key) };
            if let Some(outbox) = self.outbox.as_mut().filter(|_| has_changed) {
                outbox.note(key, is_local);
            }
            if is_local && macs.remote.get(&key).is_some() {
                macs.contested.entry(key).or_insert(now);
            } else {
                macs.contested.remove(&key);
            }
        }
        true
    }

    /// The VNIs whose [bindings](Self::bindings) or [multihomed VTEPs](Self::multihomed) may have changed since the last
    /// call, a change of health aside.
    pub fn take_changed(&mut self) -> BTreeSet<Vni> {
        std::mem::take(&mut self.macs.changed)
    }

    /// The addresses that are certain enough to answer for: each has one MAC, by the word of a controller that is up.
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

    /// The VTEPs that share a MAC of this VNI with another.
    pub fn multihomed(&self, vni: Vni) -> BTreeSet<IpAddr> {
        let groups = self.macs.remote.range(all_of(vni)).map(|(_, remote)| &remote.vteps);
        groups.filter(|vteps| vteps.len() > 1).flatten().copied().collect()
    }

    /// The controller's MACs, ascending, each with the VTEP that was picked.
    pub fn remote_macs(
        &self,
        range: impl RangeBounds<MacKey>,
    ) -> impl Iterator<Item = (MacKey, &RemoteMac, Option<IpAddr>)> {
        self.macs
            .remote
            .range(range)
            .map(|(key, remote)| (*key, remote, self.macs.active.get(key).copied()))
    }

    /// The MACs that the controller is told, ascending.
    pub fn local_macs(&self, range: impl RangeBounds<MacKey>) -> impl Iterator<Item = MacKey> {
        self.macs.local.range(range).copied()
    }
}
