//! Connects the cache of ARP and ND suppression to the workers' table and to the API.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::suppression::Handling;
use bridge_model::types::{BridgePortRef, Fid, InterfaceId, SharedMap};
use cluster::inbox::Inbox;
use fwd::{LiveState, ProtocolFrame};
use protocols::suppression::{Action, Cache, refresh};

use super::transmitter::Transmitter;
use super::{Content, Facts};
use crate::state::suppression::{Addresses, Request};

/// Maximum sightings in one exchange with the fabric thread.
const NEWS_BATCH: usize = 512;
/// Maximum replies to refreshes that wait for the fabric thread.
const MAX_REPLIES: usize = 4096;
/// Maximum frames of the fabric thread that are sent in one iteration, so that their replies fit the workers' rings.
const SEND_BATCH: usize = 32;

pub(super) struct Suppression {
    cache: Cache,
    /// The domains that answer no request.
    snooping: SharedMap<Fid, ()>,
    replies: Vec<(Fid, Vec<u8>)>,
    greeted: BTreeSet<Fid>,
    outgoing: VecDeque<(BridgePortRef, Vec<u8>)>,
    live: Arc<LiveState>,
    requests: Arc<Inbox<Request>>,
}

impl Suppression {
    pub(super) fn new(live: Arc<LiveState>, requests: Arc<Inbox<Request>>) -> Self {
        Self {
            cache: Cache::default(),
            snooping: SharedMap::new(),
            replies: Vec::new(),
            greeted: BTreeSet::new(),
            outgoing: VecDeque::new(),
            live,
            requests,
        }
    }

    /// Loads the static IP-to-MAC bindings of a new site. Entries of domains whose MACs were flushed must be confirmed
    /// again, but stay: after a takeover, their owners are asked for EVPN.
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
        match (handling, refresh::is_greeting(&frame.bytes)) {
            (Handling::Relayed, true) => _ = self.greeted.insert(fid),
            (Handling::Refreshed, false) if self.replies.len() < MAX_REPLIES => {
                self.replies.push((fid, frame.bytes.to_vec()));
            }
            _ => {}
        }
        let actions = self.cache.frame(now, frame.bridge_port, handling, &frame.bytes);
        self.act(actions)
    }

    /// Learns from an ARP or ND frame that a standby trunk has dropped.
    pub(super) fn overhear(
        &mut self,
        now: Duration,
        facts: &Facts,
        interface: InterfaceId,
        frame: &[u8],
    ) {
        if let Some((via, untagged)) = facts.standby.classify(interface, frame) {
            let actions = self.cache.frame(now, via, Handling::Bridged, &untagged);
            self.act(actions);
        }
    }

    /// Whether frames wait to be sent.
    pub(super) fn is_sending(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Ages the cache. Call once a second.
    pub(super) fn tick(&mut self, now: Duration, facts: &Facts) {
        self.live.neighbors().set_time(now);
        let actions = self.cache.tick(now, |fid| facts.suppress.get(&fid).copied());
        self.act(actions);
    }

    /// Serves the API and the fabric thread. A reply to a caller that has gone is discarded.
    pub(super) fn serve(&mut self, now: Duration, transmitter: &mut Transmitter) {
        for request in self.requests.take() {
            match request {
                Request::List(selection, reply) => {
                    let entries = self.cache.entries(now);
                    let entries = entries.filter(|it| !self.snooping.contains_key(&it.key.fid));
                    let _ = reply.send(entries.filter(|it| selection.contains(it.key)).collect());
                }
                Request::Subscribe => {
                    self.cache.subscribe();
                    self.replies.clear();
                }
                Request::Unsubscribe => self.cache.unsubscribe(),
                Request::Exchange(frames, reply) => {
                    let _ = reply.send(Addresses {
                        sightings: self.cache.take_news(NEWS_BATCH),
                        greeted: std::mem::take(&mut self.greeted),
                        is_congested: self.outgoing.len() > NEWS_BATCH,
                        replies: std::mem::take(&mut self.replies),
                    });
                    self.outgoing.extend(frames);
                }
                Request::Announce(macs) => {
                    for (BridgePortRef { fid, id }, mac) in macs {
                        transmitter.announcements.push_back((fid, id, Content::RarpFrom(mac)));
                    }
                }
                Request::Bind(bindings) => {
                    let bind = |(key, binding)| self.cache.bind(now, key, binding);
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
        let batch = self.outgoing.iter().take(SEND_BATCH);
        let sent = batch.take_while(|(to, frame)| transmitter.inject_unlearned(*to, frame)).count();
        self.outgoing.drain(..sent);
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
