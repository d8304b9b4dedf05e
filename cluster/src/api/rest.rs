//! The REST API: converts paths and queries to service requests, and returns the responses as proto3 JSON. Site
//! validation and access control are left to the services.

mod body;
mod openapi;
mod query;
mod routes;

use std::sync::LazyLock;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{Path, RawPathParams, Request as HttpRequest, State};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderValue, IF_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use bridge_model::text::Quoted;
use bridge_model::topology::Kind;
use cluster_security::authenticate::read_to_end;
use cluster_security::json::{error, error_body, response};
use prost::{Message, Name};
use proto::failure::Failure;
use proto::field::bad;
use proto::v1;
use proto::v1::gateway_cluster_server::GatewayCluster as _;
use proto::v1::gateway_config_server::GatewayConfig as _;
use proto::v1::gateway_readiness_server::GatewayReadiness as _;
use proto::v1::gateway_rebalance_server::GatewayRebalance as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_stream::StreamExt as _;
use tonic::{Request, Status};

use self::body::body;
use self::query::Query;
use super::caller::caller;
use super::config::SizeBudget;
use super::readiness::ReadinessService;
use super::{ClusterService, ConfigService, ReadTarget, Relay};

/// The state shared by the REST handlers.
#[derive(Clone, Debug)]
struct Services {
    config: ConfigService,
    cluster: ClusterService,
    relay: Relay,
}

/// The result of a REST handler.
type HandlerResult = Result<Response, RestError>;

/// An error that is returned as JSON.
struct RestError(Status);

impl<E: Into<Status>> From<E> for RestError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for RestError {
    fn into_response(self) -> Response {
        error(&self.0)
    }
}

/// Builds the router for all REST routes.
pub(super) fn router(config: ConfigService, cluster: ClusterService, relay: Relay) -> Router {
    let routes = routes::all().into_iter();
    routes
        .fold(Router::new(), |router, route| router.route(route.path, route.handler))
        .route_layer(from_fn(require_utf8_path))
        .method_not_allowed_fallback(wrong_method)
        .fallback(unknown_path)
        .with_state(Services { config, cluster, relay })
}

#[cfg(test)]
pub(super) fn route_count() -> usize {
    routes::all().len()
}

async fn unknown_path(uri: Uri) -> Response {
    let path = uri.path();
    let message = format!("there is nothing at {path}: resources are at /v1/<collection>/<name>");
    error(&Status::not_found(message))
}

/// Refuses a path that is not UTF-8 with a JSON error. Without this, axum would refuse it in plain text.
async fn require_utf8_path(
    parameters: Result<RawPathParams, RawPathParamsRejection>,
    request: HttpRequest,
    next: Next,
) -> Response {
    if parameters.is_ok() {
        return next.run(request).await;
    }
    error(&bad("path", &"its percent-encoded bytes are not UTF-8").into())
}

/// Responds to an HTTP method that a known path does not support.
pub(super) async fn wrong_method(request: HttpRequest) -> Response {
    let message = format!("{} is not allowed on {}", request.method(), request.uri().path());
    read_to_end(request.into_body()).await;
    let mut response = error(&Status::unimplemented(message));
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response
}

/// Builds a service request from an HTTP request, keeping the caller that the listener authenticated.
fn service_request<T>(parts: &Parts, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(agent) =
        parts.headers.get("user-agent").and_then(|it| it.to_str().ok()?.parse().ok())
    {
        request.metadata_mut().insert("user-agent", agent);
    }
    request.extensions_mut().insert(SizeBudget::UNLIMITED);
    if let Some(caller) = parts.extensions.get::<cluster_security::Caller>() {
        request.extensions_mut().insert(caller.clone());
    }
    request
}

/// Serialises a message as a JSON response.
fn json(code: StatusCode, message: &impl Serialize) -> HandlerResult {
    let text = serde_json::to_vec(message)
        .map_err(|error| Failure::new(v1::ErrorReason::Internal, error.to_string()))?;
    Ok(response(code, text))
}

/// Converts a service's response to a JSON response with status 200.
fn message(answer: &tonic::Response<impl Serialize>) -> HandlerResult {
    json(StatusCode::OK, answer.get_ref())
}

/// Splits an HTTP request into its head and its body, which [`super::front`] has received and limited.
async fn split_request(request: HttpRequest) -> Result<(Parts, Bytes), Status> {
    let (parts, body) = request.into_parts();
    Ok((parts, to_bytes(body, usize::MAX).await.map_err(|why| bad("body", &why))?))
}

/// Handles a request whose body is the request message.
async fn handle_post<T: DeserializeOwned + Name, A: Serialize>(
    request: HttpRequest,
    method: impl AsyncFnOnce(Request<T>) -> Result<tonic::Response<A>, Status>,
) -> HandlerResult {
    let (parts, bytes) = split_request(request).await?;
    message(&method(service_request(&parts, body(&bytes)?)).await?)
}

async fn healthz(State(services): State<Services>) -> (StatusCode, String) {
    super::health::probe(&services.cluster.conditions())
}

async fn description() -> Response {
    static TEXT: LazyLock<String> = LazyLock::new(|| openapi::document().to_string());
    response(StatusCode::OK, TEXT.clone().into_bytes())
}

/// Handles `method`, which reads the state of this host or of the host named in the query.
async fn host_state<Q, A>(services: Services, method: &'static str, parts: Parts) -> HandlerResult
where
    Q: Name + DeserializeOwned,
    A: Message + Default + Serialize,
{
    let query = Query::new(&parts)?;
    let (host, request) = (query.text(query::HOST), query.message::<Q>()?);
    query.end()?;
    let caller = caller(&parts.extensions)?;
    let target = ReadTarget { caller: &caller, host: &host, method };
    let answer: A = services.relay.read(target, &request).await?;
    json(StatusCode::OK, &answer)
}

async fn apply(State(services): State<Services>, request: HttpRequest) -> HandlerResult {
    let (parts, bytes) = split_request(request).await?;
    let query = Query::new(&parts)?;
    let is_yaml = |kind: &HeaderValue| kind.to_str().is_ok_and(|kind| kind.contains("yaml"));
    let request = if parts.headers.get(CONTENT_TYPE).is_some_and(is_yaml) {
        // The body is the raw document, as sent by `curl --data-binary @site.yaml`.
        v1::ApplyRequest {
            document: body::text(&bytes)?,
            source_name: query.text("sourceName"),
            prune: query.flag("prune")?,
            validate_only: query.flag("validateOnly")?,
            expected_revision: query.number("expectedRevision")?,
            request_id: query.text("requestId"),
            confirm_timeout: query.duration("confirmTimeout")?,
            allow_empty: query.flag("allowEmpty")?,
            owner: query.text("owner"),
            force: query.flag("force")?,
        }
    } else {
        body(&bytes)?
    };
    query.end()?;
    message(&services.config.apply(service_request(&parts, request)).await?)
}

async fn reload(State(services): State<Services>, request: HttpRequest) -> HandlerResult {
    handle_post(request, async |request| services.config.reload(request).await).await
}

async fn batch(State(services): State<Services>, request: HttpRequest) -> HandlerResult {
    handle_post(request, async |request| services.config.batch_change(request).await).await
}

async fn confirm(State(services): State<Services>, request: HttpRequest) -> HandlerResult {
    handle_post(request, async |request| services.config.confirm(request).await).await
}

async fn rollback(State(services): State<Services>, request: HttpRequest) -> HandlerResult {
    handle_post(request, async |request| services.config.rollback(request).await).await
}

async fn wait_ready(State(services): State<Services>, request: HttpRequest) -> HandlerResult {
    let service = ReadinessService::new(services.config);
    handle_post(request, async |request| service.wait_ready(request).await).await
}

async fn rebalance(State(services): State<Services>, request: HttpRequest) -> HandlerResult {
    handle_post(request, async |request| services.cluster.rebalance(request).await).await
}

async fn export(State(services): State<Services>, parts: Parts) -> HandlerResult {
    Query::new(&parts)?.end()?;
    message(&services.config.export(service_request(&parts, v1::ExportRequest {})).await?)
}

async fn revisions(State(services): State<Services>, parts: Parts) -> HandlerResult {
    let query = Query::new(&parts)?;
    let request = v1::ListRevisionsRequest {
        page_size: query.number("pageSize")?,
        page_token: query.text("pageToken"),
        object: query.text("object"),
        revision: query.number("revision")?,
    };
    query.end()?;
    message(&services.config.list_revisions(service_request(&parts, request)).await?)
}

async fn cluster_overview(State(services): State<Services>, parts: Parts) -> HandlerResult {
    Query::new(&parts)?.end()?;
    message(&services.cluster.get_cluster(service_request(&parts, v1::GetClusterRequest {})).await?)
}

/// Returns the protobuf `ResourceKind` number of a collection.
fn kind(collection: &str) -> Result<i32, Status> {
    let kind = Kind::from_collection(collection).ok_or_else(|| {
        let known: Vec<_> = Kind::ALL.iter().map(|kind| kind.collection()).collect();
        let known = known.join(", ");
        Status::not_found(format!(
            "{} is not a collection: expected one of {known}",
            Quoted(collection)
        ))
    })?;
    Ok(proto::resource::resource_kind(kind).into())
}

async fn list(
    State(services): State<Services>,
    Path(collection): Path<String>,
    parts: Parts,
) -> HandlerResult {
    let query = Query::new(&parts)?;
    let request = v1::ListResourcesRequest {
        kind: kind(&collection)?,
        page_size: query.number("pageSize")?,
        page_token: query.text("pageToken"),
        label_selector: query.text("labelSelector"),
        filter: query.text("filter"),
        brief_status: query.flag("briefStatus")?,
        local_conditions: query.flag("localConditions")?,
        owner: query.text("owner"),
    };
    query.end()?;
    message(&services.config.list_resources(service_request(&parts, request)).await?)
}

async fn fetch(
    State(services): State<Services>,
    Path((collection, id)): Path<(String, String)>,
    parts: Parts,
) -> HandlerResult {
    Query::new(&parts)?.end()?;
    let request = v1::GetResourceRequest { name: format!("{collection}/{id}") };
    let resource = services.config.get_resource(service_request(&parts, request)).await?;
    with_etag(resource.get_ref())
}

/// Returns an object as JSON, with its etag in the `ETag` header.
fn with_etag(resource: &v1::Resource) -> HandlerResult {
    let etag = HeaderValue::from_str(&format!("\"{}\"", resource.etag)).ok();
    let mut response = json(StatusCode::OK, resource)?;
    response.headers_mut().extend(etag.map(|etag| (ETAG, etag)));
    Ok(response)
}

/// Returns the etag of the `If-Match` header, or an empty string without one.
fn if_match(headers: &HeaderMap) -> Result<String, Status> {
    let Some(value) = headers.get(IF_MATCH) else { return Ok(String::new()) };
    let text = value.to_str().unwrap_or_default().trim();
    let quoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    Ok(quoted.ok_or_else(|| bad("If-Match", &"expected one etag in quotes"))?.to_owned())
}

async fn create(
    State(services): State<Services>,
    Path(collection): Path<String>,
    request: HttpRequest,
) -> HandlerResult {
    kind(&collection)?;
    let (parts, bytes) = split_request(request).await?;
    let query = Query::new(&parts)?;
    let resource: v1::Resource = body(&bytes)?;
    let is_elsewhere = !resource.name.is_empty()
        && resource.name.split_once('/').is_none_or(|(found, _)| found != collection);
    if is_elsewhere {
        let why = format!("{} does not belong in {collection}", Quoted(&resource.name));
        return Err(bad("resource.name", &why).into());
    }
    let request = v1::CreateResourceRequest {
        resource: Some(resource),
        request_id: query.text("requestId"),
        validate_only: query.flag("validateOnly")?,
        owner: query.text("owner"),
        force: query.flag("force")?,
        confirm_timeout: query.duration("confirmTimeout")?,
    };
    query.end()?;
    let is_done = !request.validate_only;
    let answer =
        services.config.create_resource(service_request(&parts, request)).await?.into_inner();
    json(if is_done { StatusCode::CREATED } else { StatusCode::OK }, &answer)
}

async fn update(
    State(services): State<Services>,
    Path((collection, id)): Path<(String, String)>,
    request: HttpRequest,
) -> HandlerResult {
    let (parts, bytes) = split_request(request).await?;
    let query = Query::new(&parts)?;
    let mut resource: v1::Resource = body(&bytes)?;
    let name = format!("{collection}/{id}");
    if !resource.name.is_empty() && resource.name != name {
        let why = format!("{}, but the path says {name}", Quoted(&resource.name));
        return Err(bad("resource.name", &why).into());
    }
    resource.name = name;
    if resource.etag.is_empty() {
        resource.etag = if_match(&parts.headers)?;
    }
    let mask = query.text("updateMask");
    let paths: Vec<_> =
        mask.split(',').filter(|path| !path.is_empty()).map(str::to_owned).collect();
    let request = v1::UpdateResourceRequest {
        resource: Some(resource),
        update_mask: Some(pbjson_types::FieldMask { paths }),
        allow_missing: query.flag("allowMissing")?,
        request_id: query.text("requestId"),
        validate_only: query.flag("validateOnly")?,
        owner: query.text("owner"),
        force: query.flag("force")?,
        confirm_timeout: query.duration("confirmTimeout")?,
    };
    query.end()?;
    message(&services.config.update_resource(service_request(&parts, request)).await?)
}

async fn remove(
    State(services): State<Services>,
    Path((collection, id)): Path<(String, String)>,
    parts: Parts,
) -> HandlerResult {
    let query = Query::new(&parts)?;
    let etag = query.text("etag");
    let request = v1::DeleteResourceRequest {
        name: format!("{collection}/{id}"),
        etag: if etag.is_empty() { if_match(&parts.headers)? } else { etag },
        allow_missing: query.flag("allowMissing")?,
        request_id: query.text("requestId"),
        validate_only: query.flag("validateOnly")?,
        owner: query.text("owner"),
        force: query.flag("force")?,
        confirm_timeout: query.duration("confirmTimeout")?,
    };
    query.end()?;
    message(&services.config.delete_resource(service_request(&parts, request)).await?)
}

/// Streams events as JSON lines, or as server-sent events if the client accepts those. An error that ends the stream is
/// sent as the last line.
async fn watch(State(services): State<Services>, parts: Parts) -> HandlerResult {
    let query = Query::new(&parts)?;
    let kinds = query.texts("kinds");
    let request = v1::WatchRequest {
        start_revision: query.number("startRevision")?,
        kinds: kinds.iter().map(|collection| kind(collection)).collect::<Result<_, _>>()?,
        progress: query.duration("progress")?,
        owner: query.text("owner"),
    };
    query.end()?;
    let accept = parts.headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    let is_sse = accept.is_some_and(|accept| accept.contains("text/event-stream"));
    let events = services.config.watch(service_request(&parts, request)).await?.into_inner();
    let lines = events.map(move |event| {
        let line = match &event {
            Ok(event) => serde_json::to_string(event)?,
            Err(status) => error_body(status).to_string(),
        };
        Ok::<_, serde_json::Error>(match (is_sse, &event) {
            (false, _) => format!("{line}\n"),
            (true, Ok(event)) => format!("id: {}\ndata: {line}\n\n", event.revision),
            (true, Err(_)) => format!("event: error\ndata: {line}\n\n"),
        })
    });
    let kind = if is_sse { "text/event-stream" } else { "application/x-ndjson" };
    let headers = [(CONTENT_TYPE, kind), (CACHE_CONTROL, "no-store")];
    Ok((headers, Body::from_stream(lines)).into_response())
}
