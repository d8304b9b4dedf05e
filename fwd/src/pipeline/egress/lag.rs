//! Egress over a LAG.

use bridge_model::catalog::reason::DropReason;

use super::{Egress, ForwardingDeadline, Origin, Outgoing};
use crate::frame::{Frame, Io};
use crate::image::{BridgePortImage, LagImage};
use crate::live::Lease;
use crate::pipeline::encap::flow_of;

/// Binds `out.to` to the LAG member that the flow of `frame` hashes to. On an MLAG only the DF sends flooded frames,
/// also those that another host has flooded.
fn select_member<F: Frame>(
    deadline: &mut ForwardingDeadline,
    frame: &F,
    lag: &LagImage,
    out: &mut Outgoing<'_>,
) -> Result<BridgePortImage, DropReason> {
    if out.mark().is_flooded()
        && deadline.rely_on(lag.floods_until(out.to), out.ingress.now) == Lease::Expired
    {
        return Err(DropReason::TrunkStandby);
    }
    let hash = || out.flow.get_or_insert_with(|| flow_of(frame, out.rx_meta.pop())).hash();
    lag.select_member(out.to, hash).ok_or(DropReason::TxLinkDown)
}

impl<F: Frame> Egress<F> {
    /// Sends a frame over a LAG.
    #[inline(never)]
    pub(super) fn forward_to_lag<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        lag: &LagImage,
        out: &Outgoing<'_>,
    ) {
        let mut out = *out;
        match select_member(&mut self.deadline, &frame, lag, &mut out) {
            Ok(to) => self.forward_checking_mtu(io, frame, &Outgoing { to: &to, ..out }),
            Err(reason) => self.drop(io, frame, reason, origin(&out)),
        }
    }

    /// Sends a copy of a frame over a LAG. The copy is made only if it can be sent.
    #[inline(never)]
    pub(super) fn forward_copy_to_lag<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        lag: &LagImage,
        out: &mut Outgoing<'_>,
    ) {
        match select_member(&mut self.deadline, frame, lag, out) {
            Ok(to) => self.forward_copy(io, frame, &mut Outgoing { to: &to, ..*out }),
            Err(reason) => {
                self.counters.count_copies(1);
                self.count_drop(frame, reason, origin(out));
            }
        }
    }
}

/// Returns the counter attribution for a frame that no LAG member can send.
fn origin(out: &Outgoing<'_>) -> Origin {
    out.ingress.origin(out.rx_meta).for_egress(out.to)
}
