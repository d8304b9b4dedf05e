//! Plans the operations that make the gateway's database rows match the site.

use std::collections::{BTreeMap, BTreeSet};

use fabric::Site;
use serde_json::{Value, json};

use crate::message::{PhysicalSwitch, Uuid};
use crate::replica::Replica;

/// Description that marks the logical switches which a gateway created, and so may delete.
pub(crate) const DESCRIPTION: &str = "a bridge of Sluice";

/// Logical switch names, keyed by physical port name and then by VID.
type Ports<'a> = BTreeMap<String, BTreeMap<u16, &'a str>>;

/// Returns the operations of the next transaction; empty if the database already matches the site.
pub(crate) fn plan(site: &Site, replica: &Replica) -> Vec<Value> {
    let wanted = wanted_ports(site);
    let own = replica.physical_switches.iter().find(|(_, row)| row.name == site.host.as_str());
    match own {
        None if wanted.is_empty() => Vec::new(),
        // Delete in a separate transaction, so that a row that is still referenced cannot block a binding.
        Some((_, row))
            if row.tunnel_ips.as_slice() == [site.own_vtep.to_string()]
                && present_ports(row, replica) == wanted =>
        {
            delete_unused(replica)
        }
        _ => bind(site, &wanted, own.map(|(uuid, _)| *uuid), replica),
    }
}

/// Returns the wanted physical ports: one per gateway bridge.
fn wanted_ports(site: &Site) -> Ports<'_> {
    let mut ports = Ports::new();
    for (name, bridge) in &site.bridges {
        for (gateway_bridge, vid) in &bridge.vlans {
            let mut port = gateway_bridge.to_string();
            // QinQ links can share an outer VID, and the schema has no inner VID, so give this link its own port.
            if ports.get(&port).is_some_and(|bindings| bindings.contains_key(&vid.get())) {
                port = format!("{gateway_bridge}/{name}");
            }
            ports.entry(port).or_default().insert(vid.get(), name.as_str());
        }
    }
    ports
}

fn present_ports<'a>(switch: &PhysicalSwitch, replica: &'a Replica) -> Ports<'a> {
    let name = |uuid| replica.logical_switches.get(&uuid).map_or("", |row| row.name.as_str());
    let ports = switch.ports.as_slice().iter().filter_map(|port| replica.ports.get(&port.value));
    ports
        .map(|port| {
            let bindings = port.vlan_bindings.value.iter();
            (port.name.clone(), bindings.map(|(vid, to)| (*vid, name(to.value))).collect())
        })
        .collect()
}

/// Returns the operations that replace the physical ports; the server garbage-collects the old ports. An existing
/// physical switch row is kept, because OVN uses it as the chassis.
fn bind(site: &Site, wanted: &Ports<'_>, own: Option<Uuid>, replica: &Replica) -> Vec<Value> {
    let mut operations = Vec::new();
    let mut switches: BTreeMap<&str, Value> = (replica.logical_switches.iter())
        .map(|(uuid, row)| (row.name.as_str(), json!(["uuid", uuid])))
        .collect();
    let mut ports = Vec::new();
    for (port, bindings) in wanted {
        let mut pairs = Vec::new();
        for (vid, name) in bindings {
            let switch = switches.entry(name).or_insert_with(|| {
                let row = json!({"name": name, "description": DESCRIPTION});
                insert(&mut operations, "Logical_Switch", &row)
            });
            pairs.push(json!([vid, switch]));
        }
        let row = json!({"name": port, "vlan_bindings": ["map", pairs]});
        ports.push(insert(&mut operations, "Physical_Port", &row));
    }
    let row =
        json!({"name": site.host.as_str(), "tunnel_ips": site.own_vtep, "ports": ["set", ports]});
    if let Some(own) = own {
        operations.push(
            json!({"op": "update", "table": "Physical_Switch", "where": where_uuid(own), "row": row}),
        );
        return operations;
    }
    if !replica.has_global {
        insert(&mut operations, "Global", &json!({}));
    }
    let add = json!(["switches", "insert", insert(&mut operations, "Physical_Switch", &row)]);
    operations.push(json!({"op": "mutate", "table": "Global", "where": [], "mutations": [add]}));
    operations
}

/// Deletes the logical switches that no gateway binds and whose rows the controller has removed.
fn delete_unused(replica: &Replica) -> Vec<Value> {
    let bindings = replica.ports.values().flat_map(|port| &port.vlan_bindings.value);
    let used: BTreeSet<Uuid> =
        bindings.map(|(_, switch)| switch.value).chain(replica.remotes.keys().copied()).collect();
    (replica.logical_switches.iter())
        .filter(|(uuid, row)| row.description == DESCRIPTION && !used.contains(uuid))
        .map(|(uuid, _)| json!({"op": "delete", "table": "Logical_Switch", "where": where_uuid(*uuid)}))
        .collect()
}

/// Appends an insert operation, and returns a reference to the new row.
fn insert(operations: &mut Vec<Value>, table: &str, row: &Value) -> Value {
    let name = format!("row{}", operations.len());
    operations.push(json!({"op": "insert", "table": table, "row": row, "uuid-name": name}));
    json!(["named-uuid", name])
}

fn where_uuid(uuid: Uuid) -> Value {
    json!([["_uuid", "==", ["uuid", uuid]]])
}
