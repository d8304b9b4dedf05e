//! Members with several cluster addresses.
//!
//! A member's first address is in the member list, where every release reads it. Additional addresses need log version
//! 3, so a separate command sets them. That command can wait for an upgrade without delaying a join or a restart.

use super::{Member, NodeId, Refusal, Replicated};

/// Maximum number of cluster addresses per member.
pub const MAX_ADDRESSES: usize = 4;

impl Replicated {
    /// A member's additional cluster addresses, without the first one.
    pub fn further_addresses_of(&self, member: NodeId) -> &[String] {
        self.further_addresses.get(&member).map_or(&[], Vec::as_slice)
    }

    /// All cluster addresses of a member. Empty if it has none.
    pub fn addresses_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a String> {
        let first = Some(&member.address).filter(|address| !address.is_empty());
        first.into_iter().chain(self.further_addresses_of(member.id))
    }

    pub(super) fn advertise(&mut self, member: NodeId, further: &[String]) -> Result<(), Refusal> {
        self.members.get(member).ok_or(Refusal::NoSuchMember(member))?;
        if further.is_empty() {
            self.further_addresses.remove(&member);
        } else {
            let further = further.iter().take(MAX_ADDRESSES - 1).cloned().collect();
            self.further_addresses.insert(member, further);
        }
        Ok(())
    }
}
