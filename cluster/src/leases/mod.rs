//! The heartbeat thread: drives [`failover::member::Member`] with UDP sockets, the underlay and a clock.
//!
//! The thread must block only on its sockets and timer: never on the store, the data plane, or a lock that is held for
//! long.

mod sockets;
mod thread;
mod waker;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::Incarnation;
use bridge_model::key::ClusterKey;
use bridge_model::replicated::NodeId;
use failover::announce::Stray;
use failover::claims::Received;
use failover::heartbeat::Format;
use failover::member::{self, Member, Overview, Report};
use failover::paths::notice;
use failover::probing;
use failover::switchover::digest::FrameDigest;
use parking_lot::Mutex;

use crate::inbox::Inbox;
pub(crate) use waker::WakeListener;
use waker::Waker;

/// Maximum number of host-to-host messages from the underlay that are queued per inbox.
const MAX_WAITING: usize = 512;

/// Time since the process started, by the monotonic clock.
pub type Monotonic = Arc<dyn Fn() -> Duration + Send + Sync>;

/// The data plane of a host that forwards under leases. Called on the heartbeat thread, so no method may block.
pub trait DataPlane: Send {
    /// Reads the workers' clock. Reports until the next call are relative to that time.
    fn read_clock(&mut self);

    /// Passes a lease report to the gateway.
    fn report(&mut self, report: Report);

    /// Passes the data plane the digests of the frames that the previous DF left over in a switchover.
    fn deliver(&mut self, frames: Vec<FrameDigest>);

    /// Passes on another gateway's claim.
    fn deliver_claim(&mut self, claim: Received);

    /// Passes on another host's report of trunk probes.
    fn deliver_trunk_report(&mut self, report: probing::Report);

    /// Passes on the frames that have gone astray to another gateway.
    fn deliver_strays(&mut self, strays: Vec<Stray>);

    /// Sends a host message over the underlay.
    fn send_underlay(&mut self, to: IpAddr, payload: Vec<u8>);
}

/// A command for the heartbeat thread.
pub enum Command {
    /// Sets the data plane to report to.
    Attach(Box<dyn DataPlane>),
    /// Starts taking part in leases.
    Begin {
        /// This member's ID.
        me: NodeId,
        /// This process's incarnation.
        incarnation: Incarnation,
        /// The key that authenticates heartbeats.
        key: Box<ClusterKey>,
    },
    /// Replaces the key during a CA rotation. Leases are kept.
    Rekey(Box<ClusterKey>),
    /// Sets the cluster addresses of the other members.
    Addresses(BTreeMap<NodeId, Vec<SocketAddr>>),
    /// Sets the underlay addresses of the gateways that are also reachable over the underlay.
    UnderlayAddresses(BTreeMap<NodeId, IpAddr>),
    /// Sends an authenticated failure notice to these hosts over the underlay.
    Notify(Vec<IpAddr>, Vec<u8>),
    /// Sets the heartbeat format to the newest that every member can read.
    Format(Format),
    /// Sends this member a report of trunk probes.
    TrunkReport(NodeId, Box<probing::Report>),
    /// Tells these members of the frames that have gone astray to this one.
    Strays(Vec<NodeId>, Vec<Stray>),
    /// Sends a sealed (authenticated) VLAN claim to the given member.
    Claim(NodeId, Vec<u8>),
    /// A command for the lease state machine.
    Member(member::Order),
}

impl std::fmt::Debug for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Command").finish_non_exhaustive()
    }
}

/// A handle to the heartbeat thread. The thread ends when the last handle is dropped.
#[derive(Clone)]
pub struct HeartbeatThread(Arc<Shared>);

/// The state shared between the heartbeat thread and its handles.
struct Shared {
    commands: Inbox<Command>,
    /// Host messages for the thread.
    messages: Inbox<Vec<u8>>,
    /// Failure notices for the coordinator.
    notices: Inbox<Vec<u8>>,
    /// Signalled for each command and message.
    input_ready: Waker,
    overview: Mutex<Arc<Overview>>,
    /// Signalled when the failures in the overview change, and for each notice.
    failed: Waker,
}

impl std::fmt::Debug for HeartbeatThread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeartbeatThread").finish_non_exhaustive()
    }
}

impl HeartbeatThread {
    /// Starts the heartbeat thread. It sends nothing until it has a key, and enables no forwarding until it has a
    /// [`DataPlane`]. A `witness` never forwards, so it is ready for every assignment generation immediately.
    ///
    /// # Errors
    /// Fails if no thread or file descriptor is available.
    pub fn start(
        listen: Vec<SocketAddr>,
        clock: Monotonic,
        witness: bool,
    ) -> std::io::Result<Self> {
        let (input_ready, failed) = (Waker::new()?, Waker::new()?);
        let (commands, overview) = (Inbox::default(), Mutex::default());
        let (messages, notices) = (Inbox::default(), Inbox::default());
        let shared =
            Arc::new(Shared { commands, messages, notices, input_ready, overview, failed });
        let member = if witness { Member::witness() } else { Member::default() };
        let thread = thread::Thread::new(member, listen, clock, Arc::clone(&shared));
        std::thread::Builder::new().name("sluice-lease".to_owned()).spawn(move || thread.run())?;
        Ok(Self(shared))
    }

    /// Queues a command for the heartbeat thread, without blocking.
    pub fn send(&self, command: Command) {
        self.0.commands.put(command);
        self.0.input_ready.wake();
    }

    /// Queues a host message received from the underlay, without blocking.
    pub fn receive_underlay(&self, payload: &[u8]) {
        let Shared { messages, input_ready, notices, failed, .. } = &*self.0;
        let (inbox, waker) = if payload.starts_with(&notice::HEAD) {
            (notices, failed)
        } else {
            (messages, input_ready)
        };
        inbox.offer(payload.to_vec(), MAX_WAITING);
        waker.wake();
    }

    /// The unverified failure notices that have arrived since the last call.
    pub(crate) fn take_notices(&self) -> Vec<Vec<u8>> {
        self.0.notices.take()
    }

    /// Returns a listener that wakes when members or trunks fail or recover. Supports one listener, on a Tokio runtime.
    ///
    /// # Errors
    /// Fails if no file descriptor is available.
    pub(crate) fn failures(&self) -> std::io::Result<WakeListener> {
        self.0.failed.listen()
    }

    /// The heartbeat thread's latest published overview.
    pub fn overview(&self) -> Arc<Overview> {
        Arc::clone(&self.0.overview.lock())
    }
}
