//! Start-up tasks of a member whose Raft node is running: publish the state, import the site file into a new cluster,
//! register the current name and address, and begin announcing MACs.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Author, Change, Edit, Member, NodeId, Replicated};
use cluster_raft::node::{Node, Proposed};
use cluster_raft::store::Identity;
use proto::failure::Failure;
use tokio::sync::watch;

use crate::host::state::Shared;

/// Initial and maximum backoff after a failed proposal.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));

/// Interval between two attempts to register this member's additional cluster addresses.
const ADVERTISE_PAUSE: Duration = Duration::from_secs(5);

/// Publishes each state of the Raft node, for as long as it runs.
pub(crate) async fn publish_states(shared: Arc<Shared>, node: Node, me: Identity) {
    let mut states = node.subscribe_applied();
    drop(node);
    loop {
        let applied = states.borrow_and_update().clone();
        shared.advance(applied, me);
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Proposes the start-up commands of this node, retrying until they are committed.
pub(crate) async fn register(shared: Arc<Shared>, node: Node, me: Identity) {
    let mut states = node.follow();
    let Some(state) = wait_for_me(&mut states, me.node).await else { return };
    if shared.awaits_first_site(&state, me) {
        let site = Box::new(Arc::unwrap_or_clone(shared.first_site()));
        // The file may be a copy of a site whose store was lost, with the objects of every owner.
        let force = site.has_owners();
        let change = Change { edits: vec![Edit::Replace(site)], ..Change::default() };
        let author = Author { force, ..Author::new(Author::SITE_FILE, own_name(&shared)) };
        if let Err(failure) = propose_with_retry(&node, Action::Change(change), author).await {
            tracing::error!(error = %failure, "the site file was not imported into the cluster");
            shared.refuse_first_site();
            shared.publish(&states.borrow().clone(), me);
        }
    }
    let state = states.borrow_and_update().clone();
    if let Some(member) = amended(&shared, &state, me.node)
        && let Err(failure) =
            propose_with_retry(&node, Action::Amend(member), author(&shared)).await
    {
        tracing::error!(error = %failure, "the cluster did not accept this host's name and address");
    }
    if shared.begun(me).is_some() {
        return;
    }
    match propose_with_retry(&node, Action::Begin(me.node), author(&shared)).await {
        Ok(proposed) => shared.set_begun(me, proposed.index),
        Err(failure) => {
            tracing::error!(error = %failure, "this host cannot announce the MACs that it learns");
        }
    }
}

/// Keeps this member's additional cluster addresses up to date in the replicated state. The command is refused while
/// any member runs an older release.
pub(crate) async fn advertise(shared: Arc<Shared>, node: Node, me: Identity) {
    let further: Vec<_> = shared.addresses().into_iter().skip(1).collect();
    let differs = |state: &Arc<Replicated>| {
        state.members.get(me.node).is_some_and(|member| !member.address.is_empty())
            && state.further_addresses_of(me.node) != further
    };
    let (mut states, mut has_warned) = (node.follow(), false);
    while states.wait_for(differs).await.is_ok() {
        let action = Action::Advertise { member: me.node, further: further.clone() };
        if let Err(error) = propose_with_retry(&node, action, author(&shared)).await
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(%error, "members use only the first cluster address of this host for now; retrying");
        }
        tokio::time::sleep(ADVERTISE_PAUSE).await;
    }
}

async fn wait_for_me(
    states: &mut watch::Receiver<Arc<Replicated>>,
    me: NodeId,
) -> Option<Arc<Replicated>> {
    let state = states.wait_for(|state| state.members.get(me).is_some()).await;
    state.ok().map(|state| state.clone())
}

/// Returns this member's corrected entry, if the one in the member list differs.
pub(crate) fn amended(shared: &Shared, state: &Replicated, me: NodeId) -> Option<Member> {
    let member = state.members.get(me)?;
    let trust = shared.trust();
    let amended = Member {
        name: shared.options.name.clone(),
        // Without keys no member can connect to this one, so it has no address.
        address: trust.as_ref().and_then(|_| shared.address()).unwrap_or_default(),
        key: trust.map_or(member.key, |trust| trust.key()),
        ..member.clone()
    };
    (amended != *member).then_some(amended)
}

/// Proposes `action`, retrying after transient failures.
pub(crate) async fn propose_with_retry(
    node: &Node,
    action: Action,
    author: Author,
) -> Result<Proposed, Failure> {
    let mut pause = BACKOFF.0;
    loop {
        let failure = match node.propose(action.clone(), author.clone(), None).await {
            Ok(proposed) => return Ok(proposed),
            Err(failure) => failure,
        };
        if !is_transient(&failure) {
            return Err(failure);
        }
        tracing::debug!(error = %failure, "will be proposed again");
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(BACKOFF.1);
    }
}

/// Whether the failure is transient, so that a retry may succeed.
fn is_transient(failure: &Failure) -> bool {
    use proto::v1::ErrorReason as Reason;
    matches!(
        failure.reason,
        Reason::NoLeader
            | Reason::StoreUnavailable
            | Reason::StorageFull
            | Reason::OutcomeUnknown
            | Reason::MemberUnreachable
            | Reason::Overloaded
            | Reason::Stopping
            | Reason::TrialPending
    )
}

/// Returns the author for commands that this host proposes on its own.
pub(crate) fn author(shared: &Shared) -> Author {
    let name = own_name(shared);
    Author::new(format!("member:{name}"), name)
}

fn own_name(shared: &Shared) -> String {
    shared.options.name.to_string()
}
