//! Gives flooding the time that other frames leave (forwarding rules B1 to B6).
//!
//! A frame is flooded at once while the [`Budget`] lasts. Later ones wait in the [`Backlog`], which is served at the
//! end of each iteration. Copies never wait: they are made with the tables and leases of the moment when they leave.

mod budget;
mod lists;
mod queues;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::Fid;

use super::Worker;
use super::egress::{Delivery, Egress, Flooding, Ingress};
use super::lookup::{Destination, destination};
use super::parse::Parsed;
use super::scratch::Scratch;
use crate::events::{self, DropSample};
use crate::frame::{BURST, Frame, Io};
use crate::image::{BridgePortImage, Flood, FloodList, Image};
use crate::mac::Scalar;
use crate::publication::Installed;

pub(super) use budget::Budget;
use budget::cost;
use lists::Slot;
pub(super) use queues::Backlog;
use queues::{Leases, SLOT_LEN, Waiting};

/// The longest flood list, with the ingress port, that costs about as much to serve as to wait for.
const SHORT_LIST: usize = 4;
/// A busy worker keeps a frame for this fraction of a second. A late frame may teach peers a MAC's former place.
const MAX_WAIT_DIVISOR: u64 = 2;

#[inline]
fn list_len(image: &Image, parsed: &Parsed) -> usize {
    let FloodList { ports, peers } = image.flood_list(&parsed.class, parsed.flood_list());
    ports.len() + peers.len()
}

/// Returns the state of the leases that a frame depends on.
fn leases(image: &Image, parsed: &Parsed, ingress: &Ingress) -> Leases {
    let lease = |to: &BridgePortImage| image.live.lease(to.interface());
    let deadline = |to: &BridgePortImage| match image.lag(to) {
        Some(lag) => {
            lag.select_member(to, || 0).as_ref().map_or(0, lease).min(lag.floods_until(to))
        }
        None => lease(to),
    };
    let ports = image.flood_list(&parsed.class, Flood::Group).ports.iter();
    let ports = ports.filter_map(|index| image.bridge_ports.get(*index as usize));
    Leases {
        is_ingress_expired: parsed.class.vid() != 0
            && ingress.now >= image.live.lease(ingress.interface),
        expired_trunks: ports.filter(|to| to.vid() != 0 && ingress.now >= deadline(to)).count(),
    }
}

/// Looks up the destination of a waiting frame again.
fn look_up(image: &Image, parsed: &Parsed) -> Destination {
    if parsed.is_group() {
        return Destination::Unknown;
    }
    let key = |mac| image.mac.hash(parsed.class.word.fid(), mac);
    destination(Scalar, image, &parsed.class, key(parsed.src), key(parsed.dst))
}

impl<F: Frame> Worker<F> {
    /// Floods waiting frames for as long as this iteration's load allows, and sends their copies. Call it once in every
    /// iteration, after the [flush](Self::flush); until the first call, no frame waits. Returns true if any did.
    #[inline]
    pub fn serve_backlog<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) -> bool {
        self.egress.budget.renew(now);
        let has_frames = !self.egress.backlog.is_empty();
        if has_frames && self.egress.budget.credit > 0 {
            self.flood_due(io, now);
        }
        has_frames
    }

    #[inline(never)]
    fn flood_due<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        let (Installed { image, storm }, egress) = (&mut *self.receiver.current, &mut self.egress);
        while egress.budget.credit > 0
            && let Some(slot) = egress.backlog.next_due()
            && let Some(&Waiting { parsed, len, .. }) = egress.backlog.get(slot)
        {
            let (refusal, to) = (egress.refusal(image, slot, now), look_up(image, &parsed));
            let is_flooded = refusal.is_none() && to == Destination::Unknown;
            let cost = cost(if is_flooded { list_len(image, &parsed) } else { SHORT_LIST }, len);
            egress.budget.credit -= cost;
            egress.backlog.charge(cost);
            let Some((frame, ingress)) = egress.take_waiting(io, slot, refusal, now) else {
                continue;
            };
            if is_flooded {
                egress.flood(io, Flooding { image, storm }, frame, &parsed, &ingress);
            } else {
                egress.forward_learned(io, image, frame, &parsed, to, &ingress);
            }
        }
        self.flush(io, now);
    }

    /// Drops the frames that wait to be flooded, because the worker stops.
    pub fn clear_backlog(&mut self) {
        while let Some(slot) = self.egress.backlog.next_due() {
            self.egress.drop_waiting(slot, DropReason::Shutdown, self.now);
        }
    }
}

impl<F: Frame> Egress<F> {
    /// Floods a received frame now or later, or sheds it.
    #[inline]
    pub(super) fn flood_in_turn<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        flooding: Flooding<'_>,
        frame: F,
        parsed: &Parsed,
        ingress: &Ingress,
    ) {
        let copies = list_len(flooding.image, parsed);
        if copies > SHORT_LIST && !parsed.is_tentative() {
            self.budget.flooded += 1;
            if (self.budget.credit <= 0 || !self.backlog.is_empty()) && frame.pkt_len() <= SLOT_LEN
            {
                return self.defer(io, flooding.image, frame, parsed, ingress);
            }
            self.budget.credit -= cost(copies, frame.pkt_len());
        }
        self.flood(io, flooding, frame, parsed, ingress);
    }

    #[inline(never)]
    fn defer<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        frame: F,
        parsed: &Parsed,
        ingress: &Ingress,
    ) {
        if self.backlog.is_full() {
            let Some(victim) = self.backlog.victim(parsed) else {
                return self.drop(io, frame, DropReason::FloodShed, ingress.origin(parsed.rx_meta));
            };
            self.drop_waiting(victim, DropReason::FloodShed, ingress.now);
        }
        let waiting = Waiting {
            parsed: *parsed,
            ingress: *ingress,
            len: frame.bytes().len(),
            leases: leases(image, parsed, ingress),
            is_outdated: false,
        };
        self.backlog.push(&waiting, frame.bytes());
        self.counters.count_handed_over(1);
        self.discard(io, frame);
        if !parsed.is_group() {
            // The destination may have been learned in time for a later frame of this burst.
            self.release_to(io, image, parsed.class.word.fid(), parsed.dst, ingress.now);
        }
    }

    /// Sends the waiting frames that a burst would overtake. Call it between the burst's lookup and its egress.
    #[cold]
    #[inline(never)]
    pub(super) fn release_ahead_of<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        scratch: &Scratch,
        count: usize,
        now: u64,
    ) {
        for index in 0..count.min(BURST) {
            let (fid, mac) =
                (scratch.class(index).entry().word.fid(), scratch.destination_macs[index]);
            if self.backlog.oldest_to(fid, mac).is_some() {
                self.release_to(io, image, fid, mac, now);
            }
        }
    }

    /// Sends the waiting frames to a MAC, if it has been learned since they arrived.
    #[inline(never)]
    pub(super) fn release_to<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        fid: Fid,
        mac: u64,
        now: u64,
    ) {
        while let Some((slot, &Waiting { parsed, .. })) = self.backlog.oldest_to(fid, mac)
            && let to = look_up(image, &parsed)
            && to != Destination::Unknown
        {
            let refusal = self.refusal(image, slot, now);
            if let Some((frame, ingress)) = self.take_waiting(io, slot, refusal, now) {
                self.forward_learned(io, image, frame, &parsed, to, &ingress);
            }
        }
    }

    /// Returns the reason why a waiting frame may no longer leave. Otherwise its ingress lease binds this iteration.
    fn refusal(&mut self, image: &Image, slot: Slot, now: u64) -> Option<DropReason> {
        let frame = self.backlog.get(slot)?;
        let waited = now.saturating_sub(frame.ingress.now);
        let is_late =
            waited > image.ticks_per_second / MAX_WAIT_DIVISOR && !self.budget.is_idle(now);
        if frame.is_outdated || is_late {
            return Some(DropReason::FloodShed);
        }
        self.deadline.check_ingress(frame.ingress.interface, now);
        // Another host may forward the frame after a lease has ended, and may have done so before one began.
        let leases = leases(image, &frame.parsed, &Ingress { now, ..frame.ingress });
        (leases != frame.leases).then_some(DropReason::TrunkStandby)
    }

    /// Moves a waiting frame into a buffer, or drops it for `refusal`.
    fn take_waiting<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        slot: Slot,
        refusal: Option<DropReason>,
        now: u64,
    ) -> Option<(F, Ingress)> {
        if refusal.is_none()
            && let Some(frame) = io.allocate(self.backlog.bytes(slot)).or_else(|| {
                self.send_all(io, now);
                io.allocate(self.backlog.bytes(slot))
            })
        {
            self.counters.count_taken_over(1);
            return Some((frame, Ingress { now, ..self.backlog.remove(slot)?.ingress }));
        }
        self.drop_waiting(slot, refusal.unwrap_or(DropReason::NoBuffer), now);
        None
    }

    fn drop_waiting(&mut self, slot: Slot, reason: DropReason, now: u64) {
        let head = events::head(self.backlog.bytes(slot));
        let Some(Waiting { parsed, ingress, len, .. }) = self.backlog.remove(slot) else { return };
        let (port, interface) = (ingress.origin(parsed.rx_meta).port, ingress.interface);
        let len = u32::try_from(len).unwrap_or(u32::MAX);
        self.counters.count_taken_over(1);
        self.count_sampled_drop(DropSample { reason, port, interface, len, ticks: now, head });
    }

    /// Forwards a frame whose destination was learned while it waited.
    fn forward_learned<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        frame: F,
        parsed: &Parsed,
        to: Destination,
        ingress: &Ingress,
    ) {
        if let Destination::Drop(reason) = to {
            return self.redirect_or_drop(io, image, ingress, frame, reason, parsed);
        }
        // Other hosts of an MLAG may have got a frame from a tunnel too, so only the DF may send it.
        let delivery =
            if parsed.rx_meta.has_own_port() { Delivery::Flood } else { Delivery::Unicast };
        self.forward_found(io, image, frame, parsed, (to, delivery), ingress);
    }
}
