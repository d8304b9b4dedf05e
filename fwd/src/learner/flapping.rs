//! Flap damping (forwarding rules M5 to M8). A MAC that moves too often is held: it stays at its bridge port for as long as
//! it is heard there, and follows its frames to another one when it is not.
//!
//! It takes two end hosts with one MAC, a loop, or a bond whose links nobody aggregates. Their frames still pass.
//! [`crate::holds`] says how workers report them.

use std::collections::HashMap;
use std::time::Duration;

use bridge_model::types::{Fid, MacAddr, MemberId};

use super::{Evidence, Learner, Turn, is_local};
use crate::holds::Holds;
use crate::image::Image;
use crate::mac::{EntryView, LearnEvent};

/// Moves in a second that hold nobody yet: no station that is moved on purpose makes more.
pub const MAX_MOVES: u32 = 10;
/// A held MAC follows a frame on another port if its own port stays quiet for so long. Each side of a MAC that makes
/// [`MAX_MOVES`] sends about this often, or more often.
pub const QUIET: Duration = Duration::from_millis(200);
/// In this time moves are counted.
const WINDOW: Duration = Duration::from_secs(1);
/// How long a station is held.
const HOLD: Duration = Duration::from_secs(30);
/// Stations whose moves are counted at once, at most: in a loop all of a bridge go to and fro.
const COUNTED: usize = 4096;
/// Stations that are held at once, at most.
const HELD: usize = 256;

/// A station that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// Its learning domain.
    pub fid: Fid,
    /// Its address.
    pub mac: MacAddr,
    /// Where it is held.
    pub at: MemberId,
    /// The other place that it has sent from last.
    pub other: MemberId,
    /// Until when.
    pub until: Duration,
    contest: Contest,
}

/// Which side of a held MAC has sent last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contest {
    /// The entry is right, and nothing is left to do.
    Settled,
    /// Only the other side has been heard since then.
    Claimed { since: Duration },
    /// The entry's own port answered a claim then.
    Answered { at: Duration },
}

/// What a hold asks of the learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Move the entry to the other side.
    Follow,
    /// Tell the other hosts again where the MAC is: some may have followed a claim and missed its answer.
    Announce,
}

impl Held {
    fn is(&self, fid: Fid, mac: u64) -> bool {
        self.fid == fid && self.mac.to_u64() == mac
    }

    /// The entry names this member now, whoever has moved it.
    fn moved_to(&mut self, member: MemberId) {
        if member != self.at {
            (self.other, self.at, self.contest) = (self.at, member, Contest::Settled);
        }
    }

    /// `entry` was read after the latest claim was taken.
    fn step(&mut self, entry: &EntryView, now: Duration) -> Option<Action> {
        let is_over = |since: Duration| now.saturating_sub(since) >= QUIET;
        let (contest, action) = match self.contest {
            Contest::Claimed { .. } if entry.idle_steps == 0 => {
                (Contest::Answered { at: now }, None)
            }
            Contest::Claimed { since } if is_over(since) => {
                (Contest::Settled, Some(Action::Follow))
            }
            Contest::Answered { at } if is_over(at) => (Contest::Settled, Some(Action::Announce)),
            contest => (contest, None),
        };
        self.contest = contest;
        action
    }
}

#[derive(Debug)]
pub(super) struct Flapping {
    pub(super) max_moves: u32,
    since: Duration,
    moves: HashMap<(Fid, u64), u32>,
    held: Vec<Held>,
}

impl Default for Flapping {
    fn default() -> Self {
        Self {
            max_moves: MAX_MOVES,
            since: Duration::ZERO,
            moves: HashMap::new(),
            held: Vec::new(),
        }
    }
}

impl Flapping {
    /// A station has moved from `other`. True if it is held from now on.
    pub(super) fn moved(
        &mut self,
        now: Duration,
        event: &LearnEvent,
        other: MemberId,
        holds: &Holds,
    ) -> bool {
        // It has followed a claim, or the move was under way when the hold began.
        if holds.contains(event.fid, event.mac) {
            return false;
        }
        if now.saturating_sub(self.since) >= WINDOW {
            self.since = now;
            self.moves.clear();
        }
        let key = (event.fid, event.mac);
        if self.moves.len() >= COUNTED && !self.moves.contains_key(&key) {
            return false;
        }
        let moves = self.moves.entry(key).or_default();
        *moves += 1;
        let is_held =
            *moves > self.max_moves && self.held.len() < HELD && holds.hold(event.fid, event.mac);
        if is_held {
            self.moves.remove(&key);
            let (fid, mac, at) = (event.fid, MacAddr::from_u64(event.mac), event.member);
            let (until, contest) = (now + HOLD, Contest::Settled);
            self.held.push(Held { fid, mac, at, other, until, contest });
        }
        is_held
    }

    /// Ends the holds of which a side was flushed, or is gone.
    pub(super) fn install(&mut self, image: &Image) {
        let is_void = |held: &Held| {
            [held.at, held.other].iter().any(|side| image.port_of(held.fid, *side).is_none())
        };
        self.release(&image.live.holds, is_void);
    }

    /// Ends the hold of a MAC that is deleted from the table.
    pub(super) fn forget(&mut self, fid: Fid, mac: u64, holds: &Holds) {
        self.moves.remove(&(fid, mac));
        self.release(holds, |held| held.is(fid, mac));
    }

    /// Another host has announced a MAC. That overrules a claim that came by a tunnel: if that side has sent last after
    /// all, its own host announces so.
    pub(super) fn announced(&mut self, fid: Fid, mac: u64, image: &Image) {
        if image.live.holds.contains(fid, mac)
            && let Some(held) = self.held.iter_mut().find(|held| held.is(fid, mac))
            && !is_local(image, fid, held.other)
        {
            held.contest = Contest::Settled;
        }
    }

    fn release(&mut self, holds: &Holds, ends: impl Fn(&Held) -> bool) {
        for held in self.held.extract_if(.., |held| ends(held)) {
            holds.release(held.fid, held.mac.to_u64());
        }
    }

    pub(super) fn held(&self) -> &[Held] {
        &self.held
    }
}

impl Learner {
    /// Decides the claims to held MACs, and ends the holds that are over. It has to run before the age clocks advance,
    /// which makes entries look quiet that are not.
    pub(super) fn review_holds(&mut self, now: Duration, turn: &mut Turn) {
        let Some(image) = self.image.clone() else { return };
        let mut all = std::mem::take(&mut self.flapping.held);
        all.retain_mut(|held| {
            let lasts = self.review_hold(&image, held, now, turn);
            if !lasts {
                image.live.holds.release(held.fid, held.mac.to_u64());
            }
            lasts
        });
        self.flapping.held = all;
    }

    /// False if the hold ends.
    fn review_hold(
        &mut self,
        image: &Image,
        held: &mut Held,
        now: Duration,
        turn: &mut Turn,
    ) -> bool {
        let (fid, mac) = (held.fid, held.mac.to_u64());
        let claim = image.live.holds.take_claim(fid, mac);
        let entry = self.writer.get(fid, mac);
        let Some(entry) = entry.filter(|entry| !entry.is_static && self.is_in_force(entry)) else {
            return false;
        };
        held.moved_to(entry.member);
        let claim = claim
            .filter(|claim| claim.member != held.at && image.port_of(fid, claim.member).is_some());
        if let Some(claim) = claim {
            held.other = claim.member;
            if claim.is_new || !matches!(held.contest, Contest::Claimed { .. }) {
                held.contest = Contest::Claimed { since: now };
            }
        }
        // Two hosts that each held the MAC behind the other one would deliver to neither end host.
        let is_disowned = claim.is_some()
            && is_local(image, fid, held.other)
            && !is_local(image, fid, held.at)
            && self.announced.member(fid, mac) != Some(held.at);
        let action = if is_disowned { Some(Action::Follow) } else { held.step(&entry, now) };
        let seen_at = |member| LearnEvent { mac, fid, member, moved_from: None };
        match action {
            Some(Action::Follow) => {
                self.event(image, &seen_at(held.other), Evidence::Claim, now, turn);
                // A MAC limit may have refused the move.
                held.moved_to(self.writer.get(fid, mac).map_or(held.at, |entry| entry.member));
            }
            Some(Action::Announce) if is_local(image, fid, held.at) => {
                // Only what was withdrawn gets a newer version; the two are sent as one.
                self.journal.note(fid, mac, None);
                self.note(image, &seen_at(held.at));
            }
            Some(Action::Announce) | None => {}
        }
        // A MAC that is still contested stays held, so the last claim is always decided.
        now < held.until || held.contest != Contest::Settled
    }
}
