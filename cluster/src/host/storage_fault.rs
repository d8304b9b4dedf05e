//! Faults of a member's disk or store, as reported to the other members.

use std::collections::BTreeMap;

use bridge_model::replicated::Replicated;
use bridge_model::types::Name;
use proto::cluster::{self, storage_fault::Kind};

use super::{ReceivedReport, SILENCE};

/// The kinds of [`StorageFault`], the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// Little space is left.
    Low,
    /// Writes hang or fail.
    Failing,
    /// The store is closed.
    Unavailable,
    /// The log contradicts the leader's.
    Diverged,
}

/// The worst problem with a member's disk or store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageFault {
    pub kind: FaultKind,
    /// A human-readable description.
    pub message: String,
}

impl StorageFault {
    /// The faults in the current reports of gateways and witnesses, on whose disks every member depends.
    pub fn of_voters(
        state: &Replicated,
        reports: &BTreeMap<Name, ReceivedReport>,
    ) -> Vec<(Name, Self)> {
        let voters = state.members.iter().filter(|member| member.role.may_vote());
        let faults = voters.filter_map(|member| {
            let heard = reports.get(&member.name).filter(|heard| heard.age < SILENCE)?;
            Some((member.name.clone(), heard.report.storage.clone()?))
        });
        faults.collect()
    }
}

impl From<StorageFault> for cluster::StorageFault {
    fn from(fault: StorageFault) -> Self {
        let kind = match fault.kind {
            FaultKind::Low => Kind::Low,
            FaultKind::Failing => Kind::Failing,
            FaultKind::Unavailable => Kind::Unavailable,
            FaultKind::Diverged => Kind::Diverged,
        };
        Self { kind: kind.into(), message: fault.message }
    }
}

impl From<cluster::StorageFault> for StorageFault {
    fn from(fault: cluster::StorageFault) -> Self {
        let kind = match fault.kind() {
            Kind::Low => FaultKind::Low,
            Kind::Failing => FaultKind::Failing,
            Kind::Unavailable | Kind::Unspecified => FaultKind::Unavailable,
            Kind::Diverged => FaultKind::Diverged,
        };
        Self { kind, message: fault.message }
    }
}
