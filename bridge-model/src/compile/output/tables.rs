//! The compiled form of a topology for one host: dense arrays that the data plane indexes.
//!
//! The tables are plain values without learned MACs or devices: an interface is a number that the caller mapped from a
//! name.
//!
//! An interface and a tag select a [`Class`], which names a [`Fid`] and the ingress bridge port. Each fid has a list of
//! bridge ports, and a flood list of their IDs.
//!
//! The MAC table maps (fid, address) to a bridge port *of that fid*, which keeps the ID in an entry small. Retiring a
//! bridge port (on a flush or link loss) invalidates all of its entries at once, because [`BridgePortRoute::Retired`]
//! reads as "unknown".

use super::bridge_ports::BridgePortRoute;
use super::interfaces::{Class, InterfaceTable, TaggedClasses, TransitClasses, VidClasses};
use super::learning_domains::FidTable;
use super::ports::{LagTable, MirrorTable, PortTable, PseudowireTable};
use super::standby::{FailedOver, Standby};
use super::switchover::SwitchoverTable;
use super::underlay::{UnderlayLinkTable, UnderlayTable};
use crate::catalog::reason::DropReason;
use crate::topology::LinkKey;
use crate::types::{Fid, InterfaceId, Name, SharedVec};

/// Everything that the workers of one host read. A clone shares all large parts.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Tables {
    /// The interface tables, indexed by [`InterfaceId`].
    pub interfaces: Vec<InterfaceTable>,
    /// The ports of this host, by [`PortId`]. The ID of a removed port keeps its last name until it is reused; nothing
    /// refers to it.
    ///
    /// [`PortId`]: crate::types::PortId
    pub ports: SharedVec<PortTable>,
    /// The learning domains, indexed by [`Fid`]. Element 0 is unused and empty.
    pub fids: SharedVec<FidTable>,
    /// The LAGs that carry an underlay link, or a trunk that is up. As an egress interface, a LAG member represents the
    /// whole LAG, and carries nothing else.
    pub lags: Vec<LagTable>,
    /// The underlay links, tunnel peers and VNIs of this host.
    pub underlay: UnderlayTable,
    /// VLANs currently in a switchover from or to this host.
    pub switchovers: Vec<SwitchoverTable>,
    /// The ports whose frames are copied to an interface.
    pub mirrors: Vec<MirrorTable>,
    /// The pseudowires. Their virtual interfaces are in `interfaces`, behind vacant slots for all other devices.
    pub pseudowires: Vec<PseudowireTable>,
}

impl Tables {
    /// The LAG that has `interface` as a member.
    pub fn lag_of(&self, interface: InterfaceId) -> Option<&LagTable> {
        self.lags.iter().find(|lag| lag.interfaces().any(|member| member == interface))
    }

    /// The interfaces that carry an underlay link: one, or the members of its LAG.
    pub fn interfaces_of_link(&self, link: &UnderlayLinkTable) -> Vec<InterfaceId> {
        let lag = self.lag_of(link.interface);
        lag.map_or_else(|| vec![link.interface], |lag| lag.interfaces().collect())
    }

    /// The name of an underlay link, such as `%up0` or `%bond0:40`.
    pub fn link_name(&self, link: &UnderlayLinkTable) -> Option<&Name> {
        self.ports.get(link.port.index()).map(|port| &port.name)
    }

    /// Returns these tables with standby entries applied. This is the reference implementation of the fail-over that
    /// the data plane applies to its own encoding of the tables.
    #[must_use]
    pub fn failed_over(&self, failed_over: &FailedOver) -> Self {
        let mut tables = self.clone();
        let ports = self.interfaces.iter().enumerate();
        let ports: Vec<_> = ports.filter_map(|(at, one)| Some((at, one.tagged_port?))).collect();
        for (fid, before) in (0..=u16::MAX).map(Fid).zip(self.fids.iter()) {
            for standby in before.standby.iter().filter(|one| failed_over.covers(one)) {
                let table = &mut tables.fids[fid.index()];
                table.bridge_ports[standby.id.index()] = standby.replacement;
                let BridgePortRoute::Port { port, .. } = standby.replacement.route else {
                    table.flood.retain(|id| *id != standby.id);
                    continue;
                };
                table.flood.insert(0, standby.id);
                for (at, _) in ports.iter().filter(|(_, of)| *of == port) {
                    tables.interfaces[*at].take_over(fid, standby);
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
