//! The receive machine of a port (IEEE 802.1AX clause 6.4.12), which records the partner's information.
//!
//! ```text
//!                link up              silence               silence
//!  PortDisabled ---------> Expired ------------> Defaulted
//!       ^                   ^  |  PDU              |  PDU
//!       | link down         |  '----> Current <----'
//!       '-- (any)           '-----------'
//! ```
//!
//! `INITIALIZE` is not a state here: the partner information is simply reset. `LACP_DISABLED` does not exist, since the
//! member of a static LAG passes no PDU to this machine.

use std::time::Duration;

use bridge_model::lacp::Rate;
use wire::lacpdu::{Lacpdu, Participant, State};

use super::echo::Echo;
use super::{EXPIRED_AFTER, FAST_PERIOD, SLOW_PERIOD};

/// The number of PDUs that may be missed in a row, unless the partner requests more.
pub(super) const RETRIES: u8 = 3;
/// Maximum retry count that a partner can request; enough for it to restart.
const MOST_RETRIES: u8 = 10;

/// The state of a port's receive machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReceiveState {
    /// The link is down. The last partner is remembered.
    PortDisabled,
    /// The partner has timed out, or no PDU has arrived yet.
    Expired,
    /// No PDU has arrived for so long that the port has no partner.
    Defaulted,
    /// A PDU from the partner has arrived within the timeout.
    Current,
}

impl ReceiveState {
    /// Returns the state's name as shown to users.
    pub const fn name(self) -> &'static str {
        match self {
            Self::PortDisabled => "link-down",
            Self::Expired => "expired",
            Self::Defaulted => "defaulted",
            Self::Current => "current",
        }
    }

    /// The state after an event.
    pub(super) const fn after(self, event: ReceiveEvent) -> Self {
        match (self, event) {
            (_, ReceiveEvent::LinkDown) => Self::PortDisabled,
            (Self::PortDisabled, ReceiveEvent::LinkUp) | (Self::Current, ReceiveEvent::Silence) => {
                Self::Expired
            }
            (Self::Expired, ReceiveEvent::Silence) => Self::Defaulted,
            (Self::Expired | Self::Defaulted | Self::Current, ReceiveEvent::Pdu) => Self::Current,
            // A PDU that was in flight when the link went down does not bring it up.
            (Self::PortDisabled | Self::Defaulted, ReceiveEvent::Silence)
            | (Self::PortDisabled, ReceiveEvent::Pdu)
            | (Self::Expired | Self::Defaulted | Self::Current, ReceiveEvent::LinkUp) => self,
        }
    }
}

/// An input to the receive machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReceiveEvent {
    LinkUp,
    LinkDown,
    Pdu,
    Silence,
}

/// Whether the partner is the one that was known before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Identity {
    Same,
    Other,
}

/// The receive machine and the partner information that it has recorded.
#[derive(Clone, Debug)]
pub(super) struct Receiver {
    pub(super) state: ReceiveState,
    /// The partner; all zero if there is none. Its `SYNC` bit is set only while its PDUs describe
    /// us correctly, and not while `has_stale_sync` holds.
    pub(super) partner: Participant,
    /// The partner's last PDU described this port correctly.
    pub(super) is_matched: bool,
    /// The partner's last PDU showed this port as in sync.
    pub(super) believes_in_sync: bool,
    /// The partner signals Sync although it does not hear us: its echo is stale, or it signals Expired while this port
    /// is not distributing. It drops our frames whatever its other bits say.
    pub(super) has_stale_sync: bool,
    /// Outlasts a loss of carrier, which the partner may not have noticed.
    pub(super) echo: Echo,
    /// When the partner times out.
    pub(super) deadline: Option<Duration>,
}

impl Receiver {
    pub(super) fn new() -> Self {
        Self {
            state: ReceiveState::PortDisabled,
            partner: DEFAULT_PARTNER,
            is_matched: false,
            believes_in_sync: false,
            has_stale_sync: false,
            echo: Echo::default(),
            deadline: None,
        }
    }

    /// Whether a partner was heard and has not been defaulted.
    pub(super) const fn has_partner(&self) -> bool {
        self.partner.port.number != 0
    }

    /// Handles the link coming up.
    pub(super) fn link_up(&mut self, now: Duration) {
        if self.state != self.state.after(ReceiveEvent::LinkUp) {
            self.expire(now);
        }
    }

    /// Handles the link going down.
    pub(super) fn link_down(&mut self) {
        self.state = self.state.after(ReceiveEvent::LinkDown);
        self.partner.state = self.partner.state.without(State::SYNC);
        self.deadline = None;
    }

    /// Resets the partner to the default, e.g. when it is heard on another port while this link is down.
    pub(super) const fn forget(&mut self) {
        self.partner = DEFAULT_PARTNER;
        self.is_matched = false;
    }

    /// Handles the expiry of `deadline`.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        self.echo = Echo::default();
        match self.state.after(ReceiveEvent::Silence) {
            ReceiveState::Expired => self.expire(now),
            state => {
                self.state = state;
                self.deadline = None;
                self.forget();
            }
        }
    }

    fn expire(&mut self, now: Duration) {
        self.state = ReceiveState::Expired;
        // Treat the partner as requesting the fast rate, so that we send once a second.
        let state = self.partner.state.without(State::SYNC).with(State::TIMEOUT);
        self.partner.state = state;
        self.deadline = Some(now + EXPIRED_AFTER);
    }

    /// Records a PDU that arrived on the port `actor`. The caller ignores PDUs while the link is
    /// down.
    pub(super) fn record(
        &mut self,
        now: Duration,
        pdu: &Lacpdu,
        actor: &Participant,
        rate: Rate,
    ) -> Identity {
        let aggregation = |state: State| state.only(State::AGGREGATION);
        let is_same = pdu.actor.is_same_port(&self.partner)
            && aggregation(pdu.actor.state) == aggregation(self.partner.state);
        // The partner of an individual link can be in sync without describing us correctly (recordPDU).
        self.is_matched = !pdu.actor.state.has(State::AGGREGATION)
            || pdu.partner.is_same_port(actor)
                && aggregation(pdu.partner.state) == aggregation(actor.state);
        self.believes_in_sync = pdu.partner.state.has(State::SYNC);
        let is_distributing = is_same && actor.state.has(State::DISTRIBUTING);
        let is_expired = !is_distributing && pdu.actor.state.has(State::SYNC.with(State::EXPIRED));
        self.echo.record(now, pdu, actor, rate);
        self.has_stale_sync = self.is_matched && (is_expired || self.echo.is_lost());
        self.partner = pdu.actor;
        // Our next PDU echoes the cleared bit, which makes the partner reply at once (`update_NTT`). A change of its
        // Expired bit alone would not be sent before its next periodic PDU.
        if !self.is_matched || self.has_stale_sync {
            self.partner.state = self.partner.state.without(State::SYNC);
        }
        self.state = self.state.after(ReceiveEvent::Pdu);
        let period = match rate {
            Rate::Fast => FAST_PERIOD,
            Rate::Slow => SLOW_PERIOD,
        };
        let retries = pdu.retry.map_or(RETRIES, |retry| retry.actor.clamp(RETRIES, MOST_RETRIES));
        self.deadline = Some(now + period * u32::from(retries));
        if is_same { Identity::Same } else { Identity::Other }
    }
}

/// The default partner: passive, individual, with the long timeout.
const DEFAULT_PARTNER: Participant = Participant {
    system: wire::lacpdu::System { priority: 0, mac: bridge_model::types::MacAddr::ZERO },
    key: 0,
    port: wire::lacpdu::Port { priority: 0, number: 0 },
    state: State(0),
};

/// Whether the partner's view of us is wrong, so that it needs a PDU (`update_NTT`).
pub(super) fn is_mistaken(pdu: &Lacpdu, actor: &Participant) -> bool {
    let compared = State::ACTIVITY.with(State::TIMEOUT).with(State::SYNC).with(State::AGGREGATION);
    !pdu.partner.is_same_port(actor)
        || pdu.partner.state.only(compared) != actor.state.only(compared)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ReceiveEvent::{LinkDown, LinkUp, Pdu, Silence};
    use ReceiveState::{Current, Defaulted, Expired, PortDisabled};

    #[test]
    fn case_21_receive_machine_handles_every_event_in_every_state() {
        let table = [
            // Each row: the state, and the next state on link up, link down, PDU and silence.
            (PortDisabled, [Expired, PortDisabled, PortDisabled, PortDisabled]),
            (Expired, [Expired, PortDisabled, Current, Defaulted]),
            (Defaulted, [Defaulted, PortDisabled, Current, Defaulted]),
            (Current, [Current, PortDisabled, Current, Expired]),
        ];
        for (from, to) in table {
            assert_eq!([LinkUp, LinkDown, Pdu, Silence].map(|event| from.after(event)), to);
        }
    }
}
