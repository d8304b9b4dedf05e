//! One LAG member: its state machines, and the signals between them.

use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::{Aggregation, GroupConfig, MemberConfig, Mode, Rate};
use wire::lacpdu::{Lacpdu, Marker, Participant, State, System};

use super::mux::{Input, Mux, MuxState, Verdict};
use super::receive::{Identity, ReceiveState, Receiver, is_mistaken};
use super::timers::{Churn, Limit, Transmitter};
use super::view::{Counters, Data, Hold, WhyNot};
use super::{FAST_PERIOD, SLOW_PERIOD};

/// Maximum number of marker responses per second.
const MARKERS: usize = 5;
/// How long a looped or unexpected PDU is remembered: the long timeout, because a sender without a partner uses the
/// slow rate.
const HEARD_FOR: Duration = Duration::from_secs(90);

/// How long a port keeps collecting frames after its partner has learned that the port is out of sync.
pub const LINGER: Duration = Duration::from_millis(500);

/// A port of the LAG.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) config: MemberConfig,
    /// The actor information in every PDU of this port, except the state.
    identity: Participant,
    mode: Mode,
    rate: Rate,
    pub(super) link: Link,
    pub(super) receiver: Receiver,
    pub(super) mux: Mux,
    transmitter: Transmitter,
    actor_churn: Churn,
    partner_churn: Churn,
    markers: Limit<MARKERS>,
    /// Why the host holds the port out of sync, if it does.
    pub(super) hold: Option<Hold>,
    /// Until when the last PDU received from our own system is remembered.
    own_heard: Option<Duration>,
    /// Until when the last PDU received on a static LAG is remembered.
    unwanted_heard: Option<Duration>,
    /// Why the selection logic rejects the port.
    pub(super) refusal: Option<WhyNot>,
    /// The data frame state that was last reported to the caller.
    pub(super) data: Data,
    /// Whether the port has carried data since its current partner was first heard.
    has_worked: bool,
    /// Until when the port still collects frames after it has signalled the partner that it is leaving.
    lingers_until: Option<Duration>,
    /// See [`MemberView::needs_bounce`](super::MemberView::needs_bounce).
    pub(super) needs_bounce: bool,
    pub(super) counters: Counters,
}

impl Member {
    pub(super) fn new(group: &GroupConfig, config: MemberConfig) -> Self {
        Self {
            config,
            identity: identity(group, &config),
            mode: group.mode,
            rate: group.rate,
            link: Link::Down,
            receiver: Receiver::new(),
            mux: Mux::default(),
            transmitter: Transmitter::new(),
            actor_churn: Churn::default(),
            partner_churn: Churn::default(),
            markers: Limit::new(),
            hold: None,
            own_heard: None,
            unwanted_heard: None,
            refusal: Some(WhyNot::LinkDown),
            data: Data::Closed,
            has_worked: false,
            lingers_until: None,
            needs_bounce: false,
            counters: Counters::default(),
        }
    }

    /// Applies a new configuration. A port restarts if its identity changes, or LACP is turned on or off.
    pub(super) fn configure(&mut self, now: Duration, group: &GroupConfig, config: MemberConfig) {
        let was_static = self.is_static();
        (self.config, self.mode, self.rate) = (config, group.mode, group.rate);
        let identity = identity(group, &config);
        if identity != self.identity || was_static != self.is_static() {
            self.identity = identity;
            let link = self.link;
            self.set_link(now, Link::Down);
            self.receiver.forget();
            self.detach(now);
            self.set_link(now, link);
        }
    }

    /// The actor information of this port.
    pub(super) fn actor(&self) -> Participant {
        let mut state = self.identity.state.with(self.mux.state.bits());
        let of = |is_set: bool, bit: State| if is_set { bit } else { State(0) };
        let is_active = (self.mode == Mode::Active) != self.receiver.echo.is_inverted;
        state = state
            .with(of(is_active, State::ACTIVITY))
            .with(of(self.rate == Rate::Fast, State::TIMEOUT))
            .with(of(self.receiver.state == ReceiveState::Expired, State::EXPIRED))
            .with(of(self.receiver.state == ReceiveState::Defaulted, State::DEFAULTED));
        Participant { state, ..self.identity }
    }

    pub(super) fn set_link(&mut self, now: Duration, link: Link) {
        if self.link == link {
            return;
        }
        (self.link, self.needs_bounce) = (link, false);
        match link {
            Link::Up => self.receiver.link_up(now),
            Link::Down => {
                self.receiver.link_down();
                (self.own_heard, self.unwanted_heard) = (None, None);
                self.transmitter.reset();
            }
        }
    }

    /// Handles a received LACPDU, and returns whether it came from a partner.
    pub(super) fn receive_pdu(&mut self, now: Duration, pdu: &Lacpdu) -> bool {
        if self.link == Link::Down {
            return false;
        }
        self.counters.received += 1;
        if self.is_static() {
            self.unwanted_heard = Some(now + HEARD_FOR);
            return false;
        }
        if pdu.actor.system.mac == self.identity.system.mac {
            // The link loops back to us, or to another host of this LAG.
            self.counters.own += 1;
            self.own_heard = Some(now + HEARD_FOR);
            return false;
        }
        self.own_heard = None;
        let (actor, was_heard) = (self.actor(), !self.receiver.echo.is_lost());
        if self.receiver.record(now, pdu, &actor, self.rate) == Identity::Other {
            self.detach(now);
        }
        self.needs_bounce = self.receiver.echo.is_lost() && (was_heard || self.needs_bounce);
        if is_mistaken(pdu, &self.actor()) {
            self.transmitter.is_needed = true;
        }
        true
    }

    /// The response to a marker request, within the rate limit.
    pub(super) fn marker(&mut self, now: Duration, marker: Marker) -> Option<Vec<u8>> {
        let response = marker.response().filter(|_| self.link == Link::Up)?;
        self.counters.markers += 1;
        self.markers.take(now).then(|| response.frame(self.config.mac))
    }

    /// Detaches the port from its aggregator.
    fn detach(&mut self, now: Duration) {
        let input = Input { verdict: Verdict::Unselected, is_ready: false, partner_in_sync: false };
        self.mux.run(now, input);
        self.has_worked = false;
    }

    /// Runs the receive timers: the partner's timeout, and the expiry of looped or unexpected PDUs.
    pub(super) fn tick(&mut self, now: Duration) {
        self.own_heard.take_if(|until| *until <= now);
        self.unwanted_heard.take_if(|until| *until <= now);
        if self.receiver.deadline.is_some_and(|deadline| deadline <= now) {
            match self.receiver.state {
                ReceiveState::Current => {
                    self.counters.expired += 1;
                    let partner = self.receiver.partner.state;
                    self.needs_bounce = self.rate == Rate::Fast
                        && partner.has(State::DISTRIBUTING)
                        && !partner.has(State::TIMEOUT);
                }
                _ => self.counters.defaulted += 1,
            }
            self.receiver.handle_timeout(now);
        }
    }

    pub(super) fn is_static(&self) -> bool {
        self.mode == Mode::Static
    }

    pub(super) const fn hears_unwanted_lacp(&self) -> bool {
        self.unwanted_heard.is_some()
    }

    pub(super) const fn hears_itself(&self) -> bool {
        self.own_heard.is_some()
    }

    /// Whether both this port and its partner are aggregatable.
    pub(super) fn is_aggregatable(&self) -> bool {
        self.config.aggregation == Aggregation::Aggregatable
            && self.receiver.partner.state.has(State::AGGREGATION)
    }

    pub(super) fn verdict(&self) -> Verdict {
        self.refusal.as_ref().map_or(Verdict::Selected, WhyNot::verdict)
    }

    /// Runs the mux machine. `all_selected` means that no other port needs to be waited for, and `fallback` that this
    /// port works without a partner.
    pub(super) fn run_mux(&mut self, now: Duration, all_selected: bool, fallback: bool) {
        let needs_no_partner = fallback || self.is_static();
        let is_ready = all_selected || needs_no_partner || self.mux.has_waited(now);
        let partner_in_sync = needs_no_partner || self.receiver.partner.state.has(State::SYNC);
        self.mux.run(now, Input { verdict: self.verdict(), is_ready, partner_in_sync });
    }

    /// Returns how to treat data frames. A port that left cleanly keeps collecting until the partner confirms that it
    /// has stopped sending, or frames in flight would be lost. The wait is bounded: Open vSwitch never confirms, and
    /// sends a copy of every flooded frame to a port that it took out of the LAG. A port that waits for an expired
    /// partner collects too, because the partner starts to send as soon as it hears us.
    pub(super) fn wanted_data(&mut self, now: Duration) -> Data {
        if self.mux.state == MuxState::Working {
            (self.has_worked, self.lingers_until) = (true, None);
            return Data::Open;
        }
        let partner = self.receiver.partner.state;
        let knows = self.mux.state == MuxState::Attached || !self.receiver.believes_in_sync;
        let until = self.lingers_until.or(knows.then_some(now + LINGER));
        let has_stopped =
            knows && !partner.has(State::DISTRIBUTING) || until.is_some_and(|until| until <= now);
        let lingers = self.has_worked
            && !has_stopped
            && self.verdict() != Verdict::Unselected
            && self.receiver.state == ReceiveState::Current
            && self.receiver.is_matched
            && !partner.has(State::DEFAULTED);
        (self.has_worked, self.lingers_until) = (lingers, until.filter(|_| lingers));
        let awaits_partner = self.mux.state == MuxState::Attached && self.receiver.has_stale_sync;
        if lingers || awaits_partner { Data::Collecting } else { Data::Closed }
    }

    /// Runs the timers, and returns the PDU to send, if any.
    pub(super) fn run_timers(&mut self, now: Duration) -> Option<Vec<u8>> {
        let partner = self.receiver.partner;
        let is_up = self.link == Link::Up;
        let in_sync = self.mux.state >= MuxState::Attached;
        let is_expected = is_up && !self.is_static() && self.verdict() != Verdict::Standby;
        self.actor_churn.run(now, is_expected && !in_sync);
        self.partner_churn.run(now, is_expected && !partner.state.has(State::SYNC));
        let talks = self.mode == Mode::Active || partner.state.has(State::ACTIVITY);
        let is_fast = partner.state.has(State::TIMEOUT);
        let period = if is_fast { FAST_PERIOD } else { SLOW_PERIOD };
        self.transmitter.set_period(now, (is_up && talks).then_some(period));
        let actor = self.actor();
        self.transmitter.run(now, &actor).then(|| {
            self.counters.sent += 1;
            Lacpdu::new(actor, partner).frame(self.config.mac)
        })
    }

    /// Detaches a port that is being removed, and returns its last PDU if it had a partner.
    pub(super) fn final_pdu(&mut self, now: Duration) -> Option<Vec<u8>> {
        self.detach(now);
        let has_partner = self.receiver.state == ReceiveState::Current;
        has_partner.then(|| Lacpdu::new(self.actor(), self.receiver.partner).frame(self.config.mac))
    }

    pub(super) fn record_send_failure(&mut self, now: Duration) {
        self.counters.sent = self.counters.sent.saturating_sub(1);
        self.counters.unsent += 1;
        self.transmitter.record_send_failure(now);
    }

    pub(super) const fn churn(&self) -> [&Churn; 2] {
        [&self.actor_churn, &self.partner_churn]
    }

    /// When the next timer of this port expires.
    pub(super) fn due(&self, now: Duration) -> Option<Duration> {
        let is_waiting = self.mux.state == MuxState::Waiting && !self.mux.has_waited(now);
        [
            self.receiver.deadline,
            self.own_heard,
            self.unwanted_heard,
            self.lingers_until,
            self.mux.wait.filter(|_| is_waiting),
            self.transmitter.due(),
            self.actor_churn.due(),
            self.partner_churn.due(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

fn identity(group: &GroupConfig, config: &MemberConfig) -> Participant {
    let state = match config.aggregation {
        Aggregation::Aggregatable => State::AGGREGATION,
        Aggregation::Individual => State(0),
    };
    let GroupConfig { system: System { priority, mac }, key, .. } = *group;
    Participant { system: System { priority, mac }, key, port: config.port, state }
}
