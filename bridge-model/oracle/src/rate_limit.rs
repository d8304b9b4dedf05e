//! Rate limits of VLAN links and access ports (rule 2.7): token buckets in bytes.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortKey, Domain};
use bridge_model::topology::{Kind, ObjectRef, RateLimit};
use wire::ethernet::MIN_FRAME_LEN;

use super::rewrite::Transit;
use super::site::Site;
use super::storm::Direction;

/// The level of each bucket in bytes, which may be negative, and the time of its last refill. A bucket is full when it
/// is first used, and outlives every change of the site.
#[derive(Clone, Debug, Default)]
pub(super) struct RateBuckets(BTreeMap<(ObjectRef, RateLimit, Direction), (i128, Duration)>);

impl RateBuckets {
    /// Charges a frame to the limit of an object, unless its bucket is empty.
    pub(super) fn admit(
        &mut self,
        now: Duration,
        (object, limit): (ObjectRef, RateLimit),
        direction: Direction,
        transit: &Transit<'_>,
    ) -> Result<(), DropReason> {
        let (rate, reason) = match direction {
            Direction::In => (limit.ingress, DropReason::RateLimitIngress),
            Direction::Out => (limit.egress, DropReason::RateLimitEgress),
        };
        let Some(rate) = rate else { return Ok(()) };
        let depth = i128::from(RateLimit::burst_len(rate));
        let bytes_until = |time: Duration| {
            time.as_nanos().cast_signed() * i128::from(rate.bits_per_second()) / 8_000_000_000
        };
        let (level, filled) = self.0.entry((object, limit, direction)).or_insert((depth, now));
        *level = depth.min(*level + bytes_until(now) - bytes_until(*filled));
        *filled = now;
        if *level <= 0 {
            return Err(reason);
        }
        *level -= transit.untagged().len().max(MIN_FRAME_LEN) as i128;
        Ok(())
    }
}

impl Site {
    /// Returns the access port or VLAN link behind a bridge port, with its limit. A VLAN that only transits this host
    /// does not pass its link.
    pub(super) fn rate_limit(
        &self,
        domain: &Domain,
        bridge_port: &BridgePortKey,
    ) -> Option<(ObjectRef, RateLimit)> {
        if let BridgePortKey::Access(port) = bridge_port {
            let limit = self.topology.access_ports.get(port)?.rate_limit;
            return Some((ObjectRef::new(Kind::AccessPort, port), limit));
        }
        let key = self.link_key(bridge_port).filter(|_| !matches!(domain, Domain::Transit(..)))?;
        Some((ObjectRef::new(Kind::VlanLink, &key), self.topology.vlan_links.get(&key)?.rate_limit))
    }
}
