//! The site as the administrator describes it: its objects, the constraints between them, and diffs.

mod annotated;
mod blame;
mod change;
mod check;
mod check_addresses;
mod check_changes;
mod check_groups;
mod check_tunnels;
mod check_underlay;
mod control_plane;
mod error;
mod error_macro;
mod excerpt;
mod failover;
mod fields;
mod filter;
mod fragmentation;
mod index;
mod lag;
mod mac_policy;
mod metadata;
mod mirror;
mod native;
mod object;
mod object_change;
mod object_ref;
mod objects;
mod overlay;
mod overlay_error;
mod port_limits;
mod pseudowire;
mod rate_limit;
mod seed;
mod selector;
mod source_guard;
mod value;
mod vlan_list;
mod vlan_set;
mod vni_set;

use std::collections::{BTreeMap, BTreeSet};

pub use annotated::Annotated;
pub use change::{Change, Difference, Prune};
pub(crate) use check_changes::check_after;
pub use control_plane::{ControlPlane, SendsTo};
pub use error::TopologyError;
pub use failover::{Failover, InvalidFailover};
pub use filter::{Filter, InvalidFilter};
pub use fragmentation::Fragmentation;
pub use index::{Index, IndexCache};
pub use lag::{LacpOptions, Lag};
pub use mac_policy::MacPolicy;
pub use metadata::{InvalidMetadata, Metadata};
pub use mirror::{Direction, Mirror};
pub use native::NativeEgress;
pub use object::Object;
pub use object_change::ObjectChange;
pub use object_ref::{Kind, ObjectRef};
pub use objects::{
    AccessPort, AdminState, Ageing, Attachment, Binding, Bridge, GatewayBridge, InvalidAgeing,
    LinkKey, RedundancyMode, ReservedPolicy, StaticKey, StaticMac, StormControl, TrunkPort,
    VlanLink,
};
pub use overlay::{
    BfdTimers, Host, IpFamily, LinkAttachment, Route, Tunnel, TunnelDscp, TunnelKind, TunnelZone,
    UdpChecksum, UnderlayLink, Vtep, unfit_for_host, unfit_for_link,
};
pub use overlay_error::{FieldPath, OverlayError};
pub use port_limits::{MacLimit, OverLimit, StormLimits, StormRate};
pub use pseudowire::Pseudowire;
pub use rate_limit::RateLimit;
pub use seed::{InvalidSeed, Seed};
pub use selector::{InvalidSelector, Selector};
pub use source_guard::{InvalidSources, SourceGuard};
pub use value::Value;
pub use vlan_list::{AllowedVlans, InvalidVlanList};
pub use vlan_set::VlanSet;
pub use vni_set::{InvalidVnis, VniSet};

use crate::types::{MacAddr, Name, SegmentId, SharedMap, VlanId};

/// All objects of a site. It can hold an invalid combination; [`Topology::check`] validates it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// Machines that run the daemon.
    pub hosts: SharedMap<Name, Host>,
    pub bridges: SharedMap<Name, Bridge>,
    pub gateway_bridges: SharedMap<Name, GatewayBridge>,
    pub lags: SharedMap<Name, Lag>,
    pub trunks: SharedMap<Name, TrunkPort>,
    pub vlan_links: SharedMap<LinkKey, VlanLink>,
    pub access_ports: SharedMap<Name, AccessPort>,
    pub static_macs: SharedMap<StaticKey, StaticMac>,
    pub tunnel_zones: SharedMap<Name, TunnelZone>,
    /// Tunnels to external VTEPs.
    pub tunnels: SharedMap<Name, Tunnel>,
    /// The fail-over timers. In a site, `None` means the defaults. A document that is merged over a site may spell out
    /// the defaults to restore them.
    pub failover: Option<Failover>,
    /// The description, labels and owner of each object that has any.
    pub metadata: SharedMap<ObjectRef, Metadata>,
    /// The cache behind [`Topology::index`].
    pub index_cache: IndexCache,
}

impl Topology {
    /// Replaces the metadata of an object, and returns the previous metadata.
    pub(crate) fn set_metadata(&mut self, object: ObjectRef, metadata: Metadata) -> Metadata {
        let old = if metadata.is_empty() {
            self.metadata.remove(&object)
        } else {
            self.metadata.insert(object, metadata)
        };
        old.unwrap_or_default()
    }

    /// The objects whose metadata is not the same in `other`.
    pub(crate) fn metadata_differences<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a ObjectRef> {
        self.metadata.diff(&other.metadata).into_iter().map(|(object, ..)| object).collect()
    }

    /// The VLAN links of one gateway bridge, by VID.
    pub fn links_of<'a>(
        &'a self,
        gateway_bridge: &'a Name,
    ) -> impl Iterator<Item = &'a VlanLink> + 'a {
        let first =
            LinkKey { gateway_bridge: gateway_bridge.clone(), vid: VlanId::MIN, inner_vid: None };
        self.vlan_links
            .range(first..)
            .take_while(move |(key, _)| key.gateway_bridge == *gateway_bridge)
            .map(|(_, link)| link)
    }

    /// The static MACs of one bridge, by address.
    pub fn statics_of<'a>(&'a self, bridge: &'a Name) -> impl Iterator<Item = &'a StaticMac> + 'a {
        let lowest = MacAddr::from_u64(1).try_into().ok();
        let first = lowest.map(|mac| StaticKey { bridge: bridge.clone(), mac, payload_vid: None });
        let entries = first.into_iter().flat_map(|first| self.static_macs.range(first..));
        entries.take_while(move |(key, _)| key.bridge == *bridge).map(|(_, entry)| entry)
    }

    /// The segment ID that marks each VLAN link in tunnels: its position among the links of its bridge. Links from the
    /// 127th on have none.
    pub fn segments(&self) -> BTreeMap<&LinkKey, SegmentId> {
        let mut last: BTreeMap<&Name, u8> = BTreeMap::new();
        let numbered = self.vlan_links.iter().filter_map(|(key, link)| {
            let last = last.entry(&link.bridge).or_default();
            *last += u8::from(*last <= SegmentId::MAX.0);
            (*last <= SegmentId::MAX.0).then_some((key, SegmentId(*last)))
        });
        numbered.collect()
    }

    /// The VIDs of one gateway bridge that have a VLAN link.
    pub fn linked_vids(&self, gateway_bridge: &Name) -> VlanSet {
        self.index().linked_vids(gateway_bridge).cloned().unwrap_or_default()
    }

    /// The VIDs that a trunk carries: its allowed list. Without such a list, it carries every VID with a VLAN link and,
    /// with transit, its native VLAN if that leaves untagged.
    pub fn carried_vids(&self, trunk: &TrunkPort) -> VlanSet {
        trunk.allowed.clone().unwrap_or_else(|| {
            let mut vids = self.linked_vids(&trunk.gateway_bridge);
            vids.extend(self.native_in_transit(trunk));
            vids
        })
    }
}
