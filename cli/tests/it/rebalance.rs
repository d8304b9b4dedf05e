//! `sluice rebalance`.

use proto::v1::gateway_rebalance_server::GatewayRebalance;
use proto::v1::{RebalanceRequest, RebalanceResponse, VidRange, VlanMove, VlanShare};
use tonic::{Request, Response};

use crate::server::{Answer, Api, Daemon, Mode};

/// Two VLANs move to gw-b. In the gateway bridge `stuck`, one of them does not arrive.
#[tonic::async_trait]
impl GatewayRebalance for Api {
    async fn rebalance(&self, request: Request<RebalanceRequest>) -> Answer<RebalanceResponse> {
        self.record(&request).await?;
        let RebalanceRequest { gateway_bridge, validate_only, .. } = request.into_inner();
        let share = |host: &str, before| VlanShare {
            gateway_bridge: "gw".to_owned(),
            host: host.to_owned(),
            before,
            after: 2,
        };
        Ok(Response::new(RebalanceResponse {
            moves: vec![VlanMove {
                gateway_bridge: "gw".to_owned(),
                vids: vec![VidRange { first: 12, last: 13 }],
                from: "gw-a".to_owned(),
                to: "gw-b".to_owned(),
            }],
            shares: vec![share("gw-a", 4), share("gw-b", 0)],
            warnings: vec!["moving VLANs off gw-a loses frames".to_owned()],
            notes: Vec::new(),
            etag: "5eed".to_owned(),
            unmoved_vlans: if validate_only { 2 } else { u32::from(gateway_bridge == "stuck") },
        }))
    }
}

#[test]
fn rebalance_shows_the_plan_and_moves_only_with_consent() {
    let daemon = Daemon::start(Mode::Healthy);

    let dry = daemon.run(&["rebalance", "--dry-run"]);
    let unasked = daemon.run(&["rebalance"]);
    assert!(daemon.requests().iter().all(|request| request.contains("validate_only: true")));
    let done = daemon.run(&["rebalance", "gatewayBridges/gw", "--yes"]);

    for ran in [&dry, &unasked, &done] {
        assert!(ran.stdout.contains("2 VLANs of gw from gw-a to gw-b: 12-13\n"), "{}", ran.stdout);
        assert!(ran.stderr.contains("warning: moving VLANs off gw-a"), "{}", ran.stderr);
    }
    assert_eq!([dry.code, unasked.code, done.code], [0, 2, 0]);
    let last = daemon.requests().pop().unwrap();
    assert!(last.contains(r#""gw", validate_only: false, etag: "5eed""#), "{last}");
}

#[test]
fn unfinished_rebalance_exits_with_7_and_prints_one_json_document() {
    let stuck = Daemon::start(Mode::Healthy).run(&["rebalance", "stuck", "--yes", "-o", "json"]);

    let answer: serde_json::Value = serde_json::from_str(&stuck.stdout).unwrap();
    assert_eq!((stuck.code, answer["unmovedVlans"].as_u64()), (7, Some(1)));
}
