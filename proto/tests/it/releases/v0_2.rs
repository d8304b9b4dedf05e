//! A program written against release 0.2.0, which could also use everything in [`super::v0_1`].

use proto::messages::{Field, FieldType};
use proto::v1::gateway_config_client::GatewayConfigClient;
use proto::v1::gateway_config_server::GatewayConfigServer;
use proto::{cluster, limits, messages, v1};

use super::{Server, block_on};

#[expect(unused_imports, reason = "these items only have to exist")]
mod items {
    use proto::field::selector;
    use proto::limits::{
        ANSWER_BYTES, ANSWER_BYTES_HEADER, APPLY_REQUEST_BYTES, CAPTURE_DEFAULT, CAPTURE_LONGEST,
        CONNECTIONS, HOST_HEADER, LARGEST_ANSWER_BYTES, RELAY_TIME, RELAYED_ANSWER_BYTES,
        RELAYED_REQUEST_BYTES, REQUEST_BYTES, SNAPSHOT_BYTES, STREAMS, WATCHES,
    };
    use proto::resource::{direction, failover, vids};
}

#[test]
fn client_of_0_2_0_calls_a_streaming_method_of_its_server() {
    let mut client = GatewayConfigClient::new(GatewayConfigServer::new(Server))
        .max_decoding_message_size(limits::LARGEST_ANSWER_BYTES);

    let status = block_on(client.export_stream(v1::ExportRequest {})).unwrap_err();

    assert_eq!(status.message(), "export_stream");
}

#[test]
fn program_of_0_2_0_reads_the_fields_of_a_message() {
    let labels = messages::fields("sluice.v1.Resource").iter().find(|it| it.name == "labels");

    let Field { name, json, number, message, is_list, field_type } = labels.unwrap();

    assert_eq!((name, *number, *is_list, field_type), (json, 19, true, &FieldType::Map));
    assert_eq!(message.as_deref(), Some("sluice.v1.Resource.LabelsEntry"));
    let resource = v1::Resource { labels: std::collections::BTreeMap::new(), ..Default::default() };
    assert_eq!(resource, v1::Resource::default());
}

server! {
    v1::gateway_capture_server::GatewayCapture;
    type CaptureStream = v1::CaptureResponse;
    fn capture(v1::CaptureRequest) -> Self::CaptureStream;
}

server! {
    v1::gateway_config_server::GatewayConfig;
    type ExportStreamStream = v1::ExportResponse;
    type WatchStream = v1::WatchEvent;
    fn apply(v1::ApplyRequest) -> v1::ApplyResponse;
    fn reload(v1::ReloadRequest) -> v1::ReloadResponse;
    fn export(v1::ExportRequest) -> v1::ExportResponse;
    fn export_stream(v1::ExportRequest) -> Self::ExportStreamStream;
    fn get_resource(v1::GetResourceRequest) -> v1::Resource;
    fn list_resources(v1::ListResourcesRequest) -> v1::ListResourcesResponse;
    fn create_resource(v1::CreateResourceRequest) -> v1::ChangeResponse;
    fn update_resource(v1::UpdateResourceRequest) -> v1::ChangeResponse;
    fn delete_resource(v1::DeleteResourceRequest) -> v1::ChangeResponse;
    fn batch_change(v1::BatchChangeRequest) -> v1::ChangeResponse;
    fn confirm(v1::ConfirmRequest) -> v1::ConfirmResponse;
    fn rollback(v1::RollbackRequest) -> v1::ChangeResponse;
    fn list_revisions(v1::ListRevisionsRequest) -> v1::ListRevisionsResponse;
    fn watch(v1::WatchRequest) -> Self::WatchStream;
}

server! {
    v1::gateway_counters_server::GatewayCounters;
    fn clear_counters(v1::ClearCountersRequest) -> v1::ClearCountersResponse;
}

server! {
    v1::gateway_credentials_server::GatewayCredentials;
    fn get_credentials(v1::GetCredentialsRequest) -> v1::GetCredentialsResponse;
    fn rotate_ca(v1::RotateCaRequest) -> v1::RotateCaResponse;
}

server! {
    v1::gateway_events_server::GatewayEvents;
    type WatchEventsStream = v1::WatchEventsResponse;
    fn list_events(v1::ListEventsRequest) -> v1::ListEventsResponse;
    fn watch_events(v1::WatchEventsRequest) -> Self::WatchEventsStream;
    fn list_mac_history(v1::ListMacHistoryRequest) -> v1::ListMacHistoryResponse;
}

server! {
    v1::gateway_fabric_server::GatewayFabric;
    type AttachControllerStream = v1::AttachControllerResponse;
    fn get_fabric(v1::GetFabricRequest) -> v1::FabricStatus;
    fn list_fabric_entries(v1::ListFabricEntriesRequest) -> v1::ListFabricEntriesResponse;
    fn attach_controller(v1::AttachControllerRequest) -> Self::AttachControllerStream;
    fn update_fabric(v1::UpdateFabricRequest) -> v1::UpdateFabricResponse;
}

server! {
    v1::gateway_interfaces_server::GatewayInterfaces;
    fn add_interfaces(v1::AddInterfacesRequest) -> v1::AddInterfacesResponse;
    fn remove_interfaces(v1::RemoveInterfacesRequest) -> v1::RemoveInterfacesResponse;
    fn reload_interfaces(v1::ReloadInterfacesRequest) -> v1::ReloadInterfacesResponse;
}

server! {
    v1::gateway_lags_server::GatewayLags;
    fn list_lags(v1::ListLagsRequest) -> v1::ListLagsResponse;
}

server! {
    v1::gateway_suppression_server::GatewaySuppression;
    fn list_suppression_entries(v1::ListSuppressionEntriesRequest)
        -> v1::ListSuppressionEntriesResponse;
    fn flush_suppression_entries(v1::FlushSuppressionEntriesRequest)
        -> v1::FlushSuppressionEntriesResponse;
}

server! {
    v1::gateway_trace_server::GatewayTrace;
    fn trace_frame(v1::TraceFrameRequest) -> v1::FrameTrace;
}

copy! {
    v1::Failover, v1::UnknownVlan, v1::GetCredentialsRequest, v1::RotateCaRequest,
    v1::GetFabricRequest, v1::UpdateFabricResponse, v1::ReloadInterfacesRequest,
    v1::FlushSuppressionEntriesResponse, cluster::rotate::Done, cluster::VersionRequest,
    cluster::VersionResponse,
}

exhaustive! {
    FieldType { Bool, Duration, Enum, Integer, Map, Other, Text }
    v1::resource::Spec {
        AccessPort, Bridge, Failover, GatewayBridge, Host, Lag, StaticMac, Trunk, Tunnel,
        TunnelZone, VlanLink,
    }
    v1::trunk::NativeEgress { Tagged, Unspecified, Untagged }
    v1::tunnel_zone::Fragmentation { All, Auto, Off, Unspecified }
    v1::tunnel_zone::ControlPlane { Api, Evpn, None, Ovsdb, Unspecified }
    v1::tunnel::SendsTo { All, Anycast, One, Unspecified }
    v1::ResourceKind {
        AccessPort, Bridge, Failover, GatewayBridge, Host, Lag, StaticMac, Trunk, Tunnel,
        TunnelZone, Unspecified, VlanLink,
    }
    v1::TrafficDirection { Both, Rx, Tx, Unspecified }
    v1::capture_response::End { Count, Removed, Stopping, Time, Unspecified }
    v1::interface::Source { Api, NodeFile, Unspecified }
    v1::rotate_ca_request::Step { Abort, Finish, Start, Unspecified }
    v1::RotationPhase { Reissue, Retire, Trust, Unspecified }
    v1::ErrorReason {
        AlreadyAMember, EtagMismatch, FieldInvalid, InterfaceInNodeFile, InterfaceInUse,
        InterfaceNotAllowed, Internal, LastVoter, LimitExceeded, MemberExists, MemberUnreachable,
        NoLeader, NoOtherWay, NoPeerAddress, NodeFileInvalid, NotAVoter, NotInThisRelease,
        NotInitialised, NothingToConfirm, OutcomeUnknown, Overloaded, RequestIdReused,
        ResourceExists, ResourceNotFound, RevisionCompacted, RevisionMismatch, RoleInsufficient,
        RotationRefused, SiteFileChanged, SiteFileMissing, SiteInvalid, SiteNotEmpty,
        SnapshotInvalid, Stopping, StorageFailed, StorageFull, StorageReadOnly, StoreUnavailable,
        TokenInvalid, TrialPending, Unauthenticated, Unspecified, UpgradeRequired,
    }
    v1::controller_health::State { Down, Stale, Unspecified, Up }
    v1::list_fabric_entries_request::Kind { LocalMacs, Peers, RemoteMacs, Routes, Unspecified }
    v1::interface_change::Action { Added, Changed, Forgotten, Removed, Unchanged, Unspecified }
    v1::lag_member_status::State {
        Bundled, Down, Individual, Negotiating, Standby, Suspended, Unspecified,
    }
    v1::suppression_entry::State { Answered, Duplicate, Unconfirmed, Unspecified }
    v1::frame_fields::Protocol { Arp, Icmp, Tcp, Udp, Unspecified }
    v1::frame_trace::Verdict { Answered, Consumed, Dropped, Forwarded, Unspecified }
    v1::trace_copy::Kind { ExternalVtep, FloodGroup, Host, Port, Unspecified }
}

#[test]
fn program_of_0_2_0_keeps_restore_responses_in_a_set() {
    let response = |revision| v1::RestoreResponse { revision, ..Default::default() };

    assert_eq!(std::collections::HashSet::from([1, 2, 1].map(response)).len(), 2);
}
