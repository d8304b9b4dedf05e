//! The REST routes, read from the method table. Both the router and the OpenAPI description are built from them.

use axum::extract::State;
use axum::handler::Handler;
use axum::http::request::Parts;
use axum::routing::{MethodFilter, MethodRouter, on};
use prost::{Message, Name};
use proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Services;

/// An HTTP method on a path.
pub(super) struct Route {
    pub(super) verb: Verb,
    /// The path in axum's syntax.
    pub(super) path: &'static str,
    pub(super) operation: Operation,
    pub(super) handler: MethodRouter<Services>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Get,
    Post,
    Patch,
    Delete,
}

/// The operation behind a route.
#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    /// A method of package `sluice.v1`, by its gRPC path.
    Rpc(&'static str, Input),
    Health,
    Description,
}

/// The location of a request's fields, apart from those in the path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// All fields are query parameters.
    Query,
    /// All fields are query parameters, and `host` selects the member that responds.
    HostQuery,
    /// All fields are in the JSON body.
    Body,
    /// All fields are in the JSON body, or the body is the YAML `document` and the other fields are query parameters.
    Document,
    /// The body is the `resource` field, and the other fields are query parameters.
    Resource,
}

/// Builds the route for one `rest` entry of the method table. The route either calls the named handler or reads one
/// host's state.
macro_rules! rpc_route {
    ($method:literal, ($verb:ident $path:literal, $input:ident, $handler:ident)) => {
        route(Verb::$verb, $path, Operation::Rpc($method, Input::$input), super::$handler)
    };
    ($method:literal, (Get $path:literal, $request:ident -> $answer:ident)) => {
        read::<v1::$request, v1::$answer>($path, $method)
    };
}

/// Expands the `rest` column of the method table.
macro_rules! rpc_routes {
    ($(
        $method:literal => $role:ident, $relaying:ident $(, rest: $rest:tt)? $(, audit: $audit:tt)?;
    )*) => {
        vec![$($(rpc_route!($method, $rest),)?)*]
    };
}

/// Returns all REST routes.
pub(super) fn all() -> Vec<Route> {
    let mut routes = vec![
        route(Verb::Get, "/healthz", Operation::Health, super::healthz),
        route(Verb::Get, "/openapi.json", Operation::Description, super::description),
    ];
    routes.extend(cluster_security::method_table!(rpc_routes));
    routes
}

fn route<T: 'static>(
    verb: Verb,
    path: &'static str,
    operation: Operation,
    handler: impl Handler<T, Services>,
) -> Route {
    let filter = match verb {
        Verb::Get => MethodFilter::GET,
        Verb::Post => MethodFilter::POST,
        Verb::Patch => MethodFilter::PATCH,
        Verb::Delete => MethodFilter::DELETE,
    };
    Route { verb, path, operation, handler: on(filter, handler) }
}

fn read<Q, A>(path: &'static str, method: &'static str) -> Route
where
    Q: Name + DeserializeOwned + 'static,
    A: Message + Default + Serialize + 'static,
{
    let handler = move |State(services): State<Services>, parts: Parts| {
        super::host_state::<Q, A>(services, method, parts)
    };
    route(Verb::Get, path, Operation::Rpc(method, Input::HostQuery), handler)
}
