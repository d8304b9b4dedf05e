//! The names of what a request acts on: site objects, members, tokens and clients.

use proto::v1;
use proto::v1::batch_change_request::step::Step;
use proto::v1::drill_failover_request::Target;
use proto::v1::flush_macs_request::Scope;
use tokio_stream::wrappers::ReceiverStream;

/// A request or result that names objects for the audit log. The log lists the names from both, because a refused
/// request has no result, and only the result of applying a document shows what it changed.
pub trait Audited {
    /// Names such as `bridges/web`, `members/gw-b` or `tokens/robot`. Never a secret.
    fn objects(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the request only validates a change.
    fn is_dry_run(&self) -> bool {
        false
    }
}

/// Implements [`Audited`] from an expression for the names, and the field that marks a dry run.
macro_rules! audited {
    ($($kind:ty $(, |$it:ident| $names:expr $(, dry_run: $flag:ident)?)?;)*) => {$(
        impl Audited for $kind {$(
            fn objects(&self) -> Vec<String> {
                let $it = self;
                $names.into_iter().collect()
            }
            $(fn is_dry_run(&self) -> bool {
                self.$flag
            })?
        )?}
    )*};
}

audited! {
    v1::ApplyRequest, |_it| None, dry_run: validate_only;
    v1::ReloadRequest, |_it| None, dry_run: validate_only;
    v1::RollbackRequest, |_it| None, dry_run: validate_only;
    v1::CreateResourceRequest, |it| resource(it.resource.as_ref()), dry_run: validate_only;
    v1::UpdateResourceRequest, |it| resource(it.resource.as_ref()), dry_run: validate_only;
    v1::DeleteResourceRequest, |it| [it.name.clone()], dry_run: validate_only;
    v1::BatchChangeRequest, |it| it.steps.iter().filter_map(|it| it.step.as_ref()).flat_map(step),
        dry_run: validate_only;
    v1::AddMacRequest, |it| it.mac.as_ref().map(|it| static_mac(&it.bridge, &it.mac, it.payload_vid)),
        dry_run: validate_only;
    v1::DeleteMacRequest, |it| [static_mac(&it.bridge, &it.mac, it.vid)];
    v1::FlushMacsRequest, |it| it.scope.as_ref().map(flushed);
    v1::FlushSuppressionEntriesRequest, |it| named("bridges", &it.bridge).into_iter()
        .chain(named("addresses", &it.address)).chain(it.all.then(|| "host".to_owned()));
    v1::ClearCountersRequest, |it| it.names.is_empty().then(|| "host".to_owned());
    v1::ClearCountersResponse, |it| it.names.clone();
    v1::ForwardAloneRequest, |_it| None;
    v1::ForwardAloneResponse, |it| named("hosts", &it.host);
    v1::AddInterfacesRequest, |it| it.interfaces.iter().filter_map(|it| named("interfaces", &it.name)),
        dry_run: validate_only;
    v1::RemoveInterfacesRequest, |it| it.names.iter().filter_map(|name| named("interfaces", name)),
        dry_run: validate_only;
    v1::ReloadInterfacesRequest, |_it| None, dry_run: validate_only;
    v1::AddInterfacesResponse, |it| it.changes.iter().filter_map(|it| named("interfaces", &it.name));
    v1::ReloadInterfacesResponse, |it| it.changes.iter().filter_map(|it| named("interfaces", &it.name));
    v1::CaptureRequest, |it| it.ports.iter().filter_map(|name| named("ports", name))
        .chain(it.interfaces.iter().filter_map(|name| named("interfaces", name)))
        .chain(named("bridges", &it.bridge));
    v1::AttachControllerRequest, |it| named("tunnelZones", &it.zone);
    v1::UpdateFabricRequest, |_it| ["host".to_owned()];
    v1::CreateTokenRequest, |it| named("tokens", &it.name);
    v1::CreateTokenResponse, |it| named("tokens", &it.name);
    v1::RevokeTokenRequest, |it| named("tokens", &it.name);
    v1::IssueCertificateRequest, |it| named("clients", &it.name);
    v1::InitClusterResponse, |it| named("clusters", &it.cluster_id);
    v1::JoinClusterResponse, |it| named("clusters", &it.cluster_id);
    v1::RemoveMemberRequest, |it| named("members", &it.name);
    v1::TransferLeaderRequest, |it| named("members", &it.to);
    v1::TransferLeaderResponse, |it| named("members", &it.leader);
    v1::DrainHostRequest, |it| named("members", &it.name);
    v1::UndrainHostRequest, |it| named("members", &it.name);
    v1::DrillFailoverRequest, |it| it.target.as_ref().and_then(drilled);
    v1::RotateCaRequest, |it| [format!("caRotation/{}", it.step().as_str_name())];
    v1::RestoreResponse, |_it| ["site".to_owned()];
    // The revision that was confirmed.
    u64, |it| [format!("revisions/{it}")];

    v1::AddMacResponse;
    v1::ConfirmRequest;
    v1::DeleteMacResponse;
    v1::DrainHostResponse;
    v1::DrillFailoverResponse;
    v1::FlushMacsResponse;
    v1::FlushSuppressionEntriesResponse;
    v1::InitClusterRequest;
    v1::IssueCertificateResponse;
    v1::JoinClusterRequest;
    v1::RemoveInterfacesResponse;
    v1::RemoveMemberResponse;
    v1::RevokeTokenResponse;
    v1::RotateCaResponse;
    v1::SnapshotRequest;
    v1::UndrainHostResponse;
    v1::UpdateFabricResponse;
    ReceiverStream<Result<v1::AttachControllerResponse, tonic::Status>>;
    ReceiverStream<Result<v1::CaptureResponse, tonic::Status>>;
    ReceiverStream<Result<v1::SnapshotChunk, tonic::Status>>;
}

fn named(collection: &str, name: &str) -> Option<String> {
    (!name.is_empty()).then(|| format!("{collection}/{name}"))
}

fn resource(resource: Option<&v1::Resource>) -> Option<String> {
    resource.map(|resource| resource.name.clone()).filter(|name| !name.is_empty())
}

fn step(step: &Step) -> Vec<String> {
    match step {
        Step::Create(request) => request.objects(),
        Step::Update(request) => request.objects(),
        Step::Delete(request) => request.objects(),
    }
}

fn static_mac(bridge: &str, mac: &str, vid: Option<u32>) -> String {
    let vid = vid.map(|vid| format!("/{vid}")).unwrap_or_default();
    format!("staticMacs/{bridge}/{mac}{vid}")
}

fn flushed(scope: &Scope) -> String {
    match scope {
        Scope::Port(port) => format!("ports/{port}"),
        Scope::Bridge(bridge) => format!("bridges/{bridge}"),
        Scope::GatewayBridge(scope) => format!("gatewayBridges/{}", scope.gateway_bridge),
        Scope::All(_) => "host".to_owned(),
    }
}

fn drilled(target: &Target) -> Option<String> {
    match target {
        Target::Host(host) => named("members", host),
        Target::Trunk(trunk) => named("trunks", trunk),
    }
}
