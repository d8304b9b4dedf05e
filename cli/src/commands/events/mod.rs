//! `sluice events`: lists the events of one host or of all hosts.

mod follow;
pub(super) mod mac_history;

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::catalog::event::EventKind;
use bridge_model::types::MacAddr;
use proto::v1::condition::Severity;
use proto::v1::{Event, EventFilter, ListEventsRequest, ListEventsResponse, MissedEvents};
use time::OffsetDateTime;

use super::hosts::{self, Body, View};
use crate::args::{self, Events};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Format, Output, Table, Tone, enum_word, grouped, utc_time};

/// Default number of events shown.
const SHOWN: u16 = 100;
/// Default number of past events shown with `--follow`.
const SHOWN_BEFORE_FOLLOWING: u16 = 10;
/// Default number of events with `--since`: the most that one response holds.
const SHOWN_SINCE: u16 = 10_000;
/// Maximum number of MAC events shown, unless the options ask for them.
const MACS_SHOWN: u32 = 20;

/// Lists the newest events, or follows them.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Events,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let request = request(&given);
    if given.follow {
        return follow::run(client, &given.hosts, &request, out).await;
    }
    let style = Style {
        wide: out.format == Format::Wide,
        with_host: given.hosts.all_hosts,
        colour: out.colour,
    };
    let read = async |host: &Client| -> Result<_, Failure> {
        let value = newest(host, &request).await?;
        let names = value.events.iter().map(|event| event.object.clone()).collect();
        let body = Body::Text(text(&[("", &value)], style));
        Ok(View { value, names, body, exit: Exit::Ok })
    };
    if !given.hosts.all_hosts {
        return hosts::show(client, &given.hosts, out, read).await;
    }
    let answers = hosts::query_all(client, read).await?;
    let lists = answers
        .iter()
        .filter_map(|one| Some((one.host.as_str(), &one.result.as_ref().ok()?.value)));
    hosts::report_all(&answers, text(&lists.collect::<Vec<_>>(), style), out)
}

fn request(given: &Events) -> ListEventsRequest {
    let timestamp = |time: OffsetDateTime| pbjson_types::Timestamp {
        seconds: time.unix_timestamp(),
        nanos: time.nanosecond().cast_signed(),
    };
    let severity = match given.severity {
        None | Some(args::Severity::Info) => Severity::Unspecified,
        Some(args::Severity::Warning) => Severity::Warning,
        Some(args::Severity::Error) => Severity::Error,
    };
    let (object, mac) = subject(given.object.as_deref(), given.mac);
    let filter = EventFilter {
        kinds: given.kind.iter().map(|kind| kind.name().to_owned()).collect(),
        actions: given.action.clone(),
        min_severity: severity.into(),
        object: object.unwrap_or_default().to_owned(),
        mac: mac.map_or_default(|mac| mac.to_string()),
        vid: given.vid.map(|vid| vid.get().into()),
        since: given.since.map(timestamp),
        until: given.until.map(timestamp),
    };
    let wants_macs = given.limit.is_some()
        || mac.is_some()
        || !given.kind.is_empty()
        || !given.action.is_empty();
    let limit = given.limit.unwrap_or(match (given.since, given.follow) {
        (Some(_), _) => SHOWN_SINCE,
        (None, true) => SHOWN_BEFORE_FOLLOWING,
        (None, false) => SHOWN,
    });
    ListEventsRequest {
        filter: Some(filter),
        limit: limit.into(),
        after: String::new(),
        mac_limit: (!wants_macs).then_some(MACS_SHOWN),
    }
}

/// Treats an object argument that parses as a MAC as `--mac`, unless `--mac` is given too.
fn subject(object: Option<&str>, mac: Option<MacAddr>) -> (Option<&str>, Option<MacAddr>) {
    match (object.and_then(|text| text.parse::<MacAddr>().ok()), mac) {
        (Some(named), None) => (None, Some(named)),
        _ => (object, mac),
    }
}

async fn list(client: &Client, request: ListEventsRequest) -> Result<ListEventsResponse, Failure> {
    let mut service = client.events();
    client.call("read the events", service.list_events(request)).await
}

/// Fetches the newest events. A limit of 0 means no events, not the API's default.
async fn newest(
    client: &Client,
    request: &ListEventsRequest,
) -> Result<ListEventsResponse, Failure> {
    let mut newest =
        list(client, ListEventsRequest { limit: request.limit.max(1), ..request.clone() }).await?;
    if request.limit == 0 {
        newest.omitted += std::mem::take(&mut newest.events).len() as u64;
    }
    Ok(newest)
}

/// Layout options for events in text output.
#[derive(Clone, Copy, Debug)]
struct Style {
    wide: bool,
    with_host: bool,
    colour: Colour,
}

impl Style {
    /// Selects the visible columns from one value per column.
    fn columns<T>(self, [time, host, severity, what, object, related, message]: [T; 7]) -> Vec<T> {
        let (host, related) = (self.with_host.then_some(host), self.wide.then_some(related));
        let all =
            [Some(time), host, Some(severity), Some(what), Some(object), related, Some(message)];
        all.into_iter().flatten().collect()
    }

    fn headings(self) -> Vec<&'static str> {
        self.columns(["TIME (UTC)", "HOST", "SEVERITY", "EVENT", "OBJECT", "RELATED", "MESSAGE"])
    }

    fn cells(self, event: &Event) -> Vec<String> {
        self.columns([
            time(event),
            event.host.clone(),
            enum_word(event.severity().as_str_name(), "SEVERITY_"),
            title(event),
            event.object.clone(),
            event.related.join(","),
            event.message.clone(),
        ])
    }

    /// Colours `line` by the event's severity.
    fn paint(self, event: &Event, line: &str) -> String {
        match event.severity() {
            Severity::Error => self.colour.paint(Tone::Bad, line),
            Severity::Warning => self.colour.paint(Tone::Warning, line),
            Severity::Info | Severity::Unspecified => Colour::Off.paint(Tone::Good, line),
        }
    }
}

/// Returns the event's kind and action. For a flush, the action is omitted because it repeats the kind.
fn title(event: &Event) -> String {
    if event.kind == EventKind::Flush.name() {
        event.kind.clone()
    } else {
        format!("{} {}", event.kind, event.action)
    }
}

/// Formats the event's time with milliseconds, since a fail-over takes only a few dozen.
fn time(event: &Event) -> String {
    event.time.map_or_else(String::new, |time| {
        format!("{}.{:03}", utc_time(&time), time.nanos / 1_000_000)
    })
}

fn sort_by_time(events: &mut [&Event]) {
    events.sort_by_key(|event| event.time.map(|time| (time.seconds, time.nanos)));
}

/// Formats a count with its noun: `1 event`, `1 200 mac events`.
fn counted(count: u64, what: &str) -> String {
    format!("{} {what}{}", grouped(count), if count == 1 { "" } else { "s" })
}

fn missed(missed: &MissedEvents) -> String {
    counted(missed.count, &format!("{} event", missed.kind))
}

/// Merges the hosts' events into one timeline, followed by notes on omitted and missed events.
fn text(lists: &[(&str, &ListEventsResponse)], style: Style) -> String {
    let mut events: Vec<&Event> = lists.iter().flat_map(|(_, list)| &list.events).collect();
    sort_by_time(&mut events);
    let mut table = Table::new(&style.headings());
    for event in &events {
        table.row(style.cells(event));
    }
    let mut text = if events.is_empty() {
        "no events\n".to_owned()
    } else {
        table.decorated(|row, line| style.paint(events[row], line), |_| String::new())
    };
    for (host, list) in lists {
        let host = if host.is_empty() { String::new() } else { format!("{host}: ") };
        if list.omitted > 0 {
            let older = counted(list.omitted, "older event");
            _ = writeln!(text, "-- {host}{older} not shown: use --limit, --kind or --until");
        }
        for lost in &list.missed {
            _ = writeln!(text, "-- {host}{} no longer kept", missed(lost));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mac_given_as_object_argument_filters_by_mac() {
        let mac = Some(MacAddr::from_u64(0x5254_0000_0077));
        assert_eq!(subject(Some("52:54:00:00:00:77"), None), (None, mac));
        assert_eq!(subject(Some("trunk0"), None), (Some("trunk0"), None));
        assert_eq!(subject(Some("trunk0"), mac), (Some("trunk0"), mac));
    }

    #[test]
    fn flush_event_title_omits_action() {
        let flushed = |kind: &str| Event {
            kind: kind.to_owned(),
            action: "flushed".to_owned(),
            ..Event::default()
        };
        assert_eq!(title(&flushed("flush")), "flush");
        assert_eq!(title(&flushed("mac")), "mac flushed");
    }
}
