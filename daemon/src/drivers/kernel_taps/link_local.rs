//! Makes a tap's IPv6 link-local address follow its MAC.
//!
//! Linux derives the address when the tap comes up, still with its random MAC, and keeps it when the MAC changes.
//! Unnumbered BGP and its BFD sessions identify a neighbour by this address.

use std::net::Ipv6Addr;

use bridge_model::types::MacAddr;
use ipnet::{IpNet, Ipv6Net};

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

/// Whether `address` is a link-local address that either [`Identifier`] has derived from some MAC.
fn is_derived(address: IpNet) -> bool {
    let IpNet::V6(net) = address else { return false };
    let bytes = net.addr().octets();
    matches!(bytes, [0xfe, 0x80, 0, 0, 0, 0, 0, 0, _, _, _, 0xff, 0xfe | 0xff, _, _, _])
}

/// Replaces the link-local addresses that the interface `index` has derived from earlier MACs by one derived from `mac`.
/// The earlier MAC is not always known: a routing daemon may bring the tap up before DPDK has set its own.
///
/// Does nothing if there is no such address: IPv6 is then off, or the host generates its addresses in another way.
///
/// # Errors
/// The kernel refuses a request.
pub fn replace(index: u32, mac: MacAddr, identifier: Identifier) -> nix::Result<()> {
    let mut outdated = netlink::addresses()?;
    outdated.retain(|(interface, address)| *interface == index && is_derived(*address));
    if outdated.is_empty() {
        return Ok(());
    }
    for (_, address) in outdated {
        netlink::remove(index, address)?;
    }
    netlink::add(index, identifier.address(mac))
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

    #[test]
    fn only_link_local_addresses_from_a_mac_are_replaced() {
        for (address, expected) in [
            ("fe80::942e:efff:fe2f:9d3f/64", true),
            ("fe80::942e:efff:ff2f:9d3f/64", true),
            ("fe80::1/64", false),
            ("2001:db8::942e:efff:fe2f:9d3f/64", false),
            ("169.254.0.1/16", false),
        ] {
            assert_eq!(is_derived(address.parse().unwrap()), expected, "{address}");
        }
    }
}
