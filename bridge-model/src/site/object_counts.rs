//! Counts the objects of a site, and lists the limit for each kind.

use crate::topology::{Kind, Topology};

/// The limit on the number of objects of one kind.
#[derive(Clone, Copy, Debug)]
pub struct CountLimit {
    pub kind: Kind,
    /// Maximum number of objects.
    pub limit: usize,
    pub(crate) count: fn(&Topology) -> usize,
}

/// The limits for each kind of object that a site has a list of.
pub const COUNT_LIMITS: &[CountLimit] = &[
    CountLimit { kind: Kind::Host, limit: 10_000, count: |site| site.hosts.len() },
    CountLimit { kind: Kind::Bridge, limit: 100_000, count: |site| site.bridges.len() },
    CountLimit { kind: Kind::GatewayBridge, limit: 4096, count: |site| site.gateway_bridges.len() },
    CountLimit { kind: Kind::Lag, limit: 4096, count: |site| site.lags.len() },
    CountLimit { kind: Kind::Trunk, limit: 8192, count: |site| site.trunks.len() },
    CountLimit { kind: Kind::VlanLink, limit: 100_000, count: |site| site.vlan_links.len() },
    CountLimit { kind: Kind::AccessPort, limit: 200_000, count: |site| site.access_ports.len() },
    CountLimit { kind: Kind::StaticMac, limit: 100_000, count: |site| site.static_macs.len() },
    CountLimit { kind: Kind::TunnelZone, limit: 4096, count: |site| site.tunnel_zones.len() },
    CountLimit { kind: Kind::Tunnel, limit: 30_000, count: |site| site.tunnels.len() },
];

/// Total number of objects in the site's lists.
pub fn object_count(site: &Topology) -> usize {
    COUNT_LIMITS.iter().map(|kind| (kind.count)(site)).sum()
}
