//! Derives a [`Caller`] from a request's connection and headers, or refuses the request with the reason. As a layer it
//! runs before every API service, so each request that reaches one carries a caller.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use axum::http::{Extensions, HeaderMap, Request, Response};
use bridge_model::replicated::{ApiRole, Replicated, Scope, TokenDigest};
use bridge_model::text::Quoted;
use futures_util::future::BoxFuture;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tonic::Status;
use tonic::transport::server::UdsConnectInfo;
use tower::{BoxError, Layer, Service};

use super::accept::Origin;
use super::audit::{Audit, Entry};
use super::clients::Clients;
use super::identity::{Certified, ClientIdentity};
use super::token::{ApiToken, TokenError};
use super::{Caller, roles, stream};
use crate::Wall;

/// Reads the replicated state, or fails if the member does not have it.
pub type ReadState = Arc<dyn Fn() -> Result<Arc<Replicated>, Failure> + Send + Sync>;

/// The credential that a caller presented. It can be rechecked for as long as a response streams.
#[derive(Clone, Debug)]
enum Credential {
    /// The user ID of a process on the local socket.
    Local(u32),
    Certificate(Certified<ClientIdentity>),
    Token(TokenDigest),
}

impl Credential {
    /// Extracts the credential of a request. A certificate takes precedence over a token.
    fn presented(origin: &Origin, headers: &HeaderMap) -> Result<Self, Failure> {
        match origin {
            Origin::Local(uid) => Ok(Self::Local(*uid)),
            Origin::Client(_, certified) => Ok(Self::Certificate(certified.clone())),
            Origin::Anonymous(_) => bearer(headers).map(Self::Token),
            Origin::Member(..) => Err(unauthenticated(
                "a member certificate cannot be used as a client certificate: `sluice cluster certificate` issues one",
            )),
        }
    }
}

/// Identifies the caller of a request.
#[derive(Clone)]
pub struct Authenticator {
    state: ReadState,
    wall: Wall,
    audit: Option<Audit>,
    clients: Arc<Clients>,
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

impl Authenticator {
    /// Creates an authenticator. `state` provides the tokens, and `wall` is the clock for their expiry. Authenticated
    /// callers that lack the required role are recorded in `audit`. Unauthenticated ones are only counted, so that they
    /// cannot flood the log.
    pub fn new(state: ReadState, wall: Wall, audit: Option<Audit>) -> Self {
        Self { state, wall, audit, clients: Arc::default() }
    }

    /// Records the presented credentials and the refusals in `clients`.
    #[must_use]
    pub fn recording(self, clients: Arc<Clients>) -> Self {
        Self { clients, ..self }
    }

    /// Returns a Tower layer that authenticates requests.
    pub fn layer(&self) -> AuthenticateLayer {
        AuthenticateLayer { authenticator: self.clone() }
    }

    /// Identifies the caller of a request. A certificate takes precedence over a token.
    ///
    /// # Errors
    /// Fails with the reason if the caller cannot be authenticated.
    pub fn caller(&self, origin: &Origin, headers: &HeaderMap) -> Result<Caller, Failure> {
        self.identify(&Credential::presented(origin, headers)?, origin.remote())
    }

    fn identify(
        &self,
        credential: &Credential,
        remote: Option<SocketAddr>,
    ) -> Result<Caller, Failure> {
        let (name, role, scope) = match credential {
            Credential::Local(0) => return Ok(Caller::local("root")),
            Credential::Local(uid) => return Ok(Caller::local(&uid.to_string())),
            Credential::Certificate(certified) => {
                let ClientIdentity { name, scope, .. } = &certified.identity;
                (name.clone(), self.certified_role(certified)?, scope.clone())
            }
            Credential::Token(digest) => self.token(*digest)?,
        };
        Ok(Caller { name, role, remote, scope })
    }

    /// The state that credentials are checked against. The caller is still a stranger, so a failure omits its details.
    fn state(&self) -> Result<Arc<Replicated>, Failure> {
        let message = "this member does not know the site, so it cannot check credentials: ask \
                       another member, or run `sluice status` on this one";
        (self.state)().map_err(|cause| Failure::new(cause.reason, message))
    }

    /// Validates a client certificate and returns its role. Runs for each request, because a connection can outlive its
    /// certificate.
    fn certified_role(&self, certified: &Certified<ClientIdentity>) -> Result<ApiRole, Failure> {
        let identity = &certified.identity;
        if certified.not_after < (self.wall)() {
            let end = super::format_time(certified.not_after);
            return Err(unauthenticated(format!(
                "the certificate of {} expired on {end}",
                identity.name
            )));
        }
        let state = self.state()?;
        certified.check_issuers(&state.ca_state.retired)?;
        let cluster = state.cluster;
        if identity.cluster != cluster {
            return Err(unauthenticated(format!(
                "the certificate of {} is for cluster {}, and this is cluster {cluster}",
                identity.name, identity.cluster
            )));
        }
        self.clients.record_certificate(certified, (self.wall)());
        Ok(identity.role)
    }

    fn token(&self, digest: TokenDigest) -> Result<(String, ApiRole, Scope), Failure> {
        let (now, state) = ((self.wall)(), self.state()?);
        let known = self.clients.record_token(digest, &state.tokens, now);
        match state.tokens.api_role(digest, now) {
            // Refuse a token named `local:...`, because the history would show its caller as a user of the local
            // socket.
            Ok((token, _)) if token.name.starts_with("local:") => Err(unauthenticated(format!(
                "the token has the name {}, which no token may have",
                Quoted(&token.name)
            ))),
            Ok((token, role)) => Ok((token.name.clone(), role, token.scope.clone())),
            Err(error) => {
                Err(unauthenticated(known.filter(|token| token.expires <= now).map_or_else(
                    || format!("the token is invalid: {error}"),
                    |token| {
                        let end = super::format_time(token.expires);
                        format!("the token {} expired on {end}", token.name)
                    },
                )))
            }
        }
    }

    /// Authenticates and authorises a request.
    fn admit<B>(&self, request: &Request<B>) -> Result<(Caller, Credential), Failure> {
        let origin = origin(request.extensions())
            .ok_or_else(|| unauthenticated("the origin of the request is unknown"))?;
        let credential = Credential::presented(&origin, request.headers())?;
        let caller = self.identify(&credential, origin.remote())?;
        if is_cross_site_write(request) && !matches!(credential, Credential::Token(_)) {
            return Err(unauthenticated(
                "a page of another site made a browser send this request: only a token counts for it",
            ));
        }
        let path = request.uri().path();
        let allowed = if roles::required_role(path).is_some() {
            roles::authorise(path, &caller)
        } else if is_grpc(request.headers()) {
            let message = format!(
                "there is no method {path} in sluice {}: check the name, or upgrade this host",
                env!("CARGO_PKG_VERSION")
            );
            Err(Failure::new(ErrorReason::NotInThisRelease, message))
        } else {
            let reads = roles::is_rest_read(request.method(), path);
            let needed = if reads { ApiRole::Viewer } else { ApiRole::Provisioner };
            roles::require_role(&format!("{} {path}", request.method()), needed, &caller)
        };
        if let (Err(failure), Some(audit)) = (&allowed, &self.audit) {
            audit.record(Entry::new(&caller, path, failure.reason.word()));
        }
        allowed.map(|()| (caller, credential))
    }

    /// Returns the credential check to repeat while the response to `request` streams, or `None` for a local caller or
    /// a unary gRPC method. A unary response is never cut off, because its work is already done, even if that work
    /// revoked the caller's own token.
    fn recheck<B>(&self, request: &Request<B>, credential: Credential) -> Option<stream::Check> {
        if stream::is_unary(request.uri().path()) || matches!(credential, Credential::Local(_)) {
            return None;
        }
        let authenticator = self.clone();
        Some(Box::new(move || authenticator.identify(&credential, None).map(drop)))
    }
}

/// Returns the origin that the listener stored in a request's extensions.
fn origin(extensions: &Extensions) -> Option<Origin> {
    if let Some(origin) = extensions.get::<Origin>() {
        return Some(origin.clone());
    }
    let local = extensions.get::<UdsConnectInfo>()?;
    Some(Origin::Local(local.peer_cred?.uid()))
}

fn unauthenticated(message: impl Into<String>) -> Failure {
    Failure::new(ErrorReason::Unauthenticated, message)
}

/// Returns the digest of the bearer token in the headers.
fn bearer(headers: &HeaderMap) -> Result<TokenDigest, Failure> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let Some(value) = values.next() else {
        return Err(unauthenticated(
            "no client certificate and no token: present a certificate, or send `authorization: Bearer <token>`",
        ));
    };
    if values.next().is_some() {
        return Err(unauthenticated("there are several `authorization` headers"));
    }
    let text = bearer_text(value).ok_or_else(|| {
        unauthenticated("the `authorization` header is not of the form `Bearer <token>`")
    })?;
    let token = ApiToken::from_text(text).map_err(|error: TokenError| {
        unauthenticated(format!("the token cannot be used: {error}"))
    })?;
    Ok(token.secret.digest())
}

fn bearer_text(value: &HeaderValue) -> Option<&str> {
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Whether a browser sent this mutating request on behalf of another site. A browser presents its certificate for any
/// page (cross-site request forgery). That page cannot read the response, so only requests that may change something
/// matter.
fn is_cross_site_write<B>(request: &Request<B>) -> bool {
    let site = request.headers().get("sec-fetch-site");
    !request.method().is_safe()
        && site.is_some_and(|site| site == "cross-site" || site == "same-site")
}

/// Whether the request with these headers is gRPC. Any other is REST.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    kind.is_some_and(|kind| kind.starts_with("application/grpc"))
}

/// Formats a refusal for the client: a gRPC status, or a REST error in JSON.
pub fn refusal(failure: Failure, grpc: bool) -> Response<Body> {
    if grpc {
        return Status::from(failure).into_http();
    }
    crate::json::error(&failure.into())
}

/// Briefly drains the body of a refused request. With HTTP/2, a response that overtakes the request resets the stream,
/// and clients such as curl then report the reset instead of the response.
pub async fn read_to_end<B: HttpBody>(body: B) {
    const TIMEOUT: Duration = Duration::from_secs(1);
    let mut body = std::pin::pin!(body);
    let read = async {
        while let Some(Ok(_)) =
            std::future::poll_fn(|context| body.as_mut().poll_frame(context)).await
        {}
    };
    // Stop draining after the timeout; a client that is still sending then gets a stream reset.
    let _ = tokio::time::timeout(TIMEOUT, read).await;
}

/// A Tower layer that wraps services in [`Authenticate`].
#[derive(Clone, Debug)]
pub struct AuthenticateLayer {
    authenticator: Authenticator,
}

impl<S> Layer<S> for AuthenticateLayer {
    type Service = Authenticate<S>;

    fn layer(&self, inner: S) -> Authenticate<S> {
        Authenticate { inner, authenticator: self.authenticator.clone() }
    }
}

/// A service wrapper that passes on only authenticated requests, with a [`Caller`] in their extensions. gRPC requests
/// are checked against the method table. Other requests need the viewer role to read and provisioner for the rest, and
/// their handlers call [`roles::authorise`] with the equivalent method.
#[derive(Clone, Debug)]
pub struct Authenticate<S> {
    inner: S,
    authenticator: Authenticator,
}

impl<S, B, R> Service<Request<B>> for Authenticate<S>
where
    B: HttpBody + Send + 'static,
    B::Data: Send,
    S: Service<Request<B>, Response = Response<R>>,
    S::Future: Send + 'static,
    R: HttpBody<Data = Bytes> + Send + 'static,
    R::Error: Into<BoxError>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        // Do not trust a `Caller` that this layer did not insert.
        request.extensions_mut().remove::<Caller>();
        match self.authenticator.admit(&request) {
            Ok((caller, credential)) => {
                let check = self.authenticator.recheck(&request, credential);
                request.extensions_mut().insert(caller);
                // Remove the token, so that it cannot end up in a log.
                request.headers_mut().remove(AUTHORIZATION);
                let answer = self.inner.call(request);
                Box::pin(async {
                    let response = answer.await?.map(Body::new);
                    Ok(match check {
                        Some(check) => stream::while_valid(response, check),
                        None => response,
                    })
                })
            }
            Err(failure) => {
                self.authenticator.clients.record_refusal();
                tracing::debug!(path = request.uri().path(), %failure, "a request was refused");
                let response = refusal(failure, is_grpc(request.headers()));
                Box::pin(async {
                    read_to_end(request.into_body()).await;
                    Ok(response)
                })
            }
        }
    }
}
