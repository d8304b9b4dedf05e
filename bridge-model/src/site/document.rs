//! Reads the lists of a site document into objects.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::error::{OtherLocation, SiteError};
use super::keys::Mapping;
use super::node::{Location, Node, Value};
use super::object::Object;
use super::object_counts::object_count;
use super::suggest::Suggestions;
use super::values::{self, Errors};
use super::{failover, metadata, vlans};
use crate::nearest::nearest;
use crate::text::Shortened;
use crate::topology::{Failover, Kind, ObjectRef, Prune, Topology, TopologyError};
use crate::types::{Name, SharedMap};

/// The parsed objects, and the source node of each.
#[derive(Default)]
pub(super) struct Document<'n> {
    pub(super) topology: Topology,
    pub(super) errors: Errors,
    nodes: BTreeMap<ObjectRef, &'n Node>,
    failover: Option<&'n Node>,
    /// Kinds with an object that failed to parse. Missing references to them are not reported.
    incomplete: BTreeSet<Kind>,
}

/// The map that holds the objects of one kind.
type Slot<K, V> = fn(&mut Topology) -> &mut SharedMap<K, V>;

impl<'n> Document<'n> {
    /// Reads the objects without checking the constraints between them. `gateways` are the gateway bridges that exist
    /// outside the document.
    pub(super) fn read(root: &'n mut Node, gateways: &[Name]) -> Self {
        let mut document = Self { errors: vlans::expand(root, gateways), ..Self::default() };
        if !document.errors.is_empty() {
            document.incomplete.extend([Kind::Bridge, Kind::VlanLink]);
        }
        let entries = match &root.value {
            Value::Map(entries) => entries.as_slice(),
            Value::Null => &[],
            other => {
                let message = format!("expected the lists of a site, found {}", other.type_name());
                let help = "begin with a key such as `bridges:`".to_owned();
                document.errors.push(SiteError::at(&root.location, "value", message, help));
                &[]
            }
        };
        for (location, key, node) in entries {
            if values::is_full(&document.errors) {
                return document;
            }
            if let Some(kind) = Kind::from_collection(key) {
                document.read_list(kind, node);
                continue;
            }
            let all: Vec<&str> =
                Kind::ALL.iter().map(|kind| kind.collection()).chain([vlans::KEY]).collect();
            let message = format!("a site has no key `{}`", Shortened(key));
            let help = match nearest(key, all.iter().copied()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("a site has: {}", all.join(", ")),
            };
            document.errors.push(SiteError::at(location, "unknown_key", message, help));
        }
        document
    }

    fn read_list(&mut self, kind: Kind, node: &'n Node) {
        let items = match &node.value {
            Value::Null => return,
            // `failover` is the only key that holds a single object.
            _ if kind == Kind::Failover => std::slice::from_ref(node),
            Value::List(items) => items.as_slice(),
            other => {
                let message = format!(
                    "expected a list of {}, found {}",
                    kind.collection(),
                    other.type_name()
                );
                let help = "write one object per line after '-'".to_owned();
                self.errors.push(SiteError::at(&node.location, "value", message, help));
                self.incomplete.insert(kind);
                return;
            }
        };
        for item in items {
            let read = match kind {
                Kind::Host => self.insert(kind, item, |t| &mut t.hosts, |it| &it.name),
                Kind::Bridge => self.insert(kind, item, |t| &mut t.bridges, |it| &it.name),
                Kind::GatewayBridge => {
                    self.insert(kind, item, |t| &mut t.gateway_bridges, |it| &it.name)
                }
                Kind::Lag => self.insert(kind, item, |t| &mut t.lags, |it| &it.name),
                Kind::Trunk => self.insert(kind, item, |t| &mut t.trunks, |it| &it.name),
                Kind::VlanLink => self.insert(kind, item, |t| &mut t.vlan_links, |it| &it.key),
                Kind::AccessPort => self.insert(kind, item, |t| &mut t.access_ports, |it| &it.name),
                Kind::StaticMac => self.insert(kind, item, |t| &mut t.static_macs, |it| &it.key),
                Kind::TunnelZone => self.insert(kind, item, |t| &mut t.tunnel_zones, |it| &it.name),
                Kind::Tunnel => self.insert(kind, item, |t| &mut t.tunnels, |it| &it.name),
                Kind::Failover => self.set_failover(item),
            };
            if read.is_none() {
                self.incomplete.insert(kind);
            }
        }
    }

    fn set_failover(&mut self, node: &'n Node) -> Option<()> {
        self.failover = Some(node);
        let (timers, metadata) = failover::read(&mut self.errors, node)?;
        self.topology.set_metadata(Failover::reference(), metadata);
        if self.topology.failover.replace(timers).is_some() {
            let message = "an earlier document of this file sets `failover` too".to_owned();
            let help = "remove one of the two".to_owned();
            self.errors.push(SiteError::at(head(node), "duplicate", message, help));
        }
        Some(())
    }

    /// Reads one object and adds it to the topology, unless it is a duplicate.
    fn insert<K: Clone + Ord + fmt::Display, V: Mapping + Clone>(
        &mut self,
        kind: Kind,
        node: &'n Node,
        slot: Slot<K, V>,
        identity: fn(&V) -> &K,
    ) -> Option<()> {
        let mut object = Object::open(&mut self.errors, node, kind.noun())?;
        // Drop an unreadable overlay object: substituting defaults would cause false errors, such as on the routes over
        // an unreadable underlay link.
        let is_overlay = matches!(kind, Kind::Host | Kind::TunnelZone | Kind::Tunnel);
        let read = V::read(&mut object).filter(|_| object.is_readable() || !is_overlay);
        let metadata = metadata::read(&mut object);
        object.close();
        let value = read?;
        let key = identity(&value).clone();
        let reference = ObjectRef::new(kind, &key);
        if let Some(other) = self.nodes.get(&reference) {
            let mut error = SiteError::at(
                head(node),
                "duplicate",
                duplicate_message(&reference, other),
                format!("remove one of the two {}", kind.collection()),
            );
            error.other = Some(other_location(other, &reference));
            self.errors.push(error);
            return Some(());
        }
        self.topology.set_metadata(reference.clone(), metadata);
        self.nodes.insert(reference, node);
        slot(&mut self.topology).insert(key, value);
        Some(())
    }

    /// The keys written in each object, with or without a value.
    pub(super) fn written_keys(self) -> BTreeMap<ObjectRef, BTreeSet<String>> {
        let keys = |node: &Node| match &node.value {
            Value::Map(entries) => entries.iter().map(|(_, key, _)| key.clone()).collect(),
            _ => BTreeSet::new(),
        };
        let failover = self.failover.map(|node| (Failover::reference(), node));
        self.nodes.into_iter().chain(failover).map(|(object, node)| (object, keys(node))).collect()
    }

    /// Validates the objects merged over `base`, and reports each error at the location of the object at fault.
    pub(super) fn check(&mut self, base: &Topology) {
        if values::is_full(&self.errors) {
            return;
        }
        let whole = base.merge(&self.topology, Prune::Keep);
        let is_small_part = object_count(&self.topology) < object_count(base) / 8;
        let checked = if is_small_part { whole.check_since(base) } else { whole.check() };
        let errors = checked.err().unwrap_or_default().into_iter();
        let errors: Vec<_> = errors.map(|error| error.blaming_change(base, &whole)).collect();
        let mut missing = Vec::new();
        for error in &errors {
            let target = match error {
                TopologyError::Missing { target, .. } => Some(target),
                _ => None,
            };
            if target.is_some_and(|target| self.incomplete.contains(&target.kind)) {
                continue;
            }
            let Some(node) = self.nodes.get(error.object()) else { continue };
            let location = location_of(node, error).unwrap_or_else(|| head(node));
            let mut shown = SiteError::at(location, error.code(), error.to_string(), error.help());
            shown.other =
                error.other().and_then(|other| Some(other_location(self.nodes.get(other)?, other)));
            missing.extend(target.map(|target| (self.errors.len(), target)));
            self.errors.push(shown);
        }
        // Sort by source position: the search for name suggestions is bounded, so it should begin with the errors that
        // are shown first.
        missing.sort_by_key(|(index, _)| self.errors[*index].span.start);
        let mut suggestions = Suggestions::new(&whole);
        for (index, target) in missing {
            if let Some(near) = suggestions.get(target) {
                let help = &mut self.errors[index].help;
                *help = format!("did you mean `{near}`? If not, {help}");
            }
        }
    }
}

fn duplicate_message(reference: &ObjectRef, other: &Node) -> String {
    let bridge =
        other.get("bridge").and_then(Node::text).filter(|_| reference.kind == Kind::VlanLink);
    match bridge {
        Some(bridge) => format!(
            "{reference}: this VLAN is already linked to bridges/{bridge}; a second link would be \
             a loop"
        ),
        None => format!("{reference} is defined twice"),
    }
}

/// The location of an object's first key.
fn head(node: &Node) -> &Location {
    match &node.value {
        Value::Map(entries) => entries.first().map_or(&node.location, |(location, _, _)| location),
        _ => &node.location,
    }
}

/// The location of the value at fault, as precisely as the text allows.
fn location_of<'n>(node: &'n Node, error: &TopologyError) -> Option<&'n Location> {
    let (key, value) = entry(node, error.field())?;
    if let (Some((index, key)), Value::List(items)) = (error.item(), &value.value)
        && let Some(item) = items.get(index)
    {
        return Some(entry(item, key).map_or_else(|| head(item), entry_location));
    }
    Some(entry_location((key, value)))
}

fn entry_location<'n>((key, value): (&'n Location, &'n Node)) -> &'n Location {
    // Point at the key if the value's span is empty, as it is for a collection that begins on a later line.
    if value.location.span.is_empty() { key } else { &value.location }
}

fn entry<'n>(node: &'n Node, key: &str) -> Option<(&'n Location, &'n Node)> {
    let Value::Map(entries) = &node.value else { return None };
    entries.iter().find(|(_, found, _)| found == key).map(|(location, _, value)| (location, value))
}

fn other_location(node: &Node, reference: &ObjectRef) -> OtherLocation {
    let Location { line, column, span } = head(node).clone();
    OtherLocation { line, column, span, label: format!("{reference} stands here") }
}
