//! The table of all REST routes, from which both the router and the OpenAPI description are built.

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
    /// A method of package `sluice.v1`, as `Service/Method`.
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

/// Returns all REST routes.
pub(super) fn all() -> Vec<Route> {
    use Input::{Body, Document, Query, Resource};
    use Operation::Rpc;
    use Verb::{Delete, Get, Patch, Post};
    const COLLECTION: &str = "/v1/{collection}";
    const OBJECT: &str = "/v1/{collection}/{*id}";
    let mut routes = vec![
        route(Get, "/healthz", Operation::Health, super::healthz),
        route(Get, "/openapi.json", Operation::Description, super::description),
        route(Post, "/v1:apply", Rpc("GatewayConfig/Apply", Document), super::apply),
        route(Post, "/v1:reload", Rpc("GatewayConfig/Reload", Body), super::reload),
        route(Post, "/v1:batchChange", Rpc("GatewayConfig/BatchChange", Body), super::batch),
        route(Post, "/v1:confirm", Rpc("GatewayConfig/Confirm", Body), super::confirm),
        route(Post, "/v1:rollback", Rpc("GatewayConfig/Rollback", Body), super::rollback),
        route(Get, "/v1:export", Rpc("GatewayConfig/Export", Query), super::export),
        route(Get, "/v1:watch", Rpc("GatewayConfig/Watch", Query), super::watch),
        route(Get, "/v1/revisions", Rpc("GatewayConfig/ListRevisions", Query), super::revisions),
        route(Get, "/v1/cluster", Rpc("GatewayCluster/GetCluster", Query), super::cluster_overview),
        route(Get, COLLECTION, Rpc("GatewayConfig/ListResources", Query), super::list),
        route(Post, COLLECTION, Rpc("GatewayConfig/CreateResource", Resource), super::create),
        route(Get, OBJECT, Rpc("GatewayConfig/GetResource", Query), super::fetch),
        route(Patch, OBJECT, Rpc("GatewayConfig/UpdateResource", Resource), super::update),
        route(Delete, OBJECT, Rpc("GatewayConfig/DeleteResource", Query), super::remove),
    ];
    routes.extend(host_state());
    routes
}

/// Returns the routes that read the state of one host. Their paths must not collide with a collection, such as
/// `tunnels`.
fn host_state() -> Vec<Route> {
    macro_rules! reads {
        ($($path:literal => $method:literal ($request:ident) -> $answer:ident;)*) => {
            vec![$(read::<v1::$request, v1::$answer>($path, $method)),*]
        };
    }
    reads! {
        "/v1/status" => "GatewayState/GetStatus"(GetStatusRequest) -> Status;
        "/v1/ports" => "GatewayState/ListPorts"(ListPortsRequest) -> ListPortsResponse;
        "/v1/interfaces" => "GatewayState/ListInterfaces"(ListInterfacesRequest) -> ListInterfacesResponse;
        "/v1/macs" => "GatewayState/ListMacs"(ListMacsRequest) -> ListMacsResponse;
        "/v1/drops" => "GatewayState/ListDrops"(ListDropsRequest) -> ListDropsResponse;
        "/v1/accounting" => "GatewayState/GetAccounting"(GetAccountingRequest) -> Accounting;
        "/v1/neighbors" => "GatewayState/ListNeighbors"(ListNeighborsRequest) -> ListNeighborsResponse;
        "/v1/peers" => "GatewayState/ListTunnels"(ListTunnelsRequest) -> ListTunnelsResponse;
        "/v1/underlay" => "GatewayState/ListUnderlay"(ListUnderlayRequest) -> ListUnderlayResponse;
        "/v1/fabric" => "GatewayFabric/GetFabric"(GetFabricRequest) -> FabricStatus;
        "/v1/fabricEntries" => "GatewayFabric/ListFabricEntries"(ListFabricEntriesRequest) -> ListFabricEntriesResponse;
        "/v1/lagStatus" => "GatewayLags/ListLags"(ListLagsRequest) -> ListLagsResponse;
        "/v1/suppressionEntries" => "GatewaySuppression/ListSuppressionEntries"(ListSuppressionEntriesRequest) -> ListSuppressionEntriesResponse;
        "/v1/events" => "GatewayEvents/ListEvents"(ListEventsRequest) -> ListEventsResponse;
        "/v1/macHistory" => "GatewayEvents/ListMacHistory"(ListMacHistoryRequest) -> ListMacHistoryResponse;
    }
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

/// The gRPC path of a method that the table names.
pub(super) fn grpc_path(method: &str) -> String {
    format!("/sluice.v1.{method}")
}
