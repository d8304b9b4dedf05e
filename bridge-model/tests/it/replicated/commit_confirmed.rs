//! Tests of commit-confirmed changes, rollback and restore.

use std::assert_matches;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Cause, Change, Edit, HistoryTruncated, PendingConfirm, Refusal, WallTime,
};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::Revision;

use super::{
    Cluster, bridge, change, changed, gateway, link, put, remove, revision, site_at, small,
    transparent,
};

const MINUTE: Duration = Duration::from_secs(60);

fn commit_confirmed(edits: Vec<Edit>) -> Action {
    Action::Change(Change { edits, confirm_timeout: Some(MINUTE), ..Change::default() })
}

fn revert(revision: Revision, expired: bool) -> Action {
    Action::Revert { revision, expired }
}

fn rollback(to: Revision) -> Action {
    Action::Rollback { to, expected: None }
}

/// A cluster with a pending commit-confirmed change, with its revision and deadline.
fn with_pending_change() -> (Cluster, Revision, WallTime) {
    let mut cluster = small();
    cluster.now = 5000;
    let answer = cluster.apply(commit_confirmed(vec![put(transparent("web")), put(bridge("x"))]));
    let deadline = WallTime(65_000);
    assert_eq!(changed(&answer).deadline, Some(deadline));
    let revision = revision(&answer);
    assert_eq!(cluster.state.pending_confirm, Some(PendingConfirm { revision, deadline }));
    (cluster, revision, deadline)
}

#[test]
fn unconfirmed_change_is_rolled_back_after_timeout() {
    let (mut cluster, revision, deadline) = with_pending_change();
    let before = small().state.topology;
    cluster.now = deadline.0 - 1;
    let pending = PendingConfirm { revision, deadline };
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::TrialNotOver(pending));
    cluster.now += 1;
    let answer = cluster.apply(revert(revision, true));
    assert_eq!(changed(&answer).record.cause, Cause::Expired(revision));
    assert_eq!((&cluster.state.topology, cluster.state.pending_confirm), (&before, None));
    assert_eq!(cluster.state.revision, super::revision(&answer));
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::NothingOnTrial(revision));
    assert_eq!(cluster.refused(Action::Confirm(revision)), Refusal::NothingOnTrial(revision));
}

#[test]
fn pending_change_can_be_reverted_before_timeout() {
    let (mut cluster, revision, _) = with_pending_change();
    let other = Revision(revision.0 + 1);
    assert_eq!(cluster.refused(revert(other, false)), Refusal::NothingOnTrial(other));
    let request = Some(("undo", 1));
    let answer = cluster.ask(request, revert(revision, false));
    assert_eq!(changed(&answer).record.cause, Cause::Reverted(revision));
    assert_eq!(cluster.state.topology, small().state.topology);
    assert_eq!(cluster.ask(request, revert(revision, false)), answer);
    assert_eq!(cluster.refused(revert(revision, false)), Refusal::NothingOnTrial(revision));
}

#[test]
fn confirm_keeps_change_and_is_idempotent() {
    let (mut cluster, revision, deadline) = with_pending_change();
    let tried = cluster.state.topology.clone();
    let wrong = Revision(1);
    assert_eq!(cluster.refused(Action::Confirm(wrong)), Refusal::NothingOnTrial(wrong));
    assert_eq!(cluster.apply(Action::Confirm(revision)), Answer::Done);
    assert_eq!(cluster.state.pending_confirm, None);
    assert_eq!(cluster.apply(Action::Confirm(revision)), Answer::Done);
    cluster.now = deadline.0;
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::NothingOnTrial(revision));
    assert_eq!(cluster.state.topology, tried);
    // An ordinary change cannot be confirmed.
    let plain = cluster.change(vec![put(bridge("y"))]);
    assert_eq!(cluster.refused(Action::Confirm(plain)), Refusal::NothingOnTrial(plain));
    assert_eq!(cluster.apply(Action::Confirm(revision)), Answer::Done);
}

#[test]
fn other_changes_are_refused_while_confirmation_is_pending() {
    let (mut cluster, revision, deadline) = with_pending_change();
    let pending = || Refusal::TrialPending(PendingConfirm { revision, deadline });
    assert_eq!(cluster.refused(change(vec![put(bridge("y"))])), pending());
    assert_eq!(cluster.refused(commit_confirmed(vec![put(bridge("y"))])), pending());
    assert_eq!(cluster.refused(Action::Restore(Box::default())), pending());
    assert_eq!(
        cluster.state.preview(&change(Vec::new()), &super::author()).unwrap_err(),
        pending()
    );
    // A retry of the pending request still returns the deadline.
    let mut cluster = small();
    let edits = || commit_confirmed(vec![put(bridge("x"))]);
    let answer = cluster.ask(Some(("r", 1)), edits());
    assert_eq!(cluster.ask(Some(("r", 1)), edits()), answer);
    cluster.apply(Action::Confirm(super::revision(&answer)));
    assert_eq!(changed(&cluster.ask(Some(("r", 1)), edits())).deadline, None);
}

#[test]
fn no_op_commit_confirmed_change_needs_no_confirmation() {
    let mut cluster = small();
    let nothing = commit_confirmed(vec![put(bridge("web"))]);
    assert_eq!(cluster.apply(nothing), Answer::Unchanged(Revision(1)));
    assert_eq!(cluster.state.pending_confirm, None);
}

#[test]
fn rollback_ends_pending_confirmation() {
    let (mut cluster, revision, _) = with_pending_change();
    assert_eq!(cluster.apply(rollback(revision)), Answer::Unchanged(revision));
    assert!(cluster.state.pending_confirm.is_some());
    let answer = cluster.apply(rollback(Revision(1)));
    assert_eq!(changed(&answer).record.cause, Cause::Rollback(Revision(1)));
    assert_eq!(cluster.state.pending_confirm, None);
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::NothingOnTrial(revision));
    assert_eq!(cluster.refused(Action::Confirm(revision)), Refusal::NothingOnTrial(revision));
}

#[test]
fn rollback_creates_new_revision_with_old_site() {
    let mut cluster = small();
    let linked = cluster.change(vec![put(link("gw", 10, "web"))]);
    let old = cluster.state.topology.clone();
    cluster.change(vec![remove(Kind::VlanLink, "gw/10"), put(transparent("web"))]);
    cluster.change(vec![put(link("gw", 11, "db")), put(bridge("x"))]);
    let newest = cluster.change(vec![remove(Kind::Bridge, "x")]);
    let expected = Some(Revision(newest.0 - 1));
    let refusal = cluster.refused(Action::Rollback { to: linked, expected });
    let actual = newest;
    assert_eq!(refusal, Refusal::RevisionMismatch { expected: Revision(newest.0 - 1), actual });
    let answer = cluster.apply(Action::Rollback { to: linked, expected: Some(newest) });
    let record = &changed(&answer).record;
    assert!(record.revision > newest && cluster.state.topology == old);
    // The record omits objects that were added and removed in between.
    let touched: Vec<_> = record.objects.iter().map(|change| change.object.to_string()).collect();
    assert_eq!(touched, ["bridges/web", "vlanLinks/gw/10", "vlanLinks/gw/11"]);
    let stamp = cluster.state.stamps[&ObjectRef::new(Kind::VlanLink, "gw/10")];
    assert_eq!((stamp.created, stamp.changed), (record.revision, record.revision));
    // A rollback can itself be rolled back.
    cluster.apply(rollback(newest));
    assert_eq!(*cluster.state.topology, site_at(&cluster.state, newest).unwrap());
    cluster.apply(rollback(Revision(0)));
    assert_eq!(*cluster.state.topology, Topology::default());
}

#[test]
fn rollback_to_unknown_revision_is_refused() {
    let mut cluster = small();
    cluster.refused(change(vec![remove(Kind::Bridge, "x")]));
    cluster.change(vec![put(bridge("x"))]);
    for wrong in [2, 4, u64::MAX] {
        let refusal = cluster.refused(rollback(Revision(wrong)));
        let (revision, oldest) = (Revision(wrong), Revision(0));
        let newest = cluster.state.revision;
        let unknown = if wrong == 2 {
            Refusal::RevisionSkipped { revision, earlier: Revision(1), oldest, newest }
        } else {
            Refusal::RevisionUnknown { revision, oldest, newest }
        };
        assert_eq!(
            (refusal, site_at(&cluster.state, Revision(wrong))),
            (unknown.clone(), Err(unknown))
        );
    }
}

#[test]
fn restore_replaces_site_and_is_validated() {
    let mut cluster = small();
    let mut saved = Topology::default();
    saved.put(gateway("other"));
    saved.put(bridge("web"));
    saved.put(link("other", 1, "web"));
    let answer = cluster.apply(Action::Restore(Box::new(saved.clone())));
    assert_eq!(changed(&answer).record.cause, Cause::Restored);
    assert_eq!(*cluster.state.topology, saved);
    let objects: Vec<_> =
        saved.all_objects().iter().map(bridge_model::replicated::Object::reference).collect();
    assert!(cluster.state.stamps.keys().eq(&objects));
    let again = cluster.apply(Action::Restore(Box::new(saved.clone())));
    assert_eq!(again, Answer::Unchanged(revision(&answer)));
    saved.put(link("other", 2, "nowhere"));
    let refusal = cluster.refused(Action::Restore(Box::new(saved)));
    assert_matches!(refusal, Refusal::Limits(_), "{refusal}");
}

#[test]
fn history_keeps_only_newest_10000_records() {
    let mut cluster = Cluster::default();
    let flip = |round: u64| {
        vec![put(if round.is_multiple_of(2) { bridge("x") } else { transparent("x") })]
    };
    let first = cluster.ask(Some(("first", 1)), change(flip(0)));
    for round in 1..10_000 {
        cluster.change(flip(round));
    }
    assert_eq!(cluster.state.history.oldest(), Revision(0));
    assert_eq!(cluster.state.history.since(Revision(0)).unwrap().len(), 10_000);
    assert_eq!(cluster.ask(Some(("first", 1)), change(flip(0))), first);
    let last = cluster.change(flip(10_000));
    let history = &cluster.state.history;
    let oldest = Revision(1);
    assert_eq!((history.oldest(), history.records().len()), (oldest, 10_000));
    assert_eq!(history.since(oldest), Err(HistoryTruncated { oldest }));
    assert_eq!(history.since(Revision(0)), Err(HistoryTruncated { oldest }));
    assert_eq!(history.since(Revision(2)).unwrap().len(), 10_000);
    assert_eq!(history.since(last).unwrap().len(), 1);
    assert_eq!(history.since(Revision(last.0 + 1)).unwrap().len(), 0);
    assert!(site_at(&cluster.state, oldest).unwrap().bridges.contains_key("x"));
    let unknown = Refusal::RevisionUnknown { revision: Revision(0), oldest, newest: last };
    assert_eq!(cluster.refused(rollback(Revision(0))), unknown);
    // The request is still remembered, but its history record is gone.
    let again = cluster.ask(Some(("first", 1)), change(flip(0)));
    assert_eq!(again, Answer::Unchanged(Revision(1)));
}

#[test]
fn confirm_timeout_keeps_remaining_time_on_clock_rewind() {
    let (mut cluster, revision, _) = with_pending_change();
    let history = cluster.state.history.clone();

    cluster.now = 1000;
    assert_eq!(cluster.apply(Action::RewindClock), Answer::Done);

    assert_eq!(cluster.state.clock, WallTime(1000));
    assert_eq!(
        cluster.state.pending_confirm,
        Some(PendingConfirm { revision, deadline: WallTime(61_000) })
    );
    assert_eq!(cluster.state.history, history);
}
