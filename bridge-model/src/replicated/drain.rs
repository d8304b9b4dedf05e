//! Drains and drills of cluster members.

use std::collections::BTreeMap;

use super::{NodeId, Refusal, Replicated, WallTime};
use crate::topology::VlanSet;
use crate::types::Name;

/// The record that a member is drained. A drained member forwards no VLAN until it is undrained, but stays in the
/// cluster and keeps its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drain {
    /// The time at which the drain began.
    pub since: WallTime,
    /// The author of the drain.
    pub by: String,
    /// Whether the member also gives up VLANs that no other host has a trunk for.
    pub forced: bool,
}

/// The latest deliberate failure of a member or of its trunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drill {
    pub member: NodeId,
    /// Limits the drill to the trunks of this gateway bridge. `None` fails the whole member.
    pub gateway: Option<Name>,
    /// The log index of the drill command. The drill runs once, in the member's process that is running when the
    /// command is applied.
    pub index: u64,
}

/// VLANs by gateway bridge.
pub type Vlans = BTreeMap<Name, VlanSet>;

impl Replicated {
    /// Drains a member. Repeating it changes nothing, except that it can turn on `forced`.
    pub(super) fn drain(&mut self, id: NodeId, forced: bool, by: &str) -> Result<(), Refusal> {
        self.members.get(id).ok_or(Refusal::NoSuchMember(id))?;
        let new = Drain { since: self.clock, by: by.to_owned(), forced };
        self.drained.entry(id).or_insert(new).forced |= forced;
        self.preparing_drain.take_if(|(member, _)| *member == id);
        Ok(())
    }

    pub(super) fn prepare_drain(&mut self, index: u64, id: NodeId) -> Result<(), Refusal> {
        self.members.get(id).ok_or(Refusal::NoSuchMember(id))?;
        self.preparing_drain = Some((id, index));
        Ok(())
    }

    /// Lets a drained member forward again.
    pub(super) fn undrain(&mut self, id: NodeId) -> Result<(), Refusal> {
        self.members.get(id).ok_or(Refusal::NoSuchMember(id))?;
        self.drained.remove(&id);
        Ok(())
    }

    /// Records a drill for a member.
    pub(super) fn drill(
        &mut self,
        index: u64,
        member: NodeId,
        gateway: Option<Name>,
    ) -> Result<(), Refusal> {
        self.members.get(member).ok_or(Refusal::NoSuchMember(member))?;
        self.drill = Some(Drill { member, gateway, index });
        Ok(())
    }
}
