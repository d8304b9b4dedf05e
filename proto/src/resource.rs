//! Converts the objects of a site between the model and protobuf.
//!
//! A field that a message omits takes the site file's default, so requests can be short. Responses state their values
//! in full. The conversions name every field, without `..`, so that a new key does not compile until both directions
//! handle it.

use bridge_model::replicated::{Etag, Object};
use bridge_model::text::Quoted;
use bridge_model::topology::{
    AdminState, Change, Difference, InvalidSeed, Kind, LinkKey, Metadata, ObjectRef, Seed,
    StaticKey, StaticMac, Topology, VlanLink, VlanSet,
};
use bridge_model::types::SharedMap;
use bridge_model::types::{MacAddr, Name, Revision, VlanId};

use crate::failure::BadField;
use crate::field::{bad, ip, mac, name, optional_vid, port_name, vid};
use crate::v1;
use crate::v1::resource::Spec;

mod failover;
mod later_keys;
mod mac_policy;
mod mask;
mod metadata;
mod mirror;
mod overlay;
mod ports;
mod rate_limit;
mod source_guard;

pub use failover::failover;
pub use later_keys::{LATER_KEYS, LaterKey, keep_unseen_keys, keep_unwritten_keys, unseen_keys};
pub use mask::merge;
pub use mirror::direction;
pub use overlay::{bridge, host, tunnel, tunnel_zone};
pub use ports::{access_port, gateway_bridge, lag, trunk, vids};

/// Decodes an object kind from its protobuf enum number.
pub fn kind(path: &str, raw: i32) -> Result<Kind, BadField> {
    use v1::ResourceKind as R;
    match R::try_from(raw) {
        Ok(R::Host) => Ok(Kind::Host),
        Ok(R::Bridge) => Ok(Kind::Bridge),
        Ok(R::GatewayBridge) => Ok(Kind::GatewayBridge),
        Ok(R::Trunk) => Ok(Kind::Trunk),
        Ok(R::VlanLink) => Ok(Kind::VlanLink),
        Ok(R::AccessPort) => Ok(Kind::AccessPort),
        Ok(R::Lag) => Ok(Kind::Lag),
        Ok(R::StaticMac) => Ok(Kind::StaticMac),
        Ok(R::TunnelZone) => Ok(Kind::TunnelZone),
        Ok(R::Tunnel) => Ok(Kind::Tunnel),
        Ok(R::Failover) => Ok(Kind::Failover),
        Ok(R::Unspecified) | Err(_) => Err(bad(path, &format!("{raw} is not a kind of object"))),
    }
}

/// Converts an object kind to the API's enum.
pub const fn resource_kind(kind: Kind) -> v1::ResourceKind {
    use v1::ResourceKind as R;
    match kind {
        Kind::Host => R::Host,
        Kind::Bridge => R::Bridge,
        Kind::GatewayBridge => R::GatewayBridge,
        Kind::Lag => R::Lag,
        Kind::Trunk => R::Trunk,
        Kind::VlanLink => R::VlanLink,
        Kind::AccessPort => R::AccessPort,
        Kind::StaticMac => R::StaticMac,
        Kind::TunnelZone => R::TunnelZone,
        Kind::Tunnel => R::Tunnel,
        Kind::Failover => R::Failover,
    }
}

/// Parses a resource name such as `vlanLinks/gw/10`, without checking that the object exists. The MAC in the name of a
/// static entry may use any notation.
pub fn object(path: &str, text: &str) -> Result<ObjectRef, BadField> {
    let mut object = stored_object(path, text)?;
    if object.kind == Kind::StaticMac
        && let Some((bridge, rest)) = object.id.split_once('/')
    {
        let (mac, vid) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if let Ok(mac) = mac.parse::<MacAddr>() {
            object.id = format!("{bridge}/{mac}{vid}");
        }
    }
    Ok(object)
}

/// Parses a resource name from the log. It is not normalised, so that an entry replays as it was first applied.
pub(crate) fn stored_object(path: &str, text: &str) -> Result<ObjectRef, BadField> {
    let known = text
        .split_once('/')
        .filter(|(_, id)| !id.is_empty())
        .and_then(|(collection, id)| Some(ObjectRef::new(Kind::from_collection(collection)?, id)));
    known.ok_or_else(|| {
        let collections: Vec<_> = Kind::ALL.iter().map(|kind| kind.collection()).collect();
        let why = format!(
            "{} is not a resource name: expected \"<collection>/<name>\", where the collection is one of {}",
            Quoted(text),
            collections.join(", ")
        );
        bad(path, &why)
    })
}

/// Returns every object of `kind`, in order, as a resource without status.
pub fn resources(topology: &Topology, kind: Kind) -> Vec<v1::Resource> {
    fn all<K: Ord, T: Clone>(objects: &SharedMap<K, T>, wrap: fn(T) -> Object) -> Vec<Object> {
        objects.values().cloned().map(wrap).collect()
    }
    let objects = match kind {
        Kind::Host => all(&topology.hosts, Object::Host),
        Kind::Bridge => all(&topology.bridges, Object::Bridge),
        Kind::GatewayBridge => all(&topology.gateway_bridges, Object::GatewayBridge),
        Kind::Lag => all(&topology.lags, Object::Lag),
        Kind::Trunk => all(&topology.trunks, Object::Trunk),
        Kind::VlanLink => all(&topology.vlan_links, Object::VlanLink),
        Kind::AccessPort => all(&topology.access_ports, Object::AccessPort),
        Kind::StaticMac => all(&topology.static_macs, Object::StaticMac),
        Kind::TunnelZone => all(&topology.tunnel_zones, Object::TunnelZone),
        Kind::Tunnel => all(&topology.tunnels, Object::Tunnel),
        Kind::Failover => topology.failover.into_iter().map(Object::Failover).collect(),
    };
    objects.into_iter().map(|object| (&topology.annotate(object)).into()).collect()
}

impl From<&Object> for v1::Resource {
    fn from(object: &Object) -> Self {
        let spec = match object {
            Object::Annotated(annotated) => {
                let Metadata { description, labels, owner } =
                    object.metadata().cloned().unwrap_or_default();
                let owner = text(owner.as_ref());
                return Self { description, labels, owner, ..annotated.object().into() };
            }
            Object::Host(x) => Spec::Host(x.into()),
            Object::Bridge(x) => Spec::Bridge(x.into()),
            Object::GatewayBridge(x) => Spec::GatewayBridge(x.into()),
            Object::Lag(x) => Spec::Lag(x.into()),
            Object::Trunk(x) => Spec::Trunk(x.into()),
            Object::VlanLink(x) => Spec::VlanLink(x.into()),
            Object::AccessPort(x) => Spec::AccessPort(x.into()),
            Object::StaticMac(x) => Spec::StaticMac(x.into()),
            Object::TunnelZone(x) => Spec::TunnelZone(x.into()),
            Object::Tunnel(x) => Spec::Tunnel(x.into()),
            Object::Failover(x) => Spec::Failover(x.into()),
        };
        let name = object.reference().to_string();
        Self { name, spec: Some(spec), ..Self::default() }
    }
}

/// Converts a resource to a model object. Its name and spec must agree, and the name may be omitted if the spec
/// contains it.
pub fn read(path: &str, resource: &v1::Resource) -> Result<Object, BadField> {
    let Some(spec) = &resource.spec else {
        return Err(bad(
            path,
            &"it has no spec: set one of host, bridge, gateway_bridge, lag, trunk, vlan_link, access_port, static_mac, tunnel_zone, tunnel, failover",
        ));
    };
    let at_name = format!("{path}.name");
    let (kind, field) = kind_of(spec);
    let at = format!("{path}.{field}");
    let id = || named(&at_name, &resource.name, kind);
    let object = match spec {
        Spec::Host(x) => Object::Host(host(&at, id()?, x)?),
        Spec::Bridge(x) => Object::Bridge(bridge(&at, id()?, x)?),
        Spec::GatewayBridge(x) => Object::GatewayBridge(gateway_bridge(&at, id()?, x)?),
        Spec::Lag(x) => Object::Lag(lag(&at, id()?, x)?),
        Spec::Trunk(x) => Object::Trunk(trunk(&at, id()?, x)?),
        Spec::AccessPort(x) => Object::AccessPort(access_port(&at, id()?, x)?),
        Spec::TunnelZone(x) => Object::TunnelZone(tunnel_zone(&at, id()?, x)?),
        Spec::Tunnel(x) => Object::Tunnel(tunnel(&at, id()?, x)?),
        Spec::VlanLink(x) => Object::VlanLink(vlan_link(&at, x)?),
        Spec::StaticMac(x) => Object::StaticMac(static_mac(&at, x)?),
        Spec::Failover(x) => Object::Failover(failover(&at, x)?),
    };
    let own = object.reference();
    if resource.name.is_empty() || is_name_of(&resource.name, &own) {
        return Ok(object.with_metadata(metadata::read(path, resource)?));
    }
    Err(bad(&at_name, &format!("{}, but its spec is that of {own}", Quoted(&resource.name))))
}

/// The kind of a spec, and the field of [`v1::Resource`] that holds it.
pub fn kind_of(spec: &Spec) -> (Kind, &'static str) {
    match spec {
        Spec::Host(_) => (Kind::Host, "host"),
        Spec::Bridge(_) => (Kind::Bridge, "bridge"),
        Spec::GatewayBridge(_) => (Kind::GatewayBridge, "gateway_bridge"),
        Spec::Lag(_) => (Kind::Lag, "lag"),
        Spec::Trunk(_) => (Kind::Trunk, "trunk"),
        Spec::VlanLink(_) => (Kind::VlanLink, "vlan_link"),
        Spec::AccessPort(_) => (Kind::AccessPort, "access_port"),
        Spec::StaticMac(_) => (Kind::StaticMac, "static_mac"),
        Spec::TunnelZone(_) => (Kind::TunnelZone, "tunnel_zone"),
        Spec::Tunnel(_) => (Kind::Tunnel, "tunnel"),
        Spec::Failover(_) => (Kind::Failover, "failover"),
    }
}

/// Extracts the object's name from a resource name such as `bridges/web`, which must be of the `expected` kind.
fn named(path: &str, text: &str, expected: Kind) -> Result<Name, BadField> {
    let found = object(path, text)?;
    if found.kind != expected {
        let why = format!(
            "{} names a {}, but its spec is that of a {}",
            Quoted(text),
            found.kind.noun(),
            expected.noun()
        );
        return Err(bad(path, &why));
    }
    name(path, &found.id)
}

/// Whether a resource name refers to `own`. A MAC address in it may use any notation.
fn is_name_of(text: &str, own: &ObjectRef) -> bool {
    let same_part = |(given, own): (&str, &str)| {
        given == own
            || given.parse::<MacAddr>().is_ok_and(|given| own.parse::<MacAddr>() == Ok(given))
    };
    let own = own.to_string();
    text.split('/').count() == own.split('/').count()
        && text.split('/').zip(own.split('/')).all(same_part)
}

/// Formats an etag as text.
pub fn etag_text(etag: Etag) -> String {
    etag.0.to_string()
}

/// Parses an etag, or returns `None` if `text` is empty.
pub fn etag(path: &str, text: &str) -> Result<Option<Etag>, BadField> {
    if text.is_empty() {
        return Ok(None);
    }
    let why = "expected an etag as this service returned it";
    let revision =
        text.parse().map_err(|_| bad(path, &format!("{} is not an etag: {why}", Quoted(text))))?;
    Ok(Some(Etag(Revision(revision))))
}

fn raw(vid: VlanId) -> u32 {
    vid.get().into()
}

fn text(value: Option<&impl ToString>) -> String {
    value.map_or_default(ToString::to_string)
}

/// Decodes an administrative state from its protobuf enum number. Unspecified means up.
pub fn admin_state(path: &str, raw: i32) -> Result<AdminState, BadField> {
    match v1::AdminState::try_from(raw) {
        Ok(v1::AdminState::Up | v1::AdminState::Unspecified) => Ok(AdminState::Up),
        Ok(v1::AdminState::Down) => Ok(AdminState::Down),
        Err(_) => Err(bad(path, &format!("{raw} is not an administrative state"))),
    }
}

/// Returns the protobuf enum number of an administrative state.
pub fn admin(state: AdminState) -> i32 {
    match state {
        AdminState::Up => v1::AdminState::Up.into(),
        AdminState::Down => v1::AdminState::Down.into(),
    }
}

/// Converts a set of VIDs to ranges.
pub fn ranges(set: &VlanSet) -> Vec<v1::VidRange> {
    let range = |(first, last)| v1::VidRange { first: raw(first), last: raw(last) };
    set.ranges().into_iter().map(range).collect()
}

impl From<&VlanLink> for v1::VlanLink {
    fn from(link: &VlanLink) -> Self {
        Self {
            gateway_bridge: link.key.gateway_bridge.to_string(),
            vid: raw(link.key.vid),
            bridge: link.bridge.to_string(),
            join: link.join,
            inner_vid: link.key.inner_vid.map(raw),
            rate_limit: rate_limit::write(link.rate_limit),
            source_guard: link.source_guard.as_ref().map(source_guard::write),
        }
    }
}

impl From<&StaticMac> for v1::StaticMac {
    fn from(entry: &StaticMac) -> Self {
        Self {
            bridge: entry.key.bridge.to_string(),
            mac: entry.key.mac.to_string(),
            port: entry.port.to_string(),
            vid: entry.vid.map(|(outer, _)| raw(outer)),
            inner_vid: entry.vid.and_then(|(_, inner)| inner).map(raw),
            payload_vid: entry.key.payload_vid.map(raw),
            addresses: entry.seed.addresses.iter().map(ToString::to_string).collect(),
            router: entry.seed.router,
        }
    }
}

impl From<&Difference> for v1::Difference {
    fn from(difference: &Difference) -> Self {
        let kind = match difference.kind {
            Change::Added => v1::difference::Kind::Added,
            Change::Changed => v1::difference::Kind::Changed,
            Change::Removed => v1::difference::Kind::Removed,
        };
        let field = |(field, old, new): &(String, String, String)| v1::FieldDifference {
            field: field.clone(),
            old_value: old.clone(),
            new_value: new.clone(),
        };
        Self {
            kind: kind.into(),
            object: difference.object.to_string(),
            fields: difference.fields.iter().map(field).collect(),
            text: difference.to_string(),
        }
    }
}

/// Converts a VLAN link message to the model.
pub fn vlan_link(path: &str, link: &v1::VlanLink) -> Result<VlanLink, BadField> {
    let at = |field: &str| format!("{path}.{field}");
    Ok(VlanLink {
        key: LinkKey {
            gateway_bridge: name(&at("gateway_bridge"), &link.gateway_bridge)?,
            vid: vid(&at("vid"), link.vid)?,
            inner_vid: optional_vid(&at("inner_vid"), link.inner_vid)?,
        },
        bridge: name(&at("bridge"), &link.bridge)?,
        join: link.join,
        rate_limit: rate_limit::read(path, link.rate_limit)?,
        source_guard: source_guard::read(path, link.source_guard.as_ref())?,
    })
}

/// Converts a static MAC message to the model.
pub fn static_mac(path: &str, entry: &v1::StaticMac) -> Result<StaticMac, BadField> {
    let at = |field: &str| format!("{path}.{field}");
    let outer = optional_vid(&at("vid"), entry.vid)?;
    let inner = optional_vid(&at("inner_vid"), entry.inner_vid)?;
    if inner.is_some() && outer.is_none() {
        return Err(bad(&at("inner_vid"), &"an inner VID needs a `vid`"));
    }
    Ok(StaticMac {
        key: StaticKey {
            bridge: name(&at("bridge"), &entry.bridge)?,
            mac: mac(&at("mac"), &entry.mac)?,
            payload_vid: optional_vid(&at("payload_vid"), entry.payload_vid)?,
        },
        port: port_name(&at("port"), &entry.port)?,
        vid: outer.map(|outer| (outer, inner)),
        seed: seed(&at("addresses"), entry)?,
    })
}

fn seed(path: &str, entry: &v1::StaticMac) -> Result<Seed, BadField> {
    Seed::check_count(entry.addresses.len()).map_err(|why| bad(path, &why))?;
    if entry.payload_vid.is_some() && !entry.addresses.is_empty() {
        return Err(bad(path, &InvalidSeed::Tagged));
    }
    let address = |(index, text): (usize, &String)| {
        let path = format!("{path}[{index}]");
        let address = ip(&path, text)?;
        Seed::check_address(address).map(|()| address).map_err(|why| bad(&path, &why))
    };
    let addresses = entry.addresses.iter().enumerate().map(address).collect::<Result<_, _>>()?;
    Ok(Seed { addresses, router: entry.router })
}
