//! The cache state of one IP address, and whether it is certain enough to answer requests.

use std::time::Duration;

use bridge_model::types::{BridgePortId, MacAddr};

use super::message::Claim;
use super::{Cache, Entry, Key, Owner, Seeded, Sighting, State};

#[derive(Clone, Copy, Debug)]
pub(super) struct Known {
    pub(super) mac: MacAddr,
    is_router: Option<bool>,
    pub(super) is_seeded: bool,
    /// Whether the seed is only a route, which the claim of another MAC replaces.
    pub(super) yields: bool,
    /// The bridge port by which `mac` last sent a message about the address.
    via: Option<BridgePortId>,
    /// When `mac` last sent a message about the address.
    heard: Option<Duration>,
    /// When `mac` last sent a message with everything that a reply needs; `None` if the entry has become unconfirmed
    /// since.
    confirmed: Option<Duration>,
    /// When an unanswered request was forwarded to `mac`.
    asked: Option<Duration>,
    /// When `mac` last probed for the address.
    probed: Option<Duration>,
    /// When another MAC last took the address or, for a seeded address, claimed it.
    contested: Option<(Duration, MacAddr)>,
    /// The number of changes of owner, each within [`Cache::DUPLICATE_WINDOW`] of the one before.
    moves: u8,
    /// The owner with which the workers currently reply.
    pub(super) published: Option<Owner>,
}

pub(super) fn is_within(moment: Option<Duration>, span: Duration, now: Duration) -> bool {
    moment.is_some_and(|moment| now.saturating_sub(moment) < span)
}

impl Known {
    pub(super) const fn new(mac: MacAddr) -> Self {
        Self {
            mac,
            is_router: None,
            is_seeded: false,
            yields: false,
            via: None,
            heard: None,
            confirmed: None,
            asked: None,
            probed: None,
            contested: None,
            moves: 0,
            published: None,
        }
    }

    /// Replaces the entry's state with a configured (seeded) binding (rule S8).
    pub(super) const fn seed(&mut self, seed: &Seeded) {
        let (is_router, published) = (seed.is_router, self.published);
        *self = Self { is_router, is_seeded: true, published, ..Self::new(seed.mac) };
    }

    /// Turns a seeded entry into a learned one. Returns false if its owner was never heard.
    pub(super) const fn unseed(&mut self) -> bool {
        self.is_seeded = false;
        self.unconfirm();
        self.heard.is_some()
    }

    /// Updates the entry from a claim by `mac` (rule S5).
    pub(super) fn record_claim(
        &mut self,
        now: Duration,
        via: BridgePortId,
        mac: MacAddr,
        claim: Claim,
    ) {
        let is_claimed = matches!(claim, Claim::Owns { .. } | Claim::Uses);
        if claim == Claim::Contests && mac == self.mac {
            self.probed = Some(now);
        }
        if claim == Claim::Contests || (mac != self.mac && !is_claimed) {
            return self.unconfirm();
        }
        if mac != self.mac {
            if self.is_seeded && !self.yields {
                self.contested = Some((now, mac));
                return;
            }
            let before = if self.is_contested(now) { self.moves } else { 0 };
            *self = Self {
                contested: Some((now, self.mac)),
                moves: before.saturating_add(1),
                published: self.published,
                ..Self::new(mac)
            };
        }
        (self.heard, self.via) = (Some(now), Some(via));
        if let Claim::Owns { is_router } | Claim::Role { is_router } = claim {
            self.is_router = Some(is_router);
        }
        if matches!(claim, Claim::Owns { .. }) {
            (self.confirmed, self.asked) = (Some(now), None);
        }
    }

    /// Stops replies for a learned address until its owner confirms it again.
    pub(super) const fn unconfirm(&mut self) {
        (self.confirmed, self.asked) = (None, None);
    }

    /// Returns whether the owner is due to be verified (rule S6), and if so starts waiting for its reply.
    pub(super) fn begin_verifying(&mut self, now: Duration) -> bool {
        let is_recent = is_within(self.confirmed, Cache::VERIFY_AFTER, now);
        let is_due = !self.is_seeded && !is_recent && self.asked.is_none();
        if is_due {
            self.asked = Some(now);
        }
        is_due
    }

    /// Whether another MAC had or claimed the address lately.
    pub(super) fn is_contested(&self, now: Duration) -> bool {
        is_within(self.contested.map(|(at, _)| at), Cache::DUPLICATE_WINDOW, now)
    }

    fn is_duplicate(&self, now: Duration) -> bool {
        self.moves >= Cache::DUPLICATE_MOVES && self.is_contested(now)
    }

    pub(super) fn has_aged(&self, ageing: Duration, now: Duration) -> bool {
        !self.is_seeded && !is_within(self.heard, ageing, now)
    }

    /// Returns the owner as it was last heard or seeded, if its flag R is known.
    pub(super) fn last_owner(&self) -> Option<Owner> {
        Some(Owner { mac: self.mac, is_router: self.is_router? })
    }

    /// Returns the owner to reply with, if it is seeded or confirmed.
    pub(super) fn owner(&self, now: Duration) -> Option<Owner> {
        let is_overdue = self.asked.is_some() && !is_within(self.asked, Cache::VERIFY_TIMEOUT, now);
        let is_confirmed = is_within(self.confirmed, Cache::CONFIRMED_FOR, now)
            && !is_overdue
            && !self.is_duplicate(now);
        self.last_owner().filter(|_| self.is_seeded || is_confirmed)
    }

    pub(super) const fn sighting(&self, is_static: bool) -> Sighting {
        let Self { mac, is_router, via, heard, probed, .. } = *self;
        Sighting { mac, is_router, is_static, via, heard, probed }
    }

    pub(super) fn entry(&self, key: Key, now: Duration) -> Entry {
        let state = match self.published {
            Some(_) => State::Answered,
            None if self.is_duplicate(now) => State::Duplicate,
            None => State::Unconfirmed,
        };
        Entry {
            key,
            mac: self.mac,
            is_router: self.is_router.filter(|_| key.ip.is_ipv6()),
            is_seeded: self.is_seeded,
            state,
            idle: self.heard.map(|heard| now.saturating_sub(heard)),
            rival: self.contested.filter(|_| self.is_contested(now)).map(|(_, mac)| mac),
        }
    }
}
