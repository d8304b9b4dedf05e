//! Stage 2: frames to reserved destinations are relayed between trunks, or punted to the control plane.

mod protocol_ring;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ReservedAction;
use bridge_model::types::InterfaceId;
use rtrb::Producer;

use super::egress::{Egress, Origin};
use super::parse::Control;
use super::pseudowire::gated_action;
use super::rewrite::fits;
use crate::events::{self, PuntFrame};
use crate::frame::{Frame, Io};
use crate::image::{InterfaceImage, RelayImage};

pub(super) use protocol_ring::{ProtocolSender, TokenBucket};

/// Rate limit for control frames per interface, per second. A trunk with 4094 VLANs in per-VLAN spanning tree sends
/// about 2050.
const FRAMES_PER_SECOND: u64 = 10_000;

/// The rate-limited punt ring to the control plane.
#[derive(Debug)]
pub(super) struct Punt {
    ring: Producer<PuntFrame>,
    rate_limits: Box<[TokenBucket]>,
}

impl Punt {
    pub(super) fn new(ring: Producer<PuntFrame>, interfaces: usize, ticks_per_second: u64) -> Self {
        let limit = TokenBucket::new(FRAMES_PER_SECOND, ticks_per_second);
        Self { ring, rate_limits: vec![limit; interfaces + 1].into() }
    }

    /// Consumes, relays or drops one control frame.
    #[inline(never)]
    pub(super) fn handle_control<I: Io>(
        &mut self,
        egress: &mut Egress<I::Frame>,
        io: &mut I,
        interface: &InterfaceImage,
        frame: I::Frame,
        control: Control,
        origin: Origin,
    ) {
        // LACP has its own rate limit, so that a flood of other control frames cannot take a LAG down.
        if interface.lag_member != 0
            && control.action == ReservedAction::Consume(PuntReason::SlowProtocol)
        {
            if egress.protocol.send_lacp(frame.bytes(), origin.interface, origin.now) {
                egress.counters.count_consumed(origin.port, PuntReason::SlowProtocol);
                return egress.discard(io, frame);
            }
            return egress.drop(io, frame, DropReason::BpduRateLimit, origin);
        }
        if !self.admit(origin) {
            return egress.drop(io, frame, DropReason::BpduRateLimit, origin);
        }
        let gated = |image| gated_action(image, origin.interface, control.action, origin.now);
        match egress.pseudowires.image.as_deref().map_or(control.action, gated) {
            ReservedAction::Drop(reason) => egress.drop(io, frame, reason, origin),
            ReservedAction::Consume(reason) => {
                if self.push(&frame, reason, false, origin) {
                    egress.counters.count_consumed(origin.port, reason);
                    egress.discard(io, frame);
                } else {
                    egress.drop(io, frame, DropReason::PuntFull, origin);
                }
            }
            ReservedAction::Relay(snoop) => {
                if let Some(reason) = snoop
                    && !self.push(&frame, reason, true, origin)
                {
                    egress.counters.lost().snoops += 1;
                }
                relay(egress, io, interface, frame, control, origin);
            }
        }
    }

    fn admit(&mut self, origin: Origin) -> bool {
        let limit = limit_of(&mut self.rate_limits, origin.interface);
        limit.is_some_and(|limit| limit.take(origin.now))
    }

    fn push<F: Frame>(
        &mut self,
        frame: &F,
        reason: PuntReason,
        relayed: bool,
        origin: Origin,
    ) -> bool {
        if self.ring.is_full() {
            return false;
        }
        let punt = PuntFrame {
            reason,
            port: origin.port,
            interface: origin.interface,
            relayed,
            len: u32::try_from(frame.pkt_len()).unwrap_or(u32::MAX),
            ticks: origin.now,
            bytes: events::head(frame.bytes()),
        };
        self.ring.push(punt).is_ok()
    }
}

/// Returns the rate limit of an interface. Virtual interfaces share the last one.
fn limit_of<T>(limits: &mut [T], interface: InterfaceId) -> Option<&mut T> {
    limits.get_mut(interface.index().min(limits.len().saturating_sub(1)))
}

/// Relays a frame to the other trunks that carry its VLAN. The last trunk gets the original.
fn relay<I: Io>(
    egress: &mut Egress<I::Frame>,
    io: &mut I,
    interface: &InterfaceImage,
    frame: I::Frame,
    control: Control,
    origin: Origin,
) {
    let targets = interface.reserved.relay.iter().filter(|to| to.carries(control.vid));
    let mut pending = None;
    for to in targets.filter_map(RelayImage::to) {
        if let Some(to) = pending.replace(to)
            && let Some(copy) = egress.copy(io, &frame, &to, origin)
        {
            egress.send_priority(io, copy, &to, control.vid, origin.now);
        }
    }
    match pending {
        Some(to) if !fits(&frame, 0, &to) => {
            egress.drop(io, frame, DropReason::MtuExceeded, origin.for_egress(&to));
        }
        Some(to) => egress.send_priority(io, frame, &to, control.vid, origin.now),
        None => egress.drop(io, frame, DropReason::BpduNoRelay, origin),
    }
}
