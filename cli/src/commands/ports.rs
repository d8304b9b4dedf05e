//! `sluice ports`: ports, their interfaces, and their LLDP neighbours.

use std::io::Write;

use bridge_model::text::Quoted;
use proto::v1::port::Role;
use proto::v1::{
    Counters, Interface, ListInterfacesRequest, ListInterfacesResponse, ListNeighborsRequest,
    ListNeighborsResponse, ListPortsRequest, ListPortsResponse, Neighbor, Port,
};

use super::hosts::{self, Body, View};
use super::{clear, port_host};
use crate::args::{Hosts, Ports};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Table, enum_word, rate, span, vid_ranges, yes_no};

/// Shows ports, interfaces or neighbours.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Ports,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let format = out.format;
    if given.interfaces {
        hosts::show(client, &given.hosts, out, async |host| read_interfaces(host, format).await)
            .await
    } else if given.neighbors {
        hosts::show(client, &given.hosts, out, async |host| read_neighbors(host, format).await)
            .await
    } else {
        hosts::show(client, &given.hosts, out, async |host| find_ports(host, &given, format).await)
            .await
    }
}

/// Reads the ports. Unless the command names hosts, a port that this host lacks is read from its own.
async fn find_ports(
    client: &Client,
    given: &Ports,
    format: Format,
) -> Result<View<ListPortsResponse>, Failure> {
    let failure = match read_ports(client, given, format).await {
        Err(failure) if given.hosts.host.is_none() && !given.hosts.all_hosts => failure,
        answer => return answer,
    };
    let host = port_host::redirect(client, given.port.as_slice(), failure).await?;
    let view = read_ports(&client.for_host(&host)?, given, format).await?;
    let body = match view.body {
        Body::Table(table) => Body::Table(table.noting(vec![format!("on {host}")])),
        text @ Body::Text(_) => text,
    };
    Ok(View { body, ..view })
}

async fn read_interfaces(
    client: &Client,
    format: Format,
) -> Result<View<ListInterfacesResponse>, Failure> {
    let request = ListInterfacesRequest { with_driver_counters: !format.is_text() };
    let value = client.call("list the interfaces", client.state().list_interfaces(request)).await?;
    let names = value.interfaces.iter().map(|interface| interface.name.clone()).collect();
    let cleared = clear::notes(value.interfaces.iter().map(|it| (&it.name, it.clear_time)));
    let body = Body::Table(interfaces(&value.interfaces, format == Format::Wide).noting(cleared));
    Ok(View { value, names, body, exit: Exit::Ok })
}

async fn read_neighbors(
    client: &Client,
    format: Format,
) -> Result<View<ListNeighborsResponse>, Failure> {
    let request = ListNeighborsRequest {};
    let value = client.call("list the neighbours", client.state().list_neighbors(request)).await?;
    let names = value.neighbors.iter().map(|neighbor| neighbor.system_name.clone()).collect();
    let body = Body::Table(neighbors(&value.neighbors, format == Format::Wide));
    Ok(View { value, names, body, exit: Exit::Ok })
}

async fn read_ports(
    client: &Client,
    given: &Ports,
    format: Format,
) -> Result<View<ListPortsResponse>, Failure> {
    let only = given.port.clone().unwrap_or_default();
    let request =
        ListPortsRequest { port: only.clone(), with_vlans: given.vlans, ..Default::default() };
    let value = client.call("list the ports", client.state().list_ports(request)).await?;
    if value.ports.is_empty() && !only.is_empty() {
        let only = Quoted(&only);
        let message = match &given.hosts {
            Hosts { host: Some(host), .. } => {
                format!("{host} has no port {only}\n  see `sluice ports --host {host}` for a list")
            }
            Hosts { all_hosts: true, .. } => format!("there is no port {only}"),
            Hosts { .. } => {
                format!("this host has no port {only}\n  see `sluice ports` for a list")
            }
        };
        return Err(Failure::NotFound { message });
    }
    let names = value.ports.iter().map(|port| port.name.clone()).collect();
    let table =
        if given.vlans { vlans(&value.ports) } else { ports(&value.ports, format == Format::Wide) };
    let cleared = clear::notes(value.ports.iter().map(|port| (&port.name, port.clear_time)));
    let body = Body::Table(table.marking(&["link-down", "waiting", "withdrawn"]).noting(cleared));
    Ok(View { value, names, body, exit: Exit::Ok })
}

/// Strips the kind prefix from a port name; the role has its own column.
fn bare(name: &str) -> String {
    name.rsplit('/').next().unwrap_or(name).to_owned()
}

const fn role(role: Role) -> &'static str {
    match role {
        Role::Trunk => "trunk",
        Role::Access => "access",
        Role::Unspecified => "unknown",
    }
}

pub(super) fn state(port: &Port) -> String {
    if port.withdrawn {
        "withdrawn".to_owned()
    } else {
        enum_word(port.state().as_str_name(), "STATE_")
    }
}

fn ports(ports: &[Port], wide: bool) -> Table {
    let mut headings = vec![
        "PORT",
        "ROLE",
        "STATE",
        "BRIDGE",
        "INTERFACE",
        "RX",
        "TX",
        "DROPPED",
        "RX RATE",
        "TX RATE",
        "MACS",
    ];
    if wide {
        headings.extend([
            "LINK",
            "MTU",
            "RX BYTES",
            "TX BYTES",
            "DROP RATE",
            "FORWARDS",
            "DESCRIPTION",
        ]);
    }
    let mut table = Table::new(&headings).right(&[5, 6, 7, 8, 9, 10, 12, 13, 14, 15]).optional(&[
        "ROLE",
        "INTERFACE",
        "BRIDGE",
    ]);
    for port in ports {
        let Counters { rx_packets, rx_octets, tx_packets, tx_octets } =
            port.counters.unwrap_or_default();
        let rates = port.rates.unwrap_or_default();
        let mut cells = vec![
            bare(&port.name),
            role(port.role()).to_owned(),
            state(port),
            port.bridge.clone(),
            port.interface.clone(),
            rx_packets.to_string(),
            tx_packets.to_string(),
            port.dropped_packets.to_string(),
            rate(rates.received),
            rate(rates.sent),
            port.mac_entries.to_string(),
        ];
        if wide {
            cells.extend([
                if port.link_up { "up" } else { "down" }.to_owned(),
                port.mtu.to_string(),
                rx_octets.to_string(),
                tx_octets.to_string(),
                rate(rates.dropped),
                vid_ranges(&port.forwarding_vids),
                port.description.clone(),
            ]);
        }
        table.row(cells);
    }
    table
}

fn vlans(ports: &[Port]) -> Table {
    let headings =
        ["PORT", "VLAN", "FORWARDS", "RX", "TX", "RX BYTES", "TX BYTES", "RX STORM", "TX STORM"];
    let mut table =
        Table::new(&headings).right(&[1, 3, 4, 5, 6, 7, 8]).optional(&["TX BYTES", "RX BYTES"]);
    for port in ports {
        for vlan in &port.vlans {
            let counters = vlan.counters.unwrap_or_default();
            table.row([
                bare(&port.name),
                vlan.vid.to_string(),
                yes_no(vlan.forwarding).to_owned(),
                counters.rx_packets.to_string(),
                counters.tx_packets.to_string(),
                counters.rx_octets.to_string(),
                counters.tx_octets.to_string(),
                vlan.storm_rx_dropped.to_string(),
                vlan.storm_tx_dropped.to_string(),
            ]);
        }
    }
    table
}

fn interfaces(interfaces: &[Interface], wide: bool) -> Table {
    let mut headings = vec![
        "INTERFACE",
        "KIND",
        "LINK",
        "SPEED",
        "MTU",
        "MAC",
        "RX",
        "TX",
        "MISSED",
        "ERRORS",
        "PORTS",
    ];
    if wide {
        headings.extend(["DRIVER", "NO BUFFER", "RX BYTES", "TX BYTES"]);
    }
    let mut table = Table::new(&headings).right(&[3, 4, 6, 7, 8, 9, 12, 13, 14]);
    for interface in interfaces {
        let counters = interface.counters.unwrap_or_default();
        let link = match (interface.present, interface.link_up) {
            (false, _) if interface.absent_reason.is_empty() => "absent".to_owned(),
            (false, _) => format!("absent: {}", interface.absent_reason),
            (true, true) => "up".to_owned(),
            (true, false) => "down".to_owned(),
        };
        let speed = match interface.link_speed_mbps {
            0 => String::new(),
            mbps if mbps % 1000 == 0 => format!("{}G", mbps / 1000),
            mbps => format!("{mbps}M"),
        };
        let errors = counters.rx_errors.saturating_add(counters.tx_errors);
        let mut cells = vec![
            interface.name.clone(),
            interface.kind.clone(),
            link,
            speed,
            interface.mtu.to_string(),
            interface.mac.clone(),
            counters.rx_packets.to_string(),
            counters.tx_packets.to_string(),
            counters.rx_missed.to_string(),
            errors.to_string(),
            interface.ports.join(","),
        ];
        if wide {
            cells.extend([
                interface.driver.clone(),
                counters.rx_no_buffer.to_string(),
                counters.rx_octets.to_string(),
                counters.tx_octets.to_string(),
            ]);
        }
        table.row(cells);
    }
    table
}

fn neighbors(neighbors: &[Neighbor], wide: bool) -> Table {
    let mut headings = vec!["PORT", "NEIGHBOR", "REMOTE PORT", "CHASSIS", "SEEN AGO"];
    if wide {
        headings.extend(["INTERFACE", "PORT DESCRIPTION", "SYSTEM DESCRIPTION"]);
    }
    let mut table = Table::new(&headings);
    for neighbor in neighbors {
        let mut cells = vec![
            bare(&neighbor.port),
            neighbor.system_name.clone(),
            neighbor.port_id.clone(),
            neighbor.chassis_id.clone(),
            span(neighbor.last_seen.as_ref()),
        ];
        if wide {
            cells.extend([
                neighbor.interface.clone(),
                neighbor.port_description.clone(),
                neighbor.system_description.clone(),
            ]);
        }
        table.row(cells);
    }
    table
}
