//! Every MAC that anyone announces, and who announces it.
//!
//! A MAC is a record of 32 octets, an announcement one of 40; both are found by number, and the
//! announcements of one MAC are a chain. The hash table is never walked, so that nothing that
//! leaves the registry depends on its order.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, Hasher, RandomState};

use bridge_model::replicated::NodeId;

use super::names::fold;
use super::{DomainId, Effect, PortId};

/// No number.
pub(super) const NONE: u32 = u32::MAX;
/// This host among the owners.
pub(super) const OWN: u16 = 0;
/// No owner.
const NOBODY: u16 = u16::MAX;

/// An address in its learning domain.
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

/// End hosts choose their addresses, so the hash has a secret.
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
    fn write(&mut self, octets: &[u8]) {
        for octet in octets {
            self.write_u64(u64::from(*octet));
        }
    }

    fn write_u64(&mut self, value: u64) {
        self.state = fold(self.state ^ value, self.factor);
    }

    fn finish(&self) -> u64 {
        self.state
    }
}

/// How new an announcement is. Of two that are equal the higher owner's wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) epoch: u64,
    pub(super) sequence: u64,
}

/// No MAC moves so often within one epoch: the next event after that begins another one.
pub(super) const LAST_SEQUENCE: u64 = 1 << 48;

/// What one host says of one MAC.
#[derive(Clone, Copy, Debug)]
pub(super) struct Announcement {
    pub(super) version: Version,
    /// Of this host: the number of its newest change. Of others: the full set that it was said in.
    pub(super) index: u64,
    pub(super) record: u32,
    next: u32,
    pub(super) port: u32,
    pub(super) owner: u16,
    pub(super) flags: u16,
}

/// Not withdrawn.
pub(super) const LIVE: u16 = 1;
/// It was behind another port of this host before.
pub(super) const MOVED: u16 = 2;
/// It waits for the next second.
pub(super) const HELD: u16 = 4;
/// It was in a message.
pub(super) const TOLD: u16 = 8;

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
    /// Whose announcement the MAC table has.
    installed: u16,
    /// Announcements of this host that were replaced after they had been sent.
    pub(super) moves: u16,
    dirty: bool,
    /// The MAC table is told although the owner is the same.
    again: bool,
    /// This host's newest announcement was in a message.
    pub(super) sent: bool,
}

/// Records that one call looks at, at most: who waits for the registry does not wait long.
pub(super) const SLICE: u32 = 4096;

/// Records of which the MAC table may have to be told, and which were not looked at yet.
#[derive(Debug)]
struct Sweep {
    what: Swept,
    /// The next one, and where the sweep ends: what is added later is told anyway.
    at: u32,
    end: u32,
}

#[derive(Debug)]
enum Swept {
    /// MACs of these domains: the MAC table has lost them.
    Domains(BTreeSet<DomainId>),
    /// What this owner announces: it is hidden from now on, or is not any more.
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
    owners: Vec<NodeId>,
    /// Owners whose announcements are kept, but do not count.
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
            owners: vec![node],
            hidden: BTreeSet::new(),
        }
    }

    /// The number of an owner, which it keeps when it stops being a peer for a while.
    pub(super) fn add_owner(&mut self, node: NodeId) -> Option<u16> {
        if let Some(known) = self.owners.iter().position(|owner| *owner == node) {
            return u16::try_from(known).ok();
        }
        let slot = u16::try_from(self.owners.len()).ok().filter(|slot| *slot != NOBODY)?;
        self.owners.push(node);
        Some(slot)
    }

    pub(super) fn set_node(&mut self, node: NodeId) {
        self.owners[usize::from(OWN)] = node;
    }

    pub(super) fn node(&self) -> NodeId {
        self.node_of(OWN)
    }

    fn node_of(&self, owner: u16) -> NodeId {
        self.owners.get(usize::from(owner)).copied().unwrap_or_default()
    }

    pub(super) fn find(&self, key: Key) -> Option<u32> {
        self.ids.get(&key).copied()
    }

    /// The number of a MAC, known or not. One that nobody announces is to be
    /// [released](Self::release).
    pub(super) fn find_or_add(&mut self, key: Key) -> u32 {
        if let Some(id) = self.ids.get(&key) {
            return *id;
        }
        let record = Record {
            key,
            head: NONE,
            second: 0,
            installed: NOBODY,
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

    /// What an owner says of a MAC.
    pub(super) fn by_owner(&self, record: u32, owner: u16) -> Option<u32> {
        self.chain(record).find(|(_, said)| said.owner == owner).map(|(id, _)| id)
    }

    /// The newest version that anyone gave a MAC, withdrawn or not.
    pub(super) fn newest_version(&self, record: u32) -> Option<Version> {
        self.chain(record).map(|(_, said)| said.version).max()
    }

    /// Whether `left` outranks `right`.
    pub(super) fn outranks(&self, left: &Announcement, right: &Announcement) -> bool {
        (left.version, self.node_of(left.owner)) > (right.version, self.node_of(right.owner))
    }

    /// Whose announcement counts, and the port that it names.
    fn winner(&self, record: u32) -> Option<(u16, PortId)> {
        let counts = |said: &&Announcement| said.has(LIVE) && !self.hidden.contains(&said.owner);
        let live = self.chain(record).map(|(_, said)| said).filter(counts);
        let newest = live.max_by_key(|said| (said.version, self.node_of(said.owner)));
        newest.map(|said| (said.owner, PortId(said.port)))
    }

    pub(super) fn add(
        &mut self,
        (record, owner): (u32, u16),
        version: Version,
        (port, index): (u32, u64),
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

    /// Forgets an announcement, and its MAC if nobody else speaks of it.
    pub(super) fn remove(&mut self, id: u32) {
        let Announcement { record, next, .. } = *self.announcement(id);
        let before = self.chain(record).find(|(_, said)| said.next == id).map(|(id, _)| id);
        match before {
            Some(before) => self.announcement_mut(before).next = next,
            None => self.record_mut(record).head = next,
        }
        let gone = self.announcement_mut(id);
        (gone.owner, gone.index, gone.flags) = (NOBODY, 0, 0);
        self.free_announcements.push(id);
        self.release(record);
    }

    /// Forgets a MAC if nobody speaks of it and the MAC table knows that.
    pub(super) fn release(&mut self, id: u32) {
        let record = *self.record(id);
        let unused = record.head == NONE && !record.dirty && record.installed == NOBODY;
        if unused && self.ids.get(&record.key) == Some(&id) {
            self.ids.remove(&record.key);
            self.free_records.push(id);
        }
    }

    /// The MAC table may have to change; `again`: it is told even if the owner is the same.
    pub(super) fn touch(&mut self, id: u32, again: bool) {
        let record = &mut self.records[id as usize];
        record.again |= again;
        if !record.dirty {
            record.dirty = true;
            self.dirty.push_back(id);
        }
    }

    /// This host announces a MAC: the MAC table is told if it has it elsewhere.
    pub(super) fn touch_if_installed(&mut self, id: u32) {
        if self.record(id).installed != NOBODY {
            self.touch(id, false);
        }
    }

    pub(super) fn has_effects(&self) -> bool {
        !self.dirty.is_empty() || !self.sweeps.is_empty()
    }

    pub(super) fn effects(&mut self, limit: usize) -> Vec<Effect> {
        self.sweep();
        let mut effects = Vec::with_capacity(limit.min(self.dirty.len()));
        let mut looks = limit.max(SLICE as usize);
        while looks > 0
            && effects.len() < limit
            && let Some(id) = self.dirty.pop_front()
        {
            looks -= 1;
            let winner = self.winner(id).filter(|(owner, _)| *owner != OWN);
            let (winner, port) = winner.unwrap_or((NOBODY, PortId(NONE)));
            let record = &mut self.records[id as usize];
            let (before, again) = (record.installed, record.again);
            (record.installed, record.dirty, record.again) = (winner, false, false);
            let (domain, mac) = (DomainId(record.key.domain()), record.key.mac());
            if winner != NOBODY && (winner != before || again) {
                let owner = self.node_of(winner);
                effects.push(Effect::Install { domain, mac, owner, port });
            } else if winner == NOBODY && before != NOBODY {
                effects.push(Effect::Remove { domain, mac, owner: self.node_of(before) });
            }
            self.release(id);
        }
        effects
    }

    /// The MAC table is told again of every MAC of another host for whose domain `wanted` holds.
    pub(super) fn replay(&mut self, mut wanted: BTreeSet<DomainId>) {
        // One that has not begun can take more domains: there are never more than two of them.
        for sweep in &mut self.sweeps {
            if let Swept::Domains(domains) = &mut sweep.what
                && sweep.at == 0
            {
                domains.append(&mut wanted);
                sweep.end = number(self.records.len());
            }
        }
        if !wanted.is_empty() {
            let end = number(self.records.len());
            self.sweeps.push_back(Sweep { what: Swept::Domains(wanted), at: 0, end });
        }
    }

    /// What an owner announces does not count for the MAC table from now on, or counts again.
    pub(super) fn hide(&mut self, owner: u16, hides: bool) {
        let changes = if hides { self.hidden.insert(owner) } else { self.hidden.remove(&owner) };
        if !changes {
            return;
        }
        let end = number(self.announcements.len());
        let waits = |sweep: &&mut Sweep| {
            matches!(sweep.what, Swept::Owner(of) if of == owner) && sweep.at == 0
        };
        match self.sweeps.iter_mut().find(waits) {
            // What was announced since would be passed over.
            Some(sweep) => sweep.end = end,
            None => self.sweeps.push_back(Sweep { what: Swept::Owner(owner), at: 0, end }),
        }
    }

    /// Goes on with the oldest sweep.
    fn sweep(&mut self) {
        let Some(mut sweep) = self.sweeps.pop_front() else { return };
        let end = sweep.end.min(sweep.at.saturating_add(SLICE));
        for id in sweep.at..end {
            match &sweep.what {
                Swept::Domains(domains) => {
                    let record = self.record(id);
                    if record.installed != NOBODY
                        && domains.contains(&DomainId(record.key.domain()))
                    {
                        self.touch(id, true);
                    }
                }
                Swept::Owner(owner) => {
                    let said = self.announcement(id);
                    if said.owner == *owner && said.has(LIVE) {
                        self.touch(said.record, false);
                    }
                }
            }
        }
        sweep.at = end;
        if sweep.at < sweep.end {
            self.sweeps.push_front(sweep);
        }
    }

    /// What this host announces, among a few announcements from a number on; and the number of the next.
    pub(super) fn own_slice(&self, from: u32) -> (impl Iterator<Item = u32>, Option<u32>) {
        let all = number(self.announcements.len());
        let end = all.min(from.saturating_add(SLICE));
        let is_own = move |id: &u32| {
            let said = self.announcement(*id);
            said.owner == OWN && said.has(LIVE)
        };
        ((from..end).filter(is_own), (end < all).then_some(end))
    }

    /// The announcements of an owner for which `wanted` holds, in the order of their numbers.
    pub(super) fn of_owner(&self, owner: u16, wanted: impl Fn(&Announcement) -> bool) -> Vec<u32> {
        let ids = 0..number(self.announcements.len());
        ids.zip(&self.announcements)
            .filter(|(_, said)| said.owner == owner && wanted(said))
            .map(|(id, _)| id)
            .collect()
    }
}
