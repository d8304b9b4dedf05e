//! Announces this host's addresses on a link, and defends them (RFC 5227 sections 2.3 and 2.4, RFC
//! 4861 section 7.2.6).
//!
//! Addresses are not probed before use: they come from a site file in which they are unique, and a probe would keep a
//! restarting gateway silent for up to seven seconds. A conflict is detected as soon as the other host sends an ARP or
//! ND message.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::net::LinkAddress;

/// `ANNOUNCE_NUM` and `ANNOUNCE_INTERVAL` of RFC 5227 section 1.1.
const ARP_ANNOUNCEMENTS: (u8, Duration) = (2, Duration::from_secs(2));
/// `MAX_NEIGHBOR_ADVERTISEMENT` and `RETRANS_TIMER` of RFC 4861 section 10.
const ADVERTISEMENTS: (u8, Duration) = (3, Duration::from_secs(1));
/// `DEFEND_INTERVAL` of RFC 5227 section 1.1: the minimum time between two defences and conflict reports of an address,
/// so that two defending hosts do not flood the link.
const DEFEND_INTERVAL: Duration = Duration::from_secs(10);

/// The addresses that this host answers for itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Announcer {
    addresses: BTreeMap<LinkAddress, Address>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Address {
    /// The number of announcements still to send.
    left: u8,
    due: Option<Duration>,
    conflict: Option<Duration>,
}

impl Address {
    /// An address to announce from `now` on.
    pub(super) const fn new(now: Duration, ip: IpAddr) -> Self {
        let (left, _) = plan(ip);
        Self { left, due: Some(now), conflict: None }
    }

    pub(super) const fn due(&self) -> Option<Duration> {
        self.due
    }
}

const fn plan(ip: IpAddr) -> (u8, Duration) {
    if ip.is_ipv4() { ARP_ANNOUNCEMENTS } else { ADVERTISEMENTS }
}

impl Announcer {
    pub(super) fn insert(&mut self, key: LinkAddress, address: Address) {
        self.addresses.insert(key, address);
    }

    pub(super) fn take(&mut self, key: LinkAddress) -> Option<Address> {
        self.addresses.remove(&key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&LinkAddress, &Address)> {
        self.addresses.iter()
    }

    /// Handles the timer of an address, after it was announced. Returns the next deadline.
    pub(super) fn tick(&mut self, now: Duration, key: LinkAddress) -> Option<Duration> {
        let address = self.addresses.get_mut(&key)?;
        address.left = address.left.saturating_sub(1);
        address.due = (address.left > 0).then(|| now + plan(key.ip).1);
        address.due
    }

    /// Records that another host uses our address. Returns whether to report that and announce the address again.
    pub(super) fn conflict(&mut self, now: Duration, key: LinkAddress) -> bool {
        let Some(address) = self.addresses.get_mut(&key) else { return false };
        let is_over = |last: Duration| now.saturating_sub(last) >= DEFEND_INTERVAL;
        let is_due = address.conflict.is_none_or(is_over);
        if is_due {
            address.conflict = Some(now);
        }
        is_due
    }
}
