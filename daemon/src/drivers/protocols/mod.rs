//! The protocol thread: ARP, neighbour discovery, ping, BFD and path MTU on the underlay, answers on
//! behalf of tunnels, and LACP on aggregations.
//!
//! ```text
//!  workers ==== protocol rings ===> Thread: Underlay, Suppression, Lags ===== Transmitter ==> workers
//!                                     |  ^          |
//!                     live cells <----+  | Order    | Report
//!                                        |          v
//!                                       control thread
//! ```
//!
//! It never waits for the control thread: that a peer is gone takes effect by a store into the peer's
//! cell, and the control thread compiles the site without the peer when it gets to it. All it waits
//! for is the time, in steps of at most a millisecond, so that BFD intervals of 10 ms hold while the
//! rest of the daemon compiles.

mod answers;
mod attention;
mod carry;
mod lags;
mod suppression;
mod thread;
mod timing;
mod transmitter;
mod underlay;
mod uplink;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::compile::{FloodGroups, LagTable, Link, PassingTable, Tables, UnderlayTable};
use bridge_model::lacp::Elsewhere;
use bridge_model::replicated::ClusterId;
use bridge_model::types::{Epoch, Fid, InterfaceId, MemberId, Name, PortId, Revision, SharedMap};
use cluster::inbox::Inbox;
use fwd::counters::{CounterSlots, Owner, PortSlot};
use fwd::{Live, ProtocolFrame};
use fwd_worker::{Links, Originator};
use protocols::lacp::{Hold, WhyNot};
use protocols::suppression::{Domains, Seeds};
use rtrb::Consumer;
use wire::bfd::{Diagnostic, Trailer};
use wire::rarp;

use crate::drivers::failover::Keeper;
use crate::state::clock::Clock;
use crate::state::protocols::{Board, Conflict};
use crate::state::suppression::Request;
pub use lags::Outgoing;
use thread::Thread;

/// What the thread needs to know of the site in force.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Links and peers.
    pub table: UnderlayTable,
    /// By link: what its packets are counted for, and the name of that.
    pub ports: Vec<Option<(PortSlot, Name)>>,
    /// How long what is learned in a domain with `neighborSuppression` lives, by fid.
    pub suppress: SharedMap<Fid, Duration>,
    /// The addresses that the site gives to static MACs in those domains.
    pub seeds: Seeds,
    /// Aggregations, each with what its frames are counted for.
    pub lags: Vec<(LagTable, PortSlot)>,
    /// VLANs that pass from one host to another, each with what frames to the fabric are counted for.
    pub passing: Vec<(PassingTable, PortSlot)>,
    /// The generation of the image that was made of the same tables.
    pub image: Epoch,
    /// Domains in which stations have been forgotten.
    pub withdrawn: BTreeSet<Fid>,
}

impl Facts {
    /// Those of compiled tables, and of the image that was made of them.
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
            passing: tables
                .passing
                .iter()
                .map(|one| {
                    (one.clone(), port(one.port).map_or_else(PortSlot::default, |(slot, _)| slot))
                })
                .collect(),
            image,
            table: machine_part(&tables.underlay),
            suppress: SharedMap::new(),
            seeds: Seeds::default(),
            withdrawn,
        }
    }

    /// The same, with the domains of these tables that suppress ARP and ND.
    #[must_use]
    pub fn suppressing(self, domains: &Domains) -> Self {
        Self { suppress: domains.ageing.clone(), seeds: domains.seeds.clone(), ..self }
    }
}

/// What the machines read. The bridges of each VNI are not among it: of a large site they would take
/// longer to free than a BFD interval.
fn machine_part(table: &UnderlayTable) -> UnderlayTable {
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

/// A frame for a member of a learning domain.
pub type Announcement = (Fid, MemberId, [u8; rarp::LEN]);

/// What the control thread asks of the protocol thread.
#[derive(Debug)]
enum Order {
    /// Another site is in force.
    Site(Box<Facts>),
    /// All workers run the tables of the newest site.
    Runs,
    /// The new trailer of BFD packets.
    Trailer(Option<Trailer>),
    /// Send these frames, each to a member of a learning domain.
    Announce(Vec<Announcement>),
    /// Send these frames as they are.
    Probe(Vec<Outgoing>),
    /// The same, each by exactly its interface.
    Send(Vec<Outgoing>),
    /// Have partners of aggregations that hosts share send by the others, or by this one again.
    Hold(Option<Hold>),
    /// What aggregations that hosts share have on the others, by name.
    Elsewhere(BTreeMap<Name, Elsewhere>),
    /// Take leave of peers and end.
    Stop,
}

/// What the protocol thread tells the control thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// Nothing is sent to a peer any more.
    PeerDown {
        /// The host or tunnel.
        name: Name,
        /// Why.
        diagnostic: Diagnostic,
    },
    /// Frames are sent to it again.
    PeerUp {
        /// The host or tunnel.
        name: Name,
    },
    /// A host's BFD packets name another revision.
    PeerRevision {
        /// The host.
        name: Name,
        /// The revision that it runs, if they name one.
        runs: Option<(ClusterId, Revision)>,
    },
    /// The largest packet that reaches a peer has changed.
    PathMtu {
        /// The host or tunnel.
        name: Name,
        /// In octets.
        mtu: u16,
    },
    /// Another station uses an address of ours.
    Conflict(Conflict),
    /// Frames leave by an aggregation, or do not any more.
    Lag {
        /// Its name.
        name: Name,
        /// What a trunk on it has for a link.
        link: Link,
    },
    /// A member of a LAG is in use, or is no longer.
    LagMember {
        /// The LAG.
        name: Name,
        /// The member.
        interface: InterfaceId,
        /// What it does now.
        change: MemberChange,
    },
    /// Down: this host reaches nobody by its underlay, and other gateways may. Up: that is over.
    Uplink(Link),
}

/// What has become of a member of a LAG.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// It collects and distributes.
    Joined,
    /// It no longer distributes; without a reason, it was taken out of the LAG.
    Left(Option<WhyNot>),
}

/// What the thread is made of.
#[derive(Debug)]
pub struct Parts {
    /// The clock.
    pub clock: Clock,
    /// Makes discriminators and jitter; differs from start to start.
    pub seed: u64,
    /// Which interfaces can send.
    pub links: Links,
    /// The cells of next hops and peers, and the neighbours that workers answer for.
    pub live: Arc<Live>,
    /// Frames from each worker.
    pub rings: Vec<Consumer<ProtocolFrame>>,
    /// The way to send by each worker.
    pub originators: Vec<Originator>,
    /// The site in force.
    pub facts: Facts,
    /// The way to the hosts that VLANs pass to, and from them.
    pub leases: Arc<Keeper>,
    /// Where it shows itself.
    pub board: Arc<Board>,
    /// What the API asks about ARP and ND suppression.
    pub requests: Arc<Inbox<Request>>,
}

/// The control thread's end.
#[derive(Debug)]
pub struct ProtocolHandle {
    orders: Arc<Inbox<Order>>,
    reports: mpsc::Receiver<Report>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The system has no thread left.
pub fn spawn(parts: Parts) -> std::io::Result<ProtocolHandle> {
    let orders = Arc::new(Inbox::default());
    let given = Arc::clone(&orders);
    let (reported, reports) = mpsc::channel();
    let thread = std::thread::Builder::new().name("sluice-proto".to_owned());
    let thread = thread.spawn(move || Thread::new(parts, given, reported).run())?;
    Ok(ProtocolHandle { orders, reports, thread: Some(thread) })
}

impl ProtocolHandle {
    /// Another site is in force. Does not wait.
    pub fn site(&self, facts: Facts) {
        self.orders.put(Order::Site(Box::new(facts)));
    }

    /// All workers run the tables of the newest site. Does not wait.
    pub fn runs(&self) {
        self.orders.put(Order::Runs);
    }

    /// Sets the revision that BFD packets name. Does not wait.
    pub fn announce_revision(&self, runs: Option<(ClusterId, Revision)>) {
        let trailer =
            runs.map(|(ClusterId(cluster), Revision(revision))| Trailer { cluster, revision });
        self.orders.put(Order::Trailer(trailer));
    }

    /// By which any thread sends frames that tell the fabric where stations are, without haste. Does not wait.
    pub fn announcer(&self) -> impl Fn(Vec<Announcement>) + Send + Sync + use<> {
        let orders = Arc::clone(&self.orders);
        move |frames| orders.put(Order::Announce(frames))
    }

    /// Has partners of aggregations that hosts share send by the others, or by this one again, when it is called.
    /// Does not wait.
    pub fn hold(&self, hold: Option<Hold>) -> impl FnOnce() + Send + use<> {
        let orders = Arc::clone(&self.orders);
        move || orders.put(Order::Hold(hold))
    }

    /// What aggregations that hosts share have on the others; nothing of those that are not named. Does not wait.
    pub fn elsewhere(&self, elsewhere: BTreeMap<Name, Elsewhere>) {
        self.orders.put(Order::Elsewhere(elsewhere));
    }

    /// What the thread has to tell, oldest first.
    pub fn reports(&self) -> impl Iterator<Item = Report> {
        self.reports.try_iter()
    }

    /// Sends frames as they are, each by an interface; for one of an aggregation any link of it will do. Does not
    /// wait.
    pub fn probe(&self, frames: Vec<Outgoing>) {
        self.orders.put(Order::Probe(frames));
    }

    /// [`Self::probe`] for another thread.
    pub fn prober(&self) -> impl Fn(Vec<Outgoing>) + Send + use<> {
        let orders = Arc::clone(&self.orders);
        move |frames| orders.put(Order::Probe(frames))
    }

    /// Sends frames as they are, each by exactly its interface, even a LAG member that carries no data. Does not wait.
    pub fn send(&self, frames: Vec<Outgoing>) {
        self.orders.put(Order::Send(frames));
    }

    /// Takes leave of the peers and ends the thread. What it sends last is with the workers then.
    pub fn stop(&mut self) {
        self.orders.put(Order::Stop);
        if let Some(thread) = self.thread.take() {
            // It does not panic; and if it has, there is nothing left to stop.
            let _ = thread.join();
        }
    }
}

impl Drop for ProtocolHandle {
    fn drop(&mut self) {
        self.stop();
    }
}
