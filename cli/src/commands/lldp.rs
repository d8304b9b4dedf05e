//! `sluice lldp`: the LLDP neighbours of the trunks.

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::text::{Escaped, Quoted};
use proto::v1::{
    Interface, ListInterfacesRequest, ListNeighborsRequest, ListNeighborsResponse, Neighbor,
};

use super::hosts::{self, Body, View};
use crate::args::Lldp;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Table, span};

/// Shows the neighbours of all trunks, or of one trunk or interface.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Lldp,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let format = out.format;
    hosts::show(client, &given.hosts, out, async |host| read(host, &given, format).await).await
}

async fn read(
    client: &Client,
    given: &Lldp,
    format: Format,
) -> Result<View<ListNeighborsResponse>, Failure> {
    let mut state = client.state();
    let answer = state.list_neighbors(ListNeighborsRequest {});
    let mut answer = client.call("list the neighbours", answer).await?;
    if let Some(wanted) = given.port.as_deref() {
        let request = ListInterfacesRequest::default();
        let all = client.call("list the interfaces", state.list_interfaces(request)).await?;
        let is_wanted = |it: &&Interface| {
            it.name == bare(wanted) || it.ports.iter().any(|port| bare(port) == bare(wanted))
        };
        let links: Vec<&String> =
            all.interfaces.iter().filter(is_wanted).map(|it| &it.name).collect();
        if links.is_empty() {
            let message = format!(
                "the host has no port or interface {}\n  `sluice lldp` lists all neighbours",
                Quoted(wanted)
            );
            return Err(Failure::NotFound { message });
        }
        answer.neighbors.retain(|neighbor| links.contains(&&neighbor.interface));
    }
    let none = "no LLDP neighbour is heard";
    let body = match answer.neighbors.as_slice() {
        [] if given.detail => Body::Text(format!("{none}\n")),
        [] => Body::Table(table(&[], format).noting(vec![none.to_owned()])),
        all if given.detail => Body::Text(all.iter().map(detail).collect::<Vec<_>>().join("\n")),
        all => Body::Table(table(all, format)),
    };
    let names = answer.neighbors.iter().map(|neighbor| device(neighbor).to_owned()).collect();
    Ok(View { value: answer, names, body, exit: Exit::Ok })
}

fn bare(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Returns the neighbour's system name, or its chassis ID if the optional name is absent.
fn device(neighbor: &Neighbor) -> &str {
    if neighbor.system_name.is_empty() { &neighbor.chassis_id } else { &neighbor.system_name }
}

fn number(value: Option<u32>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

fn table(neighbors: &[Neighbor], format: Format) -> Table {
    let mut headings = vec![
        "INTERFACE",
        "TRUNK",
        "NEIGHBOR",
        "REMOTE PORT",
        "CAPABILITIES",
        "MANAGEMENT",
        "HOLD TIME",
        "SEEN AGO",
    ];
    if format == Format::Wide {
        headings.extend(["CHASSIS", "NATIVE VLAN", "MAX FRAME", "PORT DESCRIPTION"]);
    }
    let mut table = Table::new(&headings);
    for neighbor in neighbors {
        let mut cells = vec![
            neighbor.interface.clone(),
            bare(&neighbor.port).to_owned(),
            device(neighbor).to_owned(),
            neighbor.port_id.clone(),
            neighbor.capabilities.join(","),
            neighbor.management_addresses.first().cloned().unwrap_or_default(),
            span(neighbor.ttl.as_ref()),
            span(neighbor.last_seen.as_ref()),
        ];
        if format == Format::Wide {
            cells.extend([
                neighbor.chassis_id.clone(),
                number(neighbor.native_vid),
                number(neighbor.max_frame_octets),
                neighbor.port_description.clone(),
            ]);
        }
        table.row(cells);
    }
    table
}

fn detail(neighbor: &Neighbor) -> String {
    let lines = [
        ("Interface:", neighbor.interface.clone()),
        ("Trunk:", bare(&neighbor.port).to_owned()),
        ("Chassis ID:", neighbor.chassis_id.clone()),
        ("System name:", neighbor.system_name.clone()),
        ("System description:", neighbor.system_description.clone()),
        ("Capabilities:", neighbor.capabilities.join(", ")),
        ("Management:", neighbor.management_addresses.join(", ")),
        ("Port ID:", neighbor.port_id.clone()),
        ("Port description:", neighbor.port_description.clone()),
        ("Native VLAN:", number(neighbor.native_vid)),
        ("Max frame:", number(neighbor.max_frame_octets)),
        ("Hold time:", span(neighbor.ttl.as_ref())),
        ("Seen ago:", span(neighbor.last_seen.as_ref())),
    ];
    let mut text = String::new();
    for (label, value) in lines.iter().filter(|(_, value)| !value.is_empty()) {
        _ = writeln!(text, "{label:<21}{}", Escaped(value));
    }
    text
}
