//! Decides which addresses a host advertises in MAC/IP routes, and when it asks their owners (rules S9 to S11).
//!
//! Hypervisors answer ARP and ND from these routes, and no frame corrects them. A missing route costs only a flooded
//! request. So an address is advertised only while its owner answers.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::time::Duration;

use bridge_model::compile::BridgePortKey;
use bridge_model::types::{BridgePortId, BridgePortRef, Fid, MacAddr};

use super::known::is_within;
use super::{Key, Owner, Sighting};

const SECOND: Duration = Duration::from_secs(1);
const FIRST_IP: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const LAST_IP: IpAddr = IpAddr::V6(Ipv6Addr::from_bits(u128::MAX));
/// How many seconds each request in a row waits for its reply. After the last, the owner counts as gone.
const WAITS: [u32; 5] = [1, 2, 4, 4, 4];
/// The time between two requests. 12,800 a second are enough if all owners in a full cache fall silent at once.
const PACE: Duration = Duration::from_nanos(78_125);
/// How much of a pause the requests make up for. It bounds a burst to 256.
const CATCH_UP: Duration = Duration::from_millis(20);
/// The age up to which a sighting shows that the owner is there.
const RECENT: Duration = Duration::from_secs(5);
/// When a gateway is greeted after its tunnel has appeared. Either end may not be ready at first.
const GREETINGS: [Duration; 3] = [Duration::from_millis(200), SECOND, Duration::from_secs(4)];
/// Maximum addresses that each stage of one run looks at, because the caller holds the MAC table.
const BATCH: usize = 512;

/// Where the owner of an address is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// Behind a port whose MACs this host advertises.
    Own,
    /// Behind a gateway with the same VTEP address, which asks the owner. Both advertise the address.
    Sibling,
    /// Behind any other port or tunnel.
    Elsewhere,
    /// Where the address must not be advertised, even if the site names it.
    Refused,
}

/// The host's MAC table and bridges.
pub trait Whereabouts {
    /// Returns the bridge port of a MAC, if it is known.
    fn port_of(&self, fid: Fid, mac: MacAddr) -> Option<BridgePortId>;
    /// Returns the key of a bridge port, unless its ID is retired.
    fn key_of(&self, port: BridgePortRef) -> Option<&BridgePortKey>;
    /// Returns the present ID of a bridge port.
    fn id_of(&self, fid: Fid, key: &BridgePortKey) -> Option<BridgePortId>;
    /// Returns the place of an address behind a bridge port.
    fn place_of(&self, port: BridgePortRef, ip: IpAddr) -> Place;
    /// Returns the ageing time of a domain.
    fn ageing(&self, fid: Fid) -> Option<Duration>;
}

/// An action that the caller must perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send a [request](super::refresh::request) for an address to its owner, by this bridge port.
    Ask(BridgePortRef, IpAddr, MacAddr),
    /// Send a [greeting](super::refresh::greeting) into the tunnel to another gateway.
    Greet(BridgePortRef),
    /// Advertise or withdraw an address. It is repeated whenever the owner is heard, to replace a route from elsewhere.
    Route(Key, Option<Owner>),
}

#[derive(Debug)]
struct Watched {
    seen: Sighting,
    /// Where the owner was last. It is asked there if the MAC table has lost it, as in a flush, which changes the ID.
    port_key: Option<BridgePortKey>,
    /// The ID of `port_key` at the last review.
    port: Option<BridgePortId>,
    place: Place,
    /// Whether the owner has been heard since the last review.
    has_spoken: bool,
    /// Whether the owner is known to have the address.
    is_present: bool,
    /// The number of requests since the owner was heard; one more once the last has timed out.
    requests: usize,
    timer: Option<Duration>,
    route: Option<Owner>,
}

/// The addresses in a host's [`Cache`](super::Cache), and their routes.
#[derive(Debug, Default)]
pub struct Watch {
    addresses: BTreeMap<Key, Watched>,
    by_mac: BTreeSet<(Fid, MacAddr, IpAddr)>,
    timers: BTreeSet<(Duration, Key)>,
    unreviewed: BTreeSet<Key>,
    /// The addresses that are asked for once more, for another gateway's sake.
    extra: BTreeSet<Key>,
    greetings: BTreeSet<(Duration, Fid, BridgePortId)>,
    /// When the next request may be sent.
    paced: Duration,
    steps: Vec<Step>,
}

impl Watch {
    /// How often an owner is asked, unless a quarter of the ageing time is less.
    pub const PERIOD: Duration = Duration::from_secs(20);
    /// The pause of requests after the owner has probed for its address. It would take a request for a rival's probe,
    /// for up to 7 s (RFC 5227 section 2.1.1).
    pub const PROBING: Duration = Duration::from_secs(10);

    /// Takes the cache's news of an address; `None` if it is gone.
    pub fn update(&mut self, now: Duration, key: Key, sighting: Option<Sighting>) {
        let mac = sighting.map(|seen| seen.mac);
        if self.addresses.get(&key).is_some_and(|known| Some(known.seen.mac) != mac) {
            self.remove(key);
        }
        let Some(seen) = sighting else { return };
        let watched = self.addresses.entry(key).or_insert_with(|| Watched::new(seen));
        watched.has_spoken |= seen.heard > watched.seen.heard && is_within(seen.heard, RECENT, now);
        watched.seen = seen;
        self.by_mac.insert((key.fid, seen.mac, key.ip));
        self.unreviewed.insert(key);
    }

    fn remove(&mut self, key: Key) {
        let Some(watched) = self.addresses.remove(&key) else { return };
        self.by_mac.remove(&(key.fid, watched.seen.mac, key.ip));
        if let Some(timer) = watched.timer {
            self.timers.remove(&(timer, key));
        }
        self.steps.extend(watched.route.map(|_| Step::Route(key, None)));
    }

    /// Records that a MAC may have moved.
    pub fn review_mac(&mut self, fid: Fid, mac: MacAddr) {
        let owned = self.by_mac.range((fid, mac, FIRST_IP)..=(fid, mac, LAST_IP));
        self.unreviewed.extend(owned.map(|&(fid, _, ip)| Key { fid, ip }));
    }

    /// Records that the places in a domain may have changed.
    pub fn review_domain(&mut self, fid: Fid) {
        self.unreviewed.extend(self.addresses.range(all_of(fid)).map(|(key, _)| *key));
    }

    /// Records that the caller has dropped the routes of a domain.
    pub fn forget_routes(&mut self, fid: Fid) {
        self.addresses.range_mut(all_of(fid)).for_each(|(_, watched)| watched.route = None);
        self.review_domain(fid);
    }

    /// Records a new tunnel to another gateway. Either host may have missed what the other one knows.
    pub fn meet(&mut self, now: Duration, tunnel: BridgePortRef) {
        self.greetings.extend(GREETINGS.map(|delay| (now + delay, tunnel.fid, tunnel.id)));
    }

    /// Asks the owners in a domain once more, so that the other gateways get their replies.
    pub fn ask_again(&mut self, fid: Fid) {
        let own = self.addresses.range(all_of(fid)).filter(|(key, it)| it.is_asked(**key));
        self.extra.extend(own.map(|(key, _)| *key));
    }

    /// Keeps a run at `now` from asking. A request that cannot leave must not count as unanswered.
    pub fn hold_requests(&mut self, now: Duration) {
        self.paced = now + PACE;
    }

    /// Does a batch of the work that is due. Call it every few milliseconds.
    pub fn run(&mut self, now: Duration, table: &impl Whereabouts) -> Vec<Step> {
        self.paced = self.paced.max(now.saturating_sub(CATCH_UP));
        for _ in 0..BATCH {
            let Some(key) = self.unreviewed.pop_first() else { break };
            self.review(now, key, table);
        }
        for _ in 0..BATCH {
            let first = self.timers.first().filter(|(timer, _)| *timer <= now && self.paced <= now);
            let Some(&(_, key)) = first else { break };
            self.expire(now, key, table);
        }
        for _ in 0..BATCH {
            let first = self.greetings.first().filter(|(due, ..)| *due <= now && self.paced <= now);
            let Some(&(_, fid, id)) = first else { break };
            self.greetings.pop_first();
            self.steps.push(Step::Greet(BridgePortRef::new(fid, id)));
            self.paced += PACE;
            self.ask_again(fid);
        }
        for _ in 0..BATCH {
            let Some(key) = (self.paced <= now).then(|| self.extra.pop_first()).flatten() else {
                break;
            };
            let watched = self.addresses.get(&key).filter(|it| it.is_asked(key));
            if let Some(request) = watched.and_then(|it| it.request(now, key)) {
                self.steps.push(request);
                self.paced += PACE;
            }
        }
        std::mem::take(&mut self.steps)
    }

    /// Follows the owner's place, and what has been heard from it.
    fn review(&mut self, now: Duration, key: Key, table: &impl Whereabouts) {
        let Some(watched) = self.addresses.get_mut(&key) else { return };
        watched.locate(key.fid, table);
        // Bridge port 0 is never in use.
        let port = BridgePortRef::new(key.fid, watched.port.unwrap_or(BridgePortId(0)));
        let before = std::mem::replace(&mut watched.place, table.place_of(port, key.ip));
        let (has_spoken, period) = (std::mem::take(&mut watched.has_spoken), period(key, table));
        let timer = match watched.place {
            // After a takeover, what the host heard as a backup may be outdated, so it asks at once.
            Place::Own if before != Place::Own => {
                watched.requests = 0;
                watched.is_present |= has_spoken;
                Some(now)
            }
            Place::Own if has_spoken => {
                watched.is_present = true;
                let was_asked = std::mem::take(&mut watched.requests) > 0;
                if was_asked { Some(next_turn(now, key, period)) } else { watched.timer }
            }
            Place::Own => watched.timer.or(Some(now)),
            // One reply may be lost on its way from the sibling.
            Place::Sibling => {
                let until = watched.seen.heard.map(|heard| heard + 2 * period + SECOND);
                let until = until.filter(|until| now < *until);
                watched.is_present = until.is_some();
                until
            }
            Place::Elsewhere | Place::Refused => {
                watched.is_present = false;
                None
            }
        };
        self.settle(key, timer, has_spoken);
    }

    /// Handles the timer of an address.
    fn expire(&mut self, now: Duration, key: Key, table: &impl Whereabouts) {
        // A reply may be waiting for its review.
        let before = self.addresses.get(&key).and_then(|watched| watched.timer);
        self.review(now, key, table);
        let Some(watched) = self.addresses.get_mut(&key).filter(|it| it.timer == before) else {
            return;
        };
        let turn = next_turn(now, key, period(key, table));
        let timer = match watched.request(now, key) {
            _ if !watched.is_asked(key) => None,
            None => {
                watched.requests = 0;
                watched.seen.probed.map(|probed| probed + Self::PROBING)
            }
            Some(_) if watched.requests == WAITS.len() => {
                (watched.is_present, watched.requests) = (false, WAITS.len() + 1);
                Some(turn)
            }
            Some(request) => {
                self.steps.push(request);
                self.paced += PACE;
                let wait = WAITS.get(watched.requests);
                watched.requests += usize::from(wait.is_some());
                Some(wait.map_or(turn, |seconds| now + SECOND * *seconds))
            }
        };
        self.settle(key, timer, false);
    }

    /// Sets the timer of an address, and brings its route up to date.
    fn settle(&mut self, key: Key, timer: Option<Duration>, has_spoken: bool) {
        let Some(watched) = self.addresses.get_mut(&key) else { return };
        if let Some(former) = std::mem::replace(&mut watched.timer, timer) {
            self.timers.remove(&(former, key));
        }
        self.timers.extend(timer.map(|timer| (timer, key)));
        let route = watched.due_route();
        if std::mem::replace(&mut watched.route, route) != route || has_spoken && route.is_some() {
            self.steps.push(Step::Route(key, route));
        }
    }
}

impl Watched {
    const fn new(seen: Sighting) -> Self {
        Self {
            seen: Sighting { heard: None, ..seen },
            port_key: None,
            port: None,
            place: Place::Elsewhere,
            has_spoken: false,
            is_present: false,
            requests: 0,
            timer: None,
            route: None,
        }
    }

    fn locate(&mut self, fid: Fid, table: &impl Whereabouts) {
        let key_of = |id: Option<_>| table.key_of(BridgePortRef::new(fid, id?)).cloned();
        self.port_key = key_of(table.port_of(fid, self.seen.mac))
            .or_else(|| self.port_key.take())
            .or_else(|| key_of(self.seen.via));
        self.port = self.port_key.as_ref().and_then(|key| table.id_of(fid, key));
    }

    /// Whether this host asks the owner. Of the site's addresses, only those of IPv6 lack something: their flag R.
    fn is_asked(&self, key: Key) -> bool {
        self.place == Place::Own && (!self.seen.is_static || key.ip.is_ipv6())
    }

    /// Returns the request to the owner, unless that is probing.
    fn request(&self, now: Duration, key: Key) -> Option<Step> {
        let port = self.port.filter(|_| !is_within(self.seen.probed, Watch::PROBING, now))?;
        Some(Step::Ask(BridgePortRef::new(key.fid, port), key.ip, self.seen.mac))
    }

    /// An IPv6 address has no route while its flag R is unknown: an answer with a wrong flag deletes the asker's default
    /// route (RFC 4861 section 7.2.5).
    fn due_route(&self) -> Option<Owner> {
        let is_due = self.is_present || self.seen.is_static && self.place != Place::Refused;
        Some(Owner { mac: self.seen.mac, is_router: self.seen.is_router.filter(|_| is_due)? })
    }
}

const fn all_of(fid: Fid) -> RangeInclusive<Key> {
    Key { fid, ip: FIRST_IP }..=Key { fid, ip: LAST_IP }
}

fn period(key: Key, table: &impl Whereabouts) -> Duration {
    table.ageing(key.fid).map_or(Watch::PERIOD, |ageing| (ageing / 4).clamp(SECOND, Watch::PERIOD))
}

/// Returns when an address is next asked for. Each has its own moment in the period, which spreads the requests evenly.
fn next_turn(now: Duration, key: Key, period: Duration) -> Duration {
    let phase = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
    let past = (now.as_nanos() + u128::from(phase)) % period.as_nanos();
    (now + period).saturating_sub(Duration::from_nanos(u64::try_from(past).unwrap_or(0)))
}
