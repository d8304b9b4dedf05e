//! Stations that other hosts announce: entries of their members that stay for as long as they are
//! announced, unless a frame says that the station is elsewhere.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bridge_model::types::{Fid, IndividualMac, MemberId};

use super::{Evidence, Learner, Step, is_local};
use crate::image::Image;
use crate::mac::{EntryView, LearnEvent, Learned, Refusal};

/// Steps of idleness from which on an announced entry is brought up to date; an entry expires at 7, and
/// is looked at twice in a step.
const FRESHEN_AFTER: u8 = 4;

/// What became of an announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shared {
    /// The table says so now.
    Done,
    /// A static entry says something else, and stays. The announcement counts when it goes.
    Static,
    /// Learning is off for the member, so it has no entries.
    Unlearned,
    /// The member is not in the image: say it again after the next one.
    NoPlace,
    /// A limit is reached. The station is known when one of its frames finds room.
    Refused,
}

/// Where announced stations are, by learning domain and address.
#[derive(Debug, Default)]
pub(super) struct Announced {
    members: HashMap<u64, MemberId>,
}

fn key(fid: Fid, mac: u64) -> u64 {
    u64::from(fid.0) << 48 | mac
}

impl Announced {
    pub(super) fn member(&self, fid: Fid, mac: u64) -> Option<MemberId> {
        if self.members.is_empty() { None } else { self.members.get(&key(fid, mac)).copied() }
    }

    pub(super) fn remove(&mut self, fid: Fid, mac: u64) -> Option<MemberId> {
        if self.members.is_empty() { None } else { self.members.remove(&key(fid, mac)) }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = (Fid, u64)> {
        self.members.keys().map(|key| (Fid((key >> 48) as u16), key & 0xffff_ffff_ffff))
    }

    /// Whether an entry is to be kept although its station was not heard, for it is announced there.
    pub(super) fn wants_fresh(&self, entry: &EntryView) -> bool {
        entry.idle_steps >= FRESHEN_AFTER && self.member(entry.fid, entry.mac) == Some(entry.member)
    }

    /// These numbers may soon mean something else.
    pub(super) fn retire(&mut self, members: &[(Fid, MemberId)], fids: &[Fid]) {
        if self.members.is_empty() || members.is_empty() && fids.is_empty() {
            return;
        }
        let members: BTreeSet<&(Fid, MemberId)> = members.iter().collect();
        let fids: BTreeSet<&Fid> = fids.iter().collect();
        self.members.retain(|key, member| {
            let fid = Fid((*key >> 48) as u16);
            !fids.contains(&fid) && !members.contains(&(fid, *member))
        });
    }
}

impl Learner {
    /// Another host announces a station: it is behind `member`, the host's member of `fid`; `None`: it
    /// announces it no longer.
    ///
    /// The entry is like one that was learned there, so the next frame from elsewhere moves it; but it
    /// does not age as long as it is announced. A withdrawal leaves an entry alone that names another
    /// member by now.
    pub fn share(&mut self, fid: Fid, mac: IndividualMac, member: Option<MemberId>) -> Shared {
        let mac = mac.get().to_u64();
        let Some(member) = member else {
            if let Some(before) = self.announced.remove(fid, mac) {
                self.remove_at(fid, mac, before);
            }
            return Shared::Done;
        };
        let Some(image) = self.image.clone() else { return Shared::NoPlace };
        let Some(slot) = image.port_of(fid, member) else { return Shared::NoPlace };
        if !image.policy(image.fid(fid).members, member).learns() {
            // Wherever it was announced before, it is not there any more.
            if let Some(before) = self.announced.remove(fid, mac) {
                self.remove_at(fid, mac, before);
            }
            return Shared::Unlearned;
        }
        if self.statics.contains_key(&(fid, mac)) {
            self.announced.members.insert(key(fid, mac), member);
            return Shared::Static;
        }
        let event = LearnEvent { mac, fid, member, moved_from: None };
        if !self.limits.admit(&self.writer, &image, &event, slot) {
            self.announced.remove(fid, mac);
            return Shared::Refused;
        }
        let learned = self.writer.learn(&event);
        self.recorder.learned(&image, &event, learned, Evidence::Announcement);
        match learned {
            Learned::New | Learned::Moved { .. } | Learned::Same => {
                self.flapping.announced(fid, mac, &image);
                self.journal.touch(fid, mac);
                self.announced.members.insert(key(fid, mac), member);
                Shared::Done
            }
            Learned::Refused(refusal) => {
                self.announced.remove(fid, mac);
                match refusal {
                    Refusal::Static => Shared::Static,
                    Refusal::Full | Refusal::Share | Refusal::Nobody => Shared::Refused,
                }
            }
        }
    }

    /// A station is announced no longer, and is still where it was: its entry ages from now on, like one that was learned.
    pub fn keep(&mut self, fid: Fid, mac: IndividualMac) {
        self.announced.remove(fid, mac.get().to_u64());
    }

    /// A station that was [kept](Self::keep) behind `member` goes after all, unless it has moved or is announced again.
    pub fn let_go(&mut self, fid: Fid, mac: IndividualMac, member: MemberId) {
        let mac = mac.get().to_u64();
        if self.announced.member(fid, mac).is_none() {
            self.remove_at(fid, mac, member);
        }
    }

    pub(super) fn remove_at(&mut self, fid: Fid, mac: u64, member: MemberId) {
        if self.writer.get(fid, mac).is_some_and(|entry| !entry.is_static && entry.member == member)
            && let Some(entry) = self.writer.remove(fid, mac)
        {
            self.recorder.removed(self.image.as_deref(), &entry, Step::Withdrawn);
            self.journal.touch(fid, mac);
        }
    }

    /// Entries that went although their stations are announced: those that aged, elsewhere than the
    /// announcements say, and static ones.
    pub(super) fn bring_back(&mut self, lapsed: Vec<(Fid, u64)>) {
        for (fid, mac) in lapsed {
            let member = self.announced.member(fid, mac);
            let address = bridge_model::types::MacAddr::from_u64(mac);
            if let (Some(_), Ok(address)) = (member, IndividualMac::try_from(address))
                && self.share(fid, address, member) == Shared::NoPlace
            {
                self.announced.remove(fid, mac);
            }
        }
    }

    /// Learned stations behind this host's own ports, but those of a shared segment that another host
    /// announces: of `count` buckets of the table from the bucket `from` on, and where to go on. So nobody
    /// waits while the whole table is walked.
    ///
    /// Entries that change their place in the table between two calls can be missed. Then
    /// [`layout`](Self::layout) is another one than before.
    pub fn local_entries_in(&self, from: u64, count: u64) -> (Vec<EntryView>, Option<u64>) {
        let is_local = |entry: &EntryView| {
            let image = self.image.as_ref();
            let is_used = |image: &Arc<Image>| is_local(image, entry.fid, entry.member);
            let is_theirs = self.announced.member(entry.fid, entry.mac) == Some(entry.member);
            let is_ours = !entry.is_static && !is_theirs;
            is_ours && self.is_in_force(entry) && image.is_some_and(is_used)
        };
        self.entries_in(from, count, is_local)
    }

    /// Another one each time that entries have changed their place in the table.
    pub fn layout(&self) -> (u64, u64) {
        (self.writer.buckets(), self.writer.statistics().displacements)
    }

    /// How many stations of other hosts are known by announcement.
    pub fn announced(&self) -> usize {
        self.announced.members.len()
    }
}
