//! From a connection and the headers of a request to a [`Caller`], or to a refusal that says what is
//! missing. As a layer it stands before every service of the API: what it lets through carries a caller.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use axum::http::{Extensions, HeaderMap, Method, Request, Response};
use bridge_model::replicated::{ApiRole, Replicated, TokenDigest};
use bridge_model::text::Quoted;
use futures_util::future::BoxFuture;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tonic::Status;
use tonic::transport::server::UdsConnectInfo;
use tower::{BoxError, Layer, Service};

use super::accept::Origin;
use super::audit::{Audit, Entry};
use super::identity::{Certified, ClientIdentity};
use super::token::{ApiToken, TokenError};
use super::{Caller, roles, stream};
use crate::Wall;

/// Reads the replicated state.
pub type ReadState = Arc<dyn Fn() -> Arc<Replicated> + Send + Sync>;

/// What a caller has shown. It can be checked again for as long as a response streams.
#[derive(Clone, Debug)]
enum Credential {
    /// The user id of somebody on the local socket.
    Local(u32),
    Certificate(Certified<ClientIdentity>),
    Token(TokenDigest),
}

impl Credential {
    /// A certificate counts before a token.
    fn shown(origin: &Origin, headers: &HeaderMap) -> Result<Self, Failure> {
        match origin {
            Origin::Local(uid) => Ok(Self::Local(*uid)),
            Origin::Client(_, certified) => Ok(Self::Certificate(certified.clone())),
            Origin::Stranger(_) => bearer(headers).map(Self::Token),
            Origin::Member(..) => Err(unknown(
                "a member certificate cannot be used as a client certificate: `sluice cluster certificate` issues one",
            )),
        }
    }
}

/// Tells who sent a request.
#[derive(Clone)]
pub struct Authenticator {
    state: ReadState,
    wall: Wall,
    audit: Option<Audit>,
    refused: Arc<AtomicU64>,
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").field("refused", &self.refused).finish_non_exhaustive()
    }
}

impl Authenticator {
    /// With the state that has the tokens, and the clock by which they end. Known callers whose role does
    /// not allow what they ask for are written to `audit`; strangers are only counted, so that they
    /// cannot push out what is in it.
    pub fn new(state: ReadState, wall: Wall, audit: Option<Audit>) -> Self {
        Self { state, wall, audit, refused: Arc::default() }
    }

    /// As a layer before services.
    pub fn layer(&self) -> AuthenticateLayer {
        AuthenticateLayer { authenticator: self.clone() }
    }

    /// How many requests were refused.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Who sent a request. A certificate counts before a token.
    ///
    /// # Errors
    /// Nobody that is known; the message says why.
    pub fn caller(&self, origin: &Origin, headers: &HeaderMap) -> Result<Caller, Failure> {
        self.identify(&Credential::shown(origin, headers)?, origin.remote())
    }

    fn identify(
        &self,
        credential: &Credential,
        remote: Option<SocketAddr>,
    ) -> Result<Caller, Failure> {
        let (name, role) = match credential {
            Credential::Local(0) => return Ok(Caller::local("root")),
            Credential::Local(uid) => return Ok(Caller::local(&uid.to_string())),
            Credential::Certificate(certified) => {
                (certified.identity.name.clone(), self.certified_role(certified)?)
            }
            Credential::Token(digest) => self.token(*digest)?,
        };
        Ok(Caller { name, role, remote })
    }

    /// Checked with each request: a connection can outlive the certificate that it began with.
    fn certified_role(&self, certified: &Certified<ClientIdentity>) -> Result<ApiRole, Failure> {
        let identity = &certified.identity;
        if certified.not_after < (self.wall)() {
            let end = super::written(certified.not_after);
            return Err(unknown(format!("the certificate of {} expired on {end}", identity.name)));
        }
        let state = (self.state)();
        certified.check_issuers(&state.authorities.retired)?;
        let cluster = state.cluster;
        if identity.cluster != cluster {
            return Err(unknown(format!(
                "the certificate of {} is for cluster {}, and this is cluster {cluster}",
                identity.name, identity.cluster
            )));
        }
        Ok(identity.role)
    }

    fn token(&self, digest: TokenDigest) -> Result<(String, ApiRole), Failure> {
        let (now, state) = ((self.wall)(), (self.state)());
        match state.tokens.api_role(digest, now) {
            // Such a caller would be taken for somebody on the local socket in the history.
            Ok((name, _)) if name.starts_with("local:") => Err(unknown(format!(
                "the token has the name {}, which no token may have",
                Quoted(name)
            ))),
            Ok((name, role)) => Ok((name.to_owned(), role)),
            Err(error) => {
                let known = state.tokens.iter().find(|token| token.digest == digest);
                Err(unknown(known.filter(|token| token.expires <= now).map_or_else(
                    || format!("the token is invalid: {error}"),
                    |token| {
                        let end = super::written(token.expires);
                        format!("the token {} expired on {end}", token.name)
                    },
                )))
            }
        }
    }

    /// Lets a request through or says why not.
    fn admit<B>(&self, request: &Request<B>) -> Result<(Caller, Credential), Failure> {
        let origin = origin(request.extensions())
            .ok_or_else(|| unknown("the origin of the request is unknown"))?;
        let credential = Credential::shown(&origin, request.headers())?;
        let caller = self.identify(&credential, origin.remote())?;
        if is_sent_for_another_site(request) && !matches!(credential, Credential::Token(_)) {
            return Err(unknown(
                "a page of another site made a browser send this request: only a token counts for it",
            ));
        }
        let path = request.uri().path();
        let allowed = if roles::needed(path).is_some() {
            roles::authorise(path, &caller)
        } else if is_grpc(request.headers()) {
            let message = format!(
                "there is no method {path} in sluice {}: check the name, or upgrade this host",
                env!("CARGO_PKG_VERSION")
            );
            Err(Failure::new(ErrorReason::NotInThisRelease, message))
        } else {
            let reads = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
            let needed = if reads { ApiRole::Viewer } else { ApiRole::Provisioner };
            roles::demand(&format!("{} {path}", request.method()), needed, &caller)
        };
        if let (Err(failure), Some(audit)) = (&allowed, &self.audit) {
            audit.record(Entry::new(&caller, path, failure.reason.word()));
        }
        allowed.map(|()| (caller, credential))
    }

    /// What a streaming response to `request` must keep checking. A unary gRPC response is never cut: its
    /// work is done, even if that was to revoke the caller's own token.
    fn recheck<B>(&self, request: &Request<B>, credential: Credential) -> Option<stream::Check> {
        if stream::is_unary(request.uri().path()) || matches!(credential, Credential::Local(_)) {
            return None;
        }
        let authenticator = self.clone();
        Some(Box::new(move || authenticator.identify(&credential, None).map(drop)))
    }
}

/// Where a request comes from, as the listener said.
fn origin(extensions: &Extensions) -> Option<Origin> {
    if let Some(origin) = extensions.get::<Origin>() {
        return Some(origin.clone());
    }
    let local = extensions.get::<UdsConnectInfo>()?;
    Some(Origin::Local(local.peer_cred?.uid()))
}

fn unknown(message: impl Into<String>) -> Failure {
    Failure::new(ErrorReason::Unauthenticated, message)
}

/// The digest of the token in the headers.
fn bearer(headers: &HeaderMap) -> Result<TokenDigest, Failure> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let Some(value) = values.next() else {
        return Err(unknown(
            "no client certificate and no token: present a certificate, or send `authorization: Bearer <token>`",
        ));
    };
    if values.next().is_some() {
        return Err(unknown("there are several `authorization` headers"));
    }
    let text = bearer_text(value)
        .ok_or_else(|| unknown("the `authorization` header is not of the form `Bearer <token>`"))?;
    let token = ApiToken::from_text(text)
        .map_err(|error: TokenError| unknown(format!("the token cannot be used: {error}")))?;
    Ok(token.secret.digest())
}

fn bearer_text(value: &HeaderValue) -> Option<&str> {
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// A browser presents its certificate whichever page makes it send a request (cross-site request
/// forgery). That page cannot read the answer, so only requests that may change something matter.
fn is_sent_for_another_site<B>(request: &Request<B>) -> bool {
    let site = request.headers().get("sec-fetch-site");
    !request.method().is_safe()
        && site.is_some_and(|site| site == "cross-site" || site == "same-site")
}

fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    kind.is_some_and(|kind| kind.starts_with("application/grpc"))
}

/// The refusal as the client understands it: a gRPC status, or JSON as REST answers errors.
fn refusal(failure: Failure, grpc: bool) -> Response<Body> {
    if grpc {
        return Status::from(failure).into_http();
    }
    crate::json::error(&failure.into())
}

/// Reads what is left of a request that nobody wants, for a moment: with HTTP/2, an answer that overtakes the request
/// resets its stream, and clients (curl, for one) then report that instead of the answer.
pub async fn read_to_end<B: HttpBody>(body: B) {
    const PATIENCE: Duration = Duration::from_secs(1);
    let mut body = std::pin::pin!(body);
    let read = async {
        while let Some(Ok(_)) =
            std::future::poll_fn(|context| body.as_mut().poll_frame(context)).await
        {}
    };
    // Whoever sends for longer gets the reset.
    let _ = tokio::time::timeout(PATIENCE, read).await;
}

/// Puts [`Authenticate`] before services.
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

/// A service that only authenticated requests reach, with a [`Caller`] in their extensions. gRPC requests
/// are held against the table of roles; others need the role viewer to read and provisioner for the
/// rest, and their handlers ask [`roles::authorise`] with the method that they stand for.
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
        // Whatever is there was not put there by us.
        request.extensions_mut().remove::<Caller>();
        match self.authenticator.admit(&request) {
            Ok((caller, credential)) => {
                let check = self.authenticator.recheck(&request, credential);
                request.extensions_mut().insert(caller);
                // What is no longer needed should not end up in somebody's log.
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
                self.authenticator.refused.fetch_add(1, Ordering::Relaxed);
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
