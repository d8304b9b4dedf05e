//! Tests of remote API clients over TLS: expiry and revocation of their credentials.

use cluster_security::pki;
use hyper_util::rt::TokioIo;
use proto::v1::ErrorReason;
use proto::v1::gateway_cluster_client::GatewayClusterClient;
use proto::v1::gateway_config_client::GatewayConfigClient;
use proto::v1::gateway_tokens_client::GatewayTokensClient;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Streaming};

use super::*;
use crate::api::{Api, ApiServer, Listener, LocalHost};

/// A host that accepts every site and forwards nothing.
#[derive(Debug)]
pub(super) struct Idle;

#[tonic::async_trait]
impl LocalHost for Idle {
    async fn check(&self, _: Arc<Topology>, _: bool) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }
    fn offer_text(&self, _: &Topology, _: String) {}
    async fn programmed(&self, _: bridge_model::types::Revision, _: Duration) -> bool {
        true
    }
    async fn site_file(&self, _: Arc<Replicated>) -> Result<(Topology, String), Failure> {
        Err(Failure::new(ErrorReason::SiteFileMissing, "there is none"))
    }
    fn applied(&self) -> bridge_model::types::Revision {
        bridge_model::types::Revision(0)
    }
    fn conditions(&self) -> Vec<v1::Condition> {
        Vec::new()
    }
    fn effective_mtu(&self, _: &Name) -> Option<u32> {
        None
    }
}

/// The remote API of a host.
pub(super) struct Remote {
    address: SocketAddr,
    _server: ApiServer,
}

impl Remote {
    pub(super) async fn of(host: &Host) -> Self {
        let (cluster, routes) = (host.cluster(), |_: &_| Routes::default());
        let api = Api::new(Arc::new(cluster.clone()), Arc::new(Idle), cluster.audit(), routes, &[]);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let tls = cluster.api_tls(address).unwrap();
        let listener = Listener::Remote { listener, tls, refusals: Arc::default() };
        Self { address, _server: api.await.unwrap().serve(listener).unwrap() }
    }

    /// Returns a channel that connects on first use.
    pub(super) fn channel(&self, mut config: ClientConfig) -> Channel {
        config.alpn_protocols = vec![b"h2".to_vec()];
        let address = self.address;
        let connector = tower::service_fn(move |_| {
            let stream = connect(address, config.clone());
            async move { stream.await.map(TokioIo::new) }
        });
        Endpoint::from_static("http://gateway").connect_with_connector_lazy(connector)
    }
}

async fn connect(
    address: SocketAddr,
    config: ClientConfig,
) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), stream).await
}

fn trusting(ca: &str) -> rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pki::certificates_from_pem(ca.as_bytes()).unwrap());
    #[expect(deprecated, reason = "ring is the only provider that is built")]
    let builder = ClientConfig::builder();
    builder.with_root_certificates(roots)
}

pub(super) fn with_certificate(issued: &v1::IssueCertificateResponse) -> ClientConfig {
    let chain = pki::certificates_from_pem(issued.certificate.as_bytes()).unwrap();
    let key = pki::PrivateKey::from_pem(&issued.key).unwrap().pkcs8().to_vec();
    trusting(&issued.ca).with_client_auth_cert(chain, key.try_into().unwrap()).unwrap()
}

/// Returns a TLS configuration without a client certificate, for token authentication.
async fn anonymous(host: &Host) -> ClientConfig {
    trusting(&certificate(host).await.ca).with_no_client_auth()
}

/// An administrator's certificate, valid for a year.
pub(super) async fn certificate(host: &Host) -> v1::IssueCertificateResponse {
    let (name, role) = ("alice".to_owned(), v1::ApiRole::Admin.into());
    let request = v1::IssueCertificateRequest { name, role, ..Default::default() };
    host.cluster().issue_certificate(request).await.unwrap()
}

/// An administrator's token, valid for a year.
async fn token(host: &Host, name: &str) -> String {
    let purpose = Some(Purpose::Api(v1::ApiRole::Admin.into()));
    let request = v1::CreateTokenRequest { purpose, name: name.to_owned(), ..Default::default() };
    host.cluster().create_token(author(), request).await.unwrap().token
}

fn with_bearer<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    request
}

pub(super) async fn watch(
    channel: Channel,
    request: Request<v1::WatchRequest>,
) -> Streaming<v1::WatchEvent> {
    let mut events = GatewayConfigClient::new(channel).watch(request).await.unwrap().into_inner();
    events.message().await.unwrap().unwrap();
    events
}

/// Reads events until the stream fails, and returns them with the failure.
pub(super) async fn rest_of(mut events: Streaming<v1::WatchEvent>) -> (String, Failure) {
    let mut seen = Vec::new();
    loop {
        match tokio::time::timeout(TIMEOUT, events.message()).await.expect("it did not end") {
            Ok(event) => seen.push(event.expect("it ended without a status")),
            Err(status) => return (format!("{seen:?}"), Failure::from_status(&status).unwrap()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_and_certificate_carry_their_owner_and_limits() {
    let a = founder().await;
    let remote = Remote::of(&a).await;
    let (name, role) = ("robot".to_owned(), v1::ApiRole::Provisioner.into());
    let kinds = vec![v1::ResourceKind::Bridge.into()];
    let scope = Some(v1::CredentialScope { owner: "ci".to_owned(), kinds, ..Default::default() });
    let issue = v1::IssueCertificateRequest { name, role, lifetime: None, scope: scope.clone() };
    let issued = a.cluster().issue_certificate(issue.clone()).await.unwrap();
    let purpose = Some(Purpose::Api(role));
    let create = v1::CreateTokenRequest { purpose, scope: scope.clone(), ..Default::default() };
    let token = a.cluster().create_token(author(), create).await.unwrap().token;
    let as_admin = v1::IssueCertificateRequest { role: v1::ApiRole::Admin.into(), ..issue };
    a.cluster().issue_certificate(as_admin).await.unwrap_err();

    // A certificate takes precedence over the token.
    for (tls, bridge) in [(anonymous(&a).await, "one"), (with_certificate(&issued), "two")] {
        let channel = remote.channel(tls);
        let apply = async |document: &str, owner: &str| {
            let (document, owner) = (document.to_owned(), owner.to_owned());
            let request = v1::ApplyRequest { document, owner, force: true, ..Default::default() };
            let mut client = GatewayConfigClient::new(channel.clone());
            client.apply(with_bearer(&token, request)).await.map(drop).map_err(|no| no.code())
        };
        assert_eq!(apply(&format!("bridges: [{{name: {bridge}}}]"), "").await, Ok(()));
        assert_eq!(apply("gatewayBridges: [{name: gw}]", "").await, Err(Code::PermissionDenied));
        assert_eq!(apply("bridges: [{name: x}]", "other").await, Err(Code::PermissionDenied));

        let request = with_bearer(&token, v1::ListTokensRequest {});
        let listed = GatewayTokensClient::new(channel.clone()).list_tokens(request).await.unwrap();
        assert_eq!(listed.get_ref().tokens[0].scope, scope);
    }
    let state = a.cluster().state();
    let owners: Vec<_> = state.topology.owned().map(|(_, owner)| owner.as_str()).collect();
    assert_eq!(owners, ["ci", "ci"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_token_ends_only_its_own_watches() {
    let a = founder().await;
    let remote = Remote::of(&a).await;
    let channel = remote.channel(anonymous(&a).await);
    let (doomed, kept) = (token(&a, "doomed").await, token(&a, "kept").await);
    let ending = watch(channel.clone(), with_bearer(&doomed, v1::WatchRequest::default())).await;
    let other = remote.channel(anonymous(&a).await);
    let mut lasting = watch(other, with_bearer(&kept, v1::WatchRequest::default())).await;

    // Revoke the token using the token itself. The response must still arrive.
    let revoke = with_bearer(&doomed, v1::RevokeTokenRequest { name: "doomed".into() });
    GatewayClusterClient::new(channel).revoke_token(revoke).await.unwrap();
    add(a.cluster(), "afterwards").await.unwrap();

    let (seen, failure) = rest_of(ending).await;
    assert_eq!(failure.code, Code::Unauthenticated, "{failure}");
    assert!(failure.message.contains("revoked"), "{failure}");
    assert!(!seen.contains("afterwards"), "{seen}");
    while !format!("{:?}", lasting.message().await.unwrap().unwrap()).contains("afterwards") {}
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_watch_ends_when_its_token_or_certificate_expires() {
    let a = founder().await;
    let remote = Remote::of(&a).await;
    let request = with_bearer(&token(&a, "robot").await, v1::WatchRequest::default());
    let by_token = watch(remote.channel(anonymous(&a).await), request).await;
    let channel = remote.channel(with_certificate(&certificate(&a).await));
    let by_certificate = watch(channel, Request::new(v1::WatchRequest::default())).await;

    a.clock.advance(2 * pki::LIFETIME);

    for (events, why) in
        [(by_token, "token robot expired on"), (by_certificate, "alice expired on")]
    {
        let (_, failure) = rest_of(events).await;
        assert_eq!(failure.reason, ErrorReason::Unauthenticated, "{failure}");
        assert!(failure.message.contains(why), "{failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_is_reported_before_its_end_and_afterwards_while_it_is_presented() {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    let a = founder().await;
    let remote = Remote::of(&a).await;
    let channel = remote.channel(anonymous(&a).await);
    let (used, _unused) = (token(&a, "robot").await, token(&a, "old").await);
    let call = async || {
        let request = with_bearer(&used, v1::WatchRequest::default());
        GatewayConfigClient::new(channel.clone()).watch(request).await.is_ok()
    };
    let reported = || {
        let tokens = a.cluster().expiring().into_iter().filter(|one| one.usage.is_none());
        let mut tokens: Vec<_> =
            tokens.map(|one| format!("{} {}", one.subject, one.is_expired)).collect();
        tokens.sort();
        tokens.join(", ")
    };
    assert!(call().await);
    assert_eq!(reported(), "");

    for (days, works, expected) in
        [(300, true, "robot false"), (62, true, "old false, robot false"), (4, false, "robot true")]
    {
        a.clock.advance(days * DAY);
        assert_eq!((call().await, reported().as_str()), (works, expected));
    }
    assert_eq!(a.cluster().clients().refused(), 1);
    token(&a, "successor").await;
    assert_eq!(reported(), "", "the client may have the new token");
    assert_eq!((call().await, reported().as_str()), (false, "robot true"));
    a.clock.advance(DAY);
    assert_eq!(reported(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_rest_watch_ends_with_an_error_in_the_stream_format() {
    let a = founder().await;
    let remote = Remote::of(&a).await;
    for (accept, before, after) in
        [("*/*", "\n", "\n"), ("text/event-stream", "event: error\ndata: ", "\n\n")]
    {
        let token = token(&a, "robot").await;
        let mut stream = connect(remote.address, anonymous(&a).await).await.unwrap();
        // HTTP/1.0, so that the body is not cut into chunks.
        let request = format!(
            "GET /v1:watch HTTP/1.0\r\naccept: {accept}\r\nauthorization: Bearer {token}\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let (mut stream, mut text) = (BufReader::new(stream), String::new());
        stream.read_line(&mut text).await.unwrap();
        assert!(text.contains("200 OK"), "{text}");

        a.cluster().propose(Action::Revoke("robot".into()), author(), None).await.unwrap();

        tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut text)).await.unwrap().unwrap();
        let (_, last) = text.strip_suffix(after).unwrap().rsplit_once(before).unwrap();
        let last: serde_json::Value = serde_json::from_str(last).unwrap();
        assert_eq!(last["error"]["status"], "UNAUTHENTICATED", "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_method_is_unimplemented_only_for_authenticated_callers() {
    let a = founder().await;
    let remote = Remote::of(&a).await;
    let known = with_certificate(&certificate(&a).await);
    for (config, code) in
        [(known, Code::Unimplemented), (anonymous(&a).await, Code::Unauthenticated)]
    {
        for path in ["/sluice.v1.GatewayConfig/OfTomorrow", "/other.Service/Method"] {
            let mut client = tonic::client::Grpc::new(remote.channel(config.clone()));
            client.ready().await.unwrap();
            let codec = tonic_prost::ProstCodec::<v1::ExportRequest, v1::ExportResponse>::default();

            let answer =
                client.unary(Request::new(v1::ExportRequest {}), path.parse().unwrap(), codec);

            assert_eq!(answer.await.unwrap_err().code(), code, "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_names_affected_objects_but_no_secrets() {
    let a = founder().await;
    let remote = Remote::of(&a).await;
    let channel = remote.channel(with_certificate(&certificate(&a).await));
    let mut config = GatewayConfigClient::new(channel.clone());
    let mut cluster = GatewayClusterClient::new(channel);
    let document = "bridges: [{name: web}, {name: db}]\n".to_owned();
    let apply = v1::ApplyRequest { document, ..Default::default() };
    let purpose = Some(Purpose::Api(v1::ApiRole::Viewer.into()));

    config.apply(v1::ApplyRequest { validate_only: true, ..apply.clone() }).await.unwrap();
    config.apply(apply).await.unwrap();
    let made = cluster.create_token(v1::CreateTokenRequest { purpose, ..Default::default() }).await;
    let made = made.unwrap().into_inner();
    cluster.revoke_token(v1::RevokeTokenRequest { name: made.token.clone() }).await.unwrap_err();
    cluster.remove_member(v1::RemoveMemberRequest { name: "gw-x".into() }).await.unwrap_err();

    let log = || std::fs::read_to_string(a.options.directory.join("audit.log")).unwrap();
    until("five lines", || log().matches('\n').count() == 5).await;
    let lines: Vec<serde_json::Value> =
        log().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let named: Vec<_> = lines.iter().map(|line| [&line["objects"], &line["dry_run"]]).collect();
    let expected = serde_json::json!([
        [["bridges/db", "bridges/web"], true],
        [["bridges/db", "bridges/web"], null],
        [[format!("tokens/{}", made.name)], null],
        [["tokens/<token>"], null],
        [["members/gw-x"], null],
    ]);
    assert_eq!(serde_json::json!(named), expected);
    assert!(!log().contains(made.token.rsplit('.').next().unwrap()));
}
