//! Presents the MAC table to the fabric state, keyed by VNI and VTEP, and to the watch over addresses.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::BridgePortKey;
use bridge_model::types::{BridgePortId, BridgePortRef, Fid, IndividualMac, MacAddr, Vni};
use fabric::{Fabric, MacKey, MacLocation, MacTable};
use fwd::mac::EntryView;
use fwd::{AnnounceResult as Outcome, Learner};
use protocols::suppression::watch::{Place, Whereabouts};

use super::addresses::AddressSync;
use super::ports::Ports;

/// Number of MAC table buckets scanned each time the learner's lock is taken.
const BUCKETS: u64 = 4096;
/// Maximum number of passes over the table, if entries move between buckets during a scan.
const WALKS: u32 = 3;

/// The learner, with the bridge ports of its current image.
pub(super) struct Table<'a> {
    pub(super) learner: &'a mut Learner,
    pub(super) ports: &'a Ports,
    /// The MACs that the controller has moved away from this host's ports, each with the port of its VTEP.
    pub(super) departed: Vec<(BridgePortRef, MacAddr)>,
}

/// A search of the whole table for local MACs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scan {
    bucket: u64,
    walks: u32,
    layout: (u64, u64),
}

impl Table<'_> {
    /// Reports changed entries to `fabric` and `addresses`. Returns false if the change journal overflowed.
    pub(super) fn pass_changes(
        &mut self,
        fabric: &mut Fabric,
        addresses: &mut AddressSync,
    ) -> bool {
        let changes = self.learner.drain_touched();
        for change in changes.list {
            if let Some(vni) = self.ports.vnis.get(&change.fid) {
                fabric.touch((*vni, MacAddr::from_u64(change.mac)));
                addresses.touch(change.fid, MacAddr::from_u64(change.mac));
            }
        }
        !changes.overflowed
    }

    /// Scans one batch of buckets. Returns the scan's state, or `None` when it is complete.
    pub(super) fn scan(&self, mut scan: Scan, fabric: &mut Fabric) -> Option<Scan> {
        if scan.bucket == 0 {
            (scan.layout, scan.walks) = (self.learner.layout_version(), scan.walks + 1);
        }
        let local = |entry: &EntryView| {
            let vni = self.ports.vnis.get(&entry.fid)?;
            let is_local = self.ports.bridges.get(vni)?.local.contains(&entry.bridge_port);
            is_local.then(|| (*vni, MacAddr::from_u64(entry.mac)))
        };
        let (entries, next) =
            self.learner.entries_in(scan.bucket, BUCKETS, |entry| local(entry).is_some());
        entries.iter().filter_map(local).for_each(|key| fabric.touch(key));
        if next.is_none() && (scan.layout == self.learner.layout_version() || scan.walks == WALKS) {
            fabric.mark_scanned();
            return None;
        }
        Some(Scan { bucket: next.unwrap_or(0), ..scan })
    }
}

impl MacTable for Table<'_> {
    fn locate(&self, (vni, mac): MacKey) -> MacLocation {
        let (Some(bridge), Ok(mac)) = (self.ports.bridges.get(&vni), IndividualMac::try_from(mac))
        else {
            return MacLocation::Unknown;
        };
        match self.learner.get(bridge.fid, mac) {
            None => MacLocation::Unknown,
            Some(entry) if bridge.local.contains(&entry.bridge_port) => MacLocation::Local,
            Some(entry) if bridge.external.contains(&entry.bridge_port) => MacLocation::External,
            Some(_) => MacLocation::OtherHost,
        }
    }

    fn reaches(&self, vni: Vni, vtep: IpAddr) -> bool {
        self.ports.bridges.get(&vni).is_some_and(|bridge| bridge.vteps.contains_key(&vtep))
    }

    fn place(&mut self, (vni, mac): MacKey, vtep: IpAddr) -> bool {
        let Some(bridge) = self.ports.bridges.get(&vni) else { return false };
        let (Ok(station), Some(&to)) = (mac.try_into(), bridge.vteps.get(&vtep)) else {
            return false;
        };
        let was_own = self.port_of(bridge.fid, mac).is_some_and(|id| bridge.own.contains(&id));
        let outcome = self.learner.set_remote_mac(bridge.fid, station, to);
        if was_own && matches!(outcome, Outcome::Done) {
            self.departed.push((BridgePortRef::new(bridge.fid, to), mac));
        }
        matches!(outcome, Outcome::Done | Outcome::Static)
    }

    fn withdraw(&mut self, (vni, mac): MacKey) {
        if let Some(bridge) = self.ports.bridges.get(&vni) {
            self.learner.withdraw(bridge.fid, mac.to_u64());
        }
    }
}

impl Whereabouts for Table<'_> {
    fn port_of(&self, fid: Fid, mac: MacAddr) -> Option<BridgePortId> {
        Some(self.learner.get(fid, mac.try_into().ok()?)?.bridge_port)
    }

    fn key_of(&self, port: BridgePortRef) -> Option<&BridgePortKey> {
        self.ports.numbering.key_of(port.fid, port.id)
    }

    fn id_of(&self, fid: Fid, key: &BridgePortKey) -> Option<BridgePortId> {
        let numbering = &self.ports.numbering;
        numbering.bridge_port_id(numbering.domain_of(fid)?.0, key)
    }

    fn place_of(&self, port: BridgePortRef, ip: IpAddr) -> Place {
        let Some(bridge) = self.ports.of_fid(port.fid) else { return Place::Refused };
        // The address may have been learned before the guard was set.
        if bridge.guards.get(&port.id).is_some_and(|guard| !guard.allows(ip)) {
            Place::Refused
        } else if bridge.own.contains(&port.id) {
            Place::Own
        } else if bridge.local.contains(&port.id) {
            Place::Sibling
        } else {
            Place::Elsewhere
        }
    }

    fn ageing(&self, fid: Fid) -> Option<Duration> {
        Some(self.ports.of_fid(fid)?.ageing)
    }
}
