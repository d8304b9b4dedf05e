//! Rejects entries too large for some member to receive, which would block all later entries.

use std::time::Duration;

use bridge_model::replicated::{Action, Command, LogVersion};
use prost::Message as _;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::shared::Shared;
use crate::transport::ENTRY_BYTES;

/// The largest message that release 0.1.0 accepts, minus room for the envelope.
const V1_ENTRY_BYTES: usize = 15 << 20;

/// The lowest assumed rate at which an entry is replicated, stored and applied.
const BYTES_PER_SECOND: usize = 1 << 20;

/// The encoded size of a command; 0 for those that are always small.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntrySize(usize);

impl EntrySize {
    pub(super) fn of(command: &Command) -> Self {
        Self(match command.action {
            Action::Change(_) | Action::Restore(_) => {
                proto::cluster::Command::from(command).encoded_len()
            }
            _ => 0,
        })
    }

    /// The time to add to the request timeout for an entry of this size.
    pub(super) const fn extra_time(self) -> Duration {
        Duration::from_secs((self.0 / BYTES_PER_SECOND) as u64)
    }
}

impl Shared {
    /// Checks that every member can receive an entry of this size.
    pub(super) async fn check_entry_size(
        &self,
        EntrySize(bytes): EntrySize,
    ) -> Result<(), Failure> {
        let too_large = |limit: usize, condition: &str| {
            let message = format!(
                "the change takes {bytes} bytes in the cluster's log, and the limit is {limit}{condition}: \
                 apply it in several parts, without --prune"
            );
            Failure::new(ErrorReason::LimitExceeded, message).with("limit", &limit)
        };
        if bytes > ENTRY_BYTES {
            return Err(too_large(ENTRY_BYTES, ""));
        }
        // The entry itself needs no newer version, so members can still be downgraded afterwards.
        if bytes > V1_ENTRY_BYTES && self.state().log_version < LogVersion::V2 {
            let condition = " while a member runs release 0.1.0 or does not answer";
            self.check_members_support(LogVersion::V2)
                .await
                .map_err(|_| too_large(V1_ENTRY_BYTES, condition))?;
        }
        Ok(())
    }
}
