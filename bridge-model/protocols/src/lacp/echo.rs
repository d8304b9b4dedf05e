//! The echo check, which finds a link that fails towards a partner with the long timeout.
//!
//! Such a partner signals Sync for 90 s after it has last heard a port. But each of its PDUs echoes the port's last
//! known state, so the port keeps changing that state and watches the echo follow. It changes the Activity bit, which
//! has no effect while the partner is active. Markers would not do: Open vSwitch answers none.

use std::time::Duration;

use bridge_model::lacp::Rate;
use wire::lacpdu::{Lacpdu, Participant, State};

use super::FAST_PERIOD;
use super::receive::RETRIES;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Echo {
    /// The port signals the opposite of its configured activity.
    pub(super) is_inverted: bool,
    /// The partner has followed a change. Until then a stale echo proves nothing.
    is_proven: bool,
    stale_count: u8,
    /// PDUs before this time do not count. They are replies, or have waited in a queue together.
    next_round: Duration,
}

impl Echo {
    /// Records a PDU that arrived on the port `actor`.
    pub(super) fn record(&mut self, now: Duration, pdu: &Lacpdu, actor: &Participant, rate: Rate) {
        let in_use = State::ACTIVITY.with(State::SYNC).with(State::COLLECTING);
        let is_needed = pdu.actor.state.only(in_use.with(State::TIMEOUT)) == in_use;
        if !is_needed || rate != Rate::Fast || !pdu.partner.is_same_port(actor) {
            *self = Self::default();
        } else if now >= self.next_round {
            self.next_round = now + FAST_PERIOD / 2;
            if pdu.partner.state.has(State::ACTIVITY) == actor.state.has(State::ACTIVITY) {
                self.is_proven |= self.is_inverted;
                (self.is_inverted, self.stale_count) = (!self.is_inverted, 0);
            } else {
                self.stale_count = self.stale_count.saturating_add(1);
            }
        }
    }

    /// Whether the partner has stopped hearing the port.
    pub(super) const fn is_lost(&self) -> bool {
        self.is_proven && self.stale_count >= RETRIES
    }
}
