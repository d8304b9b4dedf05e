//! `sluice suppression`, and seeding with `sluice fdb add`.

use proto::v1::gateway_suppression_server::GatewaySuppression;
use proto::v1::suppression_entry::State;
use proto::v1::*;
use tonic::{Request, Response};

use crate::golden_files::check;
use crate::server::{Answer, Api, Daemon, Mode};

fn entry(address: &str, last: u8, state: State) -> SuppressionEntry {
    SuppressionEntry {
        bridge: "web".to_owned(),
        address: address.to_owned(),
        mac: format!("52:54:00:00:00:{last:02x}"),
        state: state.into(),
        idle: Some(pbjson_types::Duration { seconds: last.into(), nanos: 0 }),
        ..Default::default()
    }
}

#[tonic::async_trait]
impl GatewaySuppression for Api {
    async fn list_suppression_entries(
        &self,
        request: Request<ListSuppressionEntriesRequest>,
    ) -> Answer<ListSuppressionEntriesResponse> {
        self.record(&request).await?;
        let other_mac = "52:54:00:00:00:09".to_owned();
        let (entries, next) = if request.get_ref().page_token.is_empty() {
            let seeded = entry("10.0.0.1", 1, State::Answered);
            let seeded = SuppressionEntry { seeded: true, idle: None, ..seeded };
            let twice = SuppressionEntry { other_mac, ..entry("10.0.0.2", 2, State::Duplicate) };
            (vec![seeded, twice], "web/10.0.0.2")
        } else {
            let silent = entry("fe80::1", 45, State::Unconfirmed);
            (vec![SuppressionEntry { router: Some(true), ..silent }], "")
        };
        let next_page_token = next.to_owned();
        Ok(Response::new(ListSuppressionEntriesResponse {
            entries,
            next_page_token,
            total_size: 3,
        }))
    }

    async fn flush_suppression_entries(
        &self,
        request: Request<FlushSuppressionEntriesRequest>,
    ) -> Answer<FlushSuppressionEntriesResponse> {
        self.record(&request).await?;
        Ok(Response::new(FlushSuppressionEntriesResponse { flushed: 2 }))
    }
}

#[test]
fn suppression_show_prints_all_pages_and_flush_prints_count() {
    check(Mode::Healthy, "suppression-show", &["suppression", "show"], 0);
    check(Mode::Healthy, "suppression-flush", &["suppression", "flush", "--all"], 0);
}

#[test]
fn suppression_options_are_sent_to_the_daemon() {
    for (line, expected) in [
        (
            "suppression show --bridge web --address FE80::1 --mac 5254.0000.0001",
            r#"bridge: "web", address: "fe80::1", mac: "52:54:00:00:00:01""#,
        ),
        (
            "suppression flush --bridge web --ip 10.0.0.1",
            r#"bridge: "web", address: "10.0.0.1", all: false"#,
        ),
        (
            "fdb add 52:54:00:00:00:01 --bridge web --port p1 --address 10.0.0.1,fe80::1 --router no",
            r#"addresses: ["10.0.0.1", "fe80::1"], router: Some(false)"#,
        ),
    ] {
        let daemon = Daemon::start(Mode::Healthy);
        assert_eq!(daemon.run(&line.split(' ').collect::<Vec<_>>()).code, 0, "{line}");
        assert!(daemon.requests()[0].contains(expected), "{:?}", daemon.requests());
    }
}

#[test]
fn suppression_flush_requires_a_valid_scope() {
    let daemon = Daemon::start(Mode::Healthy);
    assert_eq!(daemon.run(&["suppression", "flush"]).code, 2);
    assert_eq!(daemon.run(&["suppression", "flush", "--all", "--bridge", "web"]).code, 2);
    assert!(daemon.requests().is_empty());
}
