//! `sluice suppression`: the addresses for which this host answers ARP and ND.

use std::cell::Cell;
use std::io::Write;

use proto::v1::resource::Spec;
use proto::v1::{
    FlushSuppressionEntriesRequest, ListSuppressionEntriesRequest, ListSuppressionEntriesResponse,
    Resource, SuppressionEntry,
};

use super::get;
use super::hosts::{self, Body, View};
use crate::args::{Suppression, SuppressionFlush, SuppressionShow};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::Kind;
use crate::output::{
    Output, Progress, Report, Table, enum_word, grouped, print_note, span, yes_no,
};

/// Shows or flushes the entries.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Suppression,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    match given {
        Suppression::Show(given) => show(client, given, out).await,
        Suppression::Flush(given) => flush(client, given, out).await,
    }
}

fn text(value: Option<impl ToString>) -> String {
    value.map_or_default(|value| value.to_string())
}

async fn show<W: Write>(
    client: &Client,
    given: SuppressionShow,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let filter = ListSuppressionEntriesRequest {
        bridge: text(given.bridge),
        address: text(given.address),
        mac: text(given.mac),
        // The daemon clamps the page size to its own limit.
        page_size: i32::MAX,
        page_token: String::new(),
    };
    let has_entries = Cell::new(false);
    let read = async |host: &Client| {
        let view = read(host, &filter).await?;
        has_entries.set(has_entries.get() || !view.value.entries.is_empty());
        Ok(view)
    };
    let exit = hosts::show(client, &given.hosts, out, read).await?;
    if !has_entries.get() {
        note_if_disabled(client, &filter.bridge).await;
    }
    Ok(exit)
}

async fn read(
    client: &Client,
    filter: &ListSuppressionEntriesRequest,
) -> Result<View<ListSuppressionEntriesResponse>, Failure> {
    let mut service = client.suppression();
    let mut all = ListSuppressionEntriesResponse::default();
    let progress = Progress::start("read the suppression entries");
    loop {
        let page_token = std::mem::take(&mut all.next_page_token);
        let request = ListSuppressionEntriesRequest { page_token, ..filter.clone() };
        let answer = service.list_suppression_entries(request);
        let page = client.call("read the suppression entries", answer).await?;
        all.entries.extend(page.entries);
        progress.count(all.entries.len(), page.total_size);
        all.total_size = page.total_size;
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            break;
        }
    }
    let names = all.entries.iter().map(|entry| entry.address.clone()).collect();
    let body = Body::Table(table(&all.entries));
    Ok(View { value: all, names, body, exit: Exit::Ok })
}

/// Explains an empty listing if suppression is off on `bridge`, or on all bridges if `bridge` is empty. Best effort:
/// errors are ignored.
async fn note_if_disabled(client: &Client, bridge: &str) {
    let bridges = match bridge {
        "" => get::list(client, Kind::Bridge).await.map(|list| list.resources),
        name => get::fetch(client, Kind::Bridge, name).await.map(|one| vec![one]),
    };
    let is_on =
        |it: &Resource| matches!(&it.spec, Some(Spec::Bridge(it)) if it.neighbor_suppression);
    if bridges.is_ok_and(|bridges| !bridges.iter().any(is_on)) {
        let (scope, name) = match bridge {
            "" => ("every bridge".to_owned(), "NAME"),
            name => (format!("bridge {name}"), name),
        };
        print_note(&format!(
            "note: ARP and ND suppression is off on {scope}; turn it on: \
             `sluice set bridges/{name} neighborSuppression=true`"
        ));
    }
}

fn table(entries: &[SuppressionEntry]) -> Table {
    let headings = ["ADDRESS", "BRIDGE", "MAC", "STATE", "ORIGIN", "ROUTER", "IDLE", "OTHER MAC"];
    let mut table = Table::new(&headings);
    for entry in entries {
        table.row([
            entry.address.clone(),
            entry.bridge.clone(),
            entry.mac.clone(),
            enum_word(entry.state().as_str_name(), "STATE_"),
            if entry.seeded { "seeded" } else { "learned" }.to_owned(),
            text(entry.router.map(yes_no)),
            text(entry.idle.as_ref().map(|idle| span(Some(idle)))),
            entry.other_mac.clone(),
        ]);
    }
    table
}

async fn flush<W: Write>(
    client: &Client,
    given: SuppressionFlush,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let request = FlushSuppressionEntriesRequest {
        bridge: text(given.bridge),
        address: text(given.address),
        all: given.all,
    };
    let mut service = client.suppression();
    let answer = service.flush_suppression_entries(request);
    let flushed = client.call("flush the suppression entries", answer).await?;
    let text = format!("flushed {} learned entries\n", grouped(flushed.flushed));
    out.report(&Report { value: &flushed, names: Vec::new(), text })?;
    Ok(Exit::Ok)
}
