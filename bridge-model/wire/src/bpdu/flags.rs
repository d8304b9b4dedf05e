//! The role and state of a BPDU's port in the common tree, and in each MST instance.

use std::collections::BTreeMap;

use crate::bytes::{array, u16_at};

const TOPOLOGY_CHANGE: u8 = 0x01;
/// The port role; both bits are set for a designated port.
const DESIGNATED: u8 = 0x0c;
const LEARNING: u8 = 0x10;
const FORWARDING: u8 = 0x20;
const FLAGS_OFFSET: usize = 4;
const REGION_OFFSET: usize = 38;
const RECORDS_OFFSET: usize = 102;
const RECORD_LEN: usize = 16;

/// The flags of the sending port in one tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortFlags(u8);

impl PortFlags {
    /// Whether the sender takes its port for the designated one of the link.
    pub const fn is_designated(self) -> bool {
        self.0 & DESIGNATED == DESIGNATED
    }

    /// Whether the port says that it learns, as it also does while it forwards.
    pub const fn is_learning(self) -> bool {
        self.0 & LEARNING != 0
    }

    /// Whether the port says that it does not forward.
    pub const fn is_closed(self) -> bool {
        self.0 & FORWARDING == 0
    }

    pub(super) const fn has_topology_change(self) -> bool {
        self.0 & TOPOLOGY_CHANGE != 0
    }
}

/// The number of an MST instance. It has a meaning only within its region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MstId(u16);

/// The MST instances of a BPDU.
#[derive(Clone, Debug, PartialEq, Eq)]
struct MstInstances {
    /// The MST configuration identifier. Bridges are in one region if theirs are equal (IEEE 802.1Q, 13.8).
    region: [u8; 51],
    flags: BTreeMap<MstId, PortFlags>,
}

impl MstInstances {
    fn parse(message: &[u8]) -> Option<Self> {
        // The ID is the system ID extension of the instance's regional root.
        let record = |at: usize| {
            Some((MstId(u16_at(message, at + 1)? & 0x0fff), PortFlags(*message.get(at)?)))
        };
        let flags: BTreeMap<_, _> = record_offsets(message).filter_map(record).collect();
        let region = array(message, REGION_OFFSET)?;
        (!flags.is_empty()).then_some(Self { region, flags })
    }
}

/// The flags of the sending port in every tree that a BPDU speaks of. Each question names the trees that it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeFlags {
    common: PortFlags,
    instances: Option<Box<MstInstances>>,
}

impl TreeFlags {
    /// A configuration BPDU of 802.1D comes from a designated port, and does not tell its state.
    pub(super) const fn classic(flags: u8) -> Self {
        Self::rapid(flags & TOPOLOGY_CHANGE | DESIGNATED | FORWARDING)
    }

    pub(super) const fn rapid(flags: u8) -> Self {
        Self { common: PortFlags(flags), instances: None }
    }

    pub(super) fn multiple(flags: u8, message: &[u8]) -> Self {
        Self { common: PortFlags(flags), instances: MstInstances::parse(message).map(Box::new) }
    }

    /// The flags in the tree of the BPDU's priority vector: the only one, or under MSTP the CIST.
    pub const fn common(&self) -> PortFlags {
        self.common
    }

    /// Whether the BPDU speaks of any MST instance.
    pub const fn has_instances(&self) -> bool {
        self.instances.is_some()
    }

    /// Whether `test` holds in the common tree or in some MST instance.
    pub fn in_any(&self, test: impl Fn(PortFlags) -> bool) -> bool {
        self.in_any_beside(self, |flags, _| test(flags))
    }

    /// Like [`Self::in_any`]. `test` also gets the flags of `other` in the same tree, if it speaks of that.
    pub fn in_any_beside(
        &self,
        other: &Self,
        test: impl Fn(PortFlags, Option<PortFlags>) -> bool,
    ) -> bool {
        test(self.common, Some(other.common))
            || self.instances.as_ref().is_some_and(|own| {
                let theirs = other.instances.as_ref().filter(|it| it.region == own.region);
                let beside = |id| theirs.and_then(|it| it.flags.get(id)).copied();
                own.flags.iter().any(|(id, flags)| test(*flags, beside(id)))
            })
    }

    /// Whether this port and `other` both claim the designated role in one tree.
    pub fn is_rival_of(&self, other: &Self) -> bool {
        self.in_any_beside(other, |own, theirs| {
            own.is_designated() && theirs.is_some_and(PortFlags::is_designated)
        })
    }
}

/// The offsets of the whole records of an MST message.
fn record_offsets(message: &[u8]) -> impl Iterator<Item = usize> + use<> {
    // The version 3 length counts from the MST configuration identifier.
    let end = (REGION_OFFSET + u16_at(message, 36).map_or(0, usize::from)).min(message.len());
    (RECORDS_OFFSET..).step_by(RECORD_LEN).take_while(move |at| at + RECORD_LEN <= end)
}

/// Sets the topology change flag of each tree in a rapid message.
pub(super) fn set_topology_change(message: &mut [u8], has_records: bool) {
    let records = record_offsets(if has_records { message } else { &[] });
    for offset in std::iter::once(FLAGS_OFFSET).chain(records) {
        if let Some(flags) = message.get_mut(offset) {
            *flags |= TOPOLOGY_CHANGE;
        }
    }
}
