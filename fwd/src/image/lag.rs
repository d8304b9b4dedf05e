//! LAGs as egress targets, and their members as ingress interfaces.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{ReservedAction, Tables};
use bridge_model::types::InterfaceId;

use super::error::{ImageError, check_limit, dangling};
use super::{
    BridgePortImage, ClassEntry, ClassWord, InterfaceImage, NO_TPID, OtherTags, ReservedImage,
};
use crate::lag::{AtomicLag, AtomicLagMember, LagRegistry};
use crate::live::NO_LEASE;

/// A LAG as an egress target.
#[derive(Clone, Debug)]
pub(crate) struct LagImage {
    pub(crate) state: Arc<AtomicLag>,
    /// The largest layer 3 packet that every member accepts, in bytes.
    pub(crate) mtu: u16,
    /// The LAG is an MLAG: other hosts have members in it too.
    is_shared: bool,
    /// This host has more than one member in the LAG, so flows must be hashed.
    pub(crate) has_several_members: bool,
}

impl LagImage {
    /// Returns the deadline for flooding to `to`, a bridge port on this LAG. Only one host of an MLAG floods to it.
    #[inline]
    pub(crate) fn floods_until(&self, to: &BridgePortImage) -> u64 {
        match (self.is_shared, to.takes_floods()) {
            (false, _) => NO_LEASE,
            (true, false) => 0,
            (true, true) => self.state.floods_until(),
        }
    }

    /// Returns `to`, a bridge port on this LAG, bound to the member that the flow hashes to; `None` if no member is
    /// distributing.
    #[inline]
    pub(crate) fn select_member(
        &self,
        to: &BridgePortImage,
        hash: impl FnOnce() -> u16,
    ) -> Option<BridgePortImage> {
        let hash = if self.has_several_members { hash() } else { 0 };
        self.state.select_member(hash).map(|lag_member| to.on_lag_member(lag_member, self.mtu))
    }
}

/// A LAG member, which accepts data only while LACP has it collecting.
#[derive(Clone, Debug)]
pub(crate) struct LagMemberImage {
    pub(crate) state: Arc<AtomicLagMember>,
    /// The ingress tables that apply while it is not collecting.
    pub(crate) not_collecting: InterfaceImage,
}

/// The LAGs of the tables, and the LAG of each member interface.
#[derive(Debug)]
pub(super) struct Lags {
    pub(super) images: Vec<LagImage>,
    by_interface: BTreeMap<InterfaceId, (u16, Arc<AtomicLagMember>)>,
}

impl Lags {
    pub(super) fn build(tables: &Tables, registry: &LagRegistry) -> Result<Self, ImageError> {
        check_limit("LAGs", tables.lags.len(), BridgePortImage::MAX_LAGS)?;
        let mut lags = Self { images: Vec::new(), by_interface: BTreeMap::new() };
        for (number, lag) in (0_u16..).zip(&tables.lags) {
            let mut mtu = u16::MAX;
            for id in lag.interfaces() {
                let interface = tables.interfaces.get(id.index());
                let interface =
                    interface.ok_or_else(|| dangling(lag.name.to_string(), "interface", id))?;
                mtu = mtu.min(interface.mtu);
                lags.by_interface.insert(id, (number, registry.member(&lag.name, id)));
            }
            lags.images.push(LagImage {
                state: registry.lag(&lag.name),
                mtu,
                is_shared: lag.is_shared,
                has_several_members: lag.interfaces().count() > 1,
            });
        }
        Ok(lags)
    }

    /// Returns the interface number and MTU that a [`BridgePortImage`] stores. A LAG has MTU 0, like a tunnel, so the
    /// MTU check that every frame makes also detects it.
    pub(super) fn egress_of(&self, interface: InterfaceId, mtu: u16) -> (InterfaceId, u16) {
        let lag = self.by_interface.get(&interface);
        lag.map_or((interface, mtu), |(lag, _)| (BridgePortImage::lag(*lag), 0))
    }

    /// Returns the LAG that an interface belongs to.
    pub(super) fn of(&self, interface: InterfaceId) -> Option<&LagImage> {
        self.by_interface.get(&interface).and_then(|(lag, _)| self.images.get(usize::from(*lag)))
    }

    /// Numbers the LAG members among `interfaces` from 1, and builds their non-collecting variants.
    pub(super) fn number_members(
        &self,
        interfaces: &mut [InterfaceImage],
    ) -> Box<[LagMemberImage]> {
        let mut lag_members = Vec::with_capacity(self.by_interface.len());
        for (id, (_, state)) in &self.by_interface {
            let Some(open) = interfaces.get_mut(id.index()) else { continue };
            lag_members.push(LagMemberImage {
                state: Arc::clone(state),
                not_collecting: not_collecting(open),
            });
            // There are fewer than 0x8000 interfaces.
            open.lag_member = u16::try_from(lag_members.len()).unwrap_or(u16::MAX);
        }
        lag_members.into()
    }
}

/// Returns ingress tables that accept only LACP and LLDP.
fn not_collecting(open: &InterfaceImage) -> InterfaceImage {
    let word = ClassWord::drop(DropReason::LagInactive);
    let drop = ReservedAction::Drop(DropReason::LagInactive);
    let mut link_local = [drop; 16];
    link_local[0x2] = ReservedAction::Consume(PuntReason::SlowProtocol);
    link_local[0xe] = ReservedAction::Consume(PuntReason::Lldp);
    InterfaceImage {
        untagged: ClassEntry::without_domain(word),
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
        holds_frames: false,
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
