//! The table of API methods. Each row declares one RPC: its role, relaying, REST route and audited objects.

use bridge_model::replicated::ApiRole;

/// Passes all rows of the method table to the macro `$reader`. Each reader expands only its own columns, so the names
/// in a column resolve in that reader's module.
///
/// A row has these columns, of which the last two are optional:
///
/// 1. The gRPC path, and the minimum [`ApiRole`]. A method without a row is refused.
/// 2. The [`Relaying`].
/// 3. `rest`, read by `cluster/src/api/rest/routes.rs`. `(Verb "path", Input, handler)` names a handler in `rest.rs`.
///    `(Get "path", Request -> Response)` reads the state of one host and needs no handler; its path must not collide
///    with a collection, such as `tunnels`.
/// 4. `audit`, read by `audit/objects.rs`, for each method above the viewer role. An entry implements
///    [`Audited`](crate::audit::Audited) for the request or the result: the type, then optionally the names of its
///    objects and the field that marks a dry run. A type that several methods use has one entry. The result of a site
///    change is a type of the `cluster` crate, which implements the trait itself.
#[macro_export]
macro_rules! method_table {
    ($reader:ident) => {
        $reader! {
            "/sluice.v1.GatewayConfig/Apply" => Provisioner, Local,
                rest: (Post "/v1:apply", Document, apply),
                audit: { v1::ApplyRequest, |_it| None, dry_run: validate_only; };
            // `Reload` needs the admin role because it applies a file on the host, which only the host's administrators
            // can have written.
            "/sluice.v1.GatewayConfig/Reload" => Admin, Local,
                rest: (Post "/v1:reload", Body, reload),
                audit: { v1::ReloadRequest, |_it| None, dry_run: validate_only; };
            "/sluice.v1.GatewayConfig/Export" => Viewer, Local,
                rest: (Get "/v1:export", Query, export);
            "/sluice.v1.GatewayConfig/ExportStream" => Viewer, Local;
            "/sluice.v1.GatewayConfig/GetResource" => Viewer, Local,
                rest: (Get "/v1/{collection}/{*id}", Query, fetch);
            "/sluice.v1.GatewayConfig/ListResources" => Viewer, Local,
                rest: (Get "/v1/{collection}", Query, list);
            "/sluice.v1.GatewayConfig/CreateResource" => Provisioner, Local,
                rest: (Post "/v1/{collection}", Resource, create),
                audit: {
                    v1::CreateResourceRequest, |it| resource(it.resource.as_ref()),
                        dry_run: validate_only;
                };
            "/sluice.v1.GatewayConfig/UpdateResource" => Provisioner, Local,
                rest: (Patch "/v1/{collection}/{*id}", Resource, update),
                audit: {
                    v1::UpdateResourceRequest, |it| resource(it.resource.as_ref()),
                        dry_run: validate_only;
                };
            "/sluice.v1.GatewayConfig/DeleteResource" => Provisioner, Local,
                rest: (Delete "/v1/{collection}/{*id}", Query, remove),
                audit: {
                    v1::DeleteResourceRequest, |it| [it.name.clone()], dry_run: validate_only;
                };
            "/sluice.v1.GatewayConfig/BatchChange" => Provisioner, Local,
                rest: (Post "/v1:batchChange", Body, batch),
                audit: {
                    v1::BatchChangeRequest,
                        |it| it.steps.iter().filter_map(|it| it.step.as_ref()).flat_map(step),
                        dry_run: validate_only;
                };
            "/sluice.v1.GatewayConfig/Confirm" => Provisioner, Local,
                rest: (Post "/v1:confirm", Body, confirm),
                audit: {
                    v1::ConfirmRequest;
                    // The revision that was confirmed.
                    u64, |it| [format!("revisions/{it}")];
                };
            "/sluice.v1.GatewayConfig/Rollback" => Provisioner, Local,
                rest: (Post "/v1:rollback", Body, rollback),
                audit: { v1::RollbackRequest, |_it| None, dry_run: validate_only; };
            "/sluice.v1.GatewayConfig/ListRevisions" => Viewer, Local,
                rest: (Get "/v1/revisions", Query, revisions);
            "/sluice.v1.GatewayConfig/Watch" => Viewer, Local,
                rest: (Get "/v1:watch", Query, watch);

            "/sluice.v1.GatewayChanges/GetAnswer" => Viewer, Local;
            "/sluice.v1.GatewayChanges/ExportRevision" => Viewer, Local;
            // The handler of `CheckOnHost` also requires the role of a dry run.
            "/sluice.v1.GatewayChanges/CheckOnHost" => Viewer, Relayed;

            "/sluice.v1.GatewayReadiness/WaitReady" => Viewer, Local,
                rest: (Post "/v1:waitReady", Body, wait_ready);
            "/sluice.v1.GatewayReadiness/GetHostReadiness" => Viewer, Relayed;

            "/sluice.v1.GatewayState/GetStatus" => Viewer, Relayed,
                rest: (Get "/v1/status", GetStatusRequest -> Status);
            "/sluice.v1.GatewayState/ListPorts" => Viewer, Relayed,
                rest: (Get "/v1/ports", ListPortsRequest -> ListPortsResponse);
            "/sluice.v1.GatewayState/ListInterfaces" => Viewer, Relayed,
                rest: (Get "/v1/interfaces", ListInterfacesRequest -> ListInterfacesResponse);
            "/sluice.v1.GatewayState/ListMacs" => Viewer, Relayed,
                rest: (Get "/v1/macs", ListMacsRequest -> ListMacsResponse);
            "/sluice.v1.GatewayState/AddMac" => Provisioner, Local, audit: {
                v1::AddMacRequest,
                    |it| it.mac.as_ref().map(|it| static_mac(&it.bridge, &it.mac, it.payload_vid)),
                    dry_run: validate_only;
                v1::AddMacResponse;
            };
            "/sluice.v1.GatewayState/DeleteMac" => Provisioner, Local, audit: {
                v1::DeleteMacRequest, |it| [static_mac(&it.bridge, &it.mac, it.vid)];
                v1::DeleteMacResponse;
            };
            "/sluice.v1.GatewayState/FlushMacs" => Provisioner, Local, audit: {
                v1::FlushMacsRequest, |it| it.scope.as_ref().map(flushed);
                v1::FlushMacsResponse;
            };
            "/sluice.v1.GatewayState/ListDrops" => Viewer, Relayed,
                rest: (Get "/v1/drops", ListDropsRequest -> ListDropsResponse);
            "/sluice.v1.GatewayState/GetAccounting" => Viewer, Relayed,
                rest: (Get "/v1/accounting", GetAccountingRequest -> Accounting);
            "/sluice.v1.GatewayState/ListNeighbors" => Viewer, Relayed,
                rest: (Get "/v1/neighbors", ListNeighborsRequest -> ListNeighborsResponse);
            "/sluice.v1.GatewayState/ListTunnels" => Viewer, Relayed,
                rest: (Get "/v1/peers", ListTunnelsRequest -> ListTunnelsResponse);
            "/sluice.v1.GatewayState/ListUnderlay" => Viewer, Relayed,
                rest: (Get "/v1/underlay", ListUnderlayRequest -> ListUnderlayResponse);

            "/sluice.v1.GatewaySuppression/ListSuppressionEntries" => Viewer, Relayed,
                rest: (Get "/v1/suppressionEntries",
                    ListSuppressionEntriesRequest -> ListSuppressionEntriesResponse);
            "/sluice.v1.GatewaySuppression/FlushSuppressionEntries" => Provisioner, Local, audit: {
                v1::FlushSuppressionEntriesRequest, |it| named("bridges", &it.bridge).into_iter()
                    .chain(named("addresses", &it.address))
                    .chain(it.all.then(|| "host".to_owned()));
                v1::FlushSuppressionEntriesResponse;
            };

            "/sluice.v1.GatewayTrace/TraceFrame" => Viewer, Relayed;

            // `Ping` needs the provisioner role because it sends packets.
            "/sluice.v1.GatewayPing/Ping" => Provisioner, Relayed, audit: {
                v1::PingRequest;
                v1::PingResponse, |it| named("addresses", &it.address);
            };

            "/sluice.v1.GatewayEvents/ListEvents" => Viewer, Relayed,
                rest: (Get "/v1/events", ListEventsRequest -> ListEventsResponse);
            "/sluice.v1.GatewayEvents/WatchEvents" => Viewer, Local;
            "/sluice.v1.GatewayEvents/ListMacHistory" => Viewer, Relayed,
                rest: (Get "/v1/macHistory", ListMacHistoryRequest -> ListMacHistoryResponse);

            "/sluice.v1.GatewayCounters/ClearCounters" => Provisioner, Local, audit: {
                v1::ClearCountersRequest, |it| it.names.is_empty().then(|| "host".to_owned());
                v1::ClearCountersResponse, |it| it.names.clone();
            };

            "/sluice.v1.GatewayFabric/GetFabric" => Viewer, Relayed,
                rest: (Get "/v1/fabric", GetFabricRequest -> FabricStatus);
            "/sluice.v1.GatewayFabric/ListFabricEntries" => Viewer, Relayed,
                rest: (Get "/v1/fabricEntries",
                    ListFabricEntriesRequest -> ListFabricEntriesResponse);
            "/sluice.v1.GatewayFabric/AttachController" => Admin, Local, audit: {
                v1::AttachControllerRequest, |it| named("tunnelZones", &it.zone);
                ReceiverStream<Result<v1::AttachControllerResponse, tonic::Status>>;
            };
            "/sluice.v1.GatewayFabric/UpdateFabric" => Admin, Local, audit: {
                v1::UpdateFabricRequest, |_it| ["host".to_owned()];
                v1::UpdateFabricResponse;
            };

            "/sluice.v1.GatewayRecovery/ForwardAlone" => Admin, Local, audit: {
                v1::ForwardAloneRequest, |_it| None;
                v1::ForwardAloneResponse, |it| named("hosts", &it.host);
            };

            "/sluice.v1.GatewayLags/ListLags" => Viewer, Relayed,
                rest: (Get "/v1/lagStatus", ListLagsRequest -> ListLagsResponse);

            "/sluice.v1.GatewayInterfaces/AddInterfaces" => Admin, Local, audit: {
                v1::AddInterfacesRequest,
                    |it| it.interfaces.iter().filter_map(|it| named("interfaces", &it.name)),
                    dry_run: validate_only;
                v1::AddInterfacesResponse,
                    |it| it.changes.iter().filter_map(|it| named("interfaces", &it.name));
            };
            "/sluice.v1.GatewayInterfaces/RemoveInterfaces" => Admin, Local, audit: {
                v1::RemoveInterfacesRequest,
                    |it| it.names.iter().filter_map(|name| named("interfaces", name)),
                    dry_run: validate_only;
                v1::RemoveInterfacesResponse;
            };
            "/sluice.v1.GatewayInterfaces/ReloadInterfaces" => Admin, Local, audit: {
                v1::ReloadInterfacesRequest, |_it| None, dry_run: validate_only;
                v1::ReloadInterfacesResponse,
                    |it| it.changes.iter().filter_map(|it| named("interfaces", &it.name));
            };

            // `Capture` needs the admin role because captured frames contain their senders' data.
            "/sluice.v1.GatewayCapture/Capture" => Admin, Streamed, audit: {
                v1::CaptureRequest, |it| it.ports.iter().filter_map(|name| named("ports", name))
                    .chain(it.interfaces.iter().filter_map(|name| named("interfaces", name)))
                    .chain(named("bridges", &it.bridge));
                ReceiverStream<Result<v1::CaptureResponse, tonic::Status>>;
            };

            "/sluice.v1.GatewayCluster/GetCluster" => Viewer, Relayed,
                rest: (Get "/v1/cluster", Query, cluster_overview);
            "/sluice.v1.GatewayCluster/InitCluster" => Admin, Local, audit: {
                v1::InitClusterRequest;
                v1::InitClusterResponse, |it| named("clusters", &it.cluster_id);
            };
            "/sluice.v1.GatewayCluster/CreateToken" => Admin, Local, audit: {
                v1::CreateTokenRequest, |it| named("tokens", &it.name);
                v1::CreateTokenResponse, |it| named("tokens", &it.name);
            };
            "/sluice.v1.GatewayCluster/RevokeToken" => Admin, Local, audit: {
                v1::RevokeTokenRequest, |it| named("tokens", &it.name);
                v1::RevokeTokenResponse;
            };
            "/sluice.v1.GatewayCluster/JoinCluster" => Admin, Local, audit: {
                v1::JoinClusterRequest;
                v1::JoinClusterResponse, |it| named("clusters", &it.cluster_id);
            };
            "/sluice.v1.GatewayCluster/RemoveMember" => Admin, Local, audit: {
                v1::RemoveMemberRequest, |it| named("members", &it.name);
                v1::RemoveMemberResponse;
            };
            "/sluice.v1.GatewayCluster/TransferLeader" => Admin, Local, audit: {
                v1::TransferLeaderRequest, |it| named("members", &it.to);
                v1::TransferLeaderResponse, |it| named("members", &it.leader);
            };
            "/sluice.v1.GatewayCluster/DrainHost" => Admin, Local, audit: {
                v1::DrainHostRequest, |it| named("members", &it.name);
                v1::DrainHostResponse;
            };
            "/sluice.v1.GatewayCluster/UndrainHost" => Admin, Local, audit: {
                v1::UndrainHostRequest, |it| named("members", &it.name);
                v1::UndrainHostResponse;
            };
            "/sluice.v1.GatewayCluster/DrillFailover" => Admin, Local, audit: {
                v1::DrillFailoverRequest, |it| it.target.as_ref().and_then(drilled);
                v1::DrillFailoverResponse;
            };
            "/sluice.v1.GatewayCluster/Snapshot" => Admin, Local, audit: {
                v1::SnapshotRequest;
                ReceiverStream<Result<v1::SnapshotChunk, tonic::Status>>;
            };
            "/sluice.v1.GatewayCluster/Restore" => Admin, Local, audit: {
                v1::RestoreResponse, |_it| ["site".to_owned()];
            };
            "/sluice.v1.GatewayCluster/HashState" => Viewer, Local;
            "/sluice.v1.GatewayCluster/IssueCertificate" => Admin, Local, audit: {
                v1::IssueCertificateRequest, |it| named("clients", &it.name);
                v1::IssueCertificateResponse;
            };

            "/sluice.v1.GatewayRebalance/Rebalance" => Admin, Local,
                rest: (Post "/v1:rebalance", Body, rebalance),
                audit: {
                    v1::RebalanceRequest, |it| named("gatewayBridges", &it.gateway_bridge),
                        dry_run: validate_only;
                    v1::RebalanceResponse;
                };

            "/sluice.v1.GatewayCredentials/GetCredentials" => Viewer, Relayed;
            "/sluice.v1.GatewayCredentials/RotateCa" => Admin, Local, audit: {
                v1::RotateCaRequest, |it| [format!("caRotation/{}", it.step().as_str_name())];
                v1::RotateCaResponse;
            };

            "/sluice.v1.GatewayTokens/ListTokens" => Viewer, Local;

            "/grpc.health.v1.Health/Check" => Viewer, Local;
            "/grpc.health.v1.Health/Watch" => Viewer, Local;
            "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo" => Viewer, Local;
            "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo" => Viewer, Local;
        }
    };
}

/// Whether a client can address a method to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relaying {
    /// Only the member that the client is connected to serves the method.
    Local,
    /// The method can be relayed. It must be unary, change nothing, and report on the host that it runs on.
    Relayed,
    /// The method can be relayed, and answers with a stream. It must change nothing, and send its first message at once.
    Streamed,
}

/// The columns of a row that are looked up at run time.
#[derive(Debug)]
pub(crate) struct Method {
    path: &'static str,
    pub(crate) role: ApiRole,
    relaying: Relaying,
}

/// Expands the method table to a slice of [`Method`].
macro_rules! method_slice {
    ($(
        $method:literal => $role:ident, $relaying:ident $(, rest: $rest:tt)? $(, audit: $audit:tt)?;
    )*) => {
        &[$(Method { path: $method, role: ApiRole::$role, relaying: Relaying::$relaying }),*]
    };
}

const METHODS: &[Method] = method_table!(method_slice);

/// Returns the method with this gRPC path.
pub(crate) fn find(path: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.path == path)
}

/// Whether the method with this gRPC path is a stream that can be addressed to another member.
pub fn is_streamed(path: &str) -> bool {
    find(path).is_some_and(|method| method.relaying == Relaying::Streamed)
}

/// Whether the method with this gRPC path is a unary one that can be addressed to another member.
pub fn is_relayed(path: &str) -> bool {
    find(path).is_some_and(|method| method.relaying == Relaying::Relayed)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use prost::Message as _;
    use prost_types::{FileDescriptorSet, MethodDescriptorProto};

    use super::*;

    /// Returns all methods in a descriptor set, by path.
    pub(crate) fn described(encoded: &[u8]) -> BTreeMap<String, MethodDescriptorProto> {
        let mut methods = BTreeMap::new();
        for file in FileDescriptorSet::decode(encoded).unwrap().file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    methods.insert(path, method.clone());
                }
            }
        }
        methods
    }

    /// Returns the paths of all methods that the API serves, according to the descriptors.
    pub(crate) fn public_methods() -> BTreeSet<String> {
        let mut methods = described(proto::DESCRIPTORS);
        methods.retain(|path, _| path.starts_with("/sluice.v1."));
        methods.extend(described(tonic_health::pb::FILE_DESCRIPTOR_SET));
        methods.extend(described(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET));
        methods.extend(described(tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET));
        methods.into_keys().collect()
    }

    #[test]
    fn method_table_has_exactly_one_row_per_grpc_method() {
        let rows: BTreeSet<_> = METHODS.iter().map(|method| method.path.to_owned()).collect();

        assert_eq!(rows.len(), METHODS.len(), "a method has two rows");
        assert!(rows.len() >= 36);
        assert_eq!(rows, public_methods());
    }

    #[test]
    fn relayed_methods_are_unary_and_except_for_ping_need_only_the_viewer_role() {
        let descriptors = described(proto::DESCRIPTORS);

        for method in METHODS.iter().filter(|method| is_relayed(method.path)) {
            let rpc = &descriptors[method.path];

            assert!(!rpc.client_streaming() && !rpc.server_streaming(), "{}", method.path);
            let is_ping = method.path == "/sluice.v1.GatewayPing/Ping";
            assert_eq!(method.role == ApiRole::Viewer, !is_ping, "{}", method.path);
        }
    }

    #[test]
    fn streamed_methods_take_one_request_and_answer_with_a_stream() {
        let descriptors = described(proto::DESCRIPTORS);
        let streamed: Vec<_> = METHODS.iter().filter(|method| is_streamed(method.path)).collect();

        assert!(!streamed.is_empty());
        for method in streamed {
            let rpc = &descriptors[method.path];
            assert!(!rpc.client_streaming() && rpc.server_streaming(), "{}", method.path);
        }
    }

    /// Expands the method table to the path and the text of each `audit` column.
    macro_rules! audit_columns {
        ($(
            $method:literal => $role:ident, $relaying:ident
            $(, rest: $rest:tt)? $(, audit: $audit:tt)?;
        )*) => {
            [$($(($method, stringify!($audit)),)?)*]
        };
    }

    #[test]
    fn exactly_the_methods_above_the_viewer_role_have_an_audit_column() {
        let audited = BTreeMap::from(method_table!(audit_columns));

        for Method { path, role, .. } in METHODS {
            assert_eq!(audited.contains_key(path), *role > ApiRole::Viewer, "{path}");
        }
    }
}
