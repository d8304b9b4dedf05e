//! `sluice events --follow`. Continues across daemon restarts, and reports gaps in the events.

use std::io::Write;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use proto::v1::{Event, ListEventsRequest, ListEventsResponse, MissedEvents, WatchEventsRequest};
use serde::Serialize;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Style, list, missed, newest, sort_by_time};
use crate::args::Hosts;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report, Tone, print_note};

/// Interval between polls for events. Used for other hosts, whose event streams are not relayed, and while the daemon
/// is unreachable.
const PERIOD: Duration = Duration::from_millis(500);
/// Fixed column widths, since streamed rows cannot be measured in advance.
const WIDTHS: [usize; 7] = [23, 8, 8, 19, 20, 30, 0];

/// A gap in the events, as printed in JSON and YAML.
#[derive(Debug, Serialize)]
struct Gap<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    host: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    missed: Option<&'a MissedEvents>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    restarted: bool,
}

/// A host whose events are being followed.
struct Source {
    /// Host name; empty for the host that the command is connected to.
    host: String,
    client: Client,
    /// Position in the event log; empty until the first response.
    cursor: String,
    is_unreachable: bool,
}

impl Source {
    /// Fetches the events since the last call, or the newest events on the first call.
    async fn poll(&mut self, request: &ListEventsRequest) -> Result<ListEventsResponse, Failure> {
        let page = if self.cursor.is_empty() {
            let newest = newest(&self.client, request).await?;
            // Without `--since`, omitted older events are not a gap, unless the host was unreachable at first.
            let is_wanted = request.filter.as_ref().is_some_and(|filter| filter.since.is_some());
            if is_wanted || self.is_unreachable {
                newest
            } else {
                ListEventsResponse { missed: Vec::new(), omitted: 0, ..newest }
            }
        } else {
            let (filter, after) = (request.filter.clone(), self.cursor.clone());
            list(&self.client, ListEventsRequest { filter, after, ..Default::default() }).await?
        };
        self.cursor.clone_from(&page.cursor);
        self.is_unreachable = false;
        Ok(page)
    }

    /// Marks the host unreachable, and warns once.
    fn mark_unreachable(&mut self, failure: &Failure) {
        if !std::mem::replace(&mut self.is_unreachable, true) {
            print_note(&format!("{}{}; trying again", prefix(&self.host), failure.brief()));
        }
    }
}

fn prefix(host: &str) -> String {
    if host.is_empty() { String::new() } else { format!("{host}: ") }
}

/// Prints events until stdout is closed or the user interrupts.
pub(super) async fn run<W: Write>(
    client: &Client,
    hosts: &Hosts,
    request: &ListEventsRequest,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let names = if hosts.all_hosts {
        client.hosts().await?
    } else {
        vec![hosts.host.clone().unwrap_or_default()]
    };
    let mut sources = Vec::new();
    for host in names {
        let client = if host.is_empty() { client.clone() } else { client.for_host(&host)? };
        sources.push(Source { host, client, cursor: String::new(), is_unreachable: false });
    }
    let style =
        Style { wide: out.format == Format::Wide, with_host: hosts.all_hosts, colour: out.colour };
    let mut printer = Printer { out, style, has_heading: false };
    // A slow host's request stays pending across rounds, so it does not delay the others.
    let mut pending = FuturesUnordered::new();
    while !printer.out.is_closed() {
        let end_of_round = Instant::now() + PERIOD;
        pending.extend(sources.drain(..).map(|mut source| async move {
            let answer = source.poll(request).await;
            (source, answer)
        }));
        let mut pages = Vec::new();
        while let Ok(Some((mut source, answer))) = timeout_at(end_of_round, pending.next()).await {
            match answer {
                Ok(page) => pages.push((source.host.clone(), page)),
                Err(failure) if is_final(&failure) => return Err(failure),
                Err(failure) if source.cursor.is_empty() && !hosts.all_hosts => {
                    return Err(failure);
                }
                Err(failure) => source.mark_unreachable(&failure),
            }
            sources.push(source);
        }
        printer.print(&pages)?;
        if let [source] = sources.as_mut_slice()
            && source.host.is_empty()
            && !source.is_unreachable
        {
            stream(source, request, &mut printer).await?;
        }
        if !pages.iter().any(|(_, page)| page.more) {
            sleep_until(end_of_round).await;
        }
    }
    Ok(Exit::Ok)
}

/// Whether retrying after `failure` is pointless.
fn is_final(failure: &Failure) -> bool {
    failure.exit() == Exit::Denied
}

/// Prints the daemon's event stream until it ends for any reason. The next poll resumes from the cursor, and reports if
/// the daemon is gone.
async fn stream<W: Write>(
    source: &mut Source,
    request: &ListEventsRequest,
    printer: &mut Printer<'_, W>,
) -> Result<(), Failure> {
    let request =
        WatchEventsRequest { filter: request.filter.clone(), after: source.cursor.clone() };
    let mut service = source.client.events();
    let Ok(mut responses) =
        source.client.call("follow the events", service.watch_events(request)).await
    else {
        return Ok(());
    };
    while !printer.out.is_closed()
        && let Ok(Some(response)) = responses.message().await
    {
        source.cursor = response.cursor;
        let (events, missed, restarted) = (response.events, response.missed, response.restarted);
        let page = ListEventsResponse { events, missed, restarted, ..Default::default() };
        printer.print(&[(String::new(), page)])?;
    }
    Ok(())
}

struct Printer<'a, W> {
    out: &'a mut Output<W>,
    style: Style,
    has_heading: bool,
}

impl<W: Write> Printer<'_, W> {
    fn print(&mut self, pages: &[(String, ListEventsResponse)]) -> Result<(), Failure> {
        if self.out.format.is_text() && !std::mem::replace(&mut self.has_heading, true) {
            self.out.raw(&format!("{}\n", self.line(&self.style.headings())))?;
        }
        for (host, page) in pages {
            if page.omitted > 0 {
                let older = super::counted(page.omitted, "older event");
                print_note(&format!("-- {}{older} not shown: use --limit or --kind", prefix(host)));
            }
            if page.restarted {
                let gap = Gap { host, missed: None, restarted: true };
                self.print_gap(
                    &gap,
                    "sluiced has restarted: its last events before that may be missing",
                )?;
            }
            for lost in &page.missed {
                let gap = Gap { host, missed: Some(lost), restarted: false };
                self.print_gap(&gap, &format!("missed {}", missed(lost)))?;
            }
        }
        let mut events: Vec<&Event> = pages.iter().flat_map(|(_, page)| &page.events).collect();
        sort_by_time(&mut events);
        for event in events {
            let text = self.style.paint(event, &self.line(&self.style.cells(event))) + "\n";
            self.out.record(&Report { value: event, names: vec![event.object.clone()], text })?;
        }
        Ok(())
    }

    fn line(&self, cells: &[impl AsRef<str>]) -> String {
        let padded = cells.iter().zip(self.style.columns(WIDTHS)).map(|(cell, width)| {
            let cell = if cell.as_ref().is_empty() { "-" } else { cell.as_ref() };
            format!("{cell:width$}")
        });
        padded.collect::<Vec<_>>().join("   ")
    }

    fn print_gap(&mut self, gap: &Gap<'_>, text: &str) -> Result<(), Failure> {
        let text = format!("-- {}{text}", prefix(gap.host));
        if self.out.format == Format::Name {
            print_note(&text);
        }
        let text = self.style.colour.paint(Tone::Warning, &text) + "\n";
        self.out.record(&Report { value: gap, names: Vec::new(), text })
    }
}
