//! `sluice fabric`: the zone's control plane, and the peers, MACs and routes learned from it.

use std::collections::BTreeMap;
use std::io::Write;

use proto::v1::list_fabric_entries_request::Kind;
use proto::v1::{
    FabricStatus, GetFabricRequest, ListFabricEntriesRequest, ListFabricEntriesResponse,
};

use super::hosts::{self, Body, View};
use crate::args::{Fabric, FabricCommand};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Table, enum_word};

const NONE: &str = "the host is in no tunnel zone with a `controlPlane`\n";

/// Shows the control plane's summary, or lists its peers, MACs or routes.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Fabric,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let (kind, vni, which) = match given.command {
        None => return hosts::show(client, &given.hosts, out, summary).await,
        Some(FabricCommand::Peers { vni, hosts }) => (Kind::Peers, vni, hosts),
        Some(FabricCommand::Macs { vni, local: false, hosts }) => (Kind::RemoteMacs, vni, hosts),
        Some(FabricCommand::Macs { vni, local: true, hosts }) => (Kind::LocalMacs, vni, hosts),
        Some(FabricCommand::Routes(hosts)) => (Kind::Routes, None, hosts),
        Some(FabricCommand::Frr(given)) => return super::frr::run(client, &given, out).await,
        Some(FabricCommand::Linux { tunnel }) => {
            return super::linux_vtep::run(client, &tunnel, out).await;
        }
    };
    let read = async |host: &Client| {
        let (status, value) = (status(host).await?, entries(host, kind, vni).await?);
        let names =
            value.peers.iter().map(|peer| &peer.vtep).chain(value.macs.iter().map(|one| &one.mac));
        let names = names.chain(value.routes.iter().map(|route| &route.to)).cloned().collect();
        let body = body(&status, table(kind, &status, &value));
        Ok(View { value, names, body, exit: Exit::Ok })
    };
    hosts::show(client, &which, out, read).await
}

async fn status(host: &Client) -> Result<FabricStatus, Failure> {
    host.call("read the control plane", host.fabric().get_fabric(GetFabricRequest {})).await
}

fn body(status: &FabricStatus, table: Table) -> Body {
    if status.zone.is_empty() { Body::Text(NONE.to_owned()) } else { Body::Table(table) }
}

async fn summary(host: &Client) -> Result<View<FabricStatus>, Failure> {
    let value = status(host).await?;
    let health = value.health.clone().unwrap_or_default();
    let mut table = Table::new(&[
        "ZONE",
        "SOURCE",
        "STATE",
        "SYNCED",
        "VTEP",
        "PEERS",
        "REMOTE MACS",
        "LOCAL MACS",
        "ROUTES",
        "WHY",
    ]);
    let down = value.down_session_count.filter(|count| *count > 0);
    let down = down.map(|count| format!("BGP sessions down: {count}"));
    let why = [health.message.clone(), value.problems.clone(), down.unwrap_or_default()];
    let why: Vec<String> = why.into_iter().filter(|text| !text.is_empty()).collect();
    table.row([
        value.zone.clone(),
        value.source.clone(),
        enum_word(health.state().as_str_name(), "STATE_"),
        if value.synced { "yes" } else { "no" }.to_owned(),
        value.site.as_ref().map_or_default(|site| site.vtep.clone()),
        value.vtep_count.to_string(),
        format!("{}/{}", value.active_mac_count, value.remote_mac_count),
        value.local_mac_count.to_string(),
        value.route_count.to_string(),
        why.join(". "),
    ]);
    let names = value.site.iter().map(|_| format!("tunnelZones/{}", value.zone)).collect();
    Ok(View { body: body(&value, table), value, names, exit: Exit::Ok })
}

async fn entries(
    host: &Client,
    kind: Kind,
    vni: Option<u32>,
) -> Result<ListFabricEntriesResponse, Failure> {
    let (mut all, mut page_token) = (ListFabricEntriesResponse::default(), String::new());
    loop {
        let request =
            ListFabricEntriesRequest { kind: kind.into(), vni, page_size: i32::MAX, page_token };
        let page = host.call("list the fabric", host.fabric().list_fabric_entries(request)).await?;
        all.peers.extend(page.peers);
        all.macs.extend(page.macs);
        all.routes.extend(page.routes);
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(all);
        }
    }
}

fn table(kind: Kind, status: &FabricStatus, entries: &ListFabricEntriesResponse) -> Table {
    let bridges = status.site.iter().flat_map(|site| &site.bridges);
    let bridges: BTreeMap<_, _> = bridges.map(|one| (one.vni, one.bridge.clone())).collect();
    let bridge = |vni| bridges.get(&Some(vni)).cloned().unwrap_or_default();
    let source = || status.source.clone();
    let mut table = Table::new(match kind {
        Kind::Unspecified | Kind::Peers => &["VNI", "BRIDGE", "VTEP", "SOURCE"],
        Kind::RemoteMacs => &["VNI", "BRIDGE", "MAC", "VTEPS", "IN USE", "ADDRESSES", "SOURCE"],
        Kind::LocalMacs => &["VNI", "BRIDGE", "MAC"],
        Kind::Routes => &["TO", "VIA", "LINK", "SOURCE"],
    });
    for peer in &entries.peers {
        table.row([peer.vni.to_string(), bridge(peer.vni), peer.vtep.clone(), source()]);
    }
    for one in &entries.macs {
        let mut cells = vec![one.vni.to_string(), bridge(one.vni), one.mac.clone()];
        if kind == Kind::RemoteMacs {
            cells.extend([
                one.vteps.join(","),
                one.active_vtep.clone(),
                one.addresses.join(","),
                source(),
            ]);
        }
        table.row(cells);
    }
    for route in &entries.routes {
        for hop in &route.via {
            table.row([route.to.clone(), hop.address.clone(), hop.link.clone(), source()]);
        }
    }
    table
}
