//! The gRPC server for members. Checks that the caller's certificate matches the sender named in each message.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, NodeId};
use cluster_raft::transport::{Handler, MESSAGE_BYTES};
use cluster_security::accept::{Kind, Origin, Refusals, check_sender, incoming};
use cluster_security::identity::{Certified, MemberIdentity};
use proto::cluster::peer_server::{Peer, PeerServer};
use proto::cluster::{PeerError, PeerRequest, PeerResponse, peer_error, peer_response};
use proto::failure::Failure;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_stream::StreamExt as _;
use tonic::service::interceptor::InterceptedService;
use tonic::service::{Interceptor, Routes};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::slots::Slots;

/// Maximum number of concurrent requests per connection.
const MAX_STREAMS: u32 = 256;

/// Maximum number of streams that a caller may reset before they are accepted. More count as a rapid-reset attack
/// (CVE-2023-44487).
const PENDING_RESETS: usize = 32;

/// The keepalive interval, and also the timeout for its reply.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Checks whether a member with this ID and public key (SHA-256) belongs to the cluster.
pub(crate) type MembershipCheck = Arc<dyn Fn(NodeId, [u8; 32]) -> bool + Send + Sync>;

/// A handler that also authorises each message.
#[tonic::async_trait]
pub(crate) trait PeerHandler: Handler {
    /// Checks that the holder of this certificate may send this message. Called before [`Handler::handle`].
    async fn authorise(
        &self,
        _sender: &Certified<MemberIdentity>,
        _request: &PeerRequest,
    ) -> Result<(), Failure> {
        Ok(())
    }
}

/// Refuses callers without a member certificate before their message is read, because members' messages may be large.
#[derive(Clone, Debug)]
pub(crate) struct MemberInterceptor {
    cluster: ClusterId,
}

impl MemberInterceptor {
    /// Creates an interceptor that admits the members of `cluster`.
    pub(crate) fn new(cluster: ClusterId) -> Self {
        Self { cluster }
    }
}

impl Interceptor for MemberInterceptor {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let origin = request.extensions().get::<Origin>();
        let origin =
            origin.ok_or_else(|| Status::unauthenticated("the caller is not authenticated"))?;
        origin.member(self.cluster)?;
        Ok(request)
    }
}

/// The `Peer` gRPC service.
pub(crate) struct PeerService {
    cluster: ClusterId,
    node: NodeId,
    is_member: MembershipCheck,
    handler: Arc<dyn PeerHandler>,
}

impl fmt::Debug for PeerService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerService").field("node", &self.node).finish_non_exhaustive()
    }
}

impl PeerService {
    /// Creates the server of this member. Requests of callers that pass `is_member` go to `handler`.
    pub(crate) fn server(
        cluster: ClusterId,
        node: NodeId,
        is_member: MembershipCheck,
        handler: Arc<dyn PeerHandler>,
    ) -> InterceptedService<PeerServer<Self>, MemberInterceptor> {
        let interceptor = MemberInterceptor::new(cluster);
        let server = PeerServer::new(Self { cluster, node, is_member, handler })
            .max_decoding_message_size(MESSAGE_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES);
        InterceptedService::new(server, interceptor)
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    async fn call(&self, request: Request<PeerRequest>) -> Result<Response<PeerResponse>, Status> {
        let origin = request.extensions().get::<Origin>();
        let origin =
            origin.ok_or_else(|| Status::unauthenticated("the caller is not authenticated"))?;
        let certified = origin.member(self.cluster)?.clone();
        let request = request.into_inner();
        check_sender(&certified, &request.cluster_id, request.from, request.to, self.node)?;
        if !(self.is_member)(certified.identity.node, certified.key) {
            let message = format!(
                "{} is not a member of this cluster, or is listed with another key",
                certified.identity
            );
            let reason = peer_error::Reason::WrongSender.into();
            let error = PeerError { reason, message, leader: 0 };
            let message = Some(peer_response::Message::Error(error));
            return Ok(Response::new(PeerResponse { message }));
        }
        self.handler.authorise(&certified, &request).await?;
        Ok(Response::new(self.handler.handle(request).await))
    }
}

/// A running listener. When it is dropped, its connections close after their last responses.
#[derive(Debug)]
pub(crate) struct Serving {
    _stop: oneshot::Sender<()>,
}

/// Serves `routes` to members and joining hosts.
pub(crate) fn serve(
    listener: TcpListener,
    config: Arc<rustls::ServerConfig>,
    refusals: Arc<Refusals>,
    routes: Routes,
) -> Serving {
    let slots = Slots::default();
    let noted = Arc::clone(&refusals);
    let connections = incoming(listener, Kind::Peers, config, refusals)
        .filter_map(move |stream| stream.map(|stream| slots.take(stream, &noted)).transpose());
    let (stop, stopped) = oneshot::channel::<()>();
    let server = Server::builder()
        .max_concurrent_streams(MAX_STREAMS)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS))
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .add_routes(routes)
        // Shut down when the sender is dropped.
        .serve_with_incoming_shutdown(connections, async { drop(stopped.await) });
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(%error, "the listener for members has ended");
        }
    });
    Serving { _stop: stop }
}
