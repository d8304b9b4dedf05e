//! Converts rate limits to and from protobuf.

use bridge_model::text::BitRate;
use bridge_model::topology::RateLimit;

use crate::failure::BadField;
use crate::field::bad;
use crate::v1;

/// Returns the message for a limit, or `None` if neither direction is limited.
pub(super) fn write(limit: RateLimit) -> Option<v1::RateLimit> {
    (limit != RateLimit::NONE).then(|| v1::RateLimit {
        ingress: limit.ingress.map(BitRate::bits_per_second),
        egress: limit.egress.map(BitRate::bits_per_second),
    })
}

/// Reads the field `rate_limit` of the message at `path`.
pub(super) fn read(path: &str, limit: Option<v1::RateLimit>) -> Result<RateLimit, BadField> {
    let v1::RateLimit { ingress, egress } = limit.unwrap_or_default();
    let rate = |field: &str, bits: Option<u64>| {
        let rate = bits.map(BitRate::new).transpose();
        rate.map_err(|why| bad(&format!("{path}.rate_limit.{field}"), &why))
    };
    Ok(RateLimit { ingress: rate("ingress", ingress)?, egress: rate("egress", egress)? })
}
