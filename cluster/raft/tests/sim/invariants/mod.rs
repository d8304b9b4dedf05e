//! The invariants, one per file.

pub(crate) mod election_safety;
pub(crate) mod linearizable;
pub(crate) mod log_matching;
pub(crate) mod macs_converge;
pub(crate) mod nothing_lost;
pub(crate) mod unique_link;
pub(crate) mod watch_without_gap;

use proto::cluster::{PeerRequest, PeerResponse};

use self::election_safety::Elections;
use self::log_matching::Logs;
use self::unique_link::Sites;
use self::watch_without_gap::Watches;

pub(crate) const ELECTION_SAFETY: &str = "election safety";
pub(crate) const LOG_MATCHING: &str = "log matching";
pub(crate) const LINEARIZABLE: &str = "linearizable";
pub(crate) const NOTHING_LOST: &str = "no acknowledged write lost";
pub(crate) const UNIQUE_LINK: &str = "unique VLAN link";
pub(crate) const MACS_CONVERGE: &str = "MAC tables converge";
pub(crate) const WATCH: &str = "watch without gap";
pub(crate) const LIVENESS: &str = "liveness";
pub(crate) const PANIC: &str = "no panic";

/// Violations, as the invariant's name and a description.
pub(crate) type Verdicts = Vec<(&'static str, String)>;

/// The state that the invariant checks keep during a run.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) elections: Elections,
    pub(crate) logs: Logs,
    pub(crate) sites: Sites,
    pub(crate) watches: Watches,
}

impl Observed {
    /// Checks a request that a member sends. `acknowledged` is the newest acknowledged revision.
    pub(crate) fn check_request(
        &mut self,
        from: u64,
        request: &PeerRequest,
        acknowledged: u64,
    ) -> Verdicts {
        let verdict = self.elections.check_request(from, request, acknowledged);
        verdict.err().map(|why| (ELECTION_SAFETY, why)).into_iter().collect()
    }

    /// Checks a response that a member sends.
    pub(crate) fn check_response(
        &mut self,
        member: u64,
        request: &PeerRequest,
        answer: &PeerResponse,
    ) -> Verdicts {
        let verdict = self.elections.check_response(member, request, answer);
        verdict.err().map(|why| (ELECTION_SAFETY, why)).into_iter().collect()
    }

    /// Records that a member's process has ended.
    pub(crate) fn record_exit(&mut self, member: u64) {
        self.sites.record_exit(member);
    }
}
