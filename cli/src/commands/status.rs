//! `sluice status`: the health of a host, worst condition first.

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::text::Escaped;
use proto::v1::status::Health;
use proto::v1::{
    Convergence, ErrorReason, GetClusterRequest, GetStatusRequest, MemberRole, PortCount,
    SiteVerdict, Status, Worker, cluster,
};

use super::findings::{Finding, findings, merged};
use super::hosts::{self, Body, HostResult, NO_ANSWER, View};
use crate::args::Hosts;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{
    Colour, Format, OUTCOME, Output, Table, Tone, enum_word, gap, grouped, outage, outcome, rate,
    span, utc_time, vid_ranges,
};

/// Shows the status of the selected hosts; exit code 12 unless all are healthy.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Hosts,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let (wide, colour) = (out.format == Format::Wide, out.colour);
    let read = async |host: &Client| {
        let answer =
            host.call("read the status", host.state().get_status(GetStatusRequest {})).await;
        let (text, value) = match answer {
            Ok(status) => (text(&status, colour, wide), status),
            Err(failure) => {
                let status = of_witness(host, &failure).await.ok_or(failure)?;
                (witness_text(&status, colour), status)
            }
        };
        let names = vec![format!("hosts/{}", value.host)];
        let body = Body::Text(site_line(value.vlans.as_ref(), colour) + &text);
        let exit = if value.health() == Health::Ok { Exit::Ok } else { Exit::Problems };
        Ok(View { value, names, body, exit })
    };
    if !given.all_hosts {
        return hosts::show(client, given, out, read).await;
    }
    let answers = hosts::query_all(client, read).await?;
    hosts::report_all(&answers, site_text(&answers, colour, wide), out)
}

/// Returns the status of a witness, if that is why `GetStatus` failed. A witness knows only the cluster.
async fn of_witness(host: &Client, failure: &Failure) -> Option<Status> {
    let is_unserved = matches!(failure, Failure::Api { status, .. } if status.code() == tonic::Code::Unimplemented);
    if !is_unserved && failure.reason() != Some(ErrorReason::FieldInvalid) {
        return None;
    }
    let seen = host
        .call("read the cluster", host.cluster().get_cluster(GetClusterRequest {}))
        .await
        .ok()?;
    let own = seen
        .members
        .iter()
        .find(|it| it.name == seen.member && it.role() == MemberRole::Witness)?;
    let health = if seen.health() == cluster::Health::Ok { Health::Ok } else { Health::Degraded };
    Some(Status {
        health: health.into(),
        version: own.version.clone(),
        host: seen.member,
        revision: seen.revision,
        applied_revision: seen.revision,
        notes: seen.notes,
        vlans: seen.vlans,
        ..Status::default()
    })
}

fn witness_text(status: &Status, colour: Colour) -> String {
    let ((word, tone), Status { host, revision, version, .. }) = (health(status), status);
    let word = colour.paint(tone, word);
    let mut text =
        format!("{word}   witness {host}   revision {revision}   sluice-witness {version}\n");
    for note in &status.notes {
        _ = writeln!(text, "  {}", Escaped(note));
    }
    text
}

/// Formats the line that says whether the site's VLANs pass, if the daemon has one.
pub(super) fn site_line(vlans: Option<&SiteVerdict>, colour: Colour) -> String {
    let Some(vlans) = vlans else { return String::new() };
    let tone = match vlans.state.as_str() {
        "redundant" => Tone::Good,
        "down" | "duplicated" => Tone::Bad,
        _ => Tone::Warning,
    };
    colour.paint(tone, &vlans.summary) + "\n"
}

fn health(status: &Status) -> (&'static str, Tone) {
    match status.health() {
        Health::Ok => ("OK", Tone::Good),
        Health::Degraded => ("DEGRADED", Tone::Warning),
        Health::Failed => ("FAILED", Tone::Bad),
        Health::Unspecified => ("UNKNOWN", Tone::Bad),
    }
}

/// Formats the line for the site, one row per host, and each finding once. `wide` lists all findings of each host.
fn site_text(answers: &[HostResult<View<Status>>], colour: Colour, wide: bool) -> String {
    let headings = [
        "HOST",
        "HEALTH",
        "REVISION",
        "PORTS UP",
        "UNDERLAY UP",
        "PEERS UP",
        "MACS",
        "RX",
        "TX",
        "DROPS",
        "UP",
        "VERSION",
    ];
    let mut table = Table::new(&headings).right(&[2, 6, 7, 8, 9]).marking(&["FAILED", NO_ANSWER]);
    let (mut conditions, mut verdicts) = (Vec::new(), Vec::new());
    for HostResult { host, result } in answers {
        let Ok(View { value: status, .. }) = result else {
            table.row([host.clone(), NO_ANSWER.to_owned()]);
            continue;
        };
        let rates = status.rates.unwrap_or_default();
        table.row([
            host.clone(),
            health(status).0.to_owned(),
            status.applied_revision.to_string(),
            status.ports.map_or_default(up_of),
            status.underlay_links.map_or_default(up_of),
            status.peers.map_or_default(|peers| format!("{} of {}", peers.up, peers.total)),
            grouped(status.mac_table.unwrap_or_default().entries),
            rate(rates.received),
            rate(rates.sent),
            rate(rates.dropped),
            span(status.uptime.as_ref()),
            status.version.clone(),
        ]);
        conditions.push((host.as_str(), status.conditions.as_slice()));
        verdicts.extend(&status.vlans);
    }
    // Hosts can differ for a moment, or when one is cut off. Show the least hopeful.
    let worst = verdicts
        .into_iter()
        .min_by_key(|it| (it.state != "down", it.passing, it.state == "redundant"));
    let mut text = site_line(worst, colour) + &table.painted(colour);
    if !wide {
        return text + &merged::text(&conditions, colour);
    }
    for (host, conditions) in conditions.iter().filter(|(_, all)| !all.is_empty()) {
        _ = write!(text, "\n== {host} ==\n{}", findings_text(&findings(conditions), colour, wide));
    }
    text
}

fn up_of(count: PortCount) -> String {
    format!("{} of {}", count.up, count.total)
}

fn findings_text(findings: &[Finding<'_>], colour: Colour, wide: bool) -> String {
    findings.iter().map(|one| if wide { one.wide_text(colour) } else { one.text(colour) }).collect()
}

fn text(status: &Status, colour: Colour, wide: bool) -> String {
    let (word, tone) = health(status);
    let is_refused = status.conditions.iter().any(|one| one.reason == "REVISION_REFUSED");
    let applied = if is_refused {
        "not the whole site".to_owned()
    } else if status.revision == status.applied_revision {
        "programmed".to_owned()
    } else {
        format!("workers run {}", status.applied_revision)
    };
    let mut text = format!(
        "{}   host {}   revision {} ({applied})   up {}   sluiced {}\n",
        colour.paint(tone, word),
        status.host,
        status.revision,
        span(status.uptime.as_ref()),
        status.version,
    );
    text.push_str(&findings_text(&findings(&status.conditions), colour, wide));
    for note in &status.notes {
        _ = writeln!(text, "  note: {}", Escaped(note));
    }
    text.push('\n');
    text.push_str(&summary(status).text());
    if !status.workers.is_empty() {
        text.push('\n');
        text.push_str(&workers(&status.workers, wide).text());
    }
    if let Some(convergence) = &status.convergence {
        text.push('\n');
        text.push_str(&takeovers(convergence, wide).text());
    }
    text
}

fn summary(status: &Status) -> Table {
    let mut headings = vec!["PORTS UP", "BRIDGES HERE", "VLAN LINKS", "MACS", "RX", "TX", "DROPS"];
    // Underlay links do not count as ports, so "PORTS UP" alone would hide a failed link.
    let underlay = status.underlay_links.filter(|links| links.up < links.total);
    headings.extend(underlay.map(|_| "UNDERLAY UP"));
    if status.peers.is_some() {
        headings.extend(["PEERS UP", "BRIDGE MTU"]);
    }
    headings.extend(status.pulse_gap_max.map(|_| "HEARTBEAT GAP MAX"));
    let mut table = Table::new(&headings);
    let macs = status.mac_table.unwrap_or_default();
    let rates = status.rates.unwrap_or_default();
    let mut cells = vec![
        up_of(status.ports.unwrap_or_default()),
        status.bridge_count.to_string(),
        status.vlan_link_count.to_string(),
        format!("{} of {}", grouped(macs.entries), grouped(macs.capacity)),
        rate(rates.received),
        rate(rates.sent),
        rate(rates.dropped),
    ];
    cells.extend(underlay.map(up_of));
    if let Some(peers) = status.peers {
        cells.push(format!("{} of {}", peers.up, peers.total));
        cells.push(match peers.effective_mtu_min {
            0 => String::new(),
            mtu => mtu.to_string(),
        });
    }
    cells.extend(status.pulse_gap_max.map(|gap| span(Some(&gap))));
    table.row(cells);
    table
}

/// Builds the table of this host's takeovers, newest first; only the last three unless `wide`.
fn takeovers(convergence: &Convergence, wide: bool) -> Table {
    let headings = [&["TOOK OVER", "FROM", "CAUSE", "GAP AT MOST"][..], &OUTCOME, &["WHEN"]];
    let mut table = Table::new(&headings.concat());
    let shown = if wide { convergence.takeovers.len() } else { 3 };
    for takeover in convergence.takeovers.iter().take(shown) {
        let vlans = takeover.vlans.clone().unwrap_or_default();
        let [duplicates, reached] = outcome(takeover);
        table.row([
            format!("{}/{}", vlans.gateway_bridge, vid_ranges(&vlans.vids)),
            takeover.from.clone(),
            enum_word(takeover.cause().as_str_name(), "CAUSE_"),
            outage(gap(takeover)),
            duplicates,
            reached,
            takeover.time.as_ref().map_or_else(String::new, utc_time),
        ]);
    }
    table
}

fn workers(workers: &[Worker], wide: bool) -> Table {
    let headings =
        ["WORKER", "CPU", "BUSY", "REVISION", "SEEN AGO", "INTERFACES", "ISA", "POLL GAP MAX"];
    let shown = if wide { headings.len() } else { 6 };
    let mut table = Table::new(headings.get(..shown).unwrap_or(&headings));
    for worker in workers {
        let seen = if worker.stalled { "STALLED:" } else { "" };
        let cells = [
            worker.index.to_string(),
            worker.cpu.to_string(),
            format!("{:.0}%", worker.busy_ratio * 100.0),
            worker.revision.to_string(),
            format!("{seen}{}", span(worker.last_seen.as_ref())),
            worker.interfaces.join(","),
            worker.isa.clone(),
            span(worker.poll_gap_max.as_ref()),
        ];
        table.row(cells.into_iter().take(shown));
    }
    table
}
