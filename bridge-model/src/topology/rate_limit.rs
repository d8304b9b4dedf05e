//! The rate limit of a VLAN link or an access port (forwarding rule 2.7).

use crate::site::keys::{Key, site_keys};
use crate::site::rate_limit::RATE;
use crate::text::BitRate;

site_keys! {
    /// The highest bit rate in each direction; `None` is no limit.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct RateLimit {
        /// Limit on frames that arrive from the VLAN or the port; excess frames are dropped as
        /// rate_limit_ingress.
        ingress: Option<BitRate> = None => Key::new("ingress", RATE).unset("unlimited");
        /// Limit on frames that leave into the VLAN or by the port; excess frames are dropped as
        /// rate_limit_egress.
        egress: Option<BitRate> = None => Key::new("egress", RATE).unset("unlimited");
    }
}

impl RateLimit {
    /// No limit in either direction.
    pub const NONE: Self = Self { ingress: None, egress: None };

    /// The depth of the token bucket for `rate`, in bytes: a quarter of a second. A TCP sender that has lost a whole
    /// window is silent for 200 ms on Linux, and a smaller bucket would overflow meanwhile.
    pub const fn burst_len(rate: BitRate) -> u64 {
        rate.bits_per_second() / 8 / 4
    }
}
