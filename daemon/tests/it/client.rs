//! A blocking API client for the tests.

use std::path::Path;

use hyper_util::rt::TokioIo;
use proto::v1;
use proto::v1::gateway_cluster_client::GatewayClusterClient;
use proto::v1::gateway_config_client::GatewayConfigClient;
use proto::v1::gateway_state_client::GatewayStateClient;
use tokio::net::UnixStream;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use crate::gateway::wait_for;

/// A connection to a daemon.
pub(crate) struct Client {
    runtime: Runtime,
    pub(crate) channel: Channel,
}

impl Client {
    /// Connects to the daemon. Returns `None` if it is not listening.
    pub(crate) fn connect(socket: &Path) -> Option<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let socket = socket.to_owned();
        let connector = tower::service_fn(move |_| {
            let socket = socket.clone();
            async move { UnixStream::connect(socket).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://sluiced");
        let channel = runtime.block_on(endpoint.connect_with_connector(connector)).ok()?;
        Some(Self { runtime, channel })
    }

    pub(crate) fn config<T, F>(
        &self,
        call: impl FnOnce(GatewayConfigClient<Channel>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let client =
            GatewayConfigClient::new(self.channel.clone()).max_decoding_message_size(64 << 20);
        self.runtime.block_on(call(client)).map(Response::into_inner)
    }

    pub(crate) fn state<T, F>(
        &self,
        call: impl FnOnce(GatewayStateClient<Channel>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let client = GatewayStateClient::new(self.channel.clone());
        self.runtime.block_on(call(client)).map(Response::into_inner)
    }

    pub(crate) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(crate) fn apply(&self, request: v1::ApplyRequest) -> Result<v1::ApplyResponse, Status> {
        self.config(|mut client| async move { client.apply(request).await })
    }

    /// The revisions of the site, newest first.
    pub(crate) fn revisions(&self) -> Vec<u64> {
        let request = v1::ListRevisionsRequest { page_size: 1000, ..Default::default() };
        let reply = self.config(|mut c| async move { c.list_revisions(request).await }).unwrap();
        reply.revisions.into_iter().map(|record| record.revision).collect()
    }

    pub(crate) fn cluster<T, F>(
        &self,
        call: impl FnOnce(GatewayClusterClient<Channel>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let client = GatewayClusterClient::new(self.channel.clone());
        self.runtime.block_on(call(client)).map(Response::into_inner)
    }

    /// Returns the cluster's state as this member sees it.
    pub(crate) fn members(&self) -> v1::Cluster {
        let request = v1::GetClusterRequest {};
        self.cluster(|mut client| async move { client.get_cluster(request).await }).unwrap()
    }

    pub(crate) fn status(&self) -> v1::Status {
        self.state(|mut client| async move { client.get_status(v1::GetStatusRequest {}).await })
            .unwrap()
    }

    /// Returns the reason and object of each condition, most severe first. Omits site warnings, because many tests add
    /// unused bridges.
    pub(crate) fn conditions(&self) -> Vec<(String, String)> {
        let conditions = self.status().conditions.into_iter();
        conditions.filter(|c| c.reason != "CONFIG_WARNING").map(|c| (c.reason, c.object)).collect()
    }

    pub(crate) fn macs(&self, request: v1::ListMacsRequest) -> v1::ListMacsResponse {
        self.state(|mut client| async move { client.list_macs(request).await }).unwrap()
    }

    /// Returns every MAC entry as `bridge mac port.vid`, in listing order.
    pub(crate) fn mac_lines(&self) -> Vec<String> {
        let line = |entry: v1::Mac| {
            let vid = entry.vid.map_or_default(|vid| format!(".{vid}"));
            let fixed = if entry.origin() == v1::mac::Origin::Static { " static" } else { "" };
            format!("{} {} {}{vid}{fixed}", entry.bridge, entry.mac, entry.port)
        };
        self.macs(v1::ListMacsRequest::default()).macs.into_iter().map(line).collect()
    }

    /// Returns the drop counts by reason and port.
    pub(crate) fn drops(&self) -> Vec<v1::Drop> {
        let request = v1::ListDropsRequest::default();
        self.state(|mut client| async move { client.list_drops(request).await }).unwrap().drops
    }

    pub(crate) fn tunnels(&self) -> Vec<v1::Peer> {
        let request = v1::ListTunnelsRequest::default();
        self.state(|mut client| async move { client.list_tunnels(request).await }).unwrap().peers
    }

    pub(crate) fn underlay(&self) -> v1::ListUnderlayResponse {
        let request = v1::ListUnderlayRequest {};
        self.state(|mut client| async move { client.list_underlay(request).await }).unwrap()
    }

    /// Waits until the only peer is in this state.
    #[track_caller]
    pub(crate) fn wait_peer(&self, state: v1::peer::State, bfd: &str) -> v1::Peer {
        wait_for(&format!("the peer to be {state:?} and {bfd}"), || {
            let peer = self.tunnels().into_iter().next()?;
            let session = peer.bfd.as_ref().map_or("off", |bfd| bfd.state.as_str());
            (peer.state() == state && session == bfd).then_some(peer)
        })
    }

    pub(crate) fn accounting(&self) -> v1::AccountingLine {
        let request = v1::GetAccountingRequest {};
        let reply = self.state(|mut client| async move { client.get_accounting(request).await });
        reply.unwrap().total.unwrap()
    }

    pub(crate) fn backup(&self) -> Vec<v1::SnapshotChunk> {
        let request = v1::SnapshotRequest {};
        let mut stream = self.cluster(|mut c| async move { c.snapshot(request).await }).unwrap();
        std::iter::from_fn(|| self.wait(stream.message()).unwrap()).collect()
    }

    pub(crate) fn restore(&self, backup: Vec<v1::SnapshotChunk>) {
        self.cluster(|mut c| async move { c.restore(tokio_stream::iter(backup)).await }).unwrap();
    }

    /// Waits until this many ports forward.
    #[track_caller]
    pub(crate) fn wait_forwarding(&self, count: usize) {
        let is_up = |port: &&v1::Port| port.state() == v1::port::State::Forwarding;
        wait_for("ports to forward", || {
            let request = v1::ListPortsRequest::default();
            let reply = self.state(|mut c| async move { c.list_ports(request).await }).unwrap();
            (reply.ports.iter().filter(is_up).count() >= count).then_some(())
        });
    }

    /// Waits until all workers run `revision`, with its VLANs unblocked.
    pub(crate) fn wait_programmed(&self, revision: u64) {
        wait_for("the site to be programmed", || {
            (self.status().applied_revision == revision).then_some(())
        });
    }
}
