//! Changes on trial, and ways back.

use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Cause, Change, Edit, Forgotten, Refusal, Trial, WallTime,
};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::Revision;

use super::{
    Cluster, bridge, change, changed, gateway, link, put, remove, revision, small, transparent,
};

const MINUTE: Duration = Duration::from_secs(60);

fn on_trial(edits: Vec<Edit>) -> Action {
    Action::Change(Change { edits, trial: Some(MINUTE), ..Change::default() })
}

fn revert(revision: Revision, expired: bool) -> Action {
    Action::Revert { revision, expired }
}

fn rollback(to: Revision) -> Action {
    Action::Rollback { to, expected: None }
}

/// A cluster with a change on trial, of the revision, until the time.
fn trying() -> (Cluster, Revision, WallTime) {
    let mut cluster = small();
    cluster.now = 5000;
    let answer = cluster.apply(on_trial(vec![put(transparent("web")), put(bridge("x"))]));
    let deadline = WallTime(65_000);
    assert_eq!(changed(&answer).deadline, Some(deadline));
    let revision = revision(&answer);
    assert_eq!(cluster.state.trial, Some(Trial { revision, deadline }));
    (cluster, revision, deadline)
}

#[test]
fn a_trial_ends_by_itself_when_its_time_is_over() {
    let (mut cluster, revision, deadline) = trying();
    let before = small().state.topology;
    cluster.now = deadline.0 - 1;
    let trial = Trial { revision, deadline };
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::TrialNotOver(trial));
    cluster.now += 1;
    let answer = cluster.apply(revert(revision, true));
    assert_eq!(changed(&answer).record.cause, Cause::Expired(revision));
    assert_eq!((&cluster.state.topology, cluster.state.trial), (&before, None));
    assert_eq!(cluster.state.revision, super::revision(&answer));
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::NothingOnTrial(revision));
    assert_eq!(cluster.refused(Action::Confirm(revision)), Refusal::NothingOnTrial(revision));
}

#[test]
fn a_trial_is_undone_on_request_before_its_time() {
    let (mut cluster, revision, _) = trying();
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
fn a_change_that_is_confirmed_stays_and_may_be_confirmed_again() {
    let (mut cluster, revision, deadline) = trying();
    let tried = cluster.state.topology.clone();
    let wrong = Revision(1);
    assert_eq!(cluster.refused(Action::Confirm(wrong)), Refusal::NothingOnTrial(wrong));
    assert_eq!(cluster.apply(Action::Confirm(revision)), Answer::Done);
    assert_eq!(cluster.state.trial, None);
    assert_eq!(cluster.apply(Action::Confirm(revision)), Answer::Done);
    cluster.now = deadline.0;
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::NothingOnTrial(revision));
    assert_eq!(cluster.state.topology, tried);
    // Changes that were never on trial have not been confirmed.
    let plain = cluster.change(vec![put(bridge("y"))]);
    assert_eq!(cluster.refused(Action::Confirm(plain)), Refusal::NothingOnTrial(plain));
    assert_eq!(cluster.apply(Action::Confirm(revision)), Answer::Done);
}

#[test]
fn nothing_else_changes_the_site_during_a_trial() {
    let (mut cluster, revision, deadline) = trying();
    let pending = || Refusal::TrialPending(Trial { revision, deadline });
    assert_eq!(cluster.refused(change(vec![put(bridge("y"))])), pending());
    assert_eq!(cluster.refused(on_trial(vec![put(bridge("y"))])), pending());
    assert_eq!(cluster.refused(Action::Restore(Box::default())), pending());
    assert_eq!(cluster.state.preview(&Change::default()).unwrap_err(), pending());
    // Its own request, repeated, still tells the deadline.
    let mut cluster = small();
    let edits = || on_trial(vec![put(bridge("x"))]);
    let answer = cluster.ask(Some(("r", 1)), edits());
    assert_eq!(cluster.ask(Some(("r", 1)), edits()), answer);
    cluster.apply(Action::Confirm(super::revision(&answer)));
    assert_eq!(changed(&cluster.ask(Some(("r", 1)), edits())).deadline, None);
}

#[test]
fn a_trial_that_changes_nothing_is_none() {
    let mut cluster = small();
    let nothing = on_trial(vec![put(bridge("web"))]);
    assert_eq!(cluster.apply(nothing), Answer::Unchanged(Revision(1)));
    assert_eq!(cluster.state.trial, None);
}

#[test]
fn going_back_during_a_trial_ends_it() {
    let (mut cluster, revision, _) = trying();
    assert_eq!(cluster.apply(rollback(revision)), Answer::Unchanged(revision));
    assert!(cluster.state.trial.is_some());
    let answer = cluster.apply(rollback(Revision(1)));
    assert_eq!(changed(&answer).record.cause, Cause::Rollback(Revision(1)));
    assert_eq!(cluster.state.trial, None);
    assert_eq!(cluster.refused(revert(revision, true)), Refusal::NothingOnTrial(revision));
    assert_eq!(cluster.refused(Action::Confirm(revision)), Refusal::NothingOnTrial(revision));
}

#[test]
fn going_back_makes_a_new_revision_with_the_old_site() {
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
    // What came and went meanwhile is not mentioned.
    let touched: Vec<_> = record.objects.iter().map(|change| change.object.to_string()).collect();
    assert_eq!(touched, ["bridges/web", "vlanLinks/gw/10", "vlanLinks/gw/11"]);
    let stamp = cluster.state.stamps[&ObjectRef::new(Kind::VlanLink, "gw/10")];
    assert_eq!((stamp.created, stamp.changed), (record.revision, record.revision));
    // And back again.
    cluster.apply(rollback(newest));
    assert_eq!(*cluster.state.topology, cluster.state.site_at(newest).unwrap());
    cluster.apply(rollback(Revision(0)));
    assert_eq!(*cluster.state.topology, Topology::default());
}

#[test]
fn there_is_no_way_to_a_revision_that_never_was() {
    let mut cluster = small();
    cluster.refused(change(vec![remove(Kind::Bridge, "x")]));
    cluster.change(vec![put(bridge("x"))]);
    for wrong in [2, 4, u64::MAX] {
        let refusal = cluster.refused(rollback(Revision(wrong)));
        let (revision, oldest) = (Revision(wrong), Revision(0));
        let newest = cluster.state.revision;
        let unknown = Refusal::RevisionUnknown { revision, oldest, newest };
        assert_eq!(
            (refusal, cluster.state.site_at(Revision(wrong))),
            (unknown.clone(), Err(unknown))
        );
    }
}

#[test]
fn a_saved_site_is_restored_within_the_limits() {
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
    assert!(matches!(refusal, Refusal::Limits(_)), "{refusal}");
}

#[test]
fn the_oldest_changes_are_forgotten() {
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
    assert_eq!(history.since(oldest), Err(Forgotten { oldest }));
    assert_eq!(history.since(Revision(0)), Err(Forgotten { oldest }));
    assert_eq!(history.since(Revision(2)).unwrap().len(), 10_000);
    assert_eq!(history.since(last).unwrap().len(), 1);
    assert_eq!(history.since(Revision(last.0 + 1)).unwrap().len(), 0);
    assert!(cluster.state.site_at(oldest).unwrap().bridges.contains_key("x"));
    let unknown = Refusal::RevisionUnknown { revision: Revision(0), oldest, newest: last };
    assert_eq!(cluster.refused(rollback(Revision(0))), unknown);
    // The request is still remembered, but not what it did.
    let again = cluster.ask(Some(("first", 1)), change(flip(0)));
    assert_eq!(again, Answer::Unchanged(Revision(1)));
}

#[test]
fn a_trial_keeps_its_remaining_time_when_the_clock_is_rewound() {
    let (mut cluster, revision, _) = trying();
    let history = cluster.state.history.clone();

    cluster.now = 1000;
    assert_eq!(cluster.apply(Action::RewindClock), Answer::Done);

    assert_eq!(cluster.state.clock, WallTime(1000));
    assert_eq!(cluster.state.trial, Some(Trial { revision, deadline: WallTime(61_000) }));
    assert_eq!(cluster.state.history, history);
}
