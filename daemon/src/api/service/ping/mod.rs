//! The service `GatewayPing`.

mod request;
mod results;

use std::net::IpAddr;
use std::sync::Arc;

use bridge_model::compile::NextHop;
use cluster::api::ConfigService;
use fabric::Fabric;
use ipnet::IpNet;
use proto::failure::Failure;
use proto::v1::gateway_ping_server::GatewayPing;
use proto::{field, v1};
use protocols::underlay::{PingRefusal, ping_header_len};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use crate::state::{Shared, ping};

/// Method path, as used by the method table and the audit log.
const PING: &str = "/sluice.v1.GatewayPing/Ping";

/// Pings from this host's VTEP address.
#[derive(Debug)]
pub struct PingService {
    shared: Arc<Shared>,
    config: ConfigService,
}

impl PingService {
    /// Creates the service. `config` checks roles and writes the audit log.
    pub fn new(shared: Arc<Shared>, config: ConfigService) -> Self {
        Self { shared, config }
    }

    async fn round(&self, given: &v1::PingRequest) -> Result<v1::PingResponse, Failure> {
        let ping = request::parse(&self.shared.site(), given)?;
        let routes = self.shared.fabric.hub.with(|fabric| routes_to(fabric, ping.to));
        let (reply, answer) = oneshot::channel();
        self.shared.pings.put(ping::Request { ping, routes: routes.unwrap_or_default(), reply });
        let ended = |_| Failure::new(v1::ErrorReason::Stopping, "the daemon is stopping");
        let round = answer.await.map_err(ended)?.map_err(|why| self.refusal(why, ping.to))?;
        Ok(v1::PingResponse {
            host: self.shared.host.name.to_string(),
            source: round.source.to_string(),
            address: ping.to.to_string(),
            data_size: (ping.size - ping_header_len(ping.to)).into(),
            packet_size: ping.size.into(),
            results: results::of(&ping, &round),
        })
    }

    fn refusal(&self, why: PingRefusal, to: IpAddr) -> Failure {
        let (host, version) = (&self.shared.host.name, if to.is_ipv4() { 4 } else { 6 });
        match why {
            PingRefusal::NoVtep => {
                let why = format!(
                    "hosts/{host} has no IPv{version} `vtep` from which to ping {to}: \
                     give it one, or ping from another host"
                );
                field::bad("target", &why).into()
            }
            PingRefusal::TooFast => {
                let why = format!("{host} sends at most 100 pings a second: ping less often");
                Failure::new(v1::ErrorReason::Overloaded, why)
            }
        }
    }
}

/// Returns the controller's routes that contain `to`, each with its prefix length.
fn routes_to(fabric: &Fabric, to: IpAddr) -> Vec<(u8, Vec<NextHop>)> {
    let prefixes = (0..=128).map_while(|len| IpNet::new(to, len).ok()).map(|net| net.trunc());
    let routes = prefixes.flat_map(|prefix| fabric.routes(prefix..=prefix));
    routes.map(|(prefix, via)| (prefix.prefix_len(), via.clone())).collect()
}

#[tonic::async_trait]
impl GatewayPing for PingService {
    async fn ping(
        &self,
        request: Request<v1::PingRequest>,
    ) -> Result<Response<v1::PingResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = |_| self.round(&request);
        self.config.perform(&extensions, PING, ("", &request), work).await.map(Response::new)
    }
}
