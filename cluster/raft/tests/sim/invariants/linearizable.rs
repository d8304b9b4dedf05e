//! Linearizability: each write and read appears to take effect at one instant between its request
//! and its response.
//!
//! Revisions give the order of the writes, so the check is exact and needs no search. Each
//! operation gets the earliest position that it can have, and none may precede an operation that
//! completed before it began.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::replicated::{Object, Record};

use crate::history::{History, Links, Op, Request, Response};

/// The reference model: the VLAN links after each revision.
struct Model {
    after: BTreeMap<u64, Links>,
}

/// The model's response to a change.
#[derive(PartialEq, Eq)]
enum Verdict {
    Changes(Links),
    Unchanged,
    Refused,
}

fn evaluate(links: &Links, what: &Request) -> Verdict {
    // A bridge may have only one VLAN link to a given gateway bridge.
    let is_free =
        |vid: u16, bridge: &String| links.iter().all(|(other, to)| *other == vid || to != bridge);
    let mut after = links.clone();
    match what {
        Request::Create { vid, bridge } if !links.contains_key(vid) && is_free(*vid, bridge) => {
            after.insert(*vid, bridge.clone());
        }
        Request::Move { vid, bridge } if links.contains_key(vid) && is_free(*vid, bridge) => {
            after.insert(*vid, bridge.clone());
        }
        Request::Delete { vid } if links.contains_key(vid) => {
            after.remove(vid);
        }
        Request::Read => return Verdict::Unchanged,
        _ => return Verdict::Refused,
    }
    if after == *links { Verdict::Unchanged } else { Verdict::Changes(after) }
}

/// Applies a history record to the links.
fn replay(links: &mut Links, record: &Record) -> Result<(), String> {
    for change in record.objects.iter() {
        let bridge = |object: &Option<Object>| match object {
            Some(Object::VlanLink(link)) => Some((link.key.vid.get(), link.bridge.to_string())),
            _ => None,
        };
        let (before, after) = (bridge(&change.before), bridge(&change.after));
        let Some((vid, _)) = before.clone().or(after.clone()) else { continue };
        if links.get(&vid) != before.as_ref().map(|(_, bridge)| bridge) {
            let revision = record.revision;
            return Err(format!(
                "revision {revision} found {before:?}, it was {:?}",
                links.get(&vid)
            ));
        }
        match after {
            Some((vid, bridge)) => links.insert(vid, bridge),
            None => links.remove(&vid),
        };
    }
    Ok(())
}

impl Model {
    /// The links as of `revision`.
    fn at(&self, revision: u64) -> &Links {
        self.after.range(..=revision).next_back().map(|(_, links)| links).unwrap()
    }

    /// The earliest revision from `first` on at which a change is refused.
    fn first_refusal(&self, what: &Request, first: u64) -> Option<u64> {
        if evaluate(self.at(first), what) == Verdict::Refused {
            return Some(first);
        }
        let mut later = self.after.range(first..);
        later.find(|(_, links)| evaluate(links, what) == Verdict::Refused).map(|(at, _)| *at)
    }
}

/// Checks that the history is linearizable, given the cluster's final records.
pub(crate) fn check(history: &History, records: &[Arc<Record>]) -> Result<(), String> {
    let ops: BTreeMap<&str, &Op> = history.ops.iter().map(|op| (op.name.as_str(), op)).collect();
    let mut model = Model { after: BTreeMap::from([(0, Links::new())]) };
    let mut made: BTreeMap<&str, u64> = BTreeMap::new();
    let mut links = Links::new();
    for record in records {
        let before = links.clone();
        replay(&mut links, record)?;
        if let Some(op) = ops.get(record.author.origin.as_str()) {
            let revision = record.revision.0;
            if let Some(first) = made.insert(&op.name, revision) {
                return Err(format!("{} is made twice, at {first} and {revision}", op.name));
            }
            if evaluate(&before, &op.what) != Verdict::Changes(links.clone()) {
                return Err(format!("{}: {:?} made {links:?} of {before:?}", op.name, op.what));
            }
        }
        model.after.insert(record.revision.0, links.clone());
    }
    let mut order: Vec<&Op> = history.ops.iter().collect();
    order.sort_by_key(|op| op.asked);
    // For each completed operation: the time of its response, and its earliest position.
    let mut answered: Vec<(u64, u64)> = Vec::new();
    for op in order {
        let before =
            answered.iter().filter(|(when, _)| *when < op.asked).map(|(_, position)| *position);
        let first = before.max().unwrap_or(0);
        if let Some(position) = find_position(&model, &made, op, first)?
            && let Some((when, response)) = &op.response
            // An operation with an unknown outcome may take effect later, so it does not constrain the order of later
            // operations.
            && *response != Response::Unknown
        {
            answered.push((*when, position));
        }
    }
    Ok(())
}

/// The revision at which an operation takes effect, which must not be before `first`. Returns an error if no revision
/// is consistent with its response.
fn find_position(
    model: &Model,
    made: &BTreeMap<&str, u64>,
    op: &Op,
    first: u64,
) -> Result<Option<u64>, String> {
    let is_made = made.get(op.name.as_str()).copied();
    let wrong = |why: String| Err(format!("{} ({:?}): {why}", op.name, op.what));
    match (&op.response, is_made) {
        (Some((_, Response::Done(revision))), made) if made != Some(*revision) => {
            wrong(format!("acknowledged at revision {revision}, but applied at {made:?}"))
        }
        (Some((_, response @ (Response::Refused(_) | Response::NotDone(_)))), Some(made)) => {
            wrong(format!("answered {response:?}, but applied at {made}"))
        }
        (_, Some(made)) if made <= first => {
            wrong(format!("it is at {made}, {first} was acknowledged before it was asked"))
        }
        (_, Some(made)) => Ok(Some(made)),
        (Some((_, Response::Read(revision, links))), None) => {
            let known = model.at(*revision);
            if known != links {
                return wrong(format!("it read {links:?} at {revision}, not {known:?}"));
            }
            if *revision < first {
                return wrong(format!("it read {revision}, {first} was acknowledged before"));
            }
            Ok(Some(*revision))
        }
        (Some((_, Response::Unchanged(revision))), None) => {
            if evaluate(model.at(*revision), &op.what) != Verdict::Unchanged || *revision < first {
                return wrong(format!("answered as unchanged at {revision}, after {first}"));
            }
            Ok(Some(*revision))
        }
        (Some((_, Response::Refused(why))), None) => match model.first_refusal(&op.what, first) {
            Some(at) => Ok(Some(at)),
            None => wrong(format!("it was refused ({why}), nothing after {first} does that")),
        },
        (Some((_, Response::NotDone(_) | Response::Unknown | Response::Done(_))) | None, None) => {
            Ok(None)
        }
    }
}
