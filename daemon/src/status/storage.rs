//! The conditions of the members' disks and stores.

use cluster::host::FaultKind;

use super::HOST;
use crate::state::ClusterView;
use crate::state::conditions::{Condition, Reason};

/// Whether this host's own storage keeps it from following a leader.
pub(super) fn hides_leader(view: &ClusterView) -> bool {
    view.store_error.is_some()
        || view.storage.as_ref().is_some_and(|fault| fault.kind != FaultKind::Low)
}

pub(super) fn conditions(view: &ClusterView, list: &mut Vec<Condition>) {
    let own = view.storage.iter().filter_map(|fault| {
        let reason = match fault.kind {
            FaultKind::Low => Reason::DiskLow,
            FaultKind::Failing => Reason::DiskFailing,
            FaultKind::Diverged => Reason::LogDiverged,
            // `ClusterView::store_error` already reports an unavailable store.
            FaultKind::Unavailable => return None,
        };
        Some(Condition::new(reason, HOST, fault.message.clone()))
    });
    let others = view.member_storage.iter().map(|(member, fault)| {
        let reason = match fault.kind {
            FaultKind::Low => Reason::DiskLow,
            FaultKind::Failing => Reason::DiskFailing,
            FaultKind::Unavailable | FaultKind::Diverged => Reason::MemberStoreUnavailable,
        };
        Condition::new(reason, format!("members/{member}"), fault.message.clone())
    });
    list.extend(own.chain(others));
}
