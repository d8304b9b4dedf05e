//! Filters for listings, by the keys of their objects: `bridge=web,host=gw-a`.

use std::fmt;

use super::{Kind, Object, ObjectRef, Topology};
use crate::text::Quoted;
use crate::types::{Name, Vni};

/// A filter for listings: (key, value) terms that an object must all match. The default filter has no terms, and
/// matches every object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter(Vec<(Key, Name)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Key {
    Bridge,
    GatewayBridge,
    Host,
    Port,
    Vni,
    Zone,
}

impl Key {
    const fn all_of(kind: Kind) -> &'static [Self] {
        match kind {
            Kind::Bridge => &[Self::Vni],
            Kind::Trunk => &[Self::GatewayBridge, Self::Host],
            Kind::VlanLink => &[Self::Bridge, Self::GatewayBridge],
            Kind::AccessPort => &[Self::Bridge, Self::Host],
            Kind::StaticMac => &[Self::Bridge, Self::Port],
            Kind::Tunnel => &[Self::Bridge, Self::Zone],
            Kind::Lag | Kind::TunnelZone => &[Self::Host],
            Kind::Host | Kind::GatewayBridge | Kind::Failover => &[],
        }
    }

    /// Strips the optional collection prefix from a value, as in `bridges/web`. Returns `None` for the wrong
    /// collection.
    fn bare(self, value: &str) -> Option<&str> {
        let Some((collection, name)) = value.split_once('/') else { return Some(value) };
        let key = match Kind::from_collection(collection)? {
            Kind::Bridge => Self::Bridge,
            Kind::GatewayBridge => Self::GatewayBridge,
            Kind::Host => Self::Host,
            Kind::AccessPort | Kind::Trunk | Kind::Tunnel => Self::Port,
            Kind::TunnelZone => Self::Zone,
            _ => return None,
        };
        (key == self).then_some(name)
    }

    const fn word(self) -> &'static str {
        match self {
            Self::Bridge => "bridge",
            Self::GatewayBridge => "gatewayBridge",
            Self::Host => "host",
            Self::Port => "port",
            Self::Vni => "vni",
            Self::Zone => "zone",
        }
    }
}

/// The text is not a filter of objects of this kind.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} does not filter {}: {}", Quoted(.term), .kind.collection(), expected(*.kind))]
pub struct InvalidFilter {
    kind: Kind,
    term: String,
}

fn expected(kind: Kind) -> String {
    match Key::all_of(kind) {
        [] => "they have no filter; select them by label".to_owned(),
        [Key::Vni] => "expected vni=NUMBER".to_owned(),
        keys => {
            let terms: Vec<_> = keys.iter().map(|key| format!("{}=NAME", key.word())).collect();
            format!("expected {}, with no key twice", terms.join(" or "))
        }
    }
}

fn vni(value: &Name) -> Option<Vni> {
    Vni::new(value.as_str().parse().ok()?).ok()
}

impl Filter {
    /// Parses comma-separated `KEY=VALUE` terms. Blank text is an error, so that an unset shell variable does not
    /// select every object.
    pub fn parse(kind: Kind, text: &str) -> Result<Self, InvalidFilter> {
        let read = |term: &str| {
            let (word, value) = term.split_once('=')?;
            let key = *Key::all_of(kind).iter().find(|key| key.word() == word.trim())?;
            let value: Name = key.bare(value.trim())?.parse().ok()?;
            (key != Key::Vni || vni(&value).is_some()).then_some((key, value))
        };
        let mut terms: Vec<(Key, Name)> = Vec::new();
        for term in text.split(',') {
            let new = read(term).filter(|(key, _)| terms.iter().all(|(other, _)| other != key));
            terms.push(new.ok_or_else(|| InvalidFilter { kind, term: term.to_owned() })?);
        }
        Ok(Self(terms))
    }

    /// Whether the filter has no terms.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The bridge that a term names.
    pub fn bridge(&self) -> Option<&Name> {
        self.0.iter().find(|(key, _)| *key == Key::Bridge).map(|(_, name)| name)
    }

    /// Whether an object matches every term. If a key holds a list, the list must contain the term's value. Of `site`,
    /// only the [bridge](Self::bridge) matters, which a tunnel may carry by its VNI.
    pub fn matches(&self, site: &Topology, object: &Object) -> bool {
        self.0.iter().all(|(key, value)| match (object.bare(), key) {
            (Object::Bridge(bridge), Key::Vni) => bridge.vni == vni(value),
            (Object::Lag(lag), Key::Host) => lag.hosts().contains(value),
            (Object::Trunk(trunk), Key::GatewayBridge) => trunk.gateway_bridge == *value,
            (Object::Trunk(trunk), Key::Host) => {
                trunk.binding().is_some_and(|on| on.host == *value)
            }
            (Object::VlanLink(link), Key::Bridge) => link.bridge == *value,
            (Object::VlanLink(link), Key::GatewayBridge) => link.key.gateway_bridge == *value,
            (Object::AccessPort(port), Key::Bridge) => port.bridge == *value,
            (Object::AccessPort(port), Key::Host) => {
                port.binding.as_ref().is_some_and(|on| on.host == *value)
            }
            (Object::StaticMac(entry), Key::Bridge) => entry.key.bridge == *value,
            (Object::StaticMac(entry), Key::Port) => entry.port == *value,
            (Object::TunnelZone(zone), Key::Host) => zone.hosts.contains(value),
            (Object::Tunnel(tunnel), Key::Bridge) => {
                tunnel.bridges.contains(value)
                    || site.bridges.get(value).is_some_and(|bridge| tunnel.selects(bridge))
            }
            (Object::Tunnel(tunnel), Key::Zone) => tunnel.zone == *value,
            _ => false,
        })
    }

    /// Returns a sorted superset of the matching objects, looked up in the index. Returns `None` if no term has an
    /// index list of at most `limit` objects.
    pub fn candidates(&self, site: &Topology, kind: Kind, limit: usize) -> Option<Vec<ObjectRef>> {
        let index = site.index();
        let mut found = self.0.iter().find_map(|(key, value)| match (kind, key) {
            (Kind::Bridge, Key::Vni) => at_most(kind, index.bridges_with_vni(vni(value)?), limit),
            (Kind::Trunk, Key::GatewayBridge) => {
                at_most(kind, index.trunks_of_gateway(value), limit)
            }
            (Kind::VlanLink, Key::Bridge) => at_most(kind, index.links_of_bridge(value), limit),
            (Kind::VlanLink, Key::GatewayBridge) => {
                at_most(kind, site.links_of(value).map(|it| &it.key), limit)
            }
            (Kind::AccessPort, Key::Bridge) => at_most(kind, index.ports_of_bridge(value), limit),
            (Kind::AccessPort, Key::Host) => at_most(kind, index.ports_of_host(value), limit),
            (Kind::StaticMac, Key::Bridge) => {
                at_most(kind, site.statics_of(value).map(|it| &it.key), limit)
            }
            (Kind::StaticMac, Key::Port) => at_most(kind, index.statics_of_port(value), limit),
            (Kind::TunnelZone, Key::Host) => at_most(kind, index.zones_of_host(value), limit),
            (Kind::Tunnel, Key::Bridge) => at_most(kind, index.tunnels_of_bridge(value), limit),
            (Kind::Tunnel, Key::Zone) => at_most(kind, index.tunnels_of_zone(value), limit),
            _ => None,
        })?;
        found.sort_unstable();
        Some(found)
    }
}

fn at_most(
    kind: Kind,
    mut ids: impl Iterator<Item: fmt::Display>,
    limit: usize,
) -> Option<Vec<ObjectRef>> {
    let first: Vec<_> = ids.by_ref().take(limit).collect();
    ids.next().is_none().then(|| first.iter().map(|id| ObjectRef::new(kind, id)).collect())
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let terms: Vec<_> =
            self.0.iter().map(|(key, value)| format!("{}={value}", key.word())).collect();
        f.write_str(&terms.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_value_accepts_matching_collection_prefix() {
        let parse = |text| Filter::parse(Kind::AccessPort, text).map(|filter| filter.to_string());
        assert_eq!(parse("bridge=bridges/web,host=hosts/a").unwrap(), "bridge=web,host=a");
        parse("host=bridges/web").unwrap_err();
    }
}
