//! One object of a site, of any kind.

use super::{
    AccessPort, Annotated, Bridge, Failover, GatewayBridge, Host, Kind, Lag, LinkKey, ObjectRef,
    StaticKey, StaticMac, Topology, TrunkPort, Tunnel, TunnelZone, Value, VlanLink,
};
use crate::types::{MacAddr, Name, SharedMap, VlanId};

/// One object of a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Object {
    Host(Host),
    Bridge(Bridge),
    GatewayBridge(GatewayBridge),
    Lag(Lag),
    Trunk(TrunkPort),
    VlanLink(VlanLink),
    AccessPort(AccessPort),
    StaticMac(StaticMac),
    TunnelZone(TunnelZone),
    Tunnel(Tunnel),
    Failover(Failover),
    /// Any other variant, wrapped with its metadata. Match on [`Object::bare`] to ignore the wrapper.
    Annotated(Box<Annotated>),
}

impl Object {
    /// The object's kind and ID.
    pub fn reference(&self) -> ObjectRef {
        match self {
            Self::Annotated(annotated) => annotated.object().reference(),
            Self::Host(host) => ObjectRef::new(Kind::Host, &host.name),
            Self::Bridge(bridge) => ObjectRef::new(Kind::Bridge, &bridge.name),
            Self::GatewayBridge(gateway) => ObjectRef::new(Kind::GatewayBridge, &gateway.name),
            Self::Lag(lag) => ObjectRef::new(Kind::Lag, &lag.name),
            Self::Trunk(trunk) => ObjectRef::new(Kind::Trunk, &trunk.name),
            Self::VlanLink(link) => ObjectRef::new(Kind::VlanLink, &link.key),
            Self::AccessPort(port) => ObjectRef::new(Kind::AccessPort, &port.name),
            Self::StaticMac(entry) => ObjectRef::new(Kind::StaticMac, &entry.key),
            Self::TunnelZone(zone) => ObjectRef::new(Kind::TunnelZone, &zone.name),
            Self::Tunnel(tunnel) => ObjectRef::new(Kind::Tunnel, &tunnel.name),
            Self::Failover(_) => Failover::reference(),
        }
    }

    /// The object's keys and values as in the site file, defaults included.
    pub fn settings(&self) -> Vec<(&'static str, Value)> {
        let mut alone = Topology::default();
        alone.put(self.clone());
        let fields = alone.described().flat_map(|(_, fields)| fields);
        fields.map(|field| (field.key, field.value)).collect()
    }

    /// The form in which a site stores this object: `None` for default fail-over timers without metadata.
    pub(crate) fn stored(&self) -> Option<Self> {
        match self {
            Self::Failover(timers) => timers.unless_default().map(Self::Failover),
            other => Some(other.clone()),
        }
    }
}

/// Parses a VID in an object ID, which has no sign and no leading zero.
fn vid(text: &str) -> Option<VlanId> {
    let is_plain = text.bytes().all(|b| b.is_ascii_digit()) && !text.starts_with('0');
    is_plain.then_some(text)?.parse().ok().and_then(|raw| VlanId::new(raw).ok())
}

impl LinkKey {
    /// Parses the ID of a VLAN link, such as `gw/10` or `gw/10.20`.
    pub fn from_id(id: &str) -> Option<Self> {
        let (gateway, vids) = id.split_once('/')?;
        let (outer, inner) = match vids.split_once('.') {
            Some((outer, inner)) => (outer, Some(vid(inner)?)),
            None => (vids, None),
        };
        Some(Self { gateway_bridge: gateway.parse().ok()?, vid: vid(outer)?, inner_vid: inner })
    }
}

/// Parses the ID of a static MAC, such as `web/52:54:00:00:00:01`, optionally followed by a VID such as `/10`.
fn static_key(id: &str) -> Option<StaticKey> {
    let (bridge, rest) = id.split_once('/')?;
    let (mac, payload_vid) = match rest.split_once('/') {
        Some((mac, payload)) => (mac, Some(vid(payload)?)),
        None => (rest, None),
    };
    let address: MacAddr = mac.parse().ok()?;
    // A MAC has several spellings, but an ID accepts only the canonical one.
    let address = (address.to_string() == mac).then_some(address)?;
    Some(StaticKey { bridge: bridge.parse().ok()?, mac: address.try_into().ok()?, payload_vid })
}

fn wrapped<T: Clone>(
    objects: &SharedMap<Name, T>,
    wrap: fn(T) -> Object,
) -> impl Iterator<Item = Object> {
    objects.values().cloned().map(wrap)
}

impl Topology {
    /// Looks up an object, with its metadata.
    pub fn object(&self, object: &ObjectRef) -> Option<Object> {
        self.bare_object(object).map(|found| self.annotate(found))
    }

    /// Attaches to `object` the metadata that this site holds for it.
    pub fn annotate(&self, object: Object) -> Object {
        // Most sites have no metadata, so skip building the object's reference.
        if self.metadata.is_empty() {
            return object;
        }
        let metadata = self.metadata.get(&object.reference()).cloned();
        object.with_metadata(metadata.unwrap_or_default())
    }

    pub(crate) fn bare_object(&self, object: &ObjectRef) -> Option<Object> {
        let id = object.id.as_str();
        match object.kind {
            Kind::Host => self.hosts.get(id).cloned().map(Object::Host),
            Kind::Bridge => self.bridges.get(id).cloned().map(Object::Bridge),
            Kind::GatewayBridge => self.gateway_bridges.get(id).cloned().map(Object::GatewayBridge),
            Kind::Lag => self.lags.get(id).cloned().map(Object::Lag),
            Kind::Trunk => self.trunks.get(id).cloned().map(Object::Trunk),
            Kind::VlanLink => {
                self.vlan_links.get(&LinkKey::from_id(id)?).cloned().map(Object::VlanLink)
            }
            Kind::AccessPort => self.access_ports.get(id).cloned().map(Object::AccessPort),
            Kind::StaticMac => {
                self.static_macs.get(&static_key(id)?).cloned().map(Object::StaticMac)
            }
            Kind::TunnelZone => self.tunnel_zones.get(id).cloned().map(Object::TunnelZone),
            Kind::Tunnel => self.tunnels.get(id).cloned().map(Object::Tunnel),
            Kind::Failover => self.failover.filter(|_| id == Failover::ID).map(Object::Failover),
        }
    }

    /// Every object, in the order of [`ObjectRef`].
    pub fn all_objects(&self) -> Vec<Object> {
        // Named objects are already in text order, but keys that contain numbers are not.
        let mut links: Vec<_> = self.vlan_links.values().cloned().collect();
        links.sort_by_cached_key(|link| link.key.to_string());
        let mut statics: Vec<_> = self.static_macs.values().cloned().collect();
        statics.sort_by_cached_key(|entry| entry.key.to_string());
        wrapped(&self.hosts, Object::Host)
            .chain(wrapped(&self.bridges, Object::Bridge))
            .chain(wrapped(&self.gateway_bridges, Object::GatewayBridge))
            .chain(wrapped(&self.lags, Object::Lag))
            .chain(wrapped(&self.trunks, Object::Trunk))
            .chain(links.into_iter().map(Object::VlanLink))
            .chain(wrapped(&self.access_ports, Object::AccessPort))
            .chain(statics.into_iter().map(Object::StaticMac))
            .chain(wrapped(&self.tunnel_zones, Object::TunnelZone))
            .chain(wrapped(&self.tunnels, Object::Tunnel))
            .chain(self.failover.map(Object::Failover))
            .map(|object| self.annotate(object))
            .collect()
    }

    /// Adds or replaces an object, and returns the previous one.
    pub fn put(&mut self, object: Object) -> Option<Object> {
        let (object, metadata) = object.into_parts();
        let old_metadata = self.set_metadata(object.reference(), metadata);
        self.put_bare(object).map(|old| old.with_metadata(old_metadata))
    }

    fn put_bare(&mut self, object: Object) -> Option<Object> {
        match object {
            Object::Annotated(annotated) => self.put_bare(annotated.object().clone()),
            Object::Host(new) => self.hosts.insert(new.name.clone(), new).map(Object::Host),
            Object::Bridge(new) => self.bridges.insert(new.name.clone(), new).map(Object::Bridge),
            Object::GatewayBridge(new) => {
                self.gateway_bridges.insert(new.name.clone(), new).map(Object::GatewayBridge)
            }
            Object::Lag(new) => self.lags.insert(new.name.clone(), new).map(Object::Lag),
            Object::Trunk(new) => self.trunks.insert(new.name.clone(), new).map(Object::Trunk),
            Object::VlanLink(new) => {
                self.vlan_links.insert(new.key.clone(), new).map(Object::VlanLink)
            }
            Object::AccessPort(new) => {
                self.access_ports.insert(new.name.clone(), new).map(Object::AccessPort)
            }
            Object::StaticMac(new) => {
                self.static_macs.insert(new.key.clone(), new).map(Object::StaticMac)
            }
            Object::TunnelZone(new) => {
                self.tunnel_zones.insert(new.name.clone(), new).map(Object::TunnelZone)
            }
            Object::Tunnel(new) => self.tunnels.insert(new.name.clone(), new).map(Object::Tunnel),
            Object::Failover(new) => self.failover.replace(new).map(Object::Failover),
        }
    }

    /// Removes an object; returns it.
    pub fn take(&mut self, object: &ObjectRef) -> Option<Object> {
        let metadata = self.metadata.remove(object).unwrap_or_default();
        self.take_bare(object).map(|old| old.with_metadata(metadata))
    }

    fn take_bare(&mut self, object: &ObjectRef) -> Option<Object> {
        let id = object.id.as_str();
        match object.kind {
            Kind::Host => self.hosts.remove(id).map(Object::Host),
            Kind::Bridge => self.bridges.remove(id).map(Object::Bridge),
            Kind::GatewayBridge => self.gateway_bridges.remove(id).map(Object::GatewayBridge),
            Kind::Lag => self.lags.remove(id).map(Object::Lag),
            Kind::Trunk => self.trunks.remove(id).map(Object::Trunk),
            Kind::VlanLink => self.vlan_links.remove(&LinkKey::from_id(id)?).map(Object::VlanLink),
            Kind::AccessPort => self.access_ports.remove(id).map(Object::AccessPort),
            Kind::StaticMac => self.static_macs.remove(&static_key(id)?).map(Object::StaticMac),
            Kind::TunnelZone => self.tunnel_zones.remove(id).map(Object::TunnelZone),
            Kind::Tunnel => self.tunnels.remove(id).map(Object::Tunnel),
            Kind::Failover => self.failover.take_if(|_| id == Failover::ID).map(Object::Failover),
        }
    }
}
