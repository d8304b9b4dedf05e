//! Aggregations as places to send to, and their members as places where frames come in.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{ReservedAction, Tables};
use bridge_model::types::InterfaceId;

use super::error::{ImageError, bound, dangling};
use super::{
    ClassEntry, ClassWord, InterfaceImage, MemberImage, NO_TPID, OtherTags, ReservedImage,
};
use crate::aggregation::{LagCell, LagCells, LagMember};
use crate::live::NO_LEASE;

/// An aggregation to send by.
#[derive(Clone, Debug)]
pub(crate) struct LagImage {
    pub(crate) cell: Arc<LagCell>,
    /// The largest layer 3 packet that every member takes, in octets.
    pub(crate) mtu: u16,
    /// Other hosts have links in it, too.
    is_shared: bool,
    /// This host has more than one link in it: with one, every flow goes the same way.
    pub(crate) has_choice: bool,
}

impl LagImage {
    /// Until when a flooded frame may leave towards `to`, which leads to this aggregation: of the hosts that
    /// share it only one sends it there.
    #[inline]
    pub(crate) fn floods_until(&self, to: &MemberImage) -> u64 {
        match (self.is_shared, to.takes_floods()) {
            (false, _) => NO_LEASE,
            (true, false) => 0,
            (true, true) => self.cell.floods_until(),
        }
    }

    /// `to`, which leads to this aggregation, on the member that a flow leaves by; `None` if there is
    /// none at present.
    #[inline]
    pub(crate) fn on_member(
        &self,
        to: &MemberImage,
        hash: impl FnOnce() -> u16,
    ) -> Option<MemberImage> {
        let hash = if self.has_choice { hash() } else { 0 };
        self.cell.member(hash).map(|member| to.on(member, self.mtu))
    }
}

/// An interface that takes data only while LACP says so.
#[derive(Clone, Debug)]
pub(crate) struct LagMemberImage {
    pub(crate) cell: Arc<LagMember>,
    /// What it looks like meanwhile.
    pub(crate) closed: InterfaceImage,
}

/// The aggregations of the tables, and which interface belongs to which.
#[derive(Debug)]
pub(super) struct Lags {
    pub(super) images: Vec<LagImage>,
    by_interface: BTreeMap<InterfaceId, (u16, Arc<LagMember>)>,
}

impl Lags {
    pub(super) fn build(tables: &Tables, cells: &LagCells) -> Result<Self, ImageError> {
        bound("LAGs", tables.lags.len(), MemberImage::MAX_LAGS)?;
        let mut lags = Self { images: Vec::new(), by_interface: BTreeMap::new() };
        for (number, lag) in (0_u16..).zip(&tables.lags) {
            let mut mtu = u16::MAX;
            for id in lag.interfaces() {
                let interface = tables.interfaces.get(id.index());
                let interface =
                    interface.ok_or_else(|| dangling(lag.name.to_string(), "interface", id))?;
                mtu = mtu.min(interface.mtu);
                lags.by_interface.insert(id, (number, cells.member(&lag.name, id)));
            }
            lags.images.push(LagImage {
                cell: cells.lag(&lag.name),
                mtu,
                is_shared: lag.is_shared,
                has_choice: lag.interfaces().count() > 1,
            });
        }
        Ok(lags)
    }

    /// What a [`MemberImage`] has for an interface and its MTU. That of an aggregation is 0, as of a
    /// tunnel, so that the comparison which every frame makes tells it.
    pub(super) fn place(&self, interface: InterfaceId, mtu: u16) -> (InterfaceId, u16) {
        let lag = self.by_interface.get(&interface);
        lag.map_or((interface, mtu), |(lag, _)| (MemberImage::lag(*lag), 0))
    }

    /// The aggregation of an interface.
    pub(super) fn of(&self, interface: InterfaceId) -> Option<&LagImage> {
        self.by_interface.get(&interface).and_then(|(lag, _)| self.images.get(usize::from(*lag)))
    }

    /// Numbers the members among `interfaces` from 1, and makes their other faces.
    pub(super) fn close(&self, interfaces: &mut [InterfaceImage]) -> Box<[LagMemberImage]> {
        let mut members = Vec::with_capacity(self.by_interface.len());
        for (id, (_, cell)) in &self.by_interface {
            let Some(open) = interfaces.get_mut(id.index()) else { continue };
            members.push(LagMemberImage { cell: Arc::clone(cell), closed: closed(open) });
            // There are fewer than 0x8000 interfaces.
            open.lag_member = u16::try_from(members.len()).unwrap_or(u16::MAX);
        }
        members.into()
    }
}

/// An interface that takes LACP and LLDP, and nothing else.
fn closed(open: &InterfaceImage) -> InterfaceImage {
    let word = ClassWord::drop(DropReason::LagInactive);
    let drop = ReservedAction::Drop(DropReason::LagInactive);
    let mut link_local = [drop; 16];
    link_local[0x2] = ReservedAction::Consume(PuntReason::SlowProtocol);
    link_local[0xe] = ReservedAction::Consume(PuntReason::Lldp);
    InterfaceImage {
        untagged: ClassEntry::without(word),
        tpid: NO_TPID,
        classes: Arc::clone(&open.classes),
        other_tags: OtherTags::All(word),
        untagged_port: open.untagged_port,
        tagged_port: open.tagged_port,
        untagged_storm: 0,
        tagged_storm: 0,
        untagged_drops_over_limit: false,
        tagged_drops_over_limit: false,
        has_underlay: false,
        lag_member: u16::MAX,
        transit: 0,
        is_in_transit: false,
        reserved: Box::new(ReservedImage {
            link_local,
            registration: [drop; 16],
            pvst: drop,
            vendor: drop,
            probe: drop,
            relay: Box::default(),
        }),
    }
}
