//! The protocol thread: ARP, neighbour discovery, ping, BFD and path MTU on the underlay, ICMP errors on behalf of
//! tunnels, and LACP.
//!
//! ```text
//!  workers ==== protocol rings ===> Thread: Underlay, Suppression, Lags ===== Transmitter ==> workers
//!                                     |  ^          |
//!                     live cells <----+  | Order    | Report
//!                                        |          v
//!                                       control thread
//! ```
//!
//! The thread never waits for the control thread. A peer's failure takes effect through an atomic store that the
//! workers read, and the control thread recompiles later. So BFD intervals of 10 ms hold during compiles.

mod lags;
mod pacing;
mod ping;
mod poll_barrier;
mod suppression;
mod switchover;
mod thread;
mod timing;
mod too_big;
mod transmitter;
mod underlay;
mod uplink;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::compile::{FloodGroups, LagTable, Link, SwitchoverTable, Tables, UnderlayTable};
use bridge_model::lacp::RemoteLagState;
use bridge_model::replicated::ClusterId;
use bridge_model::reuse::Ledger;
use bridge_model::types::{
    BridgePortId, Epoch, Fid, InterfaceId, MacAddr, Name, PortId, Revision, SharedMap,
};
use cluster::inbox::Inbox;
use failover::announce::Rarp;
use failover::gateway::StepBack;
use fwd::counters::{CounterSlots, Owner, PortSlot};
use fwd::{LiveState, ProtocolFrame};
use fwd_worker::{Links, Originator};
use protocols::lacp::{Hold, WhyNot};
use protocols::suppression::{Domains, Seeds, StandbyVlans};
use rtrb::{Consumer, Producer, RingBuffer};
use wire::bfd::{Diagnostic, Trailer};

use crate::drivers::failover::LeaseKeeper;
use crate::state::clock::Clock;
use crate::state::protocols::{Conflict, ProtocolState};
use crate::state::suppression::Request;
pub use lags::Outgoing;
use thread::Thread;

/// The parts of the running site that the protocol thread needs.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Underlay links and peers.
    pub table: UnderlayTable,
    /// Counter slot and port name of each underlay link.
    pub ports: Vec<Option<(PortSlot, Name)>>,
    /// Ageing time of each domain that learns IP addresses, by fid.
    pub suppress: SharedMap<Fid, Duration>,
    /// The domains among them that answer no request.
    pub snooping: SharedMap<Fid, ()>,
    /// The addresses that the site gives to static MACs in those domains.
    pub seeds: Seeds,
    /// The VLANs of those domains for which this host is the backup.
    pub standby: StandbyVlans,
    /// The LAGs, each with its counter slot.
    pub lags: Vec<(LagTable, PortSlot)>,
    /// VLANs in switchover, each with the counter slot for frames sent to the physical network.
    pub switchovers: Vec<(SwitchoverTable, PortSlot)>,
    /// Epoch of the image built from the same tables.
    pub image: Epoch,
    /// Learning domains in which MACs have been flushed.
    pub withdrawn: BTreeSet<Fid>,
}

impl Facts {
    /// Extracts the protocol thread's inputs from compiled tables and the epoch of their image.
    pub fn new(
        (tables, image): (&Tables, Epoch),
        slots: &CounterSlots,
        withdrawn: BTreeSet<Fid>,
    ) -> Self {
        let port = |id: PortId| {
            let name = tables.ports.get(id.index())?.name.clone();
            let slot = slots.find(&Owner::Port(name.clone())).unwrap_or_default();
            Some((slot, name))
        };
        Self {
            ports: tables.underlay.links.iter().map(|link| port(link.port)).collect(),
            lags: tables
                .lags
                .iter()
                .map(|lag| {
                    (lag.clone(), port(lag.port).map_or_else(PortSlot::default, |(slot, _)| slot))
                })
                .collect(),
            switchovers: tables
                .switchovers
                .iter()
                .map(|one| {
                    (one.clone(), port(one.port).map_or_else(PortSlot::default, |(slot, _)| slot))
                })
                .collect(),
            image,
            table: protocol_table(&tables.underlay),
            suppress: SharedMap::new(),
            snooping: SharedMap::new(),
            seeds: Seeds::default(),
            standby: StandbyVlans::default(),
            withdrawn,
        }
    }

    /// Adds the domains that suppress ARP and ND.
    #[must_use]
    pub fn suppressing(self, domains: &Domains) -> Self {
        Self {
            suppress: domains.ageing.clone(),
            snooping: domains.snooping.clone(),
            seeds: domains.seeds.clone(),
            standby: domains.standby.clone(),
            ..self
        }
    }
}

/// Copies the parts of the underlay table that the protocol state machines read. The per-VNI bridges are omitted,
/// because freeing them takes longer than a BFD interval on a large site.
fn protocol_table(table: &UnderlayTable) -> UnderlayTable {
    UnderlayTable {
        links: table.links.clone(),
        local: table.local.clone(),
        vteps: table.vteps.clone(),
        routes: table.routes.clone(),
        peers: table.peers.clone(),
        groups: FloodGroups { joined: table.groups.joined.clone(), ..FloodGroups::default() },
        vxlan_ports: table.vxlan_ports.clone(),
        ..UnderlayTable::default()
    }
}

/// Capacity of the ring of [`RarpSender`].
const RARPS: usize = 512;

/// A frame that is sent at a limited pace, with the learning domain and bridge port to send it to.
pub type Announcement = (Fid, BridgePortId, Content);

/// The frame of an [`Announcement`].
#[derive(Clone, Debug)]
pub enum Content {
    /// A RARP frame from this MAC that is flooded as if it had arrived on the bridge port.
    RarpFrom(MacAddr),
    /// An IGMP or MLD query. Other hosts do not learn its source. It needs the lease, because a successor would flood it
    /// to its trunk.
    Query(Arc<[u8]>),
    /// A loop probe that is passed on into a tunnel.
    Probe(Arc<[u8]>),
}

/// A command from the control thread to the protocol thread.
#[derive(Debug)]
enum Order {
    /// A new site is in force.
    Site(Box<Facts>),
    /// All workers run the tables of the newest site.
    Runs,
    /// Set the trailer that is appended to BFD packets to announce this host's revision.
    Trailer(RevisionNotice),
    /// Send these frames, each to a bridge port.
    Announce(Vec<Announcement>),
    /// Send the frames of this ring as fast as the workers take them.
    Rarps(Consumer<Rarp>),
    /// Send these frames unchanged. On a LAG, any distributing member may be used.
    Probe(Vec<Outgoing>),
    /// Send these frames unchanged, each on exactly its interface.
    Send(Vec<Outgoing>),
    /// Hold this host's MLAG links out of use, so that LACP partners send through the other hosts. `None` releases
    /// them.
    Hold(Option<Hold>),
    /// The other hosts' state of each MLAG, by name.
    Elsewhere(BTreeMap<Name, RemoteLagState>),
    /// Notify the peers of shutdown and exit.
    Stop,
}

/// A report from the protocol thread to the control thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// A peer is down, and no frames are sent to it.
    PeerDown {
        /// The host or tunnel.
        name: Name,
        /// The BFD diagnostic code.
        diagnostic: Diagnostic,
    },
    /// A peer is up, and frames are sent to it again.
    PeerUp {
        /// The host or tunnel.
        name: Name,
    },
    /// The revision in a host's BFD packets has changed.
    PeerRevision {
        name: Name,
        /// The revision that the host runs, if its packets name one.
        runs: Option<(ClusterId, Revision)>,
    },
    /// The flows to a peer avoid these underlay links, and no others.
    AvoidedLinks {
        /// The host or tunnel.
        name: Name,
        /// The links' port names.
        links: BTreeSet<Name>,
    },
    /// The path MTU to a peer has changed.
    PathMtu {
        /// The host or tunnel.
        name: Name,
        /// The path MTU in bytes.
        mtu: u16,
    },
    /// Another device uses one of this host's addresses.
    Conflict(Conflict),
    /// A LAG has come up or gone down.
    Lag {
        name: Name,
        /// The link state of a trunk on the LAG.
        link: Link,
    },
    /// A LAG member has gone into or out of use.
    LagMember {
        name: Name,
        /// The member's interface.
        interface: InterfaceId,
        change: MemberChange,
    },
    /// `Down` when this host steps back for other gateways, and `Up` when that ends.
    Uplink(Link, StepBack),
}

/// A change in the state of a LAG member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The member is collecting and distributing.
    Joined,
    /// The member stopped distributing. `None` means that it was removed from the LAG.
    Left(Option<WhyNot>),
}

/// The site revision that this host names in its BFD packets.
#[derive(Debug)]
pub struct RevisionNotice {
    trailer: Option<Trailer>,
    audience: Arc<BTreeSet<Name>>,
}

impl RevisionNotice {
    /// Names `revision` of the ledger's cluster to the ledger's audience.
    pub fn new(ledger: &Ledger, Revision(revision): Revision) -> Self {
        let trailer = ledger.cluster().map(|ClusterId(cluster)| Trailer { cluster, revision });
        Self { trailer, audience: Arc::clone(ledger.audience()) }
    }
}

/// Inputs for starting the protocol thread.
#[derive(Debug)]
pub struct Parts {
    pub clock: Clock,
    /// Random seed for BFD discriminators and jitter, different at each start.
    pub seed: u64,
    /// Link state of the interfaces.
    pub links: Links,
    /// State shared with the workers: next hops, peers and the suppression table.
    pub live: Arc<LiveState>,
    /// Frames from each worker.
    pub rings: Vec<Consumer<ProtocolFrame>>,
    /// Transmit handle of each worker.
    pub originators: Vec<Originator>,
    /// The time between two announcements.
    pub announcement_pace: Duration,
    /// The site in force.
    pub facts: Facts,
    /// Needed from the first packet on: a peer admits a host that names no cluster, as older releases do.
    pub revision: RevisionNotice,
    /// The fail-over state, through which switchover messages are exchanged with other hosts.
    pub leases: Arc<LeaseKeeper>,
    /// Shared slot in which the thread publishes its state for readers.
    pub board: Arc<ProtocolState>,
    /// API requests for ARP and ND suppression.
    pub requests: Arc<Inbox<Request>>,
    /// API requests for pings.
    pub pings: Arc<Inbox<crate::state::ping::Request>>,
}

/// The sending end of the thread's orders.
#[derive(Debug)]
struct Orders {
    inbox: Arc<Inbox<Order>>,
    thread: std::thread::Thread,
}

impl Orders {
    fn put(&self, order: Order) {
        self.inbox.put(order);
        self.thread.unpark();
    }
}

/// The control thread's handle to the protocol thread.
#[derive(Debug)]
pub struct ProtocolHandle {
    orders: Arc<Orders>,
    reports: mpsc::Receiver<Report>,
    /// The time between two announcements.
    pub announcement_pace: Duration,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The thread cannot be spawned.
pub fn spawn(parts: Parts) -> std::io::Result<ProtocolHandle> {
    let inbox = Arc::new(Inbox::default());
    let announcement_pace = parts.announcement_pace;
    let given = Arc::clone(&inbox);
    let (reported, reports) = mpsc::channel();
    let thread = std::thread::Builder::new().name("sluice-proto".to_owned());
    let thread = thread.spawn(move || Thread::new(parts, given, reported).run())?;
    let orders = Arc::new(Orders { inbox, thread: thread.thread().clone() });
    Ok(ProtocolHandle { orders, reports, announcement_pace, thread: Some(thread) })
}

impl ProtocolHandle {
    /// Sends the thread a new site. Does not block.
    pub fn set_site(&self, facts: Facts) {
        self.orders.put(Order::Site(Box::new(facts)));
    }

    /// Makes the thread read the state of the links. Does not block.
    pub fn notify_links(&self) {
        self.orders.thread.unpark();
    }

    /// Returns a function that does the same as [`Self::notify_links`], for use on another thread.
    pub fn link_notifier(&self) -> impl Fn() + Send + use<> {
        let thread = self.orders.thread.clone();
        move || thread.unpark()
    }

    /// Reports that all workers run the tables of the newest site. Does not block.
    pub fn notify_running(&self) {
        self.orders.put(Order::Runs);
    }

    /// Sets the site revision that this host announces in its BFD packets. Does not block.
    pub fn announce_revision(&self, notice: RevisionNotice) {
        self.orders.put(Order::Trailer(notice));
    }

    /// Returns a function with which any thread can queue paced announcements. It does not block.
    pub fn announcer(&self) -> impl Fn(Vec<Announcement>) + Send + Sync + use<> {
        let orders = Arc::clone(&self.orders);
        move |frames| orders.put(Order::Announce(frames))
    }

    /// Returns the sender of RARP frames, which replaces any earlier one.
    pub fn rarp_sender(&self) -> RarpSender {
        let (ring, consumer) = RingBuffer::new(RARPS);
        self.orders.put(Order::Rarps(consumer));
        RarpSender { ring, thread: self.orders.thread.clone() }
    }

    /// Returns a function that sets or clears the MLAG hold, which makes partners send through the other hosts. It does
    /// not block.
    pub fn hold(&self, hold: Option<Hold>) -> impl FnOnce() + Send + use<> {
        let orders = Arc::clone(&self.orders);
        move || orders.put(Order::Hold(hold))
    }

    /// Sets the other hosts' state of each MLAG. An MLAG that is not listed has no remote state. Does not block.
    pub fn set_remote_lags(&self, elsewhere: BTreeMap<Name, RemoteLagState>) {
        self.orders.put(Order::Elsewhere(elsewhere));
    }

    /// Returns the pending reports, oldest first.
    pub fn reports(&self) -> impl Iterator<Item = Report> {
        self.reports.try_iter()
    }

    /// Sends frames unchanged on their interfaces. For a LAG member, any distributing member may be used. Does not
    /// block.
    pub fn probe(&self, frames: Vec<Outgoing>) {
        self.orders.put(Order::Probe(frames));
    }

    pub fn frame_sender(&self) -> FrameSender {
        FrameSender(Arc::clone(&self.orders))
    }

    /// Sends frames as they are, each by exactly its interface, even a LAG member that carries no data. Does not wait.
    pub fn send(&self, frames: Vec<Outgoing>) {
        self.orders.put(Order::Send(frames));
    }

    /// Notifies the peers of shutdown and joins the thread. Its final frames are then queued on the workers.
    pub fn stop(&mut self) {
        self.orders.put(Order::Stop);
        if let Some(thread) = self.thread.take() {
            // The join fails only if the thread panicked, and then there is nothing left to stop.
            let _ = thread.join();
        }
    }
}

/// Lets another thread do what [`ProtocolHandle::probe`] does.
#[derive(Debug)]
pub struct FrameSender(Arc<Orders>);

impl FrameSender {
    pub fn send(&self, frames: Vec<Outgoing>) {
        if !frames.is_empty() {
            self.0.put(Order::Probe(frames));
        }
    }
}

/// Passes the thread RARP frames that have already been paced.
#[derive(Debug)]
pub struct RarpSender {
    ring: Producer<Rarp>,
    thread: std::thread::Thread,
}

impl RarpSender {
    /// Returns the number of frames to send at most. It leaves a reserve, because the caller may exceed it a little.
    pub fn room(&self) -> usize {
        self.ring.slots().saturating_sub(RARPS / 2)
    }

    pub fn send(&mut self, frames: Vec<Rarp>) {
        if frames.is_empty() {
            return;
        }
        for frame in frames {
            // The reserve keeps the ring from filling.
            let _ = self.ring.push(frame);
        }
        self.thread.unpark();
    }
}

impl Drop for ProtocolHandle {
    fn drop(&mut self) {
        self.stop();
    }
}
