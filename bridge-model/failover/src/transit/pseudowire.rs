//! One end of a pseudowire: decides when it passes BPDUs, and when data too.
//!
//! Each end checks its own gate in both directions, so the caution of one is enough. A gate is a deadline that only
//! echoed hellos extend, so a stall or a one-way underlay closes it without any thread having to act.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::NameHash;
use bridge_model::topology::{Pseudowire, VlanSet};
use bridge_model::types::{InterfaceId, Name, VlanId};
use wire::bpdu::PortFlags;

use super::hello::{Hello, Stamp, State};
use super::join::{Claims, Join};
use super::tree::{Side, Tree};
use super::{Action, Drain, Gate, Readings, ReceivedBpdu};
use crate::host::Host;
use crate::probing::{Continuity, Signal};
use crate::switch_port::{DATA_LAG, Message, SwitchPort, TreeId};
use crate::timing::Timing;

/// A BPDU through the pseudowire may overtake a claim through the switches by this much.
const CLAIM_LAG: Duration = Duration::from_millis(20);

/// The identity of a pseudowire. A change of it begins a new session.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) gateway: Name,
    pub(super) trunk: Name,
    host: Name,
    far_trunk: Name,
    sibling: Name,
    label: u8,
    interface: InterfaceId,
}

impl Plan {
    pub(super) fn of(host: Host<'_>, wire: &Pseudowire<'_>) -> Self {
        Self {
            gateway: wire.gateway.name.clone(),
            trunk: wire.local.name.clone(),
            host: host.view.host.clone(),
            far_trunk: wire.remote.name.clone(),
            sibling: wire.sibling.clone(),
            label: wire.label,
            interface: wire.interface(),
        }
    }
}

/// The link to the near switch port.
#[derive(Debug, Default)]
struct Port {
    up_since: Duration,
    /// This process saw the link come up. At a start, the port may long have been forwarding.
    is_new: bool,
    /// The MACs have been announced since the port opened.
    is_announced: bool,
    /// When the port first delivered data or a claim.
    opened_at: Option<Duration>,
    claim_at: Option<Duration>,
    /// A claim that arrives before this time may have crossed the switches before their ports agreed.
    claims_from: Duration,
    /// The VLANs with data in the current period and the one before.
    active: [VlanSet; 2],
    period_end: Duration,
    /// Data that is reported before this time may have arrived before the join.
    active_from: Duration,
    disputed_until: Duration,
    /// The port's last BPDU of each tree in which it has become a root port before the join.
    root_bpdus: BTreeMap<TreeId, Vec<u8>>,
}

/// A new cable's ports signal a topology change as they open. A port that turns from designated to root does not, and
/// the other switch would keep its MACs on the old path.
fn needs_topology_change(message: &Message) -> bool {
    let is_open_root = |it: PortFlags| it.is_learning() && !it.is_designated();
    message.bpdu.tree.as_ref().is_some_and(|it| it.flags.in_any(is_open_root))
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) plan: Plan,
    pub(super) timing: Timing,
    pub(super) devices: Vec<InterfaceId>,
    pub(super) linked: VlanSet,
    /// Both ends pass data.
    pub(super) is_joined: bool,
    /// The far port has delivered data since the ends joined.
    is_far_open: bool,
    run: u64,
    state: State,
    gate: Gate,
    tree: Tree,
    port: Option<Port>,
    /// The stamp of the sibling's newest hello.
    echo: Stamp,
    /// The sibling's newest hello with a current echo.
    far: Option<Hello>,
    sent: Option<Hello>,
    join: Join,
}

impl Session {
    pub(super) fn new(now: Duration, run: u64, plan: Plan) -> Self {
        Self {
            plan,
            timing: Timing::default(),
            devices: Vec::new(),
            linked: VlanSet::default(),
            is_joined: false,
            is_far_open: false,
            run,
            state: State::NoTree,
            gate: Gate::default(),
            tree: Tree::new(),
            port: Some(Port { up_since: now, ..Port::default() }),
            echo: Stamp::default(),
            far: None,
            sent: None,
            join: Join::default(),
        }
    }

    pub(super) fn set_connected(&mut self, now: Duration, is_connected: bool) {
        if is_connected {
            self.port.get_or_insert_with(|| Port {
                up_since: now,
                is_new: true,
                ..Port::default()
            });
        } else {
            self.port = None;
            self.tree.forget(Side::Near);
        }
    }

    pub(super) const fn switch_port(&self) -> &SwitchPort {
        &self.tree.near
    }

    pub(super) fn record_bpdu(
        &mut self,
        now: Duration,
        bpdu: ReceivedBpdu<'_>,
        actions: &mut Vec<Action>,
    ) {
        let Some(message) = Message::parse(bpdu.frame) else { return };
        if self.devices.contains(&bpdu.interface) {
            let is_first = !self.tree.has_heard(Side::Near);
            self.tree.record_near(now, &message);
            // If a bounce has not reached the switch, its port begins to listen only when its last BPDU has aged out.
            if let Some(port) = self.port.as_mut().filter(|_| is_first) {
                port.up_since = port.up_since.max(now.saturating_sub(self.tree.hello_time));
            }
            if let Some(port) = self.port.as_mut().filter(|_| self.tree.near.has_sent(&message)) {
                if !self.is_joined && needs_topology_change(&message) {
                    port.root_bpdus.insert(message.tree, bpdu.frame.to_vec());
                } else {
                    port.root_bpdus.remove(&message.tree);
                }
            }
        } else if bpdu.interface == self.plan.interface && self.state >= State::Listening {
            self.tree.far.record(now, &message);
            if bpdu.is_relayed {
                self.tree.record_delivery(now, &message);
            } else if self.join.admit(now, &self.tree, &message, bpdu.frame) {
                self.deliver(now, &message, bpdu.frame.to_vec(), actions);
            }
        }
    }

    fn deliver(
        &mut self,
        now: Duration,
        message: &Message,
        mut frame: Vec<u8>,
        actions: &mut Vec<Action>,
    ) {
        if needs_topology_change(message) {
            wire::bpdu::signal_topology_change(&mut frame);
        }
        self.tree.record_delivery(now, message);
        actions.push(Action::Relay(self.plan.trunk.clone(), frame));
    }

    pub(super) fn record_claim(&mut self, now: Duration, vid: VlanId) {
        self.tree.near.record_data(now, [vid].into_iter());
        if let Some(port) = self.port.as_mut().filter(|port| now >= port.claims_from) {
            port.claim_at = Some(now);
            port.opened_at.get_or_insert(now);
        }
    }

    pub(super) fn record_hello(&mut self, now: Duration, hello: &Hello) {
        let is_ours =
            (hello.label, hello.trunk) == (self.plan.label, NameHash::of(&self.plan.far_trunk));
        let is_old =
            |far: &Hello| far.stamp.run == hello.stamp.run && far.stamp.time > hello.stamp.time;
        if is_ours && !self.far.as_ref().is_some_and(is_old) {
            // The far end has begun anew, perhaps between two ticks. Only a claim sets it back for another reason.
            if self.far.as_ref().is_some_and(|far| hello.state < far.state) && !hello.hears_claims {
                self.join = Join::default();
            }
            let has_skipped =
                |far: &Hello| hello.stamp.time >= far.stamp.time + Timing::PSEUDOWIRE_HELLO * 2;
            self.join.record_hello(now, self.far.as_ref().is_some_and(has_skipped));
            self.echo = hello.stamp;
            if hello.echo.run == self.run && hello.echo.time <= now {
                self.far = Some(hello.clone());
            }
        }
    }

    pub(super) fn tick(
        &mut self,
        now: Duration,
        readings: &Readings,
        drain: Drain,
        actions: &mut Vec<Action>,
    ) {
        let hold = self.hold_time();
        self.far.take_if(|far| now >= far.echo.time + hold);
        let active = readings.active.get(&self.plan.trunk);
        self.watch_port(now, active);
        let state =
            self.obstacle(now, readings, drain).unwrap_or_else(|| self.progress(now, actions));
        self.enter(now, state, actions);
        // Earlier announcements were discarded, and a port that opens as an edge port signals no topology change.
        let has_opened = active.is_some() && self.tree.near.take_opened(now);
        let port = self.port.as_mut().filter(|port| port.opened_at.is_some());
        if port.is_some_and(|port| !std::mem::replace(&mut port.is_announced, true)) || has_opened {
            actions.push(Action::Rerouted(self.plan.gateway.clone()));
        }
    }

    /// Ends the session of a pseudowire that has left the site.
    pub(super) fn close(mut self, now: Duration, actions: &mut Vec<Action>) {
        self.enter(now, State::TrunkDown, actions);
    }

    fn watch_port(&mut self, now: Duration, active: Option<&VlanSet>) {
        let is_two_way =
            self.hears_claims(now) && self.far.as_ref().is_some_and(|far| far.hears_claims);
        let Some(port) = &mut self.port else { return };
        if now >= port.period_end {
            port.active[1] = std::mem::take(&mut port.active[0]);
            port.period_end = now + self.timing.probe_evidence();
        }
        if let Some(vids) = active.filter(|vids| !vids.is_empty() && now >= port.active_from) {
            self.tree.near.record_data(now, vids.iter());
            port.active[0].add(vids);
            port.opened_at.get_or_insert(now);
        }
        if self.join.released_at.is_some_and(|since| self.tree.is_disputed(since)) {
            port.disputed_until = now + Timing::PSEUDOWIRE_RETRY;
        } else if is_two_way {
            port.disputed_until = Duration::ZERO;
        }
        // A deaf trunk must stay cut, or the far port would open and close a one-way loop.
        if self.tree.is_deaf(now) {
            self.tree.forget(Side::Near);
        }
    }

    /// Returns the reason why this end cannot pass BPDUs, if there is one.
    fn obstacle(&self, now: Duration, readings: &Readings, drain: Drain) -> Option<State> {
        if drain == Drain::Drained || drain != Drain::None && self.interconnected().is_empty() {
            return Some(State::Drained);
        }
        let Some(port) = &self.port else { return Some(State::TrunkDown) };
        [
            (readings.has_stalled, State::Stalled),
            (now < port.disputed_until, State::OneWay),
            (!self.tree.has_heard(Side::Near), State::NoTree),
            // The BPDUs of a port that is still listening could block the only one that forwards.
            (self.state < State::Listening && self.is_settling(now, port), State::Settling),
        ]
        .into_iter()
        .find_map(|(applies, state)| applies.then_some(state))
    }

    /// Returns the next state of an end without an obstacle.
    fn progress(&mut self, now: Duration, actions: &mut Vec<Action>) -> State {
        let Some(far) = self.far.as_ref().filter(|far| far.state >= State::Ready) else {
            return State::Ready;
        };
        let (hears_claims, has_reached_far) = (self.hears_claims(now), far.has_bpdu);
        if self.state < State::Listening {
            // The tree does not notice a mute trunk, and might block the other for it.
            let is_one_way = far.state == State::Ready && hears_claims != far.hears_claims;
            return if is_one_way { State::Ready } else { State::Listening };
        }
        let is_silent = self.tree.is_silent(now);
        if now >= self.gate.bpdus || self.state == State::Forwarding && is_silent {
            return State::Ready;
        }
        if far.state < State::Listening {
            self.join = Join::default();
            return State::Listening;
        }
        if has_reached_far {
            self.join.catch_up();
        }
        // The far end may release first, and then cease to hear claims.
        let is_one_way = hears_claims != far.hears_claims && !has_reached_far;
        let claims = if is_one_way {
            Claims::OneWay
        } else if hears_claims {
            Claims::Heard
        } else {
            Claims::Unheard
        };
        for (message, frame) in self.join.release(now, &self.tree, claims) {
            self.deliver(now, &message, frame, actions);
        }
        if let Some(port) = self.port.as_mut().filter(|_| self.join.settle(&self.tree)) {
            // Only a claim after the ports' agreement shows a loop.
            (port.claim_at, port.claims_from) = (None, now + CLAIM_LAG);
        }
        let has_crossed = (self.tree.has_heard(Side::Far) || has_reached_far) && !is_silent;
        // Claims arrive only while both ports forward into one network.
        if self.join.is_complete(now, &self.tree) && has_crossed && !self.hears_claims(now) {
            State::Forwarding
        } else {
            State::Listening
        }
    }

    fn enter(&mut self, now: Duration, state: State, actions: &mut Vec<Action>) {
        let before = std::mem::replace(&mut self.state, state);
        let until = self.far.as_ref().map(|far| far.echo.time + self.hold_time());
        let from = |least| until.filter(|_| state >= least).unwrap_or_default();
        let gate = Gate { bpdus: from(State::Listening), data: from(State::Forwarding) };
        if std::mem::replace(&mut self.gate, gate) != gate {
            actions.push(Action::Gate(self.plan.interface, gate));
        }
        if before >= State::Listening && state < State::Listening {
            self.cut(now, actions);
        }
        if let Some(port) =
            self.port.as_mut().filter(|_| state == State::Forwarding && before != state)
        {
            // The tree may just have blocked the port.
            (port.active, port.active_from) = (Default::default(), now + DATA_LAG);
        }
        self.send_hello(now, actions);
        let is_joined =
            state == State::Forwarding && self.far.as_ref().is_some_and(|far| far.state == state);
        // The far port may open after the join, and this host's announcements have to pass it too.
        let is_far_open = is_joined
            && (self.is_far_open || self.far.as_ref().is_some_and(|far| !far.active.is_empty()));
        if (self.is_joined, self.is_far_open) != (is_joined, is_far_open) {
            (self.is_joined, self.is_far_open) = (is_joined, is_far_open);
            actions.push(Action::Rerouted(self.plan.gateway.clone()));
        }
        if is_joined {
            self.repeat_root_bpdus(actions);
        }
    }

    /// A root port may send only one BPDU, and the underlay may have lost it.
    fn repeat_root_bpdus(&mut self, actions: &mut Vec<Action>) {
        let Some(port) = &mut self.port else { return };
        for mut frame in std::mem::take(&mut port.root_bpdus).into_values() {
            wire::bpdu::signal_topology_change(&mut frame);
            actions.push(Action::Repeat(self.plan.far_trunk.clone(), self.plan.interface, frame));
        }
    }

    /// Passes the loss on to a blocked port, which then need not wait for the last BPDU to age out. A port that
    /// forwards is spared, because a bounce would stop it.
    fn cut(&mut self, now: Duration, actions: &mut Vec<Action>) {
        if self.tree.is_near_passive(now) && self.active().is_empty() {
            actions.extend(
                self.devices.iter().map(|id| Action::BounceIfQuick(*id, "the pseudowire is cut")),
            );
            self.set_connected(now, false);
            self.set_connected(now, true);
        }
        self.tree.forget(Side::Far);
        self.join = Join::default();
    }

    fn send_hello(&mut self, now: Duration, actions: &mut Vec<Action>) {
        let (hears_claims, has_bpdu) = (self.hears_claims(now), self.tree.has_heard(Side::Far));
        let is_known = |sent: &Hello| {
            (sent.state, sent.hears_claims, sent.has_bpdu) == (self.state, hears_claims, has_bpdu)
                && now < sent.stamp.time + Timing::PSEUDOWIRE_HELLO
        };
        if self.sent.as_ref().is_some_and(is_known) {
            return;
        }
        let hello = Hello {
            label: self.plan.label,
            state: self.state,
            hears_claims,
            has_bpdu,
            trunk: NameHash::of(&self.plan.trunk),
            stamp: Stamp { run: self.run, time: now },
            echo: self.echo,
            active: Box::new(self.active()),
        };
        actions.push(Action::Send(self.plan.sibling.clone(), self.sent.insert(hello).clone()));
    }

    fn active(&self) -> VlanSet {
        self.port.as_ref().map_or_default(|port| port.active[0].union(&port.active[1]))
    }

    /// The VLANs that both ports forward, so that the pseudowire is their path between the switches.
    fn interconnected(&self) -> VlanSet {
        let far = self.far.as_ref().filter(|_| self.is_joined);
        far.map_or_default(|far| far.active.intersection(&self.active()))
    }

    /// However slow the site's timers are, a one-way underlay must close the gates before the tree opens a port.
    fn hold_time(&self) -> Duration {
        self.timing.pseudowire_hold().min(self.tree.patience())
    }

    /// The time within which a claim arrives, if claims pass.
    fn claim_gap(&self) -> Duration {
        Signal::Claims.round(&self.timing) * 5 / 2
    }

    fn hears_claims(&self, now: Duration) -> bool {
        self.port
            .as_ref()
            .and_then(|port| port.claim_at)
            .is_some_and(|at| now < at + self.claim_gap())
    }

    /// Whether a port of 802.1D has not yet forwarded long enough for claims to test it.
    fn is_settling(&self, now: Duration, port: &Port) -> bool {
        self.opens_at(port).is_some_and(|at| now < at + self.claim_gap())
    }

    fn opens_at(&self, port: &Port) -> Option<Duration> {
        let latest = port.up_since + self.tree.forward_delay? * 2;
        Some(port.opened_at.map_or(latest, |at| at.min(latest)))
    }

    /// Whether the link is new, and its port has sent no BPDU yet or is listening as 802.1D does.
    fn is_listening(&self, now: Duration) -> bool {
        self.port.as_ref().filter(|port| port.is_new).is_some_and(|port| {
            Some(now) < self.opens_at(port)
                || port.opened_at.is_none() && !self.tree.has_heard(Side::Near)
        })
    }

    pub(super) fn add_continuity(&self, now: Duration, found: &mut Continuity) {
        let near = &self.tree.near;
        found.converging = near.converging(now).intersection(&self.linked);
        if self.join.released_at.is_some() {
            found.joined.clone_from(&self.linked);
            found.interconnecting = self.interconnected();
        } else if self.is_listening(now) {
            found.block(&self.linked);
        } else {
            found.block(&near.closed(now).union(&near.blocked(now)).intersection(&self.linked));
            // An MST instance that gave way to the sibling's port stays blocked until that port's BPDUs have aged out.
            found.converging.add(&near.partly_closed().intersection(&self.linked));
        }
    }

    /// Says why no data passes.
    pub(super) fn problem(&self, now: Duration) -> Option<String> {
        let Plan { host, trunk, sibling, far_trunk, .. } = &self.plan;
        let Some(far) = &self.far else {
            return Some(format!("{sibling} does not answer over the underlay"));
        };
        let (state, host, trunk) = match self.join.awaited(now, &self.tree) {
            Some(Side::Near) => (State::Settling, host, trunk),
            Some(Side::Far) => (State::Settling, sibling, far_trunk),
            None => (self.state, host, trunk).min((far.state, sibling, far_trunk)),
        };
        let hears_claims = self.sent.as_ref().is_some_and(|sent| sent.hears_claims);
        Some(match state {
            State::Drained => format!("{host} is starting, drained or about to be drained"),
            State::TrunkDown => format!("trunks/{trunk} is down"),
            State::Stalled => format!("a worker of {host} has stalled"),
            State::NoTree => format!("no BPDU arrives on trunks/{trunk}"),
            State::Settling => {
                format!("spanning tree has not yet opened the switch port of trunks/{trunk}")
            }
            State::Ready | State::Listening
                if hears_claims == far.hears_claims
                    || self.state.max(far.state) == State::Forwarding =>
            {
                "only BPDUs pass, until spanning tree has seen the new path".to_owned()
            }
            State::OneWay | State::Ready | State::Listening => {
                "a trunk, or the path between the switches, passes frames in one direction only"
                    .to_owned()
            }
            State::Forwarding => return None,
        })
    }
}
