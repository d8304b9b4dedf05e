//! `sluice events --follow`. It goes on when a daemon restarts, and says where there is a hole.

use std::io::Write;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use proto::v1::{Event, ListEventsRequest, ListEventsResponse, MissedEvents, WatchEventsRequest};
use serde::Serialize;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Style, in_order_of_time, list, missed, newest};
use crate::args::Hosts;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report, Tone, tell};

/// How often other hosts are asked, whose streams are not relayed, and a lost daemon is tried again.
const PERIOD: Duration = Duration::from_millis(500);
/// The widths of the columns, which cannot wait for the longest cell.
const WIDTHS: [usize; 7] = [23, 8, 8, 19, 20, 30, 0];

/// A hole in the events, as JSON and YAML show it.
#[derive(Debug, Serialize)]
struct Hole<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    host: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    missed: Option<&'a MissedEvents>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    restarted: bool,
}

/// A host that is followed.
struct Source {
    /// Empty for the one that the command is connected to.
    host: String,
    client: Client,
    /// Empty until the first answer.
    cursor: String,
    is_lost: bool,
}

impl Source {
    /// What has happened since the last call; at first, the newest events.
    async fn poll(&mut self, request: &ListEventsRequest) -> Result<ListEventsResponse, Failure> {
        let page = if self.cursor.is_empty() {
            let newest = newest(&self.client, request).await?;
            // Without `--since`, what is left out before now is no hole, unless the host answers late.
            let is_wanted = request.filter.as_ref().is_some_and(|filter| filter.since.is_some());
            if is_wanted || self.is_lost {
                newest
            } else {
                ListEventsResponse { missed: Vec::new(), omitted: 0, ..newest }
            }
        } else {
            let (filter, after) = (request.filter.clone(), self.cursor.clone());
            list(&self.client, ListEventsRequest { filter, after, ..Default::default() }).await?
        };
        self.cursor.clone_from(&page.cursor);
        self.is_lost = false;
        Ok(page)
    }

    /// Says once that the host does not answer.
    fn lose(&mut self, failure: &Failure) {
        if !std::mem::replace(&mut self.is_lost, true) {
            tell(&format!("{}{}; trying again", prefix(&self.host), failure.brief()));
        }
    }
}

fn prefix(host: &str) -> String {
    if host.is_empty() { String::new() } else { format!("{host}: ") }
}

/// Shows events until the reader of stdout leaves, or the user interrupts.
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
        let client = if host.is_empty() { client.clone() } else { client.on(&host)? };
        sources.push(Source { host, client, cursor: String::new(), is_lost: false });
    }
    let style =
        Style { wide: out.format == Format::Wide, with_host: hosts.all_hosts, colour: out.colour };
    let mut printer = Printer { out, style, has_heading: false };
    // A host that does not answer stays in here over several rounds, and holds up no other.
    let mut asked = FuturesUnordered::new();
    while !printer.out.is_closed() {
        let end_of_round = Instant::now() + PERIOD;
        asked.extend(sources.drain(..).map(|mut source| async move {
            let answer = source.poll(request).await;
            (source, answer)
        }));
        let mut pages = Vec::new();
        while let Ok(Some((mut source, answer))) = timeout_at(end_of_round, asked.next()).await {
            match answer {
                Ok(page) => pages.push((source.host.clone(), page)),
                Err(failure) if is_final(&failure) => return Err(failure),
                Err(failure) if source.cursor.is_empty() && !hosts.all_hosts => {
                    return Err(failure);
                }
                Err(failure) => source.lose(&failure),
            }
            sources.push(source);
        }
        printer.print(&pages)?;
        if let [source] = sources.as_mut_slice()
            && source.host.is_empty()
            && !source.is_lost
        {
            stream(source, request, &mut printer).await?;
        }
        if !pages.iter().any(|(_, page)| page.more) {
            sleep_until(end_of_round).await;
        }
    }
    Ok(Exit::Ok)
}

/// Asking again would not help.
fn is_final(failure: &Failure) -> bool {
    failure.exit() == Exit::Denied
}

/// Prints the stream of the daemon until it ends, for whatever reason: the next poll goes on from the cursor, and
/// tells if the daemon is gone.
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
                tell(&format!("-- {}{older} not shown: use --limit or --kind", prefix(host)));
            }
            if page.restarted {
                let hole = Hole { host, missed: None, restarted: true };
                self.hole(
                    &hole,
                    "sluiced has restarted: its last events before that may be missing",
                )?;
            }
            for lost in &page.missed {
                let hole = Hole { host, missed: Some(lost), restarted: false };
                self.hole(&hole, &format!("missed {}", missed(lost)))?;
            }
        }
        let mut events: Vec<&Event> = pages.iter().flat_map(|(_, page)| &page.events).collect();
        in_order_of_time(&mut events);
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

    fn hole(&mut self, hole: &Hole<'_>, text: &str) -> Result<(), Failure> {
        let text = format!("-- {}{text}", prefix(hole.host));
        if self.out.format == Format::Name {
            tell(&text);
        }
        let text = self.style.colour.paint(Tone::Warning, &text) + "\n";
        self.out.record(&Report { value: hole, names: Vec::new(), text })
    }
}
