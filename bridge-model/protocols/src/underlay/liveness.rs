//! Peer liveness from a BFD session: its packets over UDP (RFC 5881, RFC 5883), and the mapping of its state to peer up
//! or down.
//!
//! A peer starts as up. It goes down when an established session fails, or when none is established within three
//! detection times of the first packet sent. The peer's `AdminDown` counts as a failure too, since nothing else shows
//! that it is alive (RFC 5882 section 4.2).

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::topology::BfdTimers;
use wire::bfd::{Control, Diagnostic, PORT_MULTIHOP, PORT_SINGLE_HOP, State, Trailer};
use wire::ip::{Datagram, Header, PROTOCOL_UDP};

use super::bfd::{Reaction, SLOW, Session};
use super::random::Random;
use super::view::{BfdView, Hops};

/// The TTL of BFD packets. A received packet with a lower one has passed a router (RFC 5881 section 5).
pub(super) const TTL: u8 = 255;
/// The DSCP of BFD packets: CS6, network control (RFC 4594 section 3.1), so that congestion does not affect liveness.
const DSCP: u8 = 48;
/// The number of detection times without an established session after which a peer is declared down.
const STARTUP_DETECTION_TIMES: u32 = 3;

/// A change of a peer's liveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Up,
    Down(Diagnostic),
}

/// The BFD session with one peer, and the liveness derived from it.
#[derive(Clone, Debug)]
pub(super) struct Watch {
    session: Session,
    /// Our UDP source port, which is constant and unique to the session (RFC 5881 section 4).
    source_port: u16,
    pub(super) hops: Hops,
    /// The BFD packet trailer from this peer that was last reported to the caller.
    pub(super) trailer: Option<Trailer>,
    peer_is_up: bool,
    /// When a session that never came up counts as failed.
    deadline: Option<Duration>,
    has_sent: bool,
    /// The last packet could not be sent, because no next hop was resolved.
    is_stuck: bool,
    ups: u64,
    last_change: Duration,
}

impl Watch {
    pub(super) fn new(
        now: Duration,
        timers: BfdTimers,
        hops: Hops,
        (discriminator, source_port): (u32, u16),
        random: &mut Random,
    ) -> Self {
        Self {
            session: Session::new(now, timers, discriminator, random),
            source_port,
            hops,
            trailer: None,
            peer_is_up: true,
            deadline: None,
            has_sent: false,
            is_stuck: false,
            ups: 0,
            last_change: now,
        }
    }

    pub(super) const fn source_port(&self) -> u16 {
        self.source_port
    }

    pub(super) const fn peer_is_up(&self) -> bool {
        self.peer_is_up
    }

    pub(super) const fn session(&self) -> &Session {
        &self.session
    }

    pub(super) fn set_timers(&mut self, now: Duration, timers: BfdTimers, random: &mut Random) {
        self.session.set_timers(now, timers, random);
    }

    /// The longer of the times to find a failure, and to come up again at the slow rate.
    pub(super) fn lag(&self) -> Duration {
        self.session.detection_time().filter(|_| self.peer_is_up).unwrap_or_default().max(SLOW * 2)
    }

    pub(super) fn due(&self) -> Option<Duration> {
        [self.session.due(), self.deadline].into_iter().flatten().min()
    }

    /// Whether a packet received on `port` with this TTL may belong to the session. A single-hop packet must come from
    /// the link. A multihop session accepts both ports, because the peer may consider us on its own link.
    pub(super) fn admits(&self, port: u16, ttl: u8) -> bool {
        match (self.hops, port) {
            (_, PORT_SINGLE_HOP) => ttl == TTL,
            (Hops::Multi, PORT_MULTIHOP) => true,
            _ => false,
        }
    }

    pub(super) fn receive(
        &mut self,
        now: Duration,
        packet: &Control,
        random: &mut Random,
    ) -> (Option<Control>, Option<Verdict>) {
        let reaction = self.session.receive(now, packet, random);
        self.react(now, reaction)
    }

    pub(super) fn tick(
        &mut self,
        now: Duration,
        random: &mut Random,
    ) -> (Option<Control>, Option<Verdict>) {
        let reaction = self.session.tick(now, random);
        let (send, mut verdict) = self.react(now, reaction);
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.deadline = None;
            if self.peer_is_up {
                self.peer_is_up = false;
                verdict = Some(Verdict::Down(Diagnostic::TIME_EXPIRED));
            }
        }
        (send, verdict)
    }

    fn react(&mut self, now: Duration, reaction: Reaction) -> (Option<Control>, Option<Verdict>) {
        let Reaction { send, left } = reaction;
        let Some(left) = left else { return (send, None) };
        self.last_change = now;
        if self.session.state() == State::Up {
            self.ups += 1;
            self.deadline = None;
            self.peer_is_up = true;
            return (send, Some(Verdict::Up));
        }
        let fell = left == State::Up && self.peer_is_up;
        if fell {
            self.peer_is_up = false;
        }
        (send, fell.then(|| Verdict::Down(self.session.diagnostic())))
    }

    /// Records whether a control packet could be sent.
    pub(super) fn record_send(&mut self, now: Duration, has_left: bool) {
        self.is_stuck = !has_left;
        if has_left && !self.has_sent {
            self.has_sent = true;
            if self.session.state() != State::Up {
                let timers = self.session.timers();
                let detection = timers.interval.max(SLOW) * u32::from(timers.multiplier);
                self.deadline = Some(now + detection * STARTUP_DETECTION_TIMES);
            }
        }
    }

    /// Handles a newly resolved next hop. Returns true if the session was waiting for one.
    pub(super) fn wake(&mut self, now: Duration) -> bool {
        if self.is_stuck {
            self.is_stuck = false;
            self.session.wake(now);
            return true;
        }
        false
    }

    /// Takes the session administratively down, and makes its next packet due at once.
    pub(super) fn give_up(&mut self, now: Duration, random: &mut Random) {
        self.admin_down(now, random);
        self.session.wake(now);
    }

    /// Takes the session administratively down, and returns the packet that signals this.
    pub(super) fn admin_down(&mut self, now: Duration, random: &mut Random) -> Control {
        self.last_change = now;
        self.deadline = None;
        self.session.admin_down(now, random)
    }

    /// The IP packet that carries `payload`, a control packet with its trailers. Each `copy` of a packet has another
    /// source port, so that routers do not hash all of them onto one link.
    pub(super) fn packet(
        &self,
        (local, remote): (IpAddr, IpAddr),
        payload: &[u8],
        copy: u16,
    ) -> Option<Vec<u8>> {
        let port = match self.hops {
            Hops::Single => PORT_SINGLE_HOP,
            Hops::Multi => PORT_MULTIHOP,
        };
        let ports = (self.source_port ^ copy, port);
        let datagram = Datagram::build((local, remote), ports, payload, true)?;
        let mut header = Header::new(local, remote, PROTOCOL_UDP, TTL);
        header.dscp = DSCP;
        header.packet(&datagram)
    }

    pub(super) fn view(&self) -> BfdView {
        let (remote_state, remote_diagnostic) = self.session.remote();
        let (local_discriminator, remote_discriminator) = self.session.discriminators();
        BfdView {
            state: self.session.state(),
            diagnostic: self.session.diagnostic(),
            remote_state,
            remote_diagnostic,
            hops: self.hops,
            local_discriminator,
            remote_discriminator,
            transmit_interval: self.session.interval(),
            detection_time: self.session.detection_time(),
            ups: self.ups,
            last_change: self.last_change,
            peer_is_up: self.peer_is_up,
        }
    }
}
