//! The source guard of a VLAN link or an access port (forwarding rules SG1 to SG5).

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::site::keys::{Key, site_keys};
use crate::site::source_guard::SOURCES;
use crate::site::values::BOOL;
use crate::text::{Quoted, is_keyword};

site_keys! {
    /// What the end hosts behind a VLAN link or an access port may send.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SourceGuard {
        /// The addresses that may be a source in IP, ARP and ND; others are dropped as
        /// source_guard_address. Link-local addresses pass too, unless the list has one of that IP version.
        addresses: BTreeSet<IpNet> => Key::new("addresses", SOURCES);
        /// DHCP servers may answer from here, over IPv4 and IPv6. Otherwise their messages are dropped as
        /// source_guard_server.
        dhcp_server: bool = false => Key::new("dhcpServer", BOOL);
        /// IPv6 router advertisements and redirects may come from here. Otherwise they are dropped as
        /// source_guard_server.
        router_advertisements: bool = false => Key::new("routerAdvertisements", BOOL);
    }
    pub fn new(addresses: BTreeSet<IpNet>);
}

/// The reason that the addresses of a [`SourceGuard`] are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSources {
    #[error("{} is not an IP address or a prefix", Quoted(.0))]
    Syntax(String),
    /// An address with the prefix length of its link, which could mean the address or the whole link.
    #[error("{0} has host bits set beyond its prefix length")]
    HostBits(IpNet),
    #[error("{0} addresses are too many for one source guard: the limit is {max}", max = SourceGuard::ADDRESSES_MAX)]
    TooMany(usize),
}

impl InvalidSources {
    /// What to write instead.
    pub fn remedy(&self) -> String {
        match self {
            Self::Syntax(_) => "write it as 192.0.2.7 or 2001:db8::/64, or write `any`".to_owned(),
            Self::HostBits(net) => {
                format!("write {} for the address, or {} for the prefix", net.addr(), net.trunc())
            }
            Self::TooMany(_) => "combine them into prefixes".to_owned(),
        }
    }
}

impl SourceGuard {
    /// Maximum number of addresses and prefixes.
    pub const ADDRESSES_MAX: usize = 256;

    /// Whether `address` may be a source (rules SG1 and SG2).
    pub fn allows(&self, address: IpAddr) -> bool {
        let is_link_local = |address| match address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        let listed =
            || self.addresses.iter().filter(|net| net.addr().is_ipv4() == address.is_ipv4());
        let is_free = is_link_local(address)
            && address != IpAddr::from([169, 254, 169, 254])
            && !listed().any(|net| is_link_local(net.addr()));
        is_free || listed().any(|net| net.contains(&address))
    }

    /// Reads one item of `addresses`: an address, a prefix, or `any` for all of both IP versions.
    pub fn parse_item(text: &str) -> Result<Vec<IpNet>, InvalidSources> {
        let text = text.trim();
        if is_keyword(text, "any") {
            return Ok(vec![Ipv4Net::default().into(), Ipv6Net::default().into()]);
        }
        let net = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse::<IpNet>());
        let net = net.map_err(|_| InvalidSources::Syntax(text.to_owned()))?;
        if net == net.trunc() { Ok(vec![net]) } else { Err(InvalidSources::HostBits(net)) }
    }

    /// Writes one item of `addresses`. A single address has no prefix length.
    pub fn format_item(net: &IpNet) -> String {
        if net.prefix_len() == net.max_prefix_len() {
            net.addr().to_string()
        } else {
            net.to_string()
        }
    }

    /// Joins parsed items to the value of `addresses`.
    pub fn join_items(items: Vec<Vec<IpNet>>) -> Result<BTreeSet<IpNet>, InvalidSources> {
        let all: BTreeSet<IpNet> = items.into_iter().flatten().collect();
        if all.len() > Self::ADDRESSES_MAX {
            Err(InvalidSources::TooMany(all.len()))
        } else {
            Ok(all)
        }
    }
}
