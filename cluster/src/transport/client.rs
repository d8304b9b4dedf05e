//! Calls members over gRPC with mutual TLS.
//!
//! Each member gets two connections, so that Raft heartbeats never queue behind a hundred thousand MACs. Connections
//! are opened on first use, and reopened when they break.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::text::{Quoted, Readable};
use cluster_raft::transport::{CallError, Callee, MESSAGE_BYTES, Transport};
use cluster_security::identity::MemberIdentity;
use cluster_security::reload::Material;
use cluster_security::tls;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto::cluster::peer_client::PeerClient;
use proto::cluster::relay_client::RelayClient;
use proto::cluster::stream_relay_client::StreamRelayClient;
use proto::cluster::{
    PeerRequest, PeerResponse, RelayRequest, RelayResponse, VersionRequest, peer_request,
};
use proto::limits::RELAYED_ANSWER_BYTES;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use super::addresses::{AddressBook, race};
use super::relay::ENVELOPE_BYTES;

/// Timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The keepalive interval of an idle connection, and the timeout for its reply.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(5));

/// Maximum number of cached channels, more than members times lanes. Reaching it clears the cache, which drops channels
/// to former addresses.
const CHANNEL_LIMIT: usize = 8192;

/// Creates a channel to a member's listener that connects on first use.
pub(crate) fn channel(address: &str, config: Arc<ClientConfig>) -> Result<Channel, String> {
    // The scheme is `http` because the connector, not tonic, adds TLS.
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|_| format!("{} is not of the form host:port", Quoted(address)))?
        .http2_keep_alive_interval(KEEP_ALIVE.0)
        .keep_alive_timeout(KEEP_ALIVE.1)
        .keep_alive_while_idle(true);
    let address = address.to_owned();
    let connector = tower::service_fn(move |_| connect(address.clone(), config.clone()));
    Ok(endpoint.connect_with_connector_lazy(connector))
}

async fn connect(
    address: String,
    config: Arc<ClientConfig>,
) -> io::Result<TokioIo<tokio_rustls::client::TlsStream<TcpStream>>> {
    let made = async {
        let stream = TcpStream::connect(&address).await?;
        stream.set_nodelay(true)?;
        let name = tls::member_server_name().map_err(io::Error::other)?;
        TlsConnector::from(config).connect(name, stream).await.map_err(|error| {
            let of_tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
            let why = of_tls.map_or_else(|| error.to_string(), tls::explain);
            io::Error::new(io::ErrorKind::InvalidData, why)
        })
    };
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, made).await;
    stream.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?.map(TokioIo::new)
}

/// Returns the innermost cause of an error, which is the connector's message.
pub(crate) fn reason(status: &tonic::Status) -> String {
    let mut error: &dyn std::error::Error = status;
    while let Some(source) = error.source() {
        error = source;
    }
    if std::ptr::eq(error, std::ptr::from_ref(status)) {
        return status.message().to_owned();
    }
    error.to_string()
}

/// The gRPC transport to other members.
#[derive(Debug)]
pub(crate) struct GrpcTransport {
    material: Arc<Material>,
    me: MemberIdentity,
    book: AddressBook,
    /// The route that answered last, for callees with several addresses.
    preferred: Mutex<HashMap<Callee, Callee>>,
    /// The cached channels, each with the generation of `material` that it was created with.
    channels: Mutex<HashMap<Callee, (Channel, u64)>>,
}

impl GrpcTransport {
    /// Creates the transport of the member `me`. Opens no connection yet.
    pub(crate) fn new(material: Arc<Material>, me: MemberIdentity, book: AddressBook) -> Self {
        Self { material, me, book, preferred: Mutex::default(), channels: Mutex::default() }
    }

    fn channel(&self, to: &Callee) -> Result<Channel, CallError> {
        let mut channels = self.channels.lock();
        // Reuse a cached channel only if the certificate and CAs have not changed since it was created.
        let generation = self.material.generation();
        if let Some((channel, _)) = channels.get(to).filter(|(_, made)| *made == generation) {
            return Ok(channel.clone());
        }
        let channel = self.new_channel(to)?;
        if channels.len() >= CHANNEL_LIMIT {
            channels.clear();
        }
        channels.insert(to.clone(), (channel.clone(), generation));
        Ok(channel)
    }

    fn new_channel(&self, to: &Callee) -> Result<Channel, CallError> {
        let unreachable = |why| CallError::Unreachable { callee: to.clone(), why };
        let callee = MemberIdentity { cluster: self.me.cluster, node: to.node };
        let config = tls::peer_client(&self.material, callee)
            .map_err(|error| unreachable(error.to_string()))?;
        channel(&to.address, config).map_err(unreachable)
    }

    /// Returns `to` with an address that works.
    async fn route(&self, to: &Callee) -> Result<Callee, CallError> {
        let routes = self.book.routes(to);
        if routes.len() == 1 {
            return Ok(to.clone());
        }
        let preferred = self.preferred.lock().get(to).unwrap_or(to).clone();
        let winner = race(&routes, &preferred, |route| self.probe(route)).await?;
        if *winner != preferred {
            tracing::debug!(member = %to.node, address = winner.address, "switching to another cluster address");
            self.preferred.lock().insert(to.clone(), winner.clone());
            // Drop the failed address's connection: once its network returns, a new one is faster than one in
            // retransmission backoff.
            self.channels.lock().remove(&preferred);
        }
        Ok(winner.clone())
    }

    /// Succeeds if the member answers at this address, even with a refusal.
    async fn probe(&self, to: &Callee) -> Result<(), CallError> {
        let mut client = PeerClient::new(self.channel(to)?);
        let request = PeerRequest {
            cluster_id: self.me.cluster.0.to_vec().into(),
            from: self.me.node.0,
            to: to.node.0,
            message: Some(peer_request::Message::Version(VersionRequest {})),
        };
        // Run the probe in its own task, so that losing the race does not abandon a handshake halfway.
        let call = tokio::time::timeout(CONNECT_TIMEOUT, async move { client.call(request).await });
        let why = match tokio::spawn(call).await {
            Ok(Ok(Err(status))) if !is_refusal(&status) => reason(&status),
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(_)) | Err(_) => no_answer(CONNECT_TIMEOUT),
        };
        Err(CallError::Unreachable { callee: to.clone(), why })
    }

    async fn send(&self, to: &Callee, request: PeerRequest) -> Result<PeerResponse, CallError> {
        let callee = self.route(to).await?;
        let mut client = PeerClient::new(self.channel(&callee)?)
            .max_decoding_message_size(MESSAGE_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES);
        client.call(request).await.map(tonic::Response::into_inner).map_err(|status| {
            if is_refusal(&status) {
                // The connection may predate this member's current certificate. Drop it, so that the next one uses the
                // current certificate.
                self.channels.lock().remove(&callee);
                return CallError::Refused { callee, why: status.message().to_owned() };
            }
            CallError::Unreachable { callee, why: reason(&status) }
        })
    }

    /// Relays a client's call, without a timeout.
    pub(crate) async fn relay(
        &self,
        to: &Callee,
        request: RelayRequest,
    ) -> Result<RelayResponse, tonic::Status> {
        let unavailable = |error: CallError| tonic::Status::unavailable(error.to_string());
        let to = &self.route(to).await.map_err(unavailable)?;
        let mut client = RelayClient::new(self.channel(to).map_err(unavailable)?)
            .max_decoding_message_size(RELAYED_ANSWER_BYTES + ENVELOPE_BYTES);
        client.read(request).await.map(tonic::Response::into_inner).inspect_err(|_| {
            // Drop the channel, so that the next attempt does not wait on a dead connection.
            self.channels.lock().remove(to);
        })
    }

    /// Relays a client's call for a stream, without a timeout. The stream gets its own connection: on a shared one, a
    /// client that stops reading would use up the flow-control window of the other calls.
    pub(crate) async fn relay_stream(
        &self,
        to: &Callee,
        request: RelayRequest,
    ) -> Result<tonic::Streaming<RelayResponse>, tonic::Status> {
        let unavailable = |error: CallError| tonic::Status::unavailable(error.to_string());
        let to = &self.route(to).await.map_err(unavailable)?;
        let mut client = StreamRelayClient::new(self.new_channel(to).map_err(unavailable)?);
        client.open(request).await.map(tonic::Response::into_inner)
    }
}

#[tonic::async_trait]
impl Transport for GrpcTransport {
    fn release(&self, to: &Callee) {
        self.preferred.lock().remove(to);
        self.channels.lock().retain(|route, _| (route.node, route.lane) != (to.node, to.lane));
    }

    async fn call(
        &self,
        to: &Callee,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, CallError> {
        let answer = tokio::time::timeout(limit, self.send(to, request)).await;
        answer.map_err(|_| CallError::Unreachable { callee: to.clone(), why: no_answer(limit) })?
    }
}

fn is_refusal(status: &tonic::Status) -> bool {
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
}

fn no_answer(limit: Duration) -> String {
    format!("no answer in {}", Readable(limit))
}
