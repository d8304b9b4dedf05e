//! The service that members call: whoever calls must be who the message says it is by.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, NodeId};
use cluster_raft::transport::{Handler, MESSAGE_OCTETS};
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

/// Messages of one connection that are worked on at once.
const AT_ONCE: u32 = 256;

/// Streams that a caller opened and reset before they were taken: more are an attack (CVE-2023-44487).
const PENDING_RESETS: usize = 32;

/// How often a silent connection is tried, and how long it may stay silent then.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Whether a member with this number and public key (SHA-256) belongs to the cluster.
pub(crate) type Acquaintance = Arc<dyn Fn(NodeId, [u8; 32]) -> bool + Send + Sync>;

/// A handler that also decides who may send what.
#[tonic::async_trait]
pub(crate) trait PeerHandler: Handler {
    /// Whether the holder of this certificate may send this message. Asked before [`Handler::handle`].
    async fn authorise(
        &self,
        _sender: &Certified<MemberIdentity>,
        _request: &PeerRequest,
    ) -> Result<(), Failure> {
        Ok(())
    }
}

/// Refuses whoever shows no certificate of a member before anything of a message is read: messages of
/// members may be large.
#[derive(Clone, Debug)]
pub(crate) struct Gate {
    cluster: ClusterId,
}

impl Gate {
    /// For the members of `cluster`.
    pub(crate) fn new(cluster: ClusterId) -> Self {
        Self { cluster }
    }
}

impl Interceptor for Gate {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let origin = request.extensions().get::<Origin>();
        let origin =
            origin.ok_or_else(|| Status::unauthenticated("the caller is not authenticated"))?;
        origin.member(self.cluster)?;
        Ok(request)
    }
}

/// The service `Peer`.
pub(crate) struct PeerService {
    cluster: ClusterId,
    node: NodeId,
    knows: Acquaintance,
    handler: Arc<dyn PeerHandler>,
}

impl fmt::Debug for PeerService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerService").field("node", &self.node).finish_non_exhaustive()
    }
}

impl PeerService {
    /// Of this member; what members that it knows ask, `handler` answers.
    pub(crate) fn server(
        (cluster, node): (ClusterId, NodeId),
        knows: Acquaintance,
        handler: Arc<dyn PeerHandler>,
    ) -> InterceptedService<PeerServer<Self>, Gate> {
        let gate = Gate::new(cluster);
        let server = PeerServer::new(Self { cluster, node, knows, handler })
            .max_decoding_message_size(MESSAGE_OCTETS)
            .max_encoding_message_size(MESSAGE_OCTETS);
        InterceptedService::new(server, gate)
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
        if !(self.knows)(certified.identity.node, certified.key) {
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

/// A listener that is served. When it is dropped, its connections end after their last answers.
#[derive(Debug)]
pub(crate) struct Serving {
    _stop: oneshot::Sender<()>,
}

/// Serves `routes` to members and to hosts that want to be.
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
        .max_concurrent_streams(AT_ONCE)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS))
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .add_routes(routes)
        // That the other end is gone is the signal.
        .serve_with_incoming_shutdown(connections, async { drop(stopped.await) });
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(%error, "the listener for members has ended");
        }
    });
    Serving { _stop: stop }
}
