//! Property tests of the state machine's invariants under generated command sequences.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Change, Command, Edit, Etag, History, Members, Preconditions, Presence,
    Refusal, Replicated, RequestId, Requests, Tokens, WallTime,
};
use bridge_model::topology::{ObjectRef, Topology};
use bridge_model::types::Revision;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::drafts::{Pool, Step, edited, full_check, pool, step};
use super::{author, change, link, site_at, small};

/// A replicated state under test, with its expected past sites and the commands applied so far.
struct Model {
    state: Replicated,
    commands: Vec<(u64, Command)>,
    sites: BTreeMap<Revision, Topology>,
    /// Earlier states that readers still hold, each with its expected site.
    readers: Vec<(Replicated, Topology)>,
}

impl Model {
    fn new() -> Self {
        let sites = BTreeMap::from([(Revision(0), Topology::default())]);
        let state = Replicated::default();
        Self { state, commands: Vec::new(), sites, readers: Vec::new() }
    }

    fn back(&self, back: u8) -> Revision {
        let revision = self.sites.keys().rev().nth(back.into());
        revision.copied().unwrap_or(Revision(u64::MAX))
    }

    fn action(&self, step: &Step, pool: &Pool) -> Action {
        match step {
            Step::Change { edits, revision, etag, trial: confirm_timeout } => {
                let edits = edits.iter().map(|d| d.edit(&self.state.topology, pool)).collect();
                let shifted = |revision: Revision, by: i8| {
                    Revision(revision.0.saturating_add_signed(by.into()))
                };
                let etag = etag.as_ref().and_then(|(at, by)| {
                    let stamps: Vec<_> = self.state.stamps.iter().collect();
                    let (object, stamp) = (!stamps.is_empty()).then(|| *at.get(&stamps))?;
                    Some((object.clone(), Etag(shifted(stamp.changed, *by))))
                });
                let revision = revision.map(|by| shifted(self.state.revision, by));
                let preconditions = Preconditions { revision, etags: etag.into_iter().collect() };
                let confirm_timeout = confirm_timeout.then_some(Duration::from_secs(10));
                Action::Change(Change { edits, preconditions, confirm_timeout })
            }
            Step::Confirm(back) => Action::Confirm(self.back(*back)),
            Step::Revert(back, expired) => {
                Action::Revert { revision: self.back(*back), expired: *expired }
            }
            Step::Rollback(back, expected) => Action::Rollback {
                to: self.back(*back),
                expected: expected.map(|back| self.back(back)),
            },
            Step::Restore(at) => Action::Restore(Box::new(at.get(&pool.sites).clone())),
            Step::Again => self
                .commands
                .last()
                .map_or(Action::Confirm(Revision(0)), |(_, command)| command.action.clone()),
        }
    }

    /// Applies a step some seconds after the previous one, and checks the invariants.
    fn apply_step(
        &mut self,
        step: &Step,
        seconds: u8,
        pool: &Pool,
    ) -> Result<Answer, TestCaseError> {
        let index = self.commands.last().map_or(1, |(index, _)| index + 2);
        let action = self.action(step, pool);
        let id = RequestId { id: format!("r{index}"), digest: index };
        let at = WallTime(self.state.clock.0 + u64::from(seconds) * 1000);
        let mut command = Command { at, author: author(), request: Some(id), action };
        if matches!(step, Step::Again)
            && let Some((_, before)) = self.commands.last()
        {
            command = before.clone();
        }
        let before = self.state.clone();
        let site_before = Topology::clone(&before.topology);
        let answer = self.state.apply(index, &command);
        self.commands.push((index, command.clone()));
        self.check_answer(index, &before, &command, &answer)?;
        // A reader's earlier state is unchanged.
        prop_assert_eq!(&*before.topology, &site_before);
        self.readers.push((before, site_before));
        Ok(answer)
    }

    fn check_answer(
        &mut self,
        index: u64,
        before: &Replicated,
        command: &Command,
        answer: &Answer,
    ) -> Result<(), TestCaseError> {
        let state = &self.state;
        prop_assert_eq!(state.topology.check(), Ok(()));
        let is_new = state.revision == Revision(index);
        match answer {
            Answer::Refused(_) => {
                // A refusal changes only the clock, the request log and the log version.
                let (clock, requests) = (state.clock, state.requests.clone());
                let log_version = before.log_version.max(command.action.log_version());
                prop_assert_eq!(
                    state,
                    &Replicated { clock, requests, log_version, ..before.clone() }
                );
                let asked = command.request.as_ref().map(|request| &request.id);
                let kept = before
                    .requests
                    .iter()
                    .filter(|had| state.requests.find(&had.request.id, clock).is_some());
                let new = state
                    .requests
                    .iter()
                    .filter(|now| before.requests.iter().all(|had| had != *now));
                prop_assert!(kept.count() == before.requests.iter().count());
                prop_assert!(new.into_iter().all(|now| Some(&now.request.id) == asked));
            }
            Answer::Changed(changed) if is_new => {
                self.sites.insert(state.revision, Topology::clone(&state.topology));
                prop_assert_eq!(changed.record.revision, Revision(index));
                let mut redone = Topology::clone(&before.topology);
                for change in changed.record.objects.iter() {
                    prop_assert_ne!(&change.before, &change.after);
                    prop_assert_eq!(&redone.object(&change.object), &change.before);
                    match change.after.clone() {
                        Some(after) => redone.put(after),
                        None => redone.take(&change.object),
                    };
                }
                prop_assert_eq!(&redone, &*state.topology);
                prop_assert!(
                    changed.record.objects.iter().is_sorted_by_key(|change| change.object)
                );
                let differences = before.topology.diff(&state.topology);
                prop_assert_eq!(changed.record.differences(), differences);
            }
            _ => {
                prop_assert_eq!(&state.topology, &before.topology);
                prop_assert_eq!(state.revision, before.revision);
            }
        }
        if let (Action::Change(change), true) = (&command.action, before.pending_confirm.is_none())
            && change.preconditions == Preconditions::default()
        {
            self.check_change(before, change, answer)?;
        }
        Ok(())
    }

    /// Asserts that the answer matches the full check of the resulting site.
    fn check_change(
        &self,
        before: &Replicated,
        change: &Change,
        answer: &Answer,
    ) -> Result<(), TestCaseError> {
        let is_refused = matches!(answer, Answer::Refused(_));
        let was_refused = matches!(answer, Answer::Refused(Refusal::RequestRefused(_)));
        if self.state.requests == before.requests && (!is_refused || was_refused) {
            // The command is a retry of an answered request.
            return Ok(());
        }
        let expected = edited(&before.topology, &change.edits)
            .and_then(|site| full_check(&before.topology, &site).map(|()| site));
        let preview = before.preview(&Action::Change(change.clone()), &author());
        match expected {
            Err(refusal) => {
                prop_assert_eq!(answer, &Answer::Refused(refusal.clone()));
                prop_assert_eq!(preview, Err(refusal));
            }
            Ok(site) => {
                prop_assert_eq!(&*self.state.topology, &site);
                let unchanged = site == *before.topology;
                prop_assert_eq!(unchanged, matches!(answer, Answer::Unchanged(_)));
                let preview = preview.map(|(site, record)| (Topology::clone(&site), record));
                let (previewed, record) = preview.unwrap();
                prop_assert_eq!(previewed, site);
                prop_assert_eq!(record.objects.is_empty(), unchanged);
            }
        }
        Ok(())
    }

    /// Asserts that the history reproduces every past site.
    fn check_past(&self) -> Result<(), TestCaseError> {
        let state = &self.state;
        for (revision, site) in &self.sites {
            prop_assert_eq!(&site_at(state, *revision).unwrap(), site);
        }
        let revisions: Vec<_> = self.sites.keys().copied().filter(|r| r.0 > 0).collect();
        for from in 0..=state.revision.0 + 1 {
            let records = state.history.since(Revision(from)).unwrap();
            let expected = revisions.iter().copied().filter(|revision| revision.0 >= from);
            prop_assert!(records.iter().map(|record| record.revision).eq(expected));
        }
        // Each object's created and changed revisions match the history records.
        let mut stamps: BTreeMap<&ObjectRef, (Revision, Revision)> = BTreeMap::new();
        let records: Vec<_> = state.history.records().map(|it| (it, it.objects.to_vec())).collect();
        for (record, changes) in &records {
            for change in changes {
                match (&change.before, &change.after) {
                    (_, None) => drop(stamps.remove(&change.object)),
                    (None, _) => {
                        stamps.insert(&change.object, (record.revision, record.revision));
                    }
                    (Some(_), _) => {
                        stamps
                            .entry(&change.object)
                            .and_modify(|(_, last)| *last = record.revision);
                    }
                }
            }
        }
        let actual = state.stamps.iter().map(|(object, s)| (object, (s.created, s.changed)));
        prop_assert!(actual.eq(stamps));
        for (reader, site) in &self.readers {
            prop_assert_eq!(&*reader.topology, site);
        }
        Ok(())
    }
}

/// Rebuilds a state from its public accessors, as a snapshot restore does.
fn rebuilt(state: &Replicated) -> Replicated {
    let mut topology = Topology::default();
    for object in state.topology.all_objects() {
        topology.put(object);
    }
    let history = &state.history;
    Replicated {
        topology: Arc::new(topology),
        history: History::new(history.records().cloned(), history.oldest()),
        requests: Requests::new(state.requests.iter().cloned()),
        members: Members::new(state.members.iter().cloned(), state.members.expelled()),
        tokens: Tokens::new(state.tokens.iter().cloned()),
        ..state.clone()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn random_commands_keep_site_valid_and_history_accurate(
        pool in pool(),
        steps in vec((step(), 0..7_u8), 1..40),
        restored_at in any::<Index>(),
    ) {
        let mut model = Model::new();
        let restored_at = restored_at.index(steps.len());
        let mut other = Replicated::default();
        for (at, (step, seconds)) in steps.iter().enumerate() {
            let answer = model.apply_step(step, *seconds, &pool)?;
            // A second member that restores a snapshot midway stays identical.
            if at == restored_at {
                other = rebuilt(&other);
            }
            let (index, command) = model.commands.last().unwrap();
            prop_assert_eq!(other.apply(*index, command), answer);
            prop_assert_eq!(&other, &model.state);
        }
        model.check_past()?;
    }

    #[test]
    fn duplicate_commands_are_applied_once(
        pool in pool(),
        steps in vec((step(), 0..7_u8), 1..12),
    ) {
        let mut model = Model::new();
        for (step, seconds) in &steps {
            model.apply_step(step, *seconds, &pool)?;
        }
        let (mut once, mut twice) = (Replicated::default(), Replicated::default());
        for (index, command) in &model.commands {
            let answer = once.apply(index * 10, command);
            let first = twice.apply(index * 10, command);
            prop_assert_eq!(&first, &answer);
            let second = twice.apply(index * 10 + 1, command);
            if !matches!(first, Answer::Refused(_)) {
                prop_assert_eq!(second, first);
            }
            prop_assert_eq!(&twice, &once);
        }
    }
}

#[test]
fn command_generator_covers_every_answer_kind() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::{RngSeed, TestRunner};

    let config = ProptestConfig { rng_seed: RngSeed::Fixed(4), ..ProptestConfig::default() };
    let mut runner = TestRunner::new(config);
    let mut unseen = vec![
        "Changed Change",
        "Changed Expired",
        "Changed Restored",
        "Changed Reverted",
        "Changed Rollback",
        "Done ",
        "Refused EtagMismatch",
        "Refused Exists",
        "Refused Limits",
        "Refused Missing",
        "Refused NothingOnTrial",
        "Refused RequestRefused",
        "Refused RevisionMismatch",
        "Refused TrialNotOver",
        "Refused TrialPending",
        "Unchanged ",
    ];
    let steps = (pool(), vec((step(), 0..7_u8), 30..40));
    for _ in 0..200 {
        let (pool, steps) = steps.new_tree(&mut runner).unwrap().current();
        let mut model = Model::new();
        for (step, seconds) in steps {
            let answer = model.apply_step(&step, seconds, &pool).unwrap();
            let text = format!("{answer:?}");
            let cause = text.split("cause: ").nth(1).unwrap_or_default();
            let words = if let Answer::Refused(_) = answer { &text[8..] } else { cause };
            let word = words.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
            let outcome = text.split('(').next().unwrap_or_default();
            unseen.retain(|kind| *kind != format!("{outcome} {word}"));
        }
        if unseen.is_empty() {
            break;
        }
    }
    assert_eq!(unseen, [""; 0]);
}

#[test]
fn only_one_of_two_conflicting_vlan_links_is_accepted() {
    for presence in [Presence::Absent, Presence::Any] {
        let mut cluster = small();
        let ask = |to| change(vec![Edit::Put(link("gw", 10, to), presence)]);
        let preconditions =
            Preconditions { revision: Some(cluster.state.revision), ..Preconditions::default() };
        let guarded = |to| match ask(to) {
            Action::Change(change) if presence == Presence::Any => {
                Action::Change(Change { preconditions: preconditions.clone(), ..change })
            }
            action => action,
        };
        super::changed(&cluster.apply(guarded("db")));
        let refusal = cluster.refused(guarded("web"));
        let lost = matches!(refusal, Refusal::Exists(_) | Refusal::RevisionMismatch { .. });
        assert!(lost, "{refusal}");
        assert_eq!(cluster.state.topology.vlan_links.len(), 1);
    }
    // Each link is valid alone, but a bridge's second link needs `join`.
    let mut cluster = small();
    cluster.change(vec![super::put(link("gw", 10, "web"))]);
    let refusal = cluster.refused(change(vec![super::put(link("gw", 11, "web"))]));
    assert_matches!(refusal, Refusal::Limits(_), "{refusal}");
}
