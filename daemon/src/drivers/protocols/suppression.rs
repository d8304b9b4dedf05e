//! Connects the cache of ARP and ND suppression to the workers' table and to the API.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::suppression::Handling;
use bridge_model::types::{Fid, SharedMap};
use cluster::inbox::Inbox;
use fwd::{LiveState, ProtocolFrame};
use protocols::suppression::{Action, Cache};

use super::Facts;
use super::transmitter::Transmitter;
use crate::state::suppression::{Addresses, Request};

/// Maximum refreshes, and replies to them, for one request. The fabric thread sends four requests a second, so the
/// replies stay within the workers' limit for copies of ARP and ND.
const REFRESH_BATCH: usize = 128;

pub(super) struct Suppression {
    cache: Cache,
    /// The domains that answer no request.
    snooping: SharedMap<Fid, ()>,
    replies: Vec<(Fid, Vec<u8>)>,
    live: Arc<LiveState>,
    requests: Arc<Inbox<Request>>,
}

impl Suppression {
    pub(super) fn new(live: Arc<LiveState>, requests: Arc<Inbox<Request>>) -> Self {
        Self {
            cache: Cache::default(),
            snooping: SharedMap::new(),
            replies: Vec::new(),
            live,
            requests,
        }
    }

    /// Loads the static IP-to-MAC bindings of a new site. Entries of domains whose MACs were flushed must be confirmed
    /// again, but stay: after a takeover, EVPN advertises them.
    pub(super) fn configure(&mut self, now: Duration, facts: &mut Facts) {
        let mut withdrawn = std::mem::take(&mut facts.withdrawn);
        withdrawn.extend(self.snooping.diff(&facts.snooping).into_iter().map(|(fid, ..)| *fid));
        self.snooping = facts.snooping.clone();
        let mut actions = Vec::new();
        if !withdrawn.is_empty() {
            actions = self.cache.doubt(now, |key| withdrawn.contains(&key.fid));
        }
        actions.extend(self.cache.seed(now, std::mem::take(&mut facts.seeds)));
        self.act(actions);
    }

    /// Processes a worker's copy of an ARP or ND frame. Returns the request to forward to the address's owner, if any.
    pub(super) fn frame(
        &mut self,
        now: Duration,
        handling: Handling,
        frame: &ProtocolFrame,
    ) -> Option<Vec<u8>> {
        let fid = frame.bridge_port.fid;
        if handling == Handling::Refreshed && self.replies.len() < 2 * REFRESH_BATCH {
            self.replies.push((fid, frame.bytes.to_vec()));
        }
        let actions = self.cache.frame(now, fid, handling, &frame.bytes);
        self.act(actions)
    }

    /// Ages the cache. Call once a second.
    pub(super) fn tick(&mut self, now: Duration, facts: &Facts) {
        self.live.neighbors().set_time(now);
        let actions = self.cache.tick(now, |fid| facts.suppress.get(&fid).copied());
        self.act(actions);
    }

    /// Serves API requests. A reply to a caller that has gone is discarded.
    pub(super) fn serve(&mut self, now: Duration, facts: &Facts, transmitter: &mut Transmitter) {
        for request in self.requests.take() {
            match request {
                Request::List(selection, reply) => {
                    let entries = self.cache.entries(now);
                    let entries = entries.filter(|it| !self.snooping.contains_key(&it.key.fid));
                    let _ = reply.send(entries.filter(|it| selection.contains(it.key)).collect());
                }
                Request::Addresses(known, reply) => {
                    let version = self.cache.version();
                    let owners =
                        (known != Some(version)).then(|| (version, self.cache.owners().collect()));
                    let due = self.cache.refreshes(now, |fid| facts.suppress.get(&fid).copied());
                    let due = due.take(REFRESH_BATCH).collect();
                    let replies = std::mem::take(&mut self.replies);
                    let _ = reply.send(Addresses { owners, due, replies });
                }
                Request::Send(frames) => {
                    for (to, frame) in frames {
                        transmitter.inject_unlearned(to, &frame);
                    }
                }
                Request::Bind(bindings) => {
                    let bind = |(key, mac)| self.cache.bind(now, key, mac);
                    let actions = bindings.into_iter().filter_map(bind).collect();
                    self.act(actions);
                }
                Request::Flush(selection, reply) => {
                    let before = self.cache.entries(now).len();
                    let actions = self.cache.flush(|key| selection.contains(key));
                    self.act(actions);
                    let _ = reply.send(before - self.cache.entries(now).len());
                }
            }
        }
    }

    fn act(&mut self, actions: Vec<Action>) -> Option<Vec<u8>> {
        let table = self.live.neighbors();
        let mut request = None;
        for action in actions {
            match action {
                Action::Answer(key, _) if self.snooping.contains_key(&key.fid) => {}
                Action::Answer(key, owner) => {
                    if !table.insert(key.fid, key.ip, owner.mac, owner.is_router) {
                        self.cache.record_table_full(key);
                    }
                }
                Action::Flood(key) => {
                    table.remove(key.fid, key.ip);
                }
                Action::Pass(frame) => request = Some(frame),
            }
        }
        request
    }
}
