//! `sluice tunnels`: the far ends of this host's tunnels.

use std::io::Write;

use proto::v1::next_hop::State as PathState;
use proto::v1::peer::{Role, State};
use proto::v1::tunnel_zone::Kind;
use proto::v1::{Bfd, Counters, ListTunnelsRequest, ListTunnelsResponse, NextHop, Peer, PeerReach};

use super::clear;
use super::hosts::{self, Body, View};
use crate::args::Tunnels;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Table, enum_word, rate, span};

/// Number of peers requested per page. The server returns fewer if the page would exceed 4 MiB.
const PAGE_SIZE: i32 = 10_000;

/// Shows all tunnel peers, or one.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Tunnels,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let wide = out.format == Format::Wide;
    let peer = given.peer.unwrap_or_default();
    hosts::show(client, &given.hosts, out, async |host| read(host, &peer, wide).await).await
}

async fn read(
    client: &Client,
    peer: &str,
    wide: bool,
) -> Result<View<ListTunnelsResponse>, Failure> {
    let mut state = client.state();
    let mut answer = ListTunnelsResponse::default();
    loop {
        let page_token = std::mem::take(&mut answer.next_page_token);
        let request =
            ListTunnelsRequest { peer: peer.to_owned(), page_size: PAGE_SIZE, page_token };
        let page = client.call("list the tunnels", state.list_tunnels(request)).await?;
        answer.peers.extend(page.peers);
        (answer.revision, answer.next_page_token) = (page.revision, page.next_page_token);
        if answer.next_page_token.is_empty() {
            break;
        }
    }
    let names = answer.peers.iter().map(|peer| peer.name.clone()).collect();
    let cleared = clear::notes(answer.peers.iter().map(|peer| (&peer.port, peer.clear_time)));
    let table =
        table(&answer.peers, wide).marking(&["down", "unresolved", "no-route"]).noting(cleared);
    Ok(View { value: answer, names, body: Body::Table(table), exit: Exit::Ok })
}

fn table(peers: &[Peer], wide: bool) -> Table {
    let mut headings = vec![
        "PEER", "KIND", "LOCAL", "REMOTE", "STATE", "NEXT HOP", "MTU", "BFD", "BRIDGES", "RX", "TX",
    ];
    if wide {
        headings.extend([
            "ROLE",
            "ZONE",
            "INNER MTU",
            "PATH MTU",
            "BFD STATE AGE",
            "BFD DETECT TIME",
            "DROPPED",
            "RX RATE",
            "TX RATE",
            "MACS",
        ]);
    }
    headings.extend(["REACH", "OTHER GATEWAYS"]);
    let mut table = Table::new(&headings)
        .right(&[6, 9, 10, 13, 16, 17, 18, 19, 20])
        .optional(&["LOCAL", "KIND", "BRIDGES", "NEXT HOP", "RX", "TX", "MTU", "BFD"]);
    for peer in peers {
        table.row(cells(peer, wide));
    }
    table
}

/// Formats whether a host reaches a peer, with the evidence unless it does.
fn reach(PeerReach { state, evidence, .. }: &PeerReach) -> String {
    if state == "reached" || evidence.is_empty() {
        state.clone()
    } else {
        format!("{state} ({evidence})")
    }
}

fn other_gateways(peer: &Peer) -> String {
    let all = peer.gateways.iter().map(|one| format!("{} {}", one.host, reach(one)));
    all.collect::<Vec<_>>().join(", ")
}

fn cells(peer: &Peer, wide: bool) -> Vec<String> {
    let Counters { rx_packets, tx_packets, .. } = peer.counters.unwrap_or_default();
    let mut cells = vec![
        peer.name.rsplit('/').next().unwrap_or(&peer.name).to_owned(),
        kind(peer.kind()),
        peer.local.clone(),
        peer.remote.clone(),
        state(peer.state()),
        next_hops(peer, wide),
        peer.mtu.to_string(),
        peer.bfd.as_ref().map_or_else(|| "off".to_owned(), |bfd| bfd.state.clone()),
        bridges(&peer.bridges, wide),
        rx_packets.to_string(),
        tx_packets.to_string(),
    ];
    if wide {
        let rates = peer.rates.unwrap_or_default();
        let Bfd { duration, detection_time, .. } = peer.bfd.clone().unwrap_or_default();
        let measured = peer.path_mtu.as_ref();
        cells.extend([
            role(peer.role()).to_owned(),
            peer.zone.clone(),
            peer.inner_mtu.to_string(),
            measured.map_or_else(String::new, |path| format!("{} {}", path.mtu, path.state)),
            span(duration.as_ref()),
            span(detection_time.as_ref()),
            peer.dropped_packets.to_string(),
            rate(rates.received),
            rate(rates.sent),
            peer.mac_entries.to_string(),
        ]);
    }
    cells.extend([peer.reach.as_ref().map_or_default(reach), other_gateways(peer)]);
    cells
}

fn kind(kind: Kind) -> String {
    enum_word(kind.as_str_name(), "KIND_")
}

fn state(state: State) -> String {
    enum_word(state.as_str_name(), "STATE_")
}

const fn role(role: Role) -> &'static str {
    match role {
        Role::Host => "host",
        Role::Foreign => "external",
        Role::Unspecified => "unknown",
    }
}

/// Formats the first next hop, the number of others, and how many paths are not up; with `wide`, all next hops with
/// their links and states.
fn next_hops(peer: &Peer, wide: bool) -> String {
    if wide {
        let all = peer.next_hops.iter().map(|hop| {
            let mark = if hop.mac.is_empty() { "?" } else { "" };
            let state = path_state(hop).map_or_default(|state| format!("({state})"));
            format!("{}{}{mark}{state}", hop.address, hop.link)
        });
        return all.collect::<Vec<_>>().join(",");
    }
    let mut text = match peer.next_hops.as_slice() {
        [] => String::new(),
        [only] => only.address.clone(),
        [first, more @ ..] => format!("{} +{}", first.address, more.len()),
    };
    let mut states: Vec<_> = peer.next_hops.iter().filter_map(path_state).collect();
    states.sort_unstable();
    for same in states.chunk_by(|a, b| a == b) {
        text = format!("{text} ({} {})", same.len(), same[0]);
    }
    text
}

/// Returns the state of a path, unless it is up.
fn path_state(hop: &NextHop) -> Option<String> {
    let is_notable = !matches!(hop.state(), PathState::Unspecified | PathState::Up);
    is_notable.then(|| enum_word(hop.state().as_str_name(), "STATE_"))
}

/// Formats the first few bridge names and a count of the rest; with `wide`, all names.
fn bridges(names: &[String], wide: bool) -> String {
    const SHOWN: usize = 3;
    if wide || names.len() <= SHOWN {
        return names.join(",");
    }
    let shown = names.get(..SHOWN).unwrap_or(names).join(",");
    format!("{shown} +{}", names.len() - SHOWN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reach_column_gives_the_evidence_against_a_peer() {
        let on = |host: &str, state: &str, evidence: &str| PeerReach {
            host: host.to_owned(),
            state: state.to_owned(),
            evidence: evidence.to_owned(),
        };
        let gateways = vec![on("gw-b", "not-reached", "no-route"), on("gw-c", "not-reached", "")];
        let peer = Peer { reach: Some(on("gw-a", "reached", "ping")), gateways, ..Peer::default() };

        let cells = cells(&peer, false);
        assert_eq!(cells[11..], ["reached", "gw-b not-reached (no-route), gw-c not-reached"]);
    }

    #[test]
    fn next_hop_column_shows_the_paths_that_are_not_up() {
        let hop = |address: &str, state: PathState| NextHop {
            address: address.to_owned(),
            link: "%up0".to_owned(),
            mac: "02:00:00:00:00:01".to_owned(),
            state: state.into(),
            ..NextHop::default()
        };
        let hops = vec![
            hop("10.0.0.1", PathState::Lost),
            hop("10.0.0.2", PathState::Up),
            hop("10.0.0.3", PathState::HoldDown),
        ];
        let peer = Peer { next_hops: hops, ..Peer::default() };

        assert_eq!(next_hops(&peer, false), "10.0.0.1 +2 (1 hold-down) (1 lost)");
        assert_eq!(
            next_hops(&peer, true),
            "10.0.0.1%up0(lost),10.0.0.2%up0,10.0.0.3%up0(hold-down)"
        );
    }
}
