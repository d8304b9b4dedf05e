//! Shows the underlay to the gateway, which decides whether this host is isolated.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::compile::{Link, PeerTable, UnderlayTable};
use bridge_model::types::{Name, SharedVec};
use failover::gateway::{Action, Event, LagHold, Peer, Underlay};
use fwd::underlay::PeerCell;
use protocols::lacp::Hold;
use protocols::underlay::{Machine, PeerView};
use wire::bfd::State;

use crate::drivers::failover::Keeper;

/// What the gateway has decided.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    hold: Option<Hold>,
    link: Link,
    /// A peer has answered since the start.
    was_answered: bool,
    /// The gateway was last shown a healthy underlay.
    is_healthy: bool,
    /// The peers of the last look, and whether BFD watches any of them.
    peers: SharedVec<PeerTable>,
    has_bfd: bool,
}

impl Uplink {
    /// Why this host stays out of shared LAGs, if it does.
    pub(super) const fn hold(&self) -> Option<Hold> {
        self.hold
    }

    /// Down if other gateways are to forward in place of this one.
    pub(super) const fn link(&self) -> Link {
        self.link
    }

    /// Looks again; `is_dark`: no link of the underlay has carrier.
    pub(super) fn follow(
        &mut self,
        is_dark: bool,
        (table, cells, machine): (&UnderlayTable, &BTreeMap<Name, Arc<PeerCell>>, &Machine),
        keeper: &Keeper,
    ) {
        let peers = table.peers.iter().map(|peer| Peer {
            name: &peer.name,
            is_watched: peer.bfd.is_some(),
            is_up: cells.get(&peer.name).is_none_or(|cell| cell.is_up()),
        });
        if self.peers != table.peers {
            self.has_bfd = table.peers.iter().any(|peer| peer.bfd.is_some());
        }
        self.peers.clone_from(&table.peers);
        // This runs every millisecond, so a healthy turn stops at the first peer and takes no lock.
        let reaches_peer =
            !self.has_bfd && peers.clone().any(|peer| peer.is_up) || !Peer::are_lost(peers.clone());
        let has_started = self.was_answered || table.peers.is_empty();
        let controller = if keeper.is_last_resort() { Link::Down } else { Link::Up };
        let is_healthy = has_started && controller == Link::Up && !is_dark && reaches_peer;
        if std::mem::replace(&mut self.is_healthy, is_healthy) && is_healthy && self.hold.is_none()
        {
            return;
        }
        let answers = |peer: PeerView| peer.bfd.is_none_or(|session| session.state == State::Up);
        let underlay = Underlay {
            carrier: if is_dark { Link::Down } else { Link::Up },
            peers: &peers.collect::<Vec<_>>(),
            is_answered: machine.peers().any(answers),
            controller,
        };
        self.was_answered |= underlay.is_answered;
        for action in keeper.handle(Event::Underlay(underlay)) {
            match action {
                Action::Uplink(link) => self.link = link,
                Action::HoldLags(None) => self.hold = None,
                Action::HoldLags(Some(LagHold::Starting)) => self.hold = Some(Hold::Starting),
                Action::HoldLags(Some(LagHold::Isolated)) => self.hold = Some(Hold::UplinkLost),
                _ => {}
            }
        }
    }
}
