//! Publishes the replicated state to the tasks of a member, and holds back states that are older or incomplete.

use std::sync::Arc;

use bridge_model::replicated::{ClusterId, Replicated};
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use cluster_raft::store::Identity;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::sync::watch;

use super::{Shared, others};

impl Shared {
    pub(crate) fn state(&self) -> Arc<Replicated> {
        self.state.borrow().clone()
    }

    /// The published state, unless it is the placeholder of the start or belongs to a cluster that this host has left.
    pub(crate) fn known_state(&self) -> Result<Arc<Replicated>, Failure> {
        let (state, me) = (self.state(), self.identity());
        if me.is_some_and(|me| me.cluster == state.cluster) {
            return Ok(state);
        }
        let cause = self.node().err().unwrap_or_else(|| {
            let why = "it is starting, or has joined a cluster that has not reached it yet. Try \
                       again, or ask another member";
            Failure::new(ErrorReason::NoLeader, why)
        });
        let message = format!("{} does not know the site: {}", self.options.name, cause.message);
        Err(Failure { message, ..cause })
    }

    /// The site that this host runs: the published one, or else that of its site file.
    pub(crate) fn running_site(&self) -> Arc<Topology> {
        let state = self.state();
        let is_published = state.cluster != ClusterId::default();
        Arc::clone(if is_published { &state.topology } else { &self.options.first_site })
    }

    /// The site with which this host founds a cluster.
    pub(crate) fn first_site(&self) -> Arc<Topology> {
        Arc::clone(self.current.lock().first_site.as_ref().unwrap_or(&self.options.first_site))
    }

    /// Makes the running site the first of a new cluster. A store can be lost long after the site file was read.
    pub(crate) fn found_with_running_site(&self) {
        let site = self.running_site();
        self.current.lock().first_site = Some(site);
    }

    pub(crate) fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.state.subscribe()
    }

    /// Publishes a state of this host's node, unless it is older than the published one or still lacks the initial
    /// site.
    pub(crate) fn publish(&self, state: &Arc<Replicated>, me: Identity) {
        let awaits_first_site = self.awaits_first_site(state, me);
        let is_shown = self.state.send_if_modified(|shown| {
            if awaits_first_site || !replaces(state, shown, me) {
                return false;
            }
            *shown = state.clone();
            true
        });
        // Update gossip only from a state that was published: an older state may lack members whose MACs are already
        // known.
        if !is_shown {
            return;
        }
        self.with_gossip(|gossip, macs| gossip.follow(self.now(), state, macs));
    }

    /// Whether this host founded the cluster and has not imported its site yet. Publishing the empty site in the
    /// meantime would stop forwarding.
    pub(crate) fn awaits_first_site(&self, state: &Replicated, me: Identity) -> bool {
        *self.first_site() != Topology::default()
            && state.revision == Revision(0)
            && others(state, me.node).next().is_none()
            && state.members.expelled().next().is_none()
            && !self.current.lock().first_site_refused
    }

    pub(crate) fn refuse_first_site(&self) {
        self.current.lock().first_site_refused = true;
    }
}

/// Whether `state` should replace the published state. A node that replays its log or has just joined lags at first,
/// and those older states are not published.
pub(super) fn replaces(state: &Replicated, shown: &Replicated, me: Identity) -> bool {
    let knows_me =
        state.members.get(me.node).is_some() || state.members.expelled().any(|id| id == me.node);
    if state.cluster != me.cluster || state.cluster == ClusterId::default() || !knows_me {
        return false;
    }
    let age = |state: &Replicated| (state.rewound, state.clock, state.revision);
    shown.cluster != state.cluster || age(state) >= age(shown)
}
