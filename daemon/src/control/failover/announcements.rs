//! The announcing thread: feeds the [`Announcer`] from the MAC table, and sends its RARP frames and the multicast
//! queries that follow them. It waits for no compile, and no takeover waits for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::reach::Reach;
use bridge_model::types::Name;
use failover::announce::{Announcer, Present, Queries, Round, Site};
use failover::gateway::Event;
use failover::{Timing, trunk_hosts};
use parking_lot::Mutex;

use super::known_macs::known_macs;
use super::monitor::Monitor;
use super::strays;
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::protocols::{Announcement, Content, ProtocolHandle, RarpSender};
use crate::state::{Shared, SiteView, peers};

/// The sleep while urgent frames wait, and while others do.
const SLEEP_HURRIED: Duration = Duration::from_millis(1);
const SLEEP_BUSY: Duration = Duration::from_millis(5);
/// The interval at which the states of the peers are read.
const PEERS_INTERVAL: Duration = Duration::from_millis(300);

/// The handle of the thread.
pub(super) struct Announcements {
    /// `None` ends the thread.
    rounds: mpsc::Sender<Option<Round>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Announcements {
    pub(super) fn spawn(
        shared: &Arc<Shared>,
        keeper: &Arc<LeaseKeeper>,
        monitor: &Arc<Monitor>,
        protocol: &ProtocolHandle,
    ) -> std::io::Result<Self> {
        let thread = Thread {
            shared: Arc::clone(shared),
            keeper: Arc::clone(keeper),
            monitor: Arc::clone(monitor),
            announcer: Announcer::new(protocol.announcement_pace),
            queries: Queries::new(protocol.announcement_pace),
            rarps: protocol.rarp_sender(),
            send: Box::new(protocol.announcer()),
            peers: BTreeMap::new(),
        };
        let (rounds, receiver) = mpsc::channel();
        let builder = std::thread::Builder::new().name("sluice-announce".to_owned());
        Ok(Self { rounds, thread: Some(builder.spawn(move || thread.run(&receiver))?).into() })
    }

    /// Queues a round. Does not block.
    pub(super) fn send(&self, round: Round) {
        // The send fails only after the stop.
        let _ = self.rounds.send(Some(round));
    }

    pub(super) fn stop(&self) {
        let thread = self.thread.lock().take();
        if let Some(thread) = thread.filter(|_| self.rounds.send(None).is_ok()) {
            // The panic hook has already reported any panic in the thread.
            let _ = thread.join();
        }
    }
}

struct Thread {
    shared: Arc<Shared>,
    keeper: Arc<LeaseKeeper>,
    monitor: Arc<Monitor>,
    announcer: Announcer,
    queries: Queries,
    rarps: RarpSender,
    send: Box<dyn Fn(Vec<Announcement>) + Send>,
    /// The state of each peer at the last look.
    peers: BTreeMap<Name, Reach>,
}

impl Thread {
    fn run(mut self, rounds: &mpsc::Receiver<Option<Round>>) {
        let (mut next_strays, mut next_peers) = (Duration::ZERO, Duration::ZERO);
        loop {
            let sleep = if self.announcer.is_hurried() {
                SLEEP_HURRIED
            } else if self.announcer.is_idle() && self.queries.is_empty() {
                next_strays.saturating_sub(self.shared.now())
            } else {
                SLEEP_BUSY
            };
            match rounds.recv_timeout(sleep) {
                Ok(Some(round)) => self.add(&round),
                Err(RecvTimeoutError::Timeout) => {}
                Ok(None) | Err(RecvTimeoutError::Disconnected) => return,
            }
            let now = self.shared.now();
            if now >= next_strays {
                next_strays = now + Timing::STRAY_REPORT;
                self.repair(now);
            }
            if now >= next_peers {
                next_peers = now + PEERS_INTERVAL;
                self.follow_peers();
            }
            self.send_due(now);
        }
    }

    fn add(&mut self, round: &Round) {
        let view = self.shared.site();
        let site = compiled(&view);
        let vids = round.forwarded.iter().chain(&round.elsewhere);
        let fids = vids.flat_map(|(gateway, vids)| site.links(gateway, vids)).map(|(_, fid)| fid);
        let macs = known_macs(&self.shared, &view, &fids.collect());
        self.announcer.add(site, round, &macs, |fid, mac| self.monitor.watch(round, fid, mac));
        self.queries.add(site, round);
    }

    fn with_present<T>(&mut self, work: impl FnOnce(&mut Announcer, Present<'_>) -> T) -> T {
        let site = self.shared.site();
        let is_queued = |id| self.announcer.has_round(id);
        let forwarded = self.keeper.with_gateway(|gateway| gateway.announceable(is_queued));
        let learning = self.shared.learning.lock();
        let port_of = &|fid, mac| learning.learner.get(fid, mac).map(|entry| entry.bridge_port);
        work(&mut self.announcer, Present { site: compiled(&site), forwarded: &forwarded, port_of })
    }

    fn repair(&mut self, now: Duration) {
        let strays = strays::exchange(&self.shared.site(), &self.monitor.live, &self.keeper);
        if !strays.is_empty() {
            self.with_present(|announcer, present| announcer.repair(now, present, strays));
        }
    }

    /// Tells the gateway of the peers whose state has improved. Only gateways and their peers exchange announcements,
    /// and a controller's VTEPs get none.
    fn follow_peers(&mut self) {
        let (site, seen) = (self.shared.site(), self.shared.protocols.get());
        let gateways = trunk_hosts(&site.topology);
        let is_gateway = gateways.contains(&site.view.host);
        let concerned = site.tables.underlay.peers.iter().filter(|peer| {
            (is_gateway || gateways.contains(&peer.name))
                && !site.view.fabric.tunnels.contains_key(&peer.name)
        });
        let states = concerned
            .map(|peer| (peer.name.clone(), peers::underlay_sign(&site, &seen, peer).reach()));
        let before = std::mem::replace(&mut self.peers, states.collect());
        let returned = self.peers.iter().filter(|(name, reach)| {
            reach.is_better_than(before.get(*name).copied().unwrap_or_default())
        });
        let returned: BTreeSet<Name> = returned.map(|(name, _)| name.clone()).collect();
        if !returned.is_empty() {
            self.keeper.handle(Event::Returned(returned));
        }
    }

    fn send_due(&mut self, now: Duration) {
        if !self.announcer.is_idle() {
            let room = self.rarps.room();
            let due =
                self.with_present(|announcer, present| announcer.take_due(now, room, present));
            self.rarps.send(due);
        }
        for id in self.announcer.take_sent() {
            self.keeper.handle(Event::Announced(id));
        }
        if !self.announcer.is_hurried() {
            self.send_queries(now);
        }
    }

    fn send_queries(&mut self, now: Duration) {
        let site = self.shared.site();
        let ports = self.queries.take_due(now, compiled(&site));
        if ports.is_empty() {
            return;
        }
        let mut frames = Vec::new();
        for query in Queries::frames(&site.view.host) {
            let query = Content::Query(query.into());
            frames.extend(ports.iter().map(|(fid, port)| (*fid, *port, query.clone())));
        }
        (self.send)(frames);
    }
}

pub(super) fn compiled(site: &SiteView) -> Site<'_> {
    Site { topology: &site.topology, numbering: &site.numbering, tables: &site.tables }
}
