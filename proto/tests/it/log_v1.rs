//! Tests that entries of log version 1 are encoded, applied and hashed exactly as in release 0.1.0.
//!
//! A member replays its log at every start, and during an upgrade two releases apply the same
//! entries. The hashes here come from running this test against 0.1.0's crates. **Never update
//! them**: a difference means that members would diverge. See docs/adr/0036-log-versions.md.
#![allow(clippy::needless_update, reason = "compiles against every release, and messages grow")]

mod rules;
mod script;

use std::collections::BTreeSet;

use bridge_model::replicated::{Answer, Refusal, Replicated, RequestId};
use proto::cluster::change::put::Presence;
use proto::cluster::change::{Edit, edit};
use proto::cluster::{self, command::Action};
use proto::replicated::{self, decode_command, decode_state, encode_command, encode_state};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use self::script::{Labels, put, remove, resources, text};

/// A state, and a digest of the entries and answers that led to it.
#[derive(Default)]
struct Replay {
    state: Replicated,
    index: u64,
    now_ms: u64,
    digest: Sha256,
}

impl Replay {
    /// Applies an action as a member would when reading it from its log. Returns the name of the answer.
    fn apply(&mut self, action: Action, request: Option<cluster::Request>) -> String {
        let author = cluster::Author {
            name: "alice".to_owned(),
            origin: "gw-a".to_owned(),
            ..Default::default()
        };
        let (at_ms, author, action) = (self.now_ms, Some(author), Some(action));
        let message = cluster::Command { version: 1, at_ms, author, request, action };
        let stored = encode_command(&replicated::command("command", &message).unwrap());
        self.index += 1;
        let answer = outcome(&self.state.apply(self.index, &decode_command(&stored).unwrap()));
        self.digest.update(stored);
        self.digest.update(&answer);
        answer
    }

    fn change(&mut self, edits: Vec<Edit>) -> String {
        self.apply(Action::Change(cluster::Change { edits, ..Default::default() }), None)
    }

    /// Adds the state to the digest, in the form that snapshots store and `cluster hash` compares.
    fn checkpoint(&mut self) -> String {
        self.digest.update(encode_state(&self.state));
        self.digest
            .clone()
            .finalize()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<Vec<_>>()
            .concat()
    }

    /// Applies `entries.yaml`, and checks each answer.
    fn of_script() -> Self {
        let (mut replay, mut labels) = (Self::default(), Labels::default());
        for item in script::items() {
            let step_ms = 1000 + item["wait"].as_i64().unwrap_or(0);
            replay.now_ms = replay.now_ms.saturating_add_signed(step_ms);
            let request = item.get("request").map(|request| cluster::Request {
                id: text(&request[0]),
                digest: request[1].as_u64().unwrap(),
            });
            let answer = replay.apply(script::action(&item, &labels, replay.now_ms), request);
            assert_eq!(answer, text(&item["is"]), "{item}");
            labels.0.insert(text(&item["as"]), replay.index);
            replay.checkpoint();
        }
        replay
    }
}

fn outcome(answer: &Answer) -> String {
    let variant = |debug: String| debug.split(['(', ' ']).next().unwrap().to_owned();
    match answer {
        Answer::Changed(_) => "Changed".to_owned(),
        Answer::Refused(Refusal::Limits(errors)) => {
            errors.iter().map(rules::name).collect::<Vec<_>>().join(" ")
        }
        Answer::Refused(Refusal::Missing(_)) => "NotFound".to_owned(),
        Answer::Refused(refusal) => variant(format!("{refusal:?}")),
        answer => variant(format!("{answer:?}")),
    }
}

#[test]
fn v1_log_fixture_violates_every_site_validation_rule_at_least_once() {
    let answers: Vec<String> = script::items().iter().map(|item| text(&item["is"])).collect();
    let broken: BTreeSet<&str> = answers.iter().flat_map(|answer| answer.split(' ')).collect();
    let untested: Vec<_> = rules::ALL.iter().filter(|rule| !broken.contains(*rule)).collect();
    assert!(untested.is_empty(), "{untested:?}");
}

#[test]
fn v1_log_fixture_replays_to_the_same_state_as_in_release_0_1_0() {
    let mut replay = Replay::of_script();
    assert_eq!(decode_state(&encode_state(&replay.state)).as_ref(), Ok(&replay.state));
    assert_eq!(
        replay.checkpoint(),
        "04e1db12ccc8030d89375a14367807d2c8aed7bcbeef04cfc1cc5f81171ca79f"
    );
}

/// Replays random combinations of the objects in `entries.yaml`, whose own entries break only one rule at a time. This
/// also covers the fast paths that validate small changes.
#[test]
fn random_changes_replay_to_the_state_of_release_0_1_0() {
    let items = script::items();
    let objects = |item: &Value| [resources(&item["put"]), resources(&item["replace"])].concat();
    let pool: Vec<_> = items.iter().flat_map(objects).collect();
    // Use an inline generator, because a library's sequence may change.
    let mut seed = 1_u64;
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(seed >> 33).unwrap() % bound
    };
    let (mut replay, mut accepted) = (Replay::of_script(), 0);
    for _ in 0..1500 {
        let edits = (0..=below(2)).map(|_| {
            let object = pool[below(pool.len())].clone();
            if below(4) == 0 {
                Edit { edit: Some(edit::Edit::Remove(remove(object.name))) }
            } else {
                put(object, Presence::Any)
            }
        });
        accepted += usize::from(replay.change(edits.collect()) == "Changed");
    }
    assert!((100..1400).contains(&accepted), "{accepted}");
    assert_eq!(
        replay.checkpoint(),
        "9db29e4e81fd206455a6e5dc6ba233ad0b65a7aba0cb13528cfcd4cbce237c54"
    );
}

/// Applies a site that is too large for any host. The state machine must accept it, because capacity is checked before
/// a change is proposed.
#[test]
fn applying_a_log_entry_does_not_enforce_object_count_limits() {
    let mut site = json!({"hosts/a": {}, "hosts/b": {}, "bridges/one": {"vni": 1}});
    for n in 1..=300 {
        let (gateway, interface) = (format!("g{n}"), format!("e{n}"));
        let members = ["a", "b"].map(|host| json!({"host": host, "interface": interface}));
        site[format!("lags/l{n}")] = json!({"members": members});
        site[format!("gatewayBridges/{gateway}")] = json!({"mode": "MODE_MLAG"});
        site[format!("trunks/t{n}")] =
            json!({"gatewayBridge": gateway, "lag": format!("l{n}"), "allowedNone": true});
        site[format!("vlanLinks/{gateway}/1")] =
            json!({"gatewayBridge": gateway, "vid": 1, "bridge": "one"});
        site[format!("bridges/b{n}")] = json!({"transparent": true});
        site[format!("accessPorts/p{n}")] =
            json!({"bridge": format!("b{n}"), "host": "a", "interface": format!("p{n}")});
    }
    let mut replay = Replay::default();
    let edits = resources(&site).into_iter().map(|object| put(object, Presence::Any));
    assert_eq!(replay.change(edits.collect()), "Changed");
    assert_eq!(
        replay.checkpoint(),
        "983e14b7ac5a4b672c54b61bfcddce59a611ebd4662f2f0fbddefe71c127140f"
    );
}

#[test]
fn history_and_request_ids_are_evicted_as_in_release_0_1_0() {
    let mut replay = Replay::default();
    let bridges = [1, 2].map(|vni| resources(&json!({"bridges/b": {"vni": vni}})).remove(0));
    for bridge in bridges.iter().cycle().take(10_002) {
        replay.change(vec![put(bridge.clone(), Presence::Any)]);
    }
    let action = Some(Action::Change(cluster::Change::default()));
    let idle = cluster::Command { version: 1, action, ..Default::default() };
    let mut idle = replicated::command("command", &idle).unwrap();
    for digest in 0..100_002 {
        idle.request = Some(RequestId { id: digest.to_string(), digest });
        replay.state.apply(replay.index + 1 + digest, &idle);
    }
    assert_eq!(replay.state.history.records().len(), 10_000);
    assert_eq!(replay.state.requests.iter().count(), 100_000);
    assert_eq!(
        replay.checkpoint(),
        "be7fe47c4a2dac1529e53b940415424c1223134728e17763c6ba2813b378359b"
    );
}
