//! The connection to a daemon.

use std::borrow::Cow;
use std::error::Error as StdError;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use bridge_model::text::Quoted;
use hyper_util::rt::TokioIo;
use proto::failure::Failure as ApiFailure;
use proto::limits::HOST_HEADER;
use proto::v1::gateway_capture_client::GatewayCaptureClient;
use proto::v1::gateway_changes_client::GatewayChangesClient;
use proto::v1::gateway_cluster_client::GatewayClusterClient;
use proto::v1::gateway_config_client::GatewayConfigClient;
use proto::v1::gateway_counters_client::GatewayCountersClient;
use proto::v1::gateway_credentials_client::GatewayCredentialsClient;
use proto::v1::gateway_events_client::GatewayEventsClient;
use proto::v1::gateway_fabric_client::GatewayFabricClient;
use proto::v1::gateway_interfaces_client::GatewayInterfacesClient;
use proto::v1::gateway_lags_client::GatewayLagsClient;
use proto::v1::gateway_ping_client::GatewayPingClient;
use proto::v1::gateway_readiness_client::GatewayReadinessClient;
use proto::v1::gateway_rebalance_client::GatewayRebalanceClient;
use proto::v1::gateway_recovery_client::GatewayRecoveryClient;
use proto::v1::gateway_state_client::GatewayStateClient;
use proto::v1::gateway_suppression_client::GatewaySuppressionClient;
use proto::v1::gateway_tokens_client::GatewayTokensClient;
use proto::v1::gateway_trace_client::GatewayTraceClient;
use proto::v1::{ErrorReason, GetClusterRequest, MemberRole};
use time::OffsetDateTime;
use tokio::net::UnixStream;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{
    Certificate, Channel, ClientTlsConfig, Endpoint, Error as TransportError, Identity, Uri,
};
use tonic::{Code, Request, Response, Status};
use x509_parser::pem::parse_x509_pem;

use crate::args::Access;
use crate::failure::Failure;
use crate::output::Progress;

/// Maximum gRPC message size, equal to the largest response that a daemon sends.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Tells the daemon that this client can print enum values that it does not know.
const USER_AGENT: &str = concat!("sluice/", env!("CARGO_PKG_VERSION"));

/// Start of the TLS error message for an untrusted peer certificate.
const UNTRUSTED_PEER: &str = "invalid peer certificate";

/// Interceptor that adds the bearer token and the target member, if set, to every request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Credentials {
    bearer: Option<MetadataValue<Ascii>>,
    host: Option<MetadataValue<Ascii>>,
}

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(bearer) = &self.bearer {
            request.metadata_mut().insert("authorization", bearer.clone());
        }
        if let Some(host) = &self.host {
            request.metadata_mut().insert(HOST_HEADER, host.clone());
        }
        Ok(request)
    }
}

/// A gRPC channel that sends the credentials with each request.
pub(crate) type Connection = InterceptedService<Channel, Credentials>;

/// API client for one daemon.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    channel: Connection,
    /// The underlying channel, without the interceptor.
    transport: Channel,
    credentials: Credentials,
    /// The endpoint as the user gave it.
    pub(crate) endpoint: String,
    timeout: Duration,
}

impl Client {
    /// Connects to the first of the comma-separated endpoints that answers.
    pub(crate) async fn connect(access: &Access, limit: Duration) -> Result<Self, Failure> {
        let endpoints = access.endpoints.as_str();
        let tls = Tls::read(access)?;
        let mut tried = Vec::new();
        let mut timed_out = None;
        let given = endpoints.split(',').map(str::trim).filter(|text| !text.is_empty());
        for endpoint in given.map(with_scheme) {
            let endpoint = endpoint.as_ref();
            let attempt = tokio::time::timeout(limit, open(endpoint, &tls)).await;
            let error = match attempt {
                Err(_) => {
                    let (task, endpoint) = ("connect".to_owned(), endpoint.to_owned());
                    timed_out = Some(Failure::Timeout { task, endpoint, limit });
                    continue;
                }
                Ok(Err(failure)) => return Err(failure),
                Ok(Ok(Ok(channel))) => {
                    return Ok(Self::new(channel, tls.credentials(endpoint), endpoint, limit));
                }
                Ok(Ok(Err(error))) => error,
            };
            let cause = io_cause(&error);
            if let (Some(io::ErrorKind::PermissionDenied), Some(path)) =
                (cause.map(io::Error::kind), endpoint.strip_prefix("unix:"))
            {
                let (endpoint, path) = (endpoint.to_owned(), path.to_owned());
                return Err(Failure::SocketDenied { endpoint, path });
            }
            let reason = reason(&error);
            if let (Some(ca), true) = (&access.ca, reason.contains(UNTRUSTED_PEER)) {
                let (endpoint, ca) = (endpoint.to_owned(), ca.clone());
                return Err(Failure::Untrusted { endpoint, reason, ca });
            }
            tried.push((endpoint.to_owned(), reason));
        }
        if let Some(timed_out) = timed_out {
            return Err(timed_out);
        }
        if tried.is_empty() {
            let reason = "it is empty".to_owned();
            return Err(Failure::Endpoint { endpoint: endpoints.to_owned(), reason });
        }
        Err(Failure::NoDaemon { tried })
    }

    fn new(
        transport: Channel,
        credentials: Credentials,
        endpoint: &str,
        timeout: Duration,
    ) -> Self {
        let channel = InterceptedService::new(transport.clone(), credentials.clone());
        Self { channel, transport, credentials, endpoint: endpoint.to_owned(), timeout }
    }

    /// Returns a client on the same connection whose calls are forwarded to the member `host`. Only methods that read a
    /// host's state can be called with it.
    pub(crate) fn for_host(&self, host: &str) -> Result<Self, Failure> {
        let named = host
            .parse()
            .map_err(|_| Failure::Usage(format!("{} is no host name", Quoted(host))))?;
        let credentials = Credentials { host: Some(named), ..self.credentials.clone() };
        let endpoint = format!("{host} through {}", self.endpoint);
        Ok(Self::new(self.transport.clone(), credentials, &endpoint, self.timeout))
    }

    /// Reads the cluster. Fails with the cause if this member does not know its members.
    pub(crate) async fn known_cluster(&self, task: &str) -> Result<proto::v1::Cluster, Failure> {
        let cluster = self.call(task, self.cluster().get_cluster(GetClusterRequest {})).await?;
        if !cluster.members.is_empty() {
            return Ok(cluster);
        }
        // Any read of the site waits for a member that is starting, or says why it is of no use.
        let request = proto::v1::ListRevisionsRequest { page_size: 1, ..Default::default() };
        self.call(task, self.config().list_revisions(request)).await?;
        self.call(task, self.cluster().get_cluster(GetClusterRequest {})).await
    }

    /// Returns the names of the members that forward, sorted.
    pub(crate) async fn hosts(&self) -> Result<Vec<String>, Failure> {
        let cluster = self.known_cluster("list the hosts").await?;
        let members = cluster.members.into_iter();
        let hosts = members.filter(|member| member.role() != MemberRole::Witness);
        let hosts: Vec<String> = hosts.map(|member| member.name).collect();
        if hosts.is_empty() {
            let message = format!(
                "{} knows no member that forwards\n  see `sluice cluster status`",
                cluster.member
            );
            return Err(Failure::NotFound { message });
        }
        Ok(hosts)
    }

    pub(crate) fn config(&self) -> GatewayConfigClient<Connection> {
        GatewayConfigClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn changes(&self) -> GatewayChangesClient<Connection> {
        GatewayChangesClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn state(&self) -> GatewayStateClient<Connection> {
        GatewayStateClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Client of the service for events and MAC history.
    pub(crate) fn events(&self) -> GatewayEventsClient<Connection> {
        GatewayEventsClient::new(self.channel.clone())
    }

    /// Client of the frame capture service.
    pub(crate) fn capture(&self) -> GatewayCaptureClient<Connection> {
        GatewayCaptureClient::new(self.channel.clone())
    }

    pub(crate) fn cluster(&self) -> GatewayClusterClient<Connection> {
        GatewayClusterClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Client of the service for certificates and CAs.
    pub(crate) fn credentials(&self) -> GatewayCredentialsClient<Connection> {
        GatewayCredentialsClient::new(self.channel.clone())
    }

    pub(crate) fn tokens(&self) -> GatewayTokensClient<Connection> {
        GatewayTokensClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Client of the service that adds and removes interfaces.
    pub(crate) fn interfaces(&self) -> GatewayInterfacesClient<Connection> {
        GatewayInterfacesClient::new(self.channel.clone())
    }

    /// Client of the service that clears counters.
    pub(crate) fn counters(&self) -> GatewayCountersClient<Connection> {
        GatewayCountersClient::new(self.channel.clone())
    }

    /// Client of the manual recovery service.
    pub(crate) fn recovery(&self) -> GatewayRecoveryClient<Connection> {
        GatewayRecoveryClient::new(self.channel.clone())
    }

    pub(crate) fn readiness(&self) -> GatewayReadinessClient<Connection> {
        GatewayReadinessClient::new(self.channel.clone())
    }

    pub(crate) fn rebalancing(&self) -> GatewayRebalanceClient<Connection> {
        GatewayRebalanceClient::new(self.channel.clone())
    }

    pub(crate) fn lags(&self) -> GatewayLagsClient<Connection> {
        GatewayLagsClient::new(self.channel.clone())
    }

    pub(crate) fn ping(&self) -> GatewayPingClient<Connection> {
        GatewayPingClient::new(self.channel.clone())
    }

    pub(crate) fn fabric(&self) -> GatewayFabricClient<Connection> {
        GatewayFabricClient::new(self.channel.clone())
    }

    /// Client of the ARP and ND suppression service.
    pub(crate) fn suppression(&self) -> GatewaySuppressionClient<Connection> {
        GatewaySuppressionClient::new(self.channel.clone())
    }

    pub(crate) fn trace(&self) -> GatewayTraceClient<Connection> {
        GatewayTraceClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Awaits a response for at most `--timeout`. `task` describes the call in the error message and beside the
    /// progress spinner.
    pub(crate) async fn call<T>(
        &self,
        task: &str,
        answer: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        let _progress = Progress::start(task);
        let answer = tokio::time::timeout(self.timeout, answer)
            .await
            .map_err(|_| self.timeout_failure(task))?;
        let status = match answer {
            Ok(response) if self.is_from_requested_host(response.metadata()) => {
                return Ok(response.into_inner());
            }
            Err(status)
                if status.code() != Code::NotFound
                    || self.is_from_requested_host(status.metadata()) =>
            {
                status
            }
            // Release 0.1.0 ignores the host header and answers with its own state.
            Ok(_) | Err(_) => {
                let message = "the daemon at this endpoint runs release 0.1.0, which cannot ask \
                               other hosts: upgrade it, or connect to the host itself";
                ApiFailure::new(ErrorReason::UpgradeRequired, message).into()
            }
        };
        Err(Failure::Api { task: task.to_owned(), status: status.into() })
    }

    /// Whether a response comes from the requested host.
    fn is_from_requested_host(&self, answer: &MetadataMap) -> bool {
        self.credentials.host.as_ref().is_none_or(|host| answer.get(HOST_HEADER) == Some(host))
    }

    /// Returns a client that waits `timeout` for each response, for a call that is known to take long.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self::new(self.transport.clone(), self.credentials.clone(), &self.endpoint, timeout)
    }

    /// Returns the value of `--timeout`.
    pub(crate) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the error for a `task` that exceeded `--timeout`.
    pub(crate) fn timeout_failure(&self, task: &str) -> Failure {
        let endpoint = self.endpoint.clone();
        Failure::Timeout { task: task.to_owned(), endpoint, limit: self.timeout }
    }
}

/// Rejects an expired client certificate. The daemon rejects it too, but only after the handshake, when its error may
/// be lost as the connection closes.
fn check_expiry(path: &Path, pem: &[u8]) -> Result<(), Failure> {
    // Leave an unparsable certificate for the TLS library to report.
    let Ok((_, pem)) = parse_x509_pem(pem) else { return Ok(()) };
    let Ok(certificate) = pem.parse_x509() else { return Ok(()) };
    let end = certificate.validity().not_after.to_datetime();
    #[expect(clippy::disallowed_methods, reason = "a certificate ends by the wall clock")]
    let now = OffsetDateTime::from(SystemTime::now());
    if now <= end { Ok(()) } else { Err(Failure::Expired { path: path.to_owned(), end }) }
}

/// TLS configuration and token, loaded from the files that the options name.
struct Tls {
    config: Option<ClientTlsConfig>,
    bearer: Option<MetadataValue<Ascii>>,
}

impl Tls {
    fn read(access: &Access) -> Result<Self, Failure> {
        let read = |path: &Path| {
            std::fs::read(path).map_err(|source| Failure::Read { path: path.to_owned(), source })
        };
        let config = match &access.ca {
            None => None,
            Some(ca) => {
                let config =
                    ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(ca)?));
                Some(match (&access.cert, &access.key) {
                    (Some(cert), Some(key)) => {
                        let chain = read(cert)?;
                        check_expiry(cert, &chain)?;
                        config.identity(Identity::from_pem(chain, read(key)?))
                    }
                    (None, None) => config,
                    _ => {
                        let why = "--cert and --key belong together: give both, or --token-file";
                        return Err(Failure::Usage(why.to_owned()));
                    }
                })
            }
        };
        let bearer = match &access.token_file {
            None => None,
            Some(path) => {
                let token = String::from_utf8_lossy(&read(path)?).trim().to_owned();
                let value = format!("Bearer {token}").parse().map_err(|_| {
                    Failure::Usage(format!("{} does not hold a token", path.display()))
                })?;
                Some(value)
            }
        };
        Ok(Self { config, bearer })
    }

    /// Returns the credentials for `endpoint`. The token is sent only over https, where the daemon's certificate is
    /// verified.
    fn credentials(&self, endpoint: &str) -> Credentials {
        let is_secret = endpoint.starts_with("https:");
        Credentials { bearer: self.bearer.clone().filter(|_| is_secret), host: None }
    }
}

/// Prefixes a bare `HOST:PORT`, the node file's form of the API address, with `https://`: the API has no plaintext TCP
/// listener.
fn with_scheme(endpoint: &str) -> Cow<'_, str> {
    let is_whole = ["unix:", "/"].iter().any(|start| endpoint.starts_with(start));
    if is_whole || endpoint.contains("://") {
        Cow::Borrowed(endpoint)
    } else {
        Cow::Owned(format!("https://{endpoint}"))
    }
}

/// Connects to one endpoint. The outer error means that the endpoint is malformed.
async fn open(endpoint: &str, tls: &Tls) -> Result<Result<Channel, TransportError>, Failure> {
    let refuse = |reason: String| Failure::Endpoint { endpoint: endpoint.to_owned(), reason };
    if let Some(path) = endpoint.strip_prefix("unix:") {
        // "unix:///run/x" is how gRPC writes an absolute path.
        let path = path.strip_prefix("//").unwrap_or(path).to_owned();
        if path.is_empty() {
            return Err(refuse("the path is missing".to_owned()));
        }
        let connector = tower::service_fn(move |_: Uri| {
            let path = path.clone();
            async move { UnixStream::connect(path).await.map(TokioIo::new) }
        });
        // The URI's host is never resolved: the connector above ignores it.
        let target = Endpoint::from_static("http://localhost").user_agent(USER_AGENT);
        let target = target.map_err(|error| refuse(error.to_string()))?;
        return Ok(target.connect_with_connector(connector).await);
    }
    if endpoint.starts_with('/') {
        return Err(refuse(format!("for a socket write unix:{endpoint}")));
    }
    let target =
        Endpoint::from_shared(endpoint.to_owned()).and_then(|it| it.user_agent(USER_AGENT));
    let target = target.map_err(|error| refuse(error.to_string()))?;
    if !endpoint.starts_with("https:") {
        return Err(refuse("the API requires TLS over the network: use https://".to_owned()));
    }
    let Some(config) = tls.config.clone() else {
        return Err(refuse("https needs --ca, and --cert with --key or --token-file".to_owned()));
    };
    match target.tls_config(config) {
        Ok(target) => Ok(target.connect().await),
        Err(error) => Ok(Err(error)),
    }
}

/// Finds the `io::Error` in the source chain of `error`.
fn io_cause<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a io::Error> {
    causes(error).find_map(|cause| cause.downcast_ref::<io::Error>())
}

fn causes<'a>(
    error: &'a (dyn StdError + 'static),
) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

fn reason(error: &TransportError) -> String {
    match io_cause(error).map(|cause| (cause.kind(), cause)) {
        Some((io::ErrorKind::NotFound, _)) => "the socket does not exist".to_owned(),
        Some((io::ErrorKind::ConnectionRefused, _)) => "nothing is listening there".to_owned(),
        Some((_, cause)) => cause.to_string(),
        None => causes(error).last().map_or_else(String::new, ToString::to_string),
    }
}
