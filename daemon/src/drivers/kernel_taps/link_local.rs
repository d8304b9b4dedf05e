//! Makes a tap's IPv6 link-local address follow its MAC.
//!
//! Linux derives the address when the tap comes up, still with its random MAC, and keeps it when the MAC changes.
//! Unnumbered BGP and its BFD sessions identify a neighbour by this address.

use std::net::Ipv6Addr;

use bridge_model::types::MacAddr;
use ipnet::{IpNet, Ipv6Net};
use nix::errno::Errno;

use super::netlink;

/// The way in which a MAC is extended to an interface identifier (RFC 4291 appendix A).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identifier {
    /// With `ff:fe` in the middle, as Linux does it.
    Standard,
    /// With `ff:ff` in the middle, for a link whose own kernel interface also receives its frames. That interface has
    /// the standard address, and would reset the tap's TCP connections to it.
    Alternate,
}

impl Identifier {
    fn address(self, mac: MacAddr) -> IpNet {
        let [a, b, c, d, e, f] = mac.octets();
        let middle = match self {
            Self::Standard => 0xfe,
            Self::Alternate => 0xff,
        };
        let bytes: [u8; 16] = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, middle, d, e, f];
        IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::from(bytes), 64))
    }
}

/// Replaces the link-local address derived from the MAC `old` by one derived from `new`, on the interface `index`.
/// Does nothing if there is no such address: IPv6 is then off, or the host generates its addresses in another way.
///
/// # Errors
/// The kernel refuses the new address.
pub fn replace(index: u32, old: MacAddr, new: MacAddr, identifier: Identifier) -> nix::Result<()> {
    let remove = |former: Identifier| netlink::remove(index, former.address(old)).is_ok();
    if !(remove(Identifier::Standard) || remove(Identifier::Alternate)) {
        return Ok(());
    }
    match netlink::add(index, identifier.address(new)) {
        Err(Errno::EEXIST) => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_local_address_is_derived_from_the_mac() {
        let mac = MacAddr::new([0x96, 0x2e, 0xef, 0x2f, 0x9d, 0x3f]);
        assert_eq!(Identifier::Standard.address(mac).to_string(), "fe80::942e:efff:fe2f:9d3f/64");
        assert_eq!(Identifier::Alternate.address(mac).to_string(), "fe80::942e:efff:ff2f:9d3f/64");
    }
}
