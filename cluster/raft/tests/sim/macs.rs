//! MAC sync: each member has a registry, which gossips over the same network as consensus.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, NodeId};
use cluster_mac_sync::{DomainId, Effect, Limits, MacDomain, PortId, Receipt, Registry};
use cluster_raft::transport::{Callee, Handler, Lane, Transport};
use parking_lot::Mutex;
use proto::cluster::{
    GossipRequest, GossipResponse, PeerRequest, PeerResponse, peer_request, peer_response,
};
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::Instant;

use crate::net::Endpoint;
use crate::world::{CLUSTER, Run, World, author};

/// Number of MAC addresses that move between members.
pub(crate) const MAC_COUNT: u64 = 8;
const PORTS: u8 = 3;
/// Interval at which a member polls its registry for gossip to send.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a gossip call.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A member's registry and its MAC table.
pub(crate) struct MacHost {
    pub(crate) registry: Registry,
    space: DomainId,
    ports: Vec<PortId>,
    /// Remote MACs and their owners, as installed by the registry.
    pub(crate) table: BTreeMap<u64, NodeId>,
    /// Local MACs and their ports.
    pub(crate) local: BTreeMap<u64, u8>,
    pub(crate) has_begun: bool,
}

impl fmt::Debug for MacHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MacHost").field("node", &self.registry.node()).finish_non_exhaustive()
    }
}

impl MacHost {
    pub(crate) fn new(node: NodeId) -> Self {
        let limits = Limits { batch: 3, ..Limits::default() };
        let mut registry = Registry::new(node, limits);
        let space =
            registry.domain(&MacDomain { bridge: "b0".parse().unwrap(), payload_vid: None });
        let add_port = |port: u8| registry.port(&format!("p{port}").parse().unwrap());
        let ports = (0..PORTS).map(add_port).collect();
        let (table, local) = (BTreeMap::new(), BTreeMap::new());
        Self { registry, space, ports, table, local, has_begun: false }
    }

    /// Learns the source MAC of a received frame.
    pub(crate) fn learn(&mut self, now: Duration, mac: u64, port: u8) {
        // As in the real MAC table, an unchanged entry raises no event.
        if self.local.insert(mac, port) != Some(port) || self.table.contains_key(&mac) {
            self.registry.learned(now, self.space, mac, self.ports[usize::from(port)]);
        }
        self.apply_effects();
    }

    fn gone(&mut self, now: Duration, mac: u64) {
        if self.local.remove(&mac).is_some() {
            self.registry.gone(now, self.space, mac);
            self.apply_effects();
        }
    }

    fn apply_effects(&mut self) {
        loop {
            let effects = self.registry.effects(7);
            if effects.is_empty() {
                break;
            }
            for effect in effects {
                match effect {
                    Effect::Install { mac, owner, .. } => {
                        self.table.insert(mac, owner);
                        self.local.remove(&mac);
                    }
                    Effect::Remove { mac, .. } => {
                        self.table.remove(&mac);
                    }
                }
            }
        }
        for mac in self.table.keys() {
            self.local.remove(mac);
        }
    }

    fn receive(&mut self, now: Duration, from: NodeId, gossip: &GossipRequest) -> Receipt {
        let Some(macs) = &gossip.macs else { return Receipt::default() };
        let receipt = self.registry.receive(now, from, macs);
        self.apply_effects();
        receipt
    }

    /// Whether this member announces the MAC as local.
    pub(crate) fn announces(&self, mac: u64) -> bool {
        self.registry.own_macs().iter().any(|(_, announced, _)| *announced == mac)
    }
}

/// Handles gossip itself, and passes all other requests to the node.
#[derive(Debug)]
pub(crate) struct GossipHandler {
    pub(crate) node: Arc<dyn Handler>,
    pub(crate) macs: Arc<Mutex<MacHost>>,
    pub(crate) begin: Instant,
}

#[tonic::async_trait]
impl Handler for GossipHandler {
    async fn handle(&self, request: PeerRequest) -> PeerResponse {
        let Some(peer_request::Message::Gossip(gossip)) = &request.message else {
            return self.node.handle(request).await;
        };
        let now = self.begin.elapsed();
        let receipt = self.macs.lock().receive(now, NodeId(request.from), gossip);
        let answer = GossipResponse {
            incarnation: receipt.incarnation,
            upto: receipt.upto,
            resync: receipt.resync,
            ..GossipResponse::default()
        };
        PeerResponse { message: Some(peer_response::Message::Gossip(answer)) }
    }
}

/// Starts MAC sync for a process: obtains an incarnation, and gossips with every other member.
pub(crate) fn begin(world: &Arc<World>, run: &Run) {
    let (own, world_) = (run.clone(), Arc::clone(world));
    tokio::spawn(async move {
        let life = own.life.clone();
        life.during(get_incarnation(&world_, &own)).await;
    });
    let (own, world) = (run.clone(), Arc::clone(world));
    tokio::spawn(async move {
        let life = own.life.clone();
        life.during(run_gossip(&world, &own)).await;
    });
}

async fn get_incarnation(world: &World, run: &Run) {
    loop {
        let begun = run.node.propose(Action::Begin(NodeId(run.id)), author("member", ""), None);
        if let Ok(proposed) = begun.await {
            let mut macs = run.macs.lock();
            macs.registry.begin(proposed.index);
            macs.has_begun = true;
            world.trace.event(format_args!("{} begins as {}", run.id, proposed.index));
            return;
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

async fn run_gossip(world: &Arc<World>, run: &Run) {
    let end =
        Arc::new(Endpoint { world: Arc::downgrade(world), own: run.id, life: run.life.clone() });
    loop {
        let state = run.node.state();
        let others: BTreeSet<NodeId> =
            state.members.iter().map(|member| member.id).filter(|id| id.0 != run.id).collect();
        let now = world.begin.elapsed();
        let due: Vec<_> = {
            let mut macs = run.macs.lock();
            for gone in state.members.expelled() {
                macs.registry.remove_peer(gone);
            }
            for other in &others {
                macs.registry.add_peer(*other, [&"b0".parse().unwrap()]);
            }
            macs.apply_effects();
            if macs.has_begun {
                let next = |id: &NodeId| Some((*id, macs.registry.next(now, *id)?));
                others.iter().filter_map(next).collect()
            } else {
                Vec::new()
            }
        };
        for (id, message) in due {
            let Some(member) = state.members.get(id) else { continue };
            let to = Callee { node: id, address: member.address.clone(), lane: Lane::Bulk };
            let gossip = GossipRequest { macs: Some(message), ..GossipRequest::default() };
            let request = PeerRequest {
                cluster_id: CLUSTER.0.to_vec().into(),
                from: run.id,
                to: id.0,
                message: Some(peer_request::Message::Gossip(gossip)),
            };
            let (end, macs) = (Arc::clone(&end), Arc::clone(&run.macs));
            tokio::spawn(async move {
                let answer = end.call(&to, request, CALL_TIMEOUT).await;
                let mut macs = macs.lock();
                match answer {
                    Ok(PeerResponse {
                        message: Some(peer_response::Message::Gossip(response)),
                    }) => {
                        let (incarnation, upto) = (response.incarnation, response.upto);
                        let receipt = Receipt { incarnation, upto, resync: response.resync };
                        macs.registry.acknowledged(id, receipt);
                    }
                    _ => macs.registry.failed(id),
                }
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Learns and ages out MACs on random members until the workload ends.
pub(crate) async fn move_macs(world: Arc<World>, mut rng: StdRng) {
    while !world.workload.is_over() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(5..150))).await;
        let runs = world.runs();
        if runs.is_empty() {
            continue;
        }
        let run = &runs[rng.random_range(0..runs.len())];
        let (mac, port) = (rng.random_range(1..=MAC_COUNT), rng.random_range(0..PORTS));
        let now = world.begin.elapsed();
        let mut macs = run.macs.lock();
        if rng.random_bool(0.2) {
            macs.gone(now, mac);
        } else {
            macs.learn(now, mac, port);
        }
    }
}
