//! The heartbeat thread: drives [`failover::member::Member`] with UDP sockets, the underlay and a clock.
//!
//! It must wait for nothing but the socket and the time: not for the store, the data plane, or a lock that is held for
//! long.

mod bell;
mod sockets;
mod thread;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::Incarnation;
use bridge_model::key::ClusterKey;
use bridge_model::replicated::NodeId;
use failover::claims::Received;
use failover::heartbeat::Format;
use failover::member::{self, Member, Overview, Report};
use failover::paths::notice;
use failover::probing;
use failover::switchover::digest::FrameDigest;
use parking_lot::Mutex;

use crate::inbox::Inbox;
use bell::Bell;
pub(crate) use bell::Ear;

/// Maximum number of host messages that wait for a reader.
const MAX_WAITING: usize = 512;

/// Time since the process started, by the monotonic clock.
pub type Monotonic = Arc<dyn Fn() -> Duration + Send + Sync>;

/// The side of a host that forwards by leases. It is called on the heartbeat thread, so nothing here may wait.
pub trait DataPlane: Send {
    /// Reads the workers' clock. Reports until the next call are relative to that time.
    fn read_clock(&mut self);

    /// Takes a report for the gateway.
    fn report(&mut self, report: Report);

    /// Takes the digests of frames that an old forwarder has left.
    fn deliver(&mut self, frames: Vec<FrameDigest>);

    /// Takes another gateway's claim.
    fn deliver_claim(&mut self, claim: Received);

    /// Takes what a trunk of another host says of the trunk probes.
    fn deliver_trunk_report(&mut self, report: probing::Report);

    /// Sends a host message over the underlay.
    fn send_underlay(&mut self, to: IpAddr, payload: Vec<u8>);
}

/// What the thread is told.
pub enum Order {
    /// Report to this data plane from now on.
    Attach(Box<dyn DataPlane>),
    /// Take part in leases.
    Begin {
        /// As this member.
        me: NodeId,
        /// In this run.
        incarnation: Incarnation,
        /// With this key.
        key: Box<ClusterKey>,
    },
    /// The key from now on, during a CA rotation. Leases are kept.
    Rekey(Box<ClusterKey>),
    /// Where the other members are.
    Addresses(BTreeMap<NodeId, Vec<SocketAddr>>),
    /// The gateways that are also reached over the underlay.
    UnderlayAddresses(BTreeMap<NodeId, IpAddr>),
    /// Send these hosts a sealed failure notice over the underlay.
    Notify(Vec<IpAddr>, Vec<u8>),
    /// The newest heartbeat format that every member reads.
    Format(Format),
    /// Send this member a report of trunk probes.
    TrunkReport(NodeId, Box<probing::Report>),
    /// Send this member a sealed claim.
    Claim(NodeId, Vec<u8>),
    /// An order for the machine itself.
    Member(member::Order),
}

impl std::fmt::Debug for Order {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Order").finish_non_exhaustive()
    }
}

/// The thread, as others see it. It ends when the last of these is dropped.
#[derive(Clone)]
pub struct Leases(Arc<Desk>);

/// What is between the thread and the others.
struct Desk {
    orders: Inbox<Order>,
    /// Host messages for the thread.
    messages: Inbox<Vec<u8>>,
    /// Failure notices for the coordinator.
    notices: Inbox<Vec<u8>>,
    /// Rung for each order and message.
    ordered: Bell,
    overview: Mutex<Arc<Overview>>,
    /// Rung when the overview tells of other failures than before, and for each notice.
    failed: Bell,
}

impl std::fmt::Debug for Leases {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leases").finish_non_exhaustive()
    }
}

impl Leases {
    /// Starts the thread. It says nothing before it has a key, and forwards nothing before it has
    /// a [`DataPlane`]; a `witness` never does, and is ready for every generation at once.
    ///
    /// # Errors
    /// The system has no thread or no descriptor left.
    pub fn start(
        listen: Vec<SocketAddr>,
        clock: Monotonic,
        witness: bool,
    ) -> std::io::Result<Self> {
        let (ordered, failed) = (Bell::new()?, Bell::new()?);
        let (orders, overview) = (Inbox::default(), Mutex::default());
        let (messages, notices) = (Inbox::default(), Inbox::default());
        let desk = Arc::new(Desk { orders, messages, notices, ordered, overview, failed });
        let member = if witness { Member::witness() } else { Member::default() };
        let thread = thread::Thread::new(member, listen, clock, Arc::clone(&desk));
        std::thread::Builder::new().name("sluice-lease".to_owned()).spawn(move || thread.run())?;
        Ok(Self(desk))
    }

    /// Tells it something. Does not wait.
    pub fn tell(&self, order: Order) {
        self.0.orders.put(order);
        self.0.ordered.ring();
    }

    /// Takes a host message from the underlay. Does not wait.
    pub fn receive_underlay(&self, payload: &[u8]) {
        let Desk { messages, ordered, notices, failed, .. } = &*self.0;
        let (inbox, bell) = if payload.starts_with(&notice::HEAD) {
            (notices, failed)
        } else {
            (messages, ordered)
        };
        inbox.offer(payload.to_vec(), MAX_WAITING);
        bell.ring();
    }

    /// The unverified failure notices that have arrived since the last call.
    pub(crate) fn take_notices(&self) -> Vec<Vec<u8>> {
        self.0.notices.take()
    }

    /// Hears when other members or trunks have failed than before, or are back. There is one listener, on a runtime.
    ///
    /// # Errors
    /// The system has no descriptor left.
    pub(crate) fn failures(&self) -> std::io::Result<Ear> {
        self.0.failed.listen()
    }

    /// How things look.
    pub fn overview(&self) -> Arc<Overview> {
        Arc::clone(&self.0.overview.lock())
    }
}
