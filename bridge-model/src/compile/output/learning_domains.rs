//! The table of a learning domain.

use std::time::Duration;

use super::bridge_ports::BridgePort;
use super::standby::Standby;
use super::underlay::FloodGroup;
use crate::topology::{MacLimit, ObjectRef, RateLimit, SourceGuard};
use crate::types::{BridgePortId, Name};

/// A learning domain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct FidTable {
    /// The owning bridge, or the gateway bridge for a transit VLAN. `None` for an unused fid.
    pub owner: Option<Name>,
    /// How long a learned entry may stay idle.
    pub ageing: Duration,
    /// Maximum number of MACs learned in this domain.
    pub mac_limit: Option<MacLimit>,
    /// The bridge ports, indexed by [`BridgePortId`]. Element 0 is [`BridgePortRoute::Retired`].
    ///
    /// [`BridgePortRoute::Retired`]: crate::compile::BridgePortRoute::Retired
    pub bridge_ports: Vec<BridgePort>,
    /// The bridge ports that a flooded frame goes to, except the ingress port and its split-horizon group. Sorted by
    /// [`BridgePortKey`], so the order of the copies does not depend on history. A segment that another host
    /// forwards is not listed, but that host is.
    ///
    /// [`BridgePortKey`]: crate::compile::BridgePortKey
    pub flood: Vec<BridgePortId>,
    /// The bridge's underlay multicast group. It gets one more copy of each flooded frame that did not come from a
    /// tunnel.
    pub flood_group: Option<FloodGroup>,
    /// Whether ARP and ND requests for known neighbours are answered locally (`neighborSuppression`).
    pub suppress: bool,
    /// Whether the addresses in ARP and ND are learned although no request is answered, for EVPN to advertise them.
    pub snoops: bool,
    /// The bridge's effective MTU: the largest layer 3 packet that all of its tunnels carry, in bytes. `None` without
    /// tunnels. Peers without a path do not count.
    pub tunnel_mtu: Option<u16>,
    /// Whether the MSS of TCP SYN segments to and from tunnels is clamped to `tunnel_mtu` minus the headers.
    pub clamp_mss: bool,
    /// Whether frames pass from trunk to trunk without entering a bridge, which needs no DF role.
    pub is_transit: bool,
    /// The precomputed replacements for bridge ports, which take effect only in a fail-over.
    pub standby: Vec<Standby>,
    /// The bridge ports that have a rate limit.
    pub rate_limits: Vec<RateLimitTable>,
    /// The bridge ports on MLAGs, if an external VTEP of the bridge floods unicast by sending each host a copy that
    /// looks like known unicast. Each has the tunnel to its DF, if that is another host.
    pub mlag_ports: Vec<(BridgePortId, Option<BridgePortId>)>,
    /// The bridge ports that have a source guard. It applies to frames that do not arrive by a tunnel, so a [`Standby`]
    /// entry needs none of its own.
    pub source_guards: Vec<(BridgePortId, SourceGuard)>,
    /// Whether the bridge has an isolated port on any host, which gives two marks their meaning.
    pub has_isolation: bool,
}

/// The rate limit of a bridge port. It applies to frames that arrive or leave by a local port and not by a tunnel, so a
/// [`Standby`] entry needs none of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimitTable {
    pub bridge_port: BridgePortId,
    /// The access port or VLAN link. All bridge ports of one object share its token buckets.
    pub object: ObjectRef,
    pub limit: RateLimit,
}

impl FidTable {
    /// Whether a bridge port is in the flood list. Frames that another host has flooded go only to such ports, even if
    /// the destination is known.
    pub fn takes_floods(&self, bridge_port: BridgePortId) -> bool {
        self.flood.contains(&bridge_port)
    }
}
