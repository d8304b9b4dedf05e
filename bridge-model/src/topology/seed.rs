//! The IP addresses of a static MAC, which seed ARP and ND suppression.

use std::collections::BTreeSet;
use std::net::IpAddr;

use wire::ip::why_not_host_address;

use crate::site::keys::{Key, site_keys};
use crate::site::seed::ADDRESSES;
use crate::site::values::BOOL;

site_keys! {
    /// The IP addresses and router flag of the end host behind a static MAC.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct Seed {
        /// The IP addresses of the MAC. A bridge with neighborSuppression answers for them without
        /// having to learn them, and no other end host's ARP or ND message replaces them.
        addresses: BTreeSet<IpAddr> = BTreeSet::new() => Key::new("addresses", ADDRESSES)
            .note("See [Seeding](../setup/port-security.md#seeding).");
        /// Whether the end host is an IPv6 router. Without it, solicitations for its IPv6 addresses
        /// are flooded until its own advertisement tells.
        router: Option<bool> = None => Key::optional("router", BOOL).unset("learned");
    }
}

/// The reason that a [`Seed`] is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSeed {
    /// No end host can have the address.
    #[error("{address} cannot be the address of an end host: {why}")]
    NoHostAddress {
        address: IpAddr,
        /// The reason that the address is refused.
        why: &'static str,
    },
    /// There are more than [`Seed::ADDRESSES_MAX`].
    #[error("{0} addresses are too many for one MAC: the limit is {max}", max = Seed::ADDRESSES_MAX)]
    TooMany(usize),
    /// The MAC has a payload VID.
    #[error("tagged frames are never answered, so a MAC with a payload VID takes no addresses")]
    Tagged,
}

impl Seed {
    /// Maximum number of addresses for one MAC.
    pub const ADDRESSES_MAX: usize = 256;

    /// Whether an end host can have `address`.
    pub fn check_address(address: IpAddr) -> Result<(), InvalidSeed> {
        why_not_host_address(address)
            .map_or(Ok(()), |why| Err(InvalidSeed::NoHostAddress { address, why }))
    }

    /// Whether one MAC may have `count` addresses.
    pub const fn check_count(count: usize) -> Result<(), InvalidSeed> {
        if count > Self::ADDRESSES_MAX { Err(InvalidSeed::TooMany(count)) } else { Ok(()) }
    }

    /// Whether neither key is set.
    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.router.is_none()
    }
}
