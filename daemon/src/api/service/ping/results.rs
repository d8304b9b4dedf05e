//! Converts the outcomes of pings to API messages, each with its cause and what to check.

use std::net::IpAddr;

use bridge_model::types::Name;
use proto::v1::PingResult;
use proto::v1::ping_result::Outcome;
use protocols::underlay::{PingOutcome, PingRequest};

use crate::state::clock::duration;
use crate::state::ping::{Path, Round};

/// Every IPv4 path carries packets of this size (RFC 791), so a smaller ping is not lost for its size.
const ALWAYS_FITS: u16 = 576;

pub(super) fn of(ping: &PingRequest, round: &Round) -> Vec<PingResult> {
    if round.results.is_empty() {
        return vec![no_route(ping.to, &round.links_down)];
    }
    let result = |(path, outcome): &(Path, PingOutcome)| PingResult {
        link: path.link.clone(),
        next_hop: path.next_hop.to_string(),
        in_use: path.is_used,
        ..explain(ping, round.source, path, *outcome)
    };
    round.results.iter().map(result).collect()
}

fn failed(outcome: Outcome, message: String, remedy: String) -> PingResult {
    PingResult { outcome: outcome.into(), message, remedy, ..PingResult::default() }
}

fn no_route(to: IpAddr, links_down: &[Name]) -> PingResult {
    let down: Vec<&str> = links_down.iter().map(Name::as_str).collect();
    let (message, remedy) = if down.is_empty() {
        (format!("no route to {to}"), "Check the host's `routes`, or `sluice fabric routes`.")
    } else {
        let message = format!("no route to {to}, and no carrier on {}", down.join(", "));
        (message, "Check the cable and the switch port, and then the host's `routes`.")
    };
    failed(Outcome::NoRoute, message, remedy.to_owned())
}

fn explain(ping: &PingRequest, source: IpAddr, path: &Path, outcome: PingOutcome) -> PingResult {
    let (PingRequest { to, size, .. }, Path { link, next_hop, .. }) = (*ping, path);
    match outcome {
        PingOutcome::Reply(time) => PingResult {
            outcome: Outcome::Reply.into(),
            round_trip: Some(duration(time)),
            ..PingResult::default()
        },
        PingOutcome::Unresolved => {
            let protocol = if next_hop.is_ipv4() { "ARP" } else { "neighbour discovery" };
            let message = format!("{next_hop} does not answer {protocol}");
            let remedy = format!("Check that {next_hop} is up, and the cable and VLAN of {link}.");
            failed(Outcome::Unresolved, message, remedy)
        }
        PingOutcome::ExceedsLinkMtu(mtu) => {
            let message = format!("{size} bytes exceed the link's MTU of {mtu}");
            let remedy = format!("Raise `mtu` of the interface of {link} in the node file.");
            PingResult { mtu: mtu.into(), ..failed(Outcome::ExceedsLinkMtu, message, remedy) }
        }
        PingOutcome::TooBig { from, mtu } => {
            let limit = if mtu == 0 { "unknown".to_owned() } else { mtu.to_string() };
            let message = format!("{from} reports: too big, the MTU is {limit}");
            let remedy = format!("Raise the MTU of the link from {from} towards {to}.");
            let reporter = from.to_string();
            PingResult { reporter, mtu, ..failed(Outcome::TooBig, message, remedy) }
        }
        PingOutcome::Unreachable { from, code } => {
            let message = format!("{from} reports: {}", unreachable_text(from, code));
            let remedy = format!("Check that {to} is up, and the routes and filters of {from}.");
            let reporter = from.to_string();
            PingResult { reporter, ..failed(Outcome::Unreachable, message, remedy) }
        }
        PingOutcome::TimeExceeded { from } => {
            let message = format!("{from} reports: time exceeded");
            let remedy = format!("Look for a routing loop at {from}.");
            let reporter = from.to_string();
            PingResult { reporter, ..failed(Outcome::TimeExceeded, message, remedy) }
        }
        PingOutcome::Silence => {
            let mut remedy =
                format!("Check that {to} is up, answers pings, and has a route to {source}.");
            if size > ALWAYS_FITS {
                remedy += " If small pings pass, a link there or back has a smaller MTU.";
            }
            failed(Outcome::Silence, "no reply".to_owned(), remedy)
        }
    }
}

/// Names a code of "destination unreachable" (RFC 1812 section 5.2.7.1, RFC 4443 section 3.1).
fn unreachable_text(from: IpAddr, code: u8) -> String {
    match (from.is_ipv4(), code) {
        (_, 0) | (true, 6) => "no route".to_owned(),
        (true, 1 | 7) | (false, 3) => "host unreachable".to_owned(),
        (true, 9 | 10 | 13) | (false, 1 | 5 | 6) => "administratively prohibited".to_owned(),
        _ => format!("unreachable, code {code}"),
    }
}
