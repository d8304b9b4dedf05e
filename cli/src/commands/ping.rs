//! `sluice ping`: tests each underlay path from a host's VTEP to an address.

use std::fmt::Write as _;
use std::io::Write;
use std::time::Duration;

use proto::v1::ping_request::Size;
use proto::v1::ping_result::Outcome;
use proto::v1::tunnel_zone::IpVersion;
use proto::v1::{PingRequest, PingResponse, PingResult};
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{MissedTickBehavior, interval};

use crate::args::Ping;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report, Table, Tone};

/// The results of all rounds, by path.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    host: String,
    source: String,
    address: String,
    packet_size: u32,
    paths: Vec<Path>,
}

/// The results on one path. The rounds without a route share a path without a link.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Path {
    link: String,
    next_hop: String,
    sent: usize,
    received: usize,
    results: Vec<PingResult>,
}

/// Pings until the count is reached or the user interrupts, and prints a summary.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Ping,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let client = match &given.host {
        Some(host) => client.for_host(host)?,
        None => client.clone(),
    };
    let mut interrupt = signal(SignalKind::interrupt()).map_err(Failure::Runtime)?;
    let mut summary = Summary::default();
    let ended = tokio::select! {
        ended = send_rounds(&client, given, &mut summary, out) => ended,
        _ = interrupt.recv() => Ok(()),
    };
    // The rounds before an error are reported too.
    if ended.is_ok() || !summary.paths.is_empty() {
        let names = summary.paths.iter().filter(|path| path.received > 0);
        let names = names.map(|path| path.next_hop.clone()).collect();
        out.report(&Report { value: &summary, names, text: summary.text() })?;
    }
    ended.map(|()| summary.exit())
}

async fn send_rounds<W: Write>(
    client: &Client,
    given: &Ping,
    summary: &mut Summary,
    out: &mut Output<W>,
) -> Result<(), Failure> {
    let mut ticks = interval(given.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let task = format!("ping {}", given.target);
    for round in 1..=given.count {
        ticks.tick().await;
        let response = client.call(&task, client.ping().ping(request(given))).await?;
        if out.format.is_text() {
            out.raw(&lines(round, &response, out.colour))?;
        }
        summary.add(response);
        if out.is_closed() {
            break;
        }
    }
    Ok(())
}

fn request(given: &Ping) -> PingRequest {
    let version = match (given.ipv4, given.ipv6) {
        (true, _) => IpVersion::Ipv4,
        (_, true) => IpVersion::Ipv6,
        _ => IpVersion::Unspecified,
    };
    let data = given.size.map(|size| Size::DataSize(size.into()));
    PingRequest {
        target: given.target.clone(),
        ip_version: version.into(),
        size: data.or(given.mtu.map(|mtu| Size::PacketSize(mtu.into()))),
        wait: Some(given.wait.into()),
    }
}

/// Formats one round: a line for each path, after a heading in the first round.
fn lines(round: u32, response: &PingResponse, colour: Colour) -> String {
    let PingResponse { host, source, address, data_size, packet_size, results } = response;
    let mut text = String::new();
    if round == 1 {
        _ = writeln!(
            text,
            "PING {address} from {source} ({host}): {data_size}({packet_size}) bytes, don't fragment"
        );
    }
    for result in results {
        let path = match (result.link.as_str(), &result.next_hop) {
            ("", _) => String::new(),
            (link, next_hop) if next_hop == address => format!(" {link}"),
            (link, next_hop) => format!(" {link} via {next_hop}"),
        };
        let fate = match round_trip(result) {
            Some(time) => format!("reply in {}", millis(time)),
            None => colour.paint(Tone::Bad, &result.message),
        };
        _ = writeln!(text, "seq {round}{path}: {fate}");
    }
    text
}

fn round_trip(result: &PingResult) -> Option<Duration> {
    Duration::try_from(result.round_trip?).ok()
}

fn millis(time: Duration) -> String {
    format!("{:.1}ms", time.as_secs_f64() * 1000.0)
}

impl Summary {
    fn add(&mut self, response: PingResponse) {
        let PingResponse { host, source, address, packet_size, results, .. } = response;
        let mut paths = std::mem::take(&mut self.paths);
        for result in results {
            let is_same =
                |path: &Path| path.link == result.link && path.next_hop == result.next_hop;
            let index = paths.iter().position(is_same).unwrap_or_else(|| {
                let (link, next_hop) = (result.link.clone(), result.next_hop.clone());
                paths.push(Path { link, next_hop, ..Path::default() });
                paths.len() - 1
            });
            let path = &mut paths[index];
            path.sent += 1;
            path.received += usize::from(result.outcome() == Outcome::Reply);
            path.results.push(result);
        }
        *self = Self { host, source, address, packet_size, paths };
    }

    /// As with ping(8), one reply is a success, but every path needs one.
    fn exit(&self) -> Exit {
        let mut paths = self.paths.iter().filter(|path| !path.link.is_empty()).peekable();
        let passes = paths.peek().is_some() && paths.all(|path| path.received > 0);
        if passes { Exit::Ok } else { Exit::Problems }
    }

    fn text(&self) -> String {
        let headings = ["LINK", "NEXT HOP", "SENT", "RECEIVED", "LOSS", "MIN", "AVG", "MAX"];
        let mut table = Table::new(&headings).right(&[2, 3, 4, 5, 6, 7]);
        let mut remedies = Vec::new();
        for Path { link, next_hop, sent, received, results } in &self.paths {
            let times = results.iter().filter_map(round_trip);
            let total: Duration = times.clone().sum();
            let mean = u32::try_from(*received).ok().and_then(|count| total.checked_div(count));
            let loss = format!("{}%", ((sent - received) * 100).div_ceil(*sent));
            let cells = [link.clone(), next_hop.clone(), sent.to_string(), received.to_string()];
            let times = [times.clone().min(), mean, times.max()];
            let times = times.map(|time| time.map_or_default(millis));
            table.row(cells.into_iter().chain([loss]).chain(times));
            for PingResult { remedy, .. } in results {
                if !remedy.is_empty() && !remedies.contains(&remedy) {
                    remedies.push(remedy);
                }
            }
        }
        remedies
            .into_iter()
            .fold(format!("\n{}", table.text()), |text, remedy| text + remedy + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Summarises rounds in which each path, named by its link, has a reply or not.
    fn summary(rounds: &[&[(&str, bool)]]) -> Summary {
        let result = |&(link, has_reply): &(&str, bool)| PingResult {
            link: link.to_owned(),
            outcome: if has_reply { Outcome::Reply } else { Outcome::Silence }.into(),
            round_trip: has_reply.then(|| Duration::from_micros(1500).into()),
            remedy: if has_reply { "" } else { "Check it." }.to_owned(),
            ..PingResult::default()
        };
        let mut summary = Summary::default();
        for round in rounds {
            let results = round.iter().map(result).collect();
            summary.add(PingResponse { results, ..PingResponse::default() });
        }
        summary
    }

    #[test]
    fn ping_succeeds_if_every_path_has_a_reply() {
        assert_eq!(summary(&[&[("%a", false)], &[("%a", true)]]).exit(), Exit::Ok);
        assert_eq!(summary(&[&[("", false)], &[("%a", true)]]).exit(), Exit::Ok);
        assert_eq!(summary(&[&[("%a", true), ("%b", false)]]).exit(), Exit::Problems);
        assert_eq!(summary(&[&[("", false)]]).exit(), Exit::Problems);
        assert_eq!(summary(&[]).exit(), Exit::Problems);
    }

    #[test]
    fn summary_has_the_loss_of_each_path_and_each_remedy_once() {
        let rounds = [[("%a", true), ("%b", false)], [("%a", false), ("%b", false)]];

        let text = summary(&[&rounds[0], &rounds[1]]).text();

        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains("2 1 50% 1.5ms 1.5ms 1.5ms %b"), "{text}");
        assert!(words.contains("2 0 100%"), "{text}");
        assert_eq!(text.matches("Check it.").count(), 1);
    }
}
