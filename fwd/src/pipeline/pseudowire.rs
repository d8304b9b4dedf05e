//! Pseudowires (rules PW1 to PW4): virtual interfaces whose frames cross a tunnel whole.
//!
//! The stages treat such an interface as any trunk's. It has no TX buffer, and the tunnel's VNI has no bridge, so this
//! module runs only where a frame would otherwise be dropped.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ReservedAction;
use bridge_model::types::{Fid, InterfaceId};
use wire::ethernet::Header;
use wire::inner::inherit_ecn;
use wire::reserved::{self, ReservedClass};
use wire::tunnel::Mark;

use super::egress::{Delivery, Egress, Ingress, Origin, Outgoing};
use super::{RxMeta, Worker, encap_for_peer};
use crate::counters::TxMeta;
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::{BridgePortImage, ClassEntry, Image};
use crate::live::Lease;

/// The frame in a valid packet of a pseudowire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Carried {
    pub(crate) interface: InterfaceId,
    pub(super) start: u16,
    pub(super) end: u16,
    /// The ECN field of the outer packet.
    pub(super) ecn: u8,
}

impl Carried {
    /// Cuts the packet down to its frame.
    pub(crate) fn strip<F: Frame>(self, packet: &mut F) {
        packet.truncate(self.end.into());
        packet.trim_front(self.start.into());
        inherit_ecn(packet.bytes_mut(), self.ecn);
    }

    /// The position of the frame in the packet.
    pub(super) fn range(self) -> Range<usize> {
        self.start.into()..self.end.into()
    }
}

/// One worker's state for pseudowires.
#[derive(Debug)]
pub(super) struct Pseudowires<F> {
    /// The worker's image. It is released before the worker hands the image back.
    pub(super) image: Option<Arc<Image>>,
    /// The frames that the current burst has brought, with their virtual interfaces.
    pub(super) received: ArrayVec<(InterfaceId, F), BURST>,
}

impl<F> Pseudowires<F> {
    pub(super) const fn new() -> Self {
        Self { image: None, received: ArrayVec::new_const() }
    }
}

/// Rule PW3: checks that the pseudowire passes such a frame at `now`.
pub(crate) fn check_gate(
    image: &Image,
    interface: InterfaceId,
    frame: &[u8],
    now: u64,
) -> Result<(), DropReason> {
    let is_open = image.live.gate(interface).is_some_and(|[bpdus, data]| {
        now < data.load(Ordering::Relaxed) || now < bpdus.load(Ordering::Relaxed) && is_bpdu(frame)
    });
    if is_open { Ok(()) } else { Err(DropReason::PseudowireDown) }
}

/// Rule PW3: returns the action for a control frame from `interface`. Until a pseudowire passes data, the control plane
/// decides which of its BPDUs reach the switch.
pub(crate) fn gated_action(
    image: &Image,
    interface: InterfaceId,
    action: ReservedAction,
    now: u64,
) -> ReservedAction {
    match (action, image.live.gate(interface)) {
        (ReservedAction::Relay(Some(reason)), Some([_, data]))
            if now >= data.load(Ordering::Relaxed) =>
        {
            ReservedAction::Consume(reason)
        }
        _ => action,
    }
}

fn is_bpdu(frame: &[u8]) -> bool {
    let class = Header::parse(frame).ok().and_then(|header| reserved::classify(frame, &header));
    matches!(class, Some(ReservedClass::LinkLocal(0x0 | 0x8) | ReservedClass::Pvst))
}

/// Returns the tunnel and the label behind a virtual interface.
pub(crate) fn tunnel_behind(
    image: &Image,
    interface: InterfaceId,
    tx_meta: TxMeta,
) -> Option<(BridgePortImage, Mark)> {
    let wire = image.pseudowires().iter().find(|wire| wire.interface == interface)?;
    Some((BridgePortImage::pseudowire(wire.peer.0, tx_meta), Mark(wire.label)))
}

impl<F: Frame> Egress<F> {
    /// Sends a frame on an interface without a TX buffer: through its pseudowire, if it has one.
    #[cold]
    #[inline(never)]
    pub(super) fn send_virtual<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        tx_meta: TxMeta,
        interface: InterfaceId,
        now: u64,
    ) {
        let image = self.pseudowires.image.take();
        let origin = Origin { interface, port: tx_meta.port(), now };
        let sent = match &image {
            Some(image) => self.send_through(io, image, frame, tx_meta, origin),
            None => Err((frame, DropReason::TxLinkDown)),
        };
        self.pseudowires.image = image;
        if let Err((frame, reason)) = sent {
            self.drop(io, frame, reason, origin);
        }
    }

    fn send_through<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        mut frame: F,
        tx_meta: TxMeta,
        Origin { interface, port, now }: Origin,
    ) -> Result<(), (F, DropReason)> {
        let Some((to, mark)) = tunnel_behind(image, interface, tx_meta) else {
            return Err((frame, DropReason::TxLinkDown));
        };
        if tx_meta.needs_lease()
            && self.deadline.rely_on(image.live.lease(interface), now) == Lease::Expired
        {
            return Err((frame, DropReason::TrunkStandby));
        }
        if let Err(reason) = check_gate(image, interface, frame.bytes(), now) {
            return Err((frame, reason));
        }
        if is_bpdu(frame.bytes())
            && let Ok(device) = encap_for_peer(image, &mut frame, 0, Fid(0), mark, &to)
        {
            self.send_priority(io, frame, &to.on_lag_member(device, u16::MAX), 0, now);
            return Ok(());
        }
        let out = Outgoing {
            image,
            rx_meta: RxMeta::new(frame.pkt_len(), 0, 0, false),
            class: &ClassEntry { mark, ..ClassEntry::NONE },
            to: &to,
            ingress: &Ingress { interface, ports: [port; 2], now },
            flow: None,
            payload_sum: None,
            delivery: Delivery::Injected,
        };
        self.forward_to_tunnel(io, frame, &out);
        Ok(())
    }

    /// Consumes a packet of a pseudowire, and keeps its frame until the end of the burst.
    pub(super) fn unwrap_carried(&mut self, mut frame: F, carried: Carried, origin: Origin) {
        self.counters.count_consumed(origin.port, PuntReason::Pseudowire);
        carried.strip(&mut frame);
        // There is room for a whole burst.
        let _ = self.pseudowires.received.try_push((carried.interface, frame));
    }
}

impl<F: Frame> Worker<F> {
    /// Forwards the frames that pseudowires have carried, as bursts of their virtual interfaces.
    #[cold]
    #[inline(never)]
    pub(super) fn receive_carried<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        let mut received = self.egress.pseudowires.received.take().into_iter().peekable();
        let mut frames = FrameBurst::new();
        while let Some((interface, frame)) = received.next() {
            let _ = frames.try_push(frame);
            if received.peek().is_none_or(|(next, _)| *next != interface) {
                // The queue is the underlay's, which is never paused.
                let _ = self.burst(io, interface, &mut frames, now);
            }
        }
    }
}
