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
mod source_guard;
mod standby;
mod storms;
mod suppression;
mod traces;
mod underlay_lags;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::types::{InterfaceId, MacAddr, Name};
use fwd::mac::Isa;
use fwd::{BURST, ProtocolEvent};
use oracle::Outcome;
use oracle::generate::overlay::{PEERS, REMOTES, ROUTERS, topology};
use oracle::generate::{self, INTERFACES, Random, end_host, name};

use crate::bench::Bench;
use crate::differential::{
    check_burst, ends_with_limited_flood, is_uniform_unicast_burst, next_frame, scope,
    with_policies,
};
use crate::pair::Pair;
use crate::seeds::{cases, for_each_seed, isas};
use inner::ADDRESSES;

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

impl Pair {
    fn new(random: &mut Random, seed: u64, isa: Isa) -> Self {
        let topology = with_policies(topology(random, seed), seed);
        let mut pair = Self::of(topology, generate::random_view(random), isa);
        for (number, next_hop) in (0_u64..).zip(REMOTES.iter().chain(&ROUTERS)) {
            if !random.one_in(6) {
                pair.resolve(next_hop, Some(MacAddr::from_u64(0x0800_0000_0000 | number)));
            }
        }
        pair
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
                self.flush(&scope);
            }
            1 => {
                view.interfaces = generate::random_view(random).interfaces;
                let topology = with_policies(self::topology(random, seed), seed);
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
}

/// Drop reasons with tests of their own. The oracle has no queues, buffers, LACP, pseudowires or blocked ports, and random frames
/// rarely meet congestion, DHCP, a stale announcement, a second copy or the fragment rate limit.
const NOT_GENERATED: [DropReason; 19] = [
    DropReason::AnnouncementStale,
    DropReason::MlagCopy,
    DropReason::BpduRateLimit,
    DropReason::BufferChained,
    DropReason::FragmentLimit,
    DropReason::GuardShut,
    DropReason::LagInactive,
    DropReason::LoopCut,
    DropReason::NoBuffer,
    DropReason::FloodShed,
    DropReason::PseudowireDown,
    DropReason::PuntFull,
    DropReason::RxTooLong,
    DropReason::Shutdown,
    DropReason::SourceGuardServer,
    DropReason::TunnelCongested,
    DropReason::TxFull,
    DropReason::TxLinkDown,
    DropReason::VlanEntering,
];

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
    fn record(&mut self, frame: &[u8], outcome: &Outcome, events: &[ProtocolEvent]) {
        for event in events {
            self.neighbors += u64::from(matches!(event, ProtocolEvent::Neighbor(..)));
            self.too_big += u64::from(matches!(event, ProtocolEvent::TooBig { .. }));
            self.copied += u64::from(matches!(event, ProtocolEvent::Copied(_)));
        }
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
                let outcome = pair.send(interface, &frame, &at);
                coverage.record(&frame, &outcome, &pair.events);
            }
        }
        if step % 64 == 63 {
            pair.check_learned(&at);
        }
    }
    pair.check_learned(&format!("seed {seed}, {}", isa.name()));
}

#[test]
fn pipeline_matches_the_oracle_on_tunnel_traffic() {
    let mut coverage = Coverage::default();
    for_each_seed(cases() * 3, |seed| {
        for isa in isas(seed) {
            run_random_frames(seed, isa, 400, &mut coverage);
        }
    });
    // Only a long run is sure to meet the rare reasons.
    let is_short = cases() < 100;
    let rare = [DropReason::BpduNoRelay, DropReason::StormBroadcast, DropReason::StormUnknown];
    let mut missing = DropReason::ALL.to_vec();
    missing
        .retain(|reason| !coverage.drops.contains_key(reason) && !NOT_GENERATED.contains(reason));
    missing.retain(|reason| !(is_short && rare.contains(reason)));
    assert!(missing.is_empty(), "never met: {missing:?} but {:?}", coverage.drops);
    let mut missing = PuntReason::ALL.to_vec();
    missing.retain(|reason| !coverage.consumed.contains_key(reason));
    missing.retain(|reason| *reason != PuntReason::Pseudowire);
    missing.retain(|reason| !(is_short && *reason == PuntReason::NeighborSuppressed));
    assert!(missing.is_empty(), "never met: {missing:?} but {:?}", coverage.consumed);
    let counts = [
        coverage.out_of_tunnels,
        coverage.into_tunnels,
        coverage.neighbors,
        coverage.too_big,
        coverage.copied,
    ];
    assert!(counts.iter().all(|count| *count > 1), "{counts:?}");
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
    let (mut tried, mut uniform_bursts) = (0, 0);
    for_each_seed(cases() * 2 + 40, |seed| {
        // Few generated sites forward a full burst of identical frames, so try extra seeds until more than two such
        // bursts were forwarded.
        if tried >= cases() * 2 && uniform_bursts > 2 {
            return;
        }
        tried += 1;
        for isa in isas(seed) {
            uniform_bursts += run_random_bursts(seed, isa);
        }
    });
    assert!(uniform_bursts > 2, "only {uniform_bursts} trains were delivered");
}
