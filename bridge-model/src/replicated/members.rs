//! Cluster membership and the choice of voters.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use super::{Refusal, WallTime};
use crate::types::{Name, NodeId, SharedMap};

/// A cluster's identity: 16 random bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub [u8; 16]);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The role of a cluster member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberRole {
    /// A gateway host: may vote, and forwards frames.
    Gateway,
    /// May vote, and forwards nothing.
    Witness,
    /// Forwards frames, and never votes.
    Host,
}

impl MemberRole {
    /// Whether a member with this role may vote.
    pub const fn may_vote(self) -> bool {
        matches!(self, Self::Gateway | Self::Witness)
    }
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: NodeId,
    /// The member's name, which is that of its host in the site.
    pub name: Name,
    pub role: MemberRole,
    /// The cluster address, `host:port`. Empty if the member has none.
    pub address: String,
    /// SHA-256 of the member's public key. All zero before there are certificates.
    pub key: [u8; 32],
    /// The time at which the member joined.
    pub joined: WallTime,
    /// The log index at which the member last began announcing MACs, or 0 if it never has. It is the first half of the
    /// version number in the member's MAC announcements (redundancy rule 6).
    pub incarnation: u64,
}

/// The current cluster members, and the IDs of removed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The current members, keyed by ID.
    members: SharedMap<NodeId, Member>,
    by_name: SharedMap<Name, NodeId>,
    /// IDs of removed members.
    expelled: Arc<BTreeSet<NodeId>>,
}

impl Members {
    /// Builds the set from current members and the IDs of removed ones.
    pub fn new(
        members: impl IntoIterator<Item = Member>,
        expelled: impl IntoIterator<Item = NodeId>,
    ) -> Self {
        let members: SharedMap<_, _> =
            members.into_iter().map(|member| (member.id, member)).collect();
        let by_name =
            members.values().rev().map(|member| (member.name.clone(), member.id)).collect();
        Self { members, by_name, expelled: Arc::new(expelled.into_iter().collect()) }
    }

    /// All members, in ID order.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// The member with this ID.
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// The member with this name.
    pub fn by_name(&self, name: &Name) -> Option<&Member> {
        self.members.get(self.by_name.get(name)?)
    }

    /// IDs of removed members.
    pub fn expelled(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.expelled.iter().copied()
    }

    /// The members that should vote: all gateways and witnesses, reduced to an odd number. Two voters are worse than
    /// one, because they stop when either fails. The newest member other than `leader` is the one left out.
    pub fn voters(&self, leader: Option<NodeId>) -> BTreeSet<NodeId> {
        let mut voters: BTreeSet<NodeId> =
            self.members.values().filter(|member| member.role.may_vote()).map(|m| m.id).collect();
        if voters.len().is_multiple_of(2) {
            // IDs increase, so the highest joined last.
            let left_out = voters.iter().rev().copied().find(|id| Some(*id) != leader);
            left_out.map(|id| voters.remove(&id));
        }
        voters
    }

    /// Adds the founding member.
    pub(super) fn found(&mut self, member: Member) {
        self.by_name.insert(member.name.clone(), member.id);
        self.members.insert(member.id, member);
    }

    /// Adds a member.
    pub(super) fn admit(&mut self, member: Member) -> Result<(), Refusal> {
        self.check_name(&member)?;
        self.by_name.insert(member.name.clone(), member.id);
        self.members.insert(member.id, member);
        Ok(())
    }

    /// Gives a member another name, address or key.
    pub(super) fn amend(&mut self, new: &Member) -> Result<(), Refusal> {
        if !self.members.contains_key(&new.id) {
            return Err(Refusal::NoSuchMember(new.id));
        }
        self.check_name(new)?;
        let member = self.members.get_mut(&new.id).ok_or(Refusal::NoSuchMember(new.id))?;
        self.by_name.remove(&member.name);
        self.by_name.insert(new.name.clone(), new.id);
        member.name = new.name.clone();
        member.address.clone_from(&new.address);
        member.key = new.key;
        Ok(())
    }

    /// Removes a member, unless it is the last one that may vote.
    pub(super) fn expel(&mut self, id: NodeId) -> Result<(), Refusal> {
        let member = self.get(id).ok_or(Refusal::NoSuchMember(id))?;
        if member.role.may_vote()
            && !self.iter().any(|other| other.id != id && other.role.may_vote())
        {
            return Err(Refusal::LastVoter(member.name.clone()));
        }
        if let Some(gone) = self.members.remove(&id) {
            self.by_name.remove(&gone.name);
        }
        Arc::make_mut(&mut self.expelled).insert(id);
        Ok(())
    }

    /// Records the log index at which a member begins announcing MACs.
    pub(super) fn begin(&mut self, id: NodeId, index: u64) -> Result<(), Refusal> {
        let member = self.members.get_mut(&id).ok_or(Refusal::NoSuchMember(id))?;
        member.incarnation = index;
        Ok(())
    }

    /// Checks that no other member has this member's name.
    fn check_name(&self, member: &Member) -> Result<(), Refusal> {
        match self.by_name(&member.name) {
            Some(other) if other.id != member.id => Err(Refusal::MemberExists(member.name.clone())),
            _ => Ok(()),
        }
    }
}
