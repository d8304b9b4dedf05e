//! The IP-to-MAC cache for ARP and ND suppression, on bridges with `neighborSuppression` (rules S5 to S8).
//!
//! The cache decides for which addresses the workers may reply: those that the site seeds, and those that their owner
//! has confirmed recently. Requests for all others are flooded, and the owner's reply confirms the entry. For EVPN, the
//! cache also says which owners to ask, so that the addresses of silent end hosts stay (rule S9).

mod domains;
mod known;
mod message;
pub mod refresh;
mod seeds;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::suppression::Handling;
use bridge_model::types::{Fid, MacAddr};

pub use domains::Domains;
use known::Known;
use message::{Claim, Message};
use seeds::Seeded;
pub use seeds::Seeds;

/// An address in a learning domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// Rises whenever [`Self::owners`] may have changed.
    version: u64,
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
    /// How often an address is refreshed within its ageing time.
    pub const REFRESHES: u32 = 4;
    /// The pause of refreshes after a probe for the address. Its sender would take a refresh for a rival's probe, for
    /// up to 7 s (RFC 5227 section 2.1.1).
    pub const PROBING: Duration = Duration::from_secs(10);
    /// The number of changes of owner that marks an address as a duplicate (RFC 9161 section 3.7).
    pub const DUPLICATE_MOVES: u8 = 5;
    /// How long a change of owner is remembered.
    pub const DUPLICATE_WINDOW: Duration = Duration::from_secs(180);

    /// Handles a copy of an ARP or ND frame, as its bridge sees it.
    pub fn frame(
        &mut self,
        now: Duration,
        fid: Fid,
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
            let before = known.last_owner();
            known.record_claim(now, message.mac, message.claim);
            self.version += u64::from(known.last_owner() != before);
            is_new_owner = known.mac == message.mac && known.is_contested(now);
            actions.extend(publish(key, known, now));
        }
        let key = Key { fid, ip: message.target };
        let Some(asked) = self.entries.get_mut(&key) else { return actions };
        match handling {
            Handling::Bridged | Handling::Refreshed => {}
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
            let known = self.entries.remove(&old.key);
            actions.extend(known.and_then(|known| known.published).map(|_| Action::Flood(old.key)));
        }
        for new in seeds.missing_from(&self.seeds) {
            if self.entries.get(&new.key).is_some_and(|known| !known.is_seeded) {
                uncount(&mut self.learned, new.key.fid);
            }
            let known = self.entries.entry(new.key).or_insert_with(|| Known::new(new.mac));
            known.seed(new);
            actions.extend(publish(new.key, known, now));
        }
        (self.seeds, self.version) = (seeds, self.version + 1);
        actions
    }

    /// Adds or, with `None`, removes a controller's binding of an address to a MAC. The binding counts as a seed,
    /// unless the site has one.
    pub fn bind(&mut self, now: Duration, key: Key, mac: Option<MacAddr>) -> Option<Action> {
        let is_seeded = self.entries.get(&key).map(|known| known.is_seeded);
        if self.seeds.contains(key) {
            return None;
        }
        self.version += 1;
        let Some(mac) = mac else {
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

    /// Yields the addresses whose owners are due for a [refresh], and counts each as asked. Of the seeds, only the site's
    /// IPv6 addresses are refreshed, for their flag R.
    pub fn refreshes(
        &mut self,
        now: Duration,
        ageing: impl Fn(Fid) -> Option<Duration>,
    ) -> impl Iterator<Item = (Key, MacAddr)> {
        let seeds = &self.seeds;
        self.entries.iter_mut().filter_map(move |(key, known)| {
            let period = ageing(key.fid)? / Self::REFRESHES;
            let is_refreshed = !known.is_seeded || (key.ip.is_ipv6() && seeds.contains(*key));
            (is_refreshed && known.begin_refresh(now, period)).then_some((*key, known.mac))
        })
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

    /// The last owner of each address, whether or not it is confirmed. An IPv6 address is left out while its flag R is
    /// unknown: an answer with a wrong flag deletes the asker's default route (RFC 4861 section 7.2.5).
    pub fn owners(&self) -> impl Iterator<Item = (Key, Owner)> {
        self.entries.iter().filter_map(|(key, known)| Some((*key, known.last_owner()?)))
    }

    /// A number that is the same for as long as [`Self::owners`] is.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Removes learned entries.
    fn remove(&mut self, is_gone: impl Fn(Key, &Known) -> bool) -> Vec<Action> {
        let mut actions = Vec::new();
        self.entries.retain(|key, known| {
            let stays = known.is_seeded || !is_gone(*key, known);
            if !stays {
                uncount(&mut self.learned, key.fid);
                self.version += 1;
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
