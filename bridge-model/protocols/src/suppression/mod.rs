//! The IP-to-MAC cache for ARP and ND suppression, on bridges with `neighborSuppression` (rules S5 to S8).
//!
//! The cache decides for which addresses the workers may reply: those that the site seeds, and those that their owner
//! has confirmed recently. Requests for all others are flooded, and the owner's reply confirms the entry. For EVPN, the
//! cache also feeds a [`Watch`](watch::Watch), which decides what is advertised.

mod domains;
mod known;
mod message;
pub mod refresh;
mod seeds;
mod standby;
pub mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::suppression::Handling;
use bridge_model::types::{BridgePortId, BridgePortRef, Fid, MacAddr};

pub use domains::Domains;
use known::Known;
use message::{Claim, Message};
use seeds::Seeded;
pub use seeds::Seeds;
pub use standby::StandbyVlans;

/// An address in a learning domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The learning domain.
    pub fid: Fid,
    /// The IP address.
    pub ip: IpAddr,
}

/// The contents of a reply for an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The MAC that has the address.
    pub mac: MacAddr,
    /// Flag R of RFC 4861; false for IPv4.
    pub is_router: bool,
}

/// A controller's word on who has an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Binding {
    /// The controller has assigned the address to this MAC.
    Assigned(MacAddr),
    /// A VTEP has seen the address with this MAC. The claim of another MAC is newer, and replaces it (RFC 9721).
    Learned(MacAddr),
}

/// What the cache knows about the last owner of an address, confirmed or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The owner.
    pub mac: MacAddr,
    /// Flag R, if it is known; false for IPv4.
    pub is_router: Option<bool>,
    /// Whether the site gives the address to a static MAC.
    pub is_static: bool,
    /// The bridge port by which the owner was last heard.
    pub via: Option<BridgePortId>,
    /// When the owner last sent a message about the address.
    pub heard: Option<Duration>,
    /// When the owner last probed for the address.
    pub probed: Option<Duration>,
}

/// An action that the caller must perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Let the workers answer for an address.
    Answer(Key, Owner),
    /// Let the workers flood requests for an address.
    Flood(Key),
    /// Forward this frame as if it had arrived on the same bridge port as the request just handled. The frame is a copy
    /// of that request, unicast to the address's owner.
    Pass(Vec<u8>),
}

/// How requests for an address are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Requests are answered locally.
    Answered,
    /// Requests are flooded until the owner confirms the address.
    Unconfirmed,
    /// Requests are flooded, because the address keeps changing its owner.
    Duplicate,
}

/// A cache entry, as shown in listings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The learning domain and IP address.
    pub key: Key,
    /// The MAC that has the address, or had it last.
    pub mac: MacAddr,
    /// Whether the owner is a router; `None` for IPv4 or if unknown.
    pub is_router: Option<bool>,
    /// The site or a controller provides the entry.
    pub is_seeded: bool,
    /// How requests for the address are handled.
    pub state: State,
    /// The time since the owner last sent a message about the address; `None` if it never has.
    pub idle: Option<Duration>,
    /// Another MAC that had or claimed the address within [`Cache::DUPLICATE_WINDOW`].
    pub rival: Option<MacAddr>,
}

/// The neighbour suppression cache for all bridges of a host.
#[derive(Clone, Debug, Default)]
pub struct Cache {
    entries: BTreeMap<Key, Known>,
    /// The number of learned entries in each learning domain.
    learned: BTreeMap<Fid, usize>,
    seeds: Seeds,
    news: News,
}

/// The addresses whose [`Sighting`] may have changed; `None` while nobody takes them.
#[derive(Clone, Debug, Default)]
struct News(Option<BTreeSet<Key>>);

impl News {
    fn add(&mut self, key: Key) {
        if let Some(keys) = &mut self.0 {
            keys.insert(key);
        }
    }
}

impl Cache {
    /// The number of entries at which learning stops: three quarters of the table that workers read.
    pub const CAPACITY: usize = 49_152;
    /// Maximum number of learned entries per learning domain, so that one end host that invents addresses cannot crowd
    /// out other bridges.
    pub const CAPACITY_OF_DOMAIN: usize = 8192;
    /// How long an owner's confirmation is valid: `REACHABLE_TIME` of RFC 4861 section 10.
    pub const CONFIRMED_FOR: Duration = Duration::from_secs(30);
    /// The age of a confirmation from which an answered request is also forwarded to the owner.
    pub const VERIFY_AFTER: Duration = Duration::from_secs(10);
    /// How long the owner may take to reply to a forwarded request: `RETRANS_TIMER` of RFC 4861 section 10.
    pub const VERIFY_TIMEOUT: Duration = Duration::from_secs(1);
    /// The number of changes of owner that marks an address as a duplicate (RFC 9161 section 3.7).
    pub const DUPLICATE_MOVES: u8 = 5;
    /// How long a change of owner is remembered.
    pub const DUPLICATE_WINDOW: Duration = Duration::from_secs(180);

    /// Handles a copy of an ARP or ND frame, as its bridge sees it.
    pub fn frame(
        &mut self,
        now: Duration,
        BridgePortRef { fid, id: via }: BridgePortRef,
        handling: Handling,
        bytes: &[u8],
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        let Some(message) = Message::parse(bytes) else { return actions };
        let key = Key { fid, ip: message.ip };
        if matches!(message.claim, Claim::Owns { .. } | Claim::Uses) {
            self.admit(key, message.mac);
        }
        let mut is_new_owner = false;
        if let Some(known) = self.entries.get_mut(&key) {
            let was_seeded = known.is_seeded;
            known.record_claim(now, via, message.mac, message.claim);
            if was_seeded && !known.is_seeded {
                *self.learned.entry(fid).or_default() += 1;
            }
            self.news.add(key);
            is_new_owner = known.mac == message.mac && known.is_contested(now);
            actions.extend(publish(key, known, now));
        }
        let key = Key { fid, ip: message.target };
        let Some(asked) = self.entries.get_mut(&key) else { return actions };
        match handling {
            Handling::Bridged | Handling::Refreshed | Handling::Relayed => {}
            // Also forward the request if the requester's MAC has changed, because the owner would have learned the new
            // MAC from it.
            Handling::Answered => {
                if asked.begin_verifying(now) || is_new_owner {
                    let rest = bytes.get(6..).unwrap_or_default();
                    actions.push(Action::Pass([&asked.mac.octets()[..], rest].concat()));
                }
            }
            Handling::Repeated => {
                asked.unconfirm();
                actions.extend(publish(key, asked, now));
            }
        }
        actions
    }

    /// Creates an entry, unless one exists or the cache is full.
    fn admit(&mut self, key: Key, mac: MacAddr) {
        if self.entries.contains_key(&key) || self.entries.len() >= Self::CAPACITY {
            return;
        }
        let count = self.learned.entry(key.fid).or_default();
        if *count < Self::CAPACITY_OF_DOMAIN {
            *count += 1;
            self.entries.insert(key, Known::new(mac));
        }
    }

    /// Replaces the seeds with those of a new site.
    pub fn seed(&mut self, now: Duration, seeds: Seeds) -> Vec<Action> {
        let mut actions = Vec::new();
        for old in self.seeds.missing_from(&seeds) {
            self.news.add(old.key);
            let known = self.entries.remove(&old.key);
            actions.extend(known.and_then(|known| known.published).map(|_| Action::Flood(old.key)));
        }
        for new in seeds.missing_from(&self.seeds) {
            if self.entries.get(&new.key).is_some_and(|known| !known.is_seeded) {
                uncount(&mut self.learned, new.key.fid);
            }
            let known = self.entries.entry(new.key).or_insert_with(|| Known::new(new.mac));
            known.seed(new);
            self.news.add(new.key);
            actions.extend(publish(new.key, known, now));
        }
        self.seeds = seeds;
        actions
    }

    /// Adds or, with `None`, removes a controller's binding of an address to a MAC. The binding counts as a seed,
    /// unless the site has one.
    pub fn bind(&mut self, now: Duration, key: Key, binding: Option<Binding>) -> Option<Action> {
        let is_seeded = self.entries.get(&key).map(|known| known.is_seeded);
        if self.seeds.contains(key) {
            return None;
        }
        self.news.add(key);
        let Some(Binding::Assigned(mac) | Binding::Learned(mac)) = binding else {
            let mut known = is_seeded?.then(|| self.entries.remove(&key))??;
            // The controller also withdraws a binding when its owner has moved to this host.
            if known.unseed() {
                *self.learned.entry(key.fid).or_default() += 1;
                return publish(key, self.entries.entry(key).or_insert(known), now);
            }
            return known.published.map(|_| Action::Flood(key));
        };
        match is_seeded {
            // Refuse a new binding when the cache is nearly full, to keep room for learning the end hosts that no
            // controller knows.
            None if self.entries.len() >= Self::CAPACITY - Self::CAPACITY_OF_DOMAIN => return None,
            Some(false) => uncount(&mut self.learned, key.fid),
            None | Some(true) => {}
        }
        let known = self.entries.entry(key).or_insert_with(|| Known::new(mac));
        // Flag R comes only from the owner's own messages, because not every VTEP sets it in its routes.
        let heard =
            known.last_owner().filter(|owner| owner.mac == mac).map(|owner| owner.is_router);
        known.seed(&Seeded { key, mac, is_router: heard.or(key.ip.is_ipv4().then_some(false)) });
        known.yields = matches!(binding, Some(Binding::Learned(_)));
        publish(key, known, now)
    }

    /// Ages the entries; call it about once a second. `ageing` returns the ageing time of a learning domain, or `None`
    /// if it no longer has suppression.
    pub fn tick(&mut self, now: Duration, ageing: impl Fn(Fid) -> Option<Duration>) -> Vec<Action> {
        let mut actions = self
            .remove(|key, known| ageing(key.fid).is_none_or(|ageing| known.has_aged(ageing, now)));
        actions
            .extend(self.entries.iter_mut().filter_map(|(key, known)| publish(*key, known, now)));
        actions
    }

    /// Removes the learned entries for which `is_flushed` is true.
    pub fn flush(&mut self, is_flushed: impl Fn(Key) -> bool) -> Vec<Action> {
        self.remove(|key, _| is_flushed(key))
    }

    /// Stops the replies for the learned entries that `is_doubted` selects, until their owners confirm them.
    pub fn doubt(&mut self, now: Duration, is_doubted: impl Fn(Key) -> bool) -> Vec<Action> {
        let doubted = self.entries.iter_mut().filter(|(key, _)| is_doubted(**key));
        let unconfirm = |(key, known): (&Key, &mut Known)| {
            known.unconfirm();
            publish(*key, known, now)
        };
        doubted.filter_map(unconfirm).collect()
    }

    /// Records that the workers' table had no room for an [`Action::Answer`]. The next tick tries again.
    pub fn record_table_full(&mut self, key: Key) {
        if let Some(known) = self.entries.get_mut(&key) {
            known.published = None;
        }
    }

    /// All entries, by learning domain and address.
    pub fn entries(&self, now: Duration) -> impl ExactSizeIterator<Item = Entry> {
        self.entries.iter().map(move |(key, known)| known.entry(*key, now))
    }

    /// Starts to collect [news](Self::take_news), beginning with every entry.
    pub fn subscribe(&mut self) {
        self.news = News(Some(self.entries.keys().copied().collect()));
    }

    /// Stops collecting news.
    pub fn unsubscribe(&mut self) {
        self.news = News(None);
    }

    /// Takes up to `limit` addresses that have been heard of or have changed. `None` stands for one that is gone.
    pub fn take_news(&mut self, limit: usize) -> Vec<(Key, Option<Sighting>)> {
        let keys = std::iter::from_fn(|| self.news.0.as_mut()?.pop_first()).take(limit);
        let sighting = |key| Some(self.entries.get(&key)?.sighting(self.seeds.contains(key)));
        keys.map(|key| (key, sighting(key))).collect()
    }

    /// Removes learned entries.
    fn remove(&mut self, is_gone: impl Fn(Key, &Known) -> bool) -> Vec<Action> {
        let mut actions = Vec::new();
        self.entries.retain(|key, known| {
            let stays = known.is_seeded || !is_gone(*key, known);
            if !stays {
                uncount(&mut self.learned, key.fid);
                self.news.add(*key);
                actions.extend(known.published.map(|_| Action::Flood(*key)));
            }
            stays
        });
        actions
    }
}

/// Returns the action that updates the workers, if the entry's owner has changed.
fn publish(key: Key, known: &mut Known, now: Duration) -> Option<Action> {
    let owner = known.owner(now);
    let has_changed = std::mem::replace(&mut known.published, owner) != owner;
    has_changed.then(|| owner.map_or(Action::Flood(key), |owner| Action::Answer(key, owner)))
}

fn uncount(learned: &mut BTreeMap<Fid, usize>, fid: Fid) {
    if let Some(count) = learned.get_mut(&fid) {
        *count = count.saturating_sub(1);
    }
}
