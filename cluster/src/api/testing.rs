//! Fixtures for API tests: a member without Raft and a host without workers, served on a socket.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Author, ClusterId, Command, Member, MemberRole, NodeId, Replicated, RequestId,
    WallTime,
};
use bridge_model::topology::{LinkKey, Topology, VlanSet};
use bridge_model::types::{Name, Revision};
use cluster_raft::node::{NodeStatus, Proposed, Timing};
use failover::coverage::{Coverage, LegState, TrunkReport};
use failover::member::Overview;
use failover::readiness::{HostLinks, Readiness};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1::gateway_cluster_client::GatewayClusterClient;
use proto::v1::gateway_config_client::GatewayConfigClient;
use proto::v1::{self, ErrorReason};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint};

use super::{Admitted, Api, ApiServer, Backend, Listener, LocalHost};
use crate::host::{Answerer, Call, Options, ReceivedReport, Replies, Report};

/// A member that applies commands directly, without Raft.
#[derive(Debug)]
pub(super) struct FakeMember {
    options: Options,
    clock: Arc<AtomicU64>,
    index: Mutex<u64>,
    states: watch::Sender<Arc<Replicated>>,
    pub(super) reports: Mutex<BTreeMap<Name, ReceivedReport>>,
    pub(super) report: Mutex<Report>,
    pub(super) coverage: Mutex<Arc<Coverage>>,
    pub(super) heartbeats: Mutex<Overview>,
    pub(super) voters: Mutex<BTreeSet<NodeId>>,
    /// Whether the member is cut off from the leader.
    pub(super) cut_off: Mutex<bool>,
    /// Whether the member has started with a store that it cannot open.
    pub(super) has_no_store: Mutex<bool>,
    /// An older state, which the member serves until a linearizable read or a command makes it catch up.
    pub(super) lagging: Mutex<Option<Arc<Replicated>>>,
    /// The encoded answer of a member to every relayed call.
    pub(super) answers: Mutex<BTreeMap<Name, Result<Vec<u8>, Failure>>>,
    /// The target of each relayed call.
    pub(super) called: Mutex<Vec<Name>>,
}

pub(super) fn name(text: &str) -> Name {
    text.parse().unwrap()
}

pub(super) fn member(id: u64, text: &str, role: MemberRole) -> Member {
    Member {
        id: NodeId(id),
        name: name(text),
        role,
        address: format!("{text}:7000"),
        key: [0; 32],
        joined: WallTime(0),
        incarnation: 0,
    }
}

impl FakeMember {
    /// Records a report of gw-b, in which all VLANs of `trunk` are in this state.
    pub(super) fn hear_trunk(&self, trunk: &str, state: LegState) {
        let report =
            TrunkReport { states: [(state, VlanSet::all())].into(), ..TrunkReport::default() };
        let report = Report { trunks: Some([(name(trunk), report)].into()), ..Report::default() };
        self.reports.lock().insert(name("gw-b"), ReceivedReport { report, age: Duration::ZERO });
    }

    pub(super) fn new() -> Self {
        let clock = Arc::new(AtomicU64::new(1_000_000));
        let time = Arc::clone(&clock);
        let options = Options {
            name: name("gw-a"),
            role: MemberRole::Gateway,
            version: "0.1.0".to_owned(),
            directory: PathBuf::from("unused"),
            listen: Vec::new(),
            advertise: Vec::new(),
            first_site: Arc::default(),
            wall: Arc::new(move || WallTime(time.load(Ordering::Relaxed))),
            seed: 1,
            timing: Timing::default(),
        };
        let fake = Self {
            options,
            clock,
            index: Mutex::new(0),
            states: watch::Sender::new(Arc::default()),
            reports: Mutex::default(),
            report: Mutex::default(),
            coverage: Mutex::default(),
            heartbeats: Mutex::default(),
            voters: Mutex::new([NodeId(1)].into()),
            cut_off: Mutex::new(false),
            has_no_store: Mutex::new(false),
            lagging: Mutex::default(),
            answers: Mutex::default(),
            called: Mutex::default(),
        };
        let cluster = ClusterId([7; 16]);
        let member = member(1, "gw-a", MemberRole::Gateway);
        fake.command(Action::Found { cluster, member }, Author::default(), None);
        fake
    }

    pub(super) fn advance_time(&self, time: Duration) {
        let ms = u64::try_from(time.as_millis()).unwrap();
        self.clock.fetch_add(ms, Ordering::Relaxed);
    }

    /// Modifies the state directly, to simulate another cluster or a long history.
    pub(super) fn replace(&self, change: impl FnOnce(&mut Replicated)) {
        self.states.send_modify(|state| change(Arc::make_mut(state)));
    }

    pub(super) fn command(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> (u64, Answer) {
        let mut index = self.index.lock();
        *index += 1;
        *self.lagging.lock() = None;
        let at = (self.options.wall)();
        let mut state = Replicated::clone(&self.states.borrow());
        let answer = state.apply(*index, &Command { at, author, request, action });
        self.states.send_replace(Arc::new(state));
        (*index, answer)
    }

    fn reachable(&self) -> Result<(), Failure> {
        if *self.cut_off.lock() {
            return Err(Failure::new(ErrorReason::NoLeader, "no leader"));
        }
        Ok(())
    }
}

fn unsupported<T>() -> Result<T, Failure> {
    Err(Failure::new(ErrorReason::NoPeerAddress, "not in this test"))
}

#[tonic::async_trait]
impl Backend for FakeMember {
    fn options(&self) -> &Options {
        &self.options
    }
    fn state(&self) -> Arc<Replicated> {
        self.lagging.lock().clone().unwrap_or_else(|| Arc::clone(&self.states.borrow()))
    }
    fn known_state(&self) -> Result<Arc<Replicated>, Failure> {
        let unavailable = |why| Err(Failure::new(ErrorReason::StoreUnavailable, why));
        self.outage_reason().map_or_else(|| Ok(self.state()), unavailable)
    }
    fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.states.subscribe()
    }
    async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        self.reachable()?;
        *self.lagging.lock() = None;
        Ok(self.state())
    }
    async fn append(
        &self,
        action: Admitted,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        self.reachable()?;
        match self.command(action.into_action(), author, request) {
            (_, Answer::Refused(refusal)) => Err((&refusal).into()),
            (index, answer) => Ok(Proposed { index, answer, leader: NodeId(1) }),
        }
    }
    fn status(&self) -> NodeStatus {
        let index = *self.index.lock();
        NodeStatus {
            node: NodeId(1),
            term: 3,
            leader: self.reachable().is_ok().then_some(NodeId(1)),
            voters: self.voters.lock().clone(),
            last_index: index,
            applied_index: index,
            ..NodeStatus::default()
        }
    }
    fn clients(&self) -> Arc<cluster_security::clients::Clients> {
        Arc::default()
    }
    fn expiring(&self) -> Vec<cluster_security::expiry::Expiry> {
        Vec::new()
    }
    fn clock_skews(&self) -> Vec<crate::host::ClockSkew> {
        Vec::new()
    }
    fn credentials(&self) -> v1::GetCredentialsResponse {
        v1::GetCredentialsResponse::default()
    }
    async fn rotate_ca(
        &self,
        _: Author,
        _: v1::rotate_ca_request::Step,
    ) -> Result<v1::RotateCaResponse, Failure> {
        Err(Failure::new(ErrorReason::NotInitialised, "there are no CAs"))
    }
    fn outage_reason(&self) -> Option<String> {
        self.has_no_store.lock().then(|| "the store is damaged".to_owned())
    }
    fn reports(&self) -> BTreeMap<Name, ReceivedReport> {
        self.reports.lock().clone()
    }
    fn coverage(&self) -> Arc<Coverage> {
        self.coverage.lock().clone()
    }
    fn heartbeats(&self) -> Arc<Overview> {
        Arc::new(self.heartbeats.lock().clone())
    }
    fn own_report(&self) -> Report {
        self.report.lock().clone()
    }
    fn announced(&self, _: NodeId) -> u64 {
        0
    }
    /// A witness never responds. A member that is not in `answers` responds with an empty message.
    async fn relay(&self, to: &Member, _: Call) -> Result<prost::bytes::Bytes, tonic::Status> {
        self.called.lock().push(to.name.clone());
        if to.role == MemberRole::Witness {
            std::future::pending::<()>().await;
        }
        let answer = self.answers.lock().get(&to.name).cloned();
        Ok(answer.transpose()?.unwrap_or_default().into())
    }
    /// No stream ever sends or ends.
    async fn relay_stream(&self, _: &Member, _: Call, _: &Replies) -> Result<(), tonic::Status> {
        std::future::pending().await
    }
    fn answer_relayed(&self, _: std::sync::Weak<dyn Answerer>) {}
    async fn init(&self) -> Result<v1::InitClusterResponse, Failure> {
        unsupported()
    }
    async fn create_token(
        &self,
        _: Author,
        _: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Failure> {
        unsupported()
    }
    async fn join(&self, _: v1::JoinClusterRequest) -> Result<v1::JoinClusterResponse, Failure> {
        unsupported()
    }
    async fn remove(&self, _: Author, _: &Name) -> Result<v1::RemoveMemberResponse, Failure> {
        unsupported()
    }
    async fn transfer(&self, to: Option<&Name>) -> Result<Name, Failure> {
        Ok(to.unwrap_or(&self.options.name).clone())
    }
    async fn hash(&self) -> Result<v1::HashStateResponse, Failure> {
        unsupported()
    }
    async fn issue_certificate(
        &self,
        _: v1::IssueCertificateRequest,
    ) -> Result<v1::IssueCertificateResponse, Failure> {
        unsupported()
    }
}

/// A host whose workers apply every revision immediately.
#[derive(Debug, Default)]
pub(super) struct FakeHost {
    pub(super) applied: AtomicU64,
    pub(super) running: Mutex<Option<Arc<Topology>>>,
    pub(super) offered: Mutex<Option<String>>,
    pub(super) file: Mutex<Option<(Topology, String)>>,
    pub(super) file_revision: Mutex<Option<Revision>>,
    /// Number of sites that the host was asked to compile.
    pub(super) compiles: AtomicU64,
    /// Whether the site file was edited.
    pub(super) edited: Mutex<bool>,
    /// The state of the VLAN links that the host runs.
    pub(super) links: Mutex<BTreeMap<LinkKey, Readiness>>,
}

#[tonic::async_trait]
impl LocalHost for FakeHost {
    async fn check(&self, site: Arc<Topology>, overwrites: bool) -> Result<Vec<String>, Failure> {
        self.compiles.fetch_add(1, Ordering::Relaxed);
        if *self.edited.lock() && !overwrites {
            return Err(Failure::new(ErrorReason::SiteFileChanged, "it was edited"));
        }
        if site.lags.is_empty() {
            return Ok(vec!["a note".to_owned()]);
        }
        Err(Failure::new(ErrorReason::NotInThisRelease, "no lags here"))
    }
    fn offer_text(&self, _: &Topology, text: String) {
        *self.offered.lock() = Some(text);
    }
    async fn programmed(&self, revision: Revision, _: Duration) -> bool {
        self.applied.fetch_max(revision.0, Ordering::Relaxed);
        true
    }
    async fn site_file(&self, _: Arc<Replicated>) -> Result<(Topology, String), Failure> {
        let missing = || Failure::new(ErrorReason::SiteFileMissing, "no file");
        self.file.lock().clone().ok_or_else(missing)
    }
    fn site_file_revision(&self, _: &str) -> Option<Revision> {
        *self.file_revision.lock()
    }
    fn applied(&self) -> Revision {
        Revision(self.applied.load(Ordering::Relaxed))
    }
    fn running(&self) -> Option<(Revision, Arc<Topology>)> {
        Some((self.applied(), self.running.lock().clone()?))
    }
    fn conditions(&self) -> Vec<v1::Condition> {
        let object = "bridges/web".to_owned();
        vec![v1::Condition { reason: "TEST".to_owned(), object, ..Default::default() }]
    }
    fn examine_links(&self, _: &[LinkKey]) -> HostLinks {
        HostLinks { revision: self.applied(), links: self.links.lock().clone() }
    }
    fn effective_mtu(&self, _: &Name) -> Option<u32> {
        Some(1450)
    }
}

/// A running API server on a socket, with its fakes and clients.
pub(super) struct TestServer {
    pub(super) member: Arc<FakeMember>,
    pub(super) host: Arc<FakeHost>,
    pub(super) config: GatewayConfigClient<Channel>,
    pub(super) cluster: GatewayClusterClient<Channel>,
    pub(super) channel: Channel,
    pub(super) server: ApiServer,
    socket: PathBuf,
    _directory: tempfile::TempDir,
}

pub(super) async fn serve() -> TestServer {
    let (member, host) = (Arc::new(FakeMember::new()), Arc::new(FakeHost::default()));
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("api.sock");
    let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let api =
        Api::new(member.clone(), host.clone(), None, |_| Routes::default(), &[]).await.unwrap();
    let server = api.serve(Listener::Local(listener)).unwrap();
    let path = socket.clone();
    let connector = tower::service_fn(move |_: axum::http::Uri| {
        let path = path.clone();
        async move { UnixStream::connect(path).await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://local");
    let channel = endpoint.connect_with_connector(connector).await.unwrap();
    TestServer {
        member,
        host,
        config: GatewayConfigClient::new(channel.clone()),
        cluster: GatewayClusterClient::new(channel.clone()),
        channel,
        server,
        socket,
        _directory: directory,
    }
}

impl TestServer {
    /// Sends an HTTP/1.1 request and returns the status code, headers and body of the response.
    pub(super) async fn http(&self, head: &str, body: &str) -> (u16, String, serde_json::Value) {
        let mut stream = self.http_stream(head, body).await;
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        let (headers, body) = text.split_once("\r\n\r\n").unwrap();
        let code = headers.split(' ').nth(1).unwrap().parse().unwrap();
        let json = serde_json::from_str(body).unwrap_or(serde_json::Value::Null);
        (code, headers.to_owned(), json)
    }

    /// Sends an HTTP/1.1 request and returns the stream from which to read the response. `head` has the method and
    /// target on its first line, and headers on further lines.
    pub(super) async fn http_stream(&self, head: &str, body: &str) -> UnixStream {
        let mut stream = UnixStream::connect(&self.socket).await.unwrap();
        let mut lines = head.lines();
        let first = lines.next().unwrap();
        let more: Vec<_> = lines.map(|line| format!("{}\r\n", line.trim())).collect();
        let more = more.concat();
        let len = body.len();
        let request = format!(
            "{first} HTTP/1.1\r\nhost: local\r\nconnection: close\r\ncontent-length: {len}\r\n{more}\r\n{body}"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    pub(super) async fn apply(
        &self,
        request: v1::ApplyRequest,
    ) -> Result<v1::ApplyResponse, Failure> {
        let answer = self.config.clone().apply(request).await;
        answer.map(tonic::Response::into_inner).map_err(failure)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is what `map_err` gives")]
pub(super) fn failure(status: tonic::Status) -> Failure {
    Failure::from_status(&status).unwrap_or_else(|| panic!("not of ours: {status}"))
}

pub(super) fn document(text: &str) -> v1::ApplyRequest {
    v1::ApplyRequest { document: text.to_owned(), ..Default::default() }
}

pub(super) fn bridge(name: &str, vni: Option<u32>) -> v1::Resource {
    let bridge = v1::Bridge { vni, ..Default::default() };
    let spec = Some(v1::resource::Spec::Bridge(bridge));
    v1::Resource { name: format!("bridges/{name}"), spec, ..Default::default() }
}
