//! The health of a host and of other members, for every place that reports it.

use std::collections::BTreeMap;
use std::fmt;

use bridge_model::replicated::Replicated;
use bridge_model::types::{Name, Revision};
use proto::v1::Condition;
use proto::v1::condition::Severity;
use proto::v1::status::Health;

use crate::host::{Heard, SILENCE};

/// The health of a host with these conditions.
pub fn health(conditions: &[Condition]) -> Health {
    match conditions.iter().map(Condition::severity).max() {
        None | Some(Severity::Unspecified | Severity::Info) => Health::Ok,
        Some(Severity::Warning) => Health::Degraded,
        Some(Severity::Error) => Health::Failed,
    }
}

/// A member that cannot run a revision, and so stays at an older one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRefusal {
    /// The member.
    pub member: Name,
    /// The revision that it refuses.
    pub revision: Revision,
    /// Its reason.
    pub why: String,
}

impl MemberRefusal {
    /// The refusals in the current reports of other members. The last report of a silent member says
    /// nothing about the present.
    pub fn of_others(state: &Replicated, reports: &BTreeMap<Name, Heard>) -> Vec<Self> {
        let refusals = state.members.iter().filter_map(|member| {
            let heard = reports.get(&member.name).filter(|heard| heard.age < SILENCE)?;
            let (revision, why) = heard.report.refused.clone()?;
            Some(Self { member: member.name.clone(), revision, why })
        });
        refusals.collect()
    }
}

impl fmt::Display for MemberRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, revision, why } = self;
        write!(f, "{member} cannot run revision {revision} and stays at an older one: {why}")
    }
}
