//! The simulated network, which delays, drops, duplicates and reorders messages, and cuts links.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster_raft::transport::{CallError, Callee, Handler, Transport};
use parking_lot::Mutex;
use prost::Message as _;
use proto::cluster::{PeerRequest, PeerResponse, peer_request};
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::bugs::Bug;
use crate::life::Life;
use crate::plan::{Plan, Stream, rng};
use crate::world::World;

/// Maximum extra delay of a slow message, in milliseconds. It is below the call timeout, so that,
/// as on a real connection, a retry is never overtaken by the request that it repeats.
const SLOWEST: u64 = 300;

pub(crate) struct Net {
    inner: Mutex<Inner>,
    lost: f64,
    duplicated: f64,
    slow: f64,
}

struct Inner {
    rng: StdRng,
    /// Disables random loss, delay and duplication.
    calm: bool,
    /// The directed links that are cut, and until when.
    cut: BTreeMap<(u64, u64), Instant>,
    /// The handlers of the running members.
    listening: BTreeMap<u64, (Arc<dyn Handler>, Life)>,
    /// Minimum latency of each directed link, in microseconds.
    latencies: BTreeMap<(u64, u64), u64>,
}

/// The delays of a request, its duplicate and its response. `None` means not delivered.
struct Delays {
    there: Option<Duration>,
    again: Option<Duration>,
    back: Option<Duration>,
}

impl Net {
    pub(crate) fn new(seed: u64, plan: &Plan) -> Self {
        let inner = Inner {
            rng: rng(seed, Stream::Net),
            calm: true,
            cut: BTreeMap::new(),
            listening: BTreeMap::new(),
            latencies: BTreeMap::new(),
        };
        let (lost, duplicated, slow) = (plan.lost, plan.duplicated, plan.slow);
        Self { inner: Mutex::new(inner), lost, duplicated, slow }
    }

    /// Turns random loss, delay and duplication off or on. Cut links stay cut.
    pub(crate) fn set_calm(&self, calm: bool) {
        self.inner.lock().calm = calm;
    }

    pub(crate) fn cut(&self, from: u64, to: u64, until: Instant) {
        self.inner.lock().cut.insert((from, to), until);
    }

    pub(crate) fn heal(&self) {
        self.inner.lock().cut.clear();
    }

    pub(crate) fn listen(&self, id: u64, handler: Arc<dyn Handler>, life: Life) {
        self.inner.lock().listening.insert(id, (handler, life));
    }

    pub(crate) fn leave(&self, id: u64) {
        self.inner.lock().listening.remove(&id);
    }

    fn listener(&self, id: u64) -> Option<(Arc<dyn Handler>, Life)> {
        self.inner.lock().listening.get(&id).cloned()
    }

    fn passes(&self, from: u64, to: u64) -> bool {
        let inner = self.inner.lock();
        inner.cut.get(&(from, to)).is_none_or(|until| *until <= Instant::now())
    }

    fn draw_delays(
        &self,
        from: u64,
        to: u64,
        may_duplicate: bool,
        always_duplicates: bool,
    ) -> Delays {
        let passes = (self.passes(from, to), self.passes(to, from));
        let mut inner = self.inner.lock();
        let there = self.delay(&mut inner, from, to);
        let back = self.delay(&mut inner, to, from);
        let again = self.delay(&mut inner, from, to);
        let is_duplicated = inner.rng.random_bool(self.duplicated) && !inner.calm && may_duplicate;
        let again = again.filter(|_| is_duplicated || always_duplicates);
        Delays {
            there: there.filter(|_| passes.0),
            again: again.filter(|_| passes.0),
            back: back.filter(|_| passes.1),
        }
    }

    fn delay(&self, inner: &mut Inner, from: u64, to: u64) -> Option<Duration> {
        let Inner { rng, latencies, calm, .. } = inner;
        let latency = *latencies.entry((from, to)).or_insert_with(|| rng.random_range(100..2000));
        let mut micros = latency + rng.random_range(0..=latency);
        let (is_slow, is_lost) = (rng.random_bool(self.slow), rng.random_bool(self.lost));
        let slow = rng.random_range(0..SLOWEST * 1000);
        if is_slow && !*calm {
            micros += slow;
        }
        (!is_lost || *calm).then_some(Duration::from_micros(micros))
    }
}

/// One process's endpoint on the network.
pub(crate) struct Endpoint {
    pub(crate) world: Weak<World>,
    pub(crate) own: u64,
    pub(crate) life: Life,
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("End").field("own", &self.own).finish_non_exhaustive()
    }
}

fn kind(request: &PeerRequest) -> &'static str {
    use peer_request::Message;
    match &request.message {
        Some(Message::Append(_)) => "append",
        Some(Message::Vote(_)) => "vote",
        Some(Message::PreVote(_)) => "pre-vote",
        Some(Message::Snapshot(_)) => "snapshot",
        Some(Message::Propose(_)) => "propose",
        Some(Message::ReadIndex(_)) => "read index",
        Some(Message::Elect(_)) => "elect",
        Some(Message::Hash(_)) => "hash",
        Some(Message::Admin(_)) => "admin",
        Some(Message::Gossip(_)) => "gossip",
        Some(Message::Version(_)) => "version",
        Some(Message::Fetch(_)) => "fetch",
        None => "nothing",
    }
}

/// Whether the request is a proposal without a request id, which the state machine cannot
/// deduplicate.
fn is_not_repeatable(request: &PeerRequest) -> bool {
    match &request.message {
        Some(peer_request::Message::Propose(propose)) => {
            propose.command.as_ref().is_none_or(|command| command.request.is_none())
        }
        _ => false,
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
        let deadline = Instant::now() + limit;
        let unreachable =
            |why: &str| Err(CallError::Unreachable { callee: to.clone(), why: why.to_owned() });
        let Some(world) = self.world.upgrade() else { return unreachable("all is over") };
        if self.life.is_over() {
            tokio::time::sleep_until(deadline).await;
            return unreachable("the caller is dead");
        }
        let (own, callee) = (self.own, to.node.0);
        let bytes = request.encode_to_vec();
        world.trace.record_message(&bytes);
        world.check_request(own, &request);
        // HTTP/2 delivers a call at most once, so non-idempotent requests are not duplicated.
        let is_change = is_not_repeatable(&request);
        let always_duplicates = is_change && world.bug == Some(Bug::DeliversTwice);
        let fate = world.net.draw_delays(own, callee, !is_change, always_duplicates);
        tracing::trace!(from = own, to = callee, what = kind(&request), "sent");
        let (sender, response) = oneshot::channel();
        if let Some(again) = fate.again {
            let extra = again + Duration::from_millis(if always_duplicates { 200 } else { 0 });
            let delivery = Delivery { world: world.clone(), own, callee, bytes: bytes.clone() };
            tokio::spawn(async move {
                tokio::time::sleep(extra).await;
                delivery.deliver().await;
            });
        }
        if let Some(there) = fate.there {
            let delivery = Delivery { world, own, callee, bytes };
            tokio::spawn(async move {
                tokio::time::sleep(there).await;
                let answer = delivery.deliver().await;
                if let Some(back) = fate.back {
                    tokio::time::sleep(back).await;
                    if delivery.world.net.passes(callee, own) {
                        // The caller may have timed out.
                        let _ = sender.send(answer);
                        return;
                    }
                }
                // The response is lost, so the caller waits for its timeout.
                tokio::time::sleep_until(deadline).await;
                drop(sender);
            });
        } else {
            tokio::spawn(async move {
                tokio::time::sleep_until(deadline).await;
                drop(sender);
            });
        }
        match tokio::time::timeout_at(deadline, response).await {
            Ok(Ok(Delivered::Answered(answer))) if !self.life.is_over() => Ok(*answer),
            Ok(Ok(Delivered::NoListener)) => unreachable("nobody listens there"),
            _ => {
                tokio::time::sleep_until(deadline).await;
                unreachable("no answer in time")
            }
        }
    }
}

struct Delivery {
    world: Arc<World>,
    own: u64,
    callee: u64,
    bytes: Vec<u8>,
}

enum Delivered {
    Answered(Box<PeerResponse>),
    NoListener,
    /// The link is cut, or the receiver died while handling the request.
    Nothing,
}

impl Delivery {
    async fn deliver(&self) -> Delivered {
        let world = &self.world;
        if !world.net.passes(self.own, self.callee) {
            return Delivered::Nothing;
        }
        let Some((handler, life)) = world.net.listener(self.callee) else {
            return Delivered::NoListener;
        };
        let request = PeerRequest::decode(&*self.bytes).unwrap();
        let sent = request.clone();
        let Some(answer) = life.during(handler.handle(request)).await else {
            return Delivered::Nothing;
        };
        let bytes = answer.encode_to_vec();
        world.trace.record_message(&bytes);
        world.check_response(self.callee, &sent, &answer);
        Delivered::Answered(Box::new(PeerResponse::decode(&*bytes).unwrap()))
    }
}
