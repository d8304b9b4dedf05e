//! Applies rate limits to a burst (forwarding rule 2.7): on ingress before the lookup, and to known unicast after it.
//! Flooded copies are charged as they are made.
//!
//! Frames that pass stay on the bulk paths.

use bridge_model::catalog::reason::DropReason;

use super::egress::{Egress, Ingress};
use super::lanes::Lanes;
use super::scratch::{Action, Scratch};
use crate::frame::Frame;
use crate::image::Image;
use crate::policer::{Advances, RateBucket};

/// The result of ingress policing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policed {
    /// The frames that may still be refused after their lookup: by a rate limit, or [as copies](super::mlag).
    pub(super) limited: Lanes,
    /// The frames that exceed a limit. They are counted as dropped, and remain to be freed.
    pub(super) excess: Lanes,
}

impl Policed {
    pub(super) const NONE: Self = Self { limited: Lanes::NONE, excess: Lanes::NONE };

    /// Charges the classified frames of a burst to their ingress limits.
    #[inline(never)]
    pub(super) fn ingress<F: Frame>(
        egress: &mut Egress<F>,
        image: &Image,
        frames: &[F],
        scratch: &mut Scratch,
        ingress: &Ingress,
    ) -> Self {
        let limited = Lanes::select(frames.len(), |index| {
            scratch.actions[index] == Action::FLOOD
                && image.fid(scratch.class(index).entry().word.fid()).has_rate_limits
        });
        let bucket_of = |index| scratch.get(index).ingress_bucket(image);
        let excess =
            charge(&mut egress.advances, frames, &*scratch, limited, bucket_of, ingress.now);
        let reason = DropReason::RateLimitIngress;
        for (index, frame) in excess.indices().filter_map(|at| Some((at, frames.get(at)?))) {
            scratch.actions[index] = Action::drop(reason);
            egress.count_drop(frame, reason, ingress.origin(scratch.rx_metas[index]));
        }
        Self { limited, excess }
    }

    /// Charges the known unicast frames of a burst to their egress limits, and counts the excess as dropped. Returns
    /// the excess of both directions.
    #[inline(never)]
    pub(super) fn egress<F: Frame>(
        self,
        egress: &mut Egress<F>,
        image: &Image,
        frames: &[F],
        scratch: &Scratch,
        ingress: &Ingress,
    ) -> Lanes {
        // Drop and flood actions are out of range as bridge port indices.
        let target = |index: usize| image.bridge_ports.get(scratch.actions[index].bridge_port());
        let bucket_of = |index| {
            let (class, to) = (scratch.class(index), target(index)?);
            // A reply of ARP/ND suppression has no class, and its request was charged.
            let is_reply = class.bridge_port() == 0;
            // On an MLAG only the DF sends a frame that another host has flooded.
            let is_for_df = class.entry().mark.is_flooded() && !to.takes_floods();
            image.egress_bucket(to).filter(|_| !is_reply && !is_for_df)
        };
        let excess =
            charge(&mut egress.advances, frames, scratch, self.limited, bucket_of, ingress.now);
        for index in excess.indices() {
            if let (Some(frame), Some(to)) = (frames.get(index), target(index)) {
                let origin = ingress.origin(scratch.rx_metas[index]).for_egress(to);
                egress.count_drop(frame, DropReason::RateLimitEgress, origin);
            }
        }
        self.excess | excess
    }
}

/// Charges each frame among `lanes` to its bucket, if it has one. Returns the frames that find their bucket empty.
#[inline]
fn charge<'i, F: Frame>(
    advances: &mut Advances,
    frames: &[F],
    scratch: &Scratch,
    lanes: Lanes,
    bucket_of: impl Fn(usize) -> Option<&'i RateBucket>,
    now: u64,
) -> Lanes {
    let len = |index: usize| {
        frames.get(index).map_or(0, F::pkt_len).saturating_sub(scratch.rx_metas[index].pop())
    };
    lanes - lanes.retain(|index| advances.admit(bucket_of(index), len(index), now))
}
