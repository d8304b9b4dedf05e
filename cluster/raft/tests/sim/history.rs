//! The history of client requests and their responses.

use std::collections::BTreeMap;

use bridge_model::replicated::Replicated;

/// The gateway bridge's VLAN links, from VID to bridge.
pub(crate) type Links = BTreeMap<u16, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Creates a link that must not exist.
    Create { vid: u16, bridge: String },
    /// Points an existing link at another bridge.
    Move { vid: u16, bridge: String },
    /// Deletes an existing link.
    Delete { vid: u16 },
    /// Reads all links.
    Read,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// The change was applied and produced this revision.
    Done(u64),
    /// The site was already as requested at this revision.
    Unchanged(u64),
    /// The state machine refused the change.
    Refused(String),
    /// The request certainly had no effect, for example because there was no leader.
    NotDone(String),
    /// The change may or may not have been applied.
    Unknown,
    /// The links, as of a revision.
    Read(u64, Links),
}

/// One request. Times are logical: positions in the order of all requests and responses.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    /// The request's name, which is recorded as the origin in the site's history.
    pub(crate) name: String,
    pub(crate) what: Request,
    pub(crate) asked: u64,
    /// The time and content of the response; `None` if there was none.
    pub(crate) response: Option<(u64, Response)>,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) ops: Vec<Op>,
    now: u64,
}

impl History {
    /// Records a request and returns its index.
    pub(crate) fn record_request(&mut self, name: String, what: Request) -> usize {
        self.now += 1;
        self.ops.push(Op { name, what, asked: self.now, response: None });
        self.ops.len() - 1
    }

    /// Records the response to a request.
    pub(crate) fn record_response(&mut self, op: usize, response: Response) {
        self.now += 1;
        self.ops[op].response = Some((self.now, response));
    }

    /// The newest revision that was acknowledged to a client.
    pub(crate) fn newest(&self) -> u64 {
        let revision = |op: &Op| match op.response {
            Some((_, Response::Done(revision))) => Some(revision),
            _ => None,
        };
        self.ops.iter().filter_map(revision).max().unwrap_or(0)
    }

    /// Number of acknowledged changes.
    pub(crate) fn acknowledged(&self) -> u64 {
        let done = |op: &&Op| matches!(op.response, Some((_, Response::Done(_))));
        self.ops.iter().filter(done).count() as u64
    }
}

pub(crate) fn links_of(state: &Replicated) -> Links {
    let links = state.topology.vlan_links.values();
    links.map(|link| (link.key.vid.get(), link.bridge.to_string())).collect()
}
