//! Serves the API on a listener: the built-in and caller-supplied gRPC services, health, reflection, REST, and the web
//! page.

use std::io;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Uri;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::Response;
use cluster_security::accept::{self, Kind, Refusals};
use cluster_security::audit::Audit;
use cluster_security::authenticate::Authenticator;
use cluster_security::connection::Connection;
use futures_util::TryStreamExt as _;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use proto::limits::{CONNECTIONS, LARGEST_ANSWER_BYTES, STREAMS};
use proto::v1::gateway_changes_server::GatewayChangesServer;
use proto::v1::gateway_cluster_server::GatewayClusterServer;
use proto::v1::gateway_config_server::GatewayConfigServer;
use proto::v1::gateway_credentials_server::GatewayCredentialsServer;
use proto::v1::gateway_readiness_server::GatewayReadinessServer;
use proto::v1::gateway_rebalance_server::GatewayRebalanceServer;
use proto::v1::gateway_tokens_server::GatewayTokensServer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_stream::Stream;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected as _;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::Layer as _;

use super::credentials::CredentialsService;
use super::readiness::ReadinessService;
use super::tokens::TokensService;
use super::{
    Backend, ClusterService, ConfigService, LocalHost, Relay, authority, front, relay, rest, web,
};

/// Maximum number of streams that a client may reset before they are accepted. More count as a rapid-reset attack
/// (CVE-2023-44487).
const PENDING_RESETS: usize = 64;
/// Maximum size of a request's headers, in bytes.
const HEADERS: u32 = 16 * 1024;
/// Interval between HTTP/2 keepalive pings.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Timeout for the reply to a keepalive ping.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Adds generated gRPC servers to `Routes`, and lifts their default limit of 4 MiB: the API applies its own limits
/// before a request reaches a server. It is a macro because the servers share no trait for this.
#[macro_export]
macro_rules! add_services {
    ($routes:expr, $($server:expr),+ $(,)?) => {
        $routes$(.add_service($server.max_decoding_message_size(usize::MAX)))+
    };
}

/// The services and their middleware. A process has one instance, shared by all listeners.
#[derive(Clone, Debug)]
pub struct Api {
    config: ConfigService,
    health: HealthReporter,
    stopping: Arc<watch::Sender<bool>>,
    names: Arc<[String]>,
    routes: Router,
    relay: Relay,
}

/// A socket on which the API is served.
#[derive(Debug)]
pub enum Listener {
    /// The local Unix socket. Any client that the file permissions admit is an administrator.
    Local(UnixListener),
    /// A TCP socket with TLS. Clients present a certificate or a token.
    Remote {
        listener: std::net::TcpListener,
        /// See [`cluster_security::tls::api_server`].
        tls: Arc<rustls::ServerConfig>,
        /// Counts connections that were refused.
        refusals: Arc<Refusals>,
    },
}

/// A running API server on one listener.
#[derive(Debug)]
pub struct ApiServer {
    api: Api,
    stop: watch::Sender<bool>,
    task: JoinHandle<Result<(), tonic::transport::Error>>,
}

fn invalid(error: tonic_reflection::server::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Returns the descriptors for reflection, without the member-to-member protocol, which is not served here.
fn reflection_descriptors() -> io::Result<Vec<u8>> {
    let mut set = FileDescriptorSet::decode(proto::DESCRIPTORS)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    set.file.retain(|file| file.package() != "sluice.cluster.v1");
    Ok(set.encode_to_vec())
}

/// Puts the middleware in front of the gRPC services and the REST routes.
fn router(services: Routes, rest: Router, relay: &Relay, authenticator: &Authenticator) -> Router {
    let by_host = from_fn_with_state(relay.clone(), relay::route_by_host);
    // The fallback comes first, so that a witness also relays the methods that it lacks.
    let grpc = services.into_axum_router().fallback(unknown_method).layer(by_host);
    let authenticated = authenticator.layer().layer(front::router(grpc.with_state(()), rest));
    // Only the files of the web page need no credential.
    web::router().fallback_service(authenticated).layer(from_fn(front::refuse_grpc_timeout))
}

async fn unknown_method(uri: Uri) -> Response {
    Status::unimplemented(format!("there is no method {}", uri.path())).into_http()
}

impl Api {
    /// Creates the services of the member `backend` on `host`. Changes are recorded in `audit`. `extra` builds further
    /// services with [`add_services!`](crate::add_services), which make their changes through the config service;
    /// `extra_names` are their full names, for health checks.
    ///
    /// # Errors
    /// Fails if the protobuf descriptors are invalid.
    pub async fn new(
        backend: Arc<dyn Backend>,
        host: Arc<dyn LocalHost>,
        audit: Option<Audit>,
        extra: impl FnOnce(&ConfigService) -> Routes,
        extra_names: &[&str],
    ) -> io::Result<Self> {
        let (stopping, stopped) = watch::channel(false);
        let config =
            ConfigService::new(Arc::clone(&backend), Arc::clone(&host), audit.clone(), stopped);
        let cluster = ClusterService::new(Arc::clone(&backend), host, audit.clone());
        let credentials = CredentialsService::new(config.access().clone());
        let wall = Arc::clone(&backend.options().wall);
        let member = Arc::clone(&backend);
        let authenticator = Authenticator::new(Arc::new(move || member.known_state()), wall, audit)
            .recording(backend.clients());
        let (health, health_service) = tonic_health::server::health_reporter();
        let names = [
            "",
            "sluice.v1.GatewayConfig",
            "sluice.v1.GatewayChanges",
            "sluice.v1.GatewayCluster",
            "sluice.v1.GatewayCredentials",
            "sluice.v1.GatewayReadiness",
            "sluice.v1.GatewayRebalance",
            "sluice.v1.GatewayTokens",
        ];
        let names: Arc<[String]> =
            names.iter().chain(extra_names).map(|name| (*name).to_owned()).collect();
        for name in names.iter() {
            health.set_service_status(name, ServingStatus::Serving).await;
        }
        let descriptors = reflection_descriptors()?;
        let reflection = || {
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(&descriptors)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
                // The message types of error details.
                .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        };
        let services = add_services!(
            extra(&config),
            GatewayConfigServer::new(config.clone())
                .max_encoding_message_size(LARGEST_ANSWER_BYTES),
            GatewayChangesServer::new(config.clone()),
            GatewayClusterServer::new(cluster.clone()),
            GatewayCredentialsServer::new(credentials),
            GatewayReadinessServer::new(ReadinessService::new(config.clone())),
            GatewayRebalanceServer::new(cluster.clone()),
            GatewayTokensServer::new(TokensService(config.access().clone())),
            health_service,
            reflection().build_v1().map_err(invalid)?,
            reflection().build_v1alpha().map_err(invalid)?,
        );
        let relay = Relay::new(backend, services.clone(), stopping.subscribe());
        let rest = rest::router(config.clone(), cluster, relay.clone());
        let routes = router(services, rest, &relay, &authenticator);
        let stopping = Arc::new(stopping);
        Ok(Self { config, health, stopping, names, routes, relay })
    }

    /// The config service, for in-process callers.
    pub fn config(&self) -> &ConfigService {
        &self.config
    }

    /// The relay, through which in-process callers read the state of this host or of another member.
    pub fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Serves on `listener`. Must be called within the Tokio runtime.
    ///
    /// # Errors
    /// Fails if the listener cannot be made non-blocking or registered with the runtime.
    pub fn serve(&self, listener: Listener) -> io::Result<ApiServer> {
        match listener {
            Listener::Local(listener) => {
                listener.set_nonblocking(true)?;
                let listener = tokio::net::UnixListener::from_std(listener)?;
                Ok(self.serve_on(UnixListenerStream::new(listener).map_ok(|stream| {
                    let origin = stream.connect_info();
                    Connection::new(authority::filtered(stream), origin)
                })))
            }
            Listener::Remote { listener, tls, refusals } => {
                listener.set_nonblocking(true)?;
                let listener = tokio::net::TcpListener::from_std(listener)?;
                Ok(self.serve_on(accept::incoming(listener, Kind::Api, tls, refusals)))
            }
        }
    }

    fn serve_on<I, S, O>(&self, incoming: I) -> ApiServer
    where
        I: Stream<Item = io::Result<Connection<S, O>>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        O: Clone + Unpin + Send + Sync + 'static,
    {
        let (stop, mut stopped) = watch::channel(false);
        let slots = Arc::new(Semaphore::new(CONNECTIONS));
        // When all slots are taken, new connections wait in the kernel's listen backlog.
        let incoming = incoming.and_then(move |mut connection| {
            let slot = Arc::clone(&slots).acquire_owned();
            async move {
                connection.hold(slot.await.map_err(io::Error::other)?);
                Ok(connection)
            }
        });
        // A timeout set here would answer REST requests with status 200.
        let router = Server::builder()
            .accept_http1(true)
            .max_concurrent_streams(STREAMS)
            .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS))
            .http2_max_header_list_size(HEADERS)
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .add_routes(Routes::from(self.routes.clone()));
        let task = tokio::spawn(router.serve_with_incoming_shutdown(incoming, async move {
            // A dropped sender also means stop.
            let _ = stopped.wait_for(|stop| *stop).await;
        }));
        ApiServer { api: self.clone(), stop, task }
    }
}

impl ApiServer {
    /// Waits until the server ends by itself.
    pub async fn ended(self) {
        if let Ok(Err(error)) = self.task.await {
            tracing::error!(%error, "the API ended with an error");
        }
    }

    /// Stops accepting requests, and waits up to `limit` for those in progress.
    pub async fn stop(self, limit: Duration) {
        for name in self.api.names.iter() {
            self.api.health.set_service_status(name, ServingStatus::NotServing).await;
        }
        // End all watches, so that their clients reconnect.
        self.api.stopping.send_replace(true);
        self.stop.send_replace(true);
        let abort = self.task.abort_handle();
        match tokio::time::timeout(limit, self.task).await {
            Ok(Ok(Ok(()))) => {}
            Ok(Ok(Err(error))) => tracing::warn!(%error, "the API ended with an error"),
            Ok(Err(error)) => tracing::error!(%error, "the API ended in a panic"),
            // Do not wait for clients that watch health or keep a stream open.
            Err(_) => abort.abort(),
        }
    }
}
