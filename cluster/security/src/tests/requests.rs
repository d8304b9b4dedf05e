//! Tests of which requests reach a service, over real connections.

use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use proto::failure::Failure;
use proto::v1;
use proto::v1::ErrorReason;
use proto::v1::gateway_cluster_client::GatewayClusterClient;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::{Layer as _, Service as _};

use super::*;
use crate::Caller;
use crate::audit::{self, Audit, Bounds};
use crate::authenticate::Authenticator;

const HEALTH: &str = "/grpc.health.v1.Health/Check";

fn state(tokens: impl IntoIterator<Item = Token>) -> Arc<Replicated> {
    let tokens = Tokens::new(tokens);
    Arc::new(Replicated { cluster: CLUSTER, tokens, ..Replicated::default() })
}

fn authenticator(state: Arc<Replicated>, audit: Option<Audit>) -> Authenticator {
    Authenticator::new(Arc::new(move || Ok(Arc::clone(&state))), Arc::new(now), audit)
}

fn kept(token: &token::ApiToken, name: &str, purpose: Purpose, expires: WallTime) -> Token {
    Token {
        digest: token.secret.digest(),
        name: name.into(),
        purpose,
        issued: None,
        expires,
        scope: Scope::default(),
    }
}

fn later() -> WallTime {
    WallTime(now().0 + 3_600_000)
}

fn bearer(text: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(header::AUTHORIZATION, format!("Bearer {text}").parse().unwrap());
    headers
}

fn anonymous() -> Origin {
    Origin::Anonymous("192.0.2.9:1".parse().unwrap())
}

/// Serves the gRPC health service behind the authentication layer, and returns its address.
async fn serve(site: &Site, authenticator: &Authenticator) -> SocketAddr {
    let config = tls::api_server(&site.api(1)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let streams = accept::incoming(listener, Kind::Api, config, Arc::new(Refusals::default()));
    let (_, health) = tonic_health::server::health_reporter();
    let server =
        tonic::transport::Server::builder().layer(authenticator.layer()).add_service(health);
    tokio::spawn(server.serve_with_incoming(streams));
    address
}

async fn channel(address: SocketAddr, config: Arc<ClientConfig>) -> Channel {
    let connector = tower::service_fn(move |_| {
        let connecting = connect(address, Arc::clone(&config), host_name());
        async move { connecting.await.map(TokioIo::new).map_err(std::io::Error::other) }
    });
    let endpoint = Endpoint::from_static("http://gateway").timeout(LIMIT);
    endpoint.connect_with_connector(connector).await.unwrap()
}

#[tokio::test]
async fn client_certificate_grants_only_the_methods_of_its_role() {
    let site = Site::new(CLUSTER);
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("audit.log");
    let log = Audit::open(&path, Bounds::default(), Arc::new(now)).unwrap();
    let address = serve(&site, &authenticator(state([]), Some(log.clone()))).await;
    let viewer = site.client_of("alice", ApiRole::Viewer, now());
    let channel = channel(address, site.connector(Some(&viewer))).await;

    let health = HealthClient::new(channel.clone()).check(HealthCheckRequest::default()).await;
    let removed = GatewayClusterClient::new(channel)
        .remove_member(v1::RemoveMemberRequest { name: "gw1".into() })
        .await;

    assert!(health.is_ok(), "{health:?}");
    let refused = Failure::from_status(&removed.unwrap_err()).unwrap();
    assert_eq!(refused.reason, ErrorReason::RoleInsufficient);
    assert!(refused.message.contains("alice") && refused.message.contains("admin"), "{refused}");
    assert!(log.flush(LIMIT));
    assert_eq!(audit::verify(&path).unwrap().lines, 1);
    let written = fs::read_to_string(&path).unwrap();
    assert!(written.contains("alice") && written.contains("ROLE_INSUFFICIENT"), "{written}");
}

#[tokio::test]
async fn request_without_credentials_gets_an_explanatory_error() {
    let site = Site::new(CLUSTER);
    let clients = Arc::default();
    let authenticator = authenticator(state([]), None).recording(Arc::clone(&clients));
    let address = serve(&site, &authenticator).await;
    let channel = channel(address, site.connector(None)).await;

    let answer = HealthClient::new(channel).check(HealthCheckRequest::default()).await;

    let refused = Failure::from_status(&answer.unwrap_err()).unwrap();
    assert_eq!(refused.reason, ErrorReason::Unauthenticated);
    assert!(refused.message.contains("no client certificate and no token"), "{refused}");
    assert_eq!(clients.refused(), 1);
}

#[tokio::test]
async fn certificate_expiring_mid_connection_is_refused_at_the_next_request() {
    let site = Site::new(CLUSTER);
    let client = site.client_of("alice", ApiRole::Admin, now());
    let certified = ClientIdentity::from_certificate(&client.certificate).unwrap();
    let origin = Origin::Client("192.0.2.9:1".parse().unwrap(), certified.clone());
    let at = |time: WallTime, cluster| {
        let state = Arc::new(Replicated { cluster, ..Replicated::default() });
        Authenticator::new(Arc::new(move || Ok(Arc::clone(&state))), Arc::new(move || time), None)
            .caller(&origin, &HeaderMap::new())
            .map_err(|refused| refused.message)
    };

    assert_eq!(at(certified.not_after, CLUSTER).unwrap().name, "alice");
    let expired = at(WallTime(certified.not_after.0 + 1), CLUSTER).unwrap_err();
    assert!(expired.contains("alice expired on 20"), "{expired}");
    let elsewhere = at(now(), ClusterId([2; 16])).unwrap_err();
    assert!(elsewhere.contains("is for cluster c1c1"), "{elsewhere}");
}

#[test]
fn member_without_a_state_is_unavailable_instead_of_calling_a_credential_invalid() {
    let site = Site::new(CLUSTER);
    let client = site.client_of("alice", ApiRole::Admin, now());
    let certified = ClientIdentity::from_certificate(&client.certificate).unwrap();
    let address = "192.0.2.9:1".parse().unwrap();
    let bearer = format!("Bearer {}", token::ApiToken::generate().text().as_str());
    let headers =
        HeaderMap::from_iter([("authorization".parse().unwrap(), bearer.parse().unwrap())]);
    let reason = ErrorReason::StoreUnavailable;
    let damaged = move || Err(Failure::new(reason, "/var/lib/sluice is damaged"));
    let authenticator = Authenticator::new(Arc::new(damaged), Arc::new(now), None);

    for origin in [Origin::Client(address, certified), Origin::Anonymous(address)] {
        let refused = authenticator.caller(&origin, &headers).unwrap_err();
        assert_eq!(refused.reason, reason);
        assert!(!refused.message.contains("/var/lib"), "{refused}");
    }
    assert!(authenticator.caller(&Origin::Local(0), &headers).is_ok());
}

#[test]
fn local_socket_caller_is_an_administrator() {
    let caller = authenticator(state([]), None).caller(&Origin::Local(1000), &HeaderMap::new());

    assert_eq!(caller, Ok(Caller::local("1000")));
}

#[test]
fn member_certificate_does_not_authenticate_an_api_client() {
    let site = Site::new(CLUSTER);
    let certificate = site.admit(1, now()).load_member_certificate().unwrap().unwrap();
    let certified = MemberIdentity::from_certificate(&certificate).unwrap();
    let origin = Origin::Member("192.0.2.9:1".parse().unwrap(), certified);

    let refused = authenticator(state([]), None).caller(&origin, &HeaderMap::new());

    assert_eq!(refused.unwrap_err().reason, ErrorReason::Unauthenticated);
}

#[test]
fn api_token_authenticates_until_it_expires_or_is_revoked() {
    let (good, old, join, unknown) = (
        token::ApiToken::generate(),
        token::ApiToken::generate(),
        token::ApiToken::generate(),
        token::ApiToken::generate(),
    );
    let role = Purpose::Api(ApiRole::Provisioner);
    let purpose = Purpose::Join(bridge_model::replicated::MemberRole::Host);
    let authenticator = authenticator(
        state([
            kept(&good, "robot", role, later()),
            kept(&old, "former", role, long_ago()),
            kept(&join, "host", purpose, later()),
        ]),
        None,
    );
    let ask = |token: &token::ApiToken| authenticator.caller(&anonymous(), &bearer(&token.text()));

    let caller = ask(&good).unwrap();
    assert_eq!((caller.name.as_str(), caller.role), ("robot", ApiRole::Provisioner));
    assert_eq!(caller.remote, anonymous().remote());
    for (token, words) in [
        (&old, "the token former expired on 20"),
        (&unknown, "revoked"),
        (&join, "another purpose"),
    ] {
        let refused = ask(token).unwrap_err();
        assert_eq!(refused.code, tonic::Code::Unauthenticated);
        assert!(refused.message.contains(words), "{refused}");
        assert!(!refused.message.contains(&*token.secret.text()), "the secret is shown");
    }
}

#[test]
fn malformed_authorization_headers_are_refused_without_echoing_them() {
    let authenticator = authenticator(state([]), None);
    let mut twice = bearer("a");
    twice.append(header::AUTHORIZATION, "Bearer b".parse().unwrap());
    let mut basic = HeaderMap::new();
    basic.insert(header::AUTHORIZATION, "Basic c2VjcmV0".parse().unwrap());

    for (headers, words) in [
        (twice, "several"),
        (basic, "Bearer <token>"),
        (bearer("hunter2"), "sluice-api1."),
        (bearer("sluice-api1.abc"), "incomplete"),
    ] {
        let refused = authenticator.caller(&anonymous(), &headers).unwrap_err();

        assert!(refused.message.contains(words), "{refused}");
        assert!(!refused.message.contains("hunter2") && !refused.message.contains("c2VjcmV0"));
    }
}

/// Sends a request through the layer to a service that responds with its caller's name.
async fn rest(origin: Option<Origin>, method: &str, path: &str) -> Response<Body> {
    let inner = tower::service_fn(|request: Request<Body>| async move {
        let caller = request.extensions().get::<Caller>().unwrap().name.clone();
        Ok::<_, !>(Response::new(Body::from(caller)))
    });
    let mut service = authenticator(state([]), None).layer().layer(inner);
    let mut request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    // A forged `Caller` extension must be ignored.
    request.extensions_mut().insert(Caller::local("forged"));
    if let Some(origin) = origin {
        request.extensions_mut().insert(origin);
    }
    service.call(request).await.unwrap()
}

async fn text(response: Response<Body>) -> String {
    String::from_utf8(to_bytes(response.into_body(), 65536).await.unwrap().to_vec()).unwrap()
}

#[tokio::test]
async fn rest_refusals_have_a_json_body_and_an_http_status() {
    let site = Site::new(CLUSTER);
    let viewer = site.client_of("alice", ApiRole::Viewer, now());
    let viewer = ClientIdentity::from_certificate(&viewer.certificate).unwrap();
    let viewer = Some(Origin::Client("192.0.2.9:1".parse().unwrap(), viewer));

    let unknown = rest(Some(anonymous()), "GET", "/v1/bridges").await;
    assert_eq!(unknown.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(unknown.headers()[header::WWW_AUTHENTICATE], "Bearer");
    let body: serde_json::Value = serde_json::from_str(&text(unknown).await).unwrap();
    assert_eq!(body["error"]["details"][0]["reason"], "UNAUTHENTICATED");

    let refused = rest(viewer.clone(), "POST", "/v1/bridges").await;
    assert_eq!(refused.status(), StatusCode::FORBIDDEN);
    let body: serde_json::Value = serde_json::from_str(&text(refused).await).unwrap();
    assert_eq!(body["error"]["details"][0]["metadata"]["needed"], "provisioner");

    let nowhere = rest(None, "GET", "/v1/bridges").await;
    assert_eq!(nowhere.status(), StatusCode::UNAUTHORIZED);

    let allowed = rest(viewer, "GET", "/v1/bridges").await;
    assert_eq!(text(allowed).await, "alice");
}

#[tokio::test]
async fn a_refused_request_is_read_to_its_end_so_that_http2_delivers_the_answer() {
    let inner =
        tower::service_fn(|_: Request<Body>| async { Ok::<_, !>(Response::new(Body::empty())) });
    let mut service = authenticator(state([]), None).layer().layer(inner);
    let read = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&read);
    let parts = tokio_stream::iter([b"one", b"two"]).map(move |part| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok::<_, !>(part.as_slice())
    });
    let body = Body::from_stream(parts);
    let mut request = Request::builder().method("POST").uri("/v1/bridges").body(body).unwrap();
    request.extensions_mut().insert(anonymous());

    let refused = service.call(request).await.unwrap();

    assert_eq!((refused.status(), read.load(Ordering::Relaxed)), (StatusCode::UNAUTHORIZED, 2));
}

#[tokio::test]
async fn grpc_method_missing_from_the_method_table_returns_unimplemented() {
    let inner =
        tower::service_fn(|_: Request<Body>| async { Ok::<_, !>(Response::new(Body::empty())) });
    let mut service = authenticator(state([]), None).layer().layer(inner);
    for (path, status) in [("/sluice.cluster.v1.Peer/Call", Some("12")), (HEALTH, None)] {
        let mut request = Request::builder()
            .uri(path)
            .header(header::CONTENT_TYPE, "application/grpc")
            .body(Body::empty())
            .unwrap();
        request.extensions_mut().insert(Origin::Local(0));

        let answer = service.call(request).await.unwrap();

        let found = answer.headers().get("grpc-status").map(|status| status.to_str().unwrap());
        assert_eq!(found, status, "{path}");
    }
}
