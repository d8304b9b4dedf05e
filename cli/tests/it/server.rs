//! A mock daemon that serves canned gRPC responses on a private Unix socket.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

use proto::failure::{BadField, Failure};
use proto::v1::gateway_cluster_server::{GatewayCluster, GatewayClusterServer};
use proto::v1::gateway_config_server::{GatewayConfig, GatewayConfigServer};
use proto::v1::gateway_events_server::GatewayEventsServer;
use proto::v1::gateway_interfaces_server::GatewayInterfacesServer;
use proto::v1::gateway_readiness_server::GatewayReadinessServer;
use proto::v1::gateway_rebalance_server::GatewayRebalanceServer;
use proto::v1::gateway_state_server::{GatewayState, GatewayStateServer};
use proto::v1::gateway_suppression_server::GatewaySuppressionServer;
use proto::v1::gateway_trace_server::GatewayTraceServer;
use proto::v1::*;
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::sync::oneshot;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Code, Request, Response, Status as RpcStatus};

use crate::sluice::{Outcome, command, finish};
use crate::{canned, canned_cluster, canned_overlay};

/// Behaviour of the mock daemon.
#[derive(Clone, Debug)]
pub(crate) enum Mode {
    /// Reports a degraded gateway and cluster.
    Degraded,
    /// Reports a healthy gateway and cluster.
    Healthy,
    /// Fails every request with this error reason.
    Refuse(ErrorReason),
    /// Fails every request with this gRPC code and no reason.
    Fail(Code),
    /// Never responds.
    Silent,
    /// Reports changes as not programmed for this many requests.
    Slow { requests: usize },
    /// Reports frame accounting with one frame missing.
    Unbalanced,
}

/// A request id for which the mock replays an old response.
pub(crate) const REPLAYED_ID: &str = "made-before";

/// A running daemon. It stops when it is dropped.
#[derive(Debug)]
pub(crate) struct Daemon {
    directory: TempDir,
    requests: Arc<Mutex<Vec<String>>>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Daemon {
    pub(crate) fn start(mode: Mode) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let api = Api { mode, requests: Arc::clone(&requests) };
        let (stop, stopped) = oneshot::channel::<()>();
        let (ready, is_ready) = mpsc::channel();
        let socket = directory.path().join("sluiced.sock");
        let thread = std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let listener = UnixListener::bind(socket).unwrap();
                ready.send(()).unwrap();
                let server = tonic::transport::Server::builder()
                    .add_service(GatewayConfigServer::new(api.clone()))
                    .add_service(GatewayEventsServer::new(api.clone()))
                    .add_service(GatewayStateServer::new(api.clone()))
                    .add_service(GatewayInterfacesServer::new(api.clone()))
                    .add_service(GatewaySuppressionServer::new(api.clone()))
                    .add_service(GatewayReadinessServer::new(api.clone()))
                    .add_service(GatewayRebalanceServer::new(api.clone()))
                    .add_service(GatewayTraceServer::new(api.clone()))
                    .add_service(GatewayClusterServer::new(api))
                    .serve_with_incoming(UnixListenerStream::new(listener));
                tokio::select! {
                    ended = server => ended.unwrap(),
                    _ = stopped => {}
                }
            });
        });
        is_ready.recv().unwrap();
        Self { directory, requests, stop: Some(stop), thread: Some(thread) }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.directory.path().join("sluiced.sock")
    }

    /// Writes a file into the daemon's temporary directory.
    pub(crate) fn file(&self, name: &str, content: &str) -> PathBuf {
        let path = self.directory.path().join(name);
        std::fs::write(&path, content).unwrap();
        path
    }

    /// The line with which a shell runs the CLI against this daemon.
    pub(crate) fn shell_line(&self, arguments: &str) -> String {
        let program = env!("CARGO_BIN_EXE_sluice");
        format!("'{program}' --endpoints 'unix:{}' {arguments}", self.socket().display())
    }

    /// Runs the CLI against this daemon. The temporary directory's path is replaced with `DIRECTORY` in the output.
    pub(crate) fn run(&self, arguments: &[&str]) -> Outcome {
        self.run_with(arguments, "")
    }

    pub(crate) fn run_with(&self, arguments: &[&str], input: &str) -> Outcome {
        let mut command = command();
        command.env("SLUICE_ENDPOINTS", format!("unix:{}", self.socket().display()));
        command.args(arguments);
        let Outcome { code, stdout, stderr } = finish(command, input);
        let directory = self.directory.path().display().to_string();
        Outcome {
            code,
            stdout: stdout.replace(&directory, "DIRECTORY"),
            stderr: stderr.replace(&directory, "DIRECTORY"),
        }
    }

    /// Returns the `Debug` form of the requests received, in order.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

impl std::ops::Drop for Daemon {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            _ = thread.join();
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Api {
    mode: Mode,
    requests: Arc<Mutex<Vec<String>>>,
}

pub(crate) type Answer<T> = Result<Response<T>, RpcStatus>;

impl Api {
    /// Records the request and returns the request count, or fails or hangs as the mode requires.
    pub(crate) async fn record<T: std::fmt::Debug>(
        &self,
        request: &Request<T>,
    ) -> Result<usize, RpcStatus> {
        let count = {
            let mut requests = self.requests.lock().unwrap();
            requests.push(format!("{:?}", request.get_ref()));
            requests.len()
        };
        match &self.mode {
            Mode::Refuse(reason) => Err(refusal(*reason)),
            Mode::Fail(code) => Err(RpcStatus::new(*code, "as the test wants it")),
            Mode::Silent => std::future::pending().await,
            Mode::Degraded | Mode::Healthy | Mode::Slow { .. } | Mode::Unbalanced => Ok(count),
        }
    }

    /// Whether the request before the current one starts with `request`.
    fn previous_request_is(&self, request: &str) -> bool {
        let requests = self.requests.lock().unwrap();
        requests.iter().rev().nth(1).is_some_and(|requests| requests.starts_with(request))
    }

    fn is_programmed(&self, count: usize) -> bool {
        match self.mode {
            Mode::Slow { requests } => count > requests,
            _ => true,
        }
    }
}

fn refusal(reason: ErrorReason) -> RpcStatus {
    let field = BadField { field: "3:7".to_owned(), description: "no such bridge".to_owned() };
    let failure = Failure::new(reason, "the daemon says why");
    match reason {
        ErrorReason::SiteInvalid => failure.with_fields([field]).into(),
        _ => failure.into(),
    }
}

#[tonic::async_trait]
impl GatewayConfig for Api {
    async fn apply(&self, request: Request<ApplyRequest>) -> Answer<ApplyResponse> {
        let count = self.record(&request).await?;
        let request = request.get_ref();
        let is_empty = request.document.is_empty();
        let mut answer = canned::plan(is_empty);
        if !request.validate_only && !is_empty {
            answer.revision = match request.request_id.as_str() {
                REPLAYED_ID => 34,
                _ => answer.revision + 1,
            };
            answer.elapsed = Some(pbjson_types::Duration { seconds: 0, nanos: 1_900_000 });
        }
        answer.programmed = !request.validate_only && self.is_programmed(count);
        Ok(Response::new(answer))
    }

    async fn reload(&self, request: Request<ReloadRequest>) -> Answer<ReloadResponse> {
        self.record(&request).await?;
        Ok(Response::new(ReloadResponse::default()))
    }

    /// Export succeeds even in `Mode::Refuse`.
    async fn export(&self, request: Request<ExportRequest>) -> Answer<ExportResponse> {
        match self.mode {
            Mode::Refuse(_) => {}
            _ => _ = self.record(&request).await?,
        }
        Ok(Response::new(ExportResponse { revision: 57, document: canned::SITE.to_owned() }))
    }

    type ExportStreamStream = tokio_stream::Once<Result<ExportResponse, RpcStatus>>;

    async fn export_stream(
        &self,
        request: Request<ExportRequest>,
    ) -> Answer<Self::ExportStreamStream> {
        Ok(self.export(request).await?.map(|whole| tokio_stream::once(Ok(whole))))
    }

    async fn get_resource(&self, request: Request<GetResourceRequest>) -> Answer<Resource> {
        let count = self.record(&request).await?;
        let name = &request.get_ref().name;
        let found = canned::resources().into_iter().find(|resource| resource.name == *name);
        let mut resource = found.ok_or_else(|| {
            let message = format!("there is no {name}");
            RpcStatus::from(Failure::new(ErrorReason::ResourceNotFound, message))
        })?;
        if let Some(status) = resource.status.as_mut() {
            status.programmed &= self.is_programmed(count);
        }
        Ok(Response::new(resource))
    }

    /// Returns one object per page, to exercise paging.
    async fn list_resources(
        &self,
        request: Request<ListResourcesRequest>,
    ) -> Answer<ListResourcesResponse> {
        self.record(&request).await?;
        let request = request.get_ref();
        let start: usize = request.page_token.parse().unwrap_or(0);
        let kind = request.kind();
        let all: Vec<Resource> = canned::resources()
            .into_iter()
            .filter(|resource| canned::kind(resource) == kind)
            .collect();
        let next_page_token =
            if start + 1 < all.len() { (start + 1).to_string() } else { String::new() };
        let resources = all.into_iter().skip(start).take(1).collect();
        Ok(Response::new(ListResourcesResponse { resources, next_page_token, revision: 57 }))
    }

    async fn create_resource(
        &self,
        request: Request<CreateResourceRequest>,
    ) -> Answer<ChangeResponse> {
        self.record(&request).await?;
        Ok(Response::new(ChangeResponse::default()))
    }

    async fn update_resource(
        &self,
        request: Request<UpdateResourceRequest>,
    ) -> Answer<ChangeResponse> {
        self.record(&request).await?;
        Ok(Response::new(ChangeResponse::default()))
    }

    async fn delete_resource(
        &self,
        request: Request<DeleteResourceRequest>,
    ) -> Answer<ChangeResponse> {
        self.record(&request).await?;
        Ok(Response::new(ChangeResponse::default()))
    }

    async fn batch_change(&self, request: Request<BatchChangeRequest>) -> Answer<ChangeResponse> {
        let count = self.record(&request).await?;
        let validate_only = request.get_ref().validate_only;
        Ok(Response::new(canned_cluster::change(validate_only, self.is_programmed(count))))
    }

    async fn confirm(&self, request: Request<ConfirmRequest>) -> Answer<ConfirmResponse> {
        self.record(&request).await?;
        Ok(Response::new(ConfirmResponse { revision: 58 }))
    }

    async fn rollback(&self, request: Request<RollbackRequest>) -> Answer<ChangeResponse> {
        let count = self.record(&request).await?;
        let validate_only = request.get_ref().validate_only;
        Ok(Response::new(canned_cluster::change(validate_only, self.is_programmed(count))))
    }

    async fn list_revisions(
        &self,
        request: Request<ListRevisionsRequest>,
    ) -> Answer<ListRevisionsResponse> {
        self.record(&request).await?;
        Ok(Response::new(canned_cluster::revisions()))
    }

    type WatchStream = tokio_stream::Iter<std::vec::IntoIter<Result<WatchEvent, RpcStatus>>>;

    async fn watch(&self, request: Request<WatchRequest>) -> Answer<Self::WatchStream> {
        self.record(&request).await?;
        Ok(Response::new(tokio_stream::iter(Vec::new())))
    }
}

#[tonic::async_trait]
impl GatewayCluster for Api {
    async fn get_cluster(&self, request: Request<GetClusterRequest>) -> Answer<Cluster> {
        self.record(&request).await?;
        Ok(Response::new(match self.mode {
            Mode::Degraded => canned_cluster::degraded(),
            _ if self.previous_request_is("DrillFailoverRequest") => canned_cluster::after_drill(),
            _ => canned_cluster::healthy(),
        }))
    }

    async fn init_cluster(
        &self,
        request: Request<InitClusterRequest>,
    ) -> Answer<InitClusterResponse> {
        self.record(&request).await?;
        Ok(Response::new(InitClusterResponse {
            cluster_id: canned_cluster::ID.to_owned(),
            address: "10.0.0.1:7400".to_owned(),
            already: false,
        }))
    }

    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Answer<CreateTokenResponse> {
        self.record(&request).await?;
        Ok(Response::new(CreateTokenResponse {
            token: "sluice1.c2VjcmV0".to_owned(),
            name: "gw-c".to_owned(),
            expire_time: None,
        }))
    }

    async fn revoke_token(
        &self,
        request: Request<RevokeTokenRequest>,
    ) -> Answer<RevokeTokenResponse> {
        self.record(&request).await?;
        Ok(Response::new(RevokeTokenResponse {}))
    }

    async fn join_cluster(
        &self,
        request: Request<JoinClusterRequest>,
    ) -> Answer<JoinClusterResponse> {
        self.record(&request).await?;
        Ok(Response::new(JoinClusterResponse {
            cluster_id: canned_cluster::ID.to_owned(),
            id: "42".to_owned(),
            voter: false,
            notes: vec!["two voters stop when either fails: add a witness".to_owned()],
        }))
    }

    async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> Answer<RemoveMemberResponse> {
        self.record(&request).await?;
        let notes = vec!["one voter is left".to_owned()];
        Ok(Response::new(RemoveMemberResponse { notes }))
    }

    async fn drain_host(&self, request: Request<DrainHostRequest>) -> Answer<DrainHostResponse> {
        self.record(&request).await?;
        Ok(Response::new(canned_cluster::drained(matches!(self.mode, Mode::Degraded))))
    }

    async fn undrain_host(
        &self,
        request: Request<UndrainHostRequest>,
    ) -> Answer<UndrainHostResponse> {
        self.record(&request).await?;
        let hint = "the VLANs of gw are spread unevenly (4 on gw-a, 0 on gw-b): `sluice rebalance` evens them out";
        let notes = vec![hint.to_owned()];
        Ok(Response::new(UndrainHostResponse { name: "gw-b".to_owned(), already: false, notes }))
    }

    async fn drill_failover(
        &self,
        request: Request<DrillFailoverRequest>,
    ) -> Answer<DrillFailoverResponse> {
        self.record(&request).await?;
        Ok(Response::new(canned_cluster::drill()))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Answer<TransferLeaderResponse> {
        self.record(&request).await?;
        Ok(Response::new(TransferLeaderResponse { leader: "gw-b".to_owned() }))
    }

    type SnapshotStream = tokio_stream::Iter<std::vec::IntoIter<Result<SnapshotChunk, RpcStatus>>>;

    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Answer<Self::SnapshotStream> {
        self.record(&request).await?;
        let chunks = canned_cluster::snapshot(matches!(self.mode, Mode::Degraded));
        let chunks: Vec<_> = chunks.into_iter().map(Ok).collect();
        Ok(Response::new(tokio_stream::iter(chunks)))
    }

    async fn restore(
        &self,
        request: Request<tonic::Streaming<SnapshotChunk>>,
    ) -> Answer<RestoreResponse> {
        let (mut stream, mut chunks) = (request.into_inner(), Vec::new());
        while let Some(chunk) = stream.message().await? {
            chunks.push(chunk);
        }
        self.record(&Request::new(chunks)).await?;
        let changes = canned_cluster::change(true, false).differences;
        let answer =
            RestoreResponse { revision: 58, differences: 3, changes, ..Default::default() };
        Ok(Response::new(answer))
    }

    async fn hash_state(&self, request: Request<HashStateRequest>) -> Answer<HashStateResponse> {
        self.record(&request).await?;
        Ok(Response::new(canned_cluster::hashes(!matches!(self.mode, Mode::Degraded))))
    }

    async fn issue_certificate(
        &self,
        request: Request<IssueCertificateRequest>,
    ) -> Answer<IssueCertificateResponse> {
        self.record(&request).await?;
        let [certificate, key, ca] = ["certificate\n", "key\n", "ca\n"].map(str::to_owned);
        Ok(Response::new(IssueCertificateResponse { certificate, key, ca }))
    }
}

#[tonic::async_trait]
impl GatewayState for Api {
    async fn get_status(&self, request: Request<GetStatusRequest>) -> Answer<Status> {
        let count = self.record(&request).await?;
        let mut status = match self.mode {
            Mode::Healthy => canned::healthy_status(),
            _ => canned::degraded_status(),
        };
        if !self.is_programmed(count) {
            status.applied_revision -= 1;
        }
        Ok(Response::new(status))
    }

    async fn list_ports(&self, request: Request<ListPortsRequest>) -> Answer<ListPortsResponse> {
        self.record(&request).await?;
        let request = request.get_ref();
        let mut ports = canned::ports();
        ports.retain(|port| request.port.is_empty() || port.name.ends_with(&request.port));
        if !request.with_vlans {
            for port in &mut ports {
                port.vlans.clear();
            }
        }
        Ok(Response::new(ListPortsResponse { ports, revision: 57, ..Default::default() }))
    }

    async fn list_interfaces(
        &self,
        request: Request<ListInterfacesRequest>,
    ) -> Answer<ListInterfacesResponse> {
        self.record(&request).await?;
        Ok(Response::new(ListInterfacesResponse { interfaces: canned::interfaces() }))
    }

    async fn list_macs(&self, request: Request<ListMacsRequest>) -> Answer<ListMacsResponse> {
        self.record(&request).await?;
        let start: usize = request.get_ref().page_token.parse().unwrap_or(0);
        let all = canned::macs();
        let total_size = all.len() as u64;
        let next_page_token =
            if start + 2 < all.len() { (start + 2).to_string() } else { String::new() };
        let macs = all.into_iter().skip(start).take(2).collect();
        Ok(Response::new(ListMacsResponse { macs, next_page_token, total_size, revision: 57 }))
    }

    async fn add_mac(&self, request: Request<AddMacRequest>) -> Answer<AddMacResponse> {
        self.record(&request).await?;
        let mac = request.get_ref().mac.clone();
        Ok(Response::new(AddMacResponse { mac, revision: 58, ..Default::default() }))
    }

    async fn delete_mac(&self, request: Request<DeleteMacRequest>) -> Answer<DeleteMacResponse> {
        self.record(&request).await?;
        let removed = u64::from(!request.get_ref().allow_missing);
        Ok(Response::new(DeleteMacResponse { removed, revision: 58 }))
    }

    async fn flush_macs(&self, request: Request<FlushMacsRequest>) -> Answer<FlushMacsResponse> {
        let count = self.record(&request).await?;
        let programmed = self.is_programmed(count);
        Ok(Response::new(FlushMacsResponse { flushed: 1204, programmed }))
    }

    async fn list_drops(&self, request: Request<ListDropsRequest>) -> Answer<ListDropsResponse> {
        self.record(&request).await?;
        let drops = if matches!(self.mode, Mode::Healthy) { Vec::new() } else { canned::drops() };
        Ok(Response::new(ListDropsResponse { drops, clear_time: None }))
    }

    async fn get_accounting(&self, request: Request<GetAccountingRequest>) -> Answer<Accounting> {
        self.record(&request).await?;
        let mut accounting = canned::accounting();
        if matches!(self.mode, Mode::Unbalanced) {
            for line in accounting.total.iter_mut().chain(&mut accounting.workers) {
                line.sent -= 1;
                line.difference += 1;
            }
        }
        Ok(Response::new(accounting))
    }

    async fn list_neighbors(
        &self,
        request: Request<ListNeighborsRequest>,
    ) -> Answer<ListNeighborsResponse> {
        self.record(&request).await?;
        Ok(Response::new(ListNeighborsResponse { neighbors: canned::neighbors() }))
    }

    async fn list_tunnels(
        &self,
        request: Request<ListTunnelsRequest>,
    ) -> Answer<ListTunnelsResponse> {
        self.record(&request).await?;
        let wanted = &request.get_ref().peer;
        let mut peers = canned_overlay::peers();
        peers.retain(|peer| wanted.is_empty() || peer.name.ends_with(wanted));
        Ok(Response::new(ListTunnelsResponse { peers, revision: 57, ..Default::default() }))
    }

    async fn list_underlay(
        &self,
        request: Request<ListUnderlayRequest>,
    ) -> Answer<ListUnderlayResponse> {
        self.record(&request).await?;
        Ok(Response::new(canned_overlay::underlay()))
    }
}
