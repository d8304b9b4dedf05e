//! A program written against release 0.1.0.

use proto::failure::{BadField, Failure};
use proto::v1::gateway_state_client::GatewayStateClient;
use proto::v1::gateway_state_server::GatewayStateServer;
use proto::{cluster, field, messages, replicated, resource, v1};

use super::{Server, block_on};

#[expect(unused_imports, reason = "these items only have to exist")]
mod items {
    use proto::DESCRIPTORS;
    use proto::failure::{DESCRIPTION_LIMIT, DOMAIN, MESSAGE_LIMIT, VIOLATION_LIMIT};
    use proto::field::{
        PAGE_DEFAULT, PAGE_LIMIT, REQUEST_ID_LIMIT, bad, ip, mac, name, optional_name,
        optional_vid, page_len, peer_name, port_name, request_id, vid,
    };
    use proto::replicated::{
        VERSION, answer, api_role, api_role_number, author, change, command, decode_command,
        decode_state, encode_command, encode_state, failure, member, member_role,
        member_role_number, record, revision_record, site, state, timestamp, token,
    };
    use proto::resource::{
        access_port, admin, admin_state, bridge, etag, etag_text, gateway_bridge, host, kind,
        kind_of, lag, merge, object, ranges, read, resources, static_mac, trunk, tunnel,
        tunnel_zone, vlan_link,
    };
}

#[test]
fn client_of_0_1_0_calls_its_server_and_reads_the_error() {
    let mut client = GatewayStateClient::new(GatewayStateServer::new(Server));
    let request = v1::ListPortsRequest { with_vlans: true, ..Default::default() };

    let status = block_on(client.list_ports(request)).unwrap_err();

    let Failure { code, reason, message, fields, metadata } =
        Failure::from_status(&status).unwrap();
    assert_eq!((code, reason.word()), (reason.code(), "RESOURCE_NOT_FOUND"));
    assert_eq!((message.as_str(), fields.len(), metadata.len()), ("list_ports", 0, 0));
}

#[test]
fn program_of_0_1_0_builds_and_checks_a_resource() {
    let bridge = v1::Bridge { vni: Some(7), ..Default::default() };
    let spec = Some(v1::resource::Spec::Bridge(bridge));
    let written = v1::Resource { name: "bridges/web".to_owned(), spec, ..Default::default() };

    let object = resource::read("resource", &written).unwrap();

    assert_eq!(v1::Resource::from(&object).name, written.name);
    let BadField { field, description } = field::vid("vid", 4095).unwrap_err();
    assert_eq!((field.as_str(), description.is_empty()), ("vid", false));
    let messages::Field { name, json, number, message, is_list, .. } =
        &messages::fields("sluice.v1.Bridge")[0];
    assert_eq!((&**name, &**json, *number, message, *is_list), ("vni", "vni", 1, &None, false));
    match replicated::decode_command(&[0xff]).unwrap_err() {
        replicated::DecodeError::Octets { what, source: _ } => assert_eq!(what, "command"),
        error @ (replicated::DecodeError::Newer { .. } | replicated::DecodeError::Field(_)) => {
            panic!("{error}")
        }
    }
}

server! {
    v1::gateway_cluster_server::GatewayCluster;
    type SnapshotStream = v1::SnapshotChunk;
    fn get_cluster(v1::GetClusterRequest) -> v1::Cluster;
    fn init_cluster(v1::InitClusterRequest) -> v1::InitClusterResponse;
    fn create_token(v1::CreateTokenRequest) -> v1::CreateTokenResponse;
    fn revoke_token(v1::RevokeTokenRequest) -> v1::RevokeTokenResponse;
    fn join_cluster(v1::JoinClusterRequest) -> v1::JoinClusterResponse;
    fn remove_member(v1::RemoveMemberRequest) -> v1::RemoveMemberResponse;
    fn transfer_leader(v1::TransferLeaderRequest) -> v1::TransferLeaderResponse;
    fn drain_host(v1::DrainHostRequest) -> v1::DrainHostResponse;
    fn undrain_host(v1::UndrainHostRequest) -> v1::UndrainHostResponse;
    fn drill_failover(v1::DrillFailoverRequest) -> v1::DrillFailoverResponse;
    fn snapshot(v1::SnapshotRequest) -> Self::SnapshotStream;
    fn restore(tonic::Streaming<v1::SnapshotChunk>) -> v1::RestoreResponse;
    fn hash_state(v1::HashStateRequest) -> v1::HashStateResponse;
    fn issue_certificate(v1::IssueCertificateRequest) -> v1::IssueCertificateResponse;
}

server! {
    v1::gateway_state_server::GatewayState;
    fn get_status(v1::GetStatusRequest) -> v1::Status;
    fn list_ports(v1::ListPortsRequest) -> v1::ListPortsResponse;
    fn list_interfaces(v1::ListInterfacesRequest) -> v1::ListInterfacesResponse;
    fn list_macs(v1::ListMacsRequest) -> v1::ListMacsResponse;
    fn add_mac(v1::AddMacRequest) -> v1::AddMacResponse;
    fn delete_mac(v1::DeleteMacRequest) -> v1::DeleteMacResponse;
    fn flush_macs(v1::FlushMacsRequest) -> v1::FlushMacsResponse;
    fn list_drops(v1::ListDropsRequest) -> v1::ListDropsResponse;
    fn get_accounting(v1::GetAccountingRequest) -> v1::Accounting;
    fn list_neighbors(v1::ListNeighborsRequest) -> v1::ListNeighborsResponse;
    fn list_tunnels(v1::ListTunnelsRequest) -> v1::ListTunnelsResponse;
    fn list_underlay(v1::ListUnderlayRequest) -> v1::ListUnderlayResponse;
}

copy! {
    v1::MacLimit, v1::VidRange, v1::StormRate, v1::BfdTimers, v1::convergence::Bucket,
    v1::GetClusterRequest, v1::InitClusterRequest, v1::create_token_request::Purpose,
    v1::RevokeTokenResponse, v1::SnapshotRequest, v1::HashStateRequest, v1::ConfirmRequest,
    v1::ConfirmResponse, v1::ReloadRequest, v1::ExportRequest, v1::PeerCount, v1::Rates,
    v1::PortCount, v1::MacTableStatus, v1::Counters, v1::VlanCounters, v1::DriverCounters,
    v1::AccountingLine, v1::GetStatusRequest, v1::ListInterfacesRequest, v1::DeleteMacResponse,
    v1::flush_macs_request::AllScope, v1::FlushMacsResponse, v1::GetAccountingRequest,
    v1::ListNeighborsRequest, v1::ListUnderlayRequest, cluster::Blank, cluster::Confirm,
    cluster::Revert, cluster::Rollback, cluster::Expel, cluster::token::Purpose, cluster::Begin,
    cluster::Drain, cluster::Undrain, cluster::term::Run, cluster::term::Line, cluster::Stamp,
    cluster::Trial, cluster::LogId, cluster::Vote, cluster::AppendResponse, cluster::VoteRequest,
    cluster::VoteResponse, cluster::PreVoteRequest, cluster::PreVoteResponse,
    cluster::SnapshotResponse, cluster::ReadIndexRequest, cluster::ReadIndexResponse,
    cluster::ElectRequest, cluster::ElectResponse, cluster::HashRequest, cluster::LostTrunk,
}

exhaustive! {
    v1::condition::Severity { Error, Info, Unspecified, Warning }
    v1::mac_limit::Policy { Drop, Forward, Unspecified }
    v1::gateway_bridge::Mode { Lease, Mlag, StpTransparent, Unspecified }
    v1::tunnel_zone::Kind { Gre, Unspecified, Vxlan }
    v1::tunnel_zone::IpVersion { Auto, Ipv4, Ipv6, Unspecified }
    v1::tunnel_zone::UdpChecksum { Auto, Computed, Unspecified, Zero }
    v1::AdminState { Down, Unspecified, Up }
    v1::takeover::Cause { Failure, Planned, Unspecified }
    v1::drill_failover_request::Target { Host, Trunk }
    v1::create_token_request::Purpose { Api, Join }
    v1::ApiRole { Admin, Provisioner, Unspecified, Viewer }
    v1::MemberRole { Gateway, Host, Unspecified, Witness }
    v1::batch_change_request::step::Step { Create, Delete, Update }
    v1::revision_record::Cause { Change, Expired, Restored, Reverted, Rollback, Unspecified }
    v1::difference::Kind { Added, Changed, Removed, Unspecified }
    v1::status::Health { Degraded, Failed, Ok, Unspecified }
    v1::port::Role { Access, Trunk, Unspecified }
    v1::port::State { AdminDown, Forwarding, LinkDown, Shut, Standby, Unspecified, Waiting }
    v1::mac::Origin { Learned, Static, Unspecified }
    v1::peer::Role { Foreign, Host, Unspecified }
    v1::peer::State { Down, NoRoute, Unresolved, Unspecified, Up }
    v1::underlay_neighbor::State { Failed, Incomplete, Probe, Reachable, Stale, Unspecified }
    v1::flush_macs_request::Scope { All, Bridge, GatewayBridge, Port }
}
