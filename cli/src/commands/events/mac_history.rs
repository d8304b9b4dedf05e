//! `sluice fdb history`: where a MAC was, when, and why it moved.

use std::fmt::Write as _;
use std::io::Write;

use proto::v1::mac::Origin;
use proto::v1::{ListMacHistoryRequest, ListMacHistoryResponse, MacPlace};

use super::{counted, time};
use crate::args::FdbHistory;
use crate::client::Client;
use crate::commands::hosts::{self, Body, View};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Table, utc_time};

/// Shows the history and current location of one MAC.
pub(in crate::commands) async fn run<W: Write>(
    client: &Client,
    given: FdbHistory,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let request = ListMacHistoryRequest {
        mac: given.mac.to_string(),
        bridge: given.bridge.unwrap_or_default(),
        limit: given.limit.into(),
    };
    let task = format!("read the history of {}", request.mac);
    let read = async |host: &Client| -> Result<_, Failure> {
        let mut service = host.events();
        let value = host.call(&task, service.list_mac_history(request.clone())).await?;
        let destinations = value.events.iter().filter_map(|event| event.mac.as_ref()?.to.as_ref());
        let names = destinations.map(|to| to.port.clone()).collect();
        let body = Body::Text(text(&request.mac, &value));
        Ok(View { value, names, body, exit: Exit::Ok })
    };
    hosts::show(client, &given.hosts, out, read).await
}

fn location(port: &str, vid: Option<u32>) -> String {
    vid.map_or_else(|| port.to_owned(), |vid| format!("{port} VLAN {vid}"))
}

fn text(mac: &str, history: &ListMacHistoryResponse) -> String {
    let cell = |at: Option<&MacPlace>| at.map_or_else(String::new, |at| location(&at.port, at.vid));
    let mut table = Table::new(&["TIME (UTC)", "BRIDGE", "EVENT", "FROM", "TO", "WHY"]);
    for event in &history.events {
        let Some(change) = &event.mac else { continue };
        table.row([
            time(event),
            change.bridge.clone(),
            event.action.clone(),
            cell(change.from.as_ref()),
            cell(change.to.as_ref()),
            change.why.clone(),
        ]);
    }
    let since = history.complete_since.as_ref().map_or_else(String::new, utc_time);
    let mut text = if history.events.is_empty() {
        format!("no events of {mac} since {since} UTC\n")
    } else {
        table.text()
    };
    if history.omitted > 0 {
        _ = writeln!(text, "-- {} not shown: use --limit", counted(history.omitted, "older event"));
    }
    if history.missed > 0 {
        let lost = counted(history.missed, "event");
        _ = writeln!(text, "-- incomplete until {since} UTC: {lost} of all MACs no longer kept");
    }
    text.push('\n');
    for entry in &history.entries {
        let at = location(&entry.port, entry.vid.or(entry.payload_vid));
        let origin = if entry.origin() == Origin::Static { " (static)" } else { "" };
        _ = writeln!(text, "now on {at} in bridge {}{origin}", entry.bridge);
    }
    if history.entries.is_empty() {
        text.push_str("not in the MAC table now\n");
    }
    text
}
