//! The first stop of an authenticated request: receives it within the limits, passes it to the gRPC or the REST routes,
//! and ends it at its deadline.
//!
//! gRPC reports errors with HTTP status 200, so no REST request may reach a gRPC service or one of tonic's layers.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::middleware::Next;
use axum::response::Response;
use bridge_model::replicated::ApiRole;
use cluster_security::authenticate::{is_grpc, read_to_end, refusal};
use cluster_security::roles;
use proto::failure::Failure;
use proto::field::bad;
use proto::limits::{APPLY_REQUEST_BYTES, DECODED_REQUEST_BYTES, REQUEST_BYTES};
use proto::v1::ErrorReason;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tower::ServiceExt as _;

use super::caller::caller;
use crate::intake::{Budget, Reader, Rpc};

/// Maximum time until a response begins.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// The paths that take a whole site document.
const APPLY_PATHS: [&str; 2] = ["/sluice.v1.GatewayConfig/Apply", "/v1:apply"];

#[derive(Clone, Debug)]
struct Front {
    grpc: Router,
    rest: Router,
    budgets: Arc<Budgets>,
}

/// One budget for each role, so that readers cannot keep changes out, nor provisioners an administrator.
#[derive(Debug, Default)]
struct Budgets {
    viewers: Budget,
    provisioners: Budget,
    admins: Budget,
}

/// Returns a router that serves gRPC requests from `grpc`, and all others from `rest`.
pub(super) fn router(grpc: Router, rest: Router) -> Router {
    let front = Front { grpc, rest, budgets: Arc::default() };
    Router::new().fallback(serve).with_state(front)
}

/// Middleware that refuses a REST request with the header `grpc-timeout`. tonic enforces that header outside all other
/// layers, so the refusal must be ready at the first poll.
pub(super) async fn refuse_grpc_timeout(request: Request, next: Next) -> Response {
    const HEADER: &str = "grpc-timeout";
    if is_grpc(request.headers()) || !request.headers().contains_key(HEADER) {
        return next.run(request).await;
    }
    tokio::spawn(read_to_end(request.into_body()));
    refusal(bad(HEADER, &"only a gRPC request can have this header: leave it out").into(), false)
}

async fn serve(State(front): State<Front>, request: Request) -> Response {
    let grpc = is_grpc(request.headers());
    front.answer(request, grpc).await.unwrap_or_else(|failure| {
        let mut response = refusal(failure, grpc);
        if grpc {
            // The gRPC protocol requires this header on the refusal of a compressed request.
            let none = HeaderValue::from_static("identity");
            response.headers_mut().insert("grpc-accept-encoding", none);
        }
        response
    })
}

impl Front {
    async fn answer(self, request: Request, grpc: bool) -> Result<Response, Failure> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let (parts, body) = request.into_parts();
        let path = parts.uri.path();
        let (routes, rpc, is_read) = if grpc {
            let unknown = || {
                Failure::new(ErrorReason::NotInThisRelease, format!("there is no method {path}"))
            };
            let is_read = roles::required_role(path) == Some(ApiRole::Viewer);
            (self.grpc, Some(Rpc::find(path).ok_or_else(unknown)?), is_read)
        } else {
            (self.rest, None, roles::is_rest_read(&parts.method, path))
        };
        let budget = match caller(&parts.extensions)?.role {
            ApiRole::Viewer => &self.budgets.viewers,
            ApiRole::Provisioner => &self.budgets.provisioners,
            ApiRole::Admin => &self.budgets.admins,
        };
        let max_len = if APPLY_PATHS.contains(&path) { APPLY_REQUEST_BYTES } else { REQUEST_BYTES };
        let reader = Reader::new(body, max_len, Some(budget.reservation()));
        let received = timeout_at(deadline, receive(reader, rpc, budget)).await;
        let (body, _permit) =
            received.map_err(|_| unchanged("the request was not received and started"))??;
        match timeout_at(deadline, routes.oneshot(Request::from_parts(parts, body))).await {
            Ok(Ok(response)) => Ok(response),
            Err(_) if is_read => Err(unchanged("the answer was not ready")),
            Err(_) => Err(outcome_unknown()),
        }
    }
}

/// Reads a request, and waits until there is room to handle it. A client stream is instead checked as it arrives.
async fn receive(
    mut reader: Reader,
    rpc: Option<&'static Rpc>,
    budget: &Budget,
) -> Result<(Body, Option<OwnedSemaphorePermit>), Failure> {
    let received = match rpc {
        Some(rpc) if rpc.is_client_stream => {
            return Ok((reader.into_body(rpc, DECODED_REQUEST_BYTES), None));
        }
        Some(rpc) => reader.only_message(rpc, DECODED_REQUEST_BYTES).await,
        None => reader.whole().await,
    };
    match received {
        Ok(received) => {
            let permit = budget.admit(received.bytes.len(), received.decoded).await;
            Ok((received.bytes.into(), permit))
        }
        Err(failure) => {
            reader.discard().await;
            Err(failure)
        }
    }
}

fn unchanged(what: &str) -> Failure {
    let seconds = REQUEST_TIMEOUT.as_secs();
    let message = format!("{what} within {seconds} s; nothing was changed: try again");
    Failure::new(ErrorReason::OutcomeUnknown, message).with("changed", &false)
}

fn outcome_unknown() -> Failure {
    let message = format!(
        "the request did not finish within {} s, and the change may or may not have been made: \
         repeat it with the same request id",
        REQUEST_TIMEOUT.as_secs()
    );
    Failure::new(ErrorReason::OutcomeUnknown, message)
}
