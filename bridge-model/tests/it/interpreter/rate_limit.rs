//! Rate limits in the interpreter, from the tables of the learning domains.

use std::collections::BTreeMap;

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::{ObjectRef, RateLimit};
use bridge_model::types::{BridgePortId, Fid};

use super::Interpreter;
use super::egress::InFlight;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    Ingress,
    Egress,
}

/// For each bucket, the number of bytes that its rate must have allowed since time 0 for it to be full again.
pub(super) type RateBuckets = BTreeMap<(ObjectRef, RateLimit, Direction), u128>;

impl Interpreter {
    /// Charges a frame to the limit of a bridge port, unless its bucket is empty.
    pub(super) fn police(
        &mut self,
        (fid, bridge_port): (Fid, BridgePortId),
        direction: Direction,
        in_flight: &InFlight<'_>,
    ) -> Result<(), DropReason> {
        let limits = &self.compiled.tables.fids[fid.index()].rate_limits;
        let Some(table) = limits.iter().find(|table| table.bridge_port == bridge_port) else {
            return Ok(());
        };
        let (rate, reason) = match direction {
            Direction::Ingress => (table.limit.ingress, DropReason::RateLimitIngress),
            Direction::Egress => (table.limit.egress, DropReason::RateLimitEgress),
        };
        let Some(rate) = rate else { return Ok(()) };
        let allowed = self.now.as_nanos() * u128::from(rate.bits_per_second()) / 8_000_000_000;
        let full_at =
            self.rate_buckets.entry((table.object.clone(), table.limit, direction)).or_default();
        if *full_at >= allowed + u128::from(RateLimit::burst_len(rate)) {
            return Err(reason);
        }
        *full_at = allowed.max(*full_at) + in_flight.tagged(&[]).len().max(60) as u128;
        Ok(())
    }
}
