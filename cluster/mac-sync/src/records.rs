//! The table of all announced MACs and their announcements.
//!
//! A MAC's record takes 32 bytes and an announcement 40. Both are addressed by index, and the announcements of one MAC
//! form a linked list. The hash table is never iterated, so no output of the registry depends on its order.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::time::Duration;

use bridge_model::replicated::NodeId;

use super::names::fold;
use super::release::{Used, mark};
use super::{DomainId, Effect, PortId};

/// The null index.
pub(super) const NONE: u32 = u32::MAX;
/// The owner index of this host.
pub(super) const OWN: u16 = 0;
/// The owner index that means no owner.
const NO_OWNER: u16 = u16::MAX;

/// A MAC address in its learning domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Key {
    domain: u32,
    high: u32,
    low: u32,
}

impl Key {
    #[expect(clippy::cast_possible_truncation, reason = "both halves are kept")]
    pub(super) fn new(domain: u32, mac: u64) -> Self {
        Self { domain, high: (mac >> 32) as u32, low: mac as u32 }
    }

    pub(super) fn domain(self) -> u32 {
        self.domain
    }

    pub(super) fn mac(self) -> u64 {
        u64::from(self.high) << 32 | u64::from(self.low)
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.mac() ^ u64::from(self.domain) << 48 ^ u64::from(self.domain) >> 16);
    }
}

/// The random key of the hash function. End hosts choose their own addresses, so an unkeyed hash could be flooded with
/// collisions.
#[derive(Clone, Debug)]
struct Secret(u64, u64);

impl Secret {
    fn new() -> Self {
        let random = RandomState::new();
        Self(random.hash_one(1_u8), random.hash_one(2_u8) | 1)
    }
}

impl BuildHasher for Secret {
    type Hasher = Folded;

    fn build_hasher(&self) -> Folded {
        Folded { state: self.0, factor: self.1 }
    }
}

#[derive(Debug)]
struct Folded {
    state: u64,
    factor: u64,
}

impl Hasher for Folded {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, value: u64) {
        self.state = fold(self.state ^ value, self.factor);
    }

    fn finish(&self) -> u64 {
        self.state
    }
}

/// The version of an announcement. Between equal versions, the higher owner ID wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) epoch: u64,
    pub(super) sequence: u64,
}

impl Version {
    /// The version of a MAC behind a VTEP that this host only holds: no frame tells when it came there. It loses to
    /// every other.
    pub(super) const LOWEST: Self = Self { epoch: 0, sequence: 0 };
}

/// Returns a time in milliseconds, wrapping.
#[expect(clippy::cast_possible_truncation, reason = "only differences are used")]
pub(super) const fn millis(time: Duration) -> u32 {
    time.as_millis() as u32
}

/// The highest sequence number of an epoch, which no real MAC reaches. The next event after it starts a new epoch.
pub(super) const LAST_SEQUENCE: u64 = 1 << 48;

/// One host's announcement of one MAC.
#[derive(Clone, Copy, Debug)]
pub(super) struct Announcement {
    pub(super) version: Version,
    /// For this host, the number of the newest change. For other hosts, the number of the full set that last contained
    /// it.
    pub(super) index: u64,
    pub(super) record: u32,
    next: u32,
    pub(super) port: u32,
    pub(super) owner: u16,
    pub(super) flags: u16,
}

/// Flag: the announcement is not withdrawn.
pub(super) const LIVE: u16 = 1;
/// Flag: the MAC was behind another port of this host before.
pub(super) const MOVED: u16 = 2;
/// Flag: the announcement is rate-limited until the next second.
pub(super) const HELD: u16 = 4;
/// Flag: the announcement has been sent in a message.
pub(super) const SENT: u16 = 8;
/// Flag: the MAC was seen elsewhere after this version of another host's announcement.
pub(super) const OUTDATED: u16 = 16;

impl Announcement {
    pub(super) fn has(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }

    pub(super) fn set(&mut self, flag: u16, on: bool) {
        self.flags = if on { self.flags | flag } else { self.flags & !flag };
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) key: Key,
    head: u32,
    /// The second in which `moves` were counted.
    pub(super) second: u32,
    /// When this host learned the MAC where it announces it, in [`millis`].
    pub(super) learned: u32,
    /// The owner whose announcement is installed in the FDB.
    installed: u16,
    /// Number of this host's announcements of the MAC that were replaced after being sent, within the current second.
    /// Used for rate limiting.
    pub(super) moves: u16,
    dirty: bool,
    /// Whether to update the FDB even if the owner is unchanged.
    again: bool,
    /// Whether this host's newest announcement has been sent.
    pub(super) sent: bool,
}

impl Record {
    fn is_unused(&self) -> bool {
        self.head == NONE && !self.dirty && self.installed == NO_OWNER
    }
}

/// Maximum number of records that one call visits, which bounds how long the registry stays locked.
pub(super) const SLICE: u32 = 4096;

/// An incremental scan for records whose FDB entry may need an update.
#[derive(Debug)]
struct Sweep {
    what: SweepTarget,
    /// The next index to visit. The scan stops at `end`, because later records are marked dirty when they are added.
    at: u32,
    end: u32,
}

#[derive(Debug)]
enum SweepTarget {
    /// The MACs of these domains, which the FDB has lost.
    Domains(BTreeSet<DomainId>),
    /// The announcements of this owner, which was hidden or unhidden.
    Owner(u16),
}

/// Every MAC, with its announcements.
#[derive(Debug)]
pub(super) struct Records {
    ids: HashMap<Key, u32, Secret>,
    records: Vec<Record>,
    free_records: Vec<u32>,
    announcements: Vec<Announcement>,
    free_announcements: Vec<u32>,
    dirty: VecDeque<u32>,
    sweeps: VecDeque<Sweep>,
    /// The member of each owner index. `None` if the index is free.
    owners: Vec<Option<NodeId>>,
    /// Owners whose announcements are kept but ignored.
    hidden: BTreeSet<u16>,
}

fn number(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(NONE)
}

impl Records {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            ids: HashMap::with_hasher(Secret::new()),
            records: Vec::new(),
            free_records: Vec::new(),
            announcements: Vec::new(),
            free_announcements: Vec::new(),
            dirty: VecDeque::new(),
            sweeps: VecDeque::new(),
            owners: vec![Some(node)],
            hidden: BTreeSet::new(),
        }
    }

    /// Returns the index of an owner. The index stays the same until it is [released](Self::retain_owners).
    pub(super) fn add_owner(&mut self, node: NodeId) -> Option<u16> {
        let find = |wanted| self.owners.iter().position(|owner| *owner == wanted);
        let at = find(Some(node)).or_else(|| find(None)).unwrap_or(self.owners.len());
        let slot = u16::try_from(at).ok().filter(|slot| *slot != NO_OWNER)?;
        self.owners.resize(self.owners.len().max(at + 1), None);
        self.owners[at] = Some(node);
        Some(slot)
    }

    pub(super) fn owner_count(&self) -> usize {
        self.owners.iter().flatten().count()
    }

    /// Releases each owner index that is not marked in `used`.
    pub(super) fn retain_owners(&mut self, used: &[bool]) {
        for (owner, is_used) in self.owners.iter_mut().zip(used) {
            *owner = owner.filter(|_| *is_used);
        }
    }

    /// Returns the IDs to which records and announcements refer, given the ranges of domain and port IDs.
    pub(super) fn used(&self, domains: usize, ports: usize) -> Used {
        let [domains, ports, owners] =
            [domains, ports, self.owners.len()].map(|len| vec![false; len]);
        let mut used = Used { domains, ports, owners };
        mark(&mut used.owners, OWN);
        for record in self.records.iter().filter(|record| !record.is_unused()) {
            mark(&mut used.domains, record.key.domain());
            mark(&mut used.owners, record.installed);
        }
        for entry in self.announcements.iter().filter(|entry| entry.owner != NO_OWNER) {
            mark(&mut used.ports, entry.port);
        }
        used
    }

    pub(super) fn set_node(&mut self, node: NodeId) {
        self.owners[usize::from(OWN)] = Some(node);
    }

    pub(super) fn node(&self) -> NodeId {
        self.node_of(OWN)
    }

    pub(super) fn node_of(&self, owner: u16) -> NodeId {
        self.owners.get(usize::from(owner)).copied().flatten().unwrap_or_default()
    }

    pub(super) fn find(&self, key: Key) -> Option<u32> {
        self.ids.get(&key).copied()
    }

    /// Returns the record of a MAC, creating it if needed. A record left without announcements must be
    /// [released](Self::release).
    pub(super) fn find_or_add(&mut self, key: Key) -> u32 {
        if let Some(id) = self.ids.get(&key) {
            return *id;
        }
        let record = Record {
            key,
            head: NONE,
            second: 0,
            learned: 0,
            installed: NO_OWNER,
            moves: 0,
            dirty: false,
            again: false,
            sent: false,
        };
        let id = if let Some(id) = self.free_records.pop() {
            self.records[id as usize] = record;
            id
        } else {
            self.records.push(record);
            number(self.records.len() - 1)
        };
        self.ids.insert(key, id);
        id
    }

    pub(super) fn record(&self, id: u32) -> &Record {
        &self.records[id as usize]
    }

    pub(super) fn record_mut(&mut self, id: u32) -> &mut Record {
        &mut self.records[id as usize]
    }

    pub(super) fn announcement(&self, id: u32) -> &Announcement {
        &self.announcements[id as usize]
    }

    pub(super) fn announcement_mut(&mut self, id: u32) -> &mut Announcement {
        &mut self.announcements[id as usize]
    }

    pub(super) fn key_of(&self, announcement: &Announcement) -> Key {
        self.record(announcement.record).key
    }

    fn chain(&self, record: u32) -> impl Iterator<Item = (u32, &Announcement)> {
        let mut at = self.record(record).head;
        std::iter::from_fn(move || {
            let announcement = self.announcements.get(at as usize)?;
            let id = std::mem::replace(&mut at, announcement.next);
            Some((id, announcement))
        })
    }

    /// Returns an owner's announcement of a MAC.
    pub(super) fn by_owner(&self, record: u32, owner: u16) -> Option<u32> {
        self.chain(record).find(|(_, entry)| entry.owner == owner).map(|(id, _)| id)
    }

    /// Returns this host's announcement of a MAC, unless it is withdrawn.
    pub(super) fn own(&self, record: u32) -> Option<Announcement> {
        self.by_owner(record, OWN).map(|id| *self.announcement(id)).filter(|own| own.has(LIVE))
    }

    /// Returns the highest version among a MAC's announcements, including withdrawn ones.
    pub(super) fn newest_version(&self, record: u32) -> Option<Version> {
        self.chain(record).map(|(_, entry)| entry.version).max()
    }

    /// Whether `left` outranks `right`.
    pub(super) fn outranks(&self, left: &Announcement, right: &Announcement) -> bool {
        (left.version, self.node_of(left.owner)) > (right.version, self.node_of(right.owner))
    }

    /// Returns the owner and port of the winning announcement.
    pub(super) fn winner(&self, record: u32) -> Option<(u16, PortId)> {
        let counts = |entry: &&Announcement| {
            entry.has(LIVE) && !entry.has(OUTDATED) && !self.hidden.contains(&entry.owner)
        };
        let live = self.chain(record).map(|(_, entry)| entry).filter(counts);
        let newest = live.max_by_key(|entry| (entry.version, self.node_of(entry.owner)));
        newest.map(|entry| (entry.owner, PortId(entry.port)))
    }

    pub(super) fn add(
        &mut self,
        record: u32,
        owner: u16,
        version: Version,
        port: u32,
        index: u64,
    ) -> u32 {
        let next = self.record(record).head;
        let announcement = Announcement { version, index, record, next, port, owner, flags: LIVE };
        let id = if let Some(id) = self.free_announcements.pop() {
            self.announcements[id as usize] = announcement;
            id
        } else {
            self.announcements.push(announcement);
            number(self.announcements.len() - 1)
        };
        self.record_mut(record).head = id;
        id
    }

    /// Returns how many milliseconds ago this host learned the MAC of its announcement.
    pub(super) fn age(&self, now: Duration, own: &Announcement) -> u32 {
        if own.version == Version::LOWEST {
            return u32::MAX;
        }
        millis(now).wrapping_sub(self.record(own.record).learned)
    }

    /// Marks the other hosts' announcements of a MAC for which `is_older` holds as outdated.
    pub(super) fn outdate(&mut self, record: u32, is_older: impl Fn(&Announcement) -> bool) {
        let mut at = self.record(record).head;
        while let Some(entry) = self.announcements.get_mut(at as usize) {
            if entry.owner != OWN && is_older(entry) {
                entry.set(OUTDATED, true);
            }
            at = entry.next;
        }
        self.touch_if_installed(record);
    }

    /// Removes an announcement, and its MAC's record if that has no others.
    pub(super) fn remove(&mut self, id: u32) {
        let Announcement { record, next, .. } = *self.announcement(id);
        let before = self.chain(record).find(|(_, entry)| entry.next == id).map(|(id, _)| id);
        match before {
            Some(before) => self.announcement_mut(before).next = next,
            None => self.record_mut(record).head = next,
        }
        let gone = self.announcement_mut(id);
        (gone.owner, gone.index, gone.flags) = (NO_OWNER, 0, 0);
        self.free_announcements.push(id);
        self.release(record);
    }

    /// Frees a record if it has no announcements and is no longer in the FDB.
    pub(super) fn release(&mut self, id: u32) {
        let record = *self.record(id);
        if record.is_unused() && self.ids.get(&record.key) == Some(&id) {
            self.ids.remove(&record.key);
            self.free_records.push(id);
        }
    }

    /// Marks a record as needing an FDB update. With `again`, the FDB is updated even if the owner is unchanged.
    pub(super) fn touch(&mut self, id: u32, again: bool) {
        let record = &mut self.records[id as usize];
        record.again |= again;
        if !record.dirty {
            record.dirty = true;
            self.dirty.push_back(id);
        }
    }

    /// Marks a record dirty if the FDB has it as a remote MAC.
    pub(super) fn touch_if_installed(&mut self, id: u32) {
        if self.record(id).installed != NO_OWNER {
            self.touch(id, false);
        }
    }

    pub(super) fn has_effects(&self) -> bool {
        !self.dirty.is_empty() || !self.sweeps.is_empty()
    }

    pub(super) fn effects(&mut self, limit: usize) -> Vec<Effect> {
        self.sweep();
        let mut effects = Vec::with_capacity(limit.min(self.dirty.len()));
        let mut budget = limit.max(SLICE as usize);
        while budget > 0
            && effects.len() < limit
            && let Some(id) = self.dirty.pop_front()
        {
            budget -= 1;
            let winner = self.winner(id).filter(|(owner, _)| *owner != OWN);
            let (winner, port) = winner.unwrap_or((NO_OWNER, PortId(NONE)));
            let record = &mut self.records[id as usize];
            let (before, again) = (record.installed, record.again);
            (record.installed, record.dirty, record.again) = (winner, false, false);
            let (domain, mac) = (DomainId(record.key.domain()), record.key.mac());
            if winner != NO_OWNER && (winner != before || again) {
                let owner = self.node_of(winner);
                effects.push(Effect::Install { domain, mac, owner, port });
            } else if winner == NO_OWNER && before != NO_OWNER {
                effects.push(Effect::Remove { domain, mac, owner: self.node_of(before) });
            }
            self.release(id);
        }
        effects
    }

    /// Schedules FDB updates for all remote MACs in the `wanted` domains.
    pub(super) fn replay(&mut self, mut wanted: BTreeSet<DomainId>) {
        // Add the domains to a sweep that has not started, so that there are never more than two domain sweeps.
        for sweep in &mut self.sweeps {
            if let SweepTarget::Domains(domains) = &mut sweep.what
                && sweep.at == 0
            {
                domains.append(&mut wanted);
                sweep.end = number(self.records.len());
            }
        }
        if !wanted.is_empty() {
            let end = number(self.records.len());
            self.sweeps.push_back(Sweep { what: SweepTarget::Domains(wanted), at: 0, end });
        }
    }

    /// Hides an owner's announcements from the FDB, or unhides them.
    pub(super) fn hide(&mut self, owner: u16, hides: bool) {
        let changes = if hides { self.hidden.insert(owner) } else { self.hidden.remove(&owner) };
        if !changes {
            return;
        }
        let end = number(self.announcements.len());
        let waits = |sweep: &&mut Sweep| {
            matches!(sweep.what, SweepTarget::Owner(of) if of == owner) && sweep.at == 0
        };
        match self.sweeps.iter_mut().find(waits) {
            // Extend the waiting sweep, or it would miss announcements added since it was queued.
            Some(sweep) => sweep.end = end,
            None => self.sweeps.push_back(Sweep { what: SweepTarget::Owner(owner), at: 0, end }),
        }
    }

    /// Advances the oldest sweep by one slice.
    fn sweep(&mut self) {
        let Some(mut sweep) = self.sweeps.pop_front() else { return };
        let end = sweep.end.min(sweep.at.saturating_add(SLICE));
        for id in sweep.at..end {
            match &sweep.what {
                SweepTarget::Domains(domains) => {
                    let record = self.record(id);
                    if record.installed != NO_OWNER
                        && domains.contains(&DomainId(record.key.domain()))
                    {
                        self.touch(id, true);
                    }
                }
                SweepTarget::Owner(owner) => {
                    let entry = self.announcement(id);
                    if entry.owner == *owner && entry.has(LIVE) {
                        self.touch(entry.record, false);
                    }
                }
            }
        }
        sweep.at = end;
        if sweep.at < sweep.end {
            self.sweeps.push_front(sweep);
        }
    }

    /// Returns this host's live announcements in the slice that starts at index `from`, and the start of the next
    /// slice.
    pub(super) fn own_slice(&self, from: u32) -> (impl Iterator<Item = u32>, Option<u32>) {
        let all = number(self.announcements.len());
        let end = all.min(from.saturating_add(SLICE));
        let is_own = move |id: &u32| {
            let entry = self.announcement(*id);
            entry.owner == OWN && entry.has(LIVE)
        };
        ((from..end).filter(is_own), (end < all).then_some(end))
    }

    /// Returns the announcements of an owner for which `wanted` holds, in index order.
    pub(super) fn of_owner(&self, owner: u16, wanted: impl Fn(&Announcement) -> bool) -> Vec<u32> {
        let ids = 0..number(self.announcements.len());
        ids.zip(&self.announcements)
            .filter(|(_, entry)| entry.owner == owner && wanted(entry))
            .map(|(id, _)| id)
            .collect()
    }
}
