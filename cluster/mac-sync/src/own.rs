//! This host's own announcements: a change log per port, with one current entry per MAC.
//!
//! Each change has a number. A port's log holds the number of the newest change of each MAC behind it, in ascending
//! order. An entry whose MAC has changed again is stale: it is skipped, and removed once half of the log is stale. Logs
//! are per port so that no port waits for another's MACs.

use std::collections::VecDeque;
use std::time::Duration;

use super::names::{Names, fingerprint};
use super::records::{
    Announcement, HELD, Key, LAST_SEQUENCE, LIVE, MOVED, NONE, OWN, Records, SENT, Version, millis,
};

/// The sentinel that a log entry holds instead of an announcement ID to withdraw all MACs of the port.
pub(super) const PORT_GONE: u32 = NONE;
/// Number of stale entries tolerated beyond half of a log before it is compacted.
const STALE_SLACK: usize = 64;

/// The change log of one port.
#[derive(Debug, Default)]
pub(super) struct PortLog {
    /// Pairs of change number and announcement ID.
    pub(super) entries: VecDeque<(u64, u32)>,
    stale: usize,
    /// The number of the last change that withdrew all MACs of the port.
    pub(super) gone: u64,
}

impl PortLog {
    /// Returns the position of the first entry after change `index`.
    pub(super) fn after(&self, index: u64) -> usize {
        self.entries.partition_point(|(at, _)| *at <= index)
    }

    pub(super) fn last(&self) -> u64 {
        self.entries.back().map_or(0, |(at, _)| *at)
    }
}

/// The size of a set of announcements, and the exclusive or of their fingerprints.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) count: u64,
    pub(super) digest: u64,
}

/// This host's own announcements.
#[derive(Debug, Default)]
pub(super) struct Own {
    pub(super) incarnation: u64,
    /// The number of the newest change.
    pub(super) index: u64,
    pub(super) logs: Vec<PortLog>,
    /// Withdrawals that some member may not have received yet, ordered by change number.
    pub(super) tombstones: VecDeque<(u64, u32)>,
    /// Rate-limited announcements that wait for the next second: release time, change number and announcement ID.
    pub(super) held: VecDeque<(Duration, u64, u32)>,
    pub(super) count: u64,
    /// The tallies of each bridge, indexed by bridge ID: of the MACs on this host's ports, and of those behind VTEPs.
    tallies: Vec<[Tally; 2]>,
    /// The highest sequence number in this incarnation among announcements that were removed.
    forgotten: u64,
    moves_per_second: u32,
}

/// Returns the fingerprint of an announcement, which is the same on every host.
pub(super) fn announcement_fingerprint(
    names: &Names,
    key: Key,
    announcement: &Announcement,
) -> u64 {
    let domain = names.domain_fingerprint(key.domain()) ^ names.port_fingerprint(announcement.port);
    fingerprint([domain, key.mac(), announcement.version.epoch, announcement.version.sequence])
}

impl Own {
    pub(super) fn new(moves_per_second: u32) -> Self {
        Self { moves_per_second: moves_per_second.max(1), ..Self::default() }
    }

    /// Returns a version that supersedes `known` and every removed announcement.
    fn version_after(&self, known: Option<Version>) -> Version {
        let known = known.unwrap_or_default();
        let epoch = known.epoch.max(self.incarnation);
        let floor = if epoch == self.incarnation { self.forgotten } else { 0 };
        let before = if known.epoch == epoch { known.sequence } else { 0 };
        match before.max(floor) {
            last if last >= LAST_SEQUENCE => {
                Version { epoch: epoch.saturating_add(1), sequence: 1 }
            }
            last => Version { epoch, sequence: last + 1 },
        }
    }

    fn log(&mut self, port: u32) -> &mut PortLog {
        let at = port as usize;
        if self.logs.len() <= at {
            self.logs.resize_with(at + 1, PortLog::default);
        }
        &mut self.logs[at]
    }

    /// Whether a log entry is the newest change of its MAC.
    pub(super) fn is_current(records: &Records, log: &PortLog, (index, id): (u64, u32)) -> bool {
        if id == PORT_GONE {
            return log.gone == index;
        }
        let announcement = records.announcement(id);
        announcement.owner == OWN && announcement.index == index && !announcement.has(HELD)
    }

    fn count(&mut self, names: &Names, records: &Records, id: u32, is_there: bool) {
        let announcement = records.announcement(id);
        let key = records.key_of(announcement);
        let bridge = names.bridge_of(key.domain()) as usize;
        if self.tallies.len() <= bridge {
            self.tallies.resize(bridge + 1, Default::default());
        }
        let tally = &mut self.tallies[bridge][usize::from(names.is_vtep(announcement.port))];
        tally.digest ^= announcement_fingerprint(names, key, announcement);
        for count in [&mut tally.count, &mut self.count] {
            *count = if is_there { *count + 1 } else { count.saturating_sub(1) };
        }
    }

    /// Returns the combined tally of this host's announcements in these bridges, with or without those behind VTEPs.
    pub(super) fn tally(&self, bridges: impl IntoIterator<Item = u32>, has_vteps: bool) -> Tally {
        let tallies = bridges.into_iter().filter_map(|bridge| self.tallies.get(bridge as usize));
        let tallies = tallies.flat_map(|both| both.iter().take(1 + usize::from(has_vteps)));
        tallies.fold(Tally::default(), |sum, one| Tally {
            count: sum.count + one.count,
            digest: sum.digest ^ one.digest,
        })
    }

    pub(super) fn learned(
        &mut self,
        names: &Names,
        records: &mut Records,
        now: Duration,
        key: Key,
        port: u32,
    ) {
        let record = records.find_or_add(key);
        let is_known = |own: Announcement| own.port == port && own.version != Version::LOWEST;
        if records.own(record).is_some_and(is_known) {
            return;
        }
        records.record_mut(record).learned = millis(now);
        self.prevail(names, records, now, record, port);
    }

    /// Announces a MAC behind a VTEP with the lowest version, unless this host announces it already.
    pub(super) fn holds(
        &mut self,
        names: &Names,
        records: &mut Records,
        now: Duration,
        key: Key,
        port: u32,
    ) {
        let record = records.find_or_add(key);
        let is_disputed = records.winner(record).is_some_and(|(_, at)| at.0 != port);
        match records.own(record) {
            // Only a frame can have moved it from where this host announces it.
            Some(own) if own.port != port => self.learned(names, records, now, key, port),
            None if !is_disputed => {
                self.announce(names, records, now, record, port, Version::LOWEST);
            }
            Some(_) | None => {}
        }
    }

    /// Announces a MAC with a version above all that are known.
    pub(super) fn prevail(
        &mut self,
        names: &Names,
        records: &mut Records,
        now: Duration,
        record: u32,
        port: u32,
    ) {
        // Not every member hears of MACs behind VTEPs, so the loser of such a move may never withdraw.
        let is_vtep = names.is_vtep(port);
        records.outdate(record, |old| old.port != port && (is_vtep || names.is_vtep(old.port)));
        let version = self.version_after(records.newest_version(record));
        self.announce(names, records, now, record, port, version);
    }

    fn announce(
        &mut self,
        names: &Names,
        records: &mut Records,
        now: Duration,
        record: u32,
        port: u32,
        version: Version,
    ) {
        let id = if let Some(id) = records.by_owner(record, OWN) {
            if records.announcement(id).has(LIVE) {
                self.count(names, records, id, false);
            }
            self.mark_stale(records, id);
            let announcement = records.announcement_mut(id);
            announcement.set(MOVED, announcement.has(MOVED) || announcement.port != port);
            announcement.set(LIVE, true);
            (announcement.version, announcement.port) = (version, port);
            id
        } else {
            records.add(record, OWN, version, port, 0)
        };
        self.count(names, records, id, true);
        self.change(records, now, id);
        records.touch_if_installed(record);
    }

    /// Withdraws this host's announcement of a MAC, if there is one.
    pub(super) fn gone(
        &mut self,
        names: &Names,
        records: &mut Records,
        now: Duration,
        record: u32,
    ) {
        let Some(id) = records.by_owner(record, OWN) else { return };
        let announcement = *records.announcement(id);
        if !announcement.has(LIVE) {
            return;
        }
        self.count(names, records, id, false);
        self.mark_stale(records, id);
        records.announcement_mut(id).set(LIVE, false);
        records.touch(record, false);
        if announcement.has(SENT) {
            self.change(records, now, id);
        } else {
            self.forget(records, id);
        }
    }

    pub(super) fn port_gone(&mut self, names: &Names, records: &mut Records, port: u32) {
        let log = std::mem::take(self.log(port));
        let mut ids: Vec<u32> = log
            .entries
            .iter()
            .filter(|entry| entry.1 != PORT_GONE && Self::is_current(records, &log, **entry))
            .map(|(_, id)| *id)
            .collect();
        let waits = |(_, index, id): &(Duration, u64, u32)| {
            let announcement = records.announcement(*id);
            (announcement.index == *index && announcement.has(HELD) && announcement.port == port)
                .then_some(*id)
        };
        ids.extend(self.held.iter().filter_map(waits));
        let was_sent = log.gone != 0 || ids.iter().any(|id| records.announcement(*id).has(SENT));
        if was_sent {
            self.index += 1;
            let index = self.index;
            let log = self.log(port);
            log.gone = index;
            log.entries.push_back((index, PORT_GONE));
        }
        for id in ids {
            let announcement = *records.announcement(id);
            if announcement.has(LIVE) {
                self.count(names, records, id, false);
                records.touch(announcement.record, false);
            }
            // A MAC that moved here needs its own withdrawal, because some members may still have it behind the
            // previous port.
            let announcement = records.announcement_mut(id);
            announcement.set(LIVE | HELD, false);
            if announcement.has(MOVED) && announcement.has(SENT) {
                self.append(records, id);
            } else {
                self.forget(records, id);
            }
        }
    }

    /// Counts the MAC's current log entry as stale.
    fn mark_stale(&mut self, records: &Records, id: u32) {
        let announcement = records.announcement(id);
        if announcement.has(HELD) || announcement.index == 0 {
            return;
        }
        let port = announcement.port;
        self.log(port).stale += 1;
    }

    /// Appends a MAC's change to the log, or holds it until the next second if the MAC exceeds the rate limit.
    fn change(&mut self, records: &mut Records, now: Duration, id: u32) {
        if records.announcement(id).has(HELD) {
            return;
        }
        let record = records.announcement(id).record;
        let record = records.record_mut(record);
        let second = u32::try_from(now.as_secs()).unwrap_or(u32::MAX);
        if record.second != second {
            (record.second, record.moves) = (second, 0);
        }
        if record.sent {
            record.sent = false;
            record.moves = record.moves.saturating_add(1);
        }
        if u32::from(record.moves) < self.moves_per_second {
            self.append(records, id);
            return;
        }
        self.index += 1;
        let announcement = records.announcement_mut(id);
        announcement.index = self.index;
        announcement.set(HELD, true);
        self.held.push_back((Duration::from_secs(now.as_secs() + 1), self.index, id));
    }

    fn append(&mut self, records: &mut Records, id: u32) {
        self.index += 1;
        let index = self.index;
        let announcement = records.announcement_mut(id);
        announcement.index = index;
        announcement.set(HELD, false);
        let (is_live, port) = (announcement.has(LIVE), announcement.port);
        if !is_live {
            self.tombstones.push_back((index, id));
        }
        let log = self.log(port);
        log.entries.push_back((index, id));
        if log.stale > log.entries.len() / 2 + STALE_SLACK {
            self.compact(records, port);
        }
    }

    fn compact(&mut self, records: &Records, port: u32) {
        let mut log = std::mem::take(self.log(port));
        let mut entries = std::mem::take(&mut log.entries);
        entries.retain(|entry| Self::is_current(records, &log, *entry));
        (log.entries, log.stale) = (entries, 0);
        *self.log(port) = log;
    }

    /// Removes an announcement that was never sent, or whose withdrawal every member has received.
    fn forget(&mut self, records: &mut Records, id: u32) {
        let version = records.announcement(id).version;
        if version.epoch == self.incarnation {
            self.forgotten = self.forgotten.max(version.sequence);
        }
        records.remove(id);
    }

    /// Removes the tombstones up to change `upto`.
    pub(super) fn purge_tombstones(&mut self, records: &mut Records, upto: u64) {
        while let Some((index, id)) = self.tombstones.front().copied()
            && index <= upto
        {
            self.tombstones.pop_front();
            let announcement = records.announcement(id);
            if announcement.owner == OWN
                && announcement.index == index
                && !announcement.has(LIVE | HELD)
            {
                self.mark_stale(records, id);
                self.forget(records, id);
            }
        }
    }

    /// Appends rate-limited announcements to the log once their release time has passed.
    pub(super) fn release_held(&mut self, records: &mut Records, now: Duration) {
        while let Some((until, index, id)) = self.held.front().copied()
            && until <= now
        {
            self.held.pop_front();
            let announcement = records.announcement(id);
            if announcement.owner == OWN && announcement.index == index && announcement.has(HELD) {
                self.append(records, id);
            }
        }
    }

    /// Resets the incarnation and all versions, for joining another cluster.
    pub(super) fn start_over(&mut self, names: &Names, records: &mut Records) {
        self.incarnation = 0;
        for id in records.of_owner(OWN, |_| true) {
            records.announcement_mut(id).version = Version { epoch: 0, sequence: 1 };
        }
        self.begin(names, records, 0);
    }

    /// Announces all MACs again under a higher incarnation. Pending withdrawals are dropped, because the new full set
    /// replaces the old one.
    pub(super) fn begin(&mut self, names: &Names, records: &mut Records, incarnation: u64) {
        self.incarnation = self.incarnation.max(incarnation);
        self.forgotten = 0;
        self.count = 0;
        self.tallies.clear();
        self.logs.clear();
        self.tombstones.clear();
        self.held.clear();
        for id in records.of_owner(OWN, |_| true) {
            let announcement = *records.announcement(id);
            if !announcement.has(LIVE) {
                self.forget(records, id);
                continue;
            }
            if self.incarnation > announcement.version.epoch
                && announcement.version != Version::LOWEST
            {
                records.announcement_mut(id).version =
                    Version { epoch: self.incarnation, sequence: 1 };
            }
            let announcement = records.announcement_mut(id);
            announcement.set(MOVED | HELD | SENT, false);
            self.count(names, records, id, true);
            self.append(records, id);
        }
    }
}
