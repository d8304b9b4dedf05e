//! Reports underlay health to the gateway state machine, which decides whether this host is isolated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{Link, PeerTable, UnderlayTable};
use bridge_model::reach::Reach;
use bridge_model::types::{Name, SharedVec};
use failover::gateway::{Isolation, LagHold, Peer, StepBack, Underlay};
use fwd::underlay::AtomicPeer;
use protocols::lacp::Hold;
use protocols::underlay::{Machine, PeerView};
use wire::bfd::State;

use crate::drivers::failover::LeaseKeeper;

/// The gateway's decision on whether this host is isolated.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    hold: Option<Hold>,
    step_back: Option<StepBack>,
    /// Whether a peer answered at the last report. Reports go on until one does.
    was_answered: bool,
    /// Whether the last report to the gateway was of a healthy underlay.
    is_healthy: bool,
    /// The value in the last report to the gateway.
    reach: Reach,
    /// The tunnel peers at the last check. `has_bfd` says whether BFD monitors any of them.
    peers: SharedVec<PeerTable>,
    has_bfd: bool,
}

impl Uplink {
    /// Returns the reason, if any, why this host stays out of its MLAGs.
    pub(super) const fn hold(&self) -> Option<Hold> {
        self.hold
    }

    /// Returns the reason, if any, why other gateways should forward in place of this one.
    pub(super) const fn step_back(&self) -> Option<StepBack> {
        self.step_back
    }

    /// Whether the underlay is healthy, so that no timer of the gateway depends on further reports.
    pub(super) fn is_settled(&self) -> bool {
        self.is_healthy && self.hold.is_none() && self.reach != Reach::NotReached
    }

    /// Re-evaluates underlay health. `has_no_link` means that no underlay link has carrier.
    pub(super) fn follow(
        &mut self,
        now: Duration,
        has_no_link: bool,
        (table, slots, machine): (&UnderlayTable, &BTreeMap<Name, Arc<AtomicPeer>>, &Machine),
        keeper: &LeaseKeeper,
    ) {
        let peers = table.peers.iter().map(|peer| Peer {
            name: &peer.name,
            is_watched: peer.bfd.is_some(),
            is_up: slots.get(&peer.name).is_none_or(|slot| slot.is_up()),
        });
        if self.peers != table.peers {
            self.has_bfd = table.peers.iter().any(|peer| peer.bfd.is_some());
        }
        self.peers.clone_from(&table.peers);
        // This runs in every iteration, so the healthy path stops at the first live peer and takes no lock.
        let reaches_peer =
            !self.has_bfd && peers.clone().any(|peer| peer.is_up) || !Peer::are_lost(peers.clone());
        let is_answered = self.was_answered || table.peers.is_empty();
        let controller = if keeper.is_last_resort() { Link::Down } else { Link::Up };
        let is_healthy = is_answered
            && controller == Link::Up
            && !has_no_link
            && reaches_peer
            && !keeper.is_outdone();
        let reach = match machine.gets_replies(now) {
            Some(true) => Reach::Reached,
            Some(false) => Reach::NotReached,
            None => Reach::Unknown,
        };
        let is_steady =
            std::mem::replace(&mut self.reach, reach) == reach && reach != Reach::NotReached;
        let was_healthy = std::mem::replace(&mut self.is_healthy, is_healthy);
        if was_healthy && is_healthy && is_steady && self.hold.is_none() {
            return;
        }
        let answers = |peer: PeerView| peer.bfd.is_none_or(|session| session.state == State::Up);
        let underlay = Underlay {
            carrier: if has_no_link { Link::Down } else { Link::Up },
            peers: &peers.collect::<Vec<_>>(),
            is_answered: machine.peers().any(answers),
            reach,
            controller,
        };
        self.was_answered = underlay.is_answered;
        let Isolation { step_back, hold } =
            keeper.enter(|gateway, now| gateway.follow_underlay(now, underlay));
        self.step_back = step_back;
        self.hold = hold.map(|hold| match hold {
            LagHold::Starting => Hold::Starting,
            LagHold::Isolated => Hold::UplinkLost,
        });
    }
}
