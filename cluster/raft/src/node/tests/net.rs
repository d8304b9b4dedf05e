//! Test harness: members on a network that can be cut, with disks that survive restarts, on tokio's
//! paused clock.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Author, Change, ClusterId, Edit, LogVersion, Member, MemberRole, NodeId,
    Object, Presence, Purpose, Scope, Token, TokenDigest, WallTime,
};
use bridge_model::topology::{Bridge, Kind, ObjectRef};
use parking_lot::Mutex;
use proto::cluster::{PeerRequest, PeerResponse};
use proto::failure::Failure;
use tokio::time::Instant;

use super::super::{Node, NodeOptions, NodeStatus, Proposed, Timing};
use crate::store::sim_disk::SimDisk;
use crate::store::{Execution, Identity, Store};
use crate::transport::{CallError, Callee, Handler, Transport};

pub(super) const CLUSTER: ClusterId = ClusterId([7; 16]);

#[derive(Debug, Default)]
pub(super) struct Net {
    handlers: Mutex<BTreeMap<NodeId, Arc<dyn Handler>>>,
    /// Directed links that drop all messages.
    cut: Mutex<BTreeSet<(NodeId, NodeId)>>,
    /// A member that cannot be elected, because its vote and pre-vote requests are dropped.
    pub(super) unelectable: Mutex<Option<u64>>,
    /// Number of messages sent, by member and kind.
    pub(super) sent: Mutex<BTreeMap<(NodeId, &'static str), u64>>,
}

/// One member's endpoint on the network.
#[derive(Debug)]
struct Endpoint {
    net: Arc<Net>,
    own: NodeId,
}

impl Net {
    pub(super) fn attach(&self, id: u64, handler: Arc<dyn Handler>) {
        self.handlers.lock().insert(NodeId(id), handler);
    }

    pub(super) fn cut(&self, from: u64, to: u64) {
        self.cut.lock().insert((NodeId(from), NodeId(to)));
    }

    pub(super) fn isolate(&self, one: u64, others: impl IntoIterator<Item = u64>) {
        for other in others {
            self.cut(one, other);
            self.cut(other, one);
        }
    }

    pub(super) fn heal(&self) {
        self.cut.lock().clear();
    }

    pub(super) fn count(&self, from: u64, what: &'static str) -> u64 {
        self.sent.lock().get(&(NodeId(from), what)).copied().unwrap_or(0)
    }

    fn passes(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.lock().contains(&(from, to))
    }
}

fn kind(request: &PeerRequest) -> &'static str {
    use proto::cluster::peer_request::Message;
    match request.message {
        Some(Message::Vote(_)) => "vote",
        Some(Message::PreVote(_)) => "pre-vote",
        Some(Message::Snapshot(_)) => "snapshot",
        Some(Message::Append(_)) => "append",
        _ => "other",
    }
}

#[tonic::async_trait]
impl Transport for Endpoint {
    async fn call(
        &self,
        to: &Callee,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, CallError> {
        *self.net.sent.lock().entry((self.own, kind(&request))).or_default() += 1;
        let unreachable =
            |why: &str| Err(CallError::Unreachable { callee: to.clone(), why: why.to_owned() });
        let deadline = Instant::now() + limit;
        let is_vote = matches!(kind(&request), "vote" | "pre-vote");
        let is_lost = is_vote && *self.net.unelectable.lock() == Some(self.own.0);
        if is_lost || !self.net.passes(self.own, to.node) {
            tokio::time::sleep_until(deadline).await;
            return unreachable("lost on the way there");
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
        let handler = self.net.handlers.lock().get(&to.node).cloned();
        let Some(handler) = handler else { return unreachable("nobody listens") };
        // Spawned, so that the handler continues even if the caller times out.
        let answer = tokio::spawn(async move { handler.handle(request).await });
        let Ok(Ok(answer)) = tokio::time::timeout_at(deadline, answer).await else {
            return unreachable("no answer in time");
        };
        if !self.net.passes(to.node, self.own) {
            tokio::time::sleep_until(deadline).await;
            return unreachable("lost on the way back");
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
        Ok(answer)
    }
}

/// A test cluster.
pub(super) struct Lab {
    pub(super) net: Arc<Net>,
    pub(super) nodes: BTreeMap<u64, Node>,
    pub(super) disks: BTreeMap<u64, SimDisk>,
    execution: Execution,
    pub(super) timing: Timing,
    begin: Instant,
    /// Offset of all wall clocks, in milliseconds.
    pub(super) ahead: Arc<AtomicU64>,
    named: u64,
}

pub(super) fn member(id: u64, role: MemberRole) -> Member {
    Member {
        id: NodeId(id),
        name: format!("gw{id}").parse().unwrap(),
        role,
        address: format!("gw{id}:7000"),
        key: [0; 32],
        joined: WallTime(0),
        incarnation: 0,
    }
}

pub(super) fn author() -> Author {
    Author::new("test", "")
}

pub(super) fn new_bridge(name: &str) -> Action {
    let object = Object::Bridge(Bridge::new(name.parse().unwrap()));
    let edits = vec![Edit::Put(object, Presence::Absent)];
    Action::Change(Change { edits, ..Change::default() })
}

pub(super) fn has_bridge(node: &Node, name: &str) -> bool {
    let bridge = ObjectRef::new(Kind::Bridge, name);
    node.state().topology.object(&bridge).is_some()
}

impl Lab {
    /// A cluster of one.
    pub(super) async fn new() -> Self {
        Self::with(Timing::default()).await
    }

    pub(super) async fn with(timing: Timing) -> Self {
        Self::on(Execution::Inline, timing).await
    }

    pub(super) async fn on(execution: Execution, timing: Timing) -> Self {
        let mut lab = Self {
            execution,
            net: Arc::default(),
            nodes: BTreeMap::new(),
            disks: BTreeMap::new(),
            timing,
            begin: Instant::now(),
            ahead: Arc::default(),
            named: 0,
        };
        lab.start_node(1, Some(member(1, MemberRole::Gateway))).await;
        lab
    }

    /// A cluster of three voting gateways.
    pub(super) async fn of_three() -> (Self, [u64; 3]) {
        let mut lab = Self::new().await;
        let second = lab.join(MemberRole::Gateway).await;
        let third = lab.join(MemberRole::Gateway).await;
        lab.wait_for_voters([1, second, third]).await;
        (lab, [1, second, third])
    }

    pub(super) async fn start_node(&mut self, id: u64, found: Option<Member>) {
        let store = self.open_store(id);
        self.start_node_on(store, id, found).await;
    }

    pub(super) fn open_store(&mut self, id: u64) -> Store {
        let disk = self.disks.entry(id).or_default();
        Store::open_on(disk.attach(), Path::new("simulated"), self.execution).unwrap()
    }

    pub(super) async fn start_node_on(&mut self, store: Store, id: u64, found: Option<Member>) {
        let (begin, ahead) = (self.begin, Arc::clone(&self.ahead));
        let options = NodeOptions {
            store,
            identity: Identity { cluster: CLUSTER, node: NodeId(id) },
            found,
            transport: Arc::new(Endpoint { net: Arc::clone(&self.net), own: NodeId(id) }),
            wall: Arc::new(move || {
                let passed = u64::try_from(begin.elapsed().as_millis()).unwrap();
                WallTime(1_000_000 + passed + ahead.load(Ordering::Relaxed))
            }),
            nearly_full: Arc::new(|| None),
            seed: id,
            timing: self.timing,
        };
        let node = Node::start(options).await.unwrap();
        self.net.attach(id, node.handler());
        self.nodes.insert(id, node);
    }

    /// Kills a member's process and keeps its disk.
    pub(super) async fn kill(&mut self, id: u64) {
        self.net.handlers.lock().remove(&NodeId(id));
        self.disks[&id].kill();
        self.nodes.remove(&id).unwrap().stop().await;
    }

    /// Admits a member and starts it.
    pub(super) async fn join(&mut self, role: MemberRole) -> u64 {
        let id = self.admit(role, LogVersion::NEWEST).await.unwrap();
        self.start_node(id, None).await;
        id
    }

    /// Admits a member whose release supports this log version.
    pub(super) async fn admit(
        &mut self,
        role: MemberRole,
        supported: LogVersion,
    ) -> Result<u64, Failure> {
        self.named += 1;
        let digest = TokenDigest([u8::try_from(self.named).unwrap(); 32]);
        let name = format!("token-{}", self.named);
        let (purpose, expires) = (Purpose::Join(role), WallTime(u64::MAX / 2));
        let token = Token { digest, name, purpose, issued: None, expires, scope: Scope::default() };
        self.write(Action::Mint(token)).await.unwrap();
        let admitted = member(1000 + self.named, role);
        let proposed =
            self.write(Action::Admit { member: admitted, token: digest, supported }).await?;
        let Answer::Numbered(id) = proposed.answer else { panic!("{:?}", proposed.answer) };
        Ok(id.0)
    }

    /// Proposes at the current leader.
    pub(super) async fn write(&self, action: Action) -> Result<Proposed, Failure> {
        let leader = self.leader().await;
        self.nodes[&leader].propose(action, author(), None).await
    }

    /// Waits until a member reports itself as the leader.
    pub(super) async fn leader(&self) -> u64 {
        self.wait_until("somebody leads", |lab| {
            lab.nodes.iter().find(|(id, node)| leads(&node.status(), **id)).map(|(id, _)| *id)
        })
        .await
    }

    pub(super) async fn wait_for_voters(&self, voters: impl IntoIterator<Item = u64>) {
        let voters: BTreeSet<NodeId> = voters.into_iter().map(NodeId).collect();
        self.wait_until("these vote", |lab| {
            lab.nodes.values().all(|node| node.status().voters == voters).then_some(())
        })
        .await;
    }

    pub(super) async fn wait_until_converged(&self) -> u64 {
        self.wait_until("all have applied the same", |lab| {
            let applied: BTreeSet<u64> =
                lab.nodes.values().map(|node| node.status().applied_index).collect();
            (applied.len() == 1).then(|| applied.into_iter().next().unwrap())
        })
        .await
    }

    /// Waits up to a minute of virtual time for a condition.
    pub(super) async fn wait_until<T>(
        &self,
        what: &str,
        mut met: impl FnMut(&Self) -> Option<T>,
    ) -> T {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            if let Some(value) = met(self) {
                return value;
            }
            if Instant::now() > deadline {
                let all: Vec<_> = self.nodes.values().map(Node::status).collect();
                panic!("timed out waiting until {what}: {all:#?}");
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(super) async fn stop(self) {
        for node in self.nodes.into_values() {
            node.stop().await;
        }
    }
}

pub(super) fn leads(status: &NodeStatus, id: u64) -> bool {
    status.leader == Some(NodeId(id)) && status.stopped.is_none()
}
