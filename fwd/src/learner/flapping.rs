//! Flap damping (forwarding rules M5 to M8). A MAC that moves too often is pinned: it stays on its bridge port while it
//! sends there, and moves only once that port is quiet.
//!
//! Typical causes are two end hosts with one MAC, a loop, or a bond whose switch ports are not in a LAG. The frames are
//! still forwarded. [`crate::pins`] describes how workers report them.

use std::collections::HashMap;
use std::time::Duration;

use bridge_model::types::{BridgePortId, Fid, MacAddr};

use super::{LearnCause, Learner, PollOutcome, is_local};
use crate::image::Image;
use crate::mac::{EntryView, LearnEvent};
use crate::pins::PinTable;

/// Maximum moves per second before a MAC is pinned. No deliberate migration moves a MAC more often.
pub const MAX_MOVES: u32 = 10;
/// A pinned MAC moves to another port once its own port has seen no frame from it for this long. A MAC that flaps at
/// [`MAX_MOVES`] sends on each of its two ports at least about this often.
pub const QUIET: Duration = Duration::from_millis(200);
/// The window in which moves are counted.
const WINDOW: Duration = Duration::from_secs(1);
/// The time for which a MAC stays pinned.
const PIN_TIME: Duration = Duration::from_secs(30);
/// Maximum number of MACs whose moves are counted at once. In a loop, all MACs of a bridge flap.
const MAX_COUNTED: usize = 4096;
/// Maximum number of pinned MACs.
const MAX_PINNED: usize = 256;

/// A flapping MAC that is pinned to one bridge port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinnedMac {
    pub fid: Fid,
    pub mac: MacAddr,
    /// The bridge port that the MAC is pinned to.
    pub at: BridgePortId,
    /// The other bridge port that it last sent from.
    pub other: BridgePortId,
    /// The time at which the pin expires.
    pub until: Duration,
    conflict: Conflict,
}

/// Tracks on which of its two bridge ports a pinned MAC last sent a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Conflict {
    /// The entry is correct and no action is pending.
    Settled,
    /// Since `since`, the MAC has sent only on the other bridge port.
    MoveRequested { since: Duration },
    /// After a move request, the MAC sent again on its pinned bridge port at time `at`.
    Defended { at: Duration },
}

/// An action that the learner takes for a pinned MAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Move the entry to the other bridge port.
    Follow,
    /// Announce the MAC to the other hosts again. Some may have moved it on a move request and missed the later frame
    /// on the pinned port.
    Announce,
}

impl PinnedMac {
    fn matches(&self, fid: Fid, mac: u64) -> bool {
        self.fid == fid && self.mac.to_u64() == mac
    }

    /// Records the entry's current bridge port, whatever moved it.
    fn moved_to(&mut self, bridge_port: BridgePortId) {
        if bridge_port != self.at {
            (self.other, self.at, self.conflict) = (self.at, bridge_port, Conflict::Settled);
        }
    }

    /// Advances the conflict state. `entry` must be read after taking the latest move request.
    fn step(&mut self, entry: &EntryView, now: Duration) -> Option<Action> {
        let is_over = |since: Duration| now.saturating_sub(since) >= QUIET;
        let (conflict, action) = match self.conflict {
            Conflict::MoveRequested { .. } if entry.idle_steps == 0 => {
                (Conflict::Defended { at: now }, None)
            }
            Conflict::MoveRequested { since } if is_over(since) => {
                (Conflict::Settled, Some(Action::Follow))
            }
            Conflict::Defended { at } if is_over(at) => (Conflict::Settled, Some(Action::Announce)),
            conflict => (conflict, None),
        };
        self.conflict = conflict;
        action
    }
}

#[derive(Debug)]
pub(super) struct Flapping {
    pub(super) max_moves: u32,
    since: Duration,
    moves: HashMap<(Fid, u64), u32>,
    pinned: Vec<PinnedMac>,
}

impl Default for Flapping {
    fn default() -> Self {
        Self {
            max_moves: MAX_MOVES,
            since: Duration::ZERO,
            moves: HashMap::new(),
            pinned: Vec::new(),
        }
    }
}

impl Flapping {
    /// Counts a move away from `other`. Returns true if the MAC becomes pinned.
    pub(super) fn record_move(
        &mut self,
        now: Duration,
        event: &LearnEvent,
        other: BridgePortId,
        pins: &PinTable,
    ) -> bool {
        // Do not count moves of a pinned MAC: either the learner made the move, or it was in flight when the MAC was
        // pinned.
        if pins.contains(event.fid, event.mac) {
            return false;
        }
        if now.saturating_sub(self.since) >= WINDOW {
            self.since = now;
            self.moves.clear();
        }
        let key = (event.fid, event.mac);
        if self.moves.len() >= MAX_COUNTED && !self.moves.contains_key(&key) {
            return false;
        }
        let moves = self.moves.entry(key).or_default();
        *moves += 1;
        let is_pinned = *moves > self.max_moves
            && self.pinned.len() < MAX_PINNED
            && pins.pin(event.fid, event.mac);
        if is_pinned {
            self.moves.remove(&key);
            let (fid, mac, at) = (event.fid, MacAddr::from_u64(event.mac), event.bridge_port);
            let (until, conflict) = (now + PIN_TIME, Conflict::Settled);
            self.pinned.push(PinnedMac { fid, mac, at, other, until, conflict });
        }
        is_pinned
    }

    /// Unpins each MAC whose pinned or other bridge port is no longer in the image.
    pub(super) fn install(&mut self, image: &Image) {
        let is_stale = |pin: &PinnedMac| {
            [pin.at, pin.other].iter().any(|side| image.port_of(pin.fid, *side).is_none())
        };
        self.release(&image.live.pins, is_stale);
    }

    /// Unpins a MAC that is deleted from the table.
    pub(super) fn forget(&mut self, fid: Fid, mac: u64, pins: &PinTable) {
        self.moves.remove(&(fid, mac));
        self.release(pins, |pin| pin.matches(fid, mac));
    }

    /// Cancels a pinned MAC's pending move to a tunnel when another host announces the MAC. If the MAC did last send
    /// behind that tunnel, the host there announces it.
    pub(super) fn record_announcement(&mut self, fid: Fid, mac: u64, image: &Image) {
        if image.live.pins.contains(fid, mac)
            && let Some(pin) = self.pinned.iter_mut().find(|pin| pin.matches(fid, mac))
            && !is_local(image, fid, pin.other)
        {
            pin.conflict = Conflict::Settled;
        }
    }

    fn release(&mut self, pins: &PinTable, ends: impl Fn(&PinnedMac) -> bool) {
        for pin in self.pinned.extract_if(.., |pin| ends(pin)) {
            pins.unpin(pin.fid, pin.mac.to_u64());
        }
    }

    pub(super) fn pinned(&self) -> &[PinnedMac] {
        &self.pinned
    }
}

impl Learner {
    /// Resolves move requests for pinned MACs and removes expired pins. Must run before the age clocks advance, which
    /// makes active entries look quiet.
    pub(super) fn review_pins(&mut self, now: Duration, outcome: &mut PollOutcome) {
        let Some(image) = self.image.clone() else { return };
        let mut all = std::mem::take(&mut self.flapping.pinned);
        all.retain_mut(|pin| {
            let lasts = self.review_pin(&image, pin, now, outcome);
            if !lasts {
                image.live.pins.unpin(pin.fid, pin.mac.to_u64());
            }
            lasts
        });
        self.flapping.pinned = all;
    }

    /// Resolves one pinned MAC's move request. Returns false if the pin should be removed.
    fn review_pin(
        &mut self,
        image: &Image,
        pin: &mut PinnedMac,
        now: Duration,
        outcome: &mut PollOutcome,
    ) -> bool {
        let (fid, mac) = (pin.fid, pin.mac.to_u64());
        let request = image.live.pins.take_request(fid, mac);
        let entry = self.writer.get(fid, mac);
        let Some(entry) = entry.filter(|entry| !entry.is_static && self.is_valid(entry)) else {
            return false;
        };
        pin.moved_to(entry.bridge_port);
        let request = request.filter(|request| {
            request.bridge_port != pin.at && image.port_of(fid, request.bridge_port).is_some()
        });
        if let Some(request) = request {
            pin.other = request.bridge_port;
            if request.is_new || !matches!(pin.conflict, Conflict::MoveRequested { .. }) {
                pin.conflict = Conflict::MoveRequested { since: now };
            }
        }
        // Move at once if the MAC sends locally but is pinned to a tunnel whose host does not announce it. Otherwise
        // two hosts could each pin the MAC behind the other, and neither end host would get its frames.
        let is_unannounced = request.is_some()
            && is_local(image, fid, pin.other)
            && !is_local(image, fid, pin.at)
            && self.announced.bridge_port(fid, mac) != Some(pin.at);
        let action = if is_unannounced { Some(Action::Follow) } else { pin.step(&entry, now) };
        let seen_at = |bridge_port| LearnEvent { mac, fid, bridge_port, moved_from: None };
        match action {
            Some(Action::Follow) => {
                self.apply_event(image, &seen_at(pin.other), LearnCause::MoveRequest, now, outcome);
                // A MAC limit may have refused the move.
                pin.moved_to(self.writer.get(fid, mac).map_or(pin.at, |entry| entry.bridge_port));
            }
            Some(Action::Announce) if is_local(image, fid, pin.at) => {
                // Record a withdrawal first, because only that gives the MAC's announcement a newer version. Both
                // changes are sent as one.
                self.journal.record(fid, mac, None);
                self.journal_event(image, &seen_at(pin.at));
            }
            Some(Action::Announce) | None => {}
        }
        // A MAC with an open conflict stays pinned, so the last move request is always resolved.
        now < pin.until || pin.conflict != Conflict::Settled
    }
}
