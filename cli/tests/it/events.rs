//! `sluice events` and `sluice fdb history`.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use pbjson_types::Timestamp;
use proto::v1::condition::Severity;
use proto::v1::gateway_events_server::GatewayEvents;
use proto::v1::*;
use tonic::{Request, Response, Status as RpcStatus};

use crate::golden_files::{check, compare};
use crate::server::{Answer, Api, Daemon, Mode};
use crate::sluice::command;

const MAC: &str = "52:54:00:00:00:01";
const TIME: Timestamp = Timestamp { seconds: 1_795_000_100, nanos: 20_000_000 };

fn link_down() -> Event {
    Event {
        time: Some(TIME),
        host: "gw-a".to_owned(),
        kind: "link".to_owned(),
        action: "down".to_owned(),
        severity: Severity::Warning.into(),
        object: "interfaces/eth1".to_owned(),
        related: vec!["trunks/trunk0".to_owned()],
        message: "the link of eth1 is down\n\u{1b}[2J".to_owned(),
        ..Event::default()
    }
}

fn moved() -> Event {
    let why = "a frame from it arrived there";
    Event {
        kind: "mac".to_owned(),
        action: "moved".to_owned(),
        severity: Severity::Info.into(),
        object: "bridges/web".to_owned(),
        message: format!("{MAC} moved from trunk0 VLAN 100 to p1: {why}"),
        mac: Some(MacChange {
            mac: MAC.to_owned(),
            bridge: "web".to_owned(),
            from: Some(MacPlace { port: "trunk0".to_owned(), vid: Some(100) }),
            to: Some(MacPlace { port: "p1".to_owned(), vid: None }),
            cause: "frame".to_owned(),
            why: why.to_owned(),
        }),
        ..link_down()
    }
}

fn missed() -> Vec<MissedEvents> {
    vec![MissedEvents { kind: "mac".to_owned(), count: 1200 }]
}

#[tonic::async_trait]
impl GatewayEvents for Api {
    type WatchEventsStream =
        futures_util::stream::BoxStream<'static, Result<WatchEventsResponse, RpcStatus>>;

    async fn list_events(&self, request: Request<ListEventsRequest>) -> Answer<ListEventsResponse> {
        self.record(&request).await?;
        let (events, cursor) = (vec![link_down(), moved()], "listed".to_owned());
        Ok(Response::new(ListEventsResponse {
            events,
            missed: missed(),
            cursor,
            omitted: 7,
            ..Default::default()
        }))
    }

    /// Streams a response that reports missed events and a restart, then an endless sequence of events.
    async fn watch_events(
        &self,
        request: Request<WatchEventsRequest>,
    ) -> Answer<Self::WatchEventsStream> {
        self.record(&request).await?;
        let next = WatchEventsResponse { events: vec![moved()], ..Default::default() };
        let first = WatchEventsResponse { missed: missed(), restarted: true, ..next.clone() };
        let responses = [first].into_iter().chain(std::iter::repeat(next)).map(Ok);
        Ok(Response::new(Box::pin(tokio_stream::iter(responses))))
    }

    async fn list_mac_history(
        &self,
        request: Request<ListMacHistoryRequest>,
    ) -> Answer<ListMacHistoryResponse> {
        self.record(&request).await?;
        let (bridge, mac, port) = ("web".to_owned(), MAC.to_owned(), "p1".to_owned());
        Ok(Response::new(ListMacHistoryResponse {
            events: vec![moved()],
            entries: vec![Mac { bridge, mac, port, ..Mac::default() }],
            complete_since: Some(Timestamp { seconds: 1_795_000_000, nanos: 0 }),
            omitted: 1,
            missed: 1200,
        }))
    }
}

#[test]
fn events_and_mac_history_report_omitted_and_missed_events() {
    check(Mode::Healthy, "events", &["events"], 0);
    check(Mode::Healthy, "fdb-history", &["fdb", "history", MAC], 0);
}

#[test]
fn follow_resumes_at_cursor_shows_gaps_and_stops_on_closed_pipe() {
    for (format, count) in [("table", 6), ("json", 5)] {
        let daemon = Daemon::start(Mode::Healthy);
        let mut command = command();
        command.env("SLUICE_ENDPOINTS", format!("unix:{}", daemon.socket().display()));
        let mut child =
            command.args(["events", "-f", "-o", format]).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().take(count);
        let lines: Vec<String> = lines.map(Result::unwrap).collect();

        assert!(child.wait().unwrap().success());
        compare(&format!("events-follow.{format}"), &(lines.join("\n") + "\n"));
        assert!(daemon.requests()[1].contains(r#"after: "listed""#), "{:?}", daemon.requests());
    }
}

#[test]
fn events_options_are_sent_to_the_daemon() {
    for (line, expected) in [
        ("events", r#"limit: 100, after: "", mac_limit: Some(20)"#),
        ("events -n 5", r#"limit: 5, after: "", mac_limit: None"#),
        (
            "events trunk0 -k Links,mac --action DOWN --severity warn --mac 5254.0000.0001 --vlan 10",
            r#"kinds: ["link", "mac"], actions: ["down"], min_severity: Warning, object: "trunk0", mac: "52:54:00:00:00:01", vid: Some(10)"#,
        ),
        (
            "events --since 1970-01-02 --until 1970-01-03",
            "since: Some(Timestamp { seconds: 86400, nanos: 0 }), until: Some(Timestamp { seconds: 172800",
        ),
        ("fdb history 5254.0000.0001 --bridge web -n 3", r#"bridge: "web", limit: 3"#),
    ] {
        let daemon = Daemon::start(Mode::Healthy);
        assert_eq!(daemon.run(&line.split(' ').collect::<Vec<_>>()).code, 0, "{line}");
        assert!(daemon.requests()[0].contains(expected), "{:?}", daemon.requests());
    }
}
