//! Differential tests for bridges that span hosts. On generated sites with peers, the pipeline matches the oracle byte
//! for byte with every instruction set, while next hops are resolved and lost, peers go down before a recompile, and
//! neighbour entries change.

mod corpus;
mod fragments;
mod incremental_build;
mod inner;
mod known_unicast;
mod mixed_bursts;
mod outer;
mod site;
mod standby;
mod storms;
mod suppression;
mod traces;
mod underlay_lags;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::HostView;
use bridge_model::suppression::Handling;
use bridge_model::topology::Topology;
use bridge_model::types::{Fid, InterfaceId, MacAddr, Name};
use fwd::mac::Isa;
use fwd::{BURST, ProtocolEvent, ProtocolFrame};
use oracle::{Notice, Oracle, Outcome};

use crate::bench::Bench;
use crate::differential::{
    cases, check_burst, check_punts, ends_with_limited_flood, expected, is_uniform_unicast_burst,
    next_frame, scope,
};
use crate::generate::{self, INTERFACES, end_host, name, vid};
use crate::random::Random;
use inner::ADDRESSES;
use site::{PEERS, REMOTES, ROUTERS};

pub(crate) use site::topology;

/// Returns a random underlay packet or end host frame for this bench's site.
pub(crate) fn frame(random: &mut Random, bench: &Bench) -> Vec<u8> {
    if random.one_in(3) {
        return inner::frame(random);
    }
    outer::frame(random, &bench.underlay).1
}

/// Randomly resolves or loses next hops, takes a peer down or up, and adds a neighbour entry.
pub(crate) fn perturb(random: &mut Random, bench: &Bench) {
    let live = bench.learner.live();
    for link in &bench.underlay.links {
        let next_hop: IpAddr = random.pick(&[&REMOTES[..], &ROUTERS[..]].concat()).parse().unwrap();
        let mac = (!random.one_in(4)).then(|| MacAddr::from_u64(0x0800_0000_0001));
        live.underlay().next_hop((link.interface, link.vlan, next_hop)).set(mac);
    }
    live.underlay().peer(&name(random.pick(&PEERS))).set_up(!random.one_in(4));
    let fid = bench.numbering.fid_of_bridge(&name(random.pick(&["b0", "b1", "b2"])), None);
    let address: IpAddr = random.pick(&ADDRESSES).parse().unwrap();
    if let Some(fid) = fid {
        live.neighbors().insert(fid, address, end_host(random.below(8) as u64).get(), false);
    }
}

/// An oracle and a pipeline that get the same inputs.
struct Pair {
    oracle: Oracle,
    bench: Bench,
    now: Duration,
    known: BTreeMap<(Name, IpAddr), (MacAddr, bool)>,
    /// The entries inserted into the neighbour table.
    installed: Vec<(Fid, IpAddr)>,
    /// A peer went down, but the installed image still has it.
    image_is_stale: bool,
}

impl Pair {
    fn new(random: &mut Random, seed: u64, isa: Isa) -> Self {
        let topology = generate::with_rate_limits(topology(random, seed), seed);
        let mut pair = Self::of(topology, generate::random_view(random), isa);
        for (number, next_hop) in (0_u64..).zip(REMOTES.iter().chain(&ROUTERS)) {
            if !random.one_in(6) {
                pair.resolve(next_hop, Some(MacAddr::from_u64(0x0800_0000_0000 | number)));
            }
        }
        pair
    }

    /// Returns a pair without resolved next hops or known neighbours.
    fn of(topology: Topology, view: HostView, isa: Isa) -> Self {
        let oracle = Oracle::new(topology.clone(), view.clone());
        let mut bench = Bench::new(topology, view, isa);
        // The oracle has no flap damping.
        bench.learner.set_max_moves(u32::MAX);
        Self {
            oracle,
            bench,
            now: Duration::from_millis(1),
            known: BTreeMap::new(),
            installed: Vec::new(),
            image_is_stale: false,
        }
    }

    fn resolve(&mut self, next_hop: &str, mac: Option<MacAddr>) {
        let next_hop: IpAddr = next_hop.parse().unwrap();
        self.oracle.set_neighbor(next_hop, mac);
        let registry = self.bench.learner.live().underlay();
        for interface in (0..INTERFACES).map(InterfaceId) {
            for vlan in [None, Some(vid(40)), Some(vid(41)), Some(vid(10))] {
                registry.next_hop((interface, vlan, next_hop)).set(mac);
            }
        }
    }

    fn set_known(&mut self, bridge: &str, address: &str, host_mac: Option<(MacAddr, bool)>) {
        let (bridge, address) = (name(bridge), address.parse().unwrap());
        if let Some((mac, is_router)) = host_mac {
            self.known.insert((bridge, address), (mac, is_router));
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

    fn reconfigure(&mut self, topology: Topology, view: HostView) {
        self.oracle.tick(self.now);
        self.oracle.reconfigure(topology.clone(), view.clone());
        self.bench.reconfigure(topology, view, self.now);
        self.catch_up();
    }

    /// Updates peer states and neighbour entries once the image matches the oracle's configuration again.
    fn catch_up(&mut self) {
        self.image_is_stale = false;
        self.set_peer_states();
        self.sync_neighbors();
    }

    fn set_peer_states(&self) {
        for peer in PEERS.map(name) {
            let is_up = !self.bench.view.peers_down.contains(&peer);
            self.bench.learner.live().underlay().peer(&peer).set_up(is_up);
        }
    }

    /// Takes a peer down or up. Going down must take effect at once, even without a recompile.
    fn toggle_peer(&mut self, random: &mut Random, peer: &Name) {
        let mut view = self.bench.view.clone();
        let goes_down = view.peers_down.insert(peer.clone());
        if !goes_down {
            view.peers_down.remove(peer);
        }
        let topology = self.bench.topology.clone();
        // With these features, a peer going down requires a new image.
        let is_compiled = !topology.static_macs.is_empty()
            || topology
                .bridges
                .values()
                .any(|bridge| bridge.mac_limit.is_some() || bridge.mss_clamp);
        if goes_down && !is_compiled && random.one_in(2) {
            self.oracle.tick(self.now);
            self.oracle.reconfigure(topology, view.clone());
            self.bench.view = view;
            self.set_peer_states();
            self.image_is_stale = true;
        } else {
            self.reconfigure(topology, view);
        }
    }

    /// Applies a random change: a flush, or new configuration, peer or neighbour state.
    fn change(&mut self, random: &mut Random, seed: u64) {
        if self.image_is_stale {
            let (topology, view) = (self.bench.topology.clone(), self.bench.view.clone());
            self.bench.reconfigure(topology, view, self.now);
            self.catch_up();
        }
        let (topology, mut view) = (self.bench.topology.clone(), self.bench.view.clone());
        match random.below(16) {
            0 => {
                let scope = scope(random, &self.bench);
                self.oracle.flush(&scope);
                self.bench.flush(&scope, self.now);
                self.catch_up();
            }
            1 => {
                view.interfaces = generate::random_view(random).interfaces;
                let topology = generate::with_rate_limits(self::topology(random, seed), seed);
                self.reconfigure(topology, view);
            }
            2 => {
                view.interfaces = generate::random_view(random).interfaces;
                self.reconfigure(topology, view);
            }
            3 => {
                let peer = name(random.pick(&PEERS));
                match random.pick(&[None, Some(100), Some(1280), Some(1400)]) {
                    Some(mtu) => drop(view.path_mtus.insert(peer, mtu)),
                    None => drop(view.path_mtus.remove(&peer)),
                }
                self.reconfigure(topology, view);
            }
            4..=6 => {
                let peer = name(random.pick(&PEERS));
                self.toggle_peer(random, &peer);
            }
            7..=11 => {
                let mac = (!random.one_in(4))
                    .then(|| MacAddr::from_u64(0x0800_0000_0000 | random.word() & 0xffff_ffff));
                let next_hops = [&REMOTES[..], &ROUTERS[..]].concat();
                self.resolve(random.pick(&next_hops), mac);
            }
            _ => {
                let known = (!random.one_in(4))
                    .then(|| (end_host(random.below(8) as u64).get(), random.one_in(2)));
                let address = random.pick(&ADDRESSES);
                self.set_known(random.pick(&["b0", "b1", "b2"]), address, known);
            }
        }
    }

    fn frame(&self, random: &mut Random) -> (InterfaceId, Vec<u8>) {
        if random.one_in(2) {
            return outer::frame(random, &self.bench.underlay);
        }
        (InterfaceId(random.below(usize::from(INTERFACES) + 1) as u16), inner::frame(random))
    }

    /// Expires incomplete reassemblies in the pipeline and the oracle, checks that both expired the same number, and
    /// returns it.
    fn expire(&mut self) -> usize {
        let Self { oracle, bench, now, .. } = self;
        let ticks = u64::try_from(now.as_nanos()).unwrap();
        oracle.tick(*now);
        bench.worker.expire_fragments(ticks);
        bench.worker.flush(&mut bench.io, ticks);
        let given_up = oracle.take_given_up();
        assert_eq!(bench.observe().dropped, vec![DropReason::TunnelFragment; given_up]);
        given_up
    }

    fn check_learned(&self, at: &str) {
        if !self.image_is_stale {
            assert_eq!(self.bench.learned(), self.oracle.learned(), "{at}");
        }
    }
}

/// Counts of outcomes, to check that a run covered every case.
#[derive(Default)]
struct Coverage {
    drops: BTreeMap<DropReason, u64>,
    consumed: BTreeMap<PuntReason, u64>,
    out_of_tunnels: u64,
    into_tunnels: u64,
    neighbors: u64,
    too_big: u64,
    copied: u64,
}

impl Coverage {
    fn record(&mut self, frame: &[u8], outcome: &Outcome) {
        for reason in outcome.drops() {
            *self.drops.entry(reason).or_default() += 1;
        }
        if let Some(reason) = outcome.consumed() {
            *self.consumed.entry(reason).or_default() += 1;
        }
        for copy in outcome.copies() {
            let is_wrapped = copy.bytes[6..12] != frame[6..12] && copy.bytes[6] == 6;
            let was_wrapped = frame[6] == 8 && copy.bytes[6] == 2;
            self.into_tunnels += u64::from(is_wrapped);
            self.out_of_tunnels += u64::from(was_wrapped);
        }
    }
}

fn run_random_frames(seed: u64, isa: Isa, steps: usize, coverage: &mut Coverage) {
    let mut random = Random::new(seed ^ 0x07e2_1a75);
    let mut pair = Pair::new(&mut random, seed, isa);
    for step in 0..steps {
        let at = format!("seed {seed}, step {step}, {}", isa.name());
        match random.below(100) {
            0..=7 => pair.change(&mut random, seed),
            8..=20 => {
                pair.now += Duration::from_micros(random.below(300_000) as u64);
                pair.expire();
            }
            _ => {
                let (interface, frame) = pair.frame(&mut random);
                let outcome = pair.oracle.frame(pair.now, interface, &frame);
                let mut seen = pair.bench.frame(pair.now, interface, &frame);
                seen.sent.sort();
                assert_eq!(
                    seen,
                    expected(&outcome),
                    "{at}: {frame:02x?} on interface {interface}\n{:#?}\n{:#?}",
                    pair.bench.topology,
                    pair.bench.view,
                );
                check_events(&mut pair, interface, &outcome, &frame, coverage, &at);
                check_punts(&mut pair.bench, &outcome, &frame, &at);
                coverage.record(&frame, &outcome);
            }
        }
        if step % 64 == 63 {
            pair.check_learned(&at);
        }
    }
    pair.check_learned(&format!("seed {seed}, {}", isa.name()));
}

/// Asserts that the protocol thread got the oracle's notices, and valid copies for neighbour learning.
fn check_events(
    pair: &mut Pair,
    interface: InterfaceId,
    outcome: &Outcome,
    frame: &[u8],
    coverage: &mut Coverage,
    at: &str,
) {
    let mut wanted: Vec<ProtocolEvent> = Vec::new();
    if let Outcome::Consumed(reason) = outcome
        && is_underlay_protocol(*reason)
    {
        wanted.push(ProtocolEvent::Consumed(*reason));
    }
    wanted.extend(pair.oracle.notices().iter().map(|notice| match notice {
        Notice::TooBig { mtu } => ProtocolEvent::TooBig { mtu: *mtu },
        Notice::Copied(reason) => ProtocolEvent::Copied(*reason),
    }));
    let mut got = Vec::new();
    while let Ok(event) = pair.bench.protocols.pop() {
        check_event(pair, interface, &event, frame, at);
        match event.event {
            ProtocolEvent::Neighbor(handling, _) => {
                let is_answered = matches!(outcome, Outcome::Answered(_));
                assert_eq!(handling == Handling::Answered, is_answered, "{at}");
                coverage.neighbors += 1;
            }
            ProtocolEvent::TooBig { .. } => coverage.too_big += 1,
            ProtocolEvent::Copied(_) => coverage.copied += 1,
            ProtocolEvent::Consumed(_)
            | ProtocolEvent::Lacp { .. }
            | ProtocolEvent::Switchover(_) => {}
        }
        if !matches!(event.event, ProtocolEvent::Neighbor(..)) {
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

fn check_event(pair: &Pair, interface: InterfaceId, event: &ProtocolFrame, frame: &[u8], at: &str) {
    match event.event {
        ProtocolEvent::Consumed(_) | ProtocolEvent::Copied(_) => {
            let link = &pair.bench.underlay.links[event.link.index()];
            assert_eq!(link.interface, interface, "{at}");
            let is_tagged = matches!(frame[12..14], [0x81, 0x00] | [0x88, 0xa8]);
            let untagged = [&frame[..12], &frame[if is_tagged { 16 } else { 12 }..]].concat();
            assert_eq!(*event.bytes, *untagged, "{at}");
        }
        ProtocolEvent::Lacp { .. } => panic!("{at}: there are no aggregations"),
        ProtocolEvent::Switchover(_) => panic!("{at}: no VLAN passes"),
        ProtocolEvent::TooBig { .. } | ProtocolEvent::Neighbor(..) => {
            let (fid, bridge_port) = event.bridge_port;
            let location = pair.bench.numbering.locate(fid, bridge_port).expect("a place");
            let bridge = pair.bench.topology.bridges.get(&location.owner);
            if matches!(event.event, ProtocolEvent::Neighbor(..)) {
                assert!(bridge.unwrap().neighbor_suppression, "{at}");
                assert!(matches!(event.bytes[12..14], [8, 6] | [0x86, 0xdd]), "{at}");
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

#[test]
fn pipeline_matches_the_oracle_on_tunnel_traffic() {
    let mut coverage = Coverage::default();
    let first = std::env::var("SLUICE_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(0);
    for seed in first..first + cases() * 3 {
        for isa in Isa::available() {
            run_random_frames(seed, isa, 400, &mut coverage);
        }
    }
    let tunnel = |reason: &&DropReason| {
        // Congestion and the fragment rate limit have their own tests; random frames rarely trigger them.
        reason.stage() == bridge_model::catalog::reason::Stage::Tunnel
            && !matches!(reason, DropReason::TunnelCongested | DropReason::FragmentLimit)
            && !coverage.drops.contains_key(reason)
    };
    let missing: Vec<&DropReason> = DropReason::ALL.iter().filter(tunnel).collect();
    assert!(missing.is_empty(), "never met: {missing:?} but {:?}", coverage.drops);
    for reason in PuntReason::ALL.iter().filter(|reason| is_underlay_protocol(**reason)) {
        assert!(coverage.consumed.contains_key(reason), "never met {reason}");
    }
    // Suppression is rare, so only a long run is sure to cover it.
    assert!(cases() < 20 || coverage.consumed.contains_key(&PuntReason::NeighborSuppressed));
    let counts = [
        coverage.out_of_tunnels,
        coverage.into_tunnels,
        coverage.neighbors,
        coverage.too_big,
        coverage.copied,
    ];
    assert!(counts.iter().all(|count| *count > 5), "{counts:?}");
}

/// Compares bursts on one interface with the oracle, ending each at a new MAC. Returns the number of full bursts of
/// identical unicast frames.
fn run_random_bursts(seed: u64, isa: Isa) -> usize {
    let mut random = Random::new(seed ^ 0x00b0_5757);
    let mut pair = Pair::new(&mut random, seed, isa);
    let topology = &pair.bench.topology;
    let limited = topology.trunks.values().any(|trunk| trunk.mac_limit.is_some())
        || topology.access_ports.values().any(|port| port.mac_limit.is_some())
        || topology.bridges.values().any(|bridge| bridge.mac_limit.is_some());
    for (index, address) in ADDRESSES.iter().enumerate() {
        let known = (end_host(index as u64 % 8).get(), index % 2 == 0);
        pair.set_known("b0", address, Some(known));
    }
    let mut uniform_bursts = 0;
    for round in 0..60 {
        let at = format!("seed {seed}, round {round}, {}", isa.name());
        pair.now += Duration::from_micros(random.below(100_000) as u64);
        pair.expire();
        let repeat = random.one_in(3);
        let mut interface = InterfaceId(random.below(usize::from(INTERFACES)) as u16);
        if let Some(link) = pair.bench.underlay.links.first()
            && !random.one_in(3)
        {
            interface = link.interface;
        }
        let (mut frames, mut outcomes) = (Vec::new(), Vec::new());
        while frames.len() < BURST {
            let frame = next_frame(&mut random, repeat, &frames, |random| {
                let frame = (0..20).find_map(|_| {
                    let (at, frame) = outer::frame(random, &pair.bench.underlay);
                    (at == interface).then_some(frame)
                });
                let frame = frame.filter(|_| !random.one_in(6));
                frame.unwrap_or_else(|| inner::frame(random))
            });
            let known = pair.oracle.learned();
            outcomes.push(pair.oracle.frame(pair.now, interface, &frame));
            frames.push(frame);
            let learned = pair.oracle.learned();
            if learned.len() != known.len()
                || limited && learned != known
                || ends_with_limited_flood(&pair.bench.topology, &pair.oracle)
            {
                break;
            }
        }
        let slices: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
        let seen = pair.bench.burst(pair.now, interface, &slices);
        while pair.bench.punts.pop().is_ok() {}
        while pair.bench.protocols.pop().is_ok() {}
        check_burst(&seen, &frames, &outcomes, &at);
        uniform_bursts += usize::from(is_uniform_unicast_burst(&frames, &outcomes));
    }
    pair.check_learned(&format!("seed {seed}, {}", isa.name()));
    uniform_bursts
}

#[test]
fn tunnel_burst_matches_frame_by_frame_forwarding_and_keeps_order() {
    let mut uniform_bursts = 0;
    for seed in 0..cases() * 2 + 40 {
        // Few generated sites forward a full burst of identical frames, so try extra seeds until more than two such
        // bursts were forwarded.
        if seed >= cases() * 2 && uniform_bursts > 2 {
            break;
        }
        for isa in Isa::available() {
            uniform_bursts += run_random_bursts(seed, isa);
        }
    }
    assert!(uniform_bursts > 2, "only {uniform_bursts} trains were delivered");
}
