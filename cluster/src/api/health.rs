//! Derives the health of this host and of other members, shared by all APIs that report it.

use std::collections::BTreeMap;
use std::fmt;

use axum::http::StatusCode;
use bridge_model::catalog::condition::Reason;
use bridge_model::replicated::Replicated;
use bridge_model::types::{Name, Revision};
use proto::v1::Condition;
use proto::v1::condition::Severity;
use proto::v1::status::Health;

use crate::host::{ReceivedReport, SILENCE};

/// The health of a host with these conditions. It has failed only if frames are lost.
pub fn health(conditions: &[Condition]) -> Health {
    let loses_frames = |one: &Condition| {
        one.severity() == Severity::Error
            && Reason::LOSSLESS.iter().all(|it| it.word() != one.reason)
    };
    match conditions.iter().map(Condition::severity).max() {
        None | Some(Severity::Unspecified | Severity::Info) => Health::Ok,
        _ if conditions.iter().any(loses_frames) => Health::Failed,
        Some(Severity::Warning | Severity::Error) => Health::Degraded,
    }
}

/// Returns the response to `GET /healthz`, which is 200 exactly when `sluice status` exits with 0.
pub(super) fn probe(conditions: &[Condition]) -> (StatusCode, String) {
    let word = match health(conditions) {
        Health::Ok => return (StatusCode::OK, "ok\n".to_owned()),
        Health::Degraded => "degraded",
        Health::Failed | Health::Unspecified => "failed",
    };
    let serious = conditions.iter().filter(|condition| condition.severity() > Severity::Info);
    let mut reasons: Vec<&str> = serious.map(|condition| condition.reason.as_str()).collect();
    reasons.dedup();
    (StatusCode::SERVICE_UNAVAILABLE, format!("{word}: {}\n", reasons.join(" ")))
}

/// A member that cannot run a revision in full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRefusal {
    pub member: Name,
    /// The revision that the member refuses.
    pub revision: Revision,
    /// The reason for the refusal.
    pub why: String,
}

impl MemberRefusal {
    /// Returns the refusals in the recent reports of other members. Reports of silent members are ignored as stale.
    pub fn of_others(state: &Replicated, reports: &BTreeMap<Name, ReceivedReport>) -> Vec<Self> {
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
        write!(f, "{member} cannot run revision {revision}: {why}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn healthz_fails_on_warnings_or_errors_and_lists_their_reasons() {
        let condition = |severity: Severity, reason: &str| Condition {
            severity: severity.into(),
            reason: reason.to_owned(),
            ..Condition::default()
        };
        let all = [
            condition(Severity::Error, "LINK_DOWN"),
            condition(Severity::Error, "LINK_DOWN"),
            condition(Severity::Error, "NO_LEADER"),
            condition(Severity::Warning, "PORT_WAITING"),
            condition(Severity::Info, "STANDBY"),
        ];
        for (from, code, body) in [
            (0, 503, "failed: LINK_DOWN NO_LEADER PORT_WAITING\n"),
            (2, 503, "degraded: NO_LEADER PORT_WAITING\n"),
            (3, 503, "degraded: PORT_WAITING\n"),
            (4, 200, "ok\n"),
            (5, 200, "ok\n"),
        ] {
            let (status, text) = probe(&all[from..]);
            assert_eq!((status.as_u16(), text.as_str()), (code, body));
        }
    }
}
