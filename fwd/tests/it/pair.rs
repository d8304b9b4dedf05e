//! The pipeline and the oracle side by side. Both get the same inputs, and must agree on everything that follows.

use std::assert_matches;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{HostView, Scope};
use bridge_model::lacp::Distribution;
use bridge_model::site;
use bridge_model::suppression::Handling;
use bridge_model::topology::{Ageing, Topology};
use bridge_model::types::{BridgePortRef, Fid, InterfaceId, MacAddr, Name};
use fwd::counters::Owner;
use fwd::mac::Isa;
use fwd::{PUNT_LEN, ProtocolEvent, ProtocolFrame};
use oracle::generate::name;
use oracle::{Exit, Notice, Oracle, Outcome};

use crate::bench::Bench;
use crate::differential::expected;
use crate::invariants;

pub(crate) struct Pair {
    pub(crate) oracle: Oracle,
    pub(crate) bench: Bench,
    pub(crate) now: Duration,
    /// What the last frame sent to the protocol thread.
    pub(crate) events: Vec<ProtocolEvent>,
    /// A peer went down, but the installed image still has it.
    pub(crate) image_is_stale: bool,
    next_hops: BTreeMap<IpAddr, Option<MacAddr>>,
    known: BTreeMap<(Name, IpAddr), (MacAddr, bool)>,
    /// The entries inserted into the neighbour table.
    installed: Vec<(Fid, IpAddr)>,
}

impl Pair {
    /// Returns a pair without resolved next hops or known neighbours.
    pub(crate) fn of(topology: Topology, view: HostView, isa: Isa) -> Self {
        let oracle = Oracle::new(topology.clone(), view.clone());
        let mut bench = Bench::new(topology, view, isa);
        // The oracle has no flap damping.
        bench.learner.set_max_moves(u32::MAX);
        let pair = Self {
            oracle,
            bench,
            now: Duration::from_millis(1),
            events: Vec::new(),
            image_is_stale: false,
            next_hops: BTreeMap::new(),
            known: BTreeMap::new(),
            installed: Vec::new(),
        };
        pair.set_peer_states();
        pair
    }

    /// Sends one frame, and returns its outcome once the pipeline has matched it: in the copies, the drops and their
    /// ports, and what reaches the control plane. `at` labels a failure.
    pub(crate) fn send(&mut self, interface: InterfaceId, frame: &[u8], at: &str) -> Outcome {
        let outcome = self.oracle.frame(self.now, interface, frame);
        let mut seen = self.bench.frame(self.now, interface, frame);
        seen.sent.sort();
        assert_eq!(
            seen,
            expected(&outcome),
            "pipeline (left) and oracle disagree; {at}: {frame:02x?} on interface {interface}\n{}{:?}",
            site::to_yaml(&self.bench.topology),
            self.bench.view,
        );
        self.check_refused(&outcome, at);
        self.check_events(interface, &outcome, frame, at);
        check_punts(&mut self.bench, &outcome, frame, at);
        invariants::check(&self.bench.view, interface, frame, &outcome);
        outcome
    }

    /// Resolves or unresolves a next hop on every underlay link.
    pub(crate) fn resolve(&mut self, next_hop: &str, mac: Option<MacAddr>) {
        let next_hop = next_hop.parse().unwrap();
        self.oracle.set_neighbor(next_hop, mac);
        self.next_hops.insert(next_hop, mac);
        self.sync_next_hops();
    }

    fn sync_next_hops(&self) {
        let registry = self.bench.learner.live().underlay();
        for link in &self.bench.underlay.links {
            for (next_hop, mac) in &self.next_hops {
                registry.next_hop((link.interface, link.vlan, *next_hop)).set(*mac);
            }
        }
    }

    /// Sets or clears the MAC and router flag of an IP address in a bridge.
    pub(crate) fn set_known(
        &mut self,
        bridge: &str,
        address: &str,
        known: Option<(MacAddr, bool)>,
    ) {
        let (bridge, address) = (name(bridge), address.parse().unwrap());
        if let Some(known) = known {
            self.known.insert((bridge, address), known);
        } else {
            self.oracle.forget_neighbor(&bridge, address);
            self.known.remove(&(bridge, address));
        }
        self.sync_neighbors();
    }

    /// Reinserts all neighbours, since the table is keyed by fid and fids may have changed. Reinserting also resets
    /// repeat detection, in both the pipeline and the oracle.
    fn sync_neighbors(&mut self) {
        let table = self.bench.learner.live().neighbors();
        for (fid, address) in self.installed.drain(..) {
            assert!(table.remove(fid, address));
        }
        for ((bridge, address), (mac, is_router)) in &self.known {
            self.oracle.set_known_neighbor(bridge, *address, *mac, *is_router);
            if let Some(fid) = self.bench.numbering.fid_of_bridge(bridge, None) {
                assert!(table.insert(fid, *address, *mac, *is_router));
                self.installed.push((fid, *address));
            }
        }
        assert_eq!(table.len(), self.installed.len());
    }

    /// Makes `open` the members of a LAG that collect and distribute. They join one after the other, as with LACP.
    pub(crate) fn use_members(&self, lag: &str, open: &[InterfaceId]) {
        let (lags, mut distribution) = (self.bench.learner.live().lags(), Distribution::default());
        for count in 0..=open.len() {
            distribution.set(&open[..count]);
        }
        lags.lag(&name(lag)).distribute(&distribution);
        for id in (0..).map(InterfaceId).take(self.bench.view.interfaces.len()) {
            lags.member(&name(lag), id).set_collecting(open.contains(&id));
        }
    }

    pub(crate) fn reconfigure(&mut self, topology: Topology, view: HostView) {
        self.oracle.tick(self.now);
        self.oracle.reconfigure(topology.clone(), view.clone());
        self.bench.reconfigure(topology, view, self.now);
        self.catch_up();
    }

    pub(crate) fn flush(&mut self, scope: &Scope) {
        self.oracle.flush(scope);
        self.bench.flush(scope, self.now);
        self.catch_up();
    }

    /// Updates peers, next hops and neighbour entries once the image matches the oracle's configuration again.
    pub(crate) fn catch_up(&mut self) {
        self.image_is_stale = false;
        self.set_peer_states();
        self.sync_next_hops();
        self.sync_neighbors();
    }

    pub(crate) fn set_peer_states(&self) {
        for peer in &self.bench.underlay.peers {
            let is_up = !self.bench.view.peers_down.contains(&peer.name);
            self.bench.learner.live().underlay().peer(&peer.name).set_up(is_up);
        }
    }

    /// Lets time pass. The oracle forgets a MAC just after its ageing time and the pipeline about a fifth later, so a
    /// test must not look between the two.
    pub(crate) fn wait(&mut self, time: Duration) {
        let ageing = self.bench.topology.bridges.values().map(|bridge| bridge.ageing.get());
        // The age clocks stall if the learner is polled less often.
        let step = ageing.fold(Ageing::default().get(), Duration::min) / 128;
        self.bench.wait(self.now, self.now + time, step);
        self.now += time;
        self.oracle.tick(self.now);
    }

    /// Expires incomplete reassemblies in the pipeline and the oracle, checks that both expired the same number, and
    /// returns it.
    pub(crate) fn expire(&mut self) -> usize {
        let Self { oracle, bench, now, .. } = self;
        let ticks = u64::try_from(now.as_nanos()).unwrap();
        oracle.tick(*now);
        bench.worker.expire_fragments(ticks);
        bench.worker.flush(&mut bench.io, ticks);
        let given_up = oracle.take_given_up();
        assert_eq!(bench.observe().dropped, vec![DropReason::TunnelFragment; given_up]);
        given_up
    }

    pub(crate) fn check_learned(&self, at: &str) {
        if !self.image_is_stale {
            let wanted = self.oracle.learned();
            let learned =
                self.bench.learned_likely(&wanted.iter().map(|entry| entry.mac).collect());
            assert_eq!(learned, wanted, "pipeline (left) and oracle; {at}");
        }
    }

    /// Asserts that each refused copy of a flood was counted for a port on its way out.
    fn check_refused(&self, outcome: &Outcome, at: &str) {
        let Outcome::Sent { refused, .. } = outcome else { return };
        let charged = &self.bench.charged;
        for (exit, reason) in refused {
            let is_counted = |port: &Name| charged.contains(&(Owner::Port(port.clone()), *reason));
            let mut ports = self.bench.tables.ports.iter();
            let is_counted = match exit {
                Exit::Interface(id) => {
                    ports.any(|port| port.interface == *id && is_counted(&port.name))
                }
                Exit::Peer(peer) => is_counted(&Name::of_peer(peer)),
            };
            assert!(is_counted, "{at}: {reason} for {exit:?} is not among {charged:?}");
        }
    }

    /// Asserts that the protocol thread got the oracle's notices, and valid copies for neighbour learning.
    fn check_events(&mut self, interface: InterfaceId, outcome: &Outcome, frame: &[u8], at: &str) {
        let consumed = outcome.consumed().filter(|reason| is_underlay_protocol(*reason));
        let mut wanted: Vec<_> = consumed.map(ProtocolEvent::Consumed).into_iter().collect();
        wanted.extend(self.oracle.notices().iter().map(|notice| match notice {
            Notice::TooBig { mtu } => ProtocolEvent::TooBig { mtu: *mtu },
            Notice::Copied(reason) => ProtocolEvent::Copied(*reason),
        }));
        let mut got = Vec::new();
        self.events.clear();
        while let Ok(event) = self.bench.protocols.pop() {
            check_event(&self.bench, interface, &event, frame, at);
            self.events.push(event.event);
            if let ProtocolEvent::Neighbor(handling, _) = event.event {
                let is_answered = matches!(outcome, Outcome::Answered(_));
                assert_eq!(handling == Handling::Answered, is_answered, "{at}");
            } else if let ProtocolEvent::Overheard { .. } = event.event {
                assert_eq!(*outcome, Outcome::Dropped(DropReason::TrunkStandby), "{at}");
            } else {
                got.push(event.event);
            }
        }
        // Copies of one frame may be in any order.
        let order = |event: &ProtocolEvent| match event {
            ProtocolEvent::TooBig { mtu } => *mtu,
            _ => 0,
        };
        got.sort_by_key(order);
        wanted.sort_by_key(order);
        assert_eq!(got, wanted, "{at}: {frame:02x?}");
    }
}

const fn is_underlay_protocol(reason: PuntReason) -> bool {
    matches!(
        reason,
        PuntReason::UnderlayNeighbor
            | PuntReason::UnderlayIcmp
            | PuntReason::UnderlayMembership
            | PuntReason::HostMessage
            | PuntReason::Bfd
    )
}

fn check_event(
    bench: &Bench,
    interface: InterfaceId,
    event: &ProtocolFrame,
    frame: &[u8],
    at: &str,
) {
    match event.event {
        ProtocolEvent::Consumed(_) | ProtocolEvent::Copied(_) => {
            let link = &bench.underlay.links[event.link.index()];
            assert_eq!(link.interface, interface, "{at}");
            let is_tagged = matches!(frame[12..14], [0x81, 0x00] | [0x88, 0xa8]);
            let untagged = [&frame[..12], &frame[if is_tagged { 16 } else { 12 }..]].concat();
            assert_eq!(*event.bytes, *untagged, "{at}");
        }
        ProtocolEvent::Overheard { interface: heard_on } => {
            assert_eq!((heard_on, &*event.bytes), (interface, frame), "{at}");
        }
        ProtocolEvent::Lacp { .. } => panic!("{at}: there are no aggregations"),
        ProtocolEvent::Switchover(_) => panic!("{at}: no VLAN passes"),
        ProtocolEvent::TooBig { .. } | ProtocolEvent::Neighbor(..) => {
            let BridgePortRef { fid, id: bridge_port } = event.bridge_port;
            let location = bench.numbering.locate(fid, bridge_port).expect("a place");
            let bridge = bench.topology.bridges.get(&location.owner);
            if matches!(event.event, ProtocolEvent::Neighbor(..)) {
                assert!(bridge.unwrap().neighbor_suppression, "{at}");
                assert_matches!(event.bytes[12..14], [8, 6] | [0x86, 0xdd], "{at}");
            } else {
                assert_eq!(event.bytes[0] & 1, 0, "{at}: told of a group");
            }
            // The MACs of a decapsulated frame are at a later offset.
            let inner = frame.windows(12).any(|part| *part == event.bytes[..12]);
            assert!(inner, "{at}: the frame's own addresses");
        }
    }
    assert_eq!(event.bytes.len(), event.len as usize, "{at}");
}

/// Asserts that a consumed frame, or a copy of a relayed BPDU, reached the control plane unchanged.
fn check_punts(bench: &mut Bench, outcome: &Outcome, frame: &[u8], at: &str) {
    let punt = bench.punts.pop().ok();
    let len = frame.len();
    let frame = &frame[..len.min(PUNT_LEN)];
    match (outcome, punt) {
        (
            Outcome::Consumed(
                PuntReason::UnderlayNeighbor
                | PuntReason::UnderlayIcmp
                | PuntReason::UnderlayMembership
                | PuntReason::HostMessage
                | PuntReason::Bfd
                | PuntReason::Fragment,
            ),
            None,
        ) => {}
        (Outcome::Consumed(reason), Some(punt)) => {
            assert_eq!((punt.reason, punt.len as usize), (*reason, len), "{at}");
            assert_eq!((&*punt.bytes, punt.relayed), (frame, false), "{at}");
        }
        (Outcome::Sent { .. } | Outcome::Dropped(_) | Outcome::Answered(_), Some(punt)) => {
            assert_matches!(punt.reason, PuntReason::Bpdu | PuntReason::Pvst, "{at}");
            assert!(punt.relayed && *punt.bytes == *frame, "{at}");
        }
        (Outcome::Consumed(_), None) => panic!("{at}: consumed and gone"),
        (_, None) => {}
    }
    assert!(bench.punts.pop().is_err(), "{at}: one frame, one punt");
}
