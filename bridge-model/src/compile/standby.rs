//! The changes that a fail-over makes to a learning domain. The tables hold them in advance, so a fail-over needs no
//! compile (redundancy rule 2).

use std::collections::BTreeMap;

use super::{
    BridgePort, BridgePortRoute, Class, InterfaceTable, Leases, Tables, TaggedClasses,
    TransitClasses, VidClasses,
};
use crate::assignment::DfPair;
use crate::catalog::reason::DropReason;
use crate::topology::{LinkKey, VlanSet};
use crate::types::{BridgePortId, Fid, Name};

/// The replacement for a bridge port when the DF of a VLAN fails.
///
/// On the backup, the bridge port becomes a trunk that accepts and floods the VLAN's frames, or is retired in favour of
/// such trunks. On any other host it becomes the tunnel to the backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The VLAN link whose fail-over activates this entry.
    pub link: LinkKey,
    /// The ID of the bridge port to replace.
    pub id: BridgePortId,
    /// The replacement, which keeps the same MAC policy.
    pub replacement: BridgePort,
    /// Whether the VLAN is the trunk's native VLAN.
    pub is_native: bool,
}

/// The VIDs whose [`Standby`] entries are in force, by gateway bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedOver {
    /// VIDs that this host has taken over. Only these open a trunk.
    pub taken: BTreeMap<Name, VlanSet>,
    /// VIDs that another host has taken over.
    pub rerouted: BTreeMap<Name, VlanSet>,
}

impl FailedOver {
    /// Whether no entry is in force.
    pub fn is_empty(&self) -> bool {
        self.taken.is_empty() && self.rerouted.is_empty()
    }

    /// Whether `standby` is in force.
    pub fn covers(&self, standby: &Standby) -> bool {
        let vids = match standby.replacement.route {
            BridgePortRoute::Tunnel { .. } => &self.rerouted,
            BridgePortRoute::Port { .. } | BridgePortRoute::Retired => &self.taken,
        };
        vids.get(&standby.link.gateway_bridge).is_some_and(|vids| vids.contains(standby.link.vid))
    }
}

impl Leases {
    /// The names of the DF and the backup, if the backup is a different host.
    pub fn df_and_backup(&self, pair: DfPair) -> Option<(&Name, &Name)> {
        let backup = pair.backup.filter(|_| !pair.is_alone())?;
        self.hosts.get(&pair.designated).zip(self.hosts.get(&backup))
    }

    /// Whether a host is fenced, or has no working trunk of a gateway bridge.
    pub fn has_failed(&self, gateway: &Name, host: &Name) -> bool {
        self.fenced.contains(host)
            || self.trunk_down.iter().any(|(of, on)| (of, on) == (gateway, host))
    }

    /// The backup forwarder of a VLAN, unless `here` forwards the VLAN or is its DF.
    pub(super) fn backup(&self, here: &Name, link: &LinkKey) -> Option<&Name> {
        let table = self.assignments.current().segments.get(&link.gateway_bridge)?;
        let (designated, backup) = self.df_and_backup(table.pair(link.vid)?)?;
        let is_open =
            self.open.get(&link.gateway_bridge).is_some_and(|open| open.contains(link.vid));
        (designated != here && !is_open).then_some(backup)
    }
}

impl Tables {
    /// Returns these tables with standby entries applied. This is the reference for what the data plane does to its own
    /// encoding.
    #[must_use]
    pub fn failed_over(&self, failed_over: &FailedOver) -> Self {
        let mut tables = self.clone();
        for (fid, before) in (0..=u16::MAX).map(Fid).zip(self.fids.iter()) {
            for standby in before.standby.iter().filter(|one| failed_over.covers(one)) {
                let table = &mut tables.fids[fid.index()];
                table.bridge_ports[standby.id.index()] = standby.replacement;
                let BridgePortRoute::Port { port, .. } = standby.replacement.route else {
                    continue;
                };
                table.flood.insert(0, standby.id);
                let interfaces = tables.interfaces.iter_mut();
                for interface in interfaces.filter(|one| one.tagged_port == Some(port)) {
                    interface.take_over(fid, standby);
                }
            }
        }
        tables
    }
}

impl InterfaceTable {
    fn take_over(&mut self, fid: Fid, standby: &Standby) {
        let LinkKey { vid, inner_vid, .. } = standby.link;
        let TaggedClasses::Trunk { tpid, classes } = &mut self.tagged else { return };
        let was_in_transit =
            matches!(classes.get(vid), Class::Forward { fid: was, .. } if *was != fid);
        if was_in_transit && self.transit.is_none() {
            let tagged = TaggedClasses::Trunk { tpid: *tpid, classes: classes.clone() };
            self.transit =
                Some(Box::new(TransitClasses { untagged: self.untagged.clone(), tagged }));
        }
        let mut class = Class::Forward { fid, bridge_port: standby.id };
        if standby.is_native {
            self.untagged = class.clone();
        }
        if let Some(inner_vid) = inner_vid {
            let mut inner = match classes.get(vid) {
                Class::Stacked(inner) => inner.clone(),
                _ => VidClasses::uniform(Class::Drop(DropReason::VlanUnknown)).into(),
            };
            inner.set(inner_vid, class);
            class = Class::Stacked(inner);
        }
        classes.set(vid, class);
    }
}
