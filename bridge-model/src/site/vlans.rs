//! The `vlans` list of a site document, in which one entry stands for a bridge and a VLAN link for each of its VIDs.
//!
//! Entries are rewritten before the document is read, so the site and the log hold only bridges and links.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::error::SiteError;
use super::keys::{KeyInfo, Mapping as _};
use super::node::{Location, Node, Value};
use super::object::Object;
use super::values::{Errors, NAME, VIDS, refuse};
use crate::text::{Quoted, abridge};
use crate::topology::{Bridge, Kind, VlanLink, VlanSet};
use crate::types::{Name, VlanId};

pub(super) const KEY: &str = "vlans";
const DEFAULT_NAME: &str = "vlan{vid}";
const METADATA: [&str; 3] = ["description", "labels", "owner"];
/// Maximum size of the entries with their ranges written out, so that a short document cannot take much memory.
const EXPANDED_BYTES_MAX: usize = 16 << 20;
/// What an entry and a value count towards that size, besides their text.
const ENTRY_BYTES: usize = 128;
const VALUE_BYTES: usize = 16;

type Entry = (Location, String, Node);

/// A text has a malformed placeholder.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: expected {{vid}} or {{vid+NUMBER}}", Quoted(.0))]
pub struct InvalidPlaceholder(String);

/// Replaces `{vid}` with the VID, and `{vid+N}` with the VID plus N.
pub fn fill_vid(text: &str, vid: VlanId) -> Result<String, InvalidPlaceholder> {
    let mut parts = text.split("{vid");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let read = part.split_once('}').and_then(|(sum, rest)| match sum.trim() {
            "" => Some((0, rest)),
            sum => Some((sum.strip_prefix('+')?.trim().parse::<u32>().ok()?, rest)),
        });
        let (offset, rest) = read.ok_or_else(|| InvalidPlaceholder(text.to_owned()))?;
        filled.push_str(&(u64::from(vid.get()) + u64::from(offset)).to_string());
        filled.push_str(rest);
    }
    Ok(filled)
}

/// The names of the gateway bridges that a document defines.
pub(super) fn gateway_bridges(root: &Node) -> BTreeSet<Name> {
    let lists = root.entries().iter().filter(|(_, key, _)| key == Kind::GatewayBridge.collection());
    let items = lists.flat_map(|(_, _, list)| list.items());
    items.filter_map(|item| item.get("name")?.text()?.parse().ok()).collect()
}

/// Replaces the `vlans` of a document with bridges and VLAN links. `gateways` are those that exist outside it.
pub(super) fn expand(root: &mut Node, gateways: &[Name]) -> Errors {
    let (lists, mut others): (Vec<Entry>, Vec<Entry>) =
        root.entries().iter().cloned().partition(|(_, key, _)| key == KEY);
    let Some((location, ..)) = lists.first() else { return Errors::new() };
    let names = |keys: Vec<KeyInfo>| keys.into_iter().map(|key| key.name).chain(METADATA);
    let mut expansion = Expansion {
        gateways: gateway_bridges(root).into_iter().chain(gateways.iter().cloned()).collect(),
        bridge_keys: names(Bridge::keys()).collect(),
        link_keys: names(VlanLink::keys()).filter(|key| *key != "bridge").collect(),
        ..Expansion::default()
    };
    for (_, _, list) in &lists {
        if !matches!(list.value, Value::Null | Value::List(_)) {
            let message = format!("expected a list of VLANs, found {}", list.value.type_name());
            refuse::<()>(&mut expansion.errors, list, message, "write vlans: [{vid: 10}]");
        }
        for item in list.items() {
            expansion.add(item);
        }
    }
    for (kind, items) in [(Kind::Bridge, expansion.bridges), (Kind::VlanLink, expansion.links)] {
        others.push(entry(location, kind.collection(), Value::List(Rc::new(items))));
    }
    root.value = Value::Map(Rc::new(others));
    expansion.errors
}

#[derive(Default)]
struct Expansion {
    gateways: BTreeSet<Name>,
    bridge_keys: Vec<&'static str>,
    link_keys: Vec<&'static str>,
    bridges: Vec<Node>,
    links: Vec<Node>,
    bytes: usize,
    errors: Errors,
}

impl Expansion {
    fn add(&mut self, item: &Node) -> Option<()> {
        let vids = self.vids(item)?;
        let at = &item.get("vid")?.location;
        self.reserve(at, (ENTRY_BYTES + size(item)).saturating_mul(vids.len()))?;
        let mut template = item.entries().to_vec();
        template.retain(|(_, key, _)| {
            key != "vid" && (item.get(key).is_some() || key != "name" && key != "gatewayBridge")
        });
        template.insert(0, entry(at, "vid", Value::Scalar("{vid}".to_owned())));
        if item.get("name").is_none() {
            template.push(entry(at, "name", Value::Scalar(DEFAULT_NAME.to_owned())));
        }
        if item.get("gatewayBridge").is_none() {
            template.push(entry(at, "gatewayBridge", Value::Scalar(self.only_gateway(at)?)));
        }
        for vid in vids.iter() {
            let (mut bridge, mut link) = (Vec::new(), Vec::new());
            for (location, key, node) in &template {
                let node = filled(&mut self.errors, node, vid)?;
                if key == "name" {
                    link.push((location.clone(), "bridge".to_owned(), node.clone()));
                } else if self.link_keys.contains(&key.as_str()) {
                    link.push((location.clone(), key.clone(), node.clone()));
                }
                if self.bridge_keys.contains(&key.as_str()) {
                    bridge.push((location.clone(), key.clone(), node));
                }
            }
            let object = |keys| Node { location: at.clone(), value: Value::Map(Rc::new(keys)) };
            self.bridges.push(object(bridge));
            self.links.push(object(link));
        }
        Some(())
    }

    /// Reads the VIDs of an entry, if its keys are known and suit that many VLANs.
    fn vids(&mut self, item: &Node) -> Option<VlanSet> {
        let before = self.errors.len();
        let mut object = Object::open(&mut self.errors, item, "VLAN")?;
        let vids = object.required("vid", VIDS.read).unwrap_or_default();
        let of_link = self.link_keys.iter().filter(|key| **key != "vid" && !METADATA.contains(key));
        for key in self.bridge_keys.iter().chain(of_link) {
            object.optional(key, |_, _| Some(()));
        }
        for (key, example) in [("name", "web{vid}"), ("vni", "{vid+10000}")] {
            let text = item.get(key).and_then(Node::text);
            if vids.len() > 1 && text.is_some_and(|text| !text.contains("{vid")) {
                let message = format!("each VLAN of a range needs its own `{key}`");
                object.refuse(key, &message, &format!("derive it from the VID: \"{example}\""));
            }
        }
        object.close();
        if self.errors.len() > before {
            return None;
        }
        if vids.is_empty() {
            let help = "write a VID, or a range such as 100-199";
            return refuse(&mut self.errors, item.get("vid")?, "this names no VID", help);
        }
        Some(vids)
    }

    fn reserve(&mut self, at: &Location, bytes: usize) -> Option<()> {
        let had_room = self.bytes <= EXPANDED_BYTES_MAX;
        self.bytes = self.bytes.saturating_add(bytes);
        let has_room = self.bytes <= EXPANDED_BYTES_MAX;
        if had_room && !has_room {
            let message = format!("written out, the VLANs exceed {} MiB", EXPANDED_BYTES_MAX >> 20);
            let help = "check the ranges, or apply the document in parts".to_owned();
            self.errors.push(SiteError::at(at, "document_limit", message, help));
        }
        has_room.then_some(())
    }

    fn only_gateway(&mut self, at: &Location) -> Option<String> {
        let (count, help) = match self.gateways.len() {
            1 => return self.gateways.first().map(ToString::to_string),
            0 => ("none", "add one to `gatewayBridges`".to_owned()),
            _ => ("several", format!("name one of {}", abridge(&self.gateways, 5))),
        };
        let message = format!("the VLAN has no `gatewayBridge`, and the site has {count}");
        self.errors.push(SiteError::at(at, "missing_key", message, help));
        None
    }
}

fn entry(at: &Location, key: &str, value: Value) -> Entry {
    (at.clone(), key.to_owned(), Node { location: at.clone(), value })
}

fn size(node: &Node) -> usize {
    let entries = node.entries().iter().map(|(_, key, value)| key.len() + size(value));
    let inner: usize = entries.chain(node.items().iter().map(size)).sum();
    VALUE_BYTES + node.text().map_or(inner, str::len)
}

/// Returns a value with its placeholders filled in.
fn filled(errors: &mut Errors, node: &Node, vid: VlanId) -> Option<Node> {
    let text = match (&node.value, node.entries()) {
        (Value::Scalar(text), _) => fill_vid(text, vid),
        // Without quotes, YAML reads `{vid+100}` as a mapping.
        (_, [(_, key, Node { value: Value::Null, .. })])
            if key.split(['+', ' ']).next() == Some("vid") =>
        {
            fill_vid(&format!("{{{key}}}"), vid)
        }
        (Value::Map(_), entries) => {
            let fill = |(at, key, value): &Entry| {
                Some((at.clone(), key.clone(), filled(errors, value, vid)?))
            };
            let value = Value::Map(Rc::new(entries.iter().map(fill).collect::<Option<_>>()?));
            return Some(Node { location: node.location.clone(), value });
        }
        _ => return Some(node.clone()),
    };
    match text {
        Ok(text) => Some(Node { location: node.location.clone(), value: Value::Scalar(text) }),
        Err(error) => refuse(errors, node, error, "write it as in \"{vid+10000}\""),
    }
}

/// Describes the list for the site-file reference.
pub(super) fn reference() -> KeyInfo {
    let key = |name, holds, default: Option<&str>, meaning| KeyInfo {
        name,
        holds,
        default: default.map(str::to_owned),
        meaning,
        ..KeyInfo::default()
    };
    let keys = vec![
        key("vid", "a VID, or a list such as 10,20-30", None, "The VIDs; each becomes one VLAN."),
        key("name", NAME.holds, Some(DEFAULT_NAME), "Name of the VLAN's bridge."),
        key("vni", "1 to 16777215", Some("none"), "The bridge's VNI, such as {vid+10000}."),
        key("gatewayBridge", NAME.holds, Some("the only one"), "The VLAN's gateway bridge."),
    ];
    let meaning = "The short form of a bridge with its VLAN link; it takes the other keys of both. In \
                   a value, {vid} stands for the VID, and {vid+N} for the VID plus N.";
    let note = Some("See [VLANs](../operate/changes.md#vlans).");
    KeyInfo { note, keys, ..key(KEY, "a list", Some("empty"), meaning) }
}

#[cfg(test)]
mod tests {
    use crate::site::{parse, parse_objects, parse_over};

    const GATEWAY: &str = "gatewayBridges: [{name: gw}]\n";

    #[test]
    fn vlan_becomes_a_bridge_and_a_link_on_the_only_gateway_bridge() {
        let short = "vlans:\n- {vid: 10, name: web, vni: 7, ageing: 60, join: true, description: W}\n\
                     - {vid: 20-21, vni: {vid+100}, labels: {v: '{vid}'}}";
        let long = "bridges:\n- {name: web, vni: 7, ageing: 60, description: W}\n\
            - {name: vlan20, vni: 120, labels: {v: 20}}\n- {name: vlan21, vni: 121, labels: {v: 21}}\n\
            vlanLinks:\n- {gatewayBridge: gw, vid: 10, bridge: web, join: true, description: W}\n\
            - {gatewayBridge: gw, vid: 20, bridge: vlan20, labels: {v: 20}}\n\
            - {gatewayBridge: gw, vid: 21, bridge: vlan21, labels: {v: 21}}";
        let whole = |text: &str| parse("test", &format!("{GATEWAY}{text}")).unwrap();

        assert_eq!(whole(short), whole(long));
        assert_eq!(parse_over("test", short, &whole("")), parse_objects("test", long));
    }

    #[test]
    fn mistake_in_a_vlan_is_reported_once_at_its_line() {
        let huge = format!("[{{vid: 1-4094, description: {}}}]", "x".repeat(4090));
        for (vlans, words) in [
            ("[{name: web}]", "the VLAN has no `vid`"),
            ("[{vid: all}]", "names no VID"),
            ("[{vid: 5000}]", "5000"),
            ("[{vid: 1-9, vin: 7}]", "a VLAN has no key `vin`"),
            ("[{vid: 1-9, name: web}]", "needs its own `name`"),
            ("[{vid: 1-9, vni: 7}]", "needs its own `vni`"),
            ("[{vid: 1-9, vni: '{vid*2}'}]", "expected {vid} or {vid+NUMBER}"),
            ("[{vid: 1, name: Guest WiFi}]", "write Guest-WiFi"),
            ("[{vid: 1, name: a}, {vid: 1, name: b}]", "already linked"),
            ("[{vid: 1}]\n---\ngatewayBridges: [{name: b}]", "name one of b, gw"),
            ("10", "expected a list of VLANs"),
            (huge.as_str(), "exceed 16 MiB"),
        ] {
            let errors = parse("test", &format!("{GATEWAY}vlans: {vlans}")).unwrap_err();
            let lines: Vec<_> = errors.iter().map(|error| error.line).collect();
            assert!(lines == [2] && errors.to_string().contains(words), "{errors}");
        }
    }
}
