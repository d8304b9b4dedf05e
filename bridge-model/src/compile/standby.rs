//! What a fail-over changes in a learning domain. The tables hold it beside what is in force, so that a fail-over
//! needs no compile (redundancy rule 2).

use std::collections::BTreeMap;

use super::{
    Class, InterfaceTable, Leases, Member, MemberRoute, Tables, TaggedClasses, TransitClasses,
    VidClasses,
};
use crate::assignment::Line;
use crate::catalog::reason::DropReason;
use crate::topology::{LinkKey, VlanSet};
use crate::types::{Fid, MemberId, Name};

/// What a member becomes when the designated forwarder of a VLAN fails.
///
/// On the backup it becomes a trunk, which takes the VLAN's frames and is flooded to, or it is retired in favour of
/// such trunks. On any other host it becomes the tunnel to the backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The VLAN.
    pub link: LinkKey,
    /// The member.
    pub number: MemberId,
    /// What it becomes. Its policy stays.
    pub becomes: Member,
    /// The VLAN is that of the trunk's untagged frames.
    pub is_native: bool,
}

/// The VIDs whose [`Standby`] entries are in force, by gateway bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedOver {
    /// This host has taken them over. Only these open a trunk.
    pub taken: BTreeMap<Name, VlanSet>,
    /// Another host has.
    pub rerouted: BTreeMap<Name, VlanSet>,
}

impl FailedOver {
    /// Whether no entry is in force.
    pub fn is_empty(&self) -> bool {
        self.taken.is_empty() && self.rerouted.is_empty()
    }

    /// Whether this one is.
    pub fn covers(&self, standby: &Standby) -> bool {
        let vids = match standby.becomes.route {
            MemberRoute::Tunnel { .. } => &self.rerouted,
            MemberRoute::Port { .. } | MemberRoute::Retired => &self.taken,
        };
        vids.get(&standby.link.gateway_bridge).is_some_and(|vids| vids.contains(standby.link.vid))
    }
}

impl Leases {
    /// The designated forwarder and the backup of a line, if it has another host for a backup.
    pub fn pair(&self, line: Line) -> Option<(&Name, &Name)> {
        let backup = line.backup.filter(|_| !line.is_alone())?;
        self.hosts.get(&line.designated).zip(self.hosts.get(&backup))
    }

    /// Whether a host is fenced, or has no working trunk of a gateway bridge.
    pub fn has_failed(&self, gateway: &Name, host: &Name) -> bool {
        self.fallen.contains(host)
            || self.stranded.iter().any(|(of, on)| (of, on) == (gateway, host))
    }

    /// The host that takes a VLAN over from another one, unless `here` forwards it or is meant to.
    pub(super) fn backup(&self, here: &Name, link: &LinkKey) -> Option<&Name> {
        let table = self.assignments.current().segments.get(&link.gateway_bridge)?;
        let (designated, backup) = self.pair(table.line(link.vid)?)?;
        let is_open =
            self.open.get(&link.gateway_bridge).is_some_and(|open| open.contains(link.vid));
        (designated != here && !is_open).then_some(backup)
    }
}

impl Tables {
    /// These tables with standby entries in force. This defines what the data plane does to its own encoding of them.
    #[must_use]
    pub fn failed_over(&self, failed_over: &FailedOver) -> Self {
        let mut tables = self.clone();
        for (fid, before) in (0..=u16::MAX).map(Fid).zip(self.fids.iter()) {
            for standby in before.standby.iter().filter(|one| failed_over.covers(one)) {
                let table = &mut tables.fids[fid.index()];
                table.members[standby.number.index()] = standby.becomes;
                let MemberRoute::Port { port, .. } = standby.becomes.route else { continue };
                table.flood.insert(0, standby.number);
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
        let mut class = Class::Forward { fid, member: standby.number };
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
