//! `sluice describe`: one object, its state, and everything that refers to it.

pub(super) mod settings;

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::replicated::Object;
use proto::v1::{ListPortsRequest, Port, Resource};
use serde::Serialize;
use serde_json::Value;

use super::findings::condition_text;
use super::{get, port_host, ready, subject};
use crate::args::Describe;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::Kind;
use crate::output::{Colour, Output, Report, enum_word, grouped, indented, utc_time};

/// Kinds that refer to other objects, with each referring field and its target kind.
const REFERENCES: [(Kind, &[(&str, Kind)]); 8] = [
    (Kind::Host, &[("underlay", Kind::Lag)]),
    (Kind::Lag, &[("members", Kind::Host)]),
    (
        Kind::Trunk,
        &[("gatewayBridge", Kind::GatewayBridge), ("host", Kind::Host), ("lag", Kind::Lag)],
    ),
    (Kind::VlanLink, &[("gatewayBridge", Kind::GatewayBridge), ("bridge", Kind::Bridge)]),
    (Kind::AccessPort, &[("bridge", Kind::Bridge), ("host", Kind::Host)]),
    (Kind::TunnelZone, &[("hosts", Kind::Host)]),
    (Kind::Tunnel, &[("zone", Kind::TunnelZone), ("bridges", Kind::Bridge)]),
    (
        Kind::StaticMac,
        &[
            ("bridge", Kind::Bridge),
            ("port", Kind::Trunk),
            ("port", Kind::AccessPort),
            ("port", Kind::Tunnel),
        ],
    ),
];

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    resource: Resource,
    /// Live state, if the object is a port whose host answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    port: Option<Port>,
    /// The host that `port` is from, unless it is this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    port_host: Option<String>,
    /// Resource names of the objects that refer to this one.
    referrers: Vec<String>,
}

/// The objects of a VLAN, or of a range.
#[derive(Debug, Serialize)]
struct Descriptions<'a> {
    objects: &'a [Description],
}

/// Shows everything about one object, or about each object of a VLAN.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Describe,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut objects = Vec::new();
    for object in subject::resolve(client, "describe", &given.kind, given.name.as_deref()).await? {
        objects.push(describe(client, object.kind, &object.id).await?);
    }
    let texts: Result<Vec<_>, _> = objects.iter().map(|it| text(it, out.colour)).collect();
    let text = texts?.join("\n");
    let names = objects.iter().map(|it| it.resource.name.clone()).collect();
    match objects.as_slice() {
        [value] => out.report(&Report { value, names, text })?,
        objects => out.report(&Report { value: &Descriptions { objects }, names, text })?,
    }
    Ok(Exit::Ok)
}

async fn describe(client: &Client, kind: Kind, name: &str) -> Result<Description, Failure> {
    let resource = get::fetch(client, kind, name).await?;
    let referrers = referrers(client, &resource, kind, name).await?;
    let (port, port_host) = match kind {
        Kind::Trunk | Kind::AccessPort => port(client, &resource).await?,
        _ => (None, None),
    };
    Ok(Description { resource, port, port_host, referrers })
}

/// Reads a port from this host, or else from the first of its hosts that answers, which is returned too.
async fn port(
    client: &Client,
    resource: &Resource,
) -> Result<(Option<Port>, Option<String>), Failure> {
    match read_port(client, &resource.name).await {
        Err(failure) if port_host::is_elsewhere(&failure) => {}
        answer => return Ok((answer?, None)),
    }
    let hosts = port_host::hosts(client, resource).await;
    if hosts.len() == 1 && resource.status.as_ref().is_some_and(get::has_silent_host) {
        return Ok((None, None));
    }
    for host in hosts {
        // The object is still worth showing if its host is no member, or runs release 0.1.0.
        if let Ok(Some(port)) = read_port(&client.for_host(&host)?, &resource.name).await {
            return Ok((Some(port), Some(host)));
        }
    }
    Ok((None, None))
}

async fn read_port(client: &Client, name: &str) -> Result<Option<Port>, Failure> {
    let mut state = client.state();
    let request = ListPortsRequest { port: name.to_owned(), ..Default::default() };
    let answer = client.call("read the port", state.list_ports(request)).await?;
    Ok(answer.ports.into_iter().find(|port| port.name == name))
}

async fn referrers(
    client: &Client,
    target: &Resource,
    kind: Kind,
    name: &str,
) -> Result<Vec<String>, Failure> {
    let mut found = Vec::new();
    for (from, fields) in REFERENCES {
        let fields: Vec<&str> =
            fields.iter().filter(|(_, to)| *to == kind).map(|(field, _)| *field).collect();
        if fields.is_empty() {
            continue;
        }
        for resource in get::list(client, from).await?.resources {
            let spec = spec_value(&resource)?;
            let is_named = |field: &&str| spec.get(*field).is_some_and(|value| names(value, name));
            if fields.iter().any(is_named) || from == Kind::Tunnel && selects(&resource, target) {
                found.push(resource.name);
            }
        }
    }
    Ok(found)
}

/// Whether `tunnel` carries `bridge` by its VNI.
fn selects(tunnel: &Resource, bridge: &Resource) -> bool {
    let (Ok(tunnel), Ok(bridge)) = (get::model(tunnel), get::model(bridge)) else { return false };
    matches!((tunnel.bare(), bridge.bare()), (Object::Tunnel(tunnel), Object::Bridge(bridge)) if tunnel.selects(bridge))
}

/// Whether a field names the object, alone or in a list.
fn names(value: &Value, name: &str) -> bool {
    match value {
        Value::String(text) => text == name,
        Value::Array(items) => items.iter().any(|item| names(item, name)),
        // A LAG member refers to its host, and an underlay link to its LAG.
        Value::Object(item) => {
            item.get("host").or_else(|| item.get("lag")).is_some_and(|value| names(value, name))
        }
        _ => false,
    }
}

/// Returns the resource's spec as JSON, without the enclosing kind key.
fn spec_value(resource: &Resource) -> Result<Value, Failure> {
    let bare = Resource { spec: resource.spec.clone(), ..Resource::default() };
    let value = serde_json::to_value(bare)
        .map_err(|error| Failure::Encode { format: "JSON", reason: error.to_string() })?;
    let mut fields = value.as_object().into_iter().flatten();
    let spec = fields.find(|(key, value)| *key != "labels" && value.is_object());
    Ok(spec.map_or_default(|(_, spec)| spec.clone()))
}

fn text(description: &Description, colour: Colour) -> Result<String, Failure> {
    let resource = &description.resource;
    let mut lines = vec![("Name".to_owned(), resource.name.clone())];
    lines.extend(settings::lines(&get::model(resource)?));
    if let Some(status) = &resource.status {
        let programmed = format!("{} (revision {})", get::programmed(status), status.revision);
        lines.push(("Programmed".to_owned(), programmed));
        if let Some(link) = &status.readiness {
            let [_, forwarder, vni] = ready::cells(Some(link));
            let state =
                if link.ready { "yes".to_owned() } else { format!("no, {}", ready::fault(link)) };
            let rows = [("Ready", state), ("Forwarder", forwarder), ("VNI in use", vni)];
            let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
            lines.extend(rows.map(|(label, value)| (label.to_owned(), value)));
        }
        if let Some(mtu) = status.effective_mtu {
            lines.push(("Effective MTU".to_owned(), mtu.to_string()));
        }
    }
    if let Some(port) = &description.port {
        let host = description.port_host.as_ref().map(|host| format!(" on {host}"));
        let state = enum_word(port.state().as_str_name(), "STATE_") + &host.unwrap_or_default();
        lines.push(("State".to_owned(), state));
        let counters = port.counters.unwrap_or_default();
        let frames = |count| format!("{} frames", grouped(count));
        lines.push(("Received".to_owned(), frames(counters.rx_packets)));
        lines.push(("Sent".to_owned(), frames(counters.tx_packets)));
        lines.push(("Dropped".to_owned(), frames(port.dropped_packets)));
        if let Some(time) = &port.clear_time {
            lines.push(("Counters cleared".to_owned(), format!("{} UTC", utc_time(time))));
        }
        lines.push(("MACs".to_owned(), grouped(port.mac_entries)));
    }
    let width = lines.iter().map(|(label, _)| label.chars().count()).max().unwrap_or(0) + 1;
    let mut text = String::new();
    for (label, value) in lines {
        _ = writeln!(text, "{:<width$}  {}", format!("{label}:"), indented(&value, width + 2));
    }
    let conditions = resource.status.as_ref().map_or(&[][..], |status| &status.conditions);
    text.push_str(if conditions.is_empty() { "" } else { "Conditions:\n" });
    for condition in conditions {
        text.push_str(&condition_text(condition, colour));
    }
    text.push_str(if description.referrers.is_empty() { "" } else { "Referred to by:\n" });
    for name in &description.referrers {
        _ = writeln!(text, "  {name}");
    }
    Ok(text)
}
