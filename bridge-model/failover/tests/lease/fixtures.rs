//! Assignments and names that the tests share.

use bridge_model::assignment::{Arbiters, Assignment, DfPair, DfTable, Generation, Incarnation};
use bridge_model::replicated::NodeId;
use bridge_model::types::{Name, VlanId};

const MEMBERS: [u64; 3] = [1, 2, 3];

pub(crate) fn segment() -> Name {
    "gw".parse().unwrap()
}

pub(crate) fn vid(raw: u16) -> VlanId {
    VlanId::new(raw).unwrap()
}

pub(crate) fn line(designated: u64, backup: u64) -> DfPair {
    DfPair { designated: NodeId(designated), backup: Some(NodeId(backup)) }
}

/// Returns an assignment in which member 1 is DF of VID 10 and member 2 of VID 20, each the other's backup. All three
/// members are arbiters.
pub(crate) fn first_assignment(generation: u64) -> Assignment {
    let table = DfTable::new([(vid(10), line(1, 2)), (vid(20), line(2, 1))]).unwrap();
    Assignment {
        generation: Generation(generation),
        arbiters: Arbiters::new(MEMBERS.map(NodeId)).unwrap(),
        members: MEMBERS.map(|member| (NodeId(member), Incarnation(1))).into(),
        segments: [(segment(), table)].into(),
        ..Assignment::default()
    }
}
