//! Copies a frame to the bridge ports of its flood list.

use bridge_model::catalog::reason::DropReason;

use super::{Delivery, Egress, Ingress, Outgoing};
use crate::frame::{Frame, Io};
use crate::image::{BridgePortImage, FloodList, Image};
use crate::pipeline::failover::record_flood;
use crate::pipeline::lookup::pending_target;
use crate::pipeline::parse::Parsed;
use crate::pipeline::rewrite::fits;
use crate::storm::{StormBuckets, StormDirection};

/// The installed image, and this worker's buckets for its storm limits.
pub(in crate::pipeline) struct Flooding<'i> {
    pub(in crate::pipeline) image: &'i Image,
    pub(in crate::pipeline) storm: &'i mut StormBuckets,
}

/// Returns the peer that gets the frame itself, and the two runs of peers that get copies before it.
#[inline]
fn rotate<'i>(
    image: &'i Image,
    peers: &'i [u32],
    rotation: u16,
) -> Option<(&'i BridgePortImage, [&'i [u32]; 2])> {
    let end = peers.len() - ((peers.len() * usize::from(rotation)) >> 16);
    (0..end).rev().chain(end..peers.len()).find_map(|at| {
        let (before, [last, after @ ..]) = peers.split_at_checked(at)? else { return None };
        let last = image.bridge_ports.get(*last as usize).filter(|to| image.is_usable(to))?;
        Some((last, [after, before]))
    })
}

impl<F: Frame> Egress<F> {
    /// Sends a copy to each bridge port of the flood list that split horizon, egress storm control and rate limits
    /// allow. The last port gets the original.
    #[inline]
    pub(in crate::pipeline) fn flood<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        flooding: Flooding<'_>,
        frame: F,
        parsed: &Parsed,
        ingress: &Ingress,
    ) {
        if flooding.image.has_flood_extras {
            self.flood_to_list::<I, true>(io, flooding, frame, parsed, ingress);
        } else {
            self.flood_to_list::<I, false>(io, flooding, frame, parsed, ingress);
        }
    }

    /// Compiled twice, so that a site without [extras](Image::has_flood_extras) tests for none of them per copy.
    #[inline(never)]
    fn flood_to_list<I: Io<Frame = F>, const EXTRAS: bool>(
        &mut self,
        io: &mut I,
        Flooding { image, storm }: Flooding<'_>,
        frame: F,
        parsed: &Parsed,
        ingress: &Ingress,
    ) {
        let rx_meta = parsed.rx_meta;
        let kind = parsed.storm_kind();
        let len = frame.pkt_len().saturating_sub(rx_meta.pop());
        let mut refusal = |egress: &mut Self, to: &BridgePortImage| {
            let (limits, vid) = (image.storm_out(to), to.vid());
            if limits != 0
                && !storm.admit(&image.storms, limits, StormDirection::Out, kind, vid, ingress.now)
            {
                egress.counters.count_storm_drops(StormDirection::Out, to.vid_counter(), 1);
                return Some(DropReason::StormEgress);
            }
            (EXTRAS && !egress.advances.admit(image.egress_bucket(to), len, ingress.now))
                .then_some(DropReason::RateLimitEgress)
        };
        if EXTRAS {
            self.flood_extras(io, image, ingress, &frame, parsed);
        }
        if let Some(period) = image.live.takeover_monitor.period() {
            record_flood(&image.live.takeover_monitor, frame.bytes(), parsed, ingress.now, period);
        }
        let class = &parsed.class;
        let to = &BridgePortImage::UNUSED;
        let mut out = Outgoing {
            image,
            rx_meta,
            class,
            to,
            ingress,
            flow: None,
            payload_sum: None,
            delivery: Delivery::Flood,
        };
        let mut pending = if EXTRAS { pending_target(image, parsed, ingress) } else { None };
        let FloodList { ports, peers } = image.flood_list(class, parsed.flood_list());
        let (mut last_peer, runs) = rotate(image, peers, self.rotation).unzip();
        let mut targets = image.targets_among(*class, ports);
        while let Some(bridge_port) = targets.next().or_else(|| last_peer.take()) {
            let Some(to) = pending.replace(bridge_port) else { continue };
            if let Some(reason) = refusal(self, to) {
                self.counters.count_copies(1);
                self.count_drop(&frame, reason, ingress.origin(rx_meta).for_egress(to));
            } else {
                out.to = to;
                self.forward_copy(io, &frame, &mut out);
            }
        }
        for run in runs.unwrap_or_default().iter().filter(|run| !run.is_empty()) {
            self.copy_to_peers(io, &frame, run, &mut out);
        }
        let Some(to) = pending else {
            return self.drop(io, frame, image.no_flood_reason(*class), ingress.origin(rx_meta));
        };
        if let Some(reason) = refusal(self, to) {
            return self.drop(io, frame, reason, ingress.origin(rx_meta).for_egress(to));
        }
        out.to = to;
        self.forward_slow(io, frame, &out);
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the body of the loop over a flood list")]
    pub(super) fn forward_copy<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        out: &mut Outgoing<'_>,
    ) {
        let Outgoing { image, rx_meta, to, ingress, .. } = *out;
        if let Some(lag) = image.lag(to) {
            return self.forward_copy_to_lag(io, frame, lag, out);
        }
        if !to.is_local() {
            return self.forward_copy_to_tunnel(io, frame, out);
        }
        self.counters.count_copies(1);
        if !fits(frame, rx_meta.pop(), to) {
            self.report_too_big(frame, to.layer3_mtu(), out);
            let origin = ingress.origin(rx_meta).for_egress(to);
            return self.count_drop(frame, DropReason::MtuExceeded, origin);
        }
        match io.copy_within_share(frame).or_else(|| self.flush_and_copy(io, frame, ingress.now)) {
            Some(copy) => self.forward(io, copy, rx_meta, to, ingress),
            None => self.count_drop(frame, DropReason::NoBuffer, ingress.origin(rx_meta)),
        }
    }
}
