//! Turns the items of `entries.yaml` into the messages that a log stores.

use std::collections::BTreeMap;

use proto::cluster::change::put::Presence;
use proto::cluster::change::{Edit, Put, Remove, edit};
use proto::cluster::command::Action;
use proto::cluster::{self, token};
use proto::v1::Resource;
use serde_json::{Value, json};

/// The log index of each entry, by the label that its `as` key gave it.
#[derive(Default)]
pub(crate) struct Labels(pub(crate) BTreeMap<String, u64>);

impl Labels {
    fn index(&self, label: &Value) -> u64 {
        match text(label).as_str() {
            "nobody" => 999_999,
            label => self.0[label],
        }
    }
}

pub(crate) fn items() -> Vec<Value> {
    serde_saphyr::from_str(include_str!("entries.yaml")).unwrap()
}

pub(crate) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn number<T: TryFrom<u64, Error: std::fmt::Debug>>(value: &Value) -> T {
    value.as_u64().unwrap().try_into().unwrap()
}

/// The resources in a map from names to specs.
pub(crate) fn resources(specs: &Value) -> Vec<Resource> {
    let sorted: BTreeMap<_, _> = specs.as_object().into_iter().flatten().collect();
    let resource = |(name, spec): (&String, &Value)| {
        let (field, _) = name.split_once("s/").unwrap();
        serde_json::from_value(json!({"name": name, field: spec})).unwrap()
    };
    sorted.into_iter().map(resource).collect()
}

pub(crate) fn put(object: Resource, presence: Presence) -> Edit {
    Edit { edit: Some(edit::Edit::Put(Put { object: Some(object), presence: presence.into() })) }
}

pub(crate) fn remove(object: String) -> Remove {
    Remove { object, allow_missing: false }
}

fn member(id: u64, spec: &Value) -> cluster::Member {
    let name = text(&spec["name"]);
    cluster::Member {
        id,
        address: format!("{name}:7400"),
        name,
        role: number(&spec["role"]),
        key_sha256: vec![7; 32].into(),
        joined_ms: 5,
        incarnation: 6,
    }
}

fn token(spec: &Value, now_ms: u64) -> cluster::Token {
    let purpose = match spec.get("join") {
        Some(role) => token::Purpose::Join(number(role)),
        None => token::Purpose::Api(number(&spec["api"])),
    };
    cluster::Token {
        sha256: vec![number(&spec["secret"]); 32].into(),
        name: text(&spec["name"]),
        expire_ms: now_ms + number::<u64>(&spec["lasts"]),
        purpose: Some(purpose),
        scope: None,
        issue_ms: 0,
    }
}

fn assignment(spec: &Value, labels: &Labels) -> cluster::Term {
    let arbiters = spec["guards"].as_array().unwrap().iter();
    let arbiters: Vec<u64> = arbiters.map(|arbiter| labels.index(arbiter)).collect();
    let segment = cluster::term::Segment {
        gateway_bridge: "gw".to_owned(),
        lines: vec![cluster::term::Line { designated: 1, backup: 12 }],
        line_of_vid: (0..4096).map(|vid| if vid == 10 { 0 } else { 255 }).collect(),
    };
    let run = |member: &u64| cluster::term::Run { member: *member, incarnation: 3 };
    cluster::Term {
        epoch: number(&spec["epoch"]),
        runs: arbiters.iter().map(run).collect(),
        guards: arbiters,
        segments: vec![segment],
        passed_over: vec!["gw-z".to_owned()],
        ..Default::default()
    }
}

fn edits(verb: &str, argument: &Value) -> Option<Vec<Edit>> {
    let puts = |presence| resources(argument).into_iter().map(|it| put(it, presence)).collect();
    let names = argument.as_array().into_iter().flatten().map(text);
    let edit = |edit| Edit { edit: Some(edit) };
    Some(match verb {
        "put" => puts(Presence::Any),
        "create" => puts(Presence::Absent),
        "update" => puts(Presence::Present),
        "remove" => names.map(remove).map(edit::Edit::Remove).map(edit).collect(),
        "discard" => {
            let discard = |object| edit::Edit::Remove(Remove { object, allow_missing: true });
            names.map(discard).map(edit).collect()
        }
        "replace" => vec![edit(edit::Edit::Replace(site(argument)))],
        _ => return None,
    })
}

fn site(specs: &Value) -> cluster::Site {
    cluster::Site { objects: resources(specs), ..Default::default() }
}

/// Converts a script item to its action.
pub(crate) fn action(item: &Value, labels: &Labels, now_ms: u64) -> Action {
    const OPTIONS: [&str; 7] = ["as", "is", "wait", "request", "trial", "ifRevision", "ifEtag"];
    let mut keys = item.as_object().unwrap().iter();
    let (verb, argument) = keys.find(|(key, _)| !OPTIONS.contains(&key.as_str())).unwrap();
    let expected_revision = item.get("ifRevision").map(|label| labels.index(label));
    if let Some(edits) = edits(verb, argument) {
        let etags: BTreeMap<_, _> = item["ifEtag"].as_object().into_iter().flatten().collect();
        let guard = |(object, label): (&String, &Value)| cluster::Guard {
            object: object.clone(),
            changed: labels.index(label),
        };
        let (guards, trial_ms) = (etags.into_iter().map(guard).collect(), item["trial"].as_u64());
        return Action::Change(cluster::Change {
            edits,
            expected_revision,
            guards,
            trial_ms,
            macs: None,
        });
    }
    let index = || labels.index(argument.get("member").unwrap_or(argument));
    match verb.as_str() {
        "confirm" => Action::Confirm(cluster::Confirm { revision: index() }),
        "revert" => Action::Revert(cluster::Revert { revision: index(), expired: false }),
        "expire" => Action::Revert(cluster::Revert { revision: index(), expired: true }),
        "rollback" => Action::Rollback(cluster::Rollback { to: index(), expected_revision }),
        "restore" => Action::Restore(cluster::Restore { site: Some(site(argument)) }),
        "found" => Action::Found(cluster::Found {
            cluster_id: vec![1; 16].into(),
            member: Some(member(1, &json!({"name": argument, "role": 1}))),
        }),
        "admit" => Action::Admit(cluster::Admit {
            member: Some(member(0, argument)),
            token_sha256: vec![number(&argument["token"]); 32].into(),
            ..Default::default()
        }),
        "amend" => Action::Amend(cluster::Amend { member: Some(member(index(), argument)) }),
        "expel" => Action::Expel(cluster::Expel { id: index() }),
        "mint" => Action::Mint(cluster::Mint { token: Some(token(argument, now_ms)) }),
        "revoke" => Action::Revoke(cluster::Revoke { name: text(argument) }),
        "begin" => Action::Begin(cluster::Begin { id: index() }),
        "grant" => Action::Grant(cluster::Grant { term: Some(assignment(argument, labels)) }),
        "drain" => {
            Action::Drain(cluster::Drain { id: index(), forced: argument["forced"] == true })
        }
        "undrain" => Action::Undrain(cluster::Undrain { id: index() }),
        "drill" => Action::Drill(cluster::Drill {
            id: index(),
            gateway_bridge: text(&argument["gateway"]),
        }),
        other => panic!("no such verb: {other}"),
    }
}
