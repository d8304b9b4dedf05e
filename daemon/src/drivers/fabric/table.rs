//! Presents the MAC table to the fabric state, keyed by VNI and VTEP.

use std::net::IpAddr;

use bridge_model::types::{IndividualMac, MacAddr, Vni};
use fabric::{Fabric, MacKey, MacLocation, MacTable};
use fwd::mac::EntryView;
use fwd::{AnnounceResult as Outcome, Learner};

use super::ports::Ports;

/// Number of MAC table buckets scanned each time the learner's lock is taken.
const BUCKETS: u64 = 4096;
/// Maximum number of passes over the table, if entries move between buckets during a scan.
const WALKS: u32 = 3;

/// The learner, with the bridge ports of its current image.
pub(super) struct Table<'a> {
    pub(super) learner: &'a mut Learner,
    pub(super) ports: &'a Ports,
}

/// A search of the whole table for local MACs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scan {
    bucket: u64,
    walks: u32,
    layout: (u64, u64),
}

impl Table<'_> {
    /// Reports changed entries to `fabric`. Returns false if the change journal overflowed.
    pub(super) fn pass_changes(&mut self, fabric: &mut Fabric) -> bool {
        let changes = self.learner.drain_touched();
        for change in changes.list {
            if let Some(vni) = self.ports.vnis.get(&change.fid) {
                fabric.touch((*vni, MacAddr::from_u64(change.mac)));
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
        let outcome = self.ports.bridges.get(&vni).and_then(|bridge| {
            Some(self.learner.set_remote_mac(
                bridge.fid,
                mac.try_into().ok()?,
                *bridge.vteps.get(&vtep)?,
            ))
        });
        matches!(outcome, Some(Outcome::Done | Outcome::Static))
    }

    fn withdraw(&mut self, (vni, mac): MacKey) {
        if let Some(bridge) = self.ports.bridges.get(&vni) {
            self.learner.withdraw(bridge.fid, mac.to_u64());
        }
    }
}
