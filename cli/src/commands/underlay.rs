//! `sluice underlay`: this host's underlay links and their neighbours.

use std::fmt::Write as _;
use std::io::Write;

use proto::v1::underlay_neighbor::State;
use proto::v1::{
    Counters, ListUnderlayRequest, ListUnderlayResponse, ProtocolThread, UnderlayLink,
};

use super::clear;
use super::hosts::{self, Body, View};
use crate::args::Hosts;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Format, Output, Table, enum_word, grouped, rate, span};

/// Shows links and neighbours, and with `-o wide` the protocol thread's statistics.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Hosts,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let (wide, colour) = (out.format == Format::Wide, out.colour);
    let read = async |host: &Client| {
        let request = ListUnderlayRequest {};
        let value = host.call("read the underlay", host.state().list_underlay(request)).await?;
        let names = value.links.iter().map(|link| link.name.clone()).collect();
        let body = Body::Text(text(&value, colour, wide));
        Ok(View { value, names, body, exit: Exit::Ok })
    };
    hosts::show(client, given, out, read).await
}

fn text(answer: &ListUnderlayResponse, colour: Colour, wide: bool) -> String {
    let mut text = String::new();
    if !answer.vtep.is_empty() {
        _ = writeln!(text, "VTEP   {}\n", answer.vtep.join(", "));
    }
    let cleared = clear::notes(answer.links.iter().map(|link| (&link.name, link.clear_time)));
    text.push_str(&links(&answer.links, wide).noting(cleared).text());
    let neighbors = neighbors(&answer.links).marking(&["failed", "silent"]).painted(colour);
    text.push('\n');
    text.push_str(&neighbors);
    if wide && let Some(stats) = &answer.protocols {
        text.push('\n');
        text.push_str(&protocols(stats).text());
    }
    text
}

fn links(links: &[UnderlayLink], wide: bool) -> Table {
    let mut headings =
        vec!["LINK", "STATE", "ADDRESSES", "MAC", "MTU", "KERNEL", "RX", "TX", "DROPPED"];
    if wide {
        headings.extend(["RX RATE", "TX RATE", "RX BYTES", "TX BYTES"]);
    }
    let mut table = Table::new(&headings).right(&[4, 6, 7, 8, 9, 10, 11, 12]);
    for link in links {
        let Counters { rx_packets, rx_octets, tx_packets, tx_octets } =
            link.counters.unwrap_or_default();
        let mut cells = vec![
            link.name.clone(),
            if link.link_up { "up" } else { "down" }.to_owned(),
            link.addresses.join(","),
            link.mac.clone(),
            link.mtu.to_string(),
            link.kernel.clone(),
            rx_packets.to_string(),
            tx_packets.to_string(),
            link.dropped_packets.to_string(),
        ];
        if wide {
            let rates = link.rates.unwrap_or_default();
            cells.extend([
                rate(rates.received),
                rate(rates.sent),
                rx_octets.to_string(),
                tx_octets.to_string(),
            ]);
        }
        table.row(cells);
    }
    table
}

fn neighbors(links: &[UnderlayLink]) -> Table {
    let mut table = Table::new(&["NEIGHBOR", "LINK", "MAC", "STATE", "AGE"]);
    for link in links {
        for neighbor in &link.neighbors {
            table.row([
                neighbor.address.clone(),
                link.name.clone(),
                neighbor.mac.clone(),
                if neighbor.silent && !neighbor.mac.is_empty() {
                    "silent".to_owned()
                } else {
                    state(neighbor.state())
                },
                span(neighbor.duration.as_ref()),
            ]);
        }
    }
    table
}

fn state(state: State) -> String {
    enum_word(state.as_str_name(), "STATE_")
}

fn protocols(stats: &ProtocolThread) -> Table {
    let mut table = Table::new(&[
        "PROTOCOLS RX",
        "TX",
        "LOST",
        "TOO BIG",
        "ARP/ND ENTRIES",
        "TIMER DELAY",
        "TIMER DELAY MAX",
        "SCHEDULING",
    ]);
    table.row([
        grouped(stats.frames_received),
        grouped(stats.frames_sent),
        grouped(stats.frames_lost),
        grouped(stats.too_big_answers),
        grouped(stats.known_neighbors),
        span(stats.lateness_recent.as_ref()),
        span(stats.lateness_max.as_ref()),
        stats.scheduling.clone(),
    ]);
    table
}
