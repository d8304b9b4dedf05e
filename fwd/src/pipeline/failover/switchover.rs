//! Switchover support. For a few milliseconds the control plane gets copies of a moving VLAN's frames, so that it can
//! relay those that neither host forwarded.
//!
//! This code runs only on the drop and flood paths, and only during a switchover.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::ISOLATED_GROUP;
use bridge_model::types::{BridgePortRef, InterfaceId};
use wire::tunnel::Mark;

use crate::counters::PortSlot;
use crate::events::{Copies, FrameOutcome};
use crate::frame::{Frame, Io, TaggedBytes};
use crate::image::{BridgePortImage, ClassEntry, ClassWord, Image, PeerImage, Push};
use crate::live::Lease;
use crate::mac::Scalar;
use crate::pipeline::egress::{Delivery, Egress, Flooding, Ingress, Origin};
use crate::pipeline::lookup::destination;
use crate::pipeline::parse::{Parsed, RxMeta};
use crate::pipeline::{NO_INTERFACE, Worker};
use crate::publication::Installed;

/// Where a frame of a switchover goes.
#[derive(Clone, Copy, Debug)]
pub enum ReplayTarget {
    /// Unchanged to a trunk's interface, and counted for this port.
    Trunk(InterfaceId, PortSlot),
    /// Into a bridge, as by [`Worker::relay`].
    Bridge(BridgePortRef, Mark),
}

impl<F: Frame> Egress<F> {
    /// Copies a frame that is about to be dropped to the protocol thread.
    #[cold]
    pub(in crate::pipeline) fn report_switchover_drop(
        &mut self,
        image: &Image,
        frame: &F,
        reason: DropReason,
        parsed: &Parsed,
        interface: InterfaceId,
    ) {
        match reason {
            DropReason::TrunkStandby => {
                self.protocol.send_switchover_copy(
                    FrameOutcome::Standby(interface),
                    image.epoch(),
                    BridgePortRef::NONE,
                    TaggedBytes::of(frame, 0),
                );
            }
            DropReason::SplitHorizon if !parsed.is_group() => {
                let fid = parsed.class.word.fid();
                let hit = image.mac.find(Scalar, image.mac.hash(fid, parsed.dst));
                if let Some(hit) = hit.filter(|_| image.fid(fid).in_switchover) {
                    let is_flooded = parsed.class.mark.is_flooded();
                    let copies = if is_flooded { Copies::Elsewhere } else { Copies::OnlyHere };
                    self.protocol.send_switchover_copy(
                        FrameOutcome::RemoteSegment(copies),
                        image.epoch(),
                        BridgePortRef::new(fid, hit.bridge_port()),
                        TaggedBytes::of(frame, parsed.rx_meta.pop()),
                    );
                }
            }
            _ => {}
        }
    }

    /// Copies a frame to the protocol thread before it is flooded, or dropped for lack of flood targets.
    #[cold]
    pub(in crate::pipeline) fn report_switchover_flood(
        &mut self,
        image: &Image,
        frame: &F,
        parsed: &Parsed,
    ) {
        let word = parsed.class.word;
        let bridge_port = BridgePortRef::new(word.fid(), word.bridge_port());
        let tunnel = image
            .bridge_port(parsed.class.bridge_ports, word.bridge_port())
            .filter(|by| !by.is_local());
        let sender = tunnel.and_then(|tunnel| image.peers.get(tunnel.as_tunnel().0));
        let is_alone = sender.is_some_and(PeerImage::is_host)
            && !parsed.class.mark.is_flooded()
            && !parsed.is_group();
        let copies = if is_alone { Copies::OnlyHere } else { Copies::Elsewhere };
        self.protocol.send_switchover_copy(
            FrameOutcome::Flooded(copies),
            image.epoch(),
            bridge_port,
            TaggedBytes::of(frame, parsed.rx_meta.pop()),
        );
    }
}

impl<F: Frame> Worker<F> {
    /// Sends a frame that the control plane has replayed under a lease that ends at `until`. Rule L2 applies as to
    /// received data, so no stall on the way can send it after another host has taken over.
    pub fn replay<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        to: ReplayTarget,
        frame: F,
        until: u64,
        now: u64,
    ) {
        if self.egress.deadline.rely_on(until, now) == Lease::Expired {
            return self.drop_unleased(io, frame, now);
        }
        match to {
            ReplayTarget::Trunk(interface, port) => {
                self.egress.counters.count_originated();
                let to = BridgePortImage::new(interface, u16::MAX, port, 0, Push::NONE, 0);
                self.egress.queue_for(io, frame, &to, interface, now);
            }
            ReplayTarget::Bridge(from, mark) => self.relay(io, from, mark, frame),
        }
    }

    /// Forwards a control plane frame as if it had arrived on a bridge port, without learning. `frame` must have its
    /// classifying tags popped, and `mark` is sent to other hosts. Unknown unicast is dropped as
    /// [`DropReason::NoDestination`].
    pub fn relay<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        BridgePortRef { fid, id: from }: BridgePortRef,
        mark: Mark,
        frame: F,
    ) {
        self.egress.counters.count_originated();
        let Installed { image, storm } = &mut *self.receiver.current;
        let image: &Image = image;
        let address = |at: usize| {
            let bytes = frame.bytes().get(at..at + 6).unwrap_or_default();
            bytes.iter().fold(0, |address, byte| address << 8 | u64::from(*byte))
        };
        let (word, bridge_ports) = (ClassWord::forward(fid, from), image.fid(fid).bridge_ports);
        let is_isolated =
            image.bridge_port(bridge_ports, from).is_some_and(BridgePortImage::is_isolated);
        let group = if is_isolated { ISOLATED_GROUP } else { 0 };
        let class = ClassEntry { bridge_ports, group, mark, ..ClassEntry::without_domain(word) };
        let rx_meta = RxMeta::new(frame.pkt_len(), 0, 0, false);
        let parsed = Parsed { dst: address(0), src: address(6), class, rx_meta };
        let port = image
            .bridge_port(bridge_ports, from)
            .map_or_else(Default::default, BridgePortImage::port);
        let ingress = Ingress { interface: NO_INTERFACE, ports: [port; 2], now: self.now };
        let origin = Origin { interface: NO_INTERFACE, port, now: self.now };
        let (src_key, dst_key) = (image.mac.hash(fid, parsed.src), image.mac.hash(fid, parsed.dst));
        // The frame was copied on a standby trunk, before its source was checked.
        if let Some(Err(violation)) =
            image.source_guard(&class).map(|guard| guard.check(frame.bytes()))
        {
            return self.egress.drop(io, frame, violation.reason(), origin);
        }
        // Any entry on a static-only bridge port is static.
        if image.policy(bridge_ports, from).static_macs_only
            && image.mac.find(Scalar, src_key).is_none_or(|hit| hit.bridge_port() != from)
        {
            return self.egress.drop(io, frame, DropReason::SourceNotStatic, origin);
        }
        if parsed.is_group() {
            return self.egress.flood(io, Flooding { image, storm }, frame, &parsed, &ingress);
        }
        let to = destination(Scalar, image, &class, src_key, dst_key);
        self.egress.forward_found(io, image, frame, &parsed, (to, Delivery::Unicast), &ingress);
    }
}
