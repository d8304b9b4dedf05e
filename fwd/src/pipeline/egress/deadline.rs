//! Checks the lease at the two instants that matter (redundancy rule L2): when data is received from a trunk, and when
//! queued data is handed to a device.
//!
//! Only data between trunks and bridges needs the lease. Control frames, tunnels, access ports and trunk-to-trunk
//! transit do not.

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;

use super::{Egress, Origin};
use crate::counters::{PortSlot, TxMeta};
use crate::frame::{Frame, Io};
use crate::live::{Lease, LiveState, NO_LEASE};

/// The deadline until which this worker may send its queued frames.
#[derive(Debug)]
pub(in crate::pipeline) struct ForwardingDeadline {
    live: Arc<LiveState>,
    /// The earliest deadline among the leases used to receive or flood frames since the last flush. Once it passes,
    /// another host may have forwarded the same frames, unless the leases were extended.
    earliest: u64,
}

impl ForwardingDeadline {
    pub(in crate::pipeline) const fn new(live: Arc<LiveState>) -> Self {
        Self { live, earliest: NO_LEASE }
    }

    /// Checks whether trunk data received on `interface` may enter bridges.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn check_ingress(&mut self, interface: InterfaceId, now: u64) -> Lease {
        self.rely_on(self.live.lease(interface), now)
    }

    /// Checks a lease that ends at `until`. If it is valid, no frame of this iteration is sent after `until`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn rely_on(&mut self, until: u64, now: u64) -> Lease {
        if now >= until {
            return Lease::Expired;
        }
        self.earliest = self.earliest.min(until);
        Lease::Valid
    }

    /// Like [`Self::rely_on`], for the leases of all trunks.
    pub(in crate::pipeline) fn rely_on_all(&mut self, now: u64) -> Lease {
        self.rely_on(self.live.earliest_deadline(), now)
    }

    /// Whether the deadline has passed for some data queued for `interface`. The clock is read last, and only if there
    /// is a lease.
    #[inline]
    pub(in crate::pipeline) fn is_expired(
        &self,
        interface: InterfaceId,
        now: impl FnOnce() -> u64,
    ) -> bool {
        let until = self.live.lease(interface).min(self.earliest);
        until != NO_LEASE && now() >= until
    }

    /// Whether a queued frame must be dropped once a deadline has passed. If an ingress lease expired, all data is
    /// dropped, because the ingress of queued frames is not recorded.
    const fn must_drop(&self, tx_meta: TxMeta, now: u64) -> bool {
        tx_meta.needs_lease() || now >= self.earliest
    }

    /// Picks up lease extensions made since the leases were checked. No other host can have forwarded in between: a
    /// lost lease returns only with new tables, which a worker installs between iterations.
    fn renew(&mut self) {
        self.earliest = self.earliest.max(self.live.earliest_deadline());
    }

    /// Clears the deadline once no frame is queued.
    #[inline]
    pub(super) const fn reset(&mut self) {
        self.earliest = NO_LEASE;
    }
}

impl<F: Frame> Egress<F> {
    /// Drops a device's queued data whose lease has expired, unless the worker merely stalled and the lease was
    /// extended.
    #[cold]
    pub(super) fn drop_expired<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        now: u64,
    ) {
        self.deadline.renew();
        if !self.deadline.is_expired(interface, || io.now(now)) {
            return;
        }
        let now = io.now(now);
        let Some(tx_buffer) = self.tx_buffers.get_mut(interface.index()) else { return };
        let (frames, tx_metas) =
            (std::mem::take(&mut tx_buffer.data.frames), tx_buffer.data.tx_metas);
        for (frame, tx_meta) in frames.into_iter().zip(tx_metas) {
            if self.deadline.must_drop(tx_meta, now) {
                // Count for no port: continuity checks take a trunk's `trunk_standby` as proof that it receives.
                let origin = Origin { interface, port: PortSlot::UNATTRIBUTED, now };
                self.drop(io, frame, DropReason::TrunkStandby, origin);
            } else if let Some(tx_buffer) = self.tx_buffers.get_mut(interface.index()) {
                Self::put(&mut tx_buffer.data, frame, tx_meta);
            }
        }
    }
}
