//! `sluice drops`: drop counts with reasons and sample frames, and the frame accounting.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io::Write;

use bridge_model::text::abridge;
use proto::v1::{
    Accounting, AccountingLine, Drop, GetAccountingRequest, ListDropsRequest, ListDropsResponse,
    UnknownVlan,
};
use serde::Serialize;

use super::clear;
use super::hosts::{self, Body, HostResult, NO_ANSWER, View};
use crate::args::Drops;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Format, Output, Table, Tone, grouped, rate, utc_time};

/// Maximum number of unknown VLANs listed per trunk, except with `-o wide`.
const VLANS_SHOWN: usize = 20;

/// Maximum number of ports named in a row that stands for several.
const PORTS_SHOWN: usize = 2;

/// Output of `drops`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    drops: Vec<Drop>,
    #[serde(skip_serializing_if = "Option::is_none")]
    clear_time: Option<pbjson_types::Timestamp>,
    accounting: Accounting,
}

/// Shows drops and the accounting line, or the accounting of each worker.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Drops,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let (wide, colour) = (out.format == Format::Wide, out.colour);
    if given.accounting {
        let read = async |host: &Client| {
            let value = read_accounting(host).await?;
            let body = Body::Text(accounting_text(&value, colour));
            let exit = if is_balanced(&value) { Exit::Ok } else { Exit::Problems };
            Ok(View { value, names: vec!["accounting".to_owned()], body, exit })
        };
        return hosts::show(client, &given.hosts, out, read).await;
    }
    let by_port = wide || given.reason.is_some();
    let request = ListDropsRequest {
        reason: given.reason.unwrap_or_default(),
        port: given.port.unwrap_or_default(),
        with_zero: given.all,
    };
    let read = async |host: &Client| {
        let ListDropsResponse { drops, clear_time } =
            host.call("read the drops", host.state().list_drops(request.clone())).await?;
        let value = Answer { drops, clear_time, accounting: read_accounting(host).await? };
        let mut names: Vec<String> = value.drops.iter().map(|drop| drop.reason.clone()).collect();
        names.dedup();
        let rows =
            if by_port { value.drops.clone() } else { by_cause(value.drops.iter().cloned()) };
        let body = Body::Text(rows_text(&rows, wide, colour) + &footer(&value, colour));
        Ok(View { value, names, body, exit: Exit::Ok })
    };
    if by_port || !given.hosts.all_hosts {
        return hosts::show(client, &given.hosts, out, read).await;
    }
    let answers = hosts::skip_not_found(hosts::query_all(client, read).await?)?;
    hosts::report_all(&answers, site_text(&answers, colour), out)
}

/// Sums the drops that have the same reason and remedy. A row keeps the first sample.
fn by_cause(drops: impl IntoIterator<Item = Drop>) -> Vec<Drop> {
    let (mut rows, mut positions) = (Vec::<(Drop, Vec<String>)>::new(), HashMap::new());
    for drop in drops {
        let at = *positions.entry((drop.reason.clone(), drop.remedy.clone())).or_insert(rows.len());
        let Some((row, ports)) = rows.get_mut(at) else {
            let ports = vec![drop.port.clone()];
            rows.push((drop, ports));
            continue;
        };
        ports.push(drop.port);
        row.frames += drop.frames;
        row.frames_per_second += drop.frames_per_second;
        row.sample = row.sample.take().or(drop.sample);
        for vlan in drop.unknown_vlans {
            match row.unknown_vlans.iter_mut().find(|known| known.vid == vlan.vid) {
                Some(known) => known.frames += vlan.frames,
                None => row.unknown_vlans.push(vlan),
            }
        }
    }
    let named = |ports: Vec<String>| abridge(ports.iter().filter(|it| !it.is_empty()), PORTS_SHOWN);
    rows.into_iter().map(|(row, ports)| Drop { port: named(ports), ..row }).collect()
}

/// Formats one table for all hosts, and then the accounting of each.
fn site_text(answers: &[HostResult<View<Answer>>], colour: Colour) -> String {
    let (mut drops, mut footers) = (Vec::new(), String::new());
    for HostResult { host, result } in answers {
        let Ok(View { value, .. }) = result else {
            _ = writeln!(footers, "{host}: {}", colour.paint(Tone::Bad, NO_ANSWER));
            continue;
        };
        for drop in &value.drops {
            let port =
                if drop.port.is_empty() { String::new() } else { format!("{host}:{}", drop.port) };
            drops.push(Drop { port, ..drop.clone() });
        }
        _ = write!(footers, "{host}: {}", footer(value, colour));
    }
    drops.sort_by_key(|drop| [Tone::Good, Tone::Warning].map(|it| tone(&drop.severity) == it));
    rows_text(&by_cause(drops), false, colour) + &footers
}

async fn read_accounting(client: &Client) -> Result<Accounting, Failure> {
    client.call("read the accounting", client.state().get_accounting(GetAccountingRequest {})).await
}

fn is_balanced(accounting: &Accounting) -> bool {
    let lines = accounting.total.iter().chain(&accounting.workers);
    lines.into_iter().all(|line| line.difference == 0)
}

fn rows_text(drops: &[Drop], wide: bool, colour: Colour) -> String {
    if drops.is_empty() {
        return "no frame was dropped\n\n".to_owned();
    }
    let text = table(drops, wide).decorated(
        |row, line| colour.paint(tone(&drops[row].severity), line),
        |row| detail(&drops[row], wide),
    );
    text + "\n"
}

fn footer(answer: &Answer, colour: Colour) -> String {
    let mut text = String::new();
    if let Some(time) = &answer.clear_time {
        let counted = answer.drops.iter().filter(|drop| drop.frames > 0);
        let mut notes = clear::notes(counted.map(|drop| (&drop.port, drop.clear_time)));
        if notes.is_empty() {
            let is_idle = answer.drops.iter().all(|drop| drop.frames == 0);
            let time = utc_time(time);
            notes.push(if is_idle {
                format!("counters last cleared at {time} UTC")
            } else {
                format!(
                    "the counts above were not reset by the last `clear counters`, at {time} UTC"
                )
            });
        }
        _ = writeln!(text, "{}\nthe accounting counts from the start:", notes.join("\n"));
    }
    text.push_str(&equation(answer.accounting.total.unwrap_or_default(), colour));
    text.push('\n');
    text
}

fn tone(severity: &str) -> Tone {
    match severity {
        "bug" | "attack" => Tone::Bad,
        "config" | "capacity" => Tone::Warning,
        _ => Tone::Good,
    }
}

fn table(drops: &[Drop], wide: bool) -> Table {
    let mut headings = vec!["REASON", "SEVERITY", "PORT", "FRAMES", "RATE"];
    if wide {
        headings.push("STAGE");
    }
    let mut table = Table::new(&headings).right(&[3, 4]);
    for drop in drops {
        let mut cells = vec![
            drop.reason.clone(),
            drop.severity.clone(),
            drop.port.clone(),
            drop.frames.to_string(),
            rate(drop.frames_per_second),
        ];
        if wide {
            cells.push(drop.stage.clone());
        }
        table.row(cells);
    }
    table
}

fn detail(drop: &Drop, wide: bool) -> String {
    let mut text = String::new();
    if wide {
        _ = writeln!(text, "    why     {}", drop.meaning);
    }
    unknown_vlans(&drop.unknown_vlans, if wide { usize::MAX } else { VLANS_SHOWN }, &mut text);
    if let Some(sample) = &drop.sample {
        _ = write!(text, "    sample  {}   ({} bytes", sample.summary, sample.frame_length);
        if !sample.interface.is_empty() {
            _ = write!(text, " from {}", sample.interface);
        }
        text.push_str(")\n");
    }
    _ = writeln!(text, "    do      {}", drop.remedy);
    text
}

fn unknown_vlans(vlans: &[UnknownVlan], most: usize, text: &mut String) {
    let (shown, rest) = vlans.split_at(vlans.len().min(most));
    let width = shown.iter().map(|vlan| vlan.frames.to_string().len()).max().unwrap_or_default();
    for UnknownVlan { vid, frames, stacked } in shown {
        let unit = if *frames == 1 { "frame" } else { "frames" };
        let inner = if *stacked { "   (outer VID; the pair of tags is unknown)" } else { "" };
        _ = writeln!(text, "    vlan    {vid:<4}  {frames:>width$} {unit}{inner}");
    }
    if !rest.is_empty() {
        _ = writeln!(text, "    vlan    and {} more: -o wide lists all", rest.len());
    }
}

/// Formats the accounting equation. Flood copies are neither received nor originated, so they have their own term; they
/// are sent or dropped like any other frame.
fn equation(line: AccountingLine, colour: Colour) -> String {
    let tone = if line.difference == 0 { Tone::Good } else { Tone::Bad };
    let bug = if line.difference == 0 { "" } else { "   this is a bug: please report it" };
    // The daemon's difference allows for the frames in flood backlogs and between workers.
    let sum = |terms: [u64; 3]| terms.into_iter().map(i128::from).sum::<i128>();
    let waiting = sum([line.received, line.originated, line.copied])
        - sum([line.sent, line.consumed, line.dropped])
        - i128::from(line.difference);
    let waiting = u64::try_from(waiting).ok().filter(|frames| *frames > 0);
    let waiting = waiting.map_or_default(|frames| format!(" + waiting {}", grouped(frames)));
    format!(
        "received {} + originated {} (+ {} copies) = sent {} + consumed {} + dropped {}{waiting}   {}{bug}",
        grouped(line.received),
        grouped(line.originated),
        grouped(line.copied),
        grouped(line.sent),
        grouped(line.consumed),
        grouped(line.dropped),
        colour.paint(tone, &format!("difference {}", line.difference)),
    )
}

fn accounting_text(accounting: &Accounting, colour: Colour) -> String {
    let mut table = Table::new(&[
        "WORKER",
        "RECEIVED",
        "ORIGINATED",
        "COPIES",
        "SENT",
        "CONSUMED",
        "DROPPED",
        "DIFFERENCE",
    ])
    .right(&[1, 2, 3, 4, 5, 6, 7]);
    let total = accounting.total.unwrap_or_default();
    let numbered = accounting.workers.iter().enumerate();
    let lines = numbered.map(|(index, line)| (index.to_string(), *line));
    for (name, line) in lines.chain([("all".to_owned(), total)]) {
        let counts =
            [line.received, line.originated, line.copied, line.sent, line.consumed, line.dropped];
        let difference = line.difference.to_string();
        table.row(
            [name].into_iter().chain(counts.map(|count| count.to_string())).chain([difference]),
        );
    }
    let mut text = table.text();
    if !accounting.consumed.is_empty() {
        let mut consumed = Table::new(&["CONSUMED", "PORT", "FRAMES"]).right(&[2]);
        for line in &accounting.consumed {
            consumed.row([line.protocol.clone(), line.port.clone(), line.frames.to_string()]);
        }
        _ = write!(text, "\n{}", consumed.text());
    }
    _ = writeln!(text, "\n{}", equation(total, colour));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equation_names_the_frames_that_wait() {
        let line = AccountingLine { received: 9, sent: 5, dropped: 1, ..AccountingLine::default() };

        assert!(equation(line, Colour::Off).ends_with("dropped 1 + waiting 3   difference 0"));
    }

    #[test]
    fn drops_with_one_reason_and_remedy_are_one_row() {
        let drops =
            [("a", "link"), ("b", "allow"), ("c", "link"), ("d", "link")].map(|(port, remedy)| {
                Drop {
                    port: port.to_owned(),
                    remedy: remedy.to_owned(),
                    frames: 2,
                    unknown_vlans: vec![UnknownVlan { vid: 7, frames: 2, stacked: false }],
                    ..Drop::default()
                }
            });

        let rows = by_cause(drops);

        let rows: Vec<_> =
            rows.iter().map(|it| (&*it.port, it.frames, it.unknown_vlans[0].frames)).collect();
        assert_eq!(rows, [("a, c and 1 more", 6, 6), ("b", 2, 2)]);
    }
}
