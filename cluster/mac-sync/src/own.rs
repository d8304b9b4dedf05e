//! What this host announces: a log of changes for each port, with one current entry for each MAC.
//!
//! Each change has a number; the log of a port holds the numbers of the newest change of each MAC
//! behind it, ascending. An entry whose MAC has changed again is stale and skipped, and goes when
//! half of the log is stale. Logs are apart so that no port waits for another one's MACs.

use std::collections::VecDeque;
use std::time::Duration;

use super::names::{Names, fingerprint};
use super::records::{
    Announcement, HELD, Key, LAST_SEQUENCE, LIVE, MOVED, NONE, OWN, Records, TOLD, Version,
};

/// An entry that says that the port's MACs are gone, instead of a MAC.
pub(super) const PORT_GONE: u32 = NONE;
/// Stale entries that are not worth removing.
const STALE_SLACK: usize = 64;

/// The log of a port.
#[derive(Debug, Default)]
pub(super) struct PortLog {
    /// Numbers of changes and announcements.
    pub(super) entries: VecDeque<(u64, u32)>,
    stale: usize,
    /// When its MACs were gone: the change that says so.
    gone: u64,
}

impl PortLog {
    /// Where what follows on a change begins.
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

/// What this host announces.
#[derive(Debug, Default)]
pub(super) struct Own {
    pub(super) incarnation: u64,
    /// The number of the newest change.
    pub(super) index: u64,
    pub(super) logs: Vec<PortLog>,
    /// Withdrawals that some member may not know, by change.
    pub(super) tombstones: VecDeque<(u64, u32)>,
    /// Announcements that wait for the next second, with the number of the change.
    pub(super) held: VecDeque<(Duration, u64, u32)>,
    pub(super) count: u64,
    /// By bridge.
    tallies: Vec<Tally>,
    /// The highest sequence of this incarnation that was forgotten.
    forgotten: u64,
    moves_per_second: u32,
}

/// What identifies an announcement, the same on every host.
pub(super) fn print_of(names: &Names, key: Key, said: &Announcement) -> u64 {
    let domain = names.domain_fingerprint(key.domain()) ^ names.port_fingerprint(said.port);
    fingerprint([domain, key.mac(), said.version.epoch, said.version.sequence])
}

impl Own {
    pub(super) fn new(moves_per_second: u32) -> Self {
        Self { moves_per_second: moves_per_second.max(1), ..Self::default() }
    }

    /// The version of an event that is newer than everything that is known.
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

    /// Whether an entry is the newest word about its MAC.
    pub(super) fn is_current(records: &Records, log: &PortLog, (index, id): (u64, u32)) -> bool {
        if id == PORT_GONE {
            return log.gone == index;
        }
        let said = records.announcement(id);
        said.owner == OWN && said.index == index && !said.has(HELD)
    }

    fn count(&mut self, names: &Names, records: &Records, id: u32, is_there: bool) {
        let said = records.announcement(id);
        let key = records.key_of(said);
        let bridge = names.bridge_of(key.domain()) as usize;
        if self.tallies.len() <= bridge {
            self.tallies.resize(bridge + 1, Tally::default());
        }
        let tally = &mut self.tallies[bridge];
        tally.digest ^= print_of(names, key, said);
        for count in [&mut tally.count, &mut self.count] {
            *count = if is_there { *count + 1 } else { count.saturating_sub(1) };
        }
    }

    /// Of what it announces in these bridges.
    pub(super) fn tally(&self, bridges: impl IntoIterator<Item = u32>) -> Tally {
        let tallies = bridges.into_iter().filter_map(|bridge| self.tallies.get(bridge as usize));
        tallies.fold(Tally::default(), |sum, one| Tally {
            count: sum.count + one.count,
            digest: sum.digest ^ one.digest,
        })
    }

    pub(super) fn learned(
        &mut self,
        (names, records): (&Names, &mut Records),
        now: Duration,
        key: Key,
        port: u32,
    ) {
        let record = records.find_or_add(key);
        let version = self.version_after(records.newest_version(record));
        let id = if let Some(id) = records.by_owner(record, OWN) {
            let said = *records.announcement(id);
            if said.has(LIVE) && said.port == port {
                return;
            }
            if said.has(LIVE) {
                self.count(names, records, id, false);
            }
            self.unlog(records, id);
            let said = records.announcement_mut(id);
            said.set(MOVED, said.has(MOVED) || said.port != port);
            said.set(LIVE, true);
            (said.version, said.port) = (version, port);
            id
        } else {
            records.add((record, OWN), version, (port, 0))
        };
        self.count(names, records, id, true);
        self.change(records, now, id);
        records.touch_if_installed(record);
    }

    /// Ends the announcement of a MAC, if there is one.
    pub(super) fn gone(
        &mut self,
        (names, records): (&Names, &mut Records),
        now: Duration,
        record: u32,
    ) {
        let Some(id) = records.by_owner(record, OWN) else { return };
        let said = *records.announcement(id);
        if !said.has(LIVE) {
            return;
        }
        self.count(names, records, id, false);
        self.unlog(records, id);
        records.announcement_mut(id).set(LIVE, false);
        records.touch(record, false);
        if said.has(TOLD) {
            self.change(records, now, id);
        } else {
            self.forget(records, id);
        }
    }

    pub(super) fn port_gone(&mut self, (names, records): (&Names, &mut Records), port: u32) {
        let log = std::mem::take(self.log(port));
        let mut ids: Vec<u32> = log
            .entries
            .iter()
            .filter(|entry| entry.1 != PORT_GONE && Self::is_current(records, &log, **entry))
            .map(|(_, id)| *id)
            .collect();
        let waits = |(_, index, id): &(Duration, u64, u32)| {
            let said = records.announcement(*id);
            (said.index == *index && said.has(HELD) && said.port == port).then_some(*id)
        };
        ids.extend(self.held.iter().filter_map(waits));
        let told = log.gone != 0 || ids.iter().any(|id| records.announcement(*id).has(TOLD));
        if told {
            self.index += 1;
            let index = self.index;
            let log = self.log(port);
            log.gone = index;
            log.entries.push_back((index, PORT_GONE));
        }
        for id in ids {
            let said = *records.announcement(id);
            if said.has(LIVE) {
                self.count(names, records, id, false);
                records.touch(said.record, false);
            }
            // What was behind another port before may be there still, for some members.
            let said = records.announcement_mut(id);
            said.set(LIVE | HELD, false);
            if said.has(MOVED) && said.has(TOLD) {
                self.append(records, id);
            } else {
                self.forget(records, id);
            }
        }
    }

    /// The MAC is not in the log any more.
    fn unlog(&mut self, records: &Records, id: u32) {
        let said = records.announcement(id);
        if said.has(HELD) || said.index == 0 {
            return;
        }
        let port = said.port;
        self.log(port).stale += 1;
    }

    /// The newest word about a MAC goes to the log, now or in the next second.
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
        let said = records.announcement_mut(id);
        said.index = self.index;
        said.set(HELD, true);
        self.held.push_back((Duration::from_secs(now.as_secs() + 1), self.index, id));
    }

    fn append(&mut self, records: &mut Records, id: u32) {
        self.index += 1;
        let index = self.index;
        let said = records.announcement_mut(id);
        said.index = index;
        said.set(HELD, false);
        let (is_live, port) = (said.has(LIVE), said.port);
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

    /// Forgets an announcement that nobody knows, or that everybody knows to be withdrawn.
    fn forget(&mut self, records: &mut Records, id: u32) {
        let version = records.announcement(id).version;
        if version.epoch == self.incarnation {
            self.forgotten = self.forgotten.max(version.sequence);
        }
        records.remove(id);
    }

    /// Forgets withdrawals up to a change.
    pub(super) fn bury(&mut self, records: &mut Records, upto: u64) {
        while let Some((index, id)) = self.tombstones.front().copied()
            && index <= upto
        {
            self.tombstones.pop_front();
            let said = records.announcement(id);
            if said.owner == OWN && said.index == index && !said.has(LIVE | HELD) {
                self.unlog(records, id);
                self.forget(records, id);
            }
        }
    }

    /// What has waited long enough goes to the log.
    pub(super) fn release_held(&mut self, records: &mut Records, now: Duration) {
        while let Some((until, index, id)) = self.held.front().copied()
            && until <= now
        {
            self.held.pop_front();
            let said = records.announcement(id);
            if said.owner == OWN && said.index == index && said.has(HELD) {
                self.append(records, id);
            }
        }
    }

    /// Forgets every incarnation, for another cluster.
    pub(super) fn start_over(&mut self, (names, records): (&Names, &mut Records)) {
        self.incarnation = 0;
        for id in records.of_owner(OWN, |_| true) {
            records.announcement_mut(id).version = Version { epoch: 0, sequence: 1 };
        }
        self.begin((names, records), 0);
    }

    /// Announces everything anew, under a higher incarnation; withdrawals are void with the old set.
    pub(super) fn begin(&mut self, (names, records): (&Names, &mut Records), incarnation: u64) {
        self.incarnation = self.incarnation.max(incarnation);
        self.forgotten = 0;
        self.count = 0;
        self.tallies.clear();
        self.logs.clear();
        self.tombstones.clear();
        self.held.clear();
        for id in records.of_owner(OWN, |_| true) {
            let said = *records.announcement(id);
            if !said.has(LIVE) {
                self.forget(records, id);
                continue;
            }
            if self.incarnation > said.version.epoch {
                records.announcement_mut(id).version =
                    Version { epoch: self.incarnation, sequence: 1 };
            }
            let said = records.announcement_mut(id);
            said.set(MOVED | HELD | TOLD, false);
            self.count(names, records, id, true);
            self.append(records, id);
        }
    }
}
