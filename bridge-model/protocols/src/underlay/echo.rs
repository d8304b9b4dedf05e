//! Builds pings and replies to them (RFC 792, RFC 4443 section 4.2), so that operators can check an endpoint with `ping`,
//! and peers can find their path MTU.

use std::net::IpAddr;
use std::time::Duration;

use wire::icmp;
use wire::ip::{Packet, is_host_address};

use super::path_mtu::Ping;

/// Minimum average interval between echo replies: 1000 per second.
const INTERVAL: Duration = Duration::from_millis(1);
/// The burst allowance of the rate limit, as a time: 100 replies of one [`INTERVAL`] each.
const BURST: Duration = Duration::from_millis(100);

/// Separate echo rate limits for peers and for all other senders.
#[derive(Clone, Debug, Default)]
pub(super) struct Responders {
    peers: Responder,
    others: Responder,
}

impl Responders {
    pub(super) const fn of(&mut self, is_peer: bool) -> &mut Responder {
        if is_peer { &mut self.peers } else { &mut self.others }
    }
}

/// A rate limit for echo replies, as a virtual clock (GCRA): the time at which the last reply would have been sent at
/// an even rate.
#[derive(Clone, Debug, Default)]
pub(super) struct Responder {
    clock: Duration,
}

impl Responder {
    /// Builds the reply to an echo request with `data`; `None` if the rate limit is exceeded.
    pub(super) fn answer(
        &mut self,
        now: Duration,
        request: &Packet<'_>,
        id: u32,
        data: &[u8],
    ) -> Option<Vec<u8>> {
        if !is_host_address(request.source) {
            return None;
        }
        let clock = self.clock.max(now) + INTERVAL;
        if clock > now + BURST {
            return None;
        }
        self.clock = clock;
        icmp::echo((request.destination, request.source), true, id, data)
    }
}

/// Returns the bytes of the IP and ICMP headers of a ping to `to`.
pub const fn ping_header_len(to: IpAddr) -> u16 {
    if to.is_ipv4() { 20 + 8 } else { 40 + 8 }
}

/// Builds an echo request of the ping's IP packet size, with zeros as data.
pub(super) fn request((from, to): (IpAddr, IpAddr), ping: Ping) -> Option<Vec<u8>> {
    let data = vec![0; usize::from(ping.size.saturating_sub(ping_header_len(to)))];
    icmp::echo((from, to), false, ping.id, &data)
}
