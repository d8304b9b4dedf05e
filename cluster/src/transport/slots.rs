//! Limits the number of connections. Non-members are admitted only to join, which takes one short call, so they get a
//! few separate slots for a limited time.

use std::sync::Arc;
use std::time::Duration;

use cluster_security::accept::{Kind, Origin, Refusals, SecureStream};
use tokio::sync::Semaphore;

/// Maximum number of connections from members, equal to the number that a member keeps to others.
const MEMBERS: usize = 8192;

/// Maximum number of connections from non-members.
const NON_MEMBERS: usize = 16;

/// Maximum lifetime of a non-member's connection, longer than an admission takes.
const NON_MEMBER_TIMEOUT: Duration = Duration::from_secs(30);

/// The connection slots of a listener.
#[derive(Debug)]
pub(super) struct Slots {
    members: Arc<Semaphore>,
    non_members: Arc<Semaphore>,
}

impl Default for Slots {
    fn default() -> Self {
        Self {
            members: Arc::new(Semaphore::new(MEMBERS)),
            non_members: Arc::new(Semaphore::new(NON_MEMBERS)),
        }
    }
}

impl Slots {
    /// Assigns the connection a slot. If none is free, records the refusal and returns `None`.
    pub(super) fn take(
        &self,
        mut stream: SecureStream,
        refusals: &Refusals,
    ) -> Option<SecureStream> {
        let is_member = matches!(stream.origin(), Origin::Member(..));
        let (slots, why) = if is_member {
            (&self.members, "there are too many connections from members")
        } else {
            (&self.non_members, "there are too many connections from hosts that are not members")
        };
        let Ok(slot) = Arc::clone(slots).try_acquire_owned() else {
            refusals.note_for(Kind::Peers, stream.origin(), why);
            return None;
        };
        stream.hold(slot);
        if !is_member {
            stream.end_after(NON_MEMBER_TIMEOUT);
        }
        Some(stream)
    }
}
