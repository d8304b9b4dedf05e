//! `sluice wait --for ready`.

use proto::v1::gateway_readiness_server::GatewayReadiness;
use proto::v1::*;
use tonic::{Request, Response, Status};

use crate::server::{Answer, Api, Daemon, Mode};

/// Only VLAN 10 is ready.
pub(crate) fn link(name: &str) -> LinkReadiness {
    let (name, forwarder) = (name.to_owned(), "gw-a".to_owned());
    let link = LinkReadiness { name, forwarder, ..LinkReadiness::default() };
    if link.name == "vlanLinks/gw/10" {
        let verdict = "redundant".to_owned();
        return LinkReadiness { ready: true, verdict, vni: Some(5001), ..link };
    }
    let message = "OVN has not bound bridges/db on gw-a".to_owned();
    LinkReadiness { reason: "NOT_BOUND".to_owned(), message, ..link }
}

#[tonic::async_trait]
impl GatewayReadiness for Api {
    async fn wait_ready(&self, request: Request<WaitReadyRequest>) -> Answer<WaitReadyResponse> {
        self.record(&request).await?;
        let links: Vec<_> = request.get_ref().names.iter().map(|name| link(name)).collect();
        let total_count = links.len().try_into().unwrap();
        let ready_count = links.iter().map(|link| u32::from(link.ready)).sum();
        let ready = ready_count == total_count;
        Ok(Response::new(WaitReadyResponse {
            ready,
            links,
            total_count,
            ready_count,
            revision: 57,
        }))
    }

    async fn get_host_readiness(
        &self,
        _: Request<GetHostReadinessRequest>,
    ) -> Answer<GetHostReadinessResponse> {
        Err(Status::unimplemented("only members call it"))
    }
}

#[test]
fn wait_for_ready_prints_the_forwarder_or_the_reason() {
    let daemon = Daemon::start(Mode::Healthy);
    let wait = |objects: &[&str]| daemon.run(&[&["wait", "--for", "ready"][..], objects].concat());

    let ready = wait(&["vlanLinks/gw/10"]);
    let unbound = wait(&["vlanLinks/gw/10", "vlanLinks/gw/20"]);
    let bridge = wait(&["bridges/web"]);

    assert_eq!(ready.stdout, "vlanLinks/gw/10 ready   forwarder gw-a   VNI 5001\n");
    assert!(unbound.stderr.contains("vlanLinks/gw/20: NOT_BOUND: OVN"), "{}", unbound.stderr);
    assert!(bridge.stderr.contains("bridges/web is no VLAN link"), "{}", bridge.stderr);
    assert_eq!([ready.code, unbound.code, bridge.code], [0, 7, 2]);
}
